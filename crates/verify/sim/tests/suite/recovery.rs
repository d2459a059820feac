//! Recovery after damage to most logs keeps everything that is readable. `TRIMARAN_SEEDS=from..to`
//! selects other seeds.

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
