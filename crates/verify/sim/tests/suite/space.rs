//! Tests that full disks can be freed just by following the hints that the nodes print. Set
//! `TRIMARAN_SEEDS=from..to` to select other seeds.

use crate::size;
use sim::params::{ProtocolKind, Theme};
use sim::{Options, run};

#[test]
#[ignore = "long"]
fn full_disks_are_reported_and_their_hints_work() {
    let protocols = ProtocolKind::ALL.iter().copied().cycle();
    for (seed, protocol) in size::selected_or(0..size::scaled(60)).zip(protocols) {
        let report =
            run(Options { seed, theme: Some(Theme::Space), protocol, ..Options::default() });
        assert!(report.passed(), "{report}");
    }
}

fn assert_passes(seed: u64) {
    let report = run(Options { seed, theme: Some(Theme::Space), ..Options::default() });
    assert!(report.passed(), "{report}");
}

/// Regression test: a node attempted a checkpoint only because its disk was full. The checkpoint
/// did not fit, and that failure kept the disk marked as full.
#[test]
#[ignore = "long"]
fn a_small_disk_serves_again_once_the_other_files_are_removed() {
    assert_passes(506);
}

/// Regression test: a restarted node accepted writes until it first measured its free space, or
/// until its checkpoint failed again.
#[test]
#[ignore = "long"]
fn a_node_that_starts_on_a_full_disk_knows_that_at_once() {
    assert_passes(726);
    assert_passes(824);
}

/// Regression test: removing the lost members started repairs and additional copies, which used up
/// the space that the new shards needed.
#[test]
#[ignore = "long"]
fn a_recovery_keeps_the_room_with_which_it_was_admitted() {
    assert_passes(443);
}

/// Regression test: deletions used up the space reserved for the log. No checkpoint could be
/// written, and a request to delete all keys was rejected.
#[test]
#[ignore = "long"]
fn deleting_data_frees_disks_after_deletions_have_used_up_the_reserve() {
    assert_passes(1);
    // Regression test: the same free space was counted for two segments, which left too little for
    // even an empty checkpoint.
    assert_passes(66);
}

/// Regression test: one node filled up before the others, and had too little space to receive a
/// checkpoint while it still kept its old state.
#[test]
#[ignore = "long"]
fn a_replica_is_discarded_if_its_copy_fits_only_in_its_place() {
    assert_passes(64);
}
