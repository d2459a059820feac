//! Finite disks fill, and only the printed remedies free them. `TRIMARAN_SEEDS=from..to` chooses other seeds.

use crate::size;
use sim::params::{ProtocolKind, Theme};
use sim::{Options, run};

#[test]
#[ignore = "long"]
fn full_disks_are_reported_and_their_remedies_work() {
    let protocols = ProtocolKind::ALL.iter().copied().cycle();
    for (seed, protocol) in size::selected_or(0..size::scaled(60)).zip(protocols) {
        let report =
            run(Options { seed, theme: Some(Theme::Space), protocol, ..Options::default() });
        assert!(report.passed(), "{report}");
    }
}
