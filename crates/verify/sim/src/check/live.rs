//! Checks liveness: the cluster must recover within a bounded time after all faults have ended.

use crate::record::describe;
use crate::record::{Violation, name};
use base::{GroupId, Index};
use core::fmt;
use core::time::Duration;

/// The number of election timeouts within which the cluster must commit its first write after the
/// faults end. The write may be sent to any node.
pub const COMMIT_ELECTIONS_MAX: u32 = 10;

/// The number of election timeouts within which the nodes must converge after the faults end,
/// without new requests.
pub const CONVERGENCE_ELECTIONS_MAX: u32 = 20;

/// The number of election timeouts within which the cluster must fully recover: every node has
/// acknowledged a write, and all nodes have the same state.
pub const ELECTIONS_MAX: u32 = 20;

/// The recovery times after the faults ended, in thousandths of an election timeout. `None` means
/// that the step never happened.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RecoveryTimes {
    /// The time until all nodes converged, without new requests.
    pub level: Option<u64>,
    /// The time from convergence until any node acknowledged a write.
    pub commit: Option<u64>,
    /// The time until every node had acknowledged a write and all nodes had the same state.
    pub all: Option<u64>,
}

impl RecoveryTimes {
    /// Converts a duration to thousandths of an election timeout.
    #[must_use]
    pub fn thousandths(after: Duration, election: Duration) -> u64 {
        u64::try_from(after.as_nanos() * 1_000 / election.as_nanos().max(1)).unwrap_or(u64::MAX)
    }

    /// Returns the maximum of each field.
    #[must_use]
    pub fn max(self, other: Self) -> Self {
        Self {
            level: self.level.max(other.level),
            commit: self.commit.max(other.commit),
            all: self.all.max(other.all),
        }
    }

    /// Returns a violation if the first commit came too late. `transfer` is the extra time that
    /// followers need to catch up, in thousandths of an election timeout.
    #[must_use]
    pub fn late(&self, transfer: u64) -> Option<Violation> {
        let max = u64::from(COMMIT_ELECTIONS_MAX) * 1_000 + transfer;
        let what = || {
            let whole = max / 1_000;
            let part = max % 1_000;
            format!(
                "no write was committed within {whole}.{part:03} election timeouts after the \
                 faults ended"
            )
        };
        let late = self.commit.is_none_or(|commit| commit > max);
        late.then(|| Violation::new("live", what()))
    }
}

impl fmt::Display for RecoveryTimes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |it: Option<u64>| match it {
            Some(it) => format!("{}.{:03}", it / 1_000, it % 1_000),
            None => "never".into(),
        };
        write!(
            f,
            "  recovery time in election timeouts: replicas converged {} (limit \
             {CONVERGENCE_ELECTIONS_MAX}), first commit {} (limit {COMMIT_ELECTIONS_MAX}), all \
             nodes serving {} (limit {ELECTIONS_MAX})",
            describe(self.level),
            describe(self.commit),
            describe(self.all)
        )
    }
}

/// A node's applied index and state hash for each group.
pub type States = Vec<(GroupId, Option<(Index, u64)>)>;

/// The recovery status of one node after the faults have ended.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NodeRecovery {
    /// Whether the node has acknowledged a write.
    pub wrote: bool,
    /// Whether the node has repaired all data loss.
    pub whole: bool,
    /// The node's applied index and state hash for each group.
    pub states: States,
}

/// Returns true if the cluster has fully recovered.
#[must_use]
pub fn done(nodes: &[NodeRecovery]) -> bool {
    check(nodes, Duration::ZERO).is_empty()
}

/// Returns a violation for each recovery condition that is still unmet after `waited`.
#[must_use]
pub fn check(nodes: &[NodeRecovery], waited: Duration) -> Vec<Violation> {
    let mut found = Vec::new();
    let mut late =
        |what: String| found.push(Violation::new("live", format!("{what} within {waited:.1?}")));
    for (node, healed) in nodes.iter().enumerate() {
        if !healed.wrote {
            late(format!("{} did not acknowledge a write", name(node)));
        }
        if !healed.whole {
            late(format!("{} did not repair its log", name(node)));
        }
    }
    let states: Vec<States> = nodes.iter().map(|it| it.states.clone()).collect();
    found.extend(unconverged(&states, waited));
    found
}

/// Returns a violation for each node whose state still differs from the first node's after
/// `waited`.
#[must_use]
pub fn unconverged(states: &[States], waited: Duration) -> Vec<Violation> {
    let Some(first) = states.first() else { return Vec::new() };
    let others = states.iter().enumerate().skip(1).filter(|(_, held)| *held != first);
    let what = |(node, held): (usize, &States)| {
        let node = name(node);
        format!(
            "{node} and n1 did not converge within {waited:.1?}: {node} has {}; n1 has {}",
            describe_states(held),
            describe_states(first)
        )
    };
    others.map(|it| Violation::new("live", what(it))).collect()
}

fn describe_states(states: &States) -> String {
    describe::list(states.iter().map(|(group, state)| match state {
        Some((index, hash)) => format!("{group} at index {} with hash {hash:x}", index.0),
        None => format!("no state for {group}"),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn healed(wrote: bool, applied: u64) -> NodeRecovery {
        NodeRecovery {
            wrote,
            whole: true,
            states: vec![(GroupId::DEFAULT, Some((Index(applied), 1)))],
        }
    }

    #[test]
    fn recovered_cluster_passes() {
        assert!(done(&[healed(true, 5), healed(true, 5)]));
    }

    #[test]
    fn node_that_acknowledges_no_write_is_detected() {
        let found = check(&[healed(true, 5), healed(false, 5)], Duration::from_secs(1));
        assert!(found[0].what.contains("n2 did not acknowledge a write"));
    }

    #[test]
    fn late_first_commit_after_recovery_is_detected() {
        let after = |millis| {
            let after = Duration::from_millis(millis);
            let election = Duration::from_millis(100);
            RecoveryTimes {
                commit: Some(RecoveryTimes::thousandths(after, election)),
                ..RecoveryTimes::default()
            }
        };
        assert_eq!(after(1_000).late(0), None);
        assert!(after(1_001).late(0).is_some());
        assert_eq!(after(1_500).late(5_000), None, "the transfer time extends the deadline");
        assert!(RecoveryTimes::default().late(0).is_some(), "no write was committed");
        assert_eq!(after(250).max(after(170)).commit, Some(2_500));
        assert!(after(1_234).to_string().contains("first commit 12.340 (limit 10)"));
    }

    #[test]
    fn node_with_an_unrepaired_log_is_detected() {
        let found = check(
            &[healed(true, 5), NodeRecovery { whole: false, ..healed(true, 5) }],
            Duration::ZERO,
        );
        assert!(found[0].what.contains("n2 did not repair its log"));
    }

    #[test]
    fn node_that_does_not_catch_up_is_detected() {
        assert!(!done(&[healed(true, 5), healed(true, 4)]));
    }
}
