//! How the lane gets at its replicas: each works with what is the lane's during a turn.

use super::Lane;
use crate::connectivity::Connectivity;
use crate::event::Action;
use crate::groups::{Groups, Whom};
use crate::replica::{Replica, Turn};
use alloc::vec::Vec;
use base::{GroupId, Time};

impl Lane {
    /// The replicas, who was heard when, and what a replica works with.
    fn parts<'a>(
        &'a mut self,
        now: Time,
        out: &'a mut Vec<Action>,
    ) -> (&'a mut Groups, &'a Connectivity, Turn<'a>) {
        let turn = Turn {
            now,
            clock: now,
            durable: self.durable,
            own: &self.own,
            peers: &self.peers,
            connectivity: &self.connectivity,
            reconciled: self.reconciled,
            wal: &mut self.wal,
            outgoing: &mut self.outgoing,
            loads: &mut self.jobs.loads,
            room: &mut self.room,
            stall: &self.stall,
            requests: &mut self.requests,
            halt: &mut self.halt,
            out,
        };
        (&mut self.groups, &self.connectivity, turn)
    }

    /// Does something with each replica that is awake.
    pub(super) fn each(
        &mut self,
        now: Time,
        out: &mut Vec<Action>,
        work: impl FnMut(&mut Replica, &mut Turn<'_>),
    ) {
        self.each_of(Whom::Awake, now, out, work);
    }

    /// The same with some of them.
    pub(super) fn each_of(
        &mut self,
        whom: Whom,
        now: Time,
        out: &mut Vec<Action>,
        mut work: impl FnMut(&mut Replica, &mut Turn<'_>),
    ) {
        let (groups, _, mut turn) = self.parts(now, out);
        groups.each(whom, |replica| {
            turn.now = replica.time(now);
            work(replica, &mut turn);
        });
    }

    /// The same with all: those that rest wake.
    pub(super) fn all(
        &mut self,
        now: Time,
        out: &mut Vec<Action>,
        work: impl FnMut(&mut Replica, &mut Turn<'_>),
    ) {
        self.wake_if(now, |_| true);
        self.each(now, out, work);
    }

    /// Wakes those for which this holds, and those that have rested for long enough.
    pub(super) fn wake_if(&mut self, now: Time, wakes: impl Fn(&Replica) -> bool) {
        let Self { groups, connectivity, .. } = self;
        groups.wake_if(now, |node| connectivity.heard(node), wakes);
    }

    /// Does something with one replica, if it is here. One that rests wakes.
    pub(super) fn one<T>(
        &mut self,
        now: Time,
        out: &mut Vec<Action>,
        group: GroupId,
        work: impl FnOnce(&mut Replica, &mut Turn<'_>) -> T,
    ) -> Option<T> {
        let (groups, connectivity, mut turn) = self.parts(now, out);
        let replica = groups.wake(now, group, |node| connectivity.heard(node))?;
        turn.now = replica.time(now);
        Some(work(replica, &mut turn))
    }
}
