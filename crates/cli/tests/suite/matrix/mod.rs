//! The guarantee matrix for real processes. It tests each API over its wire protocol, through every
//! entry point and after each cluster history.
//!
//! A row is a function that takes a [`Site`], which contains all keyspaces. Each history uses one
//! cluster, on which the rows run in order. Rows that need precisely timed faults are in the matrix
//! of the `node` crate.

mod driver;
mod guard;
mod health;
mod revert;
mod serving;
mod settings;
mod site;

use site::{History, Site};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

macro_rules! rows {
    ($($row:path),* $(,)?) => { &[$((stringify!($row), $row)),*] };
}

type Row = (&'static str, fn(&Site));

/// The rows, in order. The later ones modify the cluster by moving shards and killing members.
const ROWS: &[Row] = rows![
    serving::every_entry_point_writes_reads_watches_locks_and_is_healthy,
    serving::a_progress_request_covers_watches_in_several_shards,
    serving::the_catalog_matches_the_agent,
    guard::no_entry_point_serves_cross_site_requests,
    guard::an_unauthorized_consul_caller_is_rejected_first_and_learns_no_key,
    revert::a_deletion_is_undone_through_every_entry_point,
    revert::a_full_keyspace_stops_a_revert_until_it_has_space,
    settings::consul_members_and_only_passing_work_at_every_entry_point,
    health::the_zookeeper_and_consul_keyspaces_grow_with_the_cluster,
    health::without_a_quorum_zookeeper_closes_a_connect_and_is_not_writable,
    health::without_a_quorum_consul_knows_no_leader_and_no_member_is_ready,
    settings::every_member_requires_zookeeper_authentication,
    health::a_killed_member_is_reported_as_failed,
    health::a_node_without_data_responds_to_dns_with_servfail,
];

/// The rows for clusters of one or two members. The other rows need spare members, or are tested at
/// these sizes elsewhere.
const ROWS_OF_SMALL: &[Row] = rows![
    revert::a_deletion_is_undone_through_every_entry_point,
    revert::a_full_keyspace_stops_a_revert_until_it_has_space,
    settings::consul_members_and_only_passing_work_at_every_entry_point,
    settings::every_member_requires_zookeeper_authentication,
];

/// Runs all rows, continuing after a failure.
fn run(name: &str, history: History, rows: &[Row]) {
    let site = Site::new(name, history);
    let fails = |(name, row): &&Row| {
        let begun = Instant::now();
        let outcome = catch_unwind(AssertUnwindSafe(|| row(&site)));
        println!("{history:?}: {name} took {:.1?}", begun.elapsed());
        outcome.is_err()
    };
    let failed: Vec<_> = rows.iter().filter(fails).map(|(name, _)| name).collect();
    assert!(failed.is_empty(), "{history:?}: {failed:#?}");
}

#[test]
fn a_bootstrapped_cluster_serves() {
    run("matrix-quick", History::Bootstrapped, &ROWS[..5]);
}

#[test]
#[ignore = "long"]
fn with_one_member() {
    run("matrix-alone", History::Alone, ROWS_OF_SMALL);
}

#[test]
#[ignore = "long"]
fn with_two_members() {
    run("matrix-pair", History::Pair, ROWS_OF_SMALL);
}

#[test]
#[ignore = "long"]
fn after_bootstrap() {
    run("matrix-founded", History::Bootstrapped, ROWS);
}

#[test]
#[ignore = "long"]
fn after_growing() {
    run("matrix-grown", History::Grown, ROWS);
}

#[test]
#[ignore = "long"]
fn after_shrinking() {
    run("matrix-shrunk", History::Shrunk, ROWS);
}

#[test]
#[ignore = "long"]
fn after_restore() {
    run("matrix-restored", History::Restored, ROWS);
}
