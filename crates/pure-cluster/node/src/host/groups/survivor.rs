//! Selects the log that a local replica contributes when recovering a shard that has lost its
//! quorum.
//!
//! A node with a damaged log quarantines it and restarts from its checkpoints. If the shard has no
//! quorum, there is no leader to resend the newer entries, and the quarantined log may hold the
//! only copy of them.

use crate::disk::stable::readable::{election_rank, usable_slots};
use crate::host::groups::Groups;
use crate::replica::Replica;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::Index;
use consensus::contract::Write;
use consensus::entry::{Entry, Place};
use model::machine::entry::is_conclusion;
use model::machine::rebuild::ShardPhase;

/// The entries that a recovery would apply to the state of a replica.
#[derive(Debug)]
pub(crate) struct SurvivingLog<'a> {
    /// The consecutive entries that directly follow the applied state.
    pub(crate) entries: Vec<&'a Entry>,
    /// The index up to which the entries are known to be committed.
    pub(crate) committed: Index,
    /// See [`election_rank`].
    pub(crate) rank: Place,
    /// True if the entries come from a quarantined log.
    pub(crate) is_quarantined: bool,
}

impl<'a> SurvivingLog<'a> {
    /// Selects the most up-to-date log among the replica's live and quarantined logs. Returns
    /// `None` if the replica has a leader, or has not received all of the shard's initial data.
    pub(crate) fn of(groups: &'a Groups, replica: &'a Replica) -> Option<Self> {
        if replica.log.leader().is_some() {
            return None;
        }
        let protocol = replica.log.protocol().kind();
        let base = replica.applied_place();
        let entries = live_entries(replica);
        let rank = election_rank(protocol, base, entries.iter().copied(), replica.log.vote());
        let committed = replica.log.protocol().status().commit.clamp(base.index, rank.index);
        let mut best = Self { entries, committed, rank, is_quarantined: false };
        for log in groups.quarantined.of(replica.log.sender.group) {
            if let Some(it) = log.continuation(protocol, base).filter(|it| it.rank > best.rank) {
                let entries = it.entries.iter().collect();
                best =
                    Self { entries, committed: it.committed, rank: it.rank, is_quarantined: true };
            }
        }
        let has_all_items = groups.is_filled(replica)
            || replica.machine().rebuild_state().phase == ShardPhase::Filled
            || best.entries.iter().any(|it| is_conclusion(&it.body));
        has_all_items.then_some(best)
    }
}

/// Returns the entries in the replica's live log that follow its applied state. Under Multi-Paxos,
/// stale slots from an earlier proposer are excluded. They could otherwise outrank a shorter log
/// that has more acknowledged writes.
fn live_entries(replica: &Replica) -> Vec<&Entry> {
    let mut entries: Vec<&Entry> = replica.unapplied_entries().collect();
    let protocol = replica.log.protocol();
    if protocol.kind().has_gaps() {
        let mut accepted_under = BTreeMap::new();
        for write in protocol.uncommitted() {
            if let Write::Slot { entry, accepted, .. } = write {
                accepted_under.insert(entry.index, accepted);
            }
        }
        let ballot_of = |it: &Entry| accepted_under.get(&it.index).copied().unwrap_or(it.ballot);
        let slots = entries.iter().map(|it| (*it, ballot_of(it)));
        let count = usable_slots(replica.applied_place(), protocol.status().commit, slots);
        entries.truncate(count);
    }
    entries
}
