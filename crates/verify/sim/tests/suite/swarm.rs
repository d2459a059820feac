//! Runs hundreds of random simulations, each generated from a seed. Set `TRIMARAN_SEEDS=from..to`
//! to select other seeds.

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

/// The code paths that the seeds must reach between them for the test to be meaningful.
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
    let seeds = |count| size::selected_or(2_000..2_000 + count);
    let report = swarm_with(seeds(size::scaled(300)), &Options::default(), 2, &|_| ());
    // Write directly to stdout, because the test harness hides the output of passing tests. The
    // report shows whether enough faults were injected for the result to be meaningful.
    writeln!(std::io::stdout(), "{report}").expect("a place to write to");
    assert!(report.passed(), "{report}");
    // A reduced run continues until it has reached everything that a full run must reach.
    let missed = Vec::from_iter(REACHED.iter().copied().filter(|it| report.marks.count(*it) == 0));
    let before = Marks::now();
    for seed in report.seeds.end..seeds(300).end {
        if missed.iter().all(|it| it.count() > before.count(*it)) {
            break;
        }
        let report = run(Options { seed, ..Options::default() });
        assert!(report.passed(), "{report}");
    }
    size::assert_reached(&Marks::now().since(&before), &missed);
    run_until_a_renewal_races_with_the_expiry();
}

/// Runs seeds until a lease renewal arrives after the lease's expiry was proposed but before it is
/// committed. This is rare even in the lease theme, so a fixed range of seeds could stop covering
/// it after any code change.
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

/// These seeds limit each keyspace to one entry or read per turn, so the remaining work is
/// deferred.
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
