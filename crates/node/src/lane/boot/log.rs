//! Opens the lane's log at startup and derives each group's stable protocol state. A corrupt log is quarantined if
//! there are peers to repair it from.

use super::error::BootError;
use super::members::MemberSources;
use crate::disk::restore::Restored;
use crate::event::Peer;
use crate::replica::log::retained_vote::RetainedVote;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::{GroupId, Incarnation, Index, Lsn};
use consensus::contract::Stable;
use consensus::entry::{Entry, EntryKind, Place};
use consensus::kind::ProtocolKind;
use journal::disk::Disk;
use journal::history::GroupRecovered;
use journal::keyring::Keyring;
use journal::lost;
use journal::record::Owner;
use journal::recover::{RecoverError, Recovered, recover};
use journal::wal::Options;

const MISSING: &str = "an entry before it is missing";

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
    pub(super) stables: BTreeMap<GroupId, Stable>,
    /// The incarnation and vote of every group that appears in the log.
    pub(super) retained_votes: BTreeMap<GroupId, RetainedVote>,
    /// The corruption of an earlier log, which stays quarantined until the node is repaired.
    pub(super) healing: Option<String>,
    /// The other members as the node last knew them, if it is under repair.
    pub(super) last_peers: Vec<Peer>,
    /// Why groups were left out.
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
        let is_damaged = self.must_exist && found.as_ref().is_err_and(is_damage);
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
        let opened = match found {
            Err(why) if is_damaged => self.begin_again(disk, owner, states, &why.to_string())?,
            found => found?,
        };
        Ok(OpenedLog { last_peers, ..opened })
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
        let why = format!("{}; what is lacking is in{}", brief(why), lacks.collect::<String>());
        lost::quarantine(disk, 0, &why).map_err(BootError::Disk)?;
        Self { must_exist: false, ..self }.read(disk, owner, states)
    }

    fn read(
        self,
        disk: &mut dyn Disk,
        owner: Owner,
        states: &mut BTreeMap<GroupId, Restored>,
    ) -> Result<OpenedLog, BootError> {
        let held = states.iter().map(|(group, it)| (*group, it.place.index)).collect();
        let (mut recovered, owner) = self.recover(disk, owner, &held)?;
        let healing = lost::marked(disk).map_err(BootError::Disk)?;
        let retained = |found: &GroupRecovered| {
            let incarnation = found.incarnation;
            let promise = found.vote.clone();
            RetainedVote { incarnation, promise }
        };
        let retained_votes =
            recovered.groups.iter().map(|(group, found)| (*group, retained(found))).collect();
        let mut stables = BTreeMap::new();
        let mut skipped = Vec::new();
        for (group, state) in states {
            let found = recovered.groups.remove(group);
            let durable = recovered.wal.durable();
            let protocol = state.protocol.unwrap_or(self.protocol);
            let logged_base = found.as_ref().map_or(Index::ZERO, base_of);
            match stable(protocol, *group, found, state, durable) {
                Ok(stable) => {
                    let base =
                        if stable.restore_unwritten { state.place.index } else { logged_base };
                    state.stored.on_log_opened(base);
                    stables.insert(*group, stable);
                }
                Err(why) if matches!(self.on_damage, OnDamage::Skip) && is_damage(&why) => {
                    skipped.push(brief(&why.to_string()).into());
                }
                Err(why) => return Err(why),
            }
        }
        Ok(OpenedLog {
            recovered,
            owner,
            stables,
            retained_votes,
            healing,
            last_peers: Vec::new(),
            skipped,
        })
    }

    /// Recovers the log. A log without an identity file comes from a first start that crashed before it participated
    /// in any group; its incarnation is adopted.
    fn recover(
        self,
        disk: &mut dyn Disk,
        owner: Owner,
        held: &BTreeMap<GroupId, Index>,
    ) -> Result<(Recovered, Owner), BootError> {
        match recover(disk, &self.options(owner), held) {
            Ok(recovered) => Ok((recovered, owner)),
            Err(RecoverError::Foreign { what: "incarnation", got, .. }) if !self.must_exist => {
                let owner = Owner { incarnation: Incarnation(got), ..owner };
                let recovered =
                    recover(disk, &self.options(owner), held).map_err(BootError::Recover)?;
                Ok((recovered, owner))
            }
            Err(error) => Err(BootError::Recover(error)),
        }
    }
}

/// Strips the advice from an error message: it applies only to nodes without peers.
fn brief(why: &str) -> &str {
    why.split_once("; restore").map_or(why, |(what, _)| what)
}

/// Whether durable data is lost, and not merely inaccessible.
fn is_damage(why: &BootError) -> bool {
    match why {
        BootError::Recover(why) => matches!(
            why,
            RecoverError::Damage { .. } | RecoverError::LogStart { .. } | RecoverError::Gone
        ),
        BootError::Log { why, .. } => *why == MISSING,
        _ => false,
    }
}

/// The index after which a group's log is complete.
fn base_of(found: &GroupRecovered) -> Index {
    found.base.map_or(Index::ZERO, |(index, _)| index).max(found.released)
}

/// Whether the log is known to begin at the checkpoint at `place`, or to have the entries that it was made of.
///
/// Otherwise the node may have crashed between installing a peer's checkpoint and logging that, and the start writes the
/// restore record. Without it, the log would seem complete if the checkpoint became corrupt: the node would vote with an
/// older state, or apply entries that were never committed.
fn leads_to(kind: ProtocolKind, found: &GroupRecovered, place: Place) -> bool {
    if kind.has_gaps() {
        // A matching slot proves nothing about the slots before it.
        let is_chosen = base_of(found).max(found.committed) >= place.index;
        return base::mutant!(SlotsBelowInstallTrusted, is_chosen, true);
    }
    match found.entries.get(&place.index) {
        Some(entry) => entry.ballot == place.ballot,
        // A conflicting entry would still be here (I150), so any later entries follow the checkpoint.
        None => base_of(found) >= place.index || !found.entries.is_empty(),
    }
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
    if base_of(&found) > base.index {
        return Err(bad(base.index.next(), MISSING));
    }
    let restore_unwritten = !leads_to(kind, &found, base);
    let vote = found.vote.map(|(_, body)| body);
    if restore_unwritten && !kind.has_gaps() {
        // Any entries after the checkpoint's position were never committed.
        base::sometimes!(LogVoidAtBoot);
        return Ok(Stable { vote, restore_unwritten, ..empty });
    }
    let mut entries = Vec::with_capacity(found.entries.len());
    let mut accepted = Vec::new();
    for (index, entry) in found.entries {
        if index <= base.index {
            continue;
        }
        if kind.has_gaps() {
            accepted.push(entry.accepted);
        } else if index.0 != base.index.0 + entries.len() as u64 + 1 {
            return Err(bad(index, MISSING));
        }
        let kind = EntryKind::from_u8(entry.entry_kind)
            .ok_or_else(|| bad(index, "its kind is unknown; a newer version wrote it"))?;
        let ballot = entry.ballot;
        let log_time = entry.log_time;
        let body = entry.body;
        entries.push(Entry { index, ballot, kind, log_time, body });
    }
    let committed = found.committed;
    Ok(Stable { vote, restore_unwritten, entries, accepted, committed, ..empty })
}
