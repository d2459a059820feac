//! Checks that a deleted keyspace leaves nothing behind, and is empty when re-created under the same name.

use crate::hardware::disk::StoredGroups;
use crate::record::{Violation, name};
use base::GroupId;
use std::collections::BTreeSet;

/// The expected contents of a keyspace that is repeatedly deleted and re-created. No key is written twice.
#[derive(Clone, Debug, Default)]
pub struct ExpectedContents {
    /// Written since the keyspace was last made, and acknowledged.
    acknowledged: BTreeSet<u64>,
    /// Written at any time, with an unknown outcome: these may take effect late.
    unknown: BTreeSet<u64>,
}

impl ExpectedContents {
    /// The keyspace was made: it is empty.
    pub fn on_created(&mut self) {
        self.acknowledged.clear();
    }

    /// A write of this key ended.
    pub fn on_write(&mut self, key: u64, acknowledged: bool) {
        if acknowledged {
            self.acknowledged.insert(key)
        } else {
            self.unknown.insert(key)
        };
    }

    /// Checks the keys that a read returned.
    #[must_use]
    pub fn check(&self, found: &[u64]) -> Option<Violation> {
        let lost = self.acknowledged.iter().find(|key| !found.contains(key));
        let lost = lost.map(|key| format!("key {key} was acknowledged and is not there"));
        let written = |key: &u64| self.acknowledged.contains(key) || self.unknown.contains(key);
        let old = found.iter().find(|key| !written(key));
        let old = old.map(|key| format!("key {key} is there and was deleted with its keyspace"));
        lost.or(old).map(|what| Violation::new("deleted", what))
    }

    /// Checks the sum of a counter keyspace, to which each write added one.
    #[must_use]
    pub fn check_count(&self, sum: i64) -> Option<Violation> {
        let least = self.acknowledged.len() as i64;
        let unknown = self.unknown.len() as i64;
        let fits = (least..=least + unknown).contains(&sum);
        let what = format!("counted {sum}, acknowledged {least}, and of {unknown} it is unknown");
        (!fits).then(|| Violation::new("deleted", what))
    }
}

/// Checks that a node has removed every group that is not in `living`.
#[must_use]
pub fn leftovers(
    node: usize,
    held: &StoredGroups,
    living: &BTreeSet<GroupId>,
) -> Option<Violation> {
    let of = |what: &str, groups: &BTreeSet<GroupId>| {
        let dead: Vec<&GroupId> = groups.difference(living).collect();
        let count = dead.len();
        let first = dead.first()?;
        Some(format!("{}: {what} {count} deleted shards, {first} first", name(node)))
    };
    let checkpoints = of("there are checkpoints of", &held.checkpoints);
    let what = checkpoints.or_else(|| of("the beginning of the log names", &held.floor))?;
    Some(Violation::new("deleted", what))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resurrected_or_lost_keys_are_detected() {
        let mut contents = ExpectedContents::default();
        contents.on_write(1, true);
        contents.on_write(2, false);
        assert!(contents.check(&[1]).is_none() && contents.check(&[1, 2]).is_none());
        assert!(contents.check(&[2]).is_some(), "it was acknowledged");
        assert!(contents.check_count(1).is_none() && contents.check_count(2).is_none());
        assert!(contents.check_count(0).is_some() && contents.check_count(3).is_some());
        contents.on_created();
        contents.on_write(3, true);
        assert!(contents.check(&[2, 3]).is_none(), "it may have come late");
        assert!(contents.check(&[1, 3]).is_some(), "it was deleted");
        assert!(contents.check(&[1, 2]).is_some(), "that is the old keyspace");
    }

    #[test]
    fn leftover_files_of_deleted_groups_are_detected() {
        let groups = |ids: &[u64]| ids.iter().copied().map(GroupId).collect::<BTreeSet<_>>();
        let check = |checkpoints: &[u64], floor: &[u64]| {
            let held = StoredGroups { checkpoints: groups(checkpoints), floor: groups(floor) };
            leftovers(0, &held, &groups(&[0, 1, 7]))
        };
        assert_eq!(check(&[0, 1], &[1, 7]), None);
        assert!(check(&[0, 1, 6], &[1]).is_some());
        assert!(check(&[0, 1], &[0, 1, 2, 3]).is_some_and(|it| it.what.contains("2 deleted")));
    }
}
