//! The replicas of a lane. Those that rest cost nothing until somebody wants something of them, and
//! in a turn those cost nothing to which nothing happens: a node may have hundreds.

use crate::quiescence::Activity;
use crate::replica::Replica;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::{GroupId, NodeId, Time};
use consensus::coordinator::Heartbeat;
use core::ops::RangeFrom;

/// The replicas of a lane.
#[derive(Debug)]
pub(crate) struct Groups {
    all: BTreeMap<GroupId, Replica>,
    /// Whoever has something to do is here, and nobody who rests; and when it is looked at again if
    /// nothing happens to it, by the node's clock: never later than it has something to do.
    awake: BTreeMap<GroupId, Option<Time>>,
    /// The same by time, of those who have one: the soonest first.
    due: BTreeSet<(Time, GroupId)>,
    /// Of these, those to which something happened since the last turn ended. The others have
    /// nothing to do when this one ends. Ascending, and all of them awake.
    touched: Vec<GroupId>,
    /// Those of the others that wait for the disk.
    writing: BTreeSet<GroupId>,
    /// Those that rest, and until when at the latest.
    resting: BTreeMap<GroupId, Time>,
    /// Somebody does not know that these rest, which lead.
    asked: BTreeSet<GroupId>,
}

/// To whom something is to happen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Selection {
    /// All who do not rest.
    Awake,
    /// Those for whom it is time, and those below.
    Due(Time),
    /// Those who may have written something that was not on disk, and those below.
    Written,
    /// Those to whom something happened in this turn.
    Touched,
}

impl Groups {
    /// These, all awake.
    pub(crate) fn new(all: BTreeMap<GroupId, Replica>) -> Self {
        let awake = all.keys().map(|group| (*group, None)).collect();
        let touched = all.keys().copied().collect();
        let (writing, resting, asked) = (BTreeSet::new(), BTreeMap::new(), BTreeSet::new());
        let due = BTreeSet::new();
        let mut groups = Self { all, awake, due, touched, writing, resting, asked };
        groups.settle(Time::ZERO);
        groups
    }

    pub(crate) fn get(&self, group: GroupId) -> Option<&Replica> {
        self.all.get(&group)
    }

    /// One that goes on resting: for what gives it nothing to do.
    pub(crate) fn get_mut(&mut self, group: GroupId) -> Option<&mut Replica> {
        if self.awake.contains_key(&group) {
            self.touch(group);
        }
        self.all.get_mut(&group)
    }

    /// Something happens to one that is awake.
    fn touch(&mut self, group: GroupId) {
        if let Err(place) = self.touched.binary_search(&group) {
            self.touched.insert(place, group);
        }
    }

    /// Something happens to all that are awake.
    fn touch_all(&mut self) {
        if self.touched.len() < self.awake.len() {
            self.touched.clear();
            self.touched.extend(self.awake.keys());
        }
    }

    /// The same of all.
    pub(crate) fn all_mut(&mut self) -> impl Iterator<Item = &mut Replica> {
        self.touch_all();
        self.all.values_mut()
    }

    pub(crate) fn has(&self, group: GroupId) -> bool {
        self.all.contains_key(&group)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (GroupId, &Replica)> {
        self.all.iter().map(|(group, replica)| (*group, replica))
    }

    pub(crate) fn range(
        &self,
        from: RangeFrom<GroupId>,
    ) -> impl Iterator<Item = (GroupId, &Replica)> {
        self.all.range(from).map(|(group, replica)| (*group, replica))
    }

    /// Those to which something happens.
    pub(crate) fn awake(&self) -> impl Iterator<Item = &Replica> {
        self.awake.keys().filter_map(|group| self.all.get(group))
    }

    /// Those to which something happened since the last turn ended.
    pub(crate) fn touched(&self) -> impl Iterator<Item = &Replica> {
        self.touched.iter().filter_map(|group| self.all.get(group))
    }

    /// Does something with each of these.
    pub(crate) fn each(&mut self, selection: Selection, mut work: impl FnMut(&mut Replica)) {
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
            all.get_mut(group).into_iter().for_each(&mut work);
        }
    }

    /// A turn is over. Whoever still has something to do has it in the next one.
    pub(crate) fn settle(&mut self, now: Time) {
        let Self { all, awake, due, touched, writing, .. } = self;
        touched.retain(|group| {
            let Some(replica) = all.get(group) else { return false };
            let alarm = awake.entry(*group).or_default();
            let next = replica.deadline().map(|due| replica.quiescence.clock(due));
            // Most that happens only puts off what is next: then it is looked at once too often,
            // and not sorted in again in every turn.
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

    /// When somebody may have something to do, as it was at the end of the last turn.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.due.first().map(|(due, _)| *due)
    }

    pub(crate) fn insert(&mut self, group: GroupId, replica: Replica) {
        self.still(group);
        self.all.insert(group, replica);
        self.awake.insert(group, None);
        self.touch(group);
    }

    pub(crate) fn remove(&mut self, group: GroupId) -> Option<Replica> {
        self.still(group);
        self.resting.remove(&group);
        self.all.remove(&group)
    }

    /// A replica to which something happens now. `heard` says when a node was heard last.
    pub(crate) fn wake(
        &mut self,
        now: Time,
        group: GroupId,
        heard: impl Fn(NodeId) -> Option<Time>,
    ) -> Option<&mut Replica> {
        if self.touched.binary_search(&group).is_ok() {
            return self.all.get_mut(&group);
        }
        if self.resting.remove(&group).is_some() {
            base::sometimes!(Woken);
            let Replica { log, quiescence, .. } = self.all.get_mut(&group)?;
            quiescence.wake(now, log.leader().filter(|_| !log.leads()).and_then(heard));
            self.awake.insert(group, None);
        }
        self.get_mut(group)
    }

    /// Wakes those for which this holds, and those that have rested for long enough.
    pub(crate) fn wake_if(
        &mut self,
        now: Time,
        heard: impl Fn(NodeId) -> Option<Time>,
        wakes: impl Fn(&Replica) -> bool,
    ) {
        let due = |(group, until): (&GroupId, &Time)| {
            let wakes = *until <= now || self.all.get(group).is_some_and(&wakes);
            wakes.then_some(*group)
        };
        let due: Vec<GroupId> = self.resting.iter().filter_map(due).collect();
        for group in due {
            self.wake(now, group, &heard);
        }
    }

    /// These rest from now on, until then at the latest.
    pub(crate) fn quiesce(&mut self, group: GroupId, until: Time) {
        base::sometimes!(Rested);
        self.still(group);
        self.resting.insert(group, until);
    }

    /// Nothing happens to it any more.
    fn still(&mut self, group: GroupId) {
        if let Some(due) = self.awake.remove(&group).flatten() {
            self.due.remove(&(due, group));
        }
        self.touched.retain(|it| *it != group);
        self.writing.remove(&group);
    }

    /// How many rest.
    pub(crate) fn resting(&self) -> usize {
        self.resting.len()
    }

    /// Another node says this of a group. Whether that goes on resting all the same.
    pub(crate) fn stays_quiescent(
        &mut self,
        group: GroupId,
        activity: Activity,
        heartbeat: &Heartbeat,
    ) -> bool {
        let rests = self.resting.contains_key(&group);
        let Some(Replica { log, .. }) = self.all.get(&group).filter(|_| rests) else {
            return false;
        };
        let position = (log.protocol().status().ballot, log.protocol().last());
        let idle_here =
            activity == Activity::Idle && (heartbeat.ballot, heartbeat.last) == position;
        if idle_here && log.leads() {
            // The follower has missed that the leader is quiescent.
            self.asked.insert(group);
        }
        idle_here || activity == Activity::Quiescent
    }

    /// Those that rest and must say so again.
    pub(crate) fn take_asked(&mut self) -> impl Iterator<Item = &Replica> {
        let asked = core::mem::take(&mut self.asked);
        let resting = asked.into_iter().filter(|group| self.resting.contains_key(group));
        resting.filter_map(|group| self.all.get(&group))
    }
}
