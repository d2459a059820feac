//! Stores the replicas of a lane, and tracks which of them have work to do.
//!
//! A node can have hundreds of replicas, so a turn must not visit all of them. Each replica is in
//! one of three states:
//!
//! - *Quiescent*: its timers are stopped, and it is only visited when woken.
//! - *Awake*: it is visited on every tick, and when its timer expires.
//! - *Touched*: it is awake and was accessed in this turn, so it is also visited at the end of the
//!   turn.
//!
//! The `survivor` module selects the log to use when recovering a shard that has lost its quorum.

pub(crate) mod quarantined;
pub(crate) mod survivor;

use crate::event::Served;
use crate::peer::connectivity::Connectivity;
use crate::peer::heartbeat::Activity;
use crate::replica::Replica;
use crate::request::response::ReplicaMemory;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::consistency::Freshness;
use base::{GroupId, Index, KeyspaceId, Time};
use consensus::coordinator::Heartbeat;
use core::ops::RangeFrom;
use metadata::keyspace::Keyspace;
use metadata::state::Metadata;
use metadata::users::Users;
use model::machine::rebuild::RebuildState;
use quarantined::QuarantinedLogs;

/// The replicas of a lane.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    all: Replicas,
    /// The replicas that are not quiescent, each with its timer in node time. A timer may fire
    /// early, but never late.
    awake: BTreeMap<GroupId, Option<Time>>,
    /// The timers from `awake`, ordered by deadline.
    due: BTreeSet<(Time, GroupId)>,
    /// The awake replicas that were accessed in this turn, in ascending order. Only these have work
    /// to do at the end of the turn.
    touched: Vec<GroupId>,
    /// The untouched replicas that are waiting for a WAL write.
    writing: BTreeSet<GroupId>,
    /// The quiescent replicas, each with the time by which it must be woken.
    quiescent: BTreeMap<GroupId, Time>,
    /// The quiescent leaders that have a follower that missed the quiescence announcement.
    unannounced: BTreeSet<GroupId>,
    /// The highest index of each group that this process has served to clients from a source other
    /// than a current local replica.
    shown: BTreeMap<GroupId, Index>,
    pub(crate) quarantined: QuarantinedLogs,
}

/// A map from group ID to replica, stored as two sorted vectors. Every message requires a lookup,
/// and a binary search takes about half as many instructions as a B-tree lookup.
#[derive(Debug, Default)]
struct Replicas {
    groups: Vec<GroupId>,
    /// The replicas, boxed to make insertions cheap.
    replicas: Vec<Box<Replica>>,
}

impl Replicas {
    fn get(&self, group: GroupId) -> Option<&Replica> {
        self.replicas.get(self.groups.binary_search(&group).ok()?).map(Box::as_ref)
    }

    fn get_mut(&mut self, group: GroupId) -> Option<&mut Replica> {
        self.replicas.get_mut(self.groups.binary_search(&group).ok()?).map(Box::as_mut)
    }

    fn iter_from(&self, first: GroupId) -> impl Iterator<Item = (GroupId, &Replica)> {
        let all = self.groups.iter().copied().zip(self.replicas.iter().map(Box::as_ref));
        all.skip(self.groups.partition_point(|it| *it < first))
    }

    fn insert(&mut self, group: GroupId, replica: Replica) {
        self.remove(group);
        let place = self.groups.partition_point(|it| *it < group);
        self.groups.insert(place, group);
        self.replicas.insert(place, Box::new(replica));
    }

    fn remove(&mut self, group: GroupId) -> Option<Replica> {
        let place = self.groups.binary_search(&group).ok()?;
        self.groups.remove(place);
        Some(*self.replicas.remove(place))
    }
}

/// Selects the replicas to visit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Selection {
    /// All replicas that are not quiescent.
    Awake,
    /// The touched replicas, and those whose timer has expired.
    Due(Time),
    /// The touched replicas, and those that are waiting for a WAL write.
    Written,
    /// The replicas that were touched in this turn.
    Touched,
}

impl Groups {
    /// Creates the set with all replicas awake.
    pub(crate) fn new(all: BTreeMap<GroupId, Replica>) -> Self {
        let mut groups = Self::default();
        for (group, replica) in all {
            groups.insert(group, replica);
        }
        groups.end_turn(Time::ZERO);
        groups
    }

    pub(crate) fn get(&self, group: GroupId) -> Option<&Replica> {
        self.all.get(group)
    }

    /// Returns this node's applied copy of the cluster metadata.
    pub(crate) fn metadata(&self) -> Option<&Metadata> {
        // The metadata group has the lowest ID. If the first replica belongs to another group, this
        // returns `None`.
        self.all.replicas.first()?.machine().metadata()
    }

    pub(crate) fn users(&self) -> Option<&Users> {
        self.metadata().map(Metadata::users)
    }

    /// Looks up a keyspace other than `default` in the local metadata.
    pub(crate) fn keyspace(&self, id: KeyspaceId) -> Option<&Keyspace> {
        self.metadata()?.keyspaces().get(id)
    }

    /// Returns true if this node has a replica that the group keeps up to date. This excludes a
    /// standby's replica of `default`.
    pub(crate) fn holds(&self, group: GroupId) -> bool {
        self.get(group).is_some_and(|it| !it.is_dormant || it.log.leads())
    }

    /// Returns true if a replica has all of its shard's initial data. A replica that is lagging
    /// behind a rebuild may have only part of it.
    pub(crate) fn is_filled(&self, replica: &Replica) -> bool {
        let RebuildState { rebuild, phase, .. } = replica.machine().rebuild_state();
        let is_expected = || {
            self.metadata()
                .is_some_and(|it| it.rebuilds().fills(it.keyspaces(), replica.log.sender.group))
        };
        if rebuild > Index::ZERO { !phase.is_new() } else { !is_expected() }
    }

    /// Returns the position to report for a response that was served from the local state without a
    /// freshness guarantee.
    pub(crate) fn served_locally(&self, group: GroupId) -> Option<Served> {
        let replica = self.get(group)?;
        Some(replica.log.served(replica.machine().applied(), Freshness::UNKNOWN))
    }

    /// Returns the highest index of a group that this node has served to clients from another node
    /// or from a since-removed replica.
    pub(crate) fn shown(&self, group: GroupId) -> Option<Index> {
        self.shown.get(&group).copied()
    }

    /// Records that clients may have observed a group at this index.
    pub(crate) fn on_shown(&mut self, group: GroupId, index: Index) {
        let shown = self.shown.entry(group).or_default();
        *shown = index.max(*shown);
    }

    /// Drops the served indexes of deleted shards.
    pub(crate) fn forget_deleted(&mut self) {
        if let Some(metadata) =
            self.all.get(GroupId::METADATA).and_then(|it| it.machine().metadata())
        {
            self.shown.retain(|group, _| !metadata.keyspaces().is_gone(*group));
        }
    }

    /// Returns true if the local replica can tell who leads the group. A replica that is still
    /// joining or has been removed cannot.
    pub(crate) fn is_informed(&self, group: GroupId) -> bool {
        let is_member =
            |it: &Replica| it.log.leader().is_some() || it.log.members().votes(it.log.me);
        self.holds(group) && self.get(group).is_some_and(is_member)
    }

    /// Returns the memory used by all log backlogs, in bytes.
    pub(crate) fn backlog_bytes(&self) -> u64 {
        self.iter().map(|(_, it)| it.log.protocol().backlog_bytes() as u64).sum()
    }

    /// Estimates the memory used by all replicas, apart from the state of the metadata group.
    pub(crate) fn memory(&self) -> ReplicaMemory {
        let mut memory = ReplicaMemory::default();
        for (_, replica) in self.iter() {
            let machine = replica.machine();
            let live = machine.live_size().small;
            memory.data += live;
            memory.history += machine.size().small.saturating_sub(live);
            memory.unsaved_values += replica.unsaved_bytes();
            memory.log += replica.log.memory_bytes();
        }
        memory
    }

    /// Returns true if the metadata shows that a shard was deleted.
    pub(crate) fn is_gone(&self, group: GroupId) -> bool {
        self.metadata().is_some_and(|it| it.keyspaces().is_gone(group))
    }

    /// Returns true if this node believes that it is the leader of the group.
    pub(crate) fn leads(&self, group: GroupId) -> bool {
        self.get(group).is_some_and(|it| it.log.leads())
    }

    /// Returns a replica without waking it. Only use this for changes that do not create work.
    pub(crate) fn get_mut(&mut self, group: GroupId) -> Option<&mut Replica> {
        if self.awake.contains_key(&group) {
            self.touch(group);
        }
        self.all.get_mut(group)
    }

    /// Marks an awake replica as touched.
    fn touch(&mut self, group: GroupId) {
        if let Err(place) = self.touched.binary_search(&group) {
            self.touched.insert(place, group);
        }
    }

    fn touch_all(&mut self) {
        if self.touched.len() < self.awake.len() {
            self.touched.clear();
            self.touched.extend(self.awake.keys());
        }
    }

    /// Returns all replicas without waking them.
    pub(crate) fn all_mut(&mut self) -> impl Iterator<Item = &mut Replica> {
        self.touch_all();
        self.all.replicas.iter_mut().map(Box::as_mut)
    }

    /// Returns all replicas without marking them as touched. Only use this for changes that do not
    /// create work.
    pub(crate) fn all_untouched(&mut self) -> impl Iterator<Item = &mut Replica> {
        self.all.replicas.iter_mut().map(Box::as_mut)
    }

    pub(crate) fn has(&self, group: GroupId) -> bool {
        self.all.get(group).is_some()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (GroupId, &Replica)> {
        self.all.iter_from(GroupId::METADATA)
    }

    pub(crate) fn range(
        &self,
        from: RangeFrom<GroupId>,
    ) -> impl Iterator<Item = (GroupId, &Replica)> {
        self.all.iter_from(from.start)
    }

    pub(crate) fn awake(&self) -> impl Iterator<Item = &Replica> {
        self.awake.keys().filter_map(|group| self.get(*group))
    }

    /// Returns the replicas that were touched in this turn.
    pub(crate) fn touched(&self) -> impl Iterator<Item = &Replica> {
        self.touched.iter().filter_map(|group| self.get(*group))
    }

    /// Calls `work` on each selected replica.
    pub(crate) fn for_each_selected(
        &mut self,
        selection: Selection,
        mut work: impl FnMut(&mut Replica),
    ) {
        match selection {
            Selection::Awake => self.touch_all(),
            Selection::Due(now) => {
                let due = self.due.iter().take_while(|(due, _)| *due <= now);
                let due: Vec<GroupId> = due.map(|(_, group)| *group).collect();
                due.into_iter().for_each(|group| self.touch(group));
            }
            Selection::Written => {
                let written = core::mem::take(&mut self.writing);
                written.into_iter().for_each(|group| self.touch(group));
            }
            Selection::Touched => {}
        }
        let Self { all, touched, .. } = self;
        for group in touched.iter() {
            all.get_mut(*group).into_iter().for_each(&mut work);
        }
    }

    /// Updates the timers at the end of a turn. Replicas that still have work to do remain touched.
    pub(crate) fn end_turn(&mut self, now: Time) {
        let Self { all, awake, due, touched, writing, .. } = self;
        touched.retain(|group| {
            let Some(replica) = all.get(*group) else { return false };
            let alarm = awake.entry(*group).or_default();
            let next = replica.deadline().map(|due| replica.quiescence.node_time(due));
            // Most events only postpone the deadline. Letting a timer fire early is cheaper than
            // reinserting it in every turn.
            let early = alarm.is_some_and(|alarm| now < alarm && next.is_none_or(|it| alarm <= it));
            if !early && *alarm != next {
                alarm.map(|alarm| due.remove(&(alarm, *group)));
                due.extend(next.map(|next| (next, *group)));
                *alarm = next;
            }
            if replica.log.waits_for_disk() {
                writing.insert(*group);
            }
            replica.log.dirty
        });
    }

    /// Returns the earliest timer, as of the end of the last turn.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.due.first().map(|(due, _)| *due)
    }

    pub(crate) fn insert(&mut self, group: GroupId, replica: Replica) {
        self.unschedule(group);
        self.all.insert(group, replica);
        self.awake.insert(group, None);
        self.touch(group);
    }

    pub(crate) fn remove(&mut self, group: GroupId) -> Option<Replica> {
        self.unschedule(group);
        self.quiescent.remove(&group);
        self.quarantined.remove(group);
        self.all.remove(group)
    }

    /// Wakes a replica, marks it as touched, and returns it.
    pub(crate) fn wake(
        &mut self,
        now: Time,
        group: GroupId,
        links: &Connectivity,
    ) -> Option<&mut Replica> {
        if self.touched.binary_search(&group).is_ok() {
            return self.all.get_mut(group);
        }
        if self.quiescent.remove(&group).is_some() {
            base::sometimes!(Woken);
            let Replica { log, quiescence, .. } = self.all.get_mut(group)?;
            quiescence
                .wake(now, log.leader().filter(|_| !log.leads()).and_then(|it| links.heard(it)));
            self.awake.insert(group, None);
        }
        self.get_mut(group)
    }

    /// Wakes the replicas that match `wakes` or have reached their wake time.
    pub(crate) fn wake_if(
        &mut self,
        now: Time,
        links: &Connectivity,
        wakes: impl Fn(&Replica) -> bool,
    ) {
        let due = |(group, until): (&GroupId, &Time)| {
            let wakes = *until <= now || self.get(*group).is_some_and(&wakes);
            wakes.then_some(*group)
        };
        let due: Vec<GroupId> = self.quiescent.iter().filter_map(due).collect();
        for group in due {
            self.wake(now, group, links);
        }
    }

    /// Marks a replica as quiescent until it is woken, or until `until` at the latest.
    pub(crate) fn quiesce(&mut self, group: GroupId, until: Time) {
        base::sometimes!(Quiesced);
        self.unschedule(group);
        self.quiescent.insert(group, until);
    }

    /// Removes a replica from all work sets.
    fn unschedule(&mut self, group: GroupId) {
        if let Some(due) = self.awake.remove(&group).flatten() {
            self.due.remove(&(due, group));
        }
        self.touched.retain(|it| *it != group);
        self.writing.remove(&group);
    }

    /// Returns the number of quiescent replicas.
    pub(crate) fn quiescent(&self) -> usize {
        self.quiescent.len()
    }

    /// Handles a peer's heartbeat for a group. Returns true if the group remains quiescent.
    pub(crate) fn stays_quiescent(
        &mut self,
        group: GroupId,
        activity: Activity,
        heartbeat: &Heartbeat,
    ) -> bool {
        let is_quiescent = self.quiescent.contains_key(&group);
        let Some(Replica { log, .. }) = self.all.get(group).filter(|_| is_quiescent) else {
            return false;
        };
        let position = (log.protocol().status().ballot, log.protocol().last());
        let idle_here =
            activity == Activity::Idle && (heartbeat.ballot, heartbeat.last) == position;
        if idle_here && log.leads() {
            // The follower missed the leader's quiescence announcement.
            self.unannounced.insert(group);
        }
        idle_here || activity == Activity::Quiescent
    }

    /// Removes and returns the quiescent leaders that must repeat their announcement.
    pub(crate) fn take_unannounced(&mut self) -> impl Iterator<Item = &Replica> {
        let unannounced = core::mem::take(&mut self.unannounced);
        let quiescent = unannounced.into_iter().filter(|group| self.quiescent.contains_key(group));
        quiescent.filter_map(|group| self.get(group))
    }
}
