//! The context of a client call: its caller, keyspace and deadline. Every [`Request`] for the lane
//! is built here.

use crate::os::clock;
use crate::transport::identity::Origin;
use api::etcd::error::Status;
use api::etcd::header::Header;
use api::etcd::kv::KvRequest;
use base::consistency::Positions;
use base::{GroupId, KeyspaceId, Revision};
use http::{HeaderMap, HeaderName, HeaderValue};
use node::event::{Body, Caller, Consistency, Filter, Request, StateQuery, WatchOpen};
use proto::metadata::Number;
use std::net::IpAddr;
use std::ops::Deref;
use std::sync::Arc;
use tokio::time::Instant;

// Looking up a header by string would validate and copy the name on every call.
const GROUP: HeaderName = HeaderName::from_static(proto::metadata::GROUP);
const KEYSPACE: HeaderName = HeaderName::from_static(proto::metadata::KEYSPACE);
const NUMBER: HeaderName = HeaderName::from_static(proto::metadata::NUMBER);

/// An authenticated call. Only the `auth` module can create one or set its caller.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Call {
    caller: Caller,
    /// The keyspace named by the call, or the listener's keyspace by default. The lane checks that
    /// it exists.
    pub(crate) keyspace: KeyspaceId,
    /// The shard that the call is restricted to, if any.
    shard: Option<GroupId>,
    /// The caller's deadline, if it set one.
    pub(crate) deadline: Option<Instant>,
    /// The source address and the listener's keyspace, or `None` for the node's internal calls.
    origin: Option<(IpAddr, KeyspaceId)>,
    /// The client ID and sequence number of an idempotent write. Retries with the same number take
    /// effect only once.
    number: Option<Number>,
    /// See [`Request::is_permitted_by_api`].
    is_permitted_by_api: bool,
    /// True if the call has both a keyspace header and a proxy header.
    is_proxied: bool,
}

/// A request or watch that was built by a [`Call`]. The dispatcher only accepts values of this
/// type.
#[derive(Clone, Debug)]
pub(crate) struct Authenticated<T>(T);

impl Call {
    /// Creates a call for a caller that the authenticator has identified. Fails if the listener is
    /// dedicated to one keyspace and the call names a different one.
    pub(super) fn new(
        caller: Caller,
        origin: &Origin,
        headers: &HeaderMap,
    ) -> Result<Self, Status> {
        let name = headers.get(KEYSPACE).map(|value| String::from_utf8_lossy(value.as_bytes()));
        let keyspace = name.as_deref().map_or(origin.keyspace, KeyspaceId::named);
        if keyspace != origin.keyspace && origin.keyspace != KeyspaceId::DEFAULT {
            return Err(Status::OTHER_KEYSPACE);
        }
        let origin = Some((origin.caller_address(headers), origin.keyspace));
        let is_proxied = name.is_some() && headers.contains_key(ingress::forwarded::VIA);
        Ok(Self { caller, origin, is_proxied, ..Self::of_node(keyspace) })
    }

    /// Creates an internal call that is made by the node itself and has all permissions.
    pub(super) const fn of_node(keyspace: KeyspaceId) -> Self {
        Self {
            caller: Caller::Node,
            keyspace,
            shard: None,
            deadline: None,
            origin: None,
            number: None,
            is_permitted_by_api: false,
            is_proxied: false,
        }
    }

    pub(crate) const fn caller(&self) -> &Caller {
        &self.caller
    }

    pub(crate) fn address(&self) -> Option<IpAddr> {
        self.origin.map(|(address, _)| address)
    }

    /// Returns a copy of this call with a different caller, such as a user who has just logged in.
    pub(super) fn by(&self, caller: Caller) -> Self {
        Self { caller, ..self.clone() }
    }

    /// Marks the call as an administrative operation that the data model's own ACLs have already
    /// authorized.
    pub(super) fn permitted_by_acl(self) -> Self {
        Self { is_permitted_by_api: true, ..self }
    }

    /// Returns a copy of this call that targets another keyspace.
    pub(crate) fn about(&self, keyspace: KeyspaceId) -> Self {
        Self { keyspace, ..self.clone() }
    }

    /// Returns the keyspace of the listener that received the call.
    pub(crate) fn listener(&self) -> KeyspaceId {
        self.origin.map_or(self.keyspace, |(_, keyspace)| keyspace)
    }

    /// Returns the keyspace of the port that the client connected to, which may be a proxy's port.
    pub(crate) fn port_keyspace(&self) -> KeyspaceId {
        if self.is_proxied { self.keyspace } else { self.listener() }
    }

    /// Restricts a key-value call or watch stream to the shard named in its headers, if any.
    pub(crate) fn in_shard(self, headers: &HeaderMap) -> Result<Self, Status> {
        let read = |text: &HeaderValue| text.to_str().ok()?.parse().ok().map(GroupId);
        let shard = headers.get(GROUP).map(|text| read(text).ok_or(Status::SHARD_NOT_FOUND));
        Ok(Self { shard: shard.transpose()?, ..self })
    }

    /// Replaces the deadline.
    pub(crate) fn until(self, deadline: Option<Instant>) -> Self {
        Self { deadline, ..self }
    }

    /// Parses the idempotency header (client ID and sequence number). Only for calls that consist
    /// of a single request.
    pub(crate) fn numbered(self, headers: &HeaderMap) -> Result<Self, Status> {
        let read = |text: &HeaderValue| text.to_str().ok().and_then(Number::read);
        let number = headers.get(NUMBER).map(|text| read(text).ok_or(Status::BAD_NUMBER));
        Ok(Self { number: number.transpose()?, ..self })
    }

    /// Echoes the idempotency header in the response, to confirm that it was honoured.
    pub(crate) fn echo_number(&self, headers: &mut HeaderMap) {
        if let Some(Ok(number)) = self.number.map(|it| HeaderValue::from_str(&it.to_string())) {
            headers.insert(NUMBER, number);
        }
    }

    /// Builds a request for the lane.
    pub(crate) fn request(&self, body: Body) -> Authenticated<Request> {
        let sequence = self.number.map(|Number { client, sequence }| (client, sequence));
        let request = Request::new(self.caller.clone(), self.keyspace, body);
        Authenticated(Request {
            is_permitted_by_api: self.is_permitted_by_api,
            shard: self.shard,
            sequence,
            wall_ms: clock::wall_ms(),
            from: self.address(),
            deadline: self.deadline.map_or(request.deadline, |at| {
                let left = at.saturating_duration_since(Instant::now());
                clock::now() + left
            }),
            ..request
        })
    }

    /// Builds a linearizable read.
    pub(crate) fn read(&self, query: impl Into<StateQuery>) -> Authenticated<Request> {
        self.request(Body::Read(query.into()))
    }

    /// Builds a request for the lane from a parsed etcd API request.
    pub(crate) fn kv(&self, request: KvRequest) -> Authenticated<Request> {
        match request {
            KvRequest::Write(command) => self.request(Body::Write(command.into())),
            KvRequest::Read { query, level } => self.read(query).with(level),
        }
    }

    /// Builds a watch that may have `credit` batches in flight.
    pub(crate) fn watch(
        &self,
        filter: Filter,
        from: Option<Revision>,
        credit: u32,
    ) -> Authenticated<WatchOpen> {
        let caller = self.caller.clone();
        let keyspace = self.keyspace;
        let shard = self.shard;
        Authenticated(WatchOpen { caller, keyspace, shard, filter, from, credit })
    }

    /// Adjusts the header for a response that has no revision of its own. Only the revision of
    /// `default` is cached, so other keyspaces report zero.
    pub(crate) fn header(&self, header: Header) -> Header {
        if self.keyspace == KeyspaceId::DEFAULT { header } else { header.at(Revision::ZERO) }
    }
}

impl<T> Authenticated<T> {
    pub(super) fn into_inner(self) -> T {
        self.0
    }
}

impl Authenticated<Request> {
    /// Sets the consistency level.
    pub(crate) fn with(self, level: Consistency) -> Self {
        Self(self.0.with(level))
    }

    /// Makes the request fail unless `group` is a shard of its keyspace.
    pub(super) fn in_group(self, group: GroupId) -> Self {
        Self(Request { shard: Some(group), ..self.0 })
    }

    /// Attaches the positions that the client's session has already seen.
    pub(crate) fn in_session(self, seen: Arc<Positions>) -> Self {
        Self(Request { session: Some(seen), ..self.0 })
    }
}

impl<T> Deref for Authenticated<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idempotency_header_is_optional_and_rejected_if_malformed() {
        let plain = Call::of_node(KeyspaceId::DEFAULT);
        let mut headers = HeaderMap::new();
        assert_eq!(plain.clone().numbered(&headers), Ok(plain.clone()));
        let numbered = Call { number: Some(Number { client: 7, sequence: 3 }), ..plain.clone() };
        numbered.echo_number(&mut headers);
        assert_eq!(plain.clone().numbered(&headers), Ok(numbered));
        headers.insert(NUMBER, HeaderValue::from_static("seven"));
        assert_eq!(plain.numbered(&headers), Err(Status::BAD_NUMBER));
    }

    #[test]
    fn call_defaults_to_the_listeners_keyspace_and_cannot_leave_a_fixed_one() {
        let orders = KeyspaceId::named("orders");
        let of = |listener, name: Option<&'static str>| {
            let origin = Origin::plain([127, 0, 0, 1].into(), listener);
            let header = name.map(|it| (KEYSPACE, HeaderValue::from_static(it)));
            Call::new(Caller::Anonymous, &origin, &HeaderMap::from_iter(header))
                .map(|call| call.keyspace)
        };
        assert_eq!(of(orders, None), Ok(orders));
        assert_eq!(of(orders, Some("orders")), Ok(orders));
        assert_eq!(of(orders, Some("default")), Err(Status::OTHER_KEYSPACE));
        assert_eq!(of(KeyspaceId::DEFAULT, Some("orders")), Ok(orders));
        let unnamed = of(KeyspaceId::DEFAULT, Some(""));
        assert_ne!(unnamed, Ok(KeyspaceId::DEFAULT), "no keyspace has an empty name");
    }
}
