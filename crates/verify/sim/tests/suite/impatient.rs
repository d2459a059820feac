//! A script changes the members, and acts on every reply and probe at once. `TRIMARAN_SEEDS=from..to` chooses other seeds.

use crate::size;
use sim::params::{ProtocolKind, Theme};
use sim::{Options, run};
use std::ops::Range;

fn assert_pass(seeds: Range<u64>) {
    for seed in seeds {
        for protocol in ProtocolKind::ALL.iter().copied() {
            let theme = Some(Theme::Impatient);
            let report = run(Options { seed, theme, protocol, ..Options::default() });
            assert!(report.passed(), "{report}");
        }
    }
}

#[test]
fn two_members_survive_an_impatient_operator() {
    assert_pass(4..5);
}

#[test]
#[ignore = "long"]
fn writes_go_on_while_most_voters_that_the_operator_knows_run() {
    assert_pass(size::selected_or(0..size::scaled(40)));
}
