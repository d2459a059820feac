//! Checks that a torture run exercised everything that it is meant to. A long run fails if its
//! coverage is incomplete.

use super::clients::World;
use super::history::{History, Outcome, Step};
use super::nodes::Nodes;
use std::sync::atomic::Ordering;

/// The number of rounds after which every event must have occurred, except those that need a long
/// absence.
pub(crate) const ENOUGH: u64 = 20;
/// The number of rounds after which a node must have installed a checkpoint from a peer.
pub(crate) const MANY: u64 = 100;

/// Counts of the events that a run should cover.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Coverage {
    pub(crate) checkpoints: usize,
    /// The number of checkpoints that lagging nodes installed from their peers.
    pub(crate) checkpoints_installed: usize,
    pub(crate) compactions: usize,
    pub(crate) resumed: usize,
    /// The number of watches that started at a compacted revision.
    pub(crate) compacted: usize,
    /// The number of leases with a key, followed by the number of their renewals.
    pub(crate) leases: usize,
    pub(crate) renewals: usize,
    /// The number of keys that were deleted because their lease expired.
    pub(crate) expired: usize,
    /// The number of successful linearizable reads, followed by the number of successful writes.
    pub(crate) reads: usize,
    pub(crate) writes: usize,
    /// The number of writes with an unknown outcome.
    pub(crate) unknown: usize,
}

impl Coverage {
    /// Collects the counts from the client history and the node logs.
    pub(crate) fn of(world: &World, nodes: &Nodes) -> Self {
        let count = |counter: &std::sync::atomic::AtomicU64| {
            usize::try_from(counter.load(Ordering::Relaxed)).expect("fits in integer")
        };
        let seen = world.notes.with(|history| seen(history));
        Self {
            checkpoints: nodes.output("wrote checkpoint"),
            checkpoints_installed: nodes.output("installed checkpoint"),
            compactions: count(&world.compactions),
            resumed: count(&world.resumed_watches),
            compacted: count(&world.compacted_watches),
            ..seen
        }
    }

    /// Formats the counts that are available during the run. Watches and leases are only recorded
    /// when they end.
    pub(crate) fn so_far(&self) -> String {
        let Self {
            writes, unknown, checkpoints, checkpoints_installed, compactions, resumed, ..
        } = self;
        format!(
            "{writes} writes ({unknown} unknown), {checkpoints} checkpoints made, {checkpoints_installed} \
             taken over, {compactions} compactions, watches resumed {resumed} times"
        )
    }

    /// Returns the events that should have occurred within `rounds` rounds but did not.
    pub(crate) fn missing(&self, rounds: u64) -> Vec<&'static str> {
        let must = |from: u64, count: usize, what| (rounds >= from && count == 0).then_some(what);
        let all = [
            must(1, self.writes, "no write was acknowledged"),
            must(1, self.reads, "no linearizable read was answered"),
            must(ENOUGH, self.checkpoints, "no checkpoint was made"),
            must(ENOUGH, self.compactions, "nothing was compacted"),
            must(ENOUGH, self.resumed, "no watch was resumed"),
            must(ENOUGH, self.compacted, "no watch began where history was gone"),
            must(ENOUGH, self.leases, "no lease held a key"),
            must(ENOUGH, self.renewals, "no lease was renewed"),
            must(ENOUGH, self.expired, "no lease came to its end"),
            must(MANY, self.checkpoints_installed, "no checkpoint was taken over"),
        ];
        all.into_iter().flatten().collect()
    }
}

fn seen(history: &History) -> Coverage {
    let told = history.watches.iter().flat_map(|watch| &watch.steps);
    let gone = told.filter_map(|step| match step {
        Step::Resolved(event, _) if event.value.is_none() => Some(event.key.as_str()),
        _ => None,
    });
    let gone: std::collections::BTreeSet<&str> = gone.collect();
    let with = |outcome: fn(&Outcome) -> bool| {
        history.writes.iter().filter(|write| outcome(&write.outcome)).count()
    };
    Coverage {
        leases: history.leases.iter().filter(|lease| lease.revision > 0).count(),
        // The first entry is the grant itself.
        renewals: history.leases.iter().map(|lease| lease.renewals.len() - 1).sum(),
        expired: history.leases.iter().filter(|lease| gone.contains(&*lease.key)).count(),
        reads: history.reads.iter().filter(|read| read.linearizable).count(),
        writes: with(|outcome| matches!(outcome, Outcome::Done(_))),
        unknown: with(|outcome| matches!(outcome, Outcome::Unknown)),
        ..Coverage::default()
    }
}

impl std::fmt::Display for Coverage {
    fn fmt(&self, to: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            to,
            "{} writes ({} unknown), {} reads, {} checkpoints made, {} taken over, \
             {} compactions, watches resumed {} times and {} times because of compaction, \
             {} leases renewed {} times, {} ended",
            self.writes,
            self.unknown,
            self.reads,
            self.checkpoints,
            self.checkpoints_installed,
            self.compactions,
            self.resumed,
            self.compacted,
            self.leases,
            self.renewals,
            self.expired
        )
    }
}

#[test]
fn coverage_check_lists_the_events_that_a_run_never_reached() {
    let nothing = Coverage::default();
    assert_eq!(nothing.missing(1).len(), 2);
    assert!(nothing.missing(ENOUGH).contains(&"no checkpoint was made"));
    assert!(!nothing.missing(MANY - 1).contains(&"no checkpoint was taken over"));
    assert!(nothing.missing(MANY).contains(&"no checkpoint was taken over"));
    let all = Coverage {
        checkpoints: 1,
        checkpoints_installed: 1,
        compactions: 1,
        resumed: 1,
        compacted: 1,
        leases: 1,
        renewals: 1,
        expired: 1,
        reads: 1,
        writes: 1,
        unknown: 0,
    };
    assert_eq!(all.missing(MANY), [""; 0]);
}
