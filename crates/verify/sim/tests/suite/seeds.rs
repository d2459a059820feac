//! One seed is one world; what once failed passes; and a disk that lies is found out.

use base::prng::Prng;
use sim::faults::scenario;
use sim::faults::scenario::Scenario;
use sim::params::{Network, ProtocolKind, Theme};
use sim::record::Violation;
use sim::run::run_script;
use sim::world::Capture;
use sim::{Options, run};
use std::time::Duration;

fn trace(seed: u64) -> u64 {
    run(Options { seed, ..Options::default() }).trace
}

#[test]
#[ignore = "long"]
fn same_seed_produces_the_same_trace() {
    for seed in 0..8 {
        assert_eq!(trace(seed), trace(seed), "seed {seed}");
    }
    assert_ne!(trace(1), trace(2));
}

#[test]
#[ignore = "long"]
fn regression_seeds_pass() {
    let lines = include_str!("../../seeds.txt").lines().filter(|line| !line.starts_with('#'));
    let count = crate::size::scaled(lines.clone().count() as u64);
    for line in lines.rev().take(count as usize) {
        let (world, why) = line.split_once(' ').expect("a seed and a reason");
        let mut options = Options::default();
        for word in world.split('/') {
            match word {
                "lossy" => options.network = Some(Network::Lossy),
                _ => match (word.parse(), ProtocolKind::named(word)) {
                    (Ok(seed), _) => options.seed = seed,
                    (_, Some(protocol)) => options.protocol = protocol,
                    _ => options.theme = Some(theme(word)),
                },
            }
        }
        let report = run(options);
        assert!(report.passed(), "{why}\n{report}");
    }
}

/// Clusters of an even number are none that a seed draws: they survive no more than those
/// with one node less.
#[test]
#[ignore = "long"]
fn clusters_of_two_and_four_nodes_pass() {
    for (seed, nodes) in (0..8).zip([2, 4].into_iter().cycle()) {
        let report = run(Options { seed, nodes: Some(nodes), ..Options::default() });
        assert!(report.passed(), "{report}");
    }
}

fn theme(word: &str) -> Theme {
    Theme::ALL.iter().copied().find(|theme| theme.word() == word).expect("a theme")
}

/// The disk says "synced" when the write was only begun; then the power goes.
#[test]
#[ignore = "long"]
fn disk_that_acknowledges_unsynced_writes_is_detected() {
    let lie = |seed| run(Options { seed, lying_disk: true, ..Options::default() });
    let caught = (0..36).map(lie).find(|report| !report.passed());
    let report = caught.expect("no seed noticed that acknowledged writes were not synced");
    println!("{report}");
    assert!(
        run(Options { seed: report.seed, ..Options::default() }).passed(),
        "the lie is to blame"
    );
}

/// A disk that does not answer is the leader's: the others go on without it.
#[test]
#[ignore = "long"]
fn cluster_makes_progress_when_the_leaders_disk_hangs() {
    let text = scenario::text("hung-disk").expect("a named scenario");
    let scenario = Some(Scenario::parse(text).expect("a scenario that can be read"));
    for (seed, nodes) in (0..6).zip([3, 5].into_iter().cycle()) {
        let scenario = scenario.clone();
        let nodes = Some(nodes);
        let report = run(Options { seed, scenario, nodes, ..Options::default() });
        assert!(report.passed() && report.counts.hung_disks == 1, "{report}");
    }
}

/// Once every new leader gave all leases their full time again, and those of dead holders
/// never ended while leaders died more often.
#[test]
#[ignore = "long"]
fn abandoned_leases_expire_despite_frequent_leader_changes() {
    let text = scenario::text("quick-successors").expect("a named scenario");
    let scenario = Some(Scenario::parse(text).expect("a scenario that can be read"));
    for (seed, protocol) in (0..3).zip(ProtocolKind::ALL.iter().copied().cycle()) {
        let scenario = scenario.clone();
        let report = run(Options { seed, scenario, protocol, ..Options::default() });
        assert!(report.passed() && report.counts.elections > 15, "{report}");
    }
}

/// More disks lose something than a minority: nobody leads who might have forgotten
/// a promise, and what was acknowledged is never contradicted.
#[test]
#[ignore = "long"]
fn corruption_on_a_majority_halts_the_group_without_wrong_responses() {
    let excess_corruption =
        |seed| run(Options { seed, excess_corruption: true, ..Options::default() });
    let caught: Vec<_> = (0..36).map(excess_corruption).filter(|report| !report.passed()).collect();
    let halted = |it: &Violation| {
        let rejected = it.checker == "start" && it.what.contains("is damaged");
        rejected
            || it.checker == "start" && it.what.contains("damaged checkpoints")
            || it.checker == "members" && it.what.contains("did not become a voter again")
            || it.checker == "live"
    };
    for report in &caught {
        assert!(report.violations.iter().all(halted), "{report}");
    }
    let halts = caught.iter().flat_map(|report| &report.violations);
    assert!(
        halts.filter(|it| it.what.contains("did not repair its log")).count() > 0,
        "none was halted"
    );
}

#[test]
fn clients_of_some_runs_pipeline_on_connections_that_outlive_a_request() {
    let keep = Capture { evidence: true, ..Capture::default() };
    let mut runs = (0..).map(|seed| Options { seed, keep, ..Options::default() });
    let pipelines = |it: &Options| it.params(&mut Prng::new(it.seed)).load.pipeline.is_some();
    let report = run(runs.find(pipelines).expect("some seed"));
    assert!(report.passed() && report.counts.pipelined > 100, "{report}");
    let ops = report.evidence.expect("it was captured").history.ops;
    let nodes: Vec<usize> = ops.iter().filter(|op| op.client == 0).map(|op| op.node).collect();
    let reconnects = nodes.windows(2).filter(|pair| pair[0] != pair[1]).count();
    assert!((1..nodes.len() / 10).contains(&reconnects), "{reconnects} in {}", nodes.len());
}

/// Shrinking relies on this. Scripts once lacked the time of the healing and the requests after it,
/// so a violation that showed after the healing was not repeated.
#[test]
#[ignore = "long"]
fn a_recorded_script_gives_the_clients_the_same_outcomes() {
    let keep = Capture { steps: true, evidence: true, ..Capture::default() };
    let time = Some(Duration::from_secs(1));
    let nodes = Some(3);
    let theme = Some(Theme::Mixed);
    for (seed, network) in (110..122).zip(Network::ALL.iter().copied().map(Some).cycle()) {
        let first = run(Options { seed, network, time, nodes, theme, keep, ..Options::default() });
        let second = run_script(seed, first.params.clone(), keep, first.steps.clone());
        let [first, second] = [first, second].map(|report| {
            let ops = report.evidence.expect("the run passes").history.ops.into_iter();
            // A script omits the requests that the API layer rejects at once.
            let sent = ops.filter(|op| op.complete.is_none_or(|at| op.invoke.time < at.time));
            sent.map(|op| (op.invoke.time, op.complete.map(|at| at.time), op.outcome))
                .collect::<Vec<_>>()
        });
        let differs = first.iter().zip(&second).find(|(first, second)| first != second);
        assert!(differs.is_none() && first.len() == second.len(), "seed {seed}: {differs:?}");
    }
}
