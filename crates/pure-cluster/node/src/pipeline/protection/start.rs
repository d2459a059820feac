//! Refuses a start that would shut out etcd's clients although the operator has not said so.
//!
//! The node's own copies may be old or missing, so it reads the keyspaces and counts the keys and leases of `default` as a client
//! would. Until then it enforces its level, but does not ask the cluster for it, and is not ready.

use crate::event::{Halt, Response};
use crate::host::ReplicaHost;
use crate::pipeline::authorizer::users_are_trusted;
use crate::pipeline::router::list_keyspaces;
use crate::pipeline::subrequests::{Continuation, Subrequests};
use crate::request::{Body, Request};
use any_model::Query;
use base::{GroupId, Time};
use metadata::protection::Protection;
use metadata::users::Users;

/// The check of one start. It runs while [`metadata::state::LocalNode::protection`] is `None`.
#[derive(Debug, Default)]
pub(crate) struct ClosingCheck {
    is_reading: bool,
}

impl ClosingCheck {
    /// Begins the reads, or repeats them after a failure. Runs once per heartbeat interval.
    pub(crate) fn tick(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
    ) {
        if !maybe_pass(host, now) && !self.is_reading {
            self.is_reading = true;
            subrequests.submit(list_keyspaces(), Continuation::ClosingCheck);
        }
    }

    pub(crate) fn on_response(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        response: &Response,
    ) {
        if maybe_pass(host, now) {
            return;
        }
        let is_in_use = match response {
            Response::Keyspaces(all) if all.iter().all(|it| it.service.has_acls()) => {
                return read(subrequests, Query::key_count());
            }
            Response::Keyspaces(_) => Some(true),
            Response::Service(response) => match response.key_count() {
                // A client that only takes locks has no key between them.
                Some(0) => return read(subrequests, Query::leases()),
                Some(_) => Some(true),
                None => response.lease_count().map(|count| count > 0),
            },
            _ => None,
        };
        match is_in_use {
            Some(true) => _ = host.halt.get_or_insert(Halt::EtcdInUse),
            Some(false) => pass(host, now),
            None => self.is_reading = false,
        }
    }
}

fn read(subrequests: &mut Subrequests, query: Query) {
    let request = Request::of_node(GroupId::DEFAULT, Body::Read(query.into()));
    subrequests.submit(request, Continuation::ClosingCheck);
}

/// Ends the check if etcd's clients need credentials already. Returns whether it is over.
fn maybe_pass(host: &mut ReplicaHost, now: Time) -> bool {
    let is_closed = |it: &Users| it.enabled() || it.protection() == Protection::Closed;
    if host.own.protection.is_none()
        && host.groups.users().is_some_and(is_closed)
        && users_are_trusted(host)
    {
        pass(host, now);
    }
    host.own.protection.is_some()
}

fn pass(host: &mut ReplicaHost, now: Time) {
    host.own.protection = Some(Protection::Closed);
    if let Some(replica) = host.wake(now, GroupId::METADATA) {
        replica.log.dirty = true;
    }
}
