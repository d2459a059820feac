//! The themes of the APIs beside etcd's. They share one test binary, because linking takes longer than running them.

mod consul;
mod zookeeper;

use sim::params::{ProtocolKind, Theme};
use sim::{Options, run};

#[test]
fn the_clients_of_all_three_apis_share_a_cluster() {
    for (seed, protocol) in (0..).zip(ProtocolKind::ALL.iter().copied()) {
        let report =
            run(Options { seed, theme: Some(Theme::Apis), protocol, ..Options::default() });
        assert!(report.passed(), "{report}");
        assert!(report.counts.sessions_moved > 0 && report.counts.checks_expired > 0, "{report}");
    }
}
