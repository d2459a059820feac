//! Tests that recovery keeps all readable data after a majority of the logs have been damaged. Set
//! `TRIMARAN_SEEDS=from..to` to select other seeds.

use crate::size;
use sim::params::{ProtocolKind, Theme};
use sim::{Options, run};

#[test]
#[ignore = "long"]
fn recovery_keeps_every_readable_write_and_deletion() {
    let protocols = ProtocolKind::ALL.iter().copied().cycle();
    for (seed, protocol) in size::selected_or(0..size::scaled(60)).zip(protocols) {
        let report =
            run(Options { seed, theme: Some(Theme::Recovery), protocol, ..Options::default() });
        assert!(report.passed(), "{report}");
    }
}
