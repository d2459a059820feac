//! The client core follows a cluster whose members hang and are replaced. `TRIMARAN_SEEDS=from..to`
//! chooses other seeds.

use crate::size;
use sim::params::{ProtocolKind, Theme};
use sim::run::report::Report;
use sim::{Options, run};

fn passed(seed: u64, protocol: ProtocolKind) -> Report {
    let report = run(Options { seed, theme: Some(Theme::Clients), protocol, ..Options::default() });
    assert!(report.passed(), "{report}");
    report
}

#[test]
fn one_run_reaches_every_case_of_the_client_core() {
    let report = passed(0, ProtocolKind::Raft);
    let counts = report.counts;
    assert!(counts.calls_beyond_endpoints > 0, "{report}");
    assert!(counts.hung_attempts > 0, "{report}");
    assert!(counts.lost_write_responses > 0, "{report}");
    assert!(counts.refused_probes > 0, "{report}");
    assert!(counts.watches_moved > 0, "{report}");
    assert!(counts.watch_logins > 0, "{report}");
    assert!(counts.lock_handovers > 1, "{report}");
}

#[test]
#[ignore = "long"]
fn the_tasks_of_a_seed_run_in_the_same_order() {
    assert_eq!(passed(1, ProtocolKind::Raft).trace, passed(1, ProtocolKind::Raft).trace);
}

#[test]
#[ignore = "long"]
fn no_lease_lock_or_watch_ends_while_a_majority_serves() {
    for seed in size::selected_or(0..size::scaled(20)) {
        for protocol in ProtocolKind::ALL {
            passed(seed, *protocol);
        }
    }
}
