//! Hundreds of worlds, each from its seed. `TRIMARAN_SEEDS=from..to` chooses others.

use crate::size;
use base::check::Mark;
use base::prng::Prng;
use sim::params::{ProtocolKind, Theme};
use sim::run::report::Marks;
use sim::swarm::self_test::SelfTest;
use sim::swarm::swarm_with;
use sim::{Options, run};
use std::io::Write;
use std::time::Duration;

/// What the seeds must reach together, or they prove little.
const REACHED: &[Mark] = &[
    Mark::ElectionWon,
    Mark::PreVoteRejected,
    Mark::QuorumLost,
    Mark::LogTruncated,
    Mark::AppendRejected,
    Mark::CommitWithoutOwnDisk,
    Mark::ReadWaitedForBarrier,
    Mark::MessageGated,
    Mark::TornTail,
    Mark::SegmentOpened,
    Mark::WatermarkWritten,
    Mark::Forwarded,
    Mark::WriteRetried,
    Mark::RequestAwaitedLeader,
    Mark::OutcomeUnknown,
    Mark::WatchCaughtUp,
    Mark::WatchCompacted,
    Mark::ProgressNotified,
    Mark::LeaseExpired,
    Mark::LeaseRenewed,
    Mark::HistoryCompacted,
    Mark::HistoryCompactedForSpace,
    Mark::AlarmRaised,
    Mark::SequenceRepeated,
    Mark::WriteInLog,
    Mark::FollowerBehind,
    Mark::LogTrimmed,
    Mark::RestoreVoidedLog,
    Mark::StepDownAnnounced,
    Mark::CampaignGranted,
    Mark::Quiesced,
    Mark::Woken,
    Mark::TransferRequested,
    Mark::TransferAbandoned,
    Mark::NonVotingHeard,
    Mark::SegmentRetired,
    Mark::SegmentReused,
    Mark::KeyRotated,
    Mark::SweepSliced,
    Mark::LeadershipMoved,
    Mark::DiskLost,
    Mark::CheckpointMade,
    Mark::CheckpointOffered,
    Mark::CheckpointInstalled,
    Mark::CheckpointFellBack,
    Mark::ChunkRequestedAgain,
    Mark::LogQuarantined,
    Mark::RepairedFromPeers,
];

#[test]
#[ignore = "long"]
fn no_seed_violates_a_guarantee() {
    let report = swarm_with(size::selected_or(2_000..2_300), &Options::default(), 2, &|_| ());
    // Past the harness, which hides what a passing test prints: a run that
    // injected little proves little, so everybody sees how much it was.
    writeln!(std::io::stdout(), "{report}").expect("a place to write to");
    assert!(report.passed(), "{report}");
    size::assert_reached(&report.marks, REACHED);
    run_until_a_renewal_races_with_the_expiry();
}

/// A renewal rarely arrives between the proposal of its lease's expiry and the commit, even in this
/// theme. So the test runs seeds until one does, instead of trusting that a fixed range has such a
/// seed after every change.
fn run_until_a_renewal_races_with_the_expiry() {
    let before = Mark::LeaseEnding.count();
    let reached = (0..2_000).any(|seed| {
        let report = run(Options { seed, theme: Some(Theme::Leases), ..Options::default() });
        assert!(report.passed(), "{report}");
        Mark::LeaseEnding.count() > before
    });
    assert!(reached, "no renewal arrived while its lease was ending");
}

#[test]
#[ignore = "long"]
fn swarm_result_does_not_depend_on_the_thread_count() {
    let options = Options { time: Some(Duration::from_millis(300)), ..Options::default() };
    let [one, two] = [1, 2].map(|jobs| swarm_with(20..26, &options, jobs, &|_| ()));
    assert_eq!((one.counts, one.trace, one.failed), (two.counts, two.trace, two.failed));
    assert!(one.counts.steps > 1_000);
}

#[test]
#[ignore = "long"]
fn both_known_bad_runs_are_detected() {
    let self_test = SelfTest::run_both();
    assert!(self_test.caught(), "{self_test}");
    let blind = SelfTest { history: None, ..self_test };
    assert!(!blind.caught() && blind.to_string().contains("NOT DETECTED"));
}

/// With these seeds a keyspace applies one entry and serves one read in a turn.
#[test]
#[ignore = "long"]
fn work_that_waits_for_its_turn_violates_no_guarantee() {
    for (number, protocol) in
        size::selected_or(0..24).zip(ProtocolKind::ALL.iter().copied().cycle())
    {
        let options = Options { seed: 103 + 8 * number, protocol, ..Options::default() };
        assert_eq!(options.params(&mut Prng::new(options.seed)).work_per_turn, 1);
        let report = run(options);
        assert!(report.passed(), "{report}");
    }
}

#[test]
#[ignore = "long"]
fn crashes_and_corruption_around_installs_violate_no_guarantee() {
    let before = Marks::now();
    for protocol in ProtocolKind::ALL.iter().copied() {
        let options = Options { theme: Some(Theme::Installs), protocol, ..Options::default() };
        let report = swarm_with(size::selected_or(1_000..1_012), &options, 2, &|_| ());
        assert!(report.passed(), "{report}");
    }
    let wanted = [Mark::LogVoidAtBoot, Mark::CheckpointFellBack, Mark::LogQuarantined];
    size::assert_reached(&Marks::now().since(&before), &wanted);
}
