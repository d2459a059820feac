//! Real processes on the links and disks that companies have: far, narrow, stalled, forgotten, slow.
//!
//! The tests here demand facts: that requests are answered and that there is a leader. How fast, beside etcd, says
//! `bench links`, which runs the same scenes with the usual time limits.

mod figures;
mod load;
mod members;
mod scenes;

use crate::harness::network::{Network, Shape, in_namespaces};
use crate::harness::{run, wait_until};
use members::{MEMBERS, Make, Members};
use scenes::{FAST, link};
use std::time::Duration;

/// Longer than any answer takes, so that these are facts: here it does not matter how fast.
const PATIENT: Duration = Duration::from_secs(60);

/// `bench links` chooses the scenes with `TRIMARAN_LINKS`: see [`figures::run`]. By default a short one runs.
#[test]
#[ignore = "needs network namespaces and /dev/net/tun"]
fn benchmark_scenes_print_their_figures() {
    figures::run(&std::env::var("TRIMARAN_LINKS").unwrap_or_else(|_| "bytes-2 raft".into()));
}

/// After ten seconds no write ended any more, until the load stopped: what a follower had not confirmed within a fixed
/// time was sent again, behind its own copies.
#[test]
#[ignore = "needs network namespaces and /dev/net/tun"]
fn ordinary_writes_over_a_narrow_link_are_all_answered() {
    in_namespaces("", |_| {
        let members = Members::up(Make::usual(), link(100, FAST));
        // Shorter than the election timeout: after a longer one another member may lead, and say so.
        let stall = Duration::from_millis(500);
        let results = scenes::writes(&members, 300, 25, stall, PATIENT);
        assert!(results.failures().is_empty(), "{results}");
        // Copies do not always end in a collapse. A write of 10 kB needs 27 kB: two of three are forwarded.
        let links = members.network.members().into_iter();
        let bytes = links.map(|pair| members.network.bytes(pair)).sum::<u64>() / (300 * 25);
        assert!(bytes < 36_000, "{bytes} bytes between members for each write");
    });
}

/// A candidate gave up before two syncs could end, each time.
#[test]
#[ignore = "needs network namespaces and /dev/net/tun"]
fn a_lost_leader_is_replaced_on_slow_disks() {
    in_namespaces("", |_| {
        let mut members = Members::up(Make::usual(), Shape::default());
        let back = scenes::leader_lost_on_slow_disks(&mut members, Duration::from_millis(500));
        assert!(back.is_some(), "no write was taken for a minute");
    });
}

/// The question was renamed before its answer could arrive.
#[test]
#[ignore = "needs network namespaces and /dev/net/tun"]
fn linearizable_reads_far_from_the_leader_are_all_answered() {
    in_namespaces("", |_| {
        let members = Members::up(Make::usual(), link(500, 0));
        let results = scenes::reads(&members, 16, 3, PATIENT);
        assert!(results.failures().is_empty(), "{results}");
    });
}

/// Whatever the distance: a write goes to each follower once.
#[test]
#[ignore = "needs network namespaces and /dev/net/tun"]
fn write_is_sent_to_each_follower_once_on_high_latency_links() {
    in_namespaces("", |_| {
        let members = Members::up(Make::usual(), link(300, 0));
        let (results, bytes) = scenes::bytes_for_a_put(&members);
        assert!(
            results.failures().is_empty() && bytes < 2000,
            "{bytes} bytes for 1,000; {results}"
        );
    });
}

/// The kernel gave up the old connection after a quarter of an hour, and nobody else did.
#[test]
#[ignore = "needs network namespaces and /dev/net/tun"]
fn peer_connection_dropped_by_a_firewall_is_replaced() {
    in_namespaces("", |_| {
        let members = Members::up(Make::usual(), Shape::default());
        let leader = members.leader();
        let [follower, _] = Members::others(leader);
        members.network.forget(vec![(leader, follower), (follower, leader)]);
        wait_until("both take writes again", || members.writes(leader) && members.writes(follower));
    });
}

/// `trimaran status` waited for the follower, which has no leader to ask, and then called everything unknown.
#[test]
#[ignore = "needs network namespaces and /dev/net/tun"]
fn status_reports_degraded_while_a_follower_is_partitioned() {
    in_namespaces("", |_| {
        let members = Members::up(Make::usual(), Shape::default());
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
