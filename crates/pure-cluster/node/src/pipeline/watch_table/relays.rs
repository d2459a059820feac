//! Manages a lane's watch relays. A relay serves local watches on a remote shard by polling a node
//! that holds the shard.
//!
//! A node may relay hundreds of shards, so per-relay limits alone would not bound its memory use.
//! Instead, all relays get an equal share of one budget for buffered changes, and share one limit
//! on concurrent history reads.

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

/// The maximum number of concurrent history reads across all relays. Each relay may also have up to
/// two polls in flight.
const HISTORY_READS_MAX: usize = 256;

/// All relays of a lane.
#[derive(Debug, Default)]
pub(crate) struct Relays {
    all: BTreeMap<GroupId, Relay>,
    /// The relays that have changed during this turn.
    touched: BTreeSet<GroupId>,
    /// The relays that still have events to deliver or history to read in later turns.
    busy: BTreeSet<GroupId>,
    last_poll: u64,
}

impl Relays {
    pub(super) fn get(&self, group: GroupId) -> Option<&Relay> {
        self.all.get(&group)
    }

    /// Returns a relay, and marks it to be processed at the end of the turn.
    pub(super) fn touch(&mut self, group: GroupId) -> Option<&mut Relay> {
        let relay = self.all.get_mut(&group)?;
        self.touched.insert(group);
        Some(relay)
    }

    /// Starts opening a watch. The client waits for it to open until `deadline`, or has already
    /// been told that it is open if that is `None`.
    pub(super) fn open(
        &mut self,
        group: GroupId,
        key: WatchKey,
        start: WatchStart,
        deadline: Option<Time>,
    ) {
        self.touched.insert(group);
        self.all.entry(group).or_insert_with(|| Relay::new(&start)).open(key, start, deadline);
    }

    /// Moves the watches of a local replica to a relay, and returns their keys.
    pub(super) fn take_over(&mut self, group: GroupId, local: &mut Watches) -> Vec<WatchKey> {
        let mut relay = self.all.remove(&group);
        let keys = Relay::take_over(&mut relay, local);
        self.all.extend(relay.map(|relay| (group, relay)));
        self.touch(group);
        keys
    }

    /// Drops the relays of matching groups. Any responses to their outstanding polls are ignored.
    pub(super) fn remove(&mut self, is_gone: impl Fn(GroupId) -> bool) {
        self.all.retain(|group, _| !is_gone(*group));
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.all.keys().copied()
    }

    /// Returns the number of bytes that each relay may buffer, if the node has `budget` for all.
    pub(super) fn backlog_share(&self, budget: u64) -> u64 {
        (budget / self.all.len().max(1) as u64).min(WATCH_BACKLOG_BYTES_MAX)
    }

    /// Retries failed polls, and drops relays that have no watches left. Returns the watches that
    /// failed to open.
    pub(super) fn tick(&mut self, now: Time, out: &mut Vec<Action>) -> Vec<WatchKey> {
        let mut rejected = Vec::new();
        self.all.retain(|group, relay| {
            rejected.extend(relay.expire(now, out));
            self.touched.extend(core::mem::take(&mut relay.is_paused).then_some(*group));
            relay.len() > 0
        });
        rejected
    }

    /// Delivers events to watches and queues the next polls. `served` returns the highest index of
    /// a group that clients may have seen. Returns the watches that have ended.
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
        // A relay with reads in flight stays in `busy`, so `groups` covers all reads.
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

    /// Returns the next time at which a relay needs a turn.
    pub(super) fn deadline(&self) -> Option<Time> {
        let busy = self.busy.iter().filter_map(|group| self.get(*group)).map(Relay::deadline);
        busy.fold((!self.touched.is_empty()).then_some(Time::ZERO), earliest)
    }

    /// Adds the relayed watches to the node's statistics.
    pub(super) fn count(&self, queues: &mut Queues) {
        for own in self.all.values().map(Relay::queues) {
            queues.watches += own.watches;
            queues.watches_relayed += own.watches;
            queues.watches_stalled += own.watches_stalled;
            queues.watch_backlog_bytes += own.watch_backlog_bytes;
        }
    }
}
