//! Simulations of each client API under each protocol.

mod consul;
mod zookeeper;

use base::check::Mark;
use base::prng::Prng;
use sim::params::{ProtocolKind, Theme};
use sim::record::counts::Counts;
use sim::{Options, run};
use std::time::Duration;

/// Runs one short simulation with faults. `work` returns a counter that must be nonzero, to show
/// that the theme was exercised.
fn simulate(theme: Theme, protocol: ProtocolKind, work: fn(&Counts) -> u64) {
    let time = Some(Duration::from_secs(2));
    let report = run(Options {
        seed: 1,
        theme: Some(theme),
        protocol,
        nodes: Some(3),
        time,
        ..Options::default()
    });
    assert!(report.passed(), "{report}");
    assert!(report.counts.faults() > 0 && work(&report.counts) > 0, "{report}");
}

/// Defines one test for each protocol.
macro_rules! under_each_protocol {
    ($module:ident, $theme:ident, $work:expr) => {
        mod $module {
            use super::*;

            #[test]
            fn under_raft() {
                simulate(Theme::$theme, ProtocolKind::Raft, $work);
            }

            #[test]
            fn under_paxos() {
                simulate(Theme::$theme, ProtocolKind::Paxos, $work);
            }

            #[test]
            fn under_zab() {
                simulate(Theme::$theme, ProtocolKind::Zab, $work);
            }
        }
    };
}

under_each_protocol!(etcd_keeps_its_guarantees, Mixed, |counts| counts.elections);
under_each_protocol!(zookeeper_keeps_its_guarantees, ZooKeeper, |counts| counts.sessions_moved);
under_each_protocol!(consul_keeps_its_guarantees, Consul, |counts| counts.queries_woken);

#[test]
#[ignore = "long"]
fn the_clients_of_all_three_apis_share_a_cluster() {
    for (seed, protocol) in (0..).zip(ProtocolKind::ALL.iter().copied()) {
        let report =
            run(Options { seed, theme: Some(Theme::Apis), protocol, ..Options::default() });
        assert!(report.passed(), "{report}");
        assert!(report.counts.sessions_moved > 0 && report.counts.checks_expired > 0, "{report}");
    }
}

#[test]
#[ignore = "long"]
fn every_api_keeps_its_guarantees_and_its_quota_when_it_is_full() {
    for theme in [Theme::ZooKeeper, Theme::Consul, Theme::Shards] {
        let mut rejections = 0;
        let options = |seed| Options { seed, theme: Some(theme), ..Options::default() };
        let is_small = |seed: &u64| options(*seed).params(&mut Prng::new(*seed)).may_exceed_quota();
        for (seed, protocol) in (0..).filter(is_small).zip(ProtocolKind::ALL.iter().copied()) {
            let report = run(Options { protocol, ..options(seed) });
            assert!(report.passed(), "{report}");
            rejections += report.counts.quota_rejections;
        }
        assert!(rejections > 0, "{theme:?}");
    }
    assert!(Mark::BatchSplit.count() > 0);
}

/// With these seeds, even small reads are served from snapshots.
#[test]
#[ignore = "long"]
fn reads_on_snapshots_keep_the_guarantees_of_every_api() {
    for theme in [Theme::ZooKeeper, Theme::Consul, Theme::Shards, Theme::Mixed] {
        let protocols = ProtocolKind::ALL.iter().copied().cycle();
        for (number, protocol) in crate::size::selected_or(0..3).zip(protocols) {
            let seed = 105 + 4 * number;
            let report = run(Options { seed, theme: Some(theme), protocol, ..Options::default() });
            assert!(report.passed(), "{report}");
        }
    }
    for mark in [
        Mark::ReadOnSnapshot,
        Mark::ExpensiveReadWaited,
        Mark::RoutedReadOnSnapshot,
        Mark::EventAwaitedRead,
    ] {
        assert!(mark.count() > 0, "no seed has reached {mark:?}");
    }
}
