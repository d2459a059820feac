//! Finite disks fill, and only the printed remedies free them. `TRIMARAN_SEEDS=from..to` chooses
//! other seeds.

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

/// A checkpoint that was only tried because the disk was full did not fit, and so the disk stayed
/// full.
#[test]
#[ignore = "long"]
fn a_small_disk_serves_again_once_the_other_files_are_removed() {
    assert_passes(506);
}

/// It took writes until its first measurement, or until its checkpoint had failed again.
#[test]
#[ignore = "long"]
fn a_node_that_starts_on_a_full_disk_knows_that_at_once() {
    assert_passes(726);
    assert_passes(824);
}

/// The removal of the lost members began repairs and second copies, which took the room of the new
/// shards.
#[test]
#[ignore = "long"]
fn a_recovery_keeps_the_room_with_which_it_was_admitted() {
    assert_passes(443);
}

/// Deletions took the reserve for the log, no checkpoint fitted, and the deletion of all keys was
/// rejected.
#[test]
#[ignore = "long"]
fn deleting_data_frees_disks_after_deletions_have_used_up_the_reserve() {
    assert_passes(1);
    // The same free space admitted two segments, and then not even an empty checkpoint fitted.
    assert_passes(66);
}

/// A node filled up before the others, and its data had not shrunk enough for a copy to fit beside
/// it.
#[test]
#[ignore = "long"]
fn a_replica_is_discarded_if_its_copy_fits_only_in_its_place() {
    assert_passes(64);
}
