//! Injects silent corruption into checkpoints and logs. It also checks that a node reports the
//! damage at startup, and tracks whether the node has been repaired.

mod log;
mod shards;

use crate::hardware::disk::{CheckpointSwitch, SimDisk};
use crate::record::Violation;
use base::prng::Prng;
use base::{GroupId, Index};
use core::fmt;
use std::collections::BTreeMap;

/// The data to corrupt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Corruption {
    /// The newest checkpoint. The node must report the damage and fall back to the older
    /// checkpoint.
    Newest,
    /// The older checkpoint, which the node does not need.
    Older,
    /// Both checkpoints. The node loses data unless its log starts before them.
    Both,
    /// The newest checkpoint of the default group, at a time when there may be no fallback, such as
    /// after an install. The node may lose data.
    WithoutFallback,
    /// All checkpoint files of some shards are moved away. The node must either rebuild those
    /// shards from its log, or stop until the files are restored.
    ShardsMissing,
    /// All checkpoints of some shards. The node loses data unless its log still has all entries of
    /// those shards.
    Shards,
    /// Durable records in the log.
    Log,
    /// The tail of the log, including every record that proves that the tail was durable.
    Tail,
}

/// The simulator's own record of the checkpoints on one disk, and of the damage that it has
/// injected.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checkpoints {
    groups: BTreeMap<GroupId, GroupCheckpoints>,
    /// Whether acknowledged data may have been lost, with no repair reported yet.
    pub(crate) lost_data: bool,
    /// Whether the disk was rolled back. If so, a leader may tell the node to start a repair at any
    /// time.
    pub(crate) rolled_back: bool,
    /// Set to the last reported checkpoint index when the default group loses its only checkpoint.
    /// A checkpoint at or after that index clears it.
    pub(crate) lost_checkpoint: Option<Index>,
    /// Whether the next startup must report log corruption.
    reported: bool,
    /// The files that [`Corruption::ShardsMissing`] moved away, by shard.
    moved_away: BTreeMap<GroupId, Vec<(String, Vec<u8>)>>,
}

#[derive(Clone, Debug, Default)]
struct GroupCheckpoints {
    /// The manifest of the newest checkpoint.
    newest: Option<CheckpointSwitch>,
    /// The index of the newest checkpoint. `same_index` is set if the other checkpoint has the same
    /// index, in which case the node can use either.
    index: Index,
    same_index: bool,
    /// Whether the older checkpoint is a usable fallback: it is undamaged, and the log reaches back
    /// to it.
    spare: bool,
    /// The injected damage, keyed by the slot's file prefix. A new checkpoint clears only the
    /// damage in its own slot.
    damaged: BTreeMap<String, Damaged>,
}

impl GroupCheckpoints {
    /// Returns true if the node can lose the checkpoint written by `switch` without losing data.
    fn has_fallback(&self, switch: Option<&CheckpointSwitch>) -> bool {
        self.spare && self.newest.as_ref() == switch
    }

    fn damaged(&self, slot: &str) -> Damaged {
        self.damaged.get(slot).copied().unwrap_or_default()
    }
}

/// Whether the next startup must report a checkpoint slot as damaged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Damaged {
    #[default]
    Nothing,
    /// The damage must be reported.
    Observed,
    /// The damage may or may not be reported, because the slot may have been overwritten or may not
    /// be read.
    Perhaps,
}

impl Checkpoints {
    /// Returns true if a replica may hold fewer entries than it has acknowledged. A restarted node
    /// acknowledges the committed entries of an installed checkpoint before its restore record is
    /// durable, so it may lose them without noticing.
    pub(crate) fn may_be_older(&self, group: GroupId) -> bool {
        self.rolled_back || group == GroupId::DEFAULT && self.lost_checkpoint.is_some()
    }

    /// Records a new current checkpoint, either written locally or installed from a peer. An
    /// installed checkpoint has no fallback, because no log precedes it.
    pub(crate) fn on_current(&mut self, group: GroupId, index: Index, own: bool, disk: &SimDisk) {
        self.lost_checkpoint.take_if(|lost| group == GroupId::DEFAULT && *lost <= index);
        self.moved_away.remove(&group);
        let newest = disk.switched(group).cloned();
        let before = self.groups.remove(&group);
        let same_index = before.as_ref().is_some_and(|before| before.index == index);
        let mut damaged = before.map(|before| before.damaged).unwrap_or_default();
        if let Some(slot) = newest.as_ref().and_then(slot_of) {
            damaged.remove(slot);
        }
        self.groups
            .insert(group, GroupCheckpoints { newest, index, same_index, spare: own, damaged });
    }

    /// Corrupts checkpoints, and returns the affected files. Does nothing if the node would be
    /// unable to detect what it has lost.
    pub(crate) fn corrupt(
        &mut self,
        disk: &mut SimDisk,
        corruption: Corruption,
        prng: &mut Prng,
    ) -> Option<Vec<String>> {
        let whole = |(group, it): &(&GroupId, &mut GroupCheckpoints)| {
            it.has_fallback(disk.switched(**group))
        };
        let mut groups: Vec<_> = self.groups.iter_mut().filter(whole).collect();
        let place = prng.below(groups.len().max(1) as u64) as usize;
        let (_, group) = groups.get_mut(place)?;
        let newest = group.newest.as_ref().and_then(slot_of)?.to_owned();
        let older = other_slot(&newest)?;
        let slots: &[&String] = match corruption {
            Corruption::Older => &[&older],
            Corruption::Both => &[&newest, &older],
            _ => &[&newest],
        };
        let mut files = Vec::new();
        for slot in slots {
            let Some(file) = disk.corrupt(slot, prng) else { continue };
            files.push(file);
            let reported = **slot == newest && !group.same_index;
            let damaged = if reported { Damaged::Observed } else { Damaged::Perhaps };
            group.damaged.insert((*slot).clone(), damaged);
        }
        if files.is_empty() {
            return None;
        }
        group.spare = false;
        self.lost_data |= corruption == Corruption::Both;
        Some(files)
    }

    /// Injects [`Corruption::WithoutFallback`] and returns the affected file.
    pub(crate) fn corrupt_without_fallback(
        &mut self,
        disk: &mut SimDisk,
        prng: &mut Prng,
    ) -> Option<String> {
        let group = self.groups.entry(GroupId::DEFAULT).or_default();
        let switch = disk.switched(GroupId::DEFAULT).filter(|it| !group.has_fallback(Some(it)))?;
        let slot = slot_of(switch)?.to_owned();
        let file = disk.corrupt(&slot, prng)?;
        group.damaged.insert(slot, Damaged::Perhaps);
        group.spare = false;
        self.lost_data = true;
        self.lost_checkpoint = self.lost_checkpoint.max(Some(group.index));
        Some(file)
    }

    /// Corrupts durable records in the log, and returns a description.
    pub(crate) fn corrupt_log(&mut self, disk: &mut SimDisk, prng: &mut Prng) -> Option<String> {
        let what = log::corrupt(disk, prng)?;
        self.lost_data = true;
        self.reported = true;
        Some(what)
    }

    /// Removes durable records from the tail of the log, and returns a description.
    pub(crate) fn lose_tail(&mut self, disk: &mut SimDisk, prng: &mut Prng) -> Option<String> {
        let what = log::lose_tail(disk, prng)?;
        self.lost_data = true;
        self.reported = true;
        Some(what)
    }

    /// Records that a node started despite a read error. The failed read was from an older
    /// checkpoint, which the node no longer uses as a fallback.
    pub(crate) fn on_misread(&mut self) {
        self.groups.values_mut().for_each(|group| group.spare = false);
    }

    /// Checks a node's startup report. The node must report damage to its newest checkpoint or its
    /// log, and must not report damage that was never injected.
    pub(crate) fn on_start(&mut self, report: &str) -> Option<Violation> {
        let heals = report.contains("will be repaired from peers");
        let noticed = report.contains("the log was damaged") || heals;
        let blind = core::mem::take(&mut self.reported) && !noticed;
        // Two separate faults, one per slot, can have the same effect as `Corruption::Both`.
        self.lost_data |= noticed && self.groups.values().any(|group| group.damaged.len() == 2);
        // A node that discards a replica to free space marks its own log for repair.
        let is_discard = report.contains("was discarded to free up space");
        let unwritten = noticed && !self.lost_data && !is_discard;
        self.lost_data &= heals;
        if heals {
            // The rebuilt log reaches back only to each group's newest checkpoint.
            self.groups.values_mut().for_each(|group| group.spare = false);
        }
        for (id, group) in &mut self.groups {
            group.spare &=
                !report.contains(&format!("the log of {id} now starts at its checkpoint"));
        }
        if blind || unwritten {
            let what = if blind {
                "was injected, but not reported"
            } else {
                "was reported, but none was injected"
            };
            return Some(Violation::new(
                "corruption",
                format!("log damage {what}; startup report: {report}"),
            ));
        }
        self.checkpoints_on_start(report)
    }

    fn checkpoints_on_start(&mut self, report: &str) -> Option<Violation> {
        let all = [GroupId::METADATA, GroupId::DEFAULT];
        all.into_iter().find_map(|group| {
            let known = self.groups.entry(group).or_default();
            known.index = place(report, group).unwrap_or_default();
            let violation = wrong(known, group, report);
            for damaged in known.damaged.values_mut() {
                *damaged = Damaged::Perhaps;
            }
            violation
        })
    }
}

/// Checks a startup report for checkpoint damage that was missed or falsely reported.
fn wrong(known: &GroupCheckpoints, group: GroupId, report: &str) -> Option<Violation> {
    let prefix = format!("skipped a damaged checkpoint of {group}: ");
    let named: Vec<&str> = report.split("; ").filter_map(|it| it.strip_prefix(&prefix)).collect();
    let slots = ["a", "b"].map(|suffix| format!("state-{}-{suffix}", group.0));
    let is_of = |named: &&str, slot: &String| named.starts_with(slot.as_str());
    let nowhere = named.iter().find(|named| !slots.iter().any(|slot| is_of(named, slot)));
    let is_wrong = |slot: &&String| {
        let reported = named.iter().any(|named| is_of(named, slot));
        match known.damaged(slot) {
            Damaged::Nothing => reported,
            Damaged::Observed => !reported,
            Damaged::Perhaps => false,
        }
    };
    let what = match (nowhere, slots.iter().find(is_wrong)) {
        (Some(named), _) => format!(
            "{named:?} was reported as damaged, but is not a file of {group}; startup report: \
             {report}"
        ),
        (None, Some(slot)) => {
            let mistake = match known.damaged(slot) {
                Damaged::Nothing => "was reported as damaged, but is intact",
                Damaged::Observed | Damaged::Perhaps => "is damaged, but that was not reported",
            };
            format!("checkpoint {slot} {mistake}; startup report: {report}")
        }
        (None, None) => return None,
    };
    Some(Violation::new("corruption", what))
}

/// Parses from a startup report the index of the checkpoint that the node loaded.
fn place(report: &str, group: GroupId) -> Option<Index> {
    let from = format!("{group} from a checkpoint at i");
    report.split("; ").find_map(|it| it.strip_prefix(&from)?.parse().ok().map(Index))
}

/// Returns the common prefix of the file names in a manifest's slot.
fn slot_of(switch: &CheckpointSwitch) -> Option<&str> {
    switch.file.strip_suffix(".manifest")
}

/// Returns the file name prefix of the group's other slot.
fn other_slot(begin: &str) -> Option<String> {
    match begin.split_at_checked(begin.len().checked_sub(1)?)? {
        (group, "a") => Some(format!("{group}b")),
        (group, _) => Some(format!("{group}a")),
    }
}

impl fmt::Display for Corruption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Newest => "the newest checkpoint is corrupted",
            Self::Older => "the older checkpoint is corrupted",
            Self::Both => "both checkpoints are corrupted",
            Self::WithoutFallback => "a checkpoint without a fallback is corrupted",
            Self::ShardsMissing => "the checkpoint files of some shards go missing",
            Self::Shards => "all checkpoints of some shards are corrupted",
            Self::Log => "the log is corrupted",
            Self::Tail => "the tail of the log is lost",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::params::Params;
    use base::Time;
    use journal::disk::DiskOp;

    const G0: GroupId = GroupId::METADATA;

    fn known(damaged: Damaged) -> Checkpoints {
        let damaged = BTreeMap::from([("state-0-b".to_owned(), damaged)]);
        let group = GroupCheckpoints { damaged, ..GroupCheckpoints::default() };
        Checkpoints { groups: BTreeMap::from([(G0, group)]), ..Checkpoints::default() }
    }

    fn disk() -> SimDisk {
        SimDisk::new(Params::new(&mut Prng::new(1), None, false).disk)
    }

    fn write(disk: &mut SimDisk, slot: &str) {
        let file = format!("state-0-{slot}.manifest");
        let content = "some bytes".into();
        disk.begin(DiskOp::Replace { file, content }, Time(1), &mut Prng::new(2));
    }

    fn report_skipping(names: &[&str]) -> String {
        let prefix = |it: &&str| format!("; skipped a damaged checkpoint of g0: {it}: x");
        let names: String = names.iter().map(prefix).collect();
        format!("3 records; g0 from a checkpoint at i7{names}")
    }

    #[test]
    fn corruption_must_be_reported_once_and_only_if_it_exists() {
        let reported = &report_skipping(&["state-0-b.manifest"]);
        let other = &report_skipping(&["state-0-a-12.chunk"]);
        let unresponsive = "3 records; g0 from a checkpoint at i9";
        assert!(known(Damaged::Nothing).on_start(unresponsive).is_none());
        assert!(known(Damaged::Nothing).on_start(reported).is_some());
        assert!(known(Damaged::Observed).on_start(unresponsive).is_some());
        for damaged in [Damaged::Nothing, Damaged::Observed, Damaged::Perhaps] {
            assert!(known(damaged).on_start(other).is_some(), "that slot is not damaged");
            assert!(
                known(damaged).on_start(&report_skipping(&["x"])).is_some(),
                "x is not a checkpoint file"
            );
        }
        let mut damaged = known(Damaged::Observed);
        assert!(damaged.on_start(reported).is_none() && damaged.on_start(unresponsive).is_none());
        assert_eq!(damaged.groups.get(&G0).map(|group| group.index), Some(Index(9)));
    }

    /// Both checkpoints are damaged. After the repair, the node writes a new checkpoint, which
    /// overwrites only one of them.
    #[test]
    fn a_checkpoint_repairs_only_its_own_slot() {
        let mut disk = disk();
        let mut prng = Prng::new(1);
        let mut known = Checkpoints::default();
        for (slot, index) in [("a", 4), ("b", 5)] {
            write(&mut disk, slot);
            known.on_current(G0, Index(index), true, &disk);
        }
        assert_eq!(
            known.corrupt(&mut disk, Corruption::Both, &mut prng).map(|files| files.len()),
            Some(2)
        );
        let reported = |slots: &[&str]| {
            let heals = "; the log was damaged; it will be repaired from peers";
            report_skipping(slots) + heals
        };
        assert!(
            known.clone().on_start(&reported(&["state-0-a"])).is_some(),
            "the damage in slot b must be reported"
        );
        assert!(known.on_start(&reported(&["state-0-a", "state-0-b"])).is_none());
        write(&mut disk, "a");
        known.on_current(G0, Index(6), true, &disk);
        assert!(
            known.clone().on_start(&reported(&["state-0-b"])).is_none(),
            "slot b is still damaged"
        );
        assert!(
            known.clone().on_start(&reported(&["state-0-a"])).is_some(),
            "slot a was overwritten"
        );
        write(&mut disk, "b");
        known.on_current(G0, Index(7), true, &disk);
        assert!(known.on_start(&reported(&["state-0-b"])).is_some(), "both slots were overwritten");
    }

    /// A node can crash after writing a checkpoint but before reporting it. If that happens twice,
    /// the slot that the simulator knows about holds a checkpoint that it does not know about.
    #[test]
    fn only_known_checkpoints_are_corrupted() {
        let mut prng = Prng::new(1);
        let mut disk = disk();
        let mut known = Checkpoints::default();
        write(&mut disk, "a");
        known.on_current(G0, Index(5), true, &disk);
        let mut other = (known.clone(), disk.clone());
        assert!(other.0.corrupt(&mut other.1, Corruption::Newest, &mut prng).is_some());
        write(&mut disk, "b");
        assert_eq!(known.corrupt(&mut disk, Corruption::Newest, &mut prng), None);
        write(&mut disk, "a");
        assert_eq!(known.corrupt(&mut disk, Corruption::Newest, &mut prng), None);
    }

    #[test]
    fn a_lost_checkpoint_allows_rollback_only_in_its_group_until_replaced() {
        let mut known = Checkpoints { lost_checkpoint: Some(Index(5)), ..Checkpoints::default() };
        known.on_current(G0, Index(9), true, &disk());
        known.on_current(GroupId::DEFAULT, Index(4), true, &disk());
        assert!(known.may_be_older(GroupId::DEFAULT) && !known.may_be_older(G0));
        known.on_current(GroupId::DEFAULT, Index(5), false, &disk());
        assert!(!known.may_be_older(GroupId::DEFAULT));
    }

    #[test]
    fn other_slot_alternates_between_a_and_b() {
        assert_eq!(other_slot("state-1-a").as_deref(), Some("state-1-b"));
        assert_eq!(other_slot("state-1-b").as_deref(), Some("state-1-a"));
    }
}
