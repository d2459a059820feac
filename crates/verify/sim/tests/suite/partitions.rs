//! Tests that the cluster converges under partial network partitions that never heal.
//! Set `TRIMARAN_SEEDS=from..to` to select other seeds, and `TRIMARAN_PROTOCOL=zab` to select the
//! protocol. The results are printed as a table.

use sim::faults::scenario;
use sim::faults::scenario::Scenario;
use sim::params::ProtocolKind;
use sim::{Options, run};
use std::io::Write;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

/// The partition scenarios, and the cluster sizes to run each one with.
const SHAPES: &[(&str, &[usize])] = &[
    ("quorum-loss", &[3, 5]),
    ("constrained", &[3, 5]),
    ("chained", &[3, 5]),
    ("non-voting-leader", &[3, 5]),
    ("deaf-leader", &[3, 5]),
    ("deaf-follower", &[3, 5]),
    ("silent-leader", &[3, 5]),
    ("lost-transferee", &[3, 5]),
];

fn seeds() -> Range<u64> {
    crate::size::selected_or(0..3)
}

/// Returns the consensus protocol selected by `TRIMARAN_PROTOCOL`, or the default.
fn protocol() -> ProtocolKind {
    let chosen = std::env::var("TRIMARAN_PROTOCOL").unwrap_or_default();
    if chosen.is_empty() {
        return ProtocolKind::default();
    }
    ProtocolKind::named(&chosen).expect("a known protocol")
}

/// The results for one scenario: the time that each passing seed took to settle, in hundredths of
/// an election timeout, and the first violation of each failing seed.
#[derive(Default)]
struct Totals {
    took: Vec<u64>,
    elections: u64,
    failed: Vec<(u64, String)>,
}

fn shape(name: &str, nodes: usize) -> Totals {
    let text = scenario::text(name).expect("a named scenario");
    let mut scenario = Scenario::parse(text).expect("a valid scenario");
    scenario.name = name.into();
    let nodes = Some(nodes);
    let scenario = Some(scenario);
    let protocol = protocol();
    let options = Options { nodes, scenario, protocol, ..Options::default() };
    let range = seeds();
    let sum = Mutex::new(Totals::default());
    let next = AtomicU64::new(range.start);
    let work = || {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= range.end {
                return;
            }
            let report = run(Options { seed, ..options.clone() });
            let mut sum = sum.lock().unwrap_or_else(PoisonError::into_inner);
            sum.elections += report.counts.elections;
            match report.violations.first() {
                Some(why) => sum.failed.push((seed, why.to_string())),
                None => sum.took.extend(report.settled),
            }
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(work);
        work();
    });
    sum.into_inner().unwrap_or_else(PoisonError::into_inner)
}

/// Formats a percentage of the election timeout as a multiple of it. For example, 125 becomes
/// "1.25".
fn elections(percent: u64) -> String {
    format!("{}.{:02}", percent / 100, percent % 100)
}

#[test]
#[ignore = "long"]
fn partial_partitions_settle_on_a_stable_leader() {
    let mut out = std::io::stdout();
    let count = seeds().count();
    let mut failed = 0;
    let head = "| shape | nodes | seeds that settled | median | worst | terms with a leader |";
    writeln!(out, "\n{head}\n|---|---|---|---|---|---|").expect("write output");
    for (name, sizes) in SHAPES {
        for nodes in *sizes {
            let Totals { mut took, elections: terms, failed: seeds } = shape(name, *nodes);
            took.sort_unstable();
            let median = elections(took.get(took.len() / 2).copied().unwrap_or_default());
            let worst = elections(took.last().copied().unwrap_or_default());
            let good = format!("{} of {count}", took.len());
            writeln!(out, "| {name} | {nodes} | {good} | {median} | {worst} | {terms} |")
                .expect("write output");
            for (seed, why) in seeds.iter().take(5) {
                let protocol = protocol().name();
                let again = format!("{name} --protocol {protocol} --nodes {nodes} --seed {seed}");
                writeln!(out, "  trimaran sim run {again}\n    {why}").expect("write output");
            }
            failed += seeds.len();
        }
    }
    assert_eq!(failed, 0, "some seeds did not settle, see above");
}
