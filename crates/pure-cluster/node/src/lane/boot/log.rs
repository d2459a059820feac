//! Opens the lane's log at startup and derives each group's stable protocol state. A corrupt log is quarantined if
//! there are peers to repair it from.
//!
//! A checkpoint and the log are separate files, so a crash can leave a fetched checkpoint beside the log that it was to
//! replace. Replaying that log could apply entries that were never committed. So each group's log either continues its
//! checkpoint, or gets a restore record that makes it begin there, or lacks entries and counts as corrupt
//! (docs/decisions/0092-installed-checkpoints.md).

use super::error::BootError;
use super::members::MemberSources;
use super::v1;
use crate::disk::restore::Restored;
use crate::disk::stable::readable::{ReadableLog, readable_logs};
use crate::disk::stable::{EntryFault, base_of, with_log};
use crate::event::Peer;
use crate::replica::log::state::{LogState, RetainedVote};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::{GroupId, Index, Lsn};
use consensus::contract::Stable;
use consensus::entry::Place;
use consensus::kind::ProtocolKind;
use journal::disk::{Disk, DiskOp};
use journal::history::GroupRecovered;
use journal::identity::NON_VOTING_FILE;
use journal::keyring::Keyring;
use journal::lost;
use journal::record::Owner;
use journal::recover::fragments::read_fragments;
use journal::recover::{RecoverError, Recovered, recover};
use journal::wal::Options;

/// The readable parts of the logs of each group.
type GroupLogs = BTreeMap<GroupId, Vec<ReadableLog>>;

/// The parameters for opening the log.
#[derive(Clone, Copy)]
pub(super) struct LogOpener<'a> {
    pub(super) keys: &'a Keyring,
    /// The protocol of groups whose checkpoint does not record one.
    pub(super) protocol: ProtocolKind,
    pub(super) segment_bytes: u64,
    /// Whether the data directory had a log before.
    pub(super) must_exist: bool,
    pub(super) on_damage: OnDamage<'a>,
}

/// What to do with a damaged log.
#[derive(Clone, Copy)]
pub(super) enum OnDamage<'a> {
    /// The log is quarantined if other members can repair it.
    Repair(MemberSources<'a>),
    /// A group whose log does not continue its checkpoint is left out, and the other groups keep their logs. Only for
    /// a node that will not vote again.
    Skip,
}

pub(super) struct OpenedLog {
    pub(super) recovered: Recovered,
    pub(super) owner: Owner,
    /// The groups that can start. The logs of all others stay in `recovered`.
    pub(super) stables: BTreeMap<GroupId, Stable>,
    /// The shards whose checkpoints are all damaged, while the log is under repair too.
    pub(super) lost_shards: BTreeSet<GroupId>,
    /// The log state and vote of every group that appears in the log.
    pub(super) retained_votes: BTreeMap<GroupId, RetainedVote>,
    /// The corruption of an earlier log, which stays quarantined until the node is repaired.
    pub(super) healing: Option<String>,
    /// The other members as the node last knew them, if it is under repair.
    pub(super) last_peers: Vec<Peer>,
    /// What was left out, and why.
    pub(super) skipped: Vec<String>,
}

impl LogOpener<'_> {
    /// Opens the log. If it is corrupt and the node has peers, it is quarantined, and the groups resume from their
    /// checkpoints without their votes.
    pub(super) fn open(
        self,
        disk: &mut dyn Disk,
        owner: Owner,
        states: &mut BTreeMap<GroupId, Restored>,
    ) -> Result<OpenedLog, BootError> {
        let found = self.read(disk, owner, states);
        let loss = found.as_ref().err().and_then(BootError::loss);
        let is_damaged = self.must_exist && loss.is_some();
        let is_under_repair = lost::marked(disk).map_err(BootError::Disk)?.is_some();
        let mut last_peers = Vec::new();
        if (is_damaged || is_under_repair)
            && let OnDamage::Repair(sources) = self.on_damage
            && let Some(checkpoint) = states.get(&GroupId::METADATA)
        {
            let last = sources
                .last_members(disk, &self.options(owner), checkpoint)
                .map_err(BootError::Disk)?;
            // A log under repair may have got only as far as the time when this node was alone.
            if last.is_sole_voter && !is_under_repair {
                return found;
            }
            last_peers = last.peers;
        }
        let opened = match loss {
            Some(loss) if is_damaged => self.begin_again(disk, owner, states, &loss)?,
            _ => found?,
        };
        Ok(OpenedLog { last_peers, ..opened })
    }

    /// Reads what remains of the live and the quarantined logs. Also returns the files that could not be used.
    pub(super) fn readable_logs(
        self,
        disk: &mut dyn Disk,
        owner: Owner,
        states: &BTreeMap<GroupId, Restored>,
    ) -> Result<(GroupLogs, Vec<String>), BootError> {
        let checkpointed = states.iter().map(|(group, it)| (*group, it.place.index)).collect();
        let found =
            read_fragments(disk, &self.options(owner), &checkpointed).map_err(BootError::Disk)?;
        let logs = readable_logs(found.fragments).map_err(|(group, it)| BootError::Log {
            group,
            index: it.index,
            why: it.why,
            damaged: Vec::new(),
        })?;
        Ok((logs, found.ignored))
    }

    /// The quarantined entries of shards, if the node is under repair. `recover shards` may need them.
    ///
    /// A repair from peers does not, so a quarantined file that the disk cannot read must not keep the node from starting.
    pub(super) fn quarantined_shards(
        self,
        disk: &mut dyn Disk,
        log: &mut OpenedLog,
        states: &BTreeMap<GroupId, Restored>,
    ) -> Result<GroupLogs, BootError> {
        if log.healing.is_none() {
            return Ok(GroupLogs::new());
        }
        let mut all = match self.readable_logs(disk, log.owner, states) {
            Ok((all, _)) => all,
            Err(BootError::Disk(why)) => {
                log.skipped.push(format!("the quarantined log cannot be read: {why}"));
                GroupLogs::new()
            }
            Err(why) => return Err(why),
        };
        all.retain(|group, logs| {
            logs.retain(|it| it.is_quarantined);
            *group > GroupId::DEFAULT && !logs.is_empty()
        });
        Ok(all)
    }

    fn options(self, owner: Owner) -> Options {
        let Self { segment_bytes, must_exist, .. } = self;
        Options { owner, lane: 0, segment_bytes, must_exist, keys: self.keys.clone() }
    }

    /// Quarantines the log and opens an empty one.
    fn begin_again(
        self,
        disk: &mut dyn Disk,
        owner: Owner,
        states: &mut BTreeMap<GroupId, Restored>,
        why: &str,
    ) -> Result<OpenedLog, BootError> {
        base::sometimes!(LogQuarantined);
        let lacks =
            states.iter().map(|(group, it)| format!(" {group} {} and up", it.place.index.next()));
        let why = format!("{why}; what is lacking is in{}", lacks.collect::<String>());
        lost::quarantine(disk, 0, &why).map_err(BootError::Disk)?;
        Self { must_exist: false, ..self }.read(disk, owner, states)
    }

    /// Opens the log as it is, and fails if it is corrupt.
    pub(super) fn read(
        self,
        disk: &mut dyn Disk,
        owner: Owner,
        states: &mut BTreeMap<GroupId, Restored>,
    ) -> Result<OpenedLog, BootError> {
        let held = states.iter().map(|(group, it)| (*group, it.place.index)).collect();
        let (mut recovered, owner) = self.recover(disk, owner, &held)?;
        let healing = lost::marked(disk).map_err(BootError::Disk)?;
        let mut retained_votes = BTreeMap::new();
        for (group, found) in &recovered.groups {
            let state = LogState::decode(*group, found.incarnation, owner.incarnation);
            retained_votes.insert(*group, RetainedVote { state, promise: found.vote.clone() });
        }
        // The node stopped between the two records that discard `default`. That replica always exists, so it is now
        // repaired like one whose log is lost.
        let default = retained_votes.get(&GroupId::DEFAULT);
        if healing.is_some() && default.is_some_and(|it| it.state == LogState::Removed) {
            retained_votes.remove(&GroupId::DEFAULT);
            recovered.groups.remove(&GroupId::DEFAULT);
        }
        let mut stables = BTreeMap::new();
        let mut lost_shards = BTreeSet::new();
        let mut skipped = Vec::new();
        for (group, state) in states {
            if retained_votes.get(group).is_some_and(|it| it.state == LogState::Removed) {
                // The node stopped while it removed this replica.
                continue;
            }
            let logged_base = recovered.groups.get(group).map_or(Index::ZERO, base_of);
            // Only the metadata knows the data model of a shard without a checkpoint, so its log stays in `recovered`.
            let has_only_log = *group > GroupId::DEFAULT
                && state.stored.newest().is_none()
                && logged_base == Index::ZERO;
            if has_only_log {
                if healing.is_some() {
                    lost_shards.insert(*group);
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
            lost_shards,
            retained_votes,
            healing,
            last_peers: Vec::new(),
            skipped,
        })
    }

    /// Recovers the log. A log without an identity file comes from a first start that crashed before it participated
    /// in any group. Its incarnation is adopted; with other ids it is discarded if it has no records.
    fn recover(
        self,
        disk: &mut dyn Disk,
        owner: Owner,
        held: &BTreeMap<GroupId, Index>,
    ) -> Result<(Recovered, Owner), BootError> {
        let mut found = recover(disk, &self.options(owner), held);
        if !self.must_exist
            && let Err(RecoverError::Foreign { owner: former, .. }) = found
        {
            let as_former = recover(disk, &self.options(former), held);
            if former.cluster == owner.cluster && former.node == owner.node {
                return Ok((as_former.map_err(BootError::Recover)?, former));
            }
            if as_former.is_ok_and(|it| it.report.records == 0) {
                disk.sync(DiskOp::remove(NON_VOTING_FILE)).map_err(BootError::Disk)?;
                journal::names::remove_data(disk).map_err(BootError::Disk)?;
                found = recover(disk, &self.options(owner), held);
            }
        }
        Ok((found.map_err(BootError::Recover)?, owner))
    }
}

/// How a group's log relates to its checkpoint. See docs/decisions/0092-installed-checkpoints.md.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Continuity {
    /// The log begins at the checkpoint, or has the entries that it was made of.
    Continues,
    /// The start must write a restore record. Without it, the log would seem complete if the checkpoint became corrupt:
    /// the node would vote with an older state, or apply entries that were never committed.
    NeedsRestore,
    /// Entries are lost.
    Broken,
}

/// `installed` is what the manifest of the checkpoint at `place` records.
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
        // A matching slot proves nothing about those that an install has replaced.
        Some(installed) if kind.has_gaps() => {
            base::mutant!(SlotsBelowInstallTrusted, has_last && installed <= base, true)
        }
        // I150 keeps the entry that tells whether the later ones are valid.
        Some(_) if last.is_none() && !found.entries.is_empty() => return Continuity::Broken,
        Some(_) => has_last,
    };
    if continues { Continuity::Continues } else { Continuity::NeedsRestore }
}

/// Converts a group's log after its checkpoint into the protocol's stable state.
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
        // Any entries after the checkpoint's position were never committed.
        base::sometimes!(LogVoidAtBoot);
        return Ok(Stable { vote: found.vote.map(|(_, body)| body), ..empty });
    }
    with_log(empty, kind, found).map_err(|it| bad(it.index, it.why))
}

#[cfg(test)]
mod tests {
    use super::Continuity::{Broken, Continues, NeedsRestore};
    use super::*;
    use crate::state::FIRST_ERA;
    use base::{Ballot, Incarnation};
    use journal::history::RecoveredEntry;

    /// Judges a log that begins after `base` and has one entry, beside a checkpoint at index 5.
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
