//! Tests sharded keyspaces under faults, including shard moves, rebuilds and permission changes.

use crate::size;
use base::check::Mark;
use sim::faults::scenario;
use sim::faults::scenario::Scenario;
use sim::params::{ProtocolKind, Theme};
use sim::run::report::Marks;
use sim::swarm::{SwarmReport, swarm_with};
use sim::{Options, run};
use std::io::Write;

/// The code paths that the seeds must reach between them for the test to be meaningful.
const REACHED: &[Mark] = &[
    Mark::ElectionWon,
    Mark::HistoryPulled,
    Mark::RemoteLeaseAttached,
    Mark::RemoteLeaseEnded,
    Mark::Quiesced,
    Mark::CheckpointInstalled,
    Mark::RemovedAfterDrain,
];

fn swarm(count: u64, options: &Options) -> SwarmReport {
    let report = swarm_with(size::selected_or(1_000..1_000 + count), options, 2, &|_| ());
    writeln!(std::io::stdout(), "{report}").expect("write output");
    assert!(report.passed(), "{report}");
    assert!(report.counts.other_entries > 1_000, "the logs of shards were not checked");
    report
}

/// Returns `total` divided by the number of seeds in the report.
fn per_seed(total: u64, report: &SwarmReport) -> f64 {
    total as f64 / report.seeds.clone().count() as f64
}

#[test]
#[ignore = "long"]
fn shards_survive_the_loss_of_their_checkpoints_and_of_the_log() {
    for protocol in ProtocolKind::ALL.iter().copied() {
        let theme = Some(Theme::ShardDamage);
        let report = swarm(size::scaled(24), &Options { theme, protocol, ..Options::default() });
        assert!(report.counts.repairs > 0, "no node repaired its log");
    }
}

/// Once a revocation has been acknowledged, no operation that needs the permission may succeed.
/// This includes requests to nodes that have not applied the revocation yet, and writes that were
/// already in flight.
#[test]
#[ignore = "long"]
fn a_revoked_permission_has_no_effect() {
    for protocol in ProtocolKind::ALL.iter().copied() {
        let theme = Some(Theme::Users);
        let report = swarm(size::scaled(40), &Options { theme, protocol, ..Options::default() });
        assert!(per_seed(report.counts.revoked, &report) > 2.5, "too few permissions were revoked");
    }
}

/// Regression test: a node that was wiped or lagging allowed an anonymous client to disable
/// authentication.
#[test]
#[ignore = "long"]
fn node_with_missing_auth_state_rejects_anonymous_requests() {
    for name in ["forgotten-users", "missed-users"] {
        let text = scenario::text(name).expect("a named scenario");
        let scenario = Some(Scenario::parse(text).expect("a valid scenario"));
        for (seed, protocol) in (0..6).zip(ProtocolKind::ALL.iter().copied().cycle()) {
            let scenario = scenario.clone();
            let report = run(Options { seed, scenario, protocol, ..Options::default() });
            assert!(report.passed() && report.counts.intrusions > 20, "{report}");
        }
    }
}

/// Revokes permissions in a cluster with high latency, low bandwidth and slow disks. The cluster
/// must make progress throughout the run.
#[test]
#[ignore = "long"]
fn cluster_with_auth_makes_progress_over_a_wide_area_network() {
    for protocol in ProtocolKind::ALL.iter().copied() {
        let report =
            swarm(40, &Options { theme: Some(Theme::Wan), protocol, ..Options::default() });
        assert!(
            per_seed(report.counts.revoked, &report) > 0.75,
            "too few permissions were revoked"
        );
    }
}

#[test]
#[ignore = "long"]
fn moving_shards_keep_their_guarantees() {
    let report = swarm(40, &Options { theme: Some(Theme::Shards), ..Options::default() });
    size::assert_reached(&report.marks, REACHED);
    assert!(per_seed(report.counts.reassigned, &report) > 2.5, "too few shards were moved");
    assert!(per_seed(report.counts.relayed, &report) > 2.5, "too few watches were relayed");
}

#[test]
#[ignore = "long"]
fn a_cluster_that_repairs_itself_keeps_its_guarantees() {
    let before = Marks::now();
    for protocol in ProtocolKind::ALL.iter().copied() {
        swarm(8, &Options { theme: Some(Theme::Repair), protocol, ..Options::default() });
    }
    let wanted = [Mark::VoterReplaced, Mark::DeadMemberRemoved, Mark::WatchRelayed];
    size::assert_reached(&Marks::now().since(&before), &wanted);
}

#[test]
#[ignore = "long"]
fn keyspaces_keep_their_guarantees_while_they_are_rebuilt() {
    let before = Marks::now();
    for protocol in ProtocolKind::ALL.iter().copied() {
        swarm(8, &Options { theme: Some(Theme::Rebuilds), protocol, ..Options::default() });
    }
    size::assert_reached(
        &Marks::now().since(&before),
        &[Mark::RebuildSwitched, Mark::RebuildIgnoredLatePage, Mark::WatchSurvivedRebuild],
    );
}

#[test]
#[ignore = "long"]
fn nine_members_with_the_largest_groups_keep_the_guarantees_of_all_apis() {
    for protocol in ProtocolKind::ALL.iter().copied() {
        swarm(2, &Options { theme: Some(Theme::Large), protocol, ..Options::default() });
    }
}

#[test]
#[ignore = "long"]
fn heartbeat_peers_per_node_do_not_grow_with_cluster_size() {
    let costs = sim::run::scale::idle_costs(40, 10).expect("a working cluster");
    assert!(costs.neighbours <= 6 && costs.neighbours_max == 39, "{costs:?}");
}

/// Checks reads while sessions move between nodes, shards are reassigned and clocks drift.
#[test]
#[ignore = "long"]
fn every_read_satisfies_its_reported_consistency_level() {
    for protocol in ProtocolKind::ALL.iter().copied() {
        let theme = Some(Theme::Consistency);
        let report = swarm(size::scaled(10), &Options { theme, protocol, ..Options::default() });
        assert!(per_seed(report.counts.weak_reads, &report) > 100.0, "too few weak reads");
    }
}

/// Regression test: the file that records where the log starts listed every shard that had ever
/// existed. Once it became too large to write, all nodes stopped, and they stopped again after
/// every restart.
#[test]
#[ignore = "long"]
fn hundreds_of_deleted_shards_leave_no_state_behind() {
    let text = scenario::text("deleted-keyspaces").expect("a named scenario");
    let scenario = Some(Scenario::parse(text).expect("a valid scenario"));
    for (seed, protocol) in (0..).zip(ProtocolKind::ALL.iter().copied()) {
        let scenario = scenario.clone();
        let report = run(Options { seed, scenario, protocol, ..Options::default() });
        assert!(report.passed() && report.counts.deleted >= 600, "{report}");
    }
}
