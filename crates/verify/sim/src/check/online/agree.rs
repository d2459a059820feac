//! Checks agreement between replicas. At the same index they must have the same state and identical
//! checkpoints, and each term must have at most one leader.

use crate::record::{Violation, name};
use base::{GroupId, Index};
use std::collections::BTreeMap;

/// The states, checkpoints and leaders observed so far, across restarts.
#[derive(Clone, Debug, Default)]
pub struct AgreementChecker {
    hashes: BTreeMap<(GroupId, Index), (u64, usize)>,
    checkpoints: BTreeMap<(GroupId, Index), (u64, usize)>,
    leaders: BTreeMap<(GroupId, u64), usize>,
    /// The number of checkpoints that were compared with another node's.
    compared: u64,
}

impl AgreementChecker {
    /// Checks a replica's state hash at an applied index.
    pub fn state(
        &mut self,
        node: usize,
        group: GroupId,
        applied: Index,
        hash: u64,
    ) -> Option<Violation> {
        let (other_hash, other) = *self.hashes.entry((group, applied)).or_insert((hash, node));
        let what = || {
            let node = name(node);
            let other = name(other);
            format!(
                "the replicas of {group} diverged at entry {applied}: {node} has state hash \
                 {hash:x}, but {other} had {other_hash:x}"
            )
        };
        (other_hash != hash).then(|| Violation::new("agree", what()))
    }

    /// Checks a checkpoint at an index. The hash covers the names of its chunks, which are
    /// content-addressed.
    pub fn checkpoint(
        &mut self,
        node: usize,
        group: GroupId,
        index: Index,
        hash: u64,
    ) -> Option<Violation> {
        let (other_hash, other) = *self.checkpoints.entry((group, index)).or_insert((hash, node));
        self.compared += u64::from(other != node);
        let what = || {
            let node = name(node);
            let other = name(other);
            format!("the checkpoints of {group} at entry {index} differ between {node} and {other}")
        };
        (other_hash != hash).then(|| Violation::new("agree", what()))
    }

    /// Checks the leader that `node` reports for a term.
    pub fn leader(
        &mut self,
        node: usize,
        group: GroupId,
        term: u64,
        leader: usize,
    ) -> Option<Violation> {
        let known = *self.leaders.entry((group, term)).or_insert(leader);
        let what = || {
            let known = name(known);
            let node = name(node);
            let leader = name(leader);
            format!(
                "two leaders in term {term} of {group}: {known} was elected, but {node} reports \
                 {leader} as the leader"
            )
        };
        (known != leader).then(|| Violation::new("agree", what()))
    }

    /// Returns the number of terms in which a leader was elected.
    #[must_use]
    pub fn elections(&self) -> usize {
        self.leaders.len()
    }

    /// Returns the number of checkpoints that were compared between nodes.
    #[must_use]
    pub const fn checkpoints(&self) -> u64 {
        self.compared
    }

    /// Returns the number of distinct states that were recorded for comparison.
    #[must_use]
    pub fn states(&self) -> usize {
        self.hashes.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId::DEFAULT;

    #[test]
    fn divergent_states_at_one_index_are_detected() {
        let mut agree = AgreementChecker::default();
        assert_eq!(agree.state(1, GROUP, Index(5), 7), None);
        assert_eq!(agree.state(2, GROUP, Index(5), 7), None);
        assert_eq!(agree.state(2, GROUP, Index(6), 8), None);
        assert!(agree.state(1, GROUP, Index(6), 9).is_some());
        assert!(agree.state(1, GroupId::METADATA, Index(6), 9).is_none());
    }

    #[test]
    fn divergent_checkpoints_at_one_index_are_detected() {
        let mut agree = AgreementChecker::default();
        assert_eq!(agree.checkpoint(1, GROUP, Index(5), 7), None);
        assert_eq!(agree.checkpoint(2, GROUP, Index(5), 7), None);
        assert_eq!(agree.checkpoint(2, GROUP, Index(6), 8), None);
        let found = agree.checkpoint(0, GROUP, Index(6), 9).expect("the hashes differ");
        assert!(found.what.contains("i6 differ between n1 and n3"));
        assert_eq!(agree.checkpoints(), 2);
    }

    #[test]
    fn two_leaders_in_one_term_are_detected() {
        let mut agree = AgreementChecker::default();
        assert_eq!(agree.leader(1, GROUP, 3, 1), None);
        assert_eq!(agree.leader(2, GROUP, 3, 1), None);
        assert_eq!(agree.leader(2, GROUP, 4, 2), None);
        assert!(agree.leader(3, GROUP, 3, 3).is_some());
    }
}
