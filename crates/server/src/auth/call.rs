//! Parses a call's metadata: its keyspace and its request number. A write that is retried with the same number takes
//! effect once.

use super::keyspace;
use crate::os::clock;
use api::etcd::error::Status;
use api::etcd::kv as etcd_api;
use base::KeyspaceId;
use http::{HeaderMap, HeaderName, HeaderValue};
use node::event::{Body, Caller, Query, Request, StateQuery};
use proto::metadata::{NUMBER, Number};
use std::net::IpAddr;

/// The caller, keyspace and request number of a call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct CallMetadata {
    pub(crate) caller: Caller,
    /// The source address; `None` for internal requests.
    pub(crate) from: Option<IpAddr>,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) number: Option<Number>,
}

impl CallMetadata {
    /// Parses the headers of a call by `caller`.
    pub(crate) fn of(
        (caller, from): (Caller, Option<IpAddr>),
        headers: &HeaderMap,
    ) -> Result<Self, Status> {
        let number = match headers.get(NUMBER).map(HeaderValue::to_str) {
            None => None,
            Some(text) => {
                let number = text.ok().and_then(Number::read);
                Some(number.ok_or(Status::BAD_NUMBER)?)
            }
        };
        Ok(Self { caller, from, keyspace: keyspace::of(headers), number })
    }

    /// The metadata of a call routed by tonic, without a request number.
    pub(crate) fn of_call<T>(call: &tonic::Request<T>) -> Self {
        let keyspace = keyspace::of(call.metadata().as_ref());
        let (caller, from) = caller(call);
        Self { caller, from, keyspace, number: None }
    }

    /// The metadata of an internal request.
    pub(crate) const fn of_node() -> Self {
        Self { caller: Caller::Node, from: None, keyspace: KeyspaceId::DEFAULT, number: None }
    }

    /// Builds a request for the lane.
    pub(crate) fn request(&self, body: Body) -> Request {
        let sequence = self.number.map(|Number { client, sequence }| (client, sequence));
        let request = Request::new(self.caller.clone(), self.keyspace, body);
        Request { sequence, wall_ms: clock::wall_ms(), from: self.from, ..request }
    }

    /// Builds a request for the lane from a parsed etcd request.
    pub(crate) fn kv(&self, ask: etcd_api::KvRequest) -> Request {
        match ask {
            etcd_api::KvRequest::Write(command) => self.request(Body::Write(command.into())),
            etcd_api::KvRequest::Read { query, level } => {
                self.request(Body::Read(StateQuery::Service(Query::Kv(query)))).with(level)
            }
        }
    }

    /// Echoes the request number in the response, to confirm that it was honoured.
    pub(crate) fn answer(&self, headers: &mut HeaderMap) {
        let number = self.number.map(|number| HeaderValue::from_str(&number.to_string()));
        if let Some(Ok(number)) = number {
            headers.insert(HeaderName::from_static(NUMBER), number);
        }
    }
}

/// The caller and source address that the connection attached to a call routed by tonic.
pub(crate) fn caller<T>(call: &tonic::Request<T>) -> (Caller, Option<IpAddr>) {
    let extensions = call.extensions();
    (extensions.get().cloned().unwrap_or(Caller::Anonymous), extensions.get().copied())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_has_a_number_or_none_and_nothing_else_passes() {
        let mut headers = HeaderMap::new();
        let anonymous = CallMetadata { caller: Caller::Anonymous, ..CallMetadata::of_node() };
        let of = |headers: &HeaderMap| CallMetadata::of((Caller::Anonymous, None), headers);
        assert_eq!(of(&headers), Ok(anonymous.clone()));
        let metadata =
            CallMetadata { number: Some(Number { client: 7, sequence: 3 }), ..anonymous };
        metadata.answer(&mut headers);
        assert_eq!(of(&headers), Ok(metadata));
        headers.insert(NUMBER, HeaderValue::from_static("seven"));
        assert_eq!(of(&headers), Err(Status::BAD_NUMBER));
    }
}
