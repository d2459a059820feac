//! Detects replicas that have committed different entries at the same index.
//!
//! Consensus makes this impossible, unless a node's disk was rolled back and the node voted before
//! the rollback was noticed. See docs/design/repair.md.
//!
//! A *timeline* lists the leaderships whose entries a replica has applied, similar to the timeline
//! history in `PostgreSQL` or the leader epochs in Kafka. Two logs can only diverge at the start of
//! a leadership, so it is enough to compare those few points:
//!
//! ```text
//! index        1  2  3  4  5    timeline (first index, term)
//! replica A    1  1  1  1       (1, 1)
//! replica B    1  1  2  2  2    (1, 1) (3, 2)
//! ```
//!
//! Here, B's second leadership starts at index 3, where A has applied an entry from term 1. The
//! logs therefore conflict at index 3.

use alloc::vec::Vec;
use base::checksum::crc32c;
use base::codec::{Codec, CodecError, Reader, Writer};
use base::{Ballot, Index};
use consensus::entry::{Entry, Place};

/// The maximum number of leaderships in a timeline.
const RUNS_MAX: usize = 16;

/// A run of consecutive log positions with the same ballot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Run {
    first: Index,
    ballot: Ballot,
    /// A checksum of the first entry, or `None` if the run was restored from a checkpoint. It
    /// distinguishes two leaderships with the same ballot, which can occur if the leader forgot the
    /// first one.
    digest: Option<u32>,
}

/// The most recent leaderships in the applied part of a log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Timeline {
    /// The runs, in ascending order of `first`. There is always at least one.
    runs: Vec<Run>,
    /// The last applied index.
    end: Index,
    /// True if no later position can have a lower ballot than the last run. Multi-Paxos only
    /// guarantees this once that ballot has committed an entry of its own.
    pub(crate) is_ordered: bool,
}

impl Timeline {
    /// Returns the timeline for a state that was restored at `place`.
    pub(crate) fn starting_at(place: Place) -> Self {
        let run = Run { first: place.index, ballot: place.ballot, digest: None };
        Self { runs: Vec::from([run]), end: place.index, is_ordered: false }
    }

    /// Appends the next applied entry. `ballot` is the ballot of its position.
    pub(crate) fn push(&mut self, entry: &Entry, ballot: Ballot) {
        self.end = entry.index;
        if self.runs.last().is_some_and(|run| run.ballot == ballot) {
            return;
        }
        if self.runs.len() == RUNS_MAX {
            self.runs.remove(0);
        }
        let digest = crc32c(&entry.body) ^ crc32c(&entry.log_time.to_le_bytes());
        self.runs.push(Run { first: entry.index, ballot, digest: Some(digest) });
    }

    /// Returns the lowest index at which the two logs are known to differ, if any.
    pub(crate) fn contradiction(&self, other: &Self) -> Option<Index> {
        [self.first_foreign_run(other), other.first_foreign_run(self)].into_iter().flatten().min()
    }

    /// Returns the first index of the first run that cannot be part of the other log.
    fn first_foreign_run(&self, other: &Self) -> Option<Index> {
        let differs = |run: &&Run| {
            other.run_at(run.first).is_some_and(|it| {
                let digests = run.digest.zip(it.digest).filter(|_| run.first == it.first);
                run.ballot != it.ballot || digests.is_some_and(|(one, other)| one != other)
            })
        };
        // The logs also conflict if the other one reached this index under an earlier leader. This
        // check works even if the timelines do not overlap.
        let is_overtaken = |run: &&Run| {
            let is_earlier = other.runs.last().is_some_and(|it| it.ballot < run.ballot);
            self.is_ordered && run.first <= other.end && is_earlier
        };
        let run = self.runs.iter().find(differs).or_else(|| self.runs.last().filter(is_overtaken));
        run.map(|run| run.first)
    }

    fn run_at(&self, index: Index) -> Option<&Run> {
        self.runs.iter().rev().find(|run| run.first <= index).filter(|_| index <= self.end)
    }
}

impl Codec for Timeline {
    fn put(&self, frame: &mut Vec<u8>) {
        frame.put_varint(self.end.0);
        frame.put_u8(u8::from(self.is_ordered));
        for Run { first, ballot, digest } in &self.runs {
            frame.put_varint(first.0);
            ballot.put(frame);
            frame.put_varint(digest.map_or(0, |digest| u64::from(digest) + 1));
        }
    }

    /// Decodes a timeline from the rest of the message.
    fn take(body: &mut Reader) -> Result<Self, CodecError> {
        let end = Index(body.varint()?);
        let is_ordered = body.u8()? != 0;
        let mut runs = Vec::new();
        while runs.is_empty() || body.left() > 0 && runs.len() < RUNS_MAX {
            let first = Index(body.varint()?);
            let ballot = Ballot::take(body)?;
            let digest = body.varint()?.checked_sub(1).and_then(|it| u32::try_from(it).ok());
            runs.push(Run { first, ballot, digest });
        }
        Ok(Self { runs, end, is_ordered })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::NodeId;
    use consensus::entry::EntryKind;

    /// Builds the timeline of a log that was restored from a checkpoint at index `from`. Each
    /// character in `log` is one entry, and `a` and `A` are two leaderships with the same ballot.
    fn of(log: &str, from: usize) -> Timeline {
        let ballot = |letter: u8| Ballot::new(letter.to_ascii_lowercase().into(), NodeId(1));
        let base = from.checked_sub(1).map_or(Ballot::ZERO, |at| ballot(log.as_bytes()[at]));
        let mut timeline = Timeline::starting_at(Place { ballot: base, index: Index(from as u64) });
        for (index, letter) in (1..).map(Index).zip(log.bytes()).skip(from) {
            let ballot = ballot(letter);
            let body = Vec::from([letter]).into();
            timeline
                .push(&Entry { index, ballot, kind: EntryKind::Open, log_time: 0, body }, ballot);
        }
        Timeline { is_ordered: true, ..timeline }
    }

    #[test]
    fn parts_of_one_log_never_contradict_each_other() {
        let log = "aabbbcdefghijklmnopqrsstt";
        let parts =
            (0..=log.len()).flat_map(|end| (0..=end).map(move |from| of(&log[..end], from)));
        let parts: Vec<Timeline> = parts.collect();
        for one in &parts {
            assert!(parts.iter().all(|other| one.contradiction(other).is_none()), "{one:?}");
            let mut bytes = Vec::new();
            one.put(&mut bytes);
            assert_eq!(Timeline::take(&mut Reader::new(bytes.into())).as_ref(), Ok(one));
        }
    }

    #[test]
    fn diverged_logs_contradict_each_other_at_the_first_known_difference() {
        for (one, other, index) in [
            (of("aaaa", 0), of("aab", 0), 3),
            (of("aaaa", 0), of("aabbbbcc", 0), 3),
            (of("aaaa", 0), of("aabbbbcc", 4), 4),
            (of("aaaaaa", 6), of("aab", 0), 3),
            (of("aacc", 0), of("aabbbbbb", 7), 3),
            (of("aabbb", 0), of("aaB", 0), 3),
        ] {
            assert_eq!(one.contradiction(&other), Some(Index(index)), "{one:?} {other:?}");
            assert_eq!(other.contradiction(&one), Some(Index(index)), "{one:?} {other:?}");
        }
    }
}
