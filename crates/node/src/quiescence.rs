//! A group in which nothing happens rests: no ticks, no timers, and so no cost.
//!
//! ```text
//!   leader    ..tick..tick..calm..calm--I rest                     wakes: a write
//!                            \  /  \  /    \                         \
//!   follower  ...............calm..calm.....rests                     wakes
//!             |---------------------|
//!              an election timeout without anything
//! ```
//!
//! A replica is *calm* when its log is chosen and applied to its end and nobody waits for anything. It says
//! so at its ticks. A leader that hears it of all who take part, at the same place of the same ballot, says that
//! it rests, and ticks no more; who hears that and is calm rests too. Anything that is wanted of
//! a replica wakes it, and so does the heartbeat of one that is awake: so they wake together.
//!
//! A leader that dies is missed as soon as ever. The nodes go on telling each other at every tick
//! that they are there; once one of them is silent, all groups wake in which it takes part. While a group
//! rests its clock stands still, and when it wakes only the leader's silence has passed: to its
//! protocol nothing has happened.

use alloc::vec::Vec;
use base::{Ballot, NodeId, Time};
use consensus::entry::Place;
use core::time::Duration;

/// After so long a replica wakes though nothing happened: for what time alone brings, old
/// history above all.
pub(crate) const QUIESCENCE_MAX: Duration = Duration::from_secs(60);

/// How lively a replica is, as it tells the others.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Activity {
    /// Something happens, or did a moment ago.
    Awake,
    /// Nothing does: it could rest.
    Idle,
    /// It leads, all are calm, and it rests.
    Quiescent,
}

/// Where a log stands: the ballot in force, and its last entry.
pub(crate) type IdlePosition = (Ballot, Place);

/// The rest of one replica, and its clock.
#[derive(Clone, Debug, Default)]
pub(crate) struct Quiescence {
    /// So long the group's clock stood still.
    slept: Duration,
    /// Since when it rests, by the node's clock.
    since: Option<Time>,
    /// Where nothing happens, and since when, by the group's clock.
    calm: Option<(IdlePosition, Time)>,
    /// Who else is calm, where, and when that was heard, by the group's clock.
    others: Vec<(NodeId, IdlePosition, Time)>,
    /// It is to rest when the turn ends.
    idle: bool,
}

impl Quiescence {
    /// What the group's clock says when the node's says `clock`.
    pub(crate) fn time(&self, clock: Time) -> Time {
        let clock = self.since.unwrap_or(clock);
        Time(clock.0.saturating_sub(u64::try_from(self.slept.as_nanos()).unwrap_or(u64::MAX)))
    }

    /// What the node's clock will say when the group's says `time`.
    pub(crate) fn clock(&self, time: Time) -> Time {
        time + self.slept
    }

    /// Notes where the log stands if nothing happens. Says whether that has been so for long.
    pub(crate) fn note(
        &mut self,
        now: Time,
        stand: Option<IdlePosition>,
        patience: Duration,
    ) -> bool {
        self.calm = match (self.calm, stand) {
            (Some((at, since)), Some(stand)) if at == stand => Some((stand, since)),
            (_, stand) => stand.map(|stand| (stand, now)),
        };
        self.calm.is_some_and(|(_, since)| since + patience <= now)
    }

    /// Another replica says how lively it is.
    pub(crate) fn on_activity(
        &mut self,
        now: Time,
        from: NodeId,
        activity: Activity,
        stand: IdlePosition,
    ) {
        self.others.retain(|(id, ..)| *id != from);
        if activity != Activity::Awake {
            self.others.push((from, stand, now));
        }
    }

    /// Whether another replica was calm at the same place a moment ago.
    pub(crate) fn has_heard(
        &self,
        now: Time,
        from: NodeId,
        stand: IdlePosition,
        lately: Duration,
    ) -> bool {
        self.others
            .iter()
            .any(|(id, at, heard)| (*id, *at) == (from, stand) && now.since(*heard) < lately)
    }

    /// It is to rest when the turn ends, if nothing comes between.
    pub(crate) const fn schedule(&mut self) {
        self.idle = true;
    }

    /// Whether it is to rest when the turn ends.
    pub(crate) const fn is_idle(&self) -> bool {
        self.idle
    }

    /// The turn ends. Says whether it rests from now on, by the node's clock.
    pub(crate) fn maybe_begin(&mut self, clock: Time, stand: Option<IdlePosition>) -> bool {
        let still = stand.is_some() && self.calm.map(|(at, _)| at) == stand;
        let rests = core::mem::take(&mut self.idle) && still;
        if rests {
            self.since = Some(clock);
        }
        rests
    }

    /// It is awake from now on. Of the time that it rested only the silence of the leader counts,
    /// which was `heard` last at this time.
    pub(crate) fn wake(&mut self, clock: Time, heard: Option<Time>) {
        let Some(since) = self.since.take() else { return };
        let silent = heard.map_or(Duration::ZERO, |heard| clock.since(heard.max(since)));
        let silent = base::mutant!(SilenceSleptThrough, silent, Duration::ZERO);
        self.slept += clock.since(since).saturating_sub(silent);
        (self.calm, self.idle) = (None, false);
        self.others.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Index;

    const SECOND: Duration = Duration::from_secs(1);

    fn at(seconds: u32) -> Time {
        Time::ZERO + SECOND * seconds
    }

    fn stand(index: u64) -> IdlePosition {
        let ballot = Ballot::new(1, NodeId(1));
        (ballot, Place { ballot, index: Index(index) })
    }

    /// One that rests since 5.
    fn resting() -> Quiescence {
        let mut rest = Quiescence::default();
        assert!(!rest.note(at(3), Some(stand(7)), SECOND));
        assert!(rest.note(at(4), Some(stand(7)), SECOND));
        rest.schedule();
        assert!(rest.maybe_begin(at(5), Some(stand(7))));
        rest
    }

    #[test]
    fn time_stands_still_but_for_the_silence_of_the_leader() {
        let mut rest = resting();
        assert_eq!(rest.time(at(60)), at(5));
        rest.wake(at(60), Some(at(58)));
        assert_eq!(rest.time(at(60)), at(7), "two seconds of silence");
        assert_eq!(rest.clock(at(7)), at(60));
        rest.wake(at(61), None);
        assert_eq!(rest.time(at(61)), at(8), "it was awake");
        let mut leads = resting();
        leads.wake(at(60), None);
        assert_eq!(leads.time(at(61)), at(6));
    }

    #[test]
    fn whatever_happens_begins_anew() {
        let mut rest = Quiescence::default();
        assert!(!rest.note(at(1), Some(stand(7)), SECOND));
        assert!(!rest.note(at(2), Some(stand(8)), SECOND), "one entry more");
        assert!(!rest.note(at(3), None, SECOND), "somebody waits");
        assert!(!rest.note(at(4), Some(stand(8)), SECOND));
        assert!(rest.note(at(5), Some(stand(8)), SECOND));
        rest.schedule();
        assert!(!rest.maybe_begin(at(5), Some(stand(9))), "a write came in the same turn");
        assert!(!rest.maybe_begin(at(5), Some(stand(8))), "that was to be then, not now");
    }

    #[test]
    fn others_are_calm_at_one_place_and_for_a_while() {
        let mut rest = Quiescence::default();
        let heard =
            |rest: &Quiescence, now, index| rest.has_heard(now, NodeId(2), stand(index), SECOND);
        rest.on_activity(at(1), NodeId(2), Activity::Idle, stand(7));
        assert!(heard(&rest, at(1), 7) && !heard(&rest, at(1), 8) && !heard(&rest, at(2), 7));
        rest.on_activity(at(2), NodeId(2), Activity::Awake, stand(7));
        assert!(!heard(&rest, at(2), 7));
    }
}
