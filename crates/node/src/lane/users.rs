//! Who may do what: checked where a request comes in, and again where it takes effect.
//!
//! ```text
//!   request --> this node's copy of the users: may the caller have it? --> its shard: has nobody lost a right
//!                                                                          since that revision of the users?
//! ```
//!
//! So whoever takes a right away is answered when every shard has an entry that names the new revision (a
//! *fence*): what was checked before is refused there from then on, wherever it comes from. What reads the state
//! of one node, and who watches, is bound by what that node knows: it confirms its copy of the users with
//! linearizable reads, and refuses both once the last confirmation is [`RIGHTS_AGE_MAX`] old.

use super::Lane;
use super::remote_requests::Behalf;
use crate::directory::Change;
use crate::event::{Action, Answer, RequestError, Response, WatchEvent, WatchOpen};
use crate::groups::Groups;
use crate::keyspace::ServiceKind;
use crate::reads::Who;
use crate::replica::Replica;
use crate::request::{Body, Caller, Request, StateQuery};
use crate::rights::{Granted, Rights};
use crate::users::{Identity, Users, UsersChange};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::limits::WATCHES_MAX;
use base::{GroupId, RequestId, Time, WatchKey, mutant};
use core::ops::Bound;
use core::time::Duration;
use service::request::{ALL_LEASES, Access, Command, LeaseAsk, LeaseStatus, Query, name_of_keys};

/// For so long a node believes what it knows of the users though nobody confirms it. Watches end within a second
/// after that.
const RIGHTS_AGE_MAX: Duration = Duration::from_secs(4);

/// A node confirms its copy of the users again when the last confirmation is this old.
const CONFIRM_AFTER: Duration = Duration::from_millis(500);

/// Watches whose rights are checked in one turn: all of them in less than a second.
const WATCHES_AT_ONCE: usize = WATCHES_MAX / 8;

/// What the lane remembers of callers and their rights.
#[derive(Debug, Default)]
pub(super) struct Checks {
    rights: Rights,
    /// Everything was told to all shards up to this revision of the users, as far as this node knows.
    fenced: u64,
    /// Changes of the users that are made, and of which not all shards know.
    fences: BTreeMap<u64, Fences>,
    /// Requests that wait for the keys of a lease.
    waiting: BTreeMap<u64, Waiting>,
    /// Who watches what, of the watches that were opened while authentication was enabled.
    watches: BTreeMap<WatchKey, Box<WatchOpen>>,
    /// The revision of the users by which all watches were checked, by which they are being checked, and how far
    /// that has come.
    watched: u64,
    checking: u64,
    checked_up_to: Option<WatchKey>,
    /// What was told last of how callers are known, and of which revision of the users that is.
    identity: Identity,
    told: u64,
}

/// A change of the users on its way to all shards.
#[derive(Debug)]
struct Fences {
    client: RequestId,
    /// What it will hear.
    answer: (u64, Response),
    revision: u64,
    /// The shards that do not know yet, and whether they are being told.
    left: BTreeMap<GroupId, bool>,
}

/// A request whose caller may have it if it has a right to the keys on some leases.
#[derive(Debug)]
struct Waiting {
    id: RequestId,
    request: Box<Request>,
    granted: Granted,
}

impl Checks {
    /// A watch is over.
    pub(super) fn forget(&mut self, key: WatchKey) {
        self.watches.remove(&key);
    }
}

/// This node's copy of the users.
fn users_of(groups: &Groups) -> Option<&Users> {
    let directory = groups.get(GroupId::DIRECTORY)?.machine().directory()?;
    Some(directory.users())
}

impl Lane {
    fn users(&self) -> Option<&Users> {
        users_of(&self.groups)
    }

    /// The request, if its caller may have it. Otherwise it was refused, or waits for what its caller's rights
    /// depend on.
    pub(super) fn permit(
        &mut self,
        now: Time,
        id: RequestId,
        mut request: Box<Request>,
        out: &mut Vec<Action>,
    ) -> Option<Box<Request>> {
        if request.checked.is_none() {
            let weak = request.is_weak() && request.about().is_some();
            match self.check(now, &request, weak) {
                Ok(granted) if granted.leases.is_empty() => {
                    request.checked = Some(granted.revision)
                }
                Ok(granted) => {
                    self.wait_for_lease_keys(now, Waiting { id, request, granted }, out);
                    return None;
                }
                Err(why) => {
                    self.requests.refuse(id, why);
                    return None;
                }
            }
        }
        let checked = request.checked.unwrap_or_default();
        // It may go to a shard that was made since then, and was told of no earlier change.
        if checked < self.users().map_or(0, Users::restricted) {
            self.requests.refuse(id, RequestError::RightsChanged);
            return None;
        }
        self.requests.checked_by(checked);
        Some(request)
    }

    fn check(&mut self, now: Time, request: &Request, weak: bool) -> Result<Granted, RequestError> {
        let is_known = !weak || self.knows_rights(now);
        let Self { groups, users: Checks { rights, .. }, .. } = self;
        let users = users_of(groups).ok_or(RequestError::NoLeader)?;
        if !users.enabled() {
            return Ok(Granted { revision: users.revision(), leases: Vec::new() });
        }
        let granted = rights.of_request(users, request)?;
        // Whoever asks others is refused there if this node is behind.
        if is_known { Ok(granted) } else { Err(RequestError::RightsUnconfirmed) }
    }

    /// Whether this node's copy of the users was current a short time ago. Heartbeats of the leader do not prove
    /// that: they overtake entries on a narrow link, and wait in the socket of a paused process.
    #[must_use]
    pub fn knows_rights(&self, now: Time) -> bool {
        let Some(replica) = self.groups.get(GroupId::DIRECTORY) else { return false };
        let heard = || replica.leader().and_then(|leader| self.connectivity.heard(leader));
        let confirmed = replica.reads.confirmed();
        let confirmed = mutant!(HeartbeatConfirmsRights, confirmed, confirmed.max(heard()));
        mutant!(
            OldRightsBelieved,
            confirmed.is_some_and(|at| now.since(at) <= RIGHTS_AGE_MAX),
            true
        )
    }

    /// Watching is reading, again and again.
    pub(super) fn permit_watch(
        &mut self,
        now: Time,
        key: WatchKey,
        open: &WatchOpen,
    ) -> Result<(), RequestError> {
        let is_known = self.knows_rights(now);
        let Self { groups, users: Checks { rights, watches, .. }, .. } = self;
        let Some(users) = users_of(groups).filter(|users| users.enabled()) else {
            return Ok(());
        };
        rights.of_watch(users, open)?;
        is_known.then_some(()).ok_or(RequestError::RightsUnconfirmed)?;
        watches.insert(key, Box::new(open.clone()));
        Ok(())
    }

    /// Asks for the keys of the last lease that is left, or lets the request go.
    fn wait_for_lease_keys(&mut self, now: Time, mut waiting: Waiting, out: &mut Vec<Action>) {
        let Waiting { id, request, granted } = &waiting;
        let (id, keyspace, lease) = (*id, request.keyspace, granted.leases.last().copied());
        let Some((lease, _)) = lease else {
            waiting.request.checked = Some(granted.revision);
            return self.on_request(now, id, waiting.request, out);
        };
        if let Err(why) = self.requests.admit(now, id, GroupId::DIRECTORY, size_of::<Waiting>()) {
            return self.requests.refuse(id, why);
        }
        let number = self.remote_requests.next();
        self.users.waiting.insert(number, waiting);
        let own = self.remote_requests.ask_for(Behalf::LeaseKeys(number));
        let ask = LeaseAsk { id: lease, renew: false };
        let query = match lease {
            ALL_LEASES => Query::LeaseKeys(ask, LeaseStatus::default()),
            _ => Query::Lease(ask),
        };
        let request = Request::new(Caller::Node, keyspace, Body::Read(query.into()));
        self.on_request(now, own, request.into(), out);
    }

    /// These keys are on the lease.
    pub(super) fn on_lease_keys(
        &mut self,
        now: Time,
        number: u64,
        (term, answer): (u64, Response),
        out: &mut Vec<Action>,
    ) {
        let Some(mut waiting) = self.users.waiting.remove(&number) else { return };
        let id = waiting.id;
        let Response::Service(Answer::Lease { keys, .. }) = answer else {
            return self.requests.answer(id, term, answer);
        };
        let access = waiting.granted.leases.pop().map_or(Access::WRITE, |(_, access)| access);
        let Request { caller, keyspace, body, .. } = &*waiting.request;
        let Self { groups, users: Checks { rights, .. }, .. } = self;
        let allowed = users_of(groups)
            .is_some_and(|users| rights.allow_keys(users, caller, *keyspace, (&keys, access)));
        if !allowed {
            return self.requests.answer(id, term, Response::Error(RequestError::Denied));
        }
        let ends = matches!(body, Body::Write(command) if command.ends_lease().is_some());
        // Where there are several shards, none of them has all keys.
        if ends && self.is_one_shard(*keyspace) {
            waiting.request.lease_keys = Some(name_of_keys(&keys));
        }
        if self.requests.finish(id) {
            self.wait_for_lease_keys(now, waiting, out);
        }
    }

    /// Users or roles change. Its client is answered when no shard does any more what it forbids.
    pub(super) fn change_users(
        &mut self,
        now: Time,
        id: RequestId,
        change: UsersChange,
        out: &mut Vec<Action>,
    ) -> Option<Response> {
        if let Err(why) = self.requests.admit(now, id, GroupId::DIRECTORY, size_of::<Fences>()) {
            return Some(Response::Error(why));
        }
        let own = self.remote_requests.ask_for(Behalf::Users(id));
        if let Some(refused) = self.change_directory(now, own, &Change::Users(change), out) {
            self.requests.answer_at_once(own, 1, refused);
        }
        None
    }

    /// The users are as the client wants them, or have been so. An earlier change may not have reached all shards.
    pub(super) fn on_users_changed(
        &mut self,
        now: Time,
        client: RequestId,
        answer: (u64, Response),
        out: &mut Vec<Action>,
    ) {
        let revision = self.users().map_or(0, Users::restricted);
        let fenced = mutant!(RevokedBeforeFence, self.users.fenced, u64::MAX);
        let made = matches!(answer.1, Response::Users(_));
        if !made || fenced >= revision {
            return self.requests.answer(client, answer.0, answer.1);
        }
        // Only etcd's data model has clients, and so only it has fences.
        let all = self.directory().into_iter().flat_map(|it| it.keyspaces().all());
        let all = all.filter(|keyspace| keyspace.service == ServiceKind::Etcd);
        let shards = all.flat_map(|keyspace| &keyspace.shards);
        let shards = shards.map(|shard| shard.group).chain([GroupId::DEFAULT]);
        // An attempt that has timed out may have set some. On slow disks no single one has the time for all.
        let lacks =
            |group: &GroupId| self.groups.get(*group).is_none_or(|it| it.fence() < revision);
        let left: BTreeMap<_, _> = shards.filter(lacks).map(|group| (group, false)).collect();
        if left.is_empty() {
            return self.requests.answer(client, answer.0, answer.1);
        }
        let number = self.remote_requests.next();
        self.users.fences.insert(number, Fences { client, answer, revision, left });
        self.send_fences(now, out);
    }

    /// Tells those shards that do not know, and are not being told.
    fn send_fences(&mut self, now: Time, out: &mut Vec<Action>) {
        let Self { users: Checks { fences, .. }, requests, .. } = self;
        // Whoever waited heard that it is not known what came of it.
        fences.retain(|_, it| requests.has(it.client));
        let mut idle: Vec<(u64, GroupId, u64)> = Vec::new();
        for (number, Fences { revision, left, .. }) in fences {
            for (group, told) in left.iter_mut().filter(|(_, told)| !**told) {
                *told = true;
                idle.push((*number, *group, *revision));
            }
        }
        for (number, group, revision) in idle {
            let own = self.remote_requests.ask_for(Behalf::Fence(number, group));
            let request = Request::of_node(group, Body::Write(Command::fence(revision)));
            self.bring(now, own, group, request, out);
        }
    }

    /// A shard knows, or may not.
    pub(super) fn on_fenced(&mut self, number: u64, group: GroupId, answer: &Response) {
        let is_gone = self.directory().is_some_and(|it| it.keyspaces().is_gone(group));
        let Some(fences) = self.users.fences.get_mut(&number) else { return };
        let told = matches!(answer, Response::Service(Answer::Kv(reply)) if reply.result.is_ok());
        // Whoever has not heard of the shard yet says that there is none.
        if !told && !is_gone {
            fences.left.insert(group, false);
            return;
        }
        fences.left.remove(&group);
        if !fences.left.is_empty() {
            return;
        }
        if let Some(Fences { client, answer, revision, .. }) = self.users.fences.remove(&number) {
            self.users.fenced = self.users.fenced.max(revision);
            self.requests.answer(client, answer.0, answer.1);
        }
    }

    /// A tick: fences that did not arrive are sent again, and the copy of the users is confirmed. That begins
    /// with the first user, so that rights are known at the moment when authentication is enabled.
    pub(super) fn follow_users(&mut self, now: Time, out: &mut Vec<Action>) {
        if !self.users.fences.is_empty() {
            self.send_fences(now, out);
        }
        let is_due = |Replica { reads, .. }: &Replica| {
            !reads.any() && reads.confirmed().is_none_or(|at| now.since(at) >= CONFIRM_AFTER)
        };
        if self.users().is_some_and(|it| !it.users.is_empty())
            && self.groups.get(GroupId::DIRECTORY).is_some_and(is_due)
        {
            self.one(now, out, GroupId::DIRECTORY, |replica, _| {
                replica.read(Who::Replica, StateQuery::Members);
            });
        }
    }

    /// Ends the watches whose owners have lost the right, or may have. Called before watches get events.
    pub(super) fn check_watches(&mut self, now: Time, out: &mut Vec<Action>) {
        if self.watches.is_empty() {
            return;
        }
        let is_known = self.knows_rights(now);
        let Self { groups, watches, users: checks, .. } = self;
        let Some(users) = users_of(groups).filter(|users| users.enabled()) else { return };
        if checks.watched == users.revision() && is_known {
            return;
        }
        // After a pause of the process, no watch may get the events that have waited for it.
        let most = if is_known { WATCHES_AT_ONCE } else { usize::MAX };
        checks.checked_up_to.take_if(|_| !is_known);
        if checks.checked_up_to.is_none() {
            checks.checking = users.revision();
        }
        let from = checks.checked_up_to.map_or(Bound::Unbounded, Bound::Excluded);
        let mut keys = watches.range((from, Bound::Unbounded)).map(|(key, _)| *key);
        let mut over = Vec::new();
        for key in keys.by_ref().take(most) {
            checks.checked_up_to = Some(key);
            let why = match checks.watches.get(&key) {
                // It was opened while authentication was disabled.
                None => Some(RequestError::Nobody),
                _ if !is_known => Some(RequestError::RightsUnconfirmed),
                Some(open) => checks.rights.of_watch(users, open).err(),
            };
            over.extend(mutant!(WatchKeepsRights, why, None).map(|why| (key, why)));
        }
        if keys.next().is_none() {
            // What has changed meanwhile is for the next round.
            (checks.watched, checks.checked_up_to) = (checks.checking, None);
        }
        for (key, why) in over {
            self.with_watch(now, key, |replica| replica.watches.close(key));
            let group = self.watches.remove(&key);
            self.users.forget(key);
            let term = group.and_then(|group| self.groups.get(group)).map_or(1, Replica::term);
            out.push(Action::Watch { key, term, event: WatchEvent::Error(why) });
        }
    }

    /// The end of a turn: those who speak with clients hear how these are known now.
    pub(super) fn tell_identity(&mut self, out: &mut Vec<Action>) {
        let Some(revision) = self.users().map(Users::revision) else { return };
        if self.users.told == revision {
            return;
        }
        let identity = self.users().map(Users::identity).unwrap_or_default();
        self.users.told = revision;
        if self.users.identity != identity {
            self.users.identity = identity.clone();
            out.push(Action::Identity(identity));
        }
    }
}
