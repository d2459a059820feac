//! Holds the replicas of a lane and tracks which need work. A node may have hundreds, so quiescent replicas and those
//! untouched in a turn cost nothing. `survivor` selects the log of a replica whose shard is lost.

pub(crate) mod survivor;

use crate::disk::stable::readable::ReadableLog;
use crate::event::Served;
use crate::peer::connectivity::Connectivity;
use crate::peer::heartbeat::Activity;
use crate::replica::Replica;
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

/// The replicas of a lane.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    all: Replicas,
    /// The replicas that are not quiescent, each with its timer on the node's clock. A timer may be early, but never
    /// late.
    awake: BTreeMap<GroupId, Option<Time>>,
    /// The same timers, earliest first.
    due: BTreeSet<(Time, GroupId)>,
    /// The awake replicas touched in this turn, ascending. Only they have work at the end of the turn.
    touched: Vec<GroupId>,
    /// The untouched replicas that wait for the disk.
    writing: BTreeSet<GroupId>,
    /// The quiescent replicas, each with its latest wake time.
    quiescent: BTreeMap<GroupId, Time>,
    /// Quiescent leaders with a follower that missed the announcement.
    unannounced: BTreeSet<GroupId>,
    /// For each group, the highest index that this process has shown to clients other than from a present replica.
    shown: BTreeMap<GroupId, Index>,
    /// The entries after each shard's checkpoint that a quarantined log still has, until the node is repaired. Only the
    /// recovery of a lost shard reads them. They take as much memory as they would in an undamaged log.
    pub(crate) quarantined: BTreeMap<GroupId, Vec<ReadableLog>>,
}

/// A map from group to replica, as two sorted vectors. Every message looks up a replica, and a binary search of the ids takes
/// about half the instructions of a lookup in a B-tree.
#[derive(Debug, Default)]
struct Replicas {
    groups: Vec<GroupId>,
    /// Boxed, so that an insertion moves little.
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
    /// All that are not quiescent.
    Awake,
    /// Those whose timer has expired, and the touched ones.
    Due(Time),
    /// Those that wait for the disk, and the touched ones.
    Written,
    /// The replicas that were touched in this turn.
    Touched,
}

impl Groups {
    /// All replicas start awake.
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

    /// The cluster's metadata, as far as this node has applied it.
    pub(crate) fn metadata(&self) -> Option<&Metadata> {
        // The metadata group has the lowest id. Any other replica returns `None`.
        self.all.replicas.first()?.machine().metadata()
    }

    pub(crate) fn users(&self) -> Option<&Users> {
        self.metadata().map(Metadata::users)
    }

    /// A keyspace other than `default`, if this node knows of it.
    pub(crate) fn keyspace(&self, id: KeyspaceId) -> Option<&Keyspace> {
        self.metadata()?.keyspaces().get(id)
    }

    /// Whether this node has a replica that the group keeps current. A standby's replica of `default` is not.
    pub(crate) fn holds(&self, group: GroupId) -> bool {
        self.get(group).is_some_and(|it| !it.is_dormant || it.log.leads())
    }

    /// Whether a replica has the data with which its shard began. One that lags behind a rebuild has none or only a part.
    pub(crate) fn is_filled(&self, replica: &Replica) -> bool {
        let RebuildState { rebuild, phase, .. } = replica.machine().rebuild_state();
        let is_expected = || {
            self.metadata()
                .is_some_and(|it| it.rebuilds().fills(it.keyspaces(), replica.log.sender.group))
        };
        if rebuild > Index::ZERO { !phase.is_new() } else { !is_expected() }
    }

    /// The position of a response that shows this node's state of a group as it is.
    pub(crate) fn served_locally(&self, group: GroupId) -> Option<Served> {
        let replica = self.get(group)?;
        Some(replica.log.served(replica.machine().applied(), Freshness::UNKNOWN))
    }

    /// The highest index of a group that clients have seen from other nodes or from a removed replica, if any.
    pub(crate) fn shown(&self, group: GroupId) -> Option<Index> {
        self.shown.get(&group).copied()
    }

    /// Clients may have seen a group at this index.
    pub(crate) fn on_shown(&mut self, group: GroupId, index: Index) {
        let shown = self.shown.entry(group).or_default();
        *shown = index.max(*shown);
    }

    /// Forgets what was shown of deleted shards.
    pub(crate) fn forget_deleted(&mut self) {
        if let Some(metadata) =
            self.all.get(GroupId::METADATA).and_then(|it| it.machine().metadata())
        {
            self.shown.retain(|group, _| !metadata.keyspaces().is_gone(*group));
        }
    }

    /// Whether the local replica knows who leads the group. One that is arriving or has been removed does not.
    pub(crate) fn is_informed(&self, group: GroupId) -> bool {
        let is_member =
            |it: &Replica| it.log.leader().is_some() || it.log.members().votes(it.log.me);
        self.holds(group) && self.get(group).is_some_and(is_member)
    }

    /// The memory of all backlogs.
    pub(crate) fn backlog_bytes(&self) -> usize {
        self.iter().map(|(_, it)| it.log.protocol().backlog_bytes()).sum()
    }

    /// Whether the metadata says that a shard was deleted.
    pub(crate) fn is_gone(&self, group: GroupId) -> bool {
        self.metadata().is_some_and(|it| it.keyspaces().is_gone(group))
    }

    /// Whether this node leads a group, as far as it knows.
    pub(crate) fn leads(&self, group: GroupId) -> bool {
        self.get(group).is_some_and(|it| it.log.leads())
    }

    /// Accesses a replica without waking it, for changes that create no work.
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

    /// Accesses all replicas without waking them.
    pub(crate) fn all_mut(&mut self) -> impl Iterator<Item = &mut Replica> {
        self.touch_all();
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

    /// The replicas touched in this turn.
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

    /// Ends a turn and updates the timers. Replicas with remaining work stay touched.
    pub(crate) fn end_turn(&mut self, now: Time) {
        let Self { all, awake, due, touched, writing, .. } = self;
        touched.retain(|group| {
            let Some(replica) = all.get(*group) else { return false };
            let alarm = awake.entry(*group).or_default();
            let next = replica.deadline().map(|due| replica.quiescence.node_time(due));
            // Most events only postpone the deadline. One early timer is cheaper than reinserting it in every turn.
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

    /// The earliest timer, as of the end of the last turn.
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
        self.quarantined.remove(&group);
        self.all.remove(group)
    }

    /// Wakes and touches a replica.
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

    /// Quiesces a replica, at most until `until`.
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

    /// The number of quiescent replicas.
    pub(crate) fn quiescent(&self) -> usize {
        self.quiescent.len()
    }

    /// Handles a peer's heartbeat for a group and returns whether the group stays quiescent.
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
            // The follower has missed that the leader is quiescent.
            self.unannounced.insert(group);
        }
        idle_here || activity == Activity::Quiescent
    }

    /// Takes the quiescent leaders that must announce their quiescence again.
    pub(crate) fn take_unannounced(&mut self) -> impl Iterator<Item = &Replica> {
        let unannounced = core::mem::take(&mut self.unannounced);
        let quiescent = unannounced.into_iter().filter(|group| self.quiescent.contains_key(group));
        quiescent.filter_map(|group| self.get(group))
    }
}
