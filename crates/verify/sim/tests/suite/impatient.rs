//! A script changes the members, and acts on every reply and probe at once.
//! `TRIMARAN_SEEDS=from..to` chooses other seeds.

use crate::size;
use sim::params::{ProtocolKind, Theme};
use sim::{Options, run};
use std::ops::Range;

fn assert_pass(theme: Theme, seeds: Range<u64>) {
    for seed in seeds {
        for protocol in ProtocolKind::ALL.iter().copied() {
            let theme = Some(theme);
            let report = run(Options { seed, theme, protocol, ..Options::default() });
            assert!(report.passed(), "{report}");
        }
    }
}

#[test]
fn two_members_survive_an_impatient_operator() {
    assert_pass(Theme::Impatient, 4..5);
}

#[test]
#[ignore = "long"]
fn writes_go_on_while_most_voters_that_the_operator_knows_run() {
    assert_pass(Theme::Impatient, size::selected_or(0..size::scaled(40)));
}

#[test]
#[ignore = "long"]
fn the_cluster_survives_every_failure_that_status_permits() {
    assert_pass(Theme::Health, size::selected_or(0..size::scaled(20)));
}
