//! Tests real processes on realistic networks and disks: high latency, low bandwidth, stalls,
//! dropped connections and slow syncs.
//!
//! These tests only check that requests succeed and that there is a leader. `bench links` runs the
//! same scenarios with normal timeouts and compares the performance with etcd.

mod figures;
mod load;
mod members;
mod scenes;

use crate::harness::network::{Network, Shape, in_namespaces};
use crate::harness::{run, wait_until};
use members::{Implementation, MEMBERS, Members};
use scenes::{FAST, link};
use std::time::Duration;

/// A timeout that is longer than any response takes, because these tests do not check latency.
const LONG_TIMEOUT: Duration = Duration::from_secs(60);

/// `bench links` selects the scenarios with `TRIMARAN_LINKS`; see [`figures::run`]. By default, one
/// short scenario runs.
#[test]
#[ignore = "needs network namespaces and /dev/net/tun"]
fn benchmark_scenarios_print_their_measurements() {
    figures::run(&std::env::var("TRIMARAN_LINKS").unwrap_or_else(|_| "bytes-2 raft".into()));
}

/// Regression test: after ten seconds, no write completed until the load stopped. Entries that a
/// follower had not acknowledged within a fixed time were retransmitted, and queued up behind their
/// own earlier copies.
#[test]
#[ignore = "needs network namespaces and /dev/net/tun"]
fn all_writes_succeed_over_a_low_bandwidth_link() {
    in_namespaces("", |_| {
        let members = Members::up(Implementation::usual(), link(100, FAST));
        // Keep the stall shorter than the election timeout. A longer one could cause a leader
        // change, which clients would see as errors.
        let stall = Duration::from_millis(500);
        let results = scenes::writes(&members, 300, 25, stall, LONG_TIMEOUT);
        assert!(results.failures().is_empty(), "{results}");
        // Retransmissions do not always cause a collapse, so also check the traffic. A 10 kB write
        // needs 27 kB on average, because two of three writes are forwarded.
        let links = members.network.members().into_iter();
        let bytes = links.map(|pair| members.network.bytes(pair)).sum::<u64>() / (300 * 25);
        assert!(bytes < 36_000, "{bytes} bytes between members for each write");
    });
}

/// Regression test: a candidate always timed out before its two syncs could finish.
#[test]
#[ignore = "needs network namespaces and /dev/net/tun"]
fn a_lost_leader_is_replaced_on_slow_disks() {
    in_namespaces("", |_| {
        let mut members = Members::up(Implementation::usual(), Shape::default());
        let back = scenes::leader_lost_on_slow_disks(&mut members, Duration::from_millis(500));
        assert!(back.is_some(), "no write succeeded for a minute");
    });
}

/// Regression test: the read index query was retried with a new ID before the response to the
/// previous one could arrive.
#[test]
#[ignore = "needs network namespaces and /dev/net/tun"]
fn all_linearizable_reads_succeed_far_from_the_leader() {
    in_namespaces("", |_| {
        let members = Members::up(Implementation::usual(), link(500, 0));
        let results = scenes::reads(&members, 16, 3, LONG_TIMEOUT);
        assert!(results.failures().is_empty(), "{results}");
    });
}

/// A write must be sent to each follower only once, regardless of the latency.
#[test]
#[ignore = "needs network namespaces and /dev/net/tun"]
fn write_is_sent_to_each_follower_once_on_high_latency_links() {
    in_namespaces("", |_| {
        let members = Members::up(Implementation::usual(), link(300, 0));
        let (results, bytes) = scenes::bytes_for_a_put(&members);
        assert!(
            results.failures().is_empty() && bytes < 2000,
            "{bytes} bytes for 1,000; {results}"
        );
    });
}

/// Regression test: the dead connection was only replaced when the kernel timed it out after 15
/// minutes.
#[test]
#[ignore = "needs network namespaces and /dev/net/tun"]
fn peer_connection_dropped_by_a_firewall_is_replaced() {
    in_namespaces("", |_| {
        let members = Members::up(Implementation::usual(), Shape::default());
        let leader = members.leader();
        let [follower, _] = Members::others(leader);
        members.network.forget(vec![(leader, follower), (follower, leader)]);
        wait_until("both members accept writes again", || {
            members.writes(leader) && members.writes(follower)
        });
    });
}

/// Regression test: `trimaran status` waited for the partitioned follower, which had no leader to
/// query, and then reported everything as unknown.
#[test]
#[ignore = "needs network namespaces and /dev/net/tun"]
fn status_reports_degraded_while_a_follower_is_partitioned() {
    in_namespaces("", |_| {
        let members = Members::up(Implementation::usual(), Shape::default());
        let [follower, _] = Members::others(members.leader());
        let cut = Shape { cut: true, ..Shape::default() };
        members.network.shape(members.network.around(follower), cut);
        wait_until("the follower has no leader", || {
            members.status(follower).is_some_and(|(_, leader)| leader == 0)
        });
        let endpoints = (1..=MEMBERS).map(|member| format!("{}:2379", Network::address(member)));
        let endpoints = endpoints.collect::<Vec<_>>().join(",");
        wait_until("the cluster is degraded, and not unknown", || {
            let output = run(&["--endpoints", &endpoints, "status"]);
            output.code == Some(0)
                && output.out.starts_with("degraded: cannot tolerate another member failure")
        });
    });
}
