//! Models the layers between a client and a lane: addresses, connections with keepalive pings, and
//! auth token validation.

use super::runtime::{Runtime, Subscription};
use crate::params::ClientsParams;
use crate::record::history::etcd_result;
use crate::workload::generate;
use crate::world::Observed;
use api::etcd::error::Status;
use api::etcd::watch::end_of_stream;
use base::{KeyspaceId, Revision, Time, WatchKey};
use core::cell::RefCell;
use core::time::Duration;
use etcd::{KeyRange, WatchFilter};
use model::Consistency;
use node::event::{Body, Caller, Event, Events, Filter, Request, Response};
use node::event::{StateQuery, WatchEvent, WatchOpen};
use proto::cause::Cause;
use proto::etcdserverpb::{ResponseHeader, WatchResponse};
use proto::mvccpb;
use std::collections::BTreeMap;
use std::rc::Rc;

/// The client library's default timeouts.
pub(super) const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
const PING_INTERVAL: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum latency from a client to a member.
const LATENCY_MAX: Duration = Duration::from_millis(5);

/// A watch credit that exceeds the number of batches in any run.
const WATCH_CREDIT: u32 = 1 << 20;

/// An auth token with a sliding expiry. Each server process measures the token's lifetime
/// separately, from its last use on that process or else from the login.
#[derive(Debug)]
pub(super) struct SlidingToken {
    issued_at: Time,
    /// The time of the last use, keyed by node and process number.
    used_at: RefCell<BTreeMap<(usize, u64), Time>>,
}

/// The simulated network between the clients and the members.
#[derive(Clone)]
pub(super) struct Transport<'w> {
    pub(super) runtime: Rc<Runtime<'w>>,
    pub(super) params: ClientsParams,
}

/// A watch stream from one member.
pub(super) struct MemberStream<'a, 'w> {
    transport: &'a Transport<'w>,
    subscription: Subscription<'a, 'w>,
    node: usize,
    key: WatchKey,
}

/// Returns a request that a member can serve without contacting its peers.
pub(super) fn list_members() -> Request {
    generate::of_cluster(Body::Read(StateQuery::Members)).with(Consistency::EVENTUAL)
}

impl<'w> Transport<'w> {
    /// Returns true if a process is listening on this machine. A hung process still accepts
    /// connections.
    pub(super) async fn dial(&self, node: usize) -> bool {
        self.runtime.sleep_up_to(LATENCY_MAX).await;
        let is_up = self.runtime.world().hosts.at(node).lane.is_some();
        if !is_up && self.params.are_dead_addresses_unresponsive {
            self.runtime.sleep(DIAL_TIMEOUT).await;
        }
        is_up
    }

    pub(super) fn is_hung(&self, node: usize) -> bool {
        let world = self.runtime.world();
        world.now() < world.hosts.at(node).paused
    }

    /// Waits for the next message. Returns `None` if a keepalive ping times out.
    async fn receive(&self, node: usize, subscription: &Subscription<'_, 'w>) -> Option<Observed> {
        let runtime = &self.runtime;
        let mut is_pinging = false;
        loop {
            let until = runtime.now() + if is_pinging { PING_TIMEOUT } else { PING_INTERVAL };
            let message = runtime.before(Some(until), subscription.next()).await;
            if message.is_some() || is_pinging && self.is_hung(node) {
                return message;
            }
            is_pinging = self.is_hung(node);
        }
    }

    /// Sends one request. Errors are mapped to the cause that the API layer would report.
    pub(super) async fn exchange(&self, node: usize, request: Request) -> Result<Response, Cause> {
        let may_break = request.sequence.is_some() && self.params.loses_responses;
        let id = self.runtime.world().request(node, request).ok_or(Cause::Transport)?;
        let message = self.receive(node, &self.runtime.subscribe(node, id.0)).await;
        let Some(Observed::Response { response, .. }) = message else {
            return Err(Cause::Transport);
        };
        match response {
            Response::Error(why) => Err(Status::from(why).cause),
            etcd_result!(Err(why)) => Err(Status::from(why).cause),
            _ if may_break && self.runtime.prng().chance(1, 30) => {
                self.runtime.world().counts.lost_write_responses += 1;
                Err(Cause::Transport)
            }
            response => Ok(response),
        }
    }

    /// Logs in. This needs a leader, because it reads the users linearizably.
    pub(super) async fn log_in(&self, node: usize) -> Result<Rc<SlidingToken>, Cause> {
        self.exchange(node, list_members().with(Consistency::LINEARIZABLE)).await?;
        Ok(Rc::new(SlidingToken { issued_at: self.runtime.now(), used_at: RefCell::default() }))
    }

    /// Presents a token to a member, which extends the token's lifetime if it is still valid there.
    pub(super) async fn authorize(
        &self,
        node: usize,
        token: Option<Rc<SlidingToken>>,
    ) -> Result<(), Cause> {
        let Some(ttl) = self.params.token_ttl else { return Ok(()) };
        if self.is_hung(node) {
            self.exchange(node, list_members()).await?;
        }
        let token = token.ok_or(Cause::NoUser)?;
        let mut world = self.runtime.world();
        let mut used_at = token.used_at.borrow_mut();
        let last = used_at.entry((node, world.hosts.at(node).process)).or_insert(token.issued_at);
        if *last + ttl <= world.now() {
            world.counts.tokens_rejected += 1;
            return Err(Cause::InvalidToken);
        }
        *last = world.now();
        Ok(())
    }

    /// Opens a watch at `start_revision`, where 0 means the current revision.
    pub(super) async fn watch(
        &self,
        node: usize,
        range: KeyRange,
        start_revision: i64,
    ) -> Result<MemberStream<'_, 'w>, Cause> {
        // This exchange models the stream's response headers, which a hung member does not send.
        self.exchange(node, list_members()).await?;
        let filter = WatchFilter { range, no_put: false, no_delete: false, want_previous: false };
        let open = WatchOpen {
            caller: Caller::Anonymous,
            keyspace: KeyspaceId::DEFAULT,
            shard: None,
            filter: Filter::Etcd(filter),
            from: (start_revision > 0).then_some(Revision(start_revision.cast_unsigned())),
            credit: WATCH_CREDIT,
        };
        let mut world = self.runtime.world();
        world.hosts.at(node).lane.as_ref().ok_or(Cause::Transport)?;
        let key = WatchKey(world.number());
        world.deliver(node, Event::Watch { key, open });
        let subscription = self.runtime.subscribe(node, key.0);
        Ok(MemberStream { transport: self, subscription, node, key })
    }
}

impl MemberStream<'_, '_> {
    /// Waits for the next response. Its events contain only their revisions.
    pub(super) async fn next(&self) -> Result<WatchResponse, Cause> {
        let message = self.transport.receive(self.node, &self.subscription).await;
        let Some(Observed::Watch { event, .. }) = message else { return Err(Cause::Transport) };
        let at = |revision: Revision| {
            let header =
                ResponseHeader { revision: revision.0.cast_signed(), ..Default::default() };
            WatchResponse { header: Some(header), ..WatchResponse::default() }
        };
        match event {
            WatchEvent::Opened { revision } => Ok(WatchResponse { created: true, ..at(revision) }),
            WatchEvent::Progress { revision, .. } | WatchEvent::Moved { revision } => {
                Ok(at(revision))
            }
            WatchEvent::Changes { revision, changes: Events::Etcd(batches) } => {
                let mut response = at(revision);
                for batch in batches.iter() {
                    let mod_revision = batch.revision.0.cast_signed();
                    let kv = Some(mvccpb::KeyValue { mod_revision, ..Default::default() });
                    response.events.push(mvccpb::Event { kv, ..Default::default() });
                }
                Ok(response)
            }
            WatchEvent::Error(why) => match end_of_stream(why) {
                Some(status) => Err(status.cause),
                None => {
                    let cancel_reason = Status::from(why).text.into();
                    Ok(WatchResponse { canceled: true, cancel_reason, ..Default::default() })
                }
            },
            other => unreachable!("unexpected event for an uncompacted etcd keyspace: {other:?}"),
        }
    }
}

impl Drop for MemberStream<'_, '_> {
    fn drop(&mut self) {
        self.transport.runtime.world().deliver(self.node, Event::Unwatch { key: self.key });
    }
}
