//! Authorizes requests and watches with this node's copy of the users.
//!
//! An authorized request carries the revision of the users that allowed it. Its shard rejects it if a right has
//! been revoked since ([`crate::revocations`]). Serializable reads and watches consult no other node, so the node
//! confirms its copy with linearizable reads, and rejects both once the last confirmation is [`RIGHTS_AGE_MAX`] old.

use crate::event::{Action, Answer, RequestError, Response, WatchOpen};
use crate::host::ReplicaHost;
use crate::reads::ReadOrigin;
use crate::replica::Replica;
use crate::request::{Body, Caller, Request, StateQuery};
use crate::rights::{Granted, Rights};
use crate::subrequests::{Continuation, Subrequests};
use crate::users::{Identity, Users};
use alloc::boxed::Box;
use alloc::vec::Vec;
use base::{GroupId, RequestId, Time, mutant};
use core::time::Duration;
use service::request::{ALL_LEASES, Access, LeaseQuery, LeaseStatus, Query, fingerprint_keys};

/// A node trusts an unconfirmed copy of the users for this long. Watches end within a second after that.
const RIGHTS_AGE_MAX: Duration = Duration::from_secs(4);

/// A node confirms its copy of the users again when the last confirmation is this old.
const CONFIRM_AFTER: Duration = Duration::from_millis(500);

/// The first stage of the request pipeline.
#[derive(Debug, Default)]
pub(crate) struct Authorizer {
    rights: Rights,
    /// The authentication settings that the driver has, and the revision of the users that they are from.
    identity: Identity,
    identity_revision: u64,
}

impl Authorizer {
    /// Returns the request if its caller may execute it, and `None` if that depends on the keys of a lease, which
    /// are then read first.
    pub(crate) fn authorize(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        id: RequestId,
        mut request: Box<Request>,
    ) -> Result<Option<Box<Request>>, RequestError> {
        let users = host.users().ok_or(RequestError::NoLeader)?;
        let auth_revision = match request.auth_revision {
            Some(auth_revision) => auth_revision,
            None if !users.enabled() => users.revision(),
            None => {
                let granted = self.rights.of_request(users, &request)?;
                if request.is_weak()
                    && request.target_keyspace().is_some()
                    && !knows_rights(host, now)
                {
                    return Err(RequestError::RightsUnconfirmed);
                }
                if !granted.leases.is_empty() {
                    return check_next_lease(host, subrequests, now, id, request, granted)
                        .map(|()| None);
                }
                granted.revision
            }
        };
        // A shard that was created after a revocation has no fence for it.
        if auth_revision < users.restricted() {
            return Err(RequestError::RightsChanged);
        }
        request.auth_revision = Some(auth_revision);
        host.requests.set_auth_revision(auth_revision);
        Ok(Some(request))
    }

    /// Continues an authorization with the keys of the last lease in `granted`.
    pub(crate) fn on_lease_keys(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        (id, mut request): (RequestId, Box<Request>),
        mut granted: Granted,
        (term, response): (u64, Response),
    ) {
        let Response::Service(Answer::Lease { keys, .. }) = response else {
            return host.requests.answer(id, term, response);
        };
        let access = granted.leases.pop().map_or(Access::WRITE, |(_, access)| access);
        let Request { caller, keyspace, body, .. } = &*request;
        let allow = |users| self.rights.allow_keys(users, caller, *keyspace, (&keys, access));
        if !host.users().is_some_and(allow) {
            return host.requests.answer(id, term, Response::Error(RequestError::Denied));
        }
        let ends_lease = matches!(body, Body::Write(command) if command.ends_lease().is_some());
        // With several shards, no single one has all keys of the lease.
        if ends_lease && host.keyspace(*keyspace).is_none_or(|it| it.spread().count == 1) {
            request.lease_keys = Some(fingerprint_keys(&keys));
        }
        if host.requests.finish(id)
            && let Err(why) = check_next_lease(host, subrequests, now, id, request, granted)
        {
            host.requests.refuse(id, why);
        }
    }

    /// Checks that the caller of a watch may read its keys.
    pub(crate) fn authorize_watch(
        &mut self,
        users: &Users,
        open: &WatchOpen,
    ) -> Result<(), RequestError> {
        self.rights.of_watch(users, open).map(drop)
    }

    /// Passes changed authentication settings to the driver.
    pub(crate) fn publish_identity(&mut self, host: &ReplicaHost, out: &mut Vec<Action>) {
        let Some(users) = host.users().filter(|it| it.revision() != self.identity_revision) else {
            return;
        };
        self.identity_revision = users.revision();
        let identity = users.identity();
        if self.identity != identity {
            self.identity = identity.clone();
            out.push(Action::Identity(identity));
        }
    }
}

/// Reads the keys of the next lease that must be checked, or resumes the request as authorized if none is left.
fn check_next_lease(
    host: &mut ReplicaHost,
    subrequests: &mut Subrequests,
    now: Time,
    id: RequestId,
    mut request: Box<Request>,
    granted: Granted,
) -> Result<(), RequestError> {
    let Some((lease, _)) = granted.leases.last().copied() else {
        request.auth_revision = Some(granted.revision);
        subrequests.resume(id, request, None);
        return Ok(());
    };
    host.requests.admit(now, id, GroupId::METADATA, size_of::<Request>())?;
    let lookup = LeaseQuery { id: lease, renew: false };
    let query = match lease {
        ALL_LEASES => Query::LeaseKeys(lookup, LeaseStatus::default()),
        _ => Query::Lease(lookup),
    };
    let read = Request::new(Caller::Node, request.keyspace, Body::Read(query.into()));
    subrequests.submit(read, Continuation::LeaseKeys { id, request, granted });
    Ok(())
}

/// Whether this node's copy of the users was current a short time ago. Heartbeats of the leader do not prove
/// that: they overtake entries on a narrow link, and wait in the socket of a paused process.
pub(crate) fn knows_rights(host: &ReplicaHost, now: Time) -> bool {
    let Some(replica) = host.groups.get(GroupId::METADATA) else { return false };
    let heard = || replica.log.leader().and_then(|leader| host.connectivity.heard(leader));
    let confirmed = replica.reads.pending.confirmed();
    let confirmed = mutant!(HeartbeatConfirmsRights, confirmed, confirmed.max(heard()));
    mutant!(OldRightsBelieved, confirmed.is_some_and(|at| now.since(at) <= RIGHTS_AGE_MAX), true)
}

/// Starts a linearizable read of the metadata if a confirmation is due. Confirmations begin with the first user,
/// so that rights are known at the moment when authentication is enabled.
pub(crate) fn confirm_rights(host: &mut ReplicaHost, now: Time) {
    let is_due = |replica: &Replica| {
        let reads = &replica.reads.pending;
        !reads.any() && reads.confirmed().is_none_or(|at| now.since(at) >= CONFIRM_AFTER)
    };
    if host.users().is_some_and(|it| !it.users.is_empty())
        && host.groups.get(GroupId::METADATA).is_some_and(is_due)
        && let Some(Replica { reads, log, .. }) = host.wake(now, GroupId::METADATA)
    {
        reads.read(log, ReadOrigin::Replica, StateQuery::Members);
    }
}
