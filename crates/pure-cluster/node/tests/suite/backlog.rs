//! Tests that a returning member receives only the entries that it missed, instead of the whole
//! store, as long as they fit in the backlog budget.

use crate::harness::{Cluster, options, put, revision};
use crate::scaling::{create, lane, wait};
use base::{GroupId, KeyspaceId};
use node::event::{Note, Request, Response};
use node::lane::boot::{BootOptions, ReplacementPolicy};
use std::time::Duration;

/// The harness's checkpoint threshold, which is also the backlog budget.
const BUDGET: usize = 1 << 15;
const VALUE_BYTES: usize = 4_000;

/// Returns options with which logs retain few entries beyond the backlog, as they do with
/// production limits.
fn with_short_tails(name: &str, seed: u64) -> BootOptions {
    BootOptions {
        held_bytes: BUDGET / 2,
        repair: ReplacementPolicy::default(),
        ..options(name, seed)
    }
}

fn write(cluster: &mut Cluster, at: usize, keyspace: KeyspaceId, bytes: usize) {
    for number in 0..bytes / VALUE_BYTES {
        let put = put(&format!("k{number}"), &"v".repeat(VALUE_BYTES));
        revision(&cluster.execute(at, Request { keyspace, ..put }));
        wait(cluster, Duration::from_millis(60));
    }
}

fn filled(nodes: usize) -> Cluster {
    let mut cluster = Cluster::bootstrapped(nodes, with_short_tails);
    cluster.run(Cluster::led);
    write(&mut cluster, 0, KeyspaceId::DEFAULT, 3 * BUDGET);
    cluster
}

/// Starts a node, and returns true if it needed a checkpoint to catch up in this group.
fn needs_checkpoint(cluster: &mut Cluster, at: usize, group: GroupId) -> bool {
    let applied = cluster.nodes.iter().flatten().filter_map(|it| it.lane.applied(group)).max();
    if cluster.nodes[at].is_none() {
        cluster.start(at);
    }
    cluster.run(|it| lane(it, at).applied(group) >= applied);
    let is_fetch = |note: &Note| matches!(note, Note::Behind { group: it, .. } if *it == group);
    cluster.notes.iter().any(|(node, note)| *node == at && is_fetch(note))
}

fn backlogs(cluster: &mut Cluster) -> Vec<usize> {
    let running: Vec<_> =
        (0..cluster.nodes.len()).filter(|at| cluster.nodes[*at].is_some()).collect();
    running.into_iter().map(|at| cluster.status(at).queues.backlog_bytes as usize).collect()
}

/// Regression test: the logs retained only their tails, so the member fetched a second copy of all
/// values.
#[test]
#[ignore = "long"]
fn a_member_that_missed_up_to_the_budget_needs_no_checkpoint_under_any_leader() {
    for is_leader_replaced in [false, true] {
        let mut cluster = filled(5);
        assert_eq!(backlogs(&mut cluster), [0; 5]);
        let leader = cluster.leader();
        let absent = (leader + 1) % 5;
        cluster.kill(absent);
        write(&mut cluster, leader, KeyspaceId::DEFAULT, BUDGET);
        let kept = backlogs(&mut cluster);
        if is_leader_replaced {
            cluster.kill(leader);
            cluster.run(Cluster::led);
        }
        assert!(!needs_checkpoint(&mut cluster, absent, GroupId::DEFAULT));
        assert!(kept.iter().any(|it| *it > 0), "{kept:?}");
        assert!(!needs_checkpoint(&mut cluster, leader, GroupId::DEFAULT));
        wait(&mut cluster, Duration::from_secs(1));
        assert_eq!(backlogs(&mut cluster), [0; 5]);
    }
}

#[test]
fn a_leader_that_was_absent_needs_no_checkpoint() {
    let mut cluster = filled(3);
    let absent = cluster.leader();
    cluster.kill(absent);
    cluster.run(Cluster::led);
    write(&mut cluster, (absent + 1) % 3, KeyspaceId::DEFAULT, BUDGET);
    assert!(!needs_checkpoint(&mut cluster, absent, GroupId::DEFAULT));
}

#[test]
fn groups_share_the_budget_and_keep_no_backlog_for_a_member_that_exceeds_it() {
    let mut cluster = filled(3);
    let Response::Keyspaces(created) = create(&mut cluster, 0, 1, 3) else { panic!() };
    let orders = KeyspaceId::named("orders");
    write(&mut cluster, 0, orders, 2 * BUDGET);
    cluster.kill(2);
    wait(&mut cluster, Duration::from_secs(2));
    let mut most = 0;
    for _ in 0..4 * BUDGET / VALUE_BYTES {
        for keyspace in [KeyspaceId::DEFAULT, orders] {
            write(&mut cluster, 0, keyspace, VALUE_BYTES);
            most = backlogs(&mut cluster).into_iter().fold(most, usize::max);
        }
    }
    // The budget may be exceeded until the next tick.
    assert!((BUDGET / 2..BUDGET * 3 / 2).contains(&most), "{most}");
    wait(&mut cluster, Duration::from_secs(1));
    assert_eq!(backlogs(&mut cluster), [0; 2]);
    for group in [GroupId::DEFAULT, created[0].shards[0].group] {
        assert!(needs_checkpoint(&mut cluster, 2, group));
    }
}
