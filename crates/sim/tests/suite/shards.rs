//! What is spread over several shards: a keyspace that moves all the time, and what a user may do with one, while
//! everything else goes wrong.

use base::check::Mark;
use sim::faults::scenario;
use sim::faults::scenario::Scenario;
use sim::params::{ProtocolKind, Theme};
use sim::swarm::{SwarmReport, swarm_with};
use sim::{Options, run};
use std::io::Write;

/// What these seeds must get to, or they prove little.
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
    let chosen = std::env::var("TRIMARAN_SEEDS").ok();
    let parsed = chosen.as_deref().and_then(|text| {
        let (from, to) = text.split_once("..")?;
        Some(from.parse().ok()?..to.parse().ok()?)
    });
    let report = swarm_with(parsed.unwrap_or(1_000..1_000 + count), options, 2, &|_| ());
    writeln!(std::io::stdout(), "{report}").expect("a place to write to");
    assert!(report.passed(), "{report}");
    assert!(report.counts.other_entries > 1_000, "the logs of shards were not checked");
    report
}

/// After the loss of a right was acknowledged nothing that needs it is done any more: also not at a node that has
/// not heard of it, and no write that was on its way.
#[test]
fn a_revoked_permission_has_no_effect() {
    for protocol in ProtocolKind::ALL.iter().copied() {
        let theme = Some(Theme::Users);
        let report = swarm(40, &Options { theme, protocol, ..Options::default() });
        assert!(report.counts.revoked > 100, "rights were hardly taken away");
    }
}

/// A node that was empty or behind once let a caller without a user disable authentication.
#[test]
fn a_node_that_knows_of_no_users_lets_nobody_in() {
    for name in ["forgotten-users", "missed-users"] {
        let text = scenario::text(name).expect("a named scenario");
        let scenario = Some(Scenario::parse(text).expect("a scenario that can be read"));
        for (seed, protocol) in (0..6).zip(ProtocolKind::ALL.iter().copied().cycle()) {
            let scenario = scenario.clone();
            let report = run(Options { seed, scenario, protocol, ..Options::default() });
            assert!(report.passed() && report.counts.intrusions > 20, "{report}");
        }
    }
}

/// The same on far and narrow links and slow disks, where progress is demanded all the time.
#[test]
fn a_cluster_with_users_goes_on_over_a_wide_area_network() {
    for protocol in ProtocolKind::ALL.iter().copied() {
        let report =
            swarm(40, &Options { theme: Some(Theme::Wan), protocol, ..Options::default() });
        assert!(report.counts.revoked > 30, "rights were hardly taken away");
    }
}

#[test]
fn moving_shards_keep_their_guarantees() {
    let report = swarm(40, &Options { theme: Some(Theme::Shards), ..Options::default() });
    let missed: Vec<_> = REACHED.iter().filter(|mark| report.marks.count(**mark) == 0).collect();
    assert!(missed.is_empty(), "never reached: {missed:?}");
    assert!(report.counts.reassigned > 100, "shards were hardly moved");
    assert!(report.counts.relayed > 100, "watches were hardly relayed");
}

#[test]
fn a_cluster_that_repairs_itself_keeps_its_guarantees() {
    let mut reached =
        [Mark::VoterReplaced, Mark::DeadMemberRemoved, Mark::WatchRelayed].map(|it| (it, 0));
    for protocol in ProtocolKind::ALL.iter().copied() {
        let report =
            swarm(8, &Options { theme: Some(Theme::Repair), protocol, ..Options::default() });
        reached.iter_mut().for_each(|(mark, count)| *count += report.marks.count(*mark));
    }
    assert!(reached.iter().all(|(_, count)| *count > 0), "{reached:?}");
}

#[test]
fn the_heartbeats_of_a_node_do_not_grow_with_the_cluster() {
    let costs = sim::run::scale::idle_costs(40, 10).expect("a cluster that works");
    assert!(costs.neighbours <= 6 && costs.neighbours_max == 39, "{costs:?}");
}

/// Sessions move between nodes, shards move under them, and clocks drift.
#[test]
fn every_read_gets_the_level_that_it_is_told() {
    for protocol in ProtocolKind::ALL.iter().copied() {
        let theme = Some(Theme::Consistency);
        let report = swarm(10, &Options { theme, protocol, ..Options::default() });
        assert!(report.counts.weak_reads > 1_000, "hardly any read was weak");
    }
}

/// The file that says where the log begins once named every shard that ever was. When it was too large to be
/// written all nodes stopped, and did so again at every start.
#[test]
fn hundreds_of_deleted_shards_leave_nothing() {
    let text = scenario::text("deleted-keyspaces").expect("a named scenario");
    let scenario = Some(Scenario::parse(text).expect("a scenario that can be read"));
    for (seed, protocol) in (0..).zip(ProtocolKind::ALL.iter().copied()) {
        let scenario = scenario.clone();
        let report = run(Options { seed, scenario, protocol, ..Options::default() });
        assert!(report.passed() && report.counts.deleted >= 600, "{report}");
    }
}
