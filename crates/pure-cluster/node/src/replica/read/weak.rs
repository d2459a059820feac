//! Handles reads that accept a weak consistency level, or that limit how long they wait for a
//! level. See docs/reference/guarantees.md.
//!
//! A replica verifies each level using only local information:
//!
//! | Level | Met when the replica has applied |
//! |---|---|
//! | linearizable | the index of a round that started after the read arrived |
//! | session | the index in the session token |
//! | bounded | the index of a round that started within the staleness bound before the read arrived |
//!
//! A read lists its acceptable levels in order of preference, and waits for one at a time. It is
//! served as soon as the current level or an earlier one is met.

use super::pending::{Reads, Round};
use crate::request::StateQuery;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::consistency::{Choice, Consistency, Freshness, Level};
use base::{Index, RequestId, Time, mutant};
use core::time::Duration;

/// The percentage by which a node's clock may run slow. Staleness estimates are increased to
/// compensate.
const CLOCK_DRIFT_PERCENT: u128 = 10;

/// The number of rounds that bounded reads trigger within their staleness bound. They also trigger
/// at least one round per [`REFRESH_INTERVAL_MAX`].
const REFRESHES_PER_BOUND: u32 = 4;
const REFRESH_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// The state that a replica records when a read arrives.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadStart {
    /// The arrival time, in node time.
    arrived: Time,
    /// The number of the first round that starts after the read arrived.
    round: u64,
    /// The highest index that the client's session has observed, or `None` if unknown.
    floor: Option<Index>,
    /// The highest index that the client's node has served to any client. No consistency level may
    /// return an older state.
    shown: Index,
}

/// The parts of a replica's progress that determine which consistency levels it can meet.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Progress {
    /// The applied index, or `None` while the state is unloaded.
    pub(super) applied: Option<Index>,
    pub(super) confirmed: Option<Round>,
    /// True if the state is at least as new as any state that this replica served before the node
    /// restarted.
    pub(super) is_monotonic: bool,
}

/// A read that is waiting for one of its consistency levels to be met.
#[derive(Debug)]
pub(crate) struct WeakRead {
    pub(super) query: StateQuery,
    consistency: Consistency,
    pub(super) start: ReadStart,
    /// The number of levels that the read has stopped waiting for.
    given_up: usize,
    /// The group time at which to stop waiting for the current level. `end` is the deadline for all
    /// levels.
    until: Time,
    end: Time,
}

/// The admitted weak reads of one group that are waiting for their consistency level.
#[derive(Debug, Default)]
pub(super) struct WeakReads {
    waiting: BTreeMap<RequestId, WeakRead>,
    /// The waiting reads, ordered by their `until` time.
    timers: BTreeSet<(Time, RequestId)>,
    /// The progress at the last check. No waiting read can be served until it changes.
    checked: Progress,
}

/// Returns true if a read should start a round in the background, so that later reads find a
/// recently confirmed state. Only bounded reads do this, so that other weak reads do not wake a
/// quiescent group.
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
    /// Returns the freshness that the state guarantees for this read, or `None` if the state must
    /// not be served.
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

    /// Returns true if the read's session token claims an index that was not yet committed when the
    /// read arrived.
    pub(super) fn contradicts(self, start: ReadStart) -> bool {
        self.confirmed.is_some_and(|round| round.number >= start.round)
            && self.applied < start.floor
    }
}

/// Returns an upper bound on the real time that passes while a node's clock advances by `span`, in
/// milliseconds.
fn real_ms(span: Duration) -> Option<u32> {
    u32::try_from((span.as_nanos() * 100).div_ceil((100 - CLOCK_DRIFT_PERCENT) * 1_000_000)).ok()
}

impl WeakRead {
    /// Creates a read whose caller will wait for `left`. The read times out slightly earlier, so
    /// that the fallback result or the error still reaches the caller.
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

    /// Returns the level that the read is waiting for, or `None` if no levels remain.
    pub(super) fn choice(&self) -> Option<Choice> {
        self.consistency.choices().get(self.given_up).copied()
    }

    /// Returns the freshness at which the read can be served now, or `None` if it must keep
    /// waiting.
    pub(super) fn served_at(&self, progress: Progress) -> Option<Freshness> {
        let mut tried = self.consistency.choices().iter().take(self.given_up + 1);
        progress.freshness(self.start).filter(|it| tried.any(|choice| it.meets(choice.level)))
    }

    /// Returns true if the read should wait for its current level. The level is skipped if there is
    /// a fallback and waiting is unlikely to help. `round` is the expected duration of a round, or
    /// `None` if there is no leader.
    pub(super) fn should_wait(&self, round: Option<Duration>) -> bool {
        let is_last = self.given_up + 1 == self.consistency.choices().len();
        let may_succeed = |(choice, round): (Choice, Duration)| {
            // A session read waits for entries that are already being replicated, so the duration
            // of a round is irrelevant.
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
    /// Holds a read until its current level is met or its time limit passes.
    pub(super) fn wait(&mut self, group_time: Time, id: RequestId, mut read: WeakRead) {
        base::sometimes!(WeakReadWaited);
        let limit = read.choice().and_then(Choice::limit);
        read.until = limit.map_or(read.end, |limit| read.end.min(group_time + limit));
        self.timers.insert((read.until, id));
        self.waiting.insert(id, read);
    }

    /// Removes and returns the reads that can now be served.
    pub(super) fn take_ready(&mut self, progress: Progress) -> Vec<(RequestId, WeakRead)> {
        if core::mem::replace(&mut self.checked, progress) == progress {
            return Vec::new();
        }
        let ready = self.waiting.iter().filter(|(_, read)| read.served_at(progress).is_some());
        let ready: Vec<RequestId> = ready.map(|(id, _)| *id).collect();
        ready.into_iter().filter_map(|id| Some((id, self.take(id)?))).collect()
    }

    /// Removes and returns a read whose time limit for its current level has passed.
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
