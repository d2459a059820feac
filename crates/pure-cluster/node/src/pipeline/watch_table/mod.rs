//! Tracks a lane's open watches, including which replica or relay serves each one and whether it is
//! still authorized.
//!
//! A watch is long-lived, so the conditions under which it was opened can change. If its shard
//! moves away, the local replica stops receiving entries, and a relay takes over the watch by
//! polling another node. If permissions change, all watches are authorized again.
//!
//! A watch without a start revision begins at the replica's current revision. If that revision is
//! known to be out of date, the watch is deferred until the replica has caught up. If that takes
//! longer than an election timeout, the watch is relayed.
//!
//! After an online rebuild, watches move to the keyspace's new shards (see [`Handover`]).
//!
//! A watch is terminated with an error if its shard is deleted, if its permission is revoked, or if
//! the node can no longer confirm that its auth state is current.

mod handover;
mod relays;

use crate::event::{
    Action, NO_TERM, Queues, Request, RequestError, Response, Served, WatchEvent, WatchOpen,
};
use crate::host::ReplicaHost;
use crate::host::groups::{Groups, Selection};
use crate::pipeline::authorizer::{Authorizer, users_are_fresh, users_are_trusted};
use crate::pipeline::execute::ExecuteResult;
use crate::pipeline::router::{shard_of_keys, shard_of_watch};
use crate::pipeline::subrequests::Subrequests;
use crate::replica::Replica;
use crate::replica::watch::polls::{PollConditions, PollResult, read_history};
use crate::replica::watch::relay::Relay;
use crate::replica::watch::{WatchStart, Watches};
use crate::request::admission::Requests;
use crate::request::cost;
use crate::request::poll::{Poll, PollMode};
use crate::request::rights::closed;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use any_model::ServiceKind;
use any_model::purpose::RequestPurpose;
use base::consistency::Freshness;
use base::limits::WATCHES_MAX;
use base::{GroupId, Index, KeyspaceId, RequestId, Time, WatchKey, mutant};
use core::ops::Bound;
use handover::Handover;
use metadata::protection::Protection;
use metadata::users::Users;
use model::contract::{Filter as _, NotRetained};
use model::{BadRequest, Forbidden, Unavailable};
use relays::Relays;

/// The number of watches that are reauthorized per turn. At this rate, all of them are checked in
/// less than a second.
const CHECKS_PER_TURN: usize = WATCHES_MAX / 8;

/// All of a lane's watches, at most [`WATCHES_MAX`].
#[derive(Debug, Default)]
pub(crate) struct WatchTable {
    all: BTreeMap<WatchKey, WatchEntry>,
    relays: Relays,
    /// The watches that are waiting for a replica to catch up.
    deferred: BTreeMap<WatchKey, NewWatch>,
    /// The groups that they are waiting for, each with the earliest of its deadlines.
    awaited: BTreeMap<GroupId, Time>,
    /// The local replicas that may have watches or pending polls from other nodes.
    watched: BTreeSet<GroupId>,
    /// The auth revision against which all watches have been authorized.
    checked: u64,
    /// The auth revision of the reauthorization pass in progress, and the last watch that it
    /// checked.
    checking: Option<(u64, WatchKey)>,
    /// The protection level against which all watches have been authorized while authentication is
    /// disabled.
    checked_level: Protection,
    handover: Option<Handover>,
    /// The most recent rebuild for which a handover was started.
    handed_over: Index,
}

#[derive(Debug)]
struct WatchEntry {
    keyspace: KeyspaceId,
    group: GroupId,
    /// Whether the watch is served by a relay rather than by the local replica.
    is_relayed: bool,
    /// Whether the client named the shard, in which case the watch cannot move to another one.
    is_pinned: bool,
    /// The caller and keys, for reauthorization. `None` if the watch was opened without credentials
    /// while authentication was disabled.
    request: Option<Box<WatchOpen>>,
    purpose: RequestPurpose,
}

/// A watch that has not been opened yet.
#[derive(Debug)]
struct NewWatch {
    open: WatchOpen,
    /// The time until which it may wait for the local replica to catch up.
    deadline: Time,
}

/// The source of a watch's events.
enum Source<'a> {
    Local(&'a mut Watches),
    Relayed(&'a mut Relay),
}

impl WatchTable {
    /// Authorizes, routes and opens a watch, and reports the result to its client.
    pub(crate) fn open(
        &mut self,
        host: &mut ReplicaHost,
        authorizer: &mut Authorizer,
        now: Time,
        key: WatchKey,
        open: WatchOpen,
        out: &mut Vec<Action>,
    ) {
        let watch = NewWatch { open, deadline: now + host.election_timeout() };
        if let Err(why) = self.try_open(host, authorizer, now, key, watch, out) {
            out.push(Action::Watch { key, term: 1, event: WatchEvent::Error(why) });
        }
    }

    /// Opens a watch, or defers it until `deadline` at the latest.
    fn try_open(
        &mut self,
        host: &mut ReplicaHost,
        authorizer: &mut Authorizer,
        now: Time,
        key: WatchKey,
        NewWatch { open, deadline }: NewWatch,
        out: &mut Vec<Action>,
    ) -> Result<(), RequestError> {
        if !users_are_trusted(host) {
            return Err(Unavailable::RightsUnconfirmed.into());
        }
        let purpose = open.filter.service().purpose();
        let mut request = None;
        if let Some(users) = host.groups.users().filter(|users| users.enabled()) {
            authorizer.authorize_watch(users, &open)?;
            if !users_are_fresh(host, now) {
                return Err(Unavailable::RightsUnconfirmed.into());
            }
            request = Some(Box::new(open.clone()));
        } else if closed::is_administrator(&open.caller) {
            request = Some(Box::new(open.clone()));
        } else {
            let level = authorizer.enforcer.level_for(&host.groups, purpose);
            closed::check(level, purpose)?;
            self.checked_level = self.checked_level.min(level);
        }
        let keyspace = open.keyspace;
        let group = shard_of_watch(&host.groups, &open)?;
        let fence = host.groups.get(group).map_or(0, |it| it.state.fence());
        if is_unknown_fence(host.groups.users(), fence) {
            return Err(Unavailable::RightsUnconfirmed.into());
        }
        if self.all.len() + self.deferred.len() >= WATCHES_MAX {
            return Err(Unavailable::TooManyRequests.into());
        }
        let is_pinned = open.shard.is_some();
        let entry = WatchEntry { keyspace, group, is_relayed: false, is_pinned, request, purpose };
        let must_wait = open.from.is_none() && is_catching_up(host, group);
        let overdue = service_of(host, keyspace).filter(|_| must_wait && deadline <= now);
        if let Some(service) = relayed_service(host, group, keyspace).or(overdue) {
            if service != open.filter.service() {
                return Err(BadRequest::NoSuchKeyspace.into());
            }
            self.relays.open(group, key, open.into(), Some(now + host.requests.timeout()));
            self.all.insert(key, WatchEntry { is_relayed: true, ..entry });
            return Ok(());
        }
        if host.groups.get(group).is_some_and(|it| !host.groups.is_filled(it)) {
            return Err(Unavailable::Rebuilding.into());
        }
        if must_wait && now < deadline {
            let earliest = self.awaited.entry(group).or_insert(deadline);
            *earliest = deadline.min(*earliest);
            self.deferred.insert(key, NewWatch { open, deadline });
            return Ok(());
        }
        self.open_locally(host, now, key, open, entry, out)
    }

    fn open_locally(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        key: WatchKey,
        open: WatchOpen,
        entry: WatchEntry,
        out: &mut Vec<Action>,
    ) -> Result<(), RequestError> {
        self.watched.insert(entry.group);
        let replica = host.wake(now, entry.group).ok_or(BadRequest::NoSuchKeyspace)?;
        let machine = replica.machine();
        if machine.kind() != Some(open.filter.service()) {
            return Err(BadRequest::NoSuchKeyspace.into());
        }
        let revision = machine.revision();
        let term = replica.log.term();
        out.push(Action::Watch { key, term, event: WatchEvent::Opened { revision } });
        let opened = match replica.state.service() {
            Some(state) => replica.watches.open(key, open.into(), state),
            None => {
                replica.watches.open_unchecked(key, open.into(), revision);
                Ok(())
            }
        };
        match opened {
            Ok(()) => drop(self.all.insert(key, entry)),
            Err(NotRetained { oldest }) => {
                out.push(Action::Watch { key, term, event: WatchEvent::NotRetained { oldest } });
            }
        }
        replica.log.dirty = true;
        Ok(())
    }

    /// Retries the deferred watches if one of their replicas has caught up, or a deadline has passed.
    fn open_deferred(
        &mut self,
        host: &mut ReplicaHost,
        authorizer: &mut Authorizer,
        now: Time,
        out: &mut Vec<Action>,
    ) {
        if self.awaited.iter().all(|(group, until)| now < *until && is_catching_up(host, *group)) {
            return;
        }
        self.awaited.clear();
        for (key, watch) in core::mem::take(&mut self.deferred) {
            if let Err(why) = self.try_open(host, authorizer, now, key, watch, out) {
                out.push(Action::Watch { key, term: 1, event: WatchEvent::Error(why) });
            }
        }
    }

    /// Grants a watch credit for more batches.
    pub(crate) fn credit(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        key: WatchKey,
        batches: u32,
    ) {
        match self.source(host, now, key) {
            Some(Source::Local(watches)) => watches.credit(key, batches),
            Some(Source::Relayed(relay)) => relay.credit(key, batches),
            None => {
                if let Some(NewWatch { open, .. }) = self.deferred.get_mut(&key) {
                    open.credit = open.credit.saturating_add(batches);
                }
            }
        }
    }

    /// Handles a progress request. For each shard, the first watch receives a progress notification
    /// if all the given watches on that shard are up to date.
    pub(crate) fn progress(&mut self, host: &mut ReplicaHost, now: Time, all: Vec<WatchKey>) {
        let mut by_shard: BTreeMap<Option<GroupId>, Vec<WatchKey>> = BTreeMap::new();
        for key in all {
            by_shard.entry(self.all.get(&key).map(|it| it.group)).or_default().push(key);
        }
        for all in by_shard.into_values() {
            let Some(&key) = all.first() else { continue };
            match self.source(host, now, key) {
                Some(Source::Local(watches)) => watches.progress(key, all),
                Some(Source::Relayed(relay)) => relay.progress(key, all),
                None => {}
            }
        }
    }

    /// Closes a watch. If the watch was open, returns its group's term.
    pub(crate) fn close(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        key: WatchKey,
    ) -> Option<u64> {
        if self.deferred.remove(&key).is_some() {
            return Some(NO_TERM);
        }
        let mut term = None;
        match self.source(host, now, key) {
            Some(Source::Local(watches)) => watches.close(key),
            Some(Source::Relayed(relay)) => {
                relay.close(key);
                term = Some(relay.term());
            }
            None => {}
        }
        let WatchEntry { group, .. } = self.all.remove(&key)?;
        Some(term.or_else(|| Some(host.groups.served_locally(group)?.term)).unwrap_or(NO_TERM))
    }

    /// Returns a watch's source, and marks that source to be processed at the end of the turn.
    fn source<'a>(
        &'a mut self,
        host: &'a mut ReplicaHost,
        now: Time,
        key: WatchKey,
    ) -> Option<Source<'a>> {
        let WatchEntry { group, is_relayed, .. } = self.all.get(&key)?;
        if *is_relayed {
            return self.relays.touch(*group).map(Source::Relayed);
        }
        let replica = host.wake(now, *group)?;
        replica.log.dirty = true;
        Some(Source::Local(&mut replica.watches))
    }

    /// Moves the watches of a replica that no longer receives entries to a relay.
    pub(crate) fn relay(&mut self, group: GroupId, local: &mut Watches) {
        for key in self.relays.take_over(group, local) {
            self.all.entry(key).and_modify(|watch| watch.is_relayed = true);
        }
    }

    /// Returns true if this group has a relay.
    pub(crate) fn is_relaying(&self, group: GroupId) -> bool {
        self.relays.get(group).is_some()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty() && self.deferred.is_empty()
    }

    /// Adds the relayed watches to the node's statistics.
    pub(crate) fn count(&self, queues: &mut Queues) {
        self.relays.count(queues);
    }

    /// Returns the next time at which relayed watches or a handover need a turn.
    pub(crate) fn deadline(&self) -> Option<Time> {
        base::time::earliest(self.relays.deadline(), self.handover.as_ref().map(|it| it.until))
    }

    /// Handles a poll from a node that relays the changes of a local replica.
    pub(crate) fn poll(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        id: RequestId,
        request: &Request,
        poll: Poll,
    ) -> ExecuteResult {
        let group = GroupId(request.keyspace.0);
        let conditions = poll_conditions(host, group);
        let is_filled = host.groups.get(group).is_some_and(|it| host.groups.is_filled(it));
        let replica =
            host.groups.get_mut(group).filter(|_| is_filled).ok_or(Unavailable::Elsewhere)?;
        if matches!(poll.mode, PollMode::Current(_)) && replica.is_starting() {
            return Err(Unavailable::Elsewhere.into());
        }
        let state = replica.state.service().ok_or(Unavailable::Elsewhere)?;
        if poll.mode == PollMode::History {
            let response = read_history(&poll, state).ok_or(Unavailable::Elsewhere)?;
            return Ok(Some(Response::Changes(Box::new(response))));
        }
        let bytes = cost::POLL + 2 * poll.filter.keys().start().len();
        host.requests.admit(now, id, request, group, bytes)?;
        self.watched.insert(group);
        let replaced = replica.watches.add_poll(now, id, poll, state);
        let responses = replica.watches.polls.respond(now, Some(state), conditions);
        respond(&mut host.requests, replica, replaced.into_iter().chain(responses));
        Ok(None)
    }

    /// Returns the size of the changes that relays have buffered, in bytes.
    pub(crate) fn relayed_bytes(&self) -> u64 {
        let mut queues = Queues::default();
        self.relays.count(&mut queues);
        queues.watch_backlog_bytes
    }

    /// Handles the response to a relay's poll.
    pub(crate) fn on_polled(
        &mut self,
        ReplicaHost { groups, memory, .. }: &ReplicaHost,
        group: GroupId,
        number: u64,
        served: Option<Served>,
        response: Response,
        out: &mut Vec<Action>,
    ) {
        let bytes_max = self.relays.backlog_share(memory.change_bytes_max());
        let Some(relay) = self.relays.touch(group).filter(|it| it.awaits(number)) else { return };
        let why = match (served, response) {
            (_, Response::Changes(changes)) if is_unknown_fence(groups.users(), changes.fence) => {
                Unavailable::RightsUnconfirmed.into()
            }
            (Some(served), Response::Changes(changes)) => {
                return relay.on_response(number, Some((*changes, served.term)), bytes_max, out);
            }
            (_, Response::Error(why @ RequestError::Bad(BadRequest::TooLarge))) => why,
            _ => return relay.on_response(number, None, bytes_max, out),
        };
        let term = relay.term();
        self.relays.remove(|it| it == group);
        self.end(|watch| watch.is_relayed && watch.group == group, term, why, out);
    }

    /// Handles shards that have moved or been deleted, and expires long polls. Runs once per
    /// heartbeat interval.
    pub(crate) fn tick(&mut self, host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
        for group in core::mem::take(&mut self.watched) {
            let is_stale = is_stale(host, group);
            let conditions = poll_conditions(host, group);
            let Some(replica) = host.groups.get_mut(group) else { continue };
            if is_stale {
                self.relay(group, &mut replica.watches);
            }
            let responses = replica.watches.polls.respond(now, replica.state.service(), conditions);
            respond(&mut host.requests, replica, responses);
            replica.watches.polls.expire(now, host.requests.timeout());
            if !(replica.watches.is_empty() && replica.watches.polls.is_empty()) {
                self.watched.insert(group);
            }
        }
        let is_gone = |it: &GroupId| host.groups.is_gone(*it) && !self.is_handing_over(*it);
        let gone: BTreeSet<GroupId> = self.relays.groups().filter(is_gone).collect();
        if !gone.is_empty() {
            self.on_gone(&host.groups, |it| gone.contains(&it), NO_TERM, out);
        }
        self.relays.tick(now, out).iter().for_each(|key| drop(self.all.remove(key)));
    }

    /// Starts a handover if an online rebuild has just switched. This must be called before any
    /// deleted groups are cleaned up.
    pub(crate) fn follow_rebuild(&mut self, host: &ReplicaHost, now: Time) {
        if let Some(handover) = Handover::begin(host, &mut self.handed_over, now) {
            self.handover = Some(handover);
        }
        self.handover.take_if(|it| !it.is_current(&host.groups));
    }

    /// Returns true if a group has been replaced, but may still have to deliver its last events.
    pub(crate) fn is_handing_over(&self, group: GroupId) -> bool {
        self.handover.as_ref().is_some_and(|it| it.last_revisions.contains_key(&group))
    }

    /// Moves the watches that have received all events of an old shard to the new shards. At the
    /// end of the grace period, also terminates the others.
    fn hand_over(&mut self, host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
        self.follow_rebuild(host, now);
        let is_due = |it: &mut Handover| it.until <= now || it.is_ready(&host.groups);
        let Some(handover) = self.handover.take_if(is_due) else { return };
        let is_last_chance = handover.until <= now;
        for (&group, &last) in &handover.last_revisions {
            let is_complete =
                |it: &WatchStart| mutant!(WatchMovesTooEarly, it.is_beyond(last), true);
            let is_taken = |it: &WatchStart| is_last_chance || is_complete(it);
            let mut taken = Vec::new();
            if self.relays.get(group).is_some_and(|it| it.len() > 0) {
                taken.extend(
                    self.relays.touch(group).into_iter().flat_map(|it| it.take_if(is_taken)),
                );
            }
            if host.groups.get(group).is_some_and(|it| !it.watches.is_empty()) {
                let local = host
                    .groups
                    .get_mut(group)
                    .into_iter()
                    .flat_map(|it| it.watches.take_if(is_taken));
                taken.extend(local.map(|(key, start)| (key, start, None)));
            }
            for (key, mut start, deadline) in taken {
                let Some(entry) = self.all.remove(&key) else { continue };
                let moved = if entry.is_pinned {
                    Err(WatchEvent::Error(Unavailable::Rebuilding.into()))
                } else if is_complete(&start) {
                    start.skip_to(handover.first_revision);
                    let event = WatchEvent::Moved { revision: handover.first_revision };
                    self.reopen(host, now, key, entry, start, deadline).inspect(|()| {
                        out.extend(deadline.is_none().then_some(Action::Watch {
                            key,
                            term: NO_TERM,
                            event,
                        }));
                    })
                } else {
                    Err(WatchEvent::NotRetained { oldest: handover.first_revision })
                };
                out.extend(moved.err().map(|event| Action::Watch { key, term: NO_TERM, event }));
            }
        }
        self.handover = (!is_last_chance).then_some(handover);
    }

    /// Continues a watch on the shard that now holds its keys. `deadline` is set if the client is
    /// still waiting for the watch to open. On failure, returns the event that ends the watch.
    fn reopen(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        key: WatchKey,
        entry: WatchEntry,
        start: WatchStart,
        deadline: Option<Time>,
    ) -> Result<(), WatchEvent> {
        let group = shard_of_keys(&host.groups, entry.keyspace, &start.filter().keys())
            .map_err(WatchEvent::Error)?;
        let is_local = deadline.is_none()
            && relayed_service(host, group, entry.keyspace).is_none()
            && host.groups.get(group).is_some_and(|it| host.groups.is_filled(it));
        let is_relayed = if is_local
            && let Some(Replica { watches, state, log, .. }) = host.wake(now, group)
            && let Some(state) = state.service()
        {
            watches
                .open(key, start, state)
                .map_err(|it| WatchEvent::NotRetained { oldest: it.oldest })?;
            log.dirty = true;
            self.watched.insert(group);
            false
        } else {
            self.relays.open(group, key, start, deadline);
            true
        };
        self.all.insert(key, WatchEntry { group, is_relayed, ..entry });
        base::sometimes!(WatchSurvivedRebuild);
        Ok(())
    }

    /// Terminates the watches on deleted groups. If the keyspace was rebuilt, the error makes
    /// clients reopen their watches on the new shards.
    pub(crate) fn on_gone(
        &mut self,
        groups: &Groups,
        is_gone: impl Fn(GroupId) -> bool,
        term: u64,
        out: &mut Vec<Action>,
    ) {
        let is_rebuilt =
            |watch: &WatchEntry| is_gone(watch.group) && groups.keyspace(watch.keyspace).is_some();
        self.end(is_rebuilt, term, Unavailable::Rebuilding.into(), out);
        self.fail(&is_gone, term, BadRequest::NoSuchKeyspace.into(), out);
    }

    /// Terminates all watches, including the deferred ones.
    pub(crate) fn fail_all(&mut self, why: RequestError, out: &mut Vec<Action>) {
        self.fail(|_| true, NO_TERM, why, out);
        self.awaited.clear();
        for key in core::mem::take(&mut self.deferred).into_keys() {
            out.push(Action::Watch { key, term: NO_TERM, event: WatchEvent::Error(why) });
        }
    }

    /// Terminates the watches on all matching groups.
    fn fail(
        &mut self,
        is_gone: impl Fn(GroupId) -> bool,
        term: u64,
        why: RequestError,
        out: &mut Vec<Action>,
    ) {
        self.relays.remove(&is_gone);
        self.end(|watch| is_gone(watch.group), term, why, out);
    }

    /// Terminates matching watches, which their replica or relay must no longer be serving.
    fn end(
        &mut self,
        ends: impl Fn(&WatchEntry) -> bool,
        term: u64,
        why: RequestError,
        out: &mut Vec<Action>,
    ) {
        self.all.retain(|&key, watch| {
            let event = WatchEvent::Error(why);
            out.extend(ends(watch).then(|| Action::Watch { key, term, event }));
            !ends(watch)
        });
    }

    /// Terminates watches that are no longer authorized, and sends new events to the rest. Also
    /// responds to polls from other nodes, and queues this node's own polls.
    pub(crate) fn end_turn(
        &mut self,
        host: &mut ReplicaHost,
        authorizer: &mut Authorizer,
        subrequests: &mut Subrequests,
        now: Time,
        out: &mut Vec<Action>,
    ) {
        self.hand_over(host, now, out);
        self.open_deferred(host, authorizer, now, out);
        let mut unauthorized = self.find_unauthorized(host, authorizer, now);
        let is_fenced = |it: &&Replica| is_unknown_fence(host.groups.users(), it.state.fence());
        for replica in host.groups.touched().take_while(|_| !self.all.is_empty()).filter(is_fenced)
        {
            let watches = self.all.iter().filter(|(_, it)| it.group == replica.log.sender.group);
            let why = RequestError::from(Unavailable::RightsUnconfirmed);
            unauthorized.extend(watches.map(|(key, _)| (*key, why)));
        }
        for (key, why) in unauthorized {
            let term = self.close(host, now, key).unwrap_or(NO_TERM);
            // A client that can log in again should do so and resume, instead of giving up.
            let why = match why {
                RequestError::Forbidden(Forbidden::TokenInvalid | Forbidden::Unauthenticated) => {
                    Unavailable::RightsChanged.into()
                }
                other => other,
            };
            out.push(Action::Watch { key, term, event: WatchEvent::Error(why) });
        }
        let conditions =
            PollConditions { expects_entries: true, wait_max: host.requests.timeout() };
        host.for_replicas(Selection::Touched, now, out, |replica, turn| {
            let Replica { watches, state, log, .. } = replica;
            let Some(service) = state.service() else { return };
            for closed in watches.fill(service, log.term(), log.sender.group, turn) {
                self.all.remove(&closed);
            }
            if !watches.polls.is_empty() {
                let responses = watches.polls.respond(now, Some(service), conditions);
                respond(turn.requests, replica, responses);
            }
        });
        let served = |group| host.groups.shown(group).unwrap_or_default();
        for closed in self.relays.end_turn(subrequests, now, host.own.me, &served, out) {
            self.all.remove(&closed);
        }
    }

    /// Returns the watches that must be terminated because the protection level has been raised, or
    /// now applies because authentication was disabled.
    fn find_forbidden(&mut self, level: Protection) -> Vec<(WatchKey, RequestError)> {
        let mut shut_out = Vec::new();
        if core::mem::replace(&mut self.checked_level, level) < level {
            for (key, watch) in &self.all {
                if !watch.request.as_ref().is_some_and(|it| closed::is_administrator(&it.caller))
                    && let Err(why) = closed::check(level, watch.purpose)
                {
                    shut_out.push((*key, why.into()));
                }
            }
        }
        shut_out
    }

    /// Reauthorizes the next batch of watches if the auth state has changed, and returns those that
    /// must be terminated.
    fn find_unauthorized(
        &mut self,
        host: &ReplicaHost,
        authorizer: &mut Authorizer,
        now: Time,
    ) -> Vec<(WatchKey, RequestError)> {
        let mut unauthorized = Vec::new();
        let Some(users) = host.groups.users().filter(|users| users.enabled()) else {
            let level =
                authorizer.enforcer.level_for(&host.groups, RequestPurpose::DataWithoutAcls);
            return self.find_forbidden(level);
        };
        self.checked_level = Protection::Open;
        let confirmed = users_are_fresh(host, now);
        if self.all.is_empty() || self.checked == users.revision() && confirmed {
            return unauthorized;
        }
        // If the auth state is unconfirmed, as it is after a process pause, terminate all watches
        // at once. None of them may receive the events that queued up in the meantime.
        let count = if confirmed { CHECKS_PER_TURN } else { usize::MAX };
        let (revision, from) = match self.checking.filter(|_| confirmed) {
            Some((revision, last)) => (revision, Bound::Excluded(last)),
            None => (users.revision(), Bound::Unbounded),
        };
        let mut watches = self.all.range((from, Bound::Unbounded));
        for (key, watch) in watches.by_ref().take(count) {
            self.checking = Some((revision, *key));
            let why = match &watch.request {
                None => Some(RequestError::Forbidden(Forbidden::Unauthenticated)),
                Some(_) if !confirmed => Some(Unavailable::RightsUnconfirmed.into()),
                Some(open) => authorizer.authorize_watch(users, open).err(),
            };
            unauthorized.extend(mutant!(WatchSurvivesRevocation, why, None).map(|why| (*key, why)));
        }
        if watches.next().is_none() {
            // If the auth state changed again during this pass, another pass will follow.
            self.checked = revision;
            self.checking = None;
        }
        unauthorized
    }
}

/// Returns the shard's service if a new watch has to be relayed, because the shard has no local
/// replica or the replica is still catching up.
fn relayed_service(
    host: &ReplicaHost,
    group: GroupId,
    keyspace: KeyspaceId,
) -> Option<ServiceKind> {
    let keeps_up = |it: &Replica| match group {
        GroupId::DEFAULT => !it.is_fetching(),
        _ => it.is_caught_up(),
    };
    let is_here = !is_stale(host, group) && host.groups.get(group).is_some_and(keeps_up);
    service_of(host, keyspace).filter(|_| !is_here)
}

fn service_of(host: &ReplicaHost, keyspace: KeyspaceId) -> Option<ServiceKind> {
    if keyspace == KeyspaceId::DEFAULT {
        return Some(ServiceKind::default());
    }
    host.groups.keyspace(keyspace).map(|it| it.service)
}

/// Returns true if the local replica's revision may be older than one that this node's clients have
/// seen, either before a restart or in a response from another replica.
fn is_catching_up(host: &ReplicaHost, group: GroupId) -> bool {
    let shown = host.groups.shown(group).unwrap_or_default();
    host.groups.get(group).is_some_and(|it| it.is_starting() || it.machine().applied() < shown)
}

/// Returns true if a relay should poll this node's own replica. A replica that is catching up is only
/// used if the group has no other voter.
pub(crate) fn polls_locally(host: &ReplicaHost, group: GroupId) -> bool {
    let is_alone = |it: &Replica| it.log.members().voters() == [host.own.me];
    host.can_serve(group)
        && (!is_catching_up(host, group) || host.groups.get(group).is_some_and(is_alone))
}

/// Returns true if this node has no replica that keeps up with the group, so that neither new nor
/// existing watches can be served locally.
fn is_stale(host: &ReplicaHost, group: GroupId) -> bool {
    !host.groups.holds(group)
        || host.groups.get(group).is_some_and(Replica::is_left_behind)
        || host.disk.space.account.has_rejected(group)
}

/// Returns whether the local replica can expect more entries, and how long a poll may wait for
/// them. A replica that is cut off from its group has no leader, so it declines polls and they go
/// to other replicas.
fn poll_conditions(host: &ReplicaHost, group: GroupId) -> PollConditions {
    let is_led = host.groups.get(group).is_some_and(|it| it.log.leader().is_some());
    PollConditions {
        expects_entries: is_led && host.can_serve(group),
        wait_max: host.requests.timeout() / 2,
    }
}

fn respond(
    requests: &mut Requests,
    replica: &Replica,
    responses: impl IntoIterator<Item = PollResult>,
) {
    for (id, reply) in responses {
        let served = replica.log.served(replica.machine().applied(), Freshness::UNKNOWN);
        let declined = Response::Error(Unavailable::Elsewhere.into());
        let response = reply.map_or(declined, |it| Response::Changes(Box::new(it)));
        requests.complete(id, Some(served), response);
    }
}

/// Returns true if a shard's fence shows that access has been restricted, but the local auth state
/// does not reflect that yet.
fn is_unknown_fence(users: Option<&Users>, fence: u64) -> bool {
    users.is_none_or(|users| !users.enabled() && users.revision() < fence)
}
