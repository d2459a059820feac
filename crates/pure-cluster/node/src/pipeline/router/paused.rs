//! Holds and retries requests that are rejected because their keyspace is being rebuilt.
//!
//! As a result, reads see only a brief delay during the switch, and writes succeed if the copy is
//! quick. A request that has waited too long fails with [`Unavailable::Rebuilding`], which
//! guarantees that it had no effect.
//!
//! The switch is a metadata entry, so a request is retried as soon as the metadata has changed since
//! its last attempt. It is also retried on every heartbeat, because the old shards only reopen some
//! time after the entry that cancels a rebuild.

use crate::event::{Response, Served};
use crate::host::ReplicaHost;
use crate::host::groups::Groups;
use crate::pipeline::subrequests::{Continuation, Subrequests, SupervisedRequest};
use crate::request::admission::Requests;
use crate::request::forwarding::encode_request;
use crate::request::{Body, Request, StateQuery, cost};
use alloc::boxed::Box;
use alloc::vec::Vec;
use base::{GroupId, Index, KeyspaceId, RequestId, Time};
use metadata::rebuild::{Rebuild, RebuildStage};
use model::{RequestError, Unavailable, UnknownOutcome};

/// The number of election timeouts that the old shards are given to reopen after a rebuild is
/// cancelled.
const REOPENING_TIMEOUTS: u32 = 3;

/// The requests that are waiting for their next attempt. Each is an admitted request.
#[derive(Default, Debug)]
pub(crate) struct PausedRequests {
    all: Vec<SupervisedRequest>,
    /// The lowest [`SupervisedRequest::attempted_as_of`] among them.
    oldest_attempt: Option<Index>,
    /// The keyspace that was most recently being rebuilt, and the time until which its shards may
    /// still be closed.
    recent: Option<(KeyspaceId, Time)>,
}

fn running_rebuild<'a>(groups: &'a Groups, request: &Request) -> Option<&'a Rebuild> {
    groups
        .metadata()?
        .rebuilds()
        .newest()
        .filter(|it| it.is_running() && it.keyspace() == request.keyspace)
}

fn metadata_index(host: &ReplicaHost) -> Index {
    host.metadata().map_or(Index::ZERO, |it| it.applied())
}

fn attempt(subrequests: &mut Subrequests, supervised: SupervisedRequest) {
    subrequests.submit((*supervised.request).clone(), Continuation::Attempt(supervised));
}

impl PausedRequests {
    /// Takes ownership of a client request for a keyspace that is being rebuilt. All other
    /// requests, including the resulting attempts, are returned unchanged.
    pub(super) fn supervise(
        &self,
        host: &ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        id: RequestId,
        request: Box<Request>,
    ) -> Option<Box<Request>> {
        let is_recent = self
            .recent
            .is_some_and(|(keyspace, until)| keyspace == request.keyspace && now < until);
        let is_of_client =
            matches!(request.body, Body::Write(_) | Body::Read(StateQuery::Service(_)));
        if !is_recent && running_rebuild(&host.groups, &request).is_none()
            || !is_of_client
            || subrequests.is_attempt(id)
        {
            return Some(request);
        }
        // Give up early, so that the client gets a definite rejection rather than a timeout with an
        // unknown outcome.
        let until = now + request.deadline.since(now).min(host.requests.timeout()) * 2 / 3;
        let attempted_as_of = metadata_index(host);
        attempt(subrequests, SupervisedRequest { id, request, until, attempted_as_of });
        None
    }

    /// Returns an attempt's response to the client, or holds the request for another attempt.
    pub(crate) fn on_response(
        &mut self,
        requests: &mut Requests,
        now: Time,
        supervised: SupervisedRequest,
        served: Option<Served>,
        response: Response,
    ) {
        let SupervisedRequest { id, request, until, .. } = &supervised;
        let is_repeated = match response {
            Response::Error(RequestError::Unavailable(
                Unavailable::Rebuilding | Unavailable::Moved,
            )) => true,
            // The replica was removed.
            Response::Error(RequestError::Unknown(UnknownOutcome::LeaderChanged)) => {
                matches!(request.body, Body::Read(_))
            }
            _ => false,
        };
        if !is_repeated || *until <= now {
            return requests.respond(*id, served, response);
        }
        let bytes =
            cost::REQUEST + encode_request(request, now, request.shown).map_or(0, |it| it.len());
        match requests.admit(now, *id, request, GroupId::METADATA, bytes) {
            Ok(()) => self.hold(supervised),
            Err(_) => requests.respond(*id, served, response),
        }
    }

    fn hold(&mut self, supervised: SupervisedRequest) {
        let as_of = supervised.attempted_as_of;
        self.oldest_attempt = Some(self.oldest_attempt.map_or(as_of, |it| it.min(as_of)));
        self.all.push(supervised);
    }

    /// Returns true if the metadata has changed since a waiting request was last attempted.
    pub(crate) fn is_due(&self, host: &ReplicaHost) -> bool {
        self.oldest_attempt.is_some_and(|it| it < metadata_index(host))
    }

    /// Retries the waiting requests. Writes keep waiting as long as the shards are sealed. Runs
    /// once per heartbeat interval, and whenever [`PausedRequests::is_due`] returns true.
    pub(crate) fn tick(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
    ) {
        if let Some(rebuild) =
            host.metadata().and_then(|it| it.rebuilds().newest()).filter(|it| it.is_running())
        {
            self.recent =
                Some((rebuild.keyspace(), now + host.election_timeout() * REOPENING_TIMEOUTS));
        }
        self.oldest_attempt = None;
        for mut supervised in core::mem::take(&mut self.all) {
            supervised.attempted_as_of = metadata_index(host);
            let SupervisedRequest { id, request, until, .. } = &supervised;
            let is_sealed = running_rebuild(&host.groups, request)
                .is_some_and(|it| it.stage == RebuildStage::Copying);
            if *until <= now {
                host.requests.fail(*id, Unavailable::Rebuilding);
            } else if is_sealed && matches!(request.body, Body::Write(_)) && host.requests.has(*id)
            {
                self.hold(supervised);
            } else if host.requests.finish(*id) {
                attempt(subrequests, supervised);
            }
        }
    }
}
