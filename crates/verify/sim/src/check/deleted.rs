//! Checks that a deleted keyspace leaves no data behind, and that it is empty when it is re-created
//! under the same name.

use crate::hardware::disk::StoredGroups;
use crate::record::{Violation, name};
use base::GroupId;
use std::collections::BTreeSet;

/// The expected contents of a keyspace that is repeatedly deleted and re-created. No key is written
/// twice.
#[derive(Clone, Debug, Default)]
pub struct ExpectedContents {
    /// The keys with an acknowledged write since the keyspace was last created.
    acknowledged: BTreeSet<u64>,
    /// The keys of all writes with an unknown outcome. Such a write may take effect much later,
    /// even after the keyspace is re-created.
    unknown: BTreeSet<u64>,
}

impl ExpectedContents {
    /// Records that the keyspace was created, and is therefore empty.
    pub fn on_created(&mut self) {
        self.acknowledged.clear();
    }

    /// Records the outcome of a write to `key`.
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
        let lost =
            lost.map(|key| format!("key {key} is missing, although its write was acknowledged"));
        let written = |key: &u64| self.acknowledged.contains(key) || self.unknown.contains(key);
        let old = found.iter().find(|key| !written(key));
        let old =
            old.map(|key| format!("key {key} still exists, although its keyspace was deleted"));
        lost.or(old).map(|what| Violation::new("deleted", what))
    }

    /// Checks the sum in a counter keyspace, where each write adds one.
    #[must_use]
    pub fn check_count(&self, sum: i64) -> Option<Violation> {
        let least = self.acknowledged.len() as i64;
        let unknown = self.unknown.len() as i64;
        let fits = (least..=least + unknown).contains(&sum);
        let what = format!(
            "the counter is {sum} after {least} acknowledged increments and {unknown} with an \
             unknown outcome"
        );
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
        Some(format!("{} still has {what} {count} deleted shards, including {first}", name(node)))
    };
    let checkpoints = of("checkpoints of", &held.checkpoints);
    let what = checkpoints.or_else(|| of("floor file entries for", &held.floor))?;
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
        assert!(contents.check(&[2]).is_some(), "an acknowledged key is missing");
        assert!(contents.check_count(1).is_none() && contents.check_count(2).is_none());
        assert!(contents.check_count(0).is_some() && contents.check_count(3).is_some());
        contents.on_created();
        contents.on_write(3, true);
        assert!(contents.check(&[2, 3]).is_none(), "an unacknowledged write may apply late");
        assert!(contents.check(&[1, 3]).is_some(), "a deleted key has reappeared");
        assert!(contents.check(&[1, 2]).is_some(), "these keys are from the old keyspace");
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
