//! Checks liveness: the cluster must recover in bounded time after all faults are healed.

use crate::record::{Violation, name};
use base::{GroupId, Index};
use core::fmt;
use core::time::Duration;

/// How many election timeouts the healed cluster may take until it commits
/// the first write, wherever that is asked for.
pub const COMMIT_ELECTIONS_MAX: u32 = 10;

/// How many election timeouts the healed nodes may take to converge without new requests.
pub const CONVERGENCE_ELECTIONS_MAX: u32 = 20;

/// How many election timeouts it may take for all of it: a write
/// acknowledged at every node, and all states the same.
pub const ELECTIONS_MAX: u32 = 20;

/// How soon a healed cluster worked again, in thousandths of its election timeout.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RecoveryTimes {
    /// Until all nodes converged, without new requests.
    pub level: Option<u64>,
    /// From then on until the first write was acknowledged anywhere; none was,
    /// if this is `None`.
    pub commit: Option<u64>,
    /// Until every node had acknowledged one and all held the same.
    pub all: Option<u64>,
}

impl RecoveryTimes {
    /// Converts a duration to thousandths of an election timeout.
    #[must_use]
    pub fn thousandths(after: Duration, election: Duration) -> u64 {
        u64::try_from(after.as_nanos() * 1_000 / election.as_nanos().max(1)).unwrap_or(u64::MAX)
    }

    /// The later of both.
    #[must_use]
    pub fn max(self, other: Self) -> Self {
        Self {
            level: self.level.max(other.level),
            commit: self.commit.max(other.commit),
            all: self.all.max(other.all),
        }
    }

    /// A first commit that came too late is a violation. What followers lack needs `transfer` before
    /// it, in thousandths of an election timeout.
    #[must_use]
    pub fn late(&self, transfer: u64) -> Option<Violation> {
        let max = u64::from(COMMIT_ELECTIONS_MAX) * 1_000 + transfer;
        let what = || {
            let whole = max / 1_000;
            let part = max % 1_000;
            format!("the first commit took more than {whole}.{part:03} election timeouts")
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
            "  after the faults ended, in election timeouts: replicas converged {} (at most {CONVERGENCE_ELECTIONS_MAX}); then first commit {} (at most {COMMIT_ELECTIONS_MAX}) · all nodes {} (at most {ELECTIONS_MAX})",
            describe(self.level),
            describe(self.commit),
            describe(self.all)
        )
    }
}

/// How far a node applied each group, and the hash of what it holds.
pub type States = Vec<(GroupId, Option<(Index, u64)>)>;

/// What one node showed after the healing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NodeRecovery {
    /// Whether it acknowledged a write.
    pub wrote: bool,
    /// Whether it has repaired any data loss.
    pub whole: bool,
    /// How far it applied each group, and the hash of what it holds.
    pub states: States,
}

/// Whether the cluster has fully recovered.
#[must_use]
pub fn done(nodes: &[NodeRecovery]) -> bool {
    check(nodes, Duration::ZERO).is_empty()
}

/// Reports the recovery conditions that are unmet after `waited`.
#[must_use]
pub fn check(nodes: &[NodeRecovery], waited: Duration) -> Vec<Violation> {
    let mut found = Vec::new();
    let mut late =
        |what: String| found.push(Violation::new("live", format!("{what} within {waited:.1?}")));
    for (node, healed) in nodes.iter().enumerate() {
        if !healed.wrote {
            late(format!("{} acknowledged no write", name(node)));
        }
        if !healed.whole {
            late(format!("{} has not repaired its log", name(node)));
        }
    }
    let states: Vec<States> = nodes.iter().map(|it| it.states.clone()).collect();
    found.extend(uneven(&states, waited));
    found
}

/// Reports the nodes whose state differs from the first node's after `waited`.
#[must_use]
pub fn uneven(states: &[States], waited: Duration) -> Vec<Violation> {
    let Some(first) = states.first() else { return Vec::new() };
    let others = states.iter().enumerate().skip(1).filter(|(_, held)| *held != first);
    let what = |(node, held): (usize, &States)| {
        let node = name(node);
        format!("{node} is at {held:?}, n1 at {first:?}: not the same within {waited:.1?}")
    };
    others.map(|it| Violation::new("live", what(it))).collect()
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
        assert!(found[0].what.contains("n2 acknowledged no write"));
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
        assert_eq!(after(1_500).late(5_000), None, "their links were busy for so long");
        assert!(RecoveryTimes::default().late(0).is_some(), "none at all");
        assert_eq!(after(250).max(after(170)).commit, Some(2_500));
        assert!(after(1_234).to_string().contains("first commit 12.340 (at most 10)"));
    }

    #[test]
    fn node_with_an_unrepaired_log_is_detected() {
        let found = check(
            &[healed(true, 5), NodeRecovery { whole: false, ..healed(true, 5) }],
            Duration::ZERO,
        );
        assert!(found[0].what.contains("n2 has not repaired its log"));
    }

    #[test]
    fn node_that_does_not_catch_up_is_detected() {
        assert!(!done(&[healed(true, 5), healed(true, 4)]));
    }
}
