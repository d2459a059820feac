//! Tracks the catch-up rounds of an online rebuild, and decides when to pause writes.
//!
//! Each round copies what changed during the previous one. If the copy is faster than the writers,
//! the rounds get shorter until only a few items are left. Writes are paused for the final round
//! only, so the pause depends on the write rate and not on the size of the keyspace. The safety
//! argument is in `model::machine::catch_up`.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::{GroupId, Time};
use core::time::Duration;
use metadata::rebuild::CancelReason;
use model::machine::rebuild::FINAL_ROUND;
use model::transfer::{TransferCursor, TransferPage};

/// The number of old shards that are read concurrently.
const CONCURRENT_READS_MAX: usize = 16;
/// The number of rounds that may fail to shrink before the copy is considered as close to the
/// writers as it will get.
const SETBACKS_MAX: u32 = 5;
/// The pause covers the changes of up to two rounds, followed by the switch. It is therefore
/// expected to last up to this many times as long as the last round.
const PAUSE_IN_ROUNDS: u32 = 3;
/// The backlog normally holds two rounds of changes. More than this many is a surge.
const SURGE_IN_ROUNDS: u64 = 4;
/// A backlog of this many items is cheap to copy, however small the last round was.
const SMALL_BACKLOG: u64 = 1000;

/// What the coordinator does after a round.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum AfterRound {
    Continue,
    Pause,
    GiveUp(CancelReason),
}

/// The progress of the current round, and the trend of the earlier ones.
#[derive(Debug)]
pub(super) struct CatchUpRounds {
    /// The current round. 0 is the bulk copy, which [`super::copy::CopyCursor`] tracks.
    pub(super) round: u64,
    began_at: Time,
    /// The position of the next page, for each old shard that has pages left.
    unread: BTreeMap<GroupId, TransferCursor>,
    /// The pages that have been read but not written, each with its size in bytes.
    unwritten: Vec<(TransferPage, u64)>,
    /// The number of items that each shard was tracking when it was last read in this round.
    backlog: BTreeMap<GroupId, u64>,
    is_backlog_reported: bool,
    /// Whether any shard needed more than one page in this round.
    has_more_pages: bool,
    items: u64,
    bytes: u64,
    previous_bytes: u64,
    setbacks: u32,
}

impl CatchUpRounds {
    /// Starts or resumes at `round`. All earlier rounds must be complete.
    pub(super) const fn new(round: u64) -> Self {
        Self {
            round,
            began_at: Time::ZERO,
            unread: BTreeMap::new(),
            unwritten: Vec::new(),
            backlog: BTreeMap::new(),
            is_backlog_reported: true,
            items: 0,
            has_more_pages: false,
            bytes: 0,
            previous_bytes: u64::MAX,
            setbacks: 0,
        }
    }

    /// Starts copying the changes of `shards` as the given round.
    pub(super) fn begin(&mut self, round: u64, shards: impl Iterator<Item = GroupId>, now: Time) {
        base::invariant!(I246, self.unread.is_empty() && self.unwritten.is_empty());
        self.round = round;
        self.began_at = now;
        self.unread = shards.map(|it| (it, TransferCursor::default())).collect();
        self.backlog.clear();
        self.is_backlog_reported = round == FINAL_ROUND;
        self.items = 0;
        self.has_more_pages = false;
        self.bytes = 0;
    }

    /// Returns the shard and position of each page to read next.
    pub(super) fn next_reads(&self) -> Vec<(GroupId, TransferCursor)> {
        self.unread
            .iter()
            .take(CONCURRENT_READS_MAX)
            .map(|(it, from)| (*it, from.clone()))
            .collect()
    }

    /// Records a page that has been read. Small pages are merged up to `bytes_max`, because every
    /// page that is written costs a log entry in each new shard.
    pub(super) fn on_page(
        &mut self,
        shard: GroupId,
        mut page: TransferPage,
        backlog: u64,
        bytes_max: u64,
    ) {
        match page.next.take() {
            Some(next) => {
                self.has_more_pages = true;
                self.unread.insert(shard, next);
            }
            None => drop(self.unread.remove(&shard)),
        }
        self.backlog.insert(shard, backlog);
        self.items += page.items.len() as u64;
        let bytes = page.items.iter().map(|it| it.bytes()).sum::<u64>();
        self.bytes += bytes;
        match self.unwritten.last_mut() {
            _ if page.items.is_empty() => {}
            Some((merged, merged_bytes)) if *merged_bytes + bytes <= bytes_max => {
                merged.revision = merged.revision.max(page.revision);
                merged.log_time = merged.log_time.max(page.log_time);
                merged.items.append(&mut page.items);
                *merged_bytes += bytes;
            }
            _ => self.unwritten.push((page, bytes)),
        }
    }

    /// Returns the pages to write.
    pub(super) fn take_pages(&mut self) -> Vec<TransferPage> {
        self.unwritten.drain(..).map(|(page, _)| page).collect()
    }

    /// Returns the total backlog once per round, after each of the `shards` has reported its own.
    pub(super) fn take_backlog(&mut self, shards: usize) -> Option<u64> {
        if self.is_backlog_reported || self.backlog.len() < shards {
            return None;
        }
        self.is_backlog_reported = true;
        Some(self.backlog.values().sum())
    }

    /// Ends a round whose pages have all been written. Writes may only be paused if the pause is
    /// expected to fit in `budget`.
    pub(super) fn end(&mut self, now: Time, budget: Duration) -> AfterRound {
        let has_shrunk = self.bytes < core::mem::replace(&mut self.previous_bytes, self.bytes);
        self.setbacks += u32::from(!has_shrunk);
        // One request can change many keys, in which case this round says nothing about the next.
        // Allow more rounds to absorb that.
        let backlog: u64 = self.backlog.values().sum();
        let has_surged = backlog > SMALL_BACKLOG.max(self.items * SURGE_IN_ROUNDS);
        let has_converged = self.setbacks >= SETBACKS_MAX * if has_surged { 2 } else { 1 };
        let fits = !has_surged && now.since(self.began_at) * PAUSE_IN_ROUNDS <= budget;
        if fits && (has_converged || !self.has_more_pages) {
            AfterRound::Pause
        } else if has_converged && (has_surged || self.has_more_pages) {
            AfterRound::GiveUp(CancelReason::FellBehind)
        } else if has_converged {
            // There is little to copy, so the members or their links must be slow.
            AfterRound::GiveUp(CancelReason::PauseTooLong)
        } else {
            AfterRound::Continue
        }
    }
}

#[cfg(test)]
mod tests {
    use super::AfterRound::{Continue, GiveUp, Pause};
    use super::*;
    use base::Revision;
    use model::transfer::{ItemHome, TransferItem};

    const BUDGET: Duration = Duration::from_millis(300);

    fn page(revision: u64, is_last: bool) -> TransferPage {
        TransferPage {
            revision: Revision(revision),
            log_time: revision,
            items: Vec::from([TransferItem::of(ItemHome::Session(1), &0u64)]),
            next: (!is_last).then(TransferCursor::default),
        }
    }

    /// Runs rounds with the given number of pages, at `page_ms` per page, and returns the decisions.
    fn decisions(rounds: &[u64], page_ms: u64) -> Vec<AfterRound> {
        let mut state = CatchUpRounds::new(0);
        let mut decisions = Vec::new();
        for pages in rounds.iter().copied() {
            state.begin(state.round + 1, [GroupId(2)].into_iter(), Time::ZERO);
            for number in 1..=pages {
                state.on_page(GroupId(2), page(1, number == pages), 0, 0);
                assert_eq!(state.take_pages().len(), 1);
            }
            decisions.push(state.end(Time::ZERO + Duration::from_millis(pages * page_ms), BUDGET));
        }
        decisions
    }

    #[test]
    fn writes_are_paused_once_a_round_fits_in_one_page() {
        assert_eq!(decisions(&[90, 9, 2, 1], 10), [Continue, Continue, Continue, Pause]);
    }

    #[test]
    fn rounds_that_stop_shrinking_lead_to_a_pause_only_if_it_fits_the_budget() {
        let cases = [
            (10, 10, Pause),
            (11, 10, GiveUp(CancelReason::FellBehind)),
            (1, 101, GiveUp(CancelReason::PauseTooLong)),
        ];
        for (pages, page_ms, last) in cases {
            let expected = [Continue, Continue, Continue, Continue, Continue, last];
            assert_eq!(decisions(&[pages; 6], page_ms), expected);
        }
    }

    #[test]
    fn writes_are_not_paused_right_after_a_large_deletion() {
        let mut state = CatchUpRounds::new(0);
        state.begin(1, [GroupId(2)].into_iter(), Time::ZERO);
        state.on_page(GroupId(2), page(1, true), 100_000, 0);
        assert_eq!(state.end(Time::ZERO, BUDGET), Continue);
    }

    #[test]
    fn a_merged_page_is_at_least_as_new_as_all_of_its_items() {
        let mut state = CatchUpRounds::new(0);
        state.begin(1, (2..5).map(GroupId), Time::ZERO);
        let bytes_max = 2 * page(0, true).items[0].bytes();
        for (group, revision) in [(2, 9), (3, 4), (4, 7)] {
            assert_eq!(state.take_backlog(3), None);
            state.on_page(GroupId(group), page(revision, true), 10, bytes_max);
        }
        let pages = state.take_pages();
        let shape: Vec<_> =
            pages.iter().map(|it| (it.revision.0, it.log_time, it.items.len())).collect();
        assert_eq!(shape, [(9, 9, 2), (7, 7, 1)]);
        assert_eq!([state.take_backlog(3), state.take_backlog(3)], [Some(30), None]);
    }
}
