//! Opens the WAL at startup and derives the stable protocol state of each group. A damaged log is
//! quarantined if there are peers to repair it from.
//!
//! Installing a fetched checkpoint takes two writes: the checkpoint's manifest, and a *restore
//! record* in the WAL that invalidates the old entries. A crash between them leaves the checkpoint
//! next to a log that it should have replaced, and replaying that log could apply entries that were
//! never committed. Each group's log is therefore compared with its checkpoint, with one of three
//! results:
//!
//! - The log continues from the checkpoint, and is used as it is.
//! - The log does not lead to the checkpoint, and the missing restore record is written.
//! - Entries after the checkpoint are missing, so the log is damaged.
//!
//! See docs/design/storage.md.

use super::error::BootError;
use super::members::MemberSources;
use super::v1;
use crate::disk::restore::Restored;
use crate::disk::stable::readable::{ReadableLog, readable_logs};
use crate::disk::stable::{EntryFault, base_of, with_log};
use crate::event::Peer;
use crate::host::groups::quarantined::QuarantinedLogs;
use crate::replica::log::state::{LogState, RetainedVote};
use crate::state::describe_group;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::{GroupId, Index, Lsn};
use consensus::contract::Stable;
use consensus::entry::Place;
use consensus::kind::ProtocolKind;
use journal::disk::{Disk, DiskOp};
use journal::history::{GroupRecovered, Spilled};
use journal::identity::NON_VOTING_FILE;
use journal::keyring::Keyring;
use journal::quarantine;
use journal::record::Owner;
use journal::recover::fragments::{LogFragment, read_fragments, read_quarantined};
use journal::recover::overflow::MemoryLimit;
use journal::recover::{RecoverError, Recovered, recover_within};
use journal::wal::Options;

/// The readable parts of each group's logs.
type GroupLogs = BTreeMap<GroupId, Vec<ReadableLog>>;

/// The parameters for opening the log.
#[derive(Clone, Copy)]
pub(super) struct LogOpener<'a> {
    pub(super) keys: &'a Keyring,
    /// The protocol to use for groups whose checkpoint does not specify one.
    pub(super) protocol: ProtocolKind,
    pub(super) segment_bytes: u64,
    /// True if the data directory had a log before, so that a missing log counts as damage.
    pub(super) must_exist: bool,
    pub(super) on_damage: OnDamage<'a>,
    pub(super) limit: &'a MemoryLimit,
}

/// The policy for handling a damaged log.
#[derive(Clone, Copy)]
pub(super) enum OnDamage<'a> {
    /// Quarantine the log, provided that other members can repair it.
    Repair(MemberSources<'a>),
    /// Skip each group whose log does not continue from its checkpoint, and keep the logs of the
    /// other groups. This is only safe for a node that will never vote again.
    Skip,
}

pub(super) struct OpenedLog {
    pub(super) recovered: Recovered,
    pub(super) owner: Owner,
    /// The stable state of each group that can start. The logs of the other groups remain in
    /// `recovered`.
    pub(super) stables: BTreeMap<GroupId, Stable>,
    /// The entries that are missing from `stables` because they did not fit in `limit`. See
    /// [`super::replay`].
    pub(super) spilled: BTreeMap<GroupId, Spilled>,
    pub(super) limit: MemoryLimit,
    /// The shards that have no usable checkpoint while the log is also under repair.
    pub(super) damaged_shards: BTreeSet<GroupId>,
    /// The log state and vote of every group that appears in the log.
    pub(super) retained_votes: BTreeMap<GroupId, RetainedVote>,
    /// A description of the damage, if the node is under repair.
    pub(super) repairing: Option<String>,
    /// The last known peers. Only set if the node is under repair.
    pub(super) last_peers: Vec<Peer>,
    /// Descriptions of the logs that were skipped, with the reasons.
    pub(super) skipped: Vec<String>,
}

impl LogOpener<'_> {
    /// Opens the log. If it is damaged and the node has peers, the log is quarantined, and the
    /// groups resume from their checkpoints as non-voting replicas.
    pub(super) fn open(
        self,
        disk: &mut dyn Disk,
        owner: Owner,
        states: &mut BTreeMap<GroupId, Restored>,
    ) -> Result<OpenedLog, BootError> {
        let found = self.read(disk, owner, states);
        let loss = found.as_ref().err().and_then(BootError::loss);
        let is_damaged = self.must_exist && loss.is_some();
        let is_under_repair = quarantine::marked(disk).map_err(BootError::Disk)?.is_some();
        let mut last_peers = Vec::new();
        if (is_damaged || is_under_repair)
            && let OnDamage::Repair(sources) = self.on_damage
            && let Some(checkpoint) = states.get(&GroupId::METADATA)
        {
            let last = sources
                .last_members(disk, &self.options(owner), checkpoint)
                .map_err(BootError::Disk)?;
            // A sole voter has no peers to repair from. But a log that is already under repair may
            // only have caught up to a time before the other members joined.
            if last.is_sole_voter && !is_under_repair {
                return found;
            }
            last_peers = last.peers;
        }
        let opened = match loss {
            Some(loss) if is_damaged => self.quarantine_and_reopen(disk, owner, states, &loss)?,
            _ => found?,
        };
        Ok(OpenedLog { last_peers, ..opened })
    }

    /// Reads the intact parts of the live and quarantined logs. Also returns the files that could
    /// not be used.
    pub(super) fn readable_logs(
        self,
        disk: &mut dyn Disk,
        owner: Owner,
        states: &BTreeMap<GroupId, Restored>,
    ) -> Result<(GroupLogs, Vec<String>), BootError> {
        let found = read_fragments(disk, &self.options(owner), &checkpoint_indexes(states))
            .map_err(BootError::Disk)?;
        Ok((group_logs(found.fragments)?, found.ignored))
    }

    /// Returns the shard entries in the quarantined log if the node is under repair, because
    /// `recover shards` may need them.
    ///
    /// A repair from peers does not need these entries, so neither an unreadable quarantined file
    /// nor more than `bytes_max` of them may prevent the node from starting.
    pub(super) fn quarantined_shards(
        self,
        disk: &mut dyn Disk,
        log: &mut OpenedLog,
        states: &BTreeMap<GroupId, Restored>,
        bytes_max: u64,
    ) -> Result<QuarantinedLogs, BootError> {
        if log.repairing.is_none() {
            return Ok(QuarantinedLogs::default());
        }
        let options = self.options(log.owner);
        match read_quarantined(disk, &options, &checkpoint_indexes(states), bytes_max) {
            Ok(Some(found)) => Ok(QuarantinedLogs::of_shards(group_logs(found.fragments)?)),
            Ok(None) => {
                log.skipped.push("the quarantined log does not fit in memory".into());
                Ok(QuarantinedLogs::TooLarge)
            }
            Err(why) => {
                log.skipped.push(format!("failed to read the quarantined log: {why}"));
                Ok(QuarantinedLogs::default())
            }
        }
    }

    pub(super) fn options(self, owner: Owner) -> Options {
        let Self { segment_bytes, must_exist, .. } = self;
        Options { owner, lane: 0, segment_bytes, must_exist, keys: self.keys.clone() }
    }

    /// Quarantines the log and opens an empty one.
    fn quarantine_and_reopen(
        self,
        disk: &mut dyn Disk,
        owner: Owner,
        states: &mut BTreeMap<GroupId, Restored>,
        why: &str,
    ) -> Result<OpenedLog, BootError> {
        base::sometimes!(LogQuarantined);
        let affected = states.iter().map(|(group, it)| {
            format!("{} (after index {})", describe_group(*group), it.place.index.0)
        });
        let affected = affected.collect::<Vec<String>>().join(", ");
        let why = format!("{why}; entries may be missing from {affected}");
        quarantine::quarantine(disk, 0, &why).map_err(BootError::Disk)?;
        Self { must_exist: false, ..self }.read(disk, owner, states)
    }

    /// Opens the log without quarantining it, and fails if it is damaged.
    pub(super) fn read(
        self,
        disk: &mut dyn Disk,
        owner: Owner,
        states: &mut BTreeMap<GroupId, Restored>,
    ) -> Result<OpenedLog, BootError> {
        let held = states.iter().map(|(group, it)| (*group, it.place.index)).collect();
        let mut limit = self.limit.clone();
        let (mut recovered, owner) = loop {
            let (recovered, owner) = self.recover(disk, owner, &held, &limit)?;
            // Any log that is in doubt is judged, and kept, with all of its entries.
            let groups = recovered.groups.iter().filter(|(_, it)| it.spilled.is_some());
            let doubtful = groups.filter(|(group, it)| !self.may_spill(**group, it, states));
            let mut doubtful: BTreeSet<_> = doubtful.map(|(group, _)| *group).collect();
            if doubtful.is_empty() {
                break (recovered, owner);
            }
            limit.exempt.append(&mut doubtful);
        };
        let spilled = recovered.groups.iter().filter_map(|(group, it)| Some((*group, it.spilled?)));
        let spilled = spilled.collect();
        let repairing = quarantine::marked(disk).map_err(BootError::Disk)?;
        let mut retained_votes = BTreeMap::new();
        for (group, found) in &recovered.groups {
            let state = LogState::decode(*group, found.incarnation, owner.incarnation);
            retained_votes.insert(*group, RetainedVote { state, promise: found.vote.clone() });
        }
        // Discarding the replica of `default` takes two records, and the node stopped between them.
        // That replica must always exist, so repair it as if it had no log.
        let default = retained_votes.get(&GroupId::DEFAULT);
        if repairing.is_some() && default.is_some_and(|it| it.state == LogState::Removed) {
            retained_votes.remove(&GroupId::DEFAULT);
            recovered.groups.remove(&GroupId::DEFAULT);
        }
        let mut stables = BTreeMap::new();
        let mut damaged_shards = BTreeSet::new();
        let mut skipped = Vec::new();
        for (group, state) in states {
            if retained_votes.get(group).is_some_and(|it| it.state == LogState::Removed) {
                // The node stopped while it was removing this replica.
                continue;
            }
            let logged_base = recovered.groups.get(group).map_or(Index::ZERO, base_of);
            // Without a checkpoint, the shard's data model is only known from the metadata. Leave
            // its log in `recovered` until the metadata is available.
            let has_only_log = *group > GroupId::DEFAULT
                && state.stored.newest().is_none()
                && logged_base == Index::ZERO;
            if has_only_log {
                if repairing.is_some() {
                    damaged_shards.insert(*group);
                }
                continue;
            }
            let found = recovered.groups.remove(group);
            let durable = recovered.wal.durable();
            let protocol = state.protocol.unwrap_or(self.protocol);
            match stable(protocol, *group, found, state, durable) {
                Ok(stable) => {
                    let base =
                        if stable.restore_unwritten { state.place.index } else { logged_base };
                    state.stored.on_log_opened(base);
                    stables.insert(*group, stable);
                }
                Err(why) => match (self.on_damage, why.loss()) {
                    (OnDamage::Skip, Some(loss)) => skipped.push(loss),
                    _ => return Err(why),
                },
            }
        }
        Ok(OpenedLog {
            recovered,
            owner,
            stables,
            spilled,
            limit,
            damaged_shards,
            retained_votes,
            repairing,
            last_peers: Vec::new(),
            skipped,
        })
    }

    /// Returns true if the spilled entries of a group directly continue its checkpoint.
    fn may_spill(
        self,
        group: GroupId,
        found: &GroupRecovered,
        states: &BTreeMap<GroupId, Restored>,
    ) -> bool {
        let Some((state, spilled)) = states.get(&group).zip(found.spilled) else { return false };
        let newest = state.stored.newest();
        let protocol = state.protocol.unwrap_or(self.protocol);
        let installed = newest.and_then(|it| it.installed);
        (newest.is_some() || group == GroupId::DEFAULT)
            && spilled.is_complete
            && spilled.first == state.place.index.next()
            && continuity(protocol, found, state.place, installed) == Continuity::Continues
    }

    /// Recovers the WAL.
    ///
    /// If there is a log but no identity file, the first startup crashed before the node took part
    /// in any group. The log's incarnation is adopted if its cluster and node IDs match. Otherwise
    /// the log is discarded, provided that it has no records.
    fn recover(
        self,
        disk: &mut dyn Disk,
        owner: Owner,
        held: &BTreeMap<GroupId, Index>,
        limit: &MemoryLimit,
    ) -> Result<(Recovered, Owner), BootError> {
        let mut found = recover_within(disk, &self.options(owner), held, limit);
        if !self.must_exist
            && let Err(RecoverError::Foreign { owner: former, .. }) = found
        {
            let as_former = recover_within(disk, &self.options(former), held, limit);
            if former.cluster == owner.cluster && former.node == owner.node {
                return Ok((as_former.map_err(BootError::Recover)?, former));
            }
            if as_former.is_ok_and(|it| it.report.records == 0) {
                disk.sync(DiskOp::remove(NON_VOTING_FILE)).map_err(BootError::Disk)?;
                journal::names::remove_data(disk).map_err(BootError::Disk)?;
                found = recover_within(disk, &self.options(owner), held, limit);
            }
        }
        Ok((found.map_err(BootError::Recover)?, owner))
    }
}

fn checkpoint_indexes(states: &BTreeMap<GroupId, Restored>) -> BTreeMap<GroupId, Index> {
    states.iter().map(|(group, it)| (*group, it.checkpoint_index())).collect()
}

fn group_logs(fragments: Vec<LogFragment>) -> Result<GroupLogs, BootError> {
    readable_logs(fragments).map_err(|(group, it)| BootError::Log {
        group,
        index: it.index,
        why: it.why,
        damaged: Vec::new(),
    })
}

/// The relationship between a group's log and its checkpoint. See
/// docs/design/storage.md.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Continuity {
    /// The log starts at the checkpoint, or contains the entries that the checkpoint was built
    /// from.
    Continues,
    /// A restore record must be written. Without it, the log would appear complete if the
    /// checkpoint were later damaged. The node could then vote with an older state, or apply
    /// entries that were never committed.
    NeedsRestore,
    /// Entries are missing, so the log is damaged.
    Broken,
}

/// Compares a group's log with its checkpoint at `place`. `installed` is the index of the last
/// installed checkpoint, as recorded in the manifest.
fn continuity(
    kind: ProtocolKind,
    found: &GroupRecovered,
    place: Place,
    installed: Option<Index>,
) -> Continuity {
    let base = base_of(found);
    if base > place.index {
        return Continuity::Broken;
    }
    let last = found.entries.get(&place.index);
    let has_last = last.is_some_and(|it| it.ballot == place.ballot);
    let continues = match installed {
        _ if base == place.index => true,
        None => v1::leads_to(kind, found, place),
        // In Multi-Paxos, a matching slot proves nothing about earlier slots that an install
        // replaced.
        Some(installed) if kind.has_gaps() => {
            base::mutant!(SlotsBelowInstallTrusted, has_last && installed <= base, true)
        }
        // The entry at the checkpoint's index shows whether later entries are valid. It is always
        // retained (I150), so its absence means damage.
        Some(_) if last.is_none() && !found.entries.is_empty() => return Continuity::Broken,
        Some(_) => has_last,
    };
    if continues { Continuity::Continues } else { Continuity::NeedsRestore }
}

/// Converts the part of a group's log that follows its checkpoint into the protocol's stable state.
fn stable(
    kind: ProtocolKind,
    group: GroupId,
    found: Option<GroupRecovered>,
    state: &Restored,
    durable: Lsn,
) -> Result<Stable, BootError> {
    let base = state.place;
    let base_log_time = state.log_time;
    let empty = Stable { base, base_log_time, durable, ..Stable::default() };
    let Some(found) = found else {
        return Ok(Stable { restore_unwritten: base.index > Index::ZERO, ..empty });
    };
    let bad = |index, why| BootError::Log { group, index, why, damaged: state.damaged.clone() };
    let installed = state.stored.newest().and_then(|it| it.installed);
    let restore_unwritten = match continuity(kind, &found, base, installed) {
        Continuity::Continues => false,
        Continuity::NeedsRestore => true,
        Continuity::Broken => return Err(bad(base.index.next(), EntryFault::Gap)),
    };
    let empty = Stable { restore_unwritten, ..empty };
    if restore_unwritten && !kind.has_gaps() {
        // Any entries after the checkpoint's index were never committed, so drop them.
        base::sometimes!(LogVoidAtBoot);
        return Ok(Stable { vote: found.vote.map(|(_, body)| body), ..empty });
    }
    // The rest of this position is filled in once the spilled entries have been applied.
    let base = found.spilled.map_or(base, |it| Place { index: it.last, ..base });
    with_log(Stable { base, ..empty }, kind, found).map_err(|it| bad(it.index, it.why))
}

#[cfg(test)]
mod tests {
    use super::Continuity::{Broken, Continues, NeedsRestore};
    use super::*;
    use crate::state::FIRST_ERA;
    use base::{Ballot, Incarnation};
    use journal::history::RecoveredEntry;

    /// Compares a checkpoint at index 5 with a log that starts after `base` and has a single entry.
    fn judge(kind: ProtocolKind, base: u64, entry_at: u64, installed: Option<u64>) -> Continuity {
        let ballot = Ballot::ZERO;
        let entry = RecoveredEntry {
            ballot,
            accepted: ballot,
            entry_kind: 1,
            log_time: 0,
            era: FIRST_ERA,
            body: Default::default(),
            lsn: Lsn(1),
        };
        let found = GroupRecovered {
            incarnation: Incarnation(1),
            era: FIRST_ERA,
            vote: None,
            base: Some((Index(base), ballot)),
            released: Index::ZERO,
            below: None,
            committed: Index::ZERO,
            entries: [(Index(entry_at), entry)].into(),
            spilled: None,
        };
        continuity(kind, &found, Place { ballot, index: Index(5) }, installed.map(Index))
    }

    #[test]
    fn slots_continue_a_checkpoint_only_if_the_log_records_its_last_install() {
        let kind = ProtocolKind::Paxos;
        assert_eq!(judge(kind, 0, 5, Some(0)), Continues);
        assert_eq!(judge(kind, 3, 5, Some(3)), Continues);
        assert_eq!(judge(kind, 0, 5, Some(3)), NeedsRestore);
        assert_eq!(judge(kind, 3, 5, Some(5)), NeedsRestore);
        assert_eq!(judge(kind, 0, 5, None), NeedsRestore);
    }

    #[test]
    fn entries_continue_a_checkpoint_only_after_its_last_entry_or_its_record() {
        let kind = ProtocolKind::Raft;
        assert_eq!(judge(kind, 0, 5, Some(5)), Continues);
        assert_eq!(judge(kind, 5, 6, Some(5)), Continues);
        assert_eq!(judge(kind, 0, 6, Some(5)), Broken);
        assert_eq!(judge(kind, 0, 6, None), Continues);
    }
}
