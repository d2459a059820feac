//! Stops a node at startup if its access settings conflict with the state of the cluster.
//!
//! There are two possible conflicts:
//!
//! - `--root-password-file` is meant to guarantee that authentication is enabled, but it cannot
//!   enable authentication once users or roles have been modified.
//! - A setting that closes the cluster would lock out existing etcd clients that do not
//!   authenticate.
//!
//! The node's own replicas may be stale or missing, so the check uses linearizable reads. Until the
//! check passes, the node enforces its configured level locally but does not propose it to the
//! cluster. It also does not report ready, and is not given a vote if it is joining.

use crate::event::{Halt, Response};
use crate::host::ReplicaHost;
use crate::pipeline::authorizer::users_are_trusted;
use crate::pipeline::router::list_keyspaces;
use crate::pipeline::subrequests::{Continuation, Subrequests};
use crate::request::{Body, Request, StateQuery};
use any_model::Query;
use base::{GroupId, Time};
use metadata::protection::{AccessConfig, Protection};
use metadata::users::{Users, UsersQuery, UsersResponse};
use model::Version;

/// The startup access check. It runs as long as [`metadata::state::LocalNode::protection`] is
/// `None`.
#[derive(Debug)]
pub(crate) struct AccessCheck {
    config: AccessConfig,
    is_reading: bool,
    /// True if the check only waits for the driver to create `root`.
    awaits_root: bool,
}

impl AccessCheck {
    pub(crate) const fn new(config: AccessConfig) -> Self {
        Self { config, is_reading: false, awaits_root: false }
    }

    /// Returns true if the check has passed, or will pass once the node accepts writes.
    pub(crate) const fn has_found_no_conflict(&self, host: &ReplicaHost) -> bool {
        host.own.protection.is_some() || self.awaits_root
    }

    /// Starts the reads, or retries them after a failure. Runs once per heartbeat interval.
    pub(crate) fn tick(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
    ) {
        if self.maybe_pass(host, now) || self.is_reading {
            return;
        }
        self.is_reading = true;
        let request = if self.config.requires_users {
            Request::of_node(GroupId::METADATA, Body::Read(StateQuery::Users(UsersQuery::Status)))
        } else {
            list_keyspaces()
        };
        subrequests.submit(request, Continuation::AccessCheck);
    }

    pub(crate) fn on_response(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        response: &Response,
    ) {
        if self.maybe_pass(host, now) {
            return;
        }
        let halt = match response {
            Response::Users(Ok(UsersResponse::Status { enabled: true, .. })) => None,
            Response::Users(Ok(status)) if !status.is_untouched() => Some(Halt::AuthDisabled),
            Response::Keyspaces(all) if all.iter().all(|it| it.service.has_acls()) => {
                return read(subrequests, Query::key_count());
            }
            Response::Keyspaces(_) => Some(Halt::EtcdInUse),
            // Also check for leases, because a client that only takes locks has no keys while it
            // holds none.
            Response::Service(it) if it.key_count() == Some(0) => {
                return read(subrequests, Query::leases());
            }
            Response::Service(it) if it.lease_count() == Some(0) => None,
            Response::Service(it) if it.key_count().is_some() || it.lease_count().is_some() => {
                Some(Halt::EtcdInUse)
            }
            // The read failed, or the driver has not created `root` yet.
            _ => {
                self.awaits_root = matches!(response, Response::Users(Ok(_)));
                self.is_reading = false;
                return;
            }
        };
        match halt {
            Some(halt) => _ = host.halt.get_or_insert(halt),
            None => self.pass(host, now),
        }
    }

    /// Passes the check without any reads if etcd clients already need credentials. Returns true if
    /// the check has passed.
    ///
    /// This shortcut does not apply to `--root-password-file`, because authentication may have been
    /// disabled while the node was down.
    fn maybe_pass(&self, host: &mut ReplicaHost, now: Time) -> bool {
        let is_closed = |users: &Users| match users.protection() {
            _ if users.enabled() => true,
            Protection::Open => false,
            // Etcd clients may have relied on this level until the migration.
            Protection::ClosedExceptEtcd => host.version >= Version::V3,
            Protection::Closed => true,
        };
        if host.own.protection.is_none()
            && !self.config.requires_users
            && host.groups.users().is_some_and(is_closed)
            && users_are_trusted(host)
        {
            self.pass(host, now);
        }
        host.own.protection.is_some()
    }

    fn pass(&self, host: &mut ReplicaHost, now: Time) {
        host.own.protection = Some(self.config.level());
        if let Some(replica) = host.wake(now, GroupId::METADATA) {
            replica.log.dirty = true;
        }
    }
}

fn read(subrequests: &mut Subrequests, query: Query) {
    let request = Request::of_node(GroupId::DEFAULT, Body::Read(query.into()));
    subrequests.submit(request, Continuation::AccessCheck);
}
