//! Authorizes requests and watches against this node's copy of the *auth state* (users, roles and
//! permissions).
//!
//! The auth state is stored in the metadata group. Checking a local copy avoids a round trip per
//! request, but the copy can be stale. There are three safeguards:
//!
//! - An authorized request carries the auth revision that it was checked against. Its shard rejects
//!   the request if a permission has been revoked since then ([`crate::pipeline::revocations`]).
//! - Weak reads and watches involve no other node, so that check is not enough for them. The node
//!   periodically *confirms* its copy with a linearizable read, and rejects weak reads and watches
//!   if the last confirmation is older than [`RIGHTS_AGE_MAX`].
//!   The driver needs the same confirmation before it trusts the key that signs login tokens.
//! - A node that is new, has lost its disk or is repairing its log may not know that any users
//!   exist. It queues requests until its first confirmation completes ([`users_are_trusted`]).

use crate::event::{Action, RequestError, Response, Served, WatchOpen};
use crate::host::ReplicaHost;
use crate::host::groups::Groups;
use crate::pipeline::protection::Enforcer;
use crate::pipeline::subrequests::{Continuation, KeyspaceSession, Subrequests};
use crate::replica::Replica;
use crate::replica::log::pending_changes::pending_changes;
use crate::request::admission::Requests;
use crate::request::forwarding::encode_request;
use crate::request::rights::{Granted, Rights};
use crate::request::{Body, Request, StateQuery, cost};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use any_model::Query;
use base::consistency::Level;
use base::{GroupId, KeyspaceId, RequestId, Time, mutant};
use core::time::Duration;
use metadata::protection::AccessConfig;
use metadata::state::change::Change;
use metadata::users::{Caller, Identity, Need, Users, UsersChange, UsersQuery};
use model::contract::Response as _;
use model::session::fingerprint_keys;
use model::{Access, Forbidden, Unavailable, Version};

/// How long a confirmation of the auth state remains valid. Watches are terminated within a second
/// after it expires.
const RIGHTS_AGE_MAX: Duration = Duration::from_secs(4);

/// The age at which a confirmation is renewed.
const CONFIRM_AFTER: Duration = Duration::from_millis(500);

/// The first stage of the request pipeline.
#[derive(Debug, Default)]
pub(crate) struct Authorizer {
    rights: Rights,
    /// Decides on requests while authentication is disabled.
    pub(crate) enforcer: Enforcer,
    /// The authentication settings that were last passed to the driver, and the auth revision that
    /// they came from.
    identity: Identity,
    identity_revision: u64,
    /// The confirmation that was last reported to the driver.
    identity_confirmed: Option<Time>,
    /// Requests that are waiting for the auth state to be confirmed, oldest first. Each is an
    /// admitted request.
    waiting: VecDeque<WaitingRequest>,
    /// The sessions whose keys are currently being read. Requests share these reads. If each
    /// renewal fetched its own key list, a few kilobytes of requests could use an unbounded amount
    /// of memory.
    lookups: BTreeMap<KeyspaceSession, SessionLookup>,
}

/// The admitted requests that are waiting for one session's keys.
#[derive(Debug)]
struct SessionLookup {
    query: Query,
    /// Requests that arrived before the current read started.
    current: Vec<SessionCheck>,
    /// Requests that arrived later. They must wait for the next read, because the current one may
    /// miss a key that was attached before they arrived.
    next: Vec<SessionCheck>,
}

/// A request that is waiting for the keys of the last session in `granted`.
#[derive(Debug)]
struct SessionCheck {
    id: RequestId,
    request: Box<Request>,
    granted: Granted,
}

#[derive(Debug)]
struct WaitingRequest {
    id: RequestId,
    request: Box<Request>,
    /// The request needs a confirmation that was started no earlier than this time.
    since: Time,
}

impl Authorizer {
    pub(crate) fn new(access: AccessConfig) -> Self {
        Self { enforcer: Enforcer::new(access), ..Self::default() }
    }

    /// Authorizes a request, and returns it if it may proceed. Returns `None` if the request has
    /// been queued, because a session's keys must be read or the auth state must be confirmed
    /// first.
    pub(crate) fn authorize(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        id: RequestId,
        request: Box<Request>,
    ) -> Result<Option<Box<Request>>, RequestError> {
        let Some(since) = required_confirmation(host, &self.enforcer, now, &request) else {
            return self.check(host, subrequests, now, id, request);
        };
        let bytes =
            cost::REQUEST + encode_request(&request, now, request.shown).map_or(0, |it| it.len());
        host.requests.admit(now, id, &request, GroupId::METADATA, bytes)?;
        self.waiting.push_back(WaitingRequest { id, request, since });
        request_confirmation(host, now);
        Ok(None)
    }

    /// Authorizes a request against the local copy of the auth state.
    fn check(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        id: RequestId,
        mut request: Box<Request>,
    ) -> Result<Option<Box<Request>>, RequestError> {
        let users = host.groups.users().ok_or(Unavailable::NoLeader)?;
        if let (None, Some(_), Caller::User { name, .. }) =
            (request.auth_revision, request.sequence, &request.caller)
        {
            request.user_since = users.users.get(name).map_or(0, |user| user.since);
        }
        let auth_revision = match request.auth_revision {
            Some(auth_revision) => auth_revision,
            None if !users.enabled() => {
                self.enforcer.check(&host.groups, &mut request)?;
                users.revision()
            }
            None => {
                let mut granted = self.rights.of_request(users, &request)?;
                request.write_rights = granted.write_rights;
                if !granted.sessions.is_empty() && is_sharded(&host.groups, request.keyspace) {
                    granted.skip_own_sessions(&request.body, &[]);
                    // Each further fingerprint adds a chance of a false match, so only accept them
                    // if the sessions' keys cannot be read.
                    if !granted.sessions.is_empty() && !has_all_leaders(host, now, request.keyspace)
                    {
                        let earlier = self.rights.earlier_write_rights(users, &request);
                        granted.skip_own_sessions(&request.body, earlier);
                    }
                }
                if granted.write_rights.is_some() && host.version >= Version::V4 {
                    self.rights.confine(users, &mut request);
                }
                if request.consistency.is_weak()
                    && request.target_keyspace().is_some()
                    && !users_are_fresh(host, now)
                {
                    // A linearizable read is subject to the shard's latest fence, so it is still
                    // safe if the caller prefers that level.
                    let first = request.consistency.first();
                    if first.level != Level::Linearizable {
                        return Err(Unavailable::RightsUnconfirmed.into());
                    }
                    request.consistency = first.into();
                }
                if !granted.sessions.is_empty() {
                    let check = SessionCheck { id, request, granted };
                    return self
                        .check_next_session(&mut host.requests, subrequests, now, check)
                        .map(|()| None);
                }
                granted.revision
            }
        };
        // A shard created after a revocation has no fence for it, so check here as well.
        if auth_revision < users.fence() {
            return Err(Unavailable::RightsChanged.into());
        }
        request.auth_revision = Some(auth_revision);
        Ok(Some(request))
    }

    /// Authorizes and resumes the requests whose confirmation has completed. Returns true if
    /// replicas may have new work to do.
    pub(crate) fn resume_confirmed(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
    ) -> bool {
        let mut resumed = false;
        let is_ready = |host: &ReplicaHost, enforcer: &Enforcer, it: &WaitingRequest| {
            !enforcer.awaits_level(&host.groups, &it.request)
                && confirmed(&host.groups) >= Some(it.since)
        };
        while self.waiting.front().is_some_and(|it| is_ready(host, &self.enforcer, it))
            && let Some(WaitingRequest { id, request, .. }) = self.waiting.pop_front()
        {
            if !host.requests.finish(id) {
                continue;
            }
            resumed = true;
            match self.check(host, subrequests, now, id, request) {
                Ok(Some(request)) => subrequests.resume(id, request, None),
                Ok(None) => {}
                Err(why) => host.requests.reject(id, why),
            }
        }
        let is_unconfirmed = self.waiting.iter().any(|it| confirmed(&host.groups) < Some(it.since));
        let requested = is_unconfirmed && request_confirmation(host, now);
        resumed || requested
    }

    /// Rejects the queued requests that have timed out. None of them has had any effect.
    pub(crate) fn expire(&mut self, requests: &mut Requests, expired: &BTreeSet<RequestId>) {
        self.waiting.retain(|it| {
            let is_expired = expired.contains(&it.id);
            if is_expired {
                requests.fail(it.id, Unavailable::NoLeader);
            }
            !is_expired
        });
    }

    /// Continues authorizing the requests that were waiting for a session's keys.
    pub(crate) fn on_session_keys(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        session: KeyspaceSession,
        served: Option<Served>,
        response: Response,
    ) {
        let Some(SessionLookup { query, current, next }) = self.lookups.remove(&session) else {
            return;
        };
        if !next.is_empty() {
            self.start_lookup(subrequests, session, query.clone(), next);
        }
        let keys = if let Response::Service(response) = &response {
            response.session_keys()
        } else {
            None
        };
        let Some(keys) = keys else {
            return current
                .iter()
                .for_each(|it| host.requests.complete(it.id, served.clone(), response.clone()));
        };
        // Check the keys once per caller rather than once per request.
        let mut checked = BTreeMap::new();
        let mut fingerprint = None;
        for mut check in current {
            let access = check.granted.sessions.pop().map_or(Access::WRITE, |(_, access)| access);
            let Request { caller, body, session_keys, .. } = &mut *check.request;
            let allow =
                |users| self.rights.allow_keys(users, caller, session.keyspace, keys, access);
            let allowed = checked.entry((caller.clone(), access.read, access.write));
            if !*allowed.or_insert_with(|| host.groups.users().is_some_and(allow)) {
                host.requests.fail(check.id, Forbidden::Denied);
                continue;
            }
            // In a sharded keyspace, no single shard has all of the session's keys, so the
            // fingerprint could not be verified.
            if body.ends_session() && !is_sharded(&host.groups, session.keyspace) {
                *session_keys = Some(*fingerprint.get_or_insert_with(|| fingerprint_keys(keys)));
            }
            let id = check.id;
            if host.requests.finish(id)
                && let Err(why) =
                    self.check_next_session(&mut host.requests, subrequests, now, check)
            {
                host.requests.reject(id, why);
            }
        }
    }

    /// Starts checking the request's next session, or resumes the request as authorized if none
    /// remain.
    fn check_next_session(
        &mut self,
        requests: &mut Requests,
        subrequests: &mut Subrequests,
        now: Time,
        mut check: SessionCheck,
    ) -> Result<(), RequestError> {
        let Some((session, _)) = check.granted.sessions.last().copied() else {
            check.request.auth_revision = Some(check.granted.revision);
            subrequests.resume(check.id, check.request, None);
            return Ok(());
        };
        let keyspace = check.request.keyspace;
        let query = check
            .request
            .service()
            .and_then(|it| Query::session_keys(it, session))
            .ok_or(Forbidden::Denied)?;
        requests.admit(now, check.id, &check.request, GroupId::METADATA, cost::REQUEST)?;
        let session = KeyspaceSession { keyspace, id: session };
        match self.lookups.get_mut(&session) {
            Some(running) => running.next.push(check),
            None => self.start_lookup(subrequests, session, query, Vec::from([check])),
        }
        Ok(())
    }

    /// Starts reading a session's keys on behalf of the given requests.
    fn start_lookup(
        &mut self,
        subrequests: &mut Subrequests,
        session: KeyspaceSession,
        query: Query,
        current: Vec<SessionCheck>,
    ) {
        let read = Request::new(Caller::Node, session.keyspace, Body::Read(query.clone().into()));
        self.lookups.insert(session, SessionLookup { query, current, next: Vec::new() });
        subrequests.submit(read, Continuation::SessionKeys(session));
    }

    /// Checks that a watch's caller may read the watched keys.
    pub(crate) fn authorize_watch(
        &mut self,
        users: &Users,
        open: &WatchOpen,
    ) -> Result<(), RequestError> {
        self.rights.of_watch(users, open).map(drop)
    }

    /// Checks that a caller has a specific permission in a keyspace.
    pub(crate) fn authorize_need(
        &mut self,
        users: &Users,
        caller: &Caller,
        keyspace: KeyspaceId,
        need: Need,
    ) -> Result<(), RequestError> {
        self.rights.of_need(users, caller, keyspace, need)
    }

    /// Notifies the driver if the authentication settings have changed or have been confirmed.
    pub(crate) fn publish_identity(&mut self, groups: &Groups, out: &mut Vec<Action>) {
        // The change must come first, or the confirmation would apply to the previous settings.
        self.publish_changed_identity(groups, out);
        if self.identity.enabled && self.identity_confirmed != confirmed(groups) {
            self.identity_confirmed = confirmed(groups);
            let until = self.identity_confirmed.map(|at| at + RIGHTS_AGE_MAX);
            out.extend(until.map(|until| Action::IdentityConfirmed { until }));
        }
    }

    fn publish_changed_identity(&mut self, groups: &Groups, out: &mut Vec<Action>) {
        let Some(users) = groups.users().filter(|it| it.revision() != self.identity_revision)
        else {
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

/// Returns true if a keyspace is known to have more than one shard.
fn is_sharded(groups: &Groups, keyspace: KeyspaceId) -> bool {
    groups.keyspace(keyspace).is_some_and(|it| it.spread().count > 1)
}

/// Returns true if every shard of a keyspace is known to have a leader.
fn has_all_leaders(host: &ReplicaHost, now: Time, keyspace: KeyspaceId) -> bool {
    let mut shards = host.groups.keyspace(keyspace).into_iter().flat_map(|it| &it.shards);
    shards.all(|it| host.leaders().has_leader(now, it.group) == Some(true))
}

/// Returns true if the local auth state was recently confirmed to be current. Heartbeats from the
/// leader would not prove this, because they can overtake log entries on a slow link, or sit in the
/// socket buffer of a paused process.
pub(crate) fn users_are_fresh(host: &ReplicaHost, now: Time) -> bool {
    let Some(replica) = host.groups.get(GroupId::METADATA) else { return false };
    let heard = || replica.log.leader().and_then(|leader| host.net.links.heard(leader));
    let confirmed = confirmed(&host.groups);
    let confirmed = mutant!(HeartbeatConfirmsPermissions, confirmed, confirmed.max(heard()));
    mutant!(
        StalePermissionsNeverExpire,
        confirmed.is_some_and(|at| now.since(at) <= RIGHTS_AGE_MAX),
        true
    )
}

/// Returns true if the local auth state can be used to authorize requests.
///
/// That is always the case after the first confirmation. Before then, the metadata log must be
/// intact, must register this disk, and must have no unapplied entry that enables authentication or
/// closes the cluster. Such a copy can at worst be stale, which the shard fences and the metadata
/// group will detect.
pub(crate) fn users_are_trusted(host: &ReplicaHost) -> bool {
    let Some(replica) = host.groups.get(GroupId::METADATA) else { return false };
    let is_intact = || {
        let mut registered = replica.machine().incarnation(host.own.me);
        for change in pending_changes(&replica.log, replica.machine().applied()) {
            match change {
                Change::Users(UsersChange::Enable { .. } | UsersChange::Begin { .. }) => {
                    return false;
                }
                Change::Protect { level, .. } | Change::InheritProtection(level)
                    if host.groups.users().is_none_or(|it| it.protection() < level) =>
                {
                    return false;
                }
                // A new node does not know yet whether the cluster will inherit a protection level
                // from version 1.
                Change::Publish { supported, .. }
                    if supported.newest == Version::V1 && registered.is_none() =>
                {
                    return false;
                }
                Change::Incarnation { node, incarnation } if node == host.own.me => {
                    registered = registered.or(Some(incarnation));
                }
                _ => {}
            }
        }
        replica.repairing.is_none() && registered == Some(host.own.owner.incarnation)
    };
    let knows = replica.reads.pending.confirmed().is_some() || is_intact();
    mutant!(NoUsersAssumed, mutant!(UnconfirmedPermissionsUsed, knows, true), true)
}

/// Returns `None` if a request can be authorized right away. Otherwise the request must wait for a
/// confirmation that was started no earlier than the returned time.
fn required_confirmation(
    host: &ReplicaHost,
    enforcer: &Enforcer,
    now: Time,
    request: &Request,
) -> Option<Time> {
    use StateQuery::{Drained, Keyspaces, Members, Rebuild, Users};
    match &request.body {
        _ if request.auth_revision.is_some() => None,
        // Operators need these requests to diagnose a node that has no leader. The responses
        // contain no keys or user data.
        Body::Status
        | Body::KeyspaceStatus
        | Body::Shards { .. }
        | Body::Load
        | Body::Watches { .. }
        | Body::Read(
            Members | Keyspaces | Drained | Rebuild | Users(UsersQuery::Right(Need::User)),
        ) => None,
        // These take effect without a log entry, so they are never rechecked.
        Body::Defragment if host.groups.users().is_none_or(|it| it.enabled()) => Some(now),
        Body::MoveLeader(_) if host.groups.leads(GroupId::DEFAULT) => Some(now),
        // This is never rechecked either, and it must be sent to the keyspace's current shards.
        Body::AllowLocks(_) => Some(now),
        _ if enforcer.awaits_level(&host.groups, request) => Some(Time::ZERO),
        _ => (!users_are_trusted(host)).then_some(Time::ZERO),
    }
}

/// Returns the start time of the most recent completed confirmation.
fn confirmed(groups: &Groups) -> Option<Time> {
    groups.get(GroupId::METADATA)?.reads.pending.confirmed().map(|round| round.requested)
}

/// Starts a confirmation if one is due. Confirmations begin as soon as the first user exists, so
/// that the auth state is already fresh when authentication is enabled.
pub(crate) fn confirm_rights(host: &mut ReplicaHost, now: Time) {
    if host.groups.users().is_some_and(|it| !it.users.is_empty())
        && confirmed(&host.groups).is_none_or(|at| now.since(at) >= CONFIRM_AFTER)
    {
        request_confirmation(host, now);
    }
}

/// Starts a linearizable read of the metadata unless one is already running. Returns true if a read
/// was started.
fn request_confirmation(host: &mut ReplicaHost, now: Time) -> bool {
    let is_idle = host.groups.get(GroupId::METADATA).is_some_and(|it| !it.reads.pending.any());
    if is_idle && let Some(Replica { reads, log, .. }) = host.wake(now, GroupId::METADATA) {
        reads.refresh(log);
    }
    is_idle
}
