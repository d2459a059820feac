//! Reads that accept a weak consistency level, or that limit how long they wait for one (docs/reference/consistency.md).
//!
//! A replica proves each level from what it knows locally:
//!
//! | level | proof |
//! |---|---|
//! | linearizable | it has applied the index of a round that began after the read arrived |
//! | session | it has applied the index that the session's token names |
//! | bounded | it has applied the index of a round that began less than the bound before the read arrived |
//!
//! A read waits for one level of its list at a time, and is served as soon as that one or an earlier one is proven.

use super::pending::{Reads, Round};
use crate::request::StateQuery;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::consistency::{Choice, Consistency, Freshness, Level};
use base::{Index, RequestId, Time, mutant};
use core::time::Duration;

/// A node's clock may run this many percent slower than real time. Ages are stretched to allow for that.
const CLOCK_DRIFT_PERCENT: u128 = 10;

/// Reads with a bound renew the confirmation this many times within it, and at least once in [`REFRESH_INTERVAL_MAX`].
const REFRESHES_PER_BOUND: u32 = 4;
const REFRESH_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// What a replica notes when a read arrives.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadStart {
    /// By the node's clock.
    arrived: Time,
    /// The number of the first round that begins later.
    round: u64,
    /// The index that its session has seen; `None` if that is unknown.
    floor: Option<Index>,
    /// The index that the node of its client has shown to any client. No level may go back before it.
    shown: Index,
}

/// How far a replica has come, as far as its reads depend on it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Progress {
    /// `None` while the state is not loaded.
    pub(super) applied: Option<Index>,
    pub(super) confirmed: Option<Round>,
    /// The state is no older than one that this replica has served before the node restarted.
    pub(super) is_monotonic: bool,
}

/// A read that waits for one of its levels.
#[derive(Debug)]
pub(crate) struct WeakRead {
    pub(super) query: StateQuery,
    consistency: Consistency,
    pub(super) start: ReadStart,
    /// How many levels it has given up.
    given_up: usize,
    /// When it gives up the current level and when all of them, by the group's clock.
    until: Time,
    end: Time,
}

/// The waiting reads of one group. Each is an admitted request.
#[derive(Debug, Default)]
pub(super) struct WeakReads {
    waiting: BTreeMap<RequestId, WeakRead>,
    /// The `until` of each.
    timers: BTreeSet<(Time, RequestId)>,
    /// No read is ready at this progress.
    checked: Progress,
}

/// Whether a read with these levels should begin a round, so that later ones find the state confirmed. Only reads
/// with a bound do: a group that nobody reads in this way stays quiescent.
pub(crate) fn is_refresh_due(reads: &Reads, now: Time, consistency: Consistency) -> bool {
    let is_due = |ms: u32| {
        let interval = Duration::from_millis(ms.into()) / REFRESHES_PER_BOUND;
        now.since(reads.last().requested) >= interval.min(REFRESH_INTERVAL_MAX)
    };
    consistency.choices().iter().any(|it| matches!(it.level, Level::Bounded { ms } if is_due(ms)))
}

impl ReadStart {
    pub(crate) const fn new(reads: &Reads, arrived: Time, floor: Option<Index>) -> Self {
        Self { arrived, round: reads.last().number + 1, floor, shown: Index::ZERO }
    }

    pub(crate) const fn after(self, shown: Index) -> Self {
        Self { shown, ..self }
    }
}

impl Progress {
    /// What the state is known to have for this read; `None` if it must not be shown.
    pub(crate) fn freshness(self, start: ReadStart) -> Option<Freshness> {
        let applied = self.applied?;
        let first = mutant!(EarlierReadIndexCounts, start.round, start.round - 1);
        if self.confirmed.is_some_and(|round| round.number >= first) {
            return Some(Freshness::LINEARIZABLE);
        }
        let session =
            mutant!(SessionPositionIgnored, start.floor.is_some_and(|it| it <= applied), true);
        let age_ms = self.confirmed.and_then(|round| real_ms(start.arrived.since(round.requested)));
        let is_monotonic = self.is_monotonic && start.shown <= applied;
        is_monotonic.then_some(Freshness { linearizable: false, session, age_ms })
    }

    /// Whether the read's session claims to have seen more than was committed when the read arrived.
    pub(super) fn contradicts(self, start: ReadStart) -> bool {
        self.confirmed.is_some_and(|round| round.number >= start.round)
            && self.applied < start.floor
    }
}

/// The most real milliseconds that can pass while a node's clock advances by `span`.
fn real_ms(span: Duration) -> Option<u32> {
    u32::try_from((span.as_nanos() * 100).div_ceil((100 - CLOCK_DRIFT_PERCENT) * 1_000_000)).ok()
}

impl WeakRead {
    /// The caller waits for `left`. The read ends a little earlier, so that a fallback or the error still reaches it.
    pub(crate) fn new(
        query: StateQuery,
        consistency: Consistency,
        start: ReadStart,
        group_time: Time,
        left: Duration,
    ) -> Self {
        let end = group_time + left * 9 / 10;
        Self { query, consistency, start, given_up: 0, until: end, end }
    }

    /// The level that it waits for; `None` once it has given up all.
    pub(super) fn choice(&self) -> Option<Choice> {
        self.consistency.choices().get(self.given_up).copied()
    }

    /// The freshness with which it can be served now, if it can.
    pub(super) fn served_at(&self, progress: Progress) -> Option<Freshness> {
        let mut tried = self.consistency.choices().iter().take(self.given_up + 1);
        progress.freshness(self.start).filter(|it| tried.any(|choice| it.meets(choice.level)))
    }

    /// Whether to wait for the current level. It is skipped if there is a fallback and the wait is unlikely to help.
    /// `round` is how long a round is expected to take; `None` without a leader.
    pub(super) fn should_wait(&self, round: Option<Duration>) -> bool {
        let is_last = self.given_up + 1 == self.consistency.choices().len();
        let may_succeed = |(choice, round): (Choice, Duration)| {
            // The entries that a session needs are on their way, whatever a round takes.
            choice.level == Level::Session && self.start.floor.is_some()
                || choice.limit().is_none_or(|limit| round <= limit)
        };
        is_last || self.choice().zip(round).is_some_and(may_succeed)
    }

    pub(super) fn give_up_level(&mut self) {
        base::sometimes!(LevelGivenUp);
        self.given_up += 1;
    }
}

impl WeakReads {
    /// Keeps a read until its current level is met or its limit has passed.
    pub(super) fn wait(&mut self, group_time: Time, id: RequestId, mut read: WeakRead) {
        base::sometimes!(WeakReadWaited);
        let limit = read.choice().and_then(Choice::limit);
        read.until = limit.map_or(read.end, |limit| read.end.min(group_time + limit));
        self.timers.insert((read.until, id));
        self.waiting.insert(id, read);
    }

    /// Takes the reads that can be served.
    pub(super) fn take_ready(&mut self, progress: Progress) -> Vec<(RequestId, WeakRead)> {
        if core::mem::replace(&mut self.checked, progress) == progress {
            return Vec::new();
        }
        let ready = self.waiting.iter().filter(|(_, read)| read.served_at(progress).is_some());
        let ready: Vec<RequestId> = ready.map(|(id, _)| *id).collect();
        ready.into_iter().filter_map(|id| Some((id, self.take(id)?))).collect()
    }

    /// Takes a read whose current limit has passed.
    pub(super) fn take_late(&mut self, group_time: Time) -> Option<(RequestId, WeakRead)> {
        let (_, id) = *self.timers.first().filter(|(until, _)| *until <= group_time)?;
        Some((id, self.take(id)?))
    }

    pub(super) fn take(&mut self, id: RequestId) -> Option<WeakRead> {
        self.waiting.remove(&id).inspect(|read| _ = self.timers.remove(&(read.until, id)))
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.timers.first().map(|(until, _)| *until)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_age_allows_for_a_slow_clock_and_is_rounded_up() {
        assert_eq!(real_ms(Duration::ZERO), Some(0));
        assert_eq!(real_ms(Duration::from_nanos(1)), Some(1));
        assert_eq!(real_ms(Duration::from_millis(900)), Some(1000));
        assert_eq!(real_ms(Duration::from_secs(60 * 86_400)), None);
    }
}
