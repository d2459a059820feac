//! The requests, responses and watch events of all services.

use crate::list::{ServiceKind, each, per_service};
use alloc::vec::Vec;
use base::Revision;
use base::codec::{Codec, Read, Reader, Writer};
use base::prng::Prng;
use bytes::Bytes;
use core::ops::ControlFlow;
use core::time::Duration;
use model::LogSpace;
use model::contract::{self, DataModel, Operation};
use model::machine::entry;
use model::session::{SessionQuery, SessionStatus};
use model::value::ValueNeeds;
pub use model::{BadRequest, Envelope, KeyRange, Need, Route, SeveralShards, Shards, Version};

per_service! {
    /// A command that modifies a service's state. It forms the content of a log entry.
    #[derive(Clone, PartialEq, Eq, Debug)]
    Command: Command
}

per_service! {
    /// A read request to a service.
    #[derive(Clone, PartialEq, Eq, Debug)]
    Query: Query
}

per_service! {
    /// A service's response.
    #[derive(Clone, PartialEq, Eq, Debug)]
    ServiceResponse: Response
}

per_service! {
    /// Selects the changes that a watch receives. The `Ord` implementation is arbitrary.
    #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
    Filter: WatchFilter
}

per_service! {
    /// A single change to a service's state.
    #[derive(Clone, PartialEq, Eq, Debug)]
    Change: Change
}

per_service! {
    /// A batch of watch events, consisting of complete revisions in order. It is shared by all
    /// watches that receive the same batch.
    #[derive(Clone, PartialEq, Eq, Debug)]
    Events: Events
}

/// Implements the encoding used between nodes: the service number, followed by the service's own
/// encoding.
macro_rules! codec {
    ($($enum:ident: $name:ident),*) => {$(
        impl Codec for $enum {
            fn put(&self, out: &mut Vec<u8>) {
                out.put_u8(self.service() as u8);
                each!($enum(it) = self => it.put(out));
            }

            fn take(reader: &mut Reader) -> Read<Self> {
                each!(ServiceKind::take(reader)? => own::$name::take(reader).map(Self::from))
            }
        }
    )*};
}

codec!(Command: Command, Query: Query, ServiceResponse: Response, Filter: WatchFilter, Change: Change);

impl Command {
    /// Encodes the command as the body of a log entry.
    #[must_use]
    pub fn encode(&self, envelope: &Envelope) -> Bytes {
        each!(Command(it) = self => entry::encode::<own::Data>(envelope, it))
    }
}

impl Operation for Command {
    fn each_need(&self, need: &mut dyn FnMut(Need)) {
        each!(Command(it) = self => it.each_need(need))
    }

    fn has_large_response(&self, in_parts: bool) -> bool {
        each!(Command(it) = self => it.has_large_response(in_parts))
    }

    fn route(&self, shards: &Shards) -> Result<Route, SeveralShards> {
        each!(Command(it) = self => it.route(shards))
    }

    fn runs_in_any_shard(&self) -> bool {
        each!(Command(it) = self => it.runs_in_any_shard())
    }
}

impl Operation for Query {
    fn each_need(&self, need: &mut dyn FnMut(Need)) {
        each!(Query(it) = self => it.each_need(need))
    }

    fn has_large_response(&self, in_parts: bool) -> bool {
        each!(Query(it) = self => it.has_large_response(in_parts))
    }

    fn route(&self, shards: &Shards) -> Result<Route, SeveralShards> {
        each!(Query(it) = self => it.route(shards))
    }

    fn runs_in_any_shard(&self) -> bool {
        each!(Query(it) = self => it.runs_in_any_shard())
    }
}

impl contract::Command for Command {
    fn name(&self) -> &'static str {
        each!(Command(it) = self => it.name())
    }

    fn since(&self) -> Version {
        each!(Command(it) = self => it.since())
    }

    fn upgrade(&mut self, version: Version) {
        each!(Command(it) = self => it.upgrade(version));
    }

    fn confine(&mut self, writable: &mut dyn FnMut() -> Vec<model::KeyRange>) {
        each!(Command(it) = self => it.confine(writable));
    }

    fn needed_space(&self) -> LogSpace {
        each!(Command(it) = self => it.needed_space())
    }

    fn may_take_lock(&self) -> bool {
        each!(Command(it) = self => it.may_take_lock())
    }

    fn copied_bytes(&self) -> usize {
        each!(Command(it) = self => it.copied_bytes())
    }

    fn complete(&mut self, prng: &mut Prng, session_ttl_min: Duration) {
        each!(Command(it) = self => it.complete(prng, session_ttl_min))
    }

    fn complete_for_shards(
        &mut self,
        prng: &mut Prng,
        rights: Option<u64>,
    ) -> Result<(), BadRequest> {
        each!(Command(it) = self => it.complete_for_shards(prng, rights))
    }

    fn ended_session(&self) -> Option<i64> {
        each!(Command(it) = self => it.ended_session())
    }

    fn precedes_login(&self) -> bool {
        each!(Command(it) = self => it.precedes_login())
    }

    fn waits_for_sweep(&self) -> bool {
        each!(Command(it) = self => it.waits_for_sweep())
    }
}

impl Query {
    /// Returns a query for the keys owned by a session, or `None` if the service has no sessions.
    #[must_use]
    pub fn session_keys(service: ServiceKind, id: i64) -> Option<Self> {
        each!(service => own::Data::session_keys_query(id).map(Self::from))
    }
}

impl contract::Query for Query {
    type Response = ServiceResponse;

    fn since(&self) -> Version {
        each!(Query(it) = self => it.since())
    }

    fn confine(&mut self, writable: &mut dyn FnMut() -> Vec<model::KeyRange>) {
        each!(Query(it) = self => it.confine(writable));
    }

    fn downgrade(&self, version: Version) -> Option<Self> {
        each!(Query(it) = self => it.downgrade(version).map(Self::from))
    }

    fn lists_session_keys(&self) -> bool {
        each!(Query(it) = self => it.lists_session_keys())
    }

    fn is_about_replica(&self) -> bool {
        each!(Query(it) = self => it.is_about_replica())
    }

    fn session(&self) -> Option<SessionQuery> {
        each!(Query(it) = self => it.session())
    }

    fn with_session(
        &self,
        status: SessionStatus,
        at: Revision,
    ) -> ControlFlow<ServiceResponse, Self> {
        each!(Query(it) = self => it.with_session(status, at).map_break(Into::into).map_continue(Into::into))
    }
}

impl contract::Response for ServiceResponse {
    fn revision(&self) -> Revision {
        each!(ServiceResponse(it) = self => it.revision())
    }

    fn is_ok(&self) -> bool {
        each!(ServiceResponse(it) = self => it.is_ok())
    }

    fn bytes(&self) -> u64 {
        each!(ServiceResponse(it) = self => it.bytes())
    }

    fn session_keys(&self) -> Option<&[Bytes]> {
        each!(ServiceResponse(it) = self => it.session_keys())
    }
}

impl contract::Change for Change {
    fn key(&self) -> &[u8] {
        each!(Change(it) = self => it.key())
    }

    fn revision(&self) -> Revision {
        each!(Change(it) = self => it.revision())
    }

    fn bytes(&self) -> u64 {
        each!(Change(it) = self => it.bytes())
    }

    fn need_values(&self, needs: &mut ValueNeeds) {
        each!(Change(it) = self => it.need_values(needs))
    }

    fn fill_values(&mut self) {
        each!(Change(it) = self => it.fill_values())
    }
}

impl contract::Filter for Filter {
    type Change = Change;
    type Events = Events;

    fn each_need(&self, need: &mut dyn FnMut(Need)) {
        each!(Filter(it) = self => it.each_need(need))
    }

    fn keys(&self) -> KeyRange {
        each!(Filter(it) = self => it.keys())
    }

    fn select<'a>(&self, changes: impl Iterator<Item = &'a Change>) -> Events {
        each!(Filter(it) = self => it.select(changes.filter_map(|change| change.try_into().ok())).into())
    }

    fn changes(events: &Events) -> Vec<Change> {
        each!(Events(it) = events => own::WatchFilter::changes(it).into_iter().map(Change::from).collect())
    }

    fn need_values(events: &Events, needs: &mut ValueNeeds) {
        each!(Events(it) = events => own::WatchFilter::need_values(it, needs))
    }

    fn fill_values(events: &mut Events) {
        each!(Events(it) = events => own::WatchFilter::fill_values(it))
    }

    fn cover(&self, other: &Self) -> Self {
        each!(Filter(it) = self, Filter(other) = other => it.cover(other).into(), else self.clone())
    }
}

impl Events {
    /// Returns true if the batch contains no events.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        each!(Events(it) = self => it.is_empty())
    }
}
