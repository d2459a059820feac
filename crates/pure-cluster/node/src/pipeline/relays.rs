//! The relays of a lane, one for each shard on other nodes that has watches here: sends their polls, and shares the
//! node's limits among them.
//!
//! A node may relay hundreds of shards, so a limit for each relay alone would not bound its memory. The relays get
//! equal shares of one budget for buffered changes, and have one common limit on the reads of history in flight.

use crate::event::{Action, Body, Queues, Request};
use crate::pipeline::subrequests::{Continuation, Subrequests};
use crate::replica::watch::relay::{PollContext, Relay};
use crate::replica::watch::{WatchStart, Watches};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::limits::WATCH_BACKLOG_BYTES_MAX;
use base::time::earliest;
use base::{GroupId, Index, NodeId, Time, WatchKey};

/// Bytes of changes that all relays keep for their watches. No local history shares that memory.
const RELAY_BACKLOG_BYTES_MAX: u64 = 4 * WATCH_BACKLOG_BYTES_MAX;

/// Reads of history that all relays have in flight. Beside them each relay has at most two polls.
const HISTORY_READS_MAX: usize = 256;

/// All relays of a lane.
#[derive(Debug, Default)]
pub(crate) struct Relays {
    all: BTreeMap<GroupId, Relay>,
    /// Those that have changed since the last turn ended.
    touched: BTreeSet<GroupId>,
    /// Those that have events to deliver or history to read in later turns.
    busy: BTreeSet<GroupId>,
    last_poll: u64,
}

impl Relays {
    pub(super) fn get(&self, group: GroupId) -> Option<&Relay> {
        self.all.get(&group)
    }

    /// Accesses a relay, which then gets its part of the end of the turn.
    pub(super) fn touch(&mut self, group: GroupId) -> Option<&mut Relay> {
        let relay = self.all.get_mut(&group)?;
        self.touched.insert(group);
        Some(relay)
    }

    /// Begins to open a watch. Its client waits for that until `deadline`.
    pub(super) fn open(
        &mut self,
        group: GroupId,
        key: WatchKey,
        start: WatchStart,
        deadline: Time,
    ) {
        self.touched.insert(group);
        self.all.entry(group).or_insert_with(|| Relay::new(&start)).open(
            key,
            start,
            Some(deadline),
        );
    }

    /// Continues the watches of a local replica. Returns their keys.
    pub(super) fn take_over(&mut self, group: GroupId, local: &mut Watches) -> Vec<WatchKey> {
        let mut relay = self.all.remove(&group);
        let keys = Relay::take_over(&mut relay, local);
        self.all.extend(relay.map(|relay| (group, relay)));
        self.touch(group);
        keys
    }

    /// Drops the relays of these groups. The responses to their polls are ignored.
    pub(super) fn remove(&mut self, is_gone: impl Fn(GroupId) -> bool) {
        self.all.retain(|group, _| !is_gone(*group));
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.all.keys().copied()
    }

    /// What the backlogs of each relay may hold, in bytes.
    pub(super) fn backlog_share(&self) -> u64 {
        (RELAY_BACKLOG_BYTES_MAX / self.all.len().max(1) as u64).min(WATCH_BACKLOG_BYTES_MAX)
    }

    /// Retries failed polls, and drops the relays without watches. Returns the watches that were refused.
    pub(super) fn tick(&mut self, now: Time, out: &mut Vec<Action>) -> Vec<WatchKey> {
        let mut refused = Vec::new();
        self.all.retain(|group, relay| {
            refused.extend(relay.expire(now, out));
            self.touched.extend(core::mem::take(&mut relay.is_paused).then_some(*group));
            relay.len() > 0
        });
        refused
    }

    /// Notifies watches and queues the next polls. `served` is the index of a group that clients may have seen.
    /// Returns the watches that ended.
    pub(super) fn end_turn(
        &mut self,
        subrequests: &mut Subrequests,
        now: Time,
        me: NodeId,
        served: &dyn Fn(GroupId) -> Index,
        out: &mut Vec<Action>,
    ) -> Vec<WatchKey> {
        let mut ended = Vec::new();
        self.touched.append(&mut self.busy);
        let groups = core::mem::take(&mut self.touched);
        for group in &groups {
            ended.extend(self.all.get_mut(group).into_iter().flat_map(|it| it.fill(now, out)));
        }
        // A relay with reads in flight stays busy, so all of them are among these.
        let reads: usize = groups.iter().filter_map(|it| self.get(*it)).map(Relay::reads).sum();
        let last_number = &mut self.last_poll;
        let reads_left = &mut HISTORY_READS_MAX.saturating_sub(reads);
        for group in groups {
            let Some(relay) = self.all.get_mut(&group) else { continue };
            let context = &mut PollContext { me, served: served(group), last_number, reads_left };
            for (number, poll) in relay.polls(context) {
                let request = Request::of_node(group, Body::Poll(Box::new(poll)));
                subrequests.submit_to(group, request, Continuation::Poll(group, number));
            }
            if relay.deadline().is_some() || relay.is_behind() || relay.reads() > 0 {
                self.busy.insert(group);
            }
        }
        ended
    }

    /// When a relay needs the next turn.
    pub(super) fn deadline(&self) -> Option<Time> {
        let busy = self.busy.iter().filter_map(|group| self.get(*group)).map(Relay::deadline);
        busy.fold((!self.touched.is_empty()).then_some(Time::ZERO), earliest)
    }

    /// Adds the watches of all relays to the counts of a node.
    pub(super) fn count(&self, queues: &mut Queues) {
        for own in self.all.values().map(Relay::queues) {
            queues.watches += own.watches;
            queues.watches_relayed += own.watches;
            queues.watches_stalled += own.watches_stalled;
            queues.watch_backlog_bytes += own.watch_backlog_bytes;
        }
    }
}
