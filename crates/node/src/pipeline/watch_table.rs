//! The open watches of a lane: which group serves each, and whether its caller still has the right to it.

use crate::event::{Action, NO_TERM, RequestError, WatchEvent, WatchOpen};
use crate::host::ReplicaHost;
use crate::host::groups::Selection;
use crate::pipeline::authorizer::{Authorizer, users_are_fresh, users_are_trusted};
use crate::pipeline::router::shard_of_watch;
use crate::replica::Replica;
use crate::replica::watch::Watches;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::limits::WATCHES_MAX;
use base::{GroupId, Time, WatchKey, mutant};
use core::ops::Bound;
use metadata::users::Users;
use model::contract::NotRetained;
use model::{BadRequest, Forbidden, Unavailable};

/// How many watches one turn authorizes again: all of them in less than a second.
const CHECKS_PER_TURN: usize = WATCHES_MAX / 8;

/// All watches of a lane; at most [`WATCHES_MAX`].
#[derive(Debug, Default)]
pub(crate) struct WatchTable {
    all: BTreeMap<WatchKey, WatchEntry>,
    /// The revision of the users against which all watches are authorized.
    checked: u64,
    /// The revision against which they are being authorized, and the last watch that was.
    checking: Option<(u64, WatchKey)>,
}

#[derive(Debug)]
struct WatchEntry {
    group: GroupId,
    /// Its caller and keys; `None` if it was opened while authentication was disabled.
    request: Option<Box<WatchOpen>>,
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
        if let Err(why) = self.try_open(host, authorizer, now, key, open, out) {
            out.push(Action::Watch { key, term: 1, event: WatchEvent::Error(why) });
        }
    }

    fn try_open(
        &mut self,
        host: &mut ReplicaHost,
        authorizer: &mut Authorizer,
        now: Time,
        key: WatchKey,
        open: WatchOpen,
        out: &mut Vec<Action>,
    ) -> Result<(), RequestError> {
        if !users_are_trusted(host) {
            return Err(Unavailable::RightsUnconfirmed.into());
        }
        let mut request = None;
        if let Some(users) = host.users().filter(|users| users.enabled()) {
            authorizer.authorize_watch(users, &open)?;
            if !users_are_fresh(host, now) {
                return Err(Unavailable::RightsUnconfirmed.into());
            }
            request = Some(Box::new(open.clone()));
        }
        let group = shard_of_watch(host, &open)?;
        if host.groups.get(group).is_some_and(|it| has_unknown_fence(host.users(), it)) {
            return Err(Unavailable::RightsUnconfirmed.into());
        }
        if self.all.len() >= WATCHES_MAX {
            return Err(Unavailable::TooManyRequests.into());
        }
        let replica = host.wake(now, group).ok_or(BadRequest::NoSuchKeyspace)?;
        let machine = replica.machine();
        if machine.kind() != Some(open.filter.service()) {
            return Err(BadRequest::NoSuchKeyspace.into());
        }
        let (revision, term) = (machine.revision(), replica.log.term());
        out.push(Action::Watch { key, term, event: WatchEvent::Opened { revision } });
        let opened = match replica.state.service() {
            Some(state) => replica.watches.open(key, open, state),
            None => {
                replica.watches.open_unchecked(key, open, revision);
                Ok(())
            }
        };
        match opened {
            Ok(()) => drop(self.all.insert(key, WatchEntry { group, request })),
            Err(NotRetained { oldest }) => {
                out.push(Action::Watch { key, term, event: WatchEvent::NotRetained { oldest } });
            }
        }
        replica.log.dirty = true;
        Ok(())
    }

    /// Runs `update` on the watches of the group that serves `key`.
    pub(crate) fn update(
        &self,
        host: &mut ReplicaHost,
        now: Time,
        key: WatchKey,
        update: impl FnOnce(&mut Watches),
    ) {
        if let Some(replica) = self.all.get(&key).and_then(|it| host.wake(now, it.group)) {
            replica.log.dirty = true;
            update(&mut replica.watches);
        }
    }

    /// Closes a watch. Returns its group if it was open.
    pub(crate) fn close(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        key: WatchKey,
    ) -> Option<GroupId> {
        let WatchEntry { group, .. } = self.all.remove(&key)?;
        if let Some(replica) = host.wake(now, group) {
            replica.watches.close(key);
        }
        Some(group)
    }

    /// Ends the watches of groups whose replicas no longer run.
    pub(crate) fn fail(
        &mut self,
        is_gone: impl Fn(GroupId) -> bool,
        term: u64,
        why: RequestError,
        out: &mut Vec<Action>,
    ) {
        self.all.retain(|key, watch| {
            let gone = is_gone(watch.group);
            out.extend(gone.then(|| Action::Watch {
                key: *key,
                term,
                event: WatchEvent::Error(why),
            }));
            !gone
        });
    }

    /// Ends the watches that have lost their right, and sends new events to the others.
    pub(crate) fn end_turn(
        &mut self,
        host: &mut ReplicaHost,
        authorizer: &mut Authorizer,
        now: Time,
        out: &mut Vec<Action>,
    ) {
        let mut unauthorized = self.find_unauthorized(host, authorizer, now);
        for replica in host.groups.touched().filter(|it| has_unknown_fence(host.users(), it)) {
            let watches = self.all.iter().filter(|(_, it)| it.group == replica.log.sender.group);
            unauthorized.extend(
                watches.map(|(key, _)| {
                    (*key, RequestError::Unavailable(Unavailable::RightsUnconfirmed))
                }),
            );
        }
        for (key, why) in unauthorized {
            let term = self
                .close(host, now, key)
                .map_or(1, |group| host.served_locally(group).map_or(NO_TERM, |it| it.term));
            out.push(Action::Watch { key, term, event: WatchEvent::Error(why) });
        }
        host.for_replicas(
            Selection::Touched,
            now,
            out,
            |Replica { watches, state, log, .. }, turn| {
                let Some(service) = state.service() else { return };
                for closed in watches.fill(turn.group_time, service, log.term(), turn.out) {
                    self.all.remove(&closed);
                }
            },
        );
    }

    /// Authorizes the next watches again if the users have changed. Returns those that must end.
    fn find_unauthorized(
        &mut self,
        host: &ReplicaHost,
        authorizer: &mut Authorizer,
        now: Time,
    ) -> Vec<(WatchKey, RequestError)> {
        let mut unauthorized = Vec::new();
        let Some(users) = host.users().filter(|users| users.enabled()) else { return unauthorized };
        let confirmed = users_are_fresh(host, now);
        if self.all.is_empty() || self.checked == users.revision() && confirmed {
            return unauthorized;
        }
        // After a pause of the process all watches end at once: none may get the events that have waited for it.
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
                Some(_) if !confirmed => {
                    Some(RequestError::Unavailable(Unavailable::RightsUnconfirmed))
                }
                Some(open) => authorizer.authorize_watch(users, open).err(),
            };
            unauthorized.extend(mutant!(WatchSurvivesRevocation, why, None).map(|why| (*key, why)));
        }
        if watches.next().is_none() {
            // Changes that were made during this round start another one.
            (self.checked, self.checking) = (revision, None);
        }
        unauthorized
    }
}

/// Whether a shard shows that authentication was enabled, while this node's copy of the users does not say so yet.
fn has_unknown_fence(users: Option<&Users>, replica: &Replica) -> bool {
    users.is_none_or(|users| !users.enabled() && users.revision() < replica.state.fence())
}
