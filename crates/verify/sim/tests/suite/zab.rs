//! Runs the random simulations under Zab, which must provide the same guarantees as Raft.

use base::check::Mark;
use sim::Options;
use sim::params::ProtocolKind;
use sim::swarm::swarm_with;

/// The code paths that the seeds must reach between them for the test to be meaningful.
const REACHED: &[Mark] = &[
    Mark::ElectionWon,
    Mark::QuorumLost,
    Mark::HistoryPulled,
    Mark::HistoryAccepted,
    Mark::LogTruncated,
    Mark::FollowerBehind,
    Mark::CheckpointInstalled,
    Mark::LeadershipMoved,
    Mark::NonVotingHeard,
];

#[test]
#[ignore = "long"]
fn no_seed_violates_a_guarantee() {
    let options = Options { protocol: ProtocolKind::Zab, ..Options::default() };
    let report = swarm_with(1_000..1_030, &options, 2, &|_| ());
    assert!(report.passed(), "{report}");
    let missed: Vec<_> = REACHED.iter().filter(|mark| report.marks.count(**mark) == 0).collect();
    assert!(missed.is_empty(), "never reached: {missed:?}");
}
