//! Injects silent corruption into checkpoints and logs. Checks that a node reports it at startup, and tracks whether
//! the node is repaired.

mod log;
mod shards;

use crate::hardware::disk::{CheckpointSwitch, SimDisk};
use crate::record::Violation;
use base::prng::Prng;
use base::{GroupId, Index};
use std::collections::BTreeMap;

/// What is corrupted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Corruption {
    /// The newest checkpoint. The node must fall back to the older one and report that.
    Newest,
    /// The older checkpoint, which is not needed.
    Older,
    /// Both checkpoints. The node loses data unless its log reaches back before them.
    Both,
    /// The newest checkpoint of the default group, if it may have no fallback, as after an install. The node may lose data.
    WithoutFallback,
    /// All checkpoint files of some shards are moved away. The node must rebuild those shards from its log, or stop until the
    /// files are put back.
    ShardsMissing,
    /// All checkpoints of some shards. The node loses data unless its log starts at their first entries.
    Shards,
    /// Something durable in the log.
    Log,
    /// The end of the log, with every record that vouches for it.
    Tail,
}

/// What is known of the checkpoints on one disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checkpoints {
    groups: BTreeMap<GroupId, GroupCheckpoints>,
    /// Acknowledged data may be lost, and no repair has been reported yet.
    pub(crate) lost_data: bool,
    /// The disk went back to an older copy, so a leader may send the node into repair at any time.
    pub(crate) rolled_back: bool,
    /// Set to the last reported checkpoint index when the default group loses its only checkpoint. A checkpoint at or
    /// after that index clears it.
    pub(crate) lost_checkpoint: Option<Index>,
    /// The next start must report log corruption.
    reported: bool,
    /// The files that [`Corruption::ShardsMissing`] moved away, by shard.
    moved_away: BTreeMap<GroupId, Vec<(String, Vec<u8>)>>,
}

#[derive(Clone, Debug, Default)]
struct GroupCheckpoints {
    /// The manifest of the newest.
    newest: Option<CheckpointSwitch>,
    /// The index of the newest checkpoint. `same_index` is set if the other one has the same index, so that either will
    /// do.
    index: Index,
    same_index: bool,
    /// The log reaches back to the other one, and nothing of it is damaged.
    spare: bool,
    /// Corruption by slot file prefix. A new checkpoint clears only that of its own slot.
    damaged: BTreeMap<String, Damaged>,
}

impl GroupCheckpoints {
    /// Whether the node is known to lose nothing with the checkpoint that `switch` wrote.
    fn has_fallback(&self, switch: Option<&CheckpointSwitch>) -> bool {
        self.spare && self.newest.as_ref() == switch
    }

    fn damaged(&self, slot: &str) -> Damaged {
        self.damaged.get(slot).copied().unwrap_or_default()
    }
}

/// Whether startup must report a slot as corrupt.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Damaged {
    #[default]
    Nothing,
    /// It must be reported.
    Observed,
    /// It may have been overwritten, or not read.
    Perhaps,
}

impl Checkpoints {
    /// Whether a replica may hold less than it has acknowledged. A restarted node acknowledges the committed entries of an
    /// installed checkpoint before its restore record is durable, so it may lose them without noticing.
    pub(crate) fn may_be_older(&self, group: GroupId) -> bool {
        self.rolled_back || group == GroupId::DEFAULT && self.lost_checkpoint.is_some()
    }

    /// Records a new current checkpoint, written locally or installed from a peer. No log precedes an installed one.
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

    /// Corrupts checkpoints and returns the affected files. Does nothing if the node could not know what it lost.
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

    /// Something durable in the log changes; says what.
    pub(crate) fn corrupt_log(&mut self, disk: &mut SimDisk, prng: &mut Prng) -> Option<String> {
        let what = log::corrupt(disk, prng)?;
        self.lost_data = true;
        self.reported = true;
        Some(what)
    }

    /// The log loses records at its end that were durable; says which.
    pub(crate) fn lose_tail(&mut self, disk: &mut SimDisk, prng: &mut Prng) -> Option<String> {
        let what = log::lose_tail(disk, prng)?;
        self.lost_data = true;
        self.reported = true;
        Some(what)
    }

    /// A node has started although a read failed. That was of an older checkpoint, which it does not count on.
    pub(crate) fn on_misread(&mut self) {
        self.groups.values_mut().for_each(|group| group.spare = false);
    }

    /// A node has started, and this is what it found. It must have noticed that
    /// its newest checkpoint or its log is damaged, and may not find damage where
    /// none is.
    pub(crate) fn on_start(&mut self, report: &str) -> Option<Violation> {
        let heals = report.contains("will be repaired from peers");
        let noticed = report.contains("the log was damaged") || heals;
        let blind = core::mem::take(&mut self.reported) && !noticed;
        // Two faults, one per slot, can do what `Corruption::Both` does at once.
        self.lost_data |= noticed && self.groups.values().any(|group| group.damaged.len() == 2);
        // A node that discards a replica for lack of space marks its log for repair itself.
        let is_discard = report.contains("was discarded to make room");
        let unwritten = noticed && !self.lost_data && !is_discard;
        self.lost_data &= heals;
        if heals {
            // The rebuilt log reaches back only to each group's newest checkpoint.
            self.groups.values_mut().for_each(|group| group.spare = false);
        }
        for (id, group) in &mut self.groups {
            group.spare &= !report.contains(&format!("the log of {id} now begins there"));
        }
        if blind || unwritten {
            let what = if blind { "is not noticed" } else { "is reported where none was injected" };
            return Some(Violation::new("corruption", format!("damage {what}: {report}")));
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

/// Checks a startup report for missed or falsely reported corruption.
fn wrong(known: &GroupCheckpoints, group: GroupId, report: &str) -> Option<Violation> {
    let prefix = format!("a damaged checkpoint of {group} was passed over, ");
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
        (Some(named), _) => format!("no file of {group} is {named:?}: {report}"),
        (None, Some(slot)) => {
            format!("{:?} of {slot}, and the start says: {report}", known.damaged(slot))
        }
        (None, None) => return None,
    };
    Some(Violation::new("corruption", what))
}

/// The index of the checkpoint that a node started from.
fn place(report: &str, group: GroupId) -> Option<Index> {
    let from = format!("{group} from a checkpoint at i");
    report.split("; ").find_map(|it| it.strip_prefix(&from)?.parse().ok().map(Index))
}

/// The beginning of the names of the files in a manifest's slot.
fn slot_of(switch: &CheckpointSwitch) -> Option<&str> {
    switch.file.strip_suffix(".manifest")
}

/// The beginning of the names of the files in a group's other slot.
fn other_slot(begin: &str) -> Option<String> {
    match begin.split_at_checked(begin.len().checked_sub(1)?)? {
        (group, "a") => Some(format!("{group}b")),
        (group, _) => Some(format!("{group}a")),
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

    fn passed_over(names: &[&str]) -> String {
        let prefix = |it: &&str| format!("; a damaged checkpoint of g0 was passed over, {it}: x");
        let names: String = names.iter().map(prefix).collect();
        format!("3 records; g0 from a checkpoint at i7{names}")
    }

    #[test]
    fn corruption_must_be_reported_once_and_only_if_it_exists() {
        let reported = &passed_over(&["state-0-b.manifest"]);
        let other = &passed_over(&["state-0-a-12.chunk"]);
        let silent = "3 records; g0 from a checkpoint at i9";
        assert!(known(Damaged::Nothing).on_start(silent).is_none());
        assert!(known(Damaged::Nothing).on_start(reported).is_some());
        assert!(known(Damaged::Observed).on_start(silent).is_some());
        for damaged in [Damaged::Nothing, Damaged::Observed, Damaged::Perhaps] {
            assert!(known(damaged).on_start(other).is_some(), "that slot is not damaged");
            assert!(known(damaged).on_start(&passed_over(&["x"])).is_some(), "x is no file of it");
        }
        let mut damaged = known(Damaged::Observed);
        assert!(damaged.on_start(reported).is_none() && damaged.on_start(silent).is_none());
        assert_eq!(damaged.groups.get(&G0).map(|group| group.index), Some(Index(9)));
    }

    /// Both went bad. The node is healed, and makes a checkpoint: over one of them.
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
            passed_over(slots) + heals
        };
        assert!(
            known.clone().on_start(&reported(&["state-0-a"])).is_some(),
            "b is worse than nothing"
        );
        assert!(known.on_start(&reported(&["state-0-a", "state-0-b"])).is_none());
        write(&mut disk, "a");
        known.on_current(G0, Index(6), true, &disk);
        assert!(known.clone().on_start(&reported(&["state-0-b"])).is_none(), "it is there still");
        assert!(known.clone().on_start(&reported(&["state-0-a"])).is_some(), "it is new");
        write(&mut disk, "b");
        known.on_current(G0, Index(7), true, &disk);
        assert!(known.on_start(&reported(&["state-0-b"])).is_some(), "both are new");
    }

    /// A node died after it wrote a checkpoint and before it said so, and once more: the
    /// files that the world knew are in the slot of one that it does not know.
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
    fn a_lost_checkpoint_excuses_only_its_group_until_it_is_replaced() {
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
