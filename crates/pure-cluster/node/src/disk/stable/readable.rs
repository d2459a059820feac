//! Determines which entries in a damaged or quarantined log can be used to recover a group that has
//! lost its quorum.
//!
//! An ordinary [repair](crate#repairing-a-damaged-log) ignores the damaged log and copies
//! everything from the leader. Once the quorum is lost there is no leader, and the damaged logs may
//! hold the only copies of acknowledged writes.
//!
//! Such a log can be arbitrarily old, and can end in entries that a later leader overwrote.
//! Applying those entries to a newer checkpoint would produce a state that never existed.
//! `recover quorum` and `recover shards` therefore follow three rules:
//!
//! 1. A log is only a candidate if it provably continues from the checkpoint.
//! 2. A log is only used up to its first gap.
//! 3. The candidates are ranked as an election would rank them, and only the best one is used. Logs
//!    are never merged.
//!
//! For example, under Raft, with a checkpoint at index 5 and term 3:
//!
//! ```text
//! index   4  5  6  7  8  9
//! log A   2  2  2  2          rejected: conflicts with the checkpoint at index 5
//! log B   2  3  3  3  ?  3    usable up to index 7, where its last term is 3
//! log C      3  4             usable up to index 6, and chosen for its higher term
//! ```

use crate::disk::stable::{BadEntry, EntryFault, base_of};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::{Ballot, GroupId, Incarnation, Index, mutant};
use bytes::Bytes;
use consensus::entry::{Entry, EntryKind, Place};
use consensus::kind::ProtocolKind;
use consensus::zab::recover::read_vote;
use journal::history::GroupRecovered;
use journal::recover::fragments::LogFragment;

/// A readable part of one replica's log.
#[derive(Clone, Debug)]
pub struct ReadableLog {
    /// True if this part comes from a quarantined log.
    pub is_quarantined: bool,
    /// The incarnation of the replica that wrote it.
    pub incarnation: Incarnation,
    /// The committed index after which the log starts, or `None` if damage hides what came before
    /// its entries.
    start: Option<Index>,
    /// The entries, in ascending order. Under Multi-Paxos, there may be gaps.
    entries: Vec<Entry>,
    /// The ballot under which each entry was last accepted.
    accepted: Vec<Ballot>,
    /// The highest commit index recorded in the log.
    committed: Index,
    vote: Option<Bytes>,
}

/// The entries from a log that extend a checkpoint.
#[derive(Clone, Copy, Debug)]
pub struct Continuation<'a> {
    /// The consecutive entries that directly follow the checkpoint.
    pub entries: &'a [Entry],
    /// The index up to which the entries are known to be committed. It is at least the index of the
    /// checkpoint.
    pub committed: Index,
    /// The rank of this log in an election. The candidate with the highest rank has the most recent
    /// history.
    pub rank: Place,
}

impl ReadableLog {
    /// Returns the entries that continue from the committed state at `base`. Returns `None` if the
    /// log ends before `base`, starts after it, or belongs to a history that does not contain it.
    #[must_use]
    pub fn continuation(&self, protocol: ProtocolKind, base: Place) -> Option<Continuation<'_>> {
        let first = self.entries.partition_point(|it| it.index <= base.index);
        let (before, after) = self.entries.split_at(first);
        // Multi-Paxos decides each slot independently, so `usable_slots` checks them one by one
        // instead.
        let is_connected = protocol.has_gaps() || self.matches(base, before.last(), after.first());
        if !mutant!(LogNotMatchedToCheckpoint, is_connected, true) {
            return None;
        }
        let indexes = base.index.next().0..;
        let mut count = after.iter().zip(indexes).take_while(|(it, at)| it.index.0 == *at).count();
        if protocol.has_gaps() {
            let slots = self.entries.iter().zip(self.accepted.iter().copied()).skip(first);
            count = count.min(usable_slots(base, self.committed, slots));
        }
        let entries = after.get(..count)?;
        let rank = election_rank(protocol, base, entries, self.vote.as_ref());
        Some(Continuation {
            entries,
            committed: self.committed.clamp(base.index, rank.index),
            rank,
        })
    }

    /// Returns true if the log provably continues from `base`. This relies on the Log Matching
    /// property of Raft and Zab: logs that share an entry also share all earlier entries, and all
    /// entries with the same ballot come from one leader's log.
    fn matches(&self, base: Place, before: Option<&Entry>, after: Option<&Entry>) -> bool {
        if let Some(entry) = before.filter(|it| it.index == base.index) {
            return entry.ballot == base.ballot;
        }
        match after {
            Some(next) if next.index != base.index.next() => false,
            Some(next) if next.ballot == base.ballot || base.index == Index::ZERO => true,
            Some(next) => self.start == Some(base.index) && next.ballot > base.ballot,
            None => self.start == Some(base.index),
        }
    }

    /// Returns the index up to which this log proves that entries were committed, even if it does
    /// not contain all of them.
    #[must_use]
    pub const fn committed(&self) -> Index {
        self.committed
    }

    /// Returns all readable entries, including those after a gap.
    #[must_use]
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// Returns the memory that the entries use, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.entries.iter().map(|it| it.cost() as u64).sum()
    }

    /// Returns the index of the last entry, and the ballot under which that entry was accepted.
    #[must_use]
    pub fn last(&self) -> Option<Place> {
        Some(Place { ballot: *self.accepted.last()?, index: self.entries.last()?.index })
    }

    fn new(found: GroupRecovered, is_prefix: bool, is_quarantined: bool) -> Result<Self, BadEntry> {
        let base = base_of(&found);
        let start = is_prefix || found.base.is_some();
        let start = start.then(|| found.first().map_or(base, Index::prev));
        let mut log = Self {
            is_quarantined,
            incarnation: found.incarnation,
            start,
            entries: Vec::new(),
            accepted: Vec::new(),
            committed: found.committed.max(found.base.map_or(Index::ZERO, |(index, _)| index)),
            vote: found.vote.map(|(_, body)| body),
        };
        for (index, it) in found.entries {
            let kind = EntryKind::from_u8(it.entry_kind)
                .ok_or(BadEntry { index, why: EntryFault::UnknownKind })?;
            let log_time = it.log_time;
            log.entries.push(Entry { index, ballot: it.ballot, kind, log_time, body: it.body });
            log.accepted.push(it.accepted);
        }
        Ok(log)
    }

    /// Returns true if `later`, the next fragment of the same log, resumes exactly where this
    /// fragment ends. This is common, because all groups share the WAL and most damage does not
    /// affect a given group's entries.
    ///
    /// The destroyed records could also have overwritten entries in this fragment. That is ruled
    /// out for entries that are committed or come from the same leader as the next entry, because
    /// neither kind is ever overwritten.
    fn is_resumed_by(&self, later: &Self) -> bool {
        let Some((next, ballot)) = later.entries.first().zip(later.accepted.first()) else {
            return false;
        };
        let last = self.entries.last().map(|it| it.index).or(self.start);
        let is_unchanged = |(entry, accepted): (&Entry, &Ballot)| {
            accepted == ballot || entry.index <= self.committed && accepted < ballot
        };
        later.start.is_none()
            && (later.is_quarantined, later.incarnation) == (self.is_quarantined, self.incarnation)
            && last == Some(next.index.prev())
            && self.entries.iter().zip(&self.accepted).all(is_unchanged)
    }

    fn append(&mut self, later: Self) {
        self.entries.extend(later.entries);
        self.accepted.extend(later.accepted);
        self.committed = self.committed.max(later.committed);
        self.vote = later.vote.or(self.vote.take());
    }
}

/// Returns how many of the `slots` after `base` belong to the history of a single Multi-Paxos
/// proposer. Each slot is paired with the ballot under which it was last accepted. Beyond index
/// `committed`, an acceptor can hold a mix of slots from different proposers.
pub(crate) fn usable_slots<'a>(
    base: Place,
    committed: Index,
    slots: impl IntoIterator<Item = (&'a Entry, Ballot)>,
) -> usize {
    let mut leadership = base.ballot;
    let mut previous: Option<(&Entry, Ballot)> = None;
    let mut count = 0;
    for (entry, accepted) in slots {
        if entry.index > committed {
            // A later proposer did not learn about a stale slot, so that slot was never chosen
            // (docs/design/replication.md).
            let is_stale = mutant!(StaleSlotRecovered, accepted < leadership, false);
            // The proposer of this slot may have proposed a different entry for the previous slot.
            let is_detached = previous.is_some_and(|(it, it_accepted)| {
                it.index > committed && it_accepted < accepted && it.ballot != entry.ballot
            });
            if is_stale || is_detached {
                break;
            }
        }
        leadership = leadership.max(entry.place(leadership).ballot);
        previous = Some((entry, accepted));
        count += 1;
    }
    count
}

/// Computes the rank of a log as an election would. The log with the highest rank has the most
/// recent history. `entries` are the entries after `base`, and `vote` is the replica's last vote
/// record.
///
/// Raft and Multi-Paxos compare the latest ballot that wrote an entry, and then the length of the
/// log. Zab compares the epoch in which the log as a whole was accepted, even if that epoch has no
/// entries yet.
pub(crate) fn election_rank<'a>(
    protocol: ProtocolKind,
    base: Place,
    entries: impl IntoIterator<Item = &'a Entry>,
    vote: Option<&Bytes>,
) -> Place {
    let mut rank = base;
    for entry in entries {
        let ballot = rank.ballot.max(entry.place(rank.ballot).ballot);
        rank = Place { ballot, index: entry.index };
    }
    let accepted_epoch = match protocol {
        ProtocolKind::Zab => vote.and_then(|it| read_vote(it.clone()).ok()).map(|(_, epoch)| epoch),
        ProtocolKind::Raft | ProtocolKind::Paxos => None,
    };
    rank.ballot = rank.ballot.max(accepted_epoch.unwrap_or(Ballot::ZERO));
    mutant!(LongestLogRecovered, rank, Place { ballot: Ballot::ZERO, ..rank })
}

/// Splits the log fragments of a data directory by group.
///
/// # Errors
///
/// Fails if an entry was written by a newer version.
pub(crate) fn readable_logs(
    fragments: impl IntoIterator<Item = LogFragment>,
) -> Result<BTreeMap<GroupId, Vec<ReadableLog>>, (GroupId, BadEntry)> {
    let mut all: BTreeMap<GroupId, Vec<ReadableLog>> = BTreeMap::new();
    for LogFragment { is_quarantined, is_prefix, groups } in fragments {
        if !mutant!(RecordsAfterDamageIgnored, true, is_prefix) {
            continue;
        }
        for (group, found) in groups {
            let log = ReadableLog::new(found, is_prefix, is_quarantined);
            let log = log.map_err(|why| (group, why))?;
            let logs = all.entry(group).or_default();
            match logs.iter_mut().rfind(|earlier| earlier.is_resumed_by(&log)) {
                Some(earlier) => earlier.append(log),
                None => logs.push(log),
            }
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::NodeId;
    use consensus::protocol::Protocol;

    const fn ballot(round: u64) -> Ballot {
        Ballot::new(round, NodeId::ZERO)
    }

    const fn place(round: u64, index: u64) -> Place {
        Place { ballot: ballot(round), index: Index(index) }
    }

    /// Returns a fragment that follows damage. It starts at index `first`, and has one entry for
    /// each element of `rounds`.
    fn log(first: u64, rounds: &[u64]) -> ReadableLog {
        let entry = |(round, index): (&u64, u64)| Entry {
            index: Index(index),
            ballot: ballot(*round),
            kind: EntryKind::Command,
            log_time: 0,
            body: Bytes::new(),
        };
        ReadableLog {
            is_quarantined: true,
            incarnation: Incarnation(1),
            start: None,
            entries: rounds.iter().zip(first..).map(entry).collect(),
            accepted: rounds.iter().copied().map(ballot).collect(),
            committed: Index::ZERO,
            vote: None,
        }
    }

    fn usable(log: &ReadableLog, protocol: ProtocolKind, base: Place) -> usize {
        log.continuation(protocol, base).map_or(0, |it| it.entries.len())
    }

    #[test]
    fn a_log_is_used_only_if_it_continues_the_checkpoint() {
        for protocol in ProtocolKind::ALL.iter().copied() {
            let checkpoint = place(3, 5);
            assert_eq!(usable(&log(4, &[2, 3, 3, 3]), protocol, checkpoint), 2);
            assert_eq!(usable(&log(6, &[3, 3]), protocol, checkpoint), 2);
            assert_eq!(usable(&log(1, &[2, 2, 2]), protocol, checkpoint), 0, "ends too early");
            assert_eq!(usable(&log(7, &[3, 3]), protocol, checkpoint), 0, "starts too late");
            assert_eq!(usable(&log(4, &[2, 2, 2, 2]), protocol, checkpoint), 0, "was overwritten");
        }
    }

    #[test]
    fn a_paxos_window_ends_where_it_mixes_unconfirmed_slots_of_two_proposers() {
        let paxos = ProtocolKind::Paxos;
        let mut mixed = log(1, &[2, 2, 3, 3]);
        assert_eq!(usable(&mixed, paxos, place(0, 0)), 2);
        mixed.committed = Index(2);
        assert_eq!(usable(&mixed, paxos, place(0, 0)), 4);
        assert_eq!(usable(&log(1, &[3, 3, 2]), paxos, place(0, 0)), 2);
    }

    #[test]
    fn a_partly_reaccepted_paxos_log_ranks_below_a_longer_one() {
        let mut short = log(1, &[2]);
        short.accepted = Vec::from([ballot(3)]);
        let rank =
            |log: &ReadableLog| log.continuation(ProtocolKind::Paxos, place(0, 0)).unwrap().rank;
        assert!(rank(&short) < rank(&log(1, &[2, 2])));
    }

    #[test]
    fn a_zab_log_that_was_accepted_in_a_later_epoch_outranks_a_longer_one() {
        let zab = ProtocolKind::Zab;
        let (_, accepted_in_epoch_1) = Protocol::bootstrap(zab);
        let short = ReadableLog { vote: Some(accepted_in_epoch_1), ..log(1, &[0]) };
        let rank = |log: &ReadableLog| log.continuation(zab, place(0, 0)).unwrap().rank;
        assert!(rank(&short) > rank(&log(1, &[0, 0])));
    }

    #[test]
    fn a_log_resumes_after_damage_only_if_no_entry_can_be_missing_or_replaced() {
        let mut earlier = log(1, &[2, 2]);
        assert!(earlier.is_resumed_by(&log(3, &[2])));
        assert!(!earlier.is_resumed_by(&log(4, &[2])));
        assert!(!earlier.is_resumed_by(&log(3, &[3])));
        assert!(!earlier.is_resumed_by(&ReadableLog { is_quarantined: false, ..log(3, &[2]) }));
        earlier.committed = Index(2);
        assert!(earlier.is_resumed_by(&log(3, &[3])));
    }
}
