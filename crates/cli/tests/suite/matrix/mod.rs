//! The matrix of guarantees with real processes: each API over its wire protocol, at every way in and after each history.
//!
//! A row is a function of a [`Site`], which has all keyspaces. Each history has one cluster, on which the rows run in order.
//! The matrix of `node` has the rows that need faults at exact moments.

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

/// The later rows leave the cluster changed: they move shards and kill members.
const ROWS: &[Row] = rows![
    serving::every_way_in_writes_reads_watches_locks_and_is_healthy,
    serving::a_progress_request_is_answered_for_watches_in_several_shards,
    serving::the_catalog_has_what_the_agent_holds,
    guard::no_way_in_serves_the_page_of_another_site,
    guard::a_consul_caller_without_rights_is_refused_first_and_learns_no_key,
    revert::a_deletion_is_undone_at_every_way_in,
    revert::a_full_keyspace_stops_a_revert_until_it_has_room,
    settings::consul_members_and_only_passing_hold_at_every_way_in,
    health::the_keyspaces_of_zookeeper_and_consul_grow_with_the_cluster,
    health::without_a_quorum_zookeeper_closes_a_connect_and_is_not_writable,
    health::without_a_quorum_consul_knows_no_leader_and_no_member_is_ready,
    settings::every_member_requires_the_login_of_zookeeper,
    health::a_killed_member_is_reported_as_failed,
    health::a_node_that_knows_nothing_answers_dns_with_servfail,
];

/// The rows for one and two members. The other rows need spare members, or have tests at these sizes elsewhere.
const ROWS_OF_SMALL: &[Row] = rows![
    revert::a_deletion_is_undone_at_every_way_in,
    revert::a_full_keyspace_stops_a_revert_until_it_has_room,
    settings::consul_members_and_only_passing_hold_at_every_way_in,
    settings::every_member_requires_the_login_of_zookeeper,
];

/// Runs all rows, also after one has failed.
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
fn a_founded_cluster_serves() {
    run("matrix-quick", History::Founded, &ROWS[..5]);
}

#[test]
#[ignore = "long"]
fn alone() {
    run("matrix-alone", History::Alone, ROWS_OF_SMALL);
}

#[test]
#[ignore = "long"]
fn as_a_pair() {
    run("matrix-pair", History::Pair, ROWS_OF_SMALL);
}

#[test]
#[ignore = "long"]
fn as_founded() {
    run("matrix-founded", History::Founded, ROWS);
}

#[test]
#[ignore = "long"]
fn grown() {
    run("matrix-grown", History::Grown, ROWS);
}

#[test]
#[ignore = "long"]
fn shrunk() {
    run("matrix-shrunk", History::Shrunk, ROWS);
}

#[test]
#[ignore = "long"]
fn restored() {
    run("matrix-restored", History::Restored, ROWS);
}
