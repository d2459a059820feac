//! Checks that the model checker detects each deliberate protocol bug (mutant) in a small world.
//!
//! The mutants are only compiled in by `cargo xtask mutants`. Set `TRIMARAN_MUTANT=Name,Name` to
//! test a subset.

use base::mutant::Mutant;
use explore::model::scope::WorldSpec;
use explore::search::{Search, SearchReport};
use explore::{trace, worlds};
use std::io::Write;

/// Each mutant and the world that is expected to detect it.
const HUNTS: &[(Mutant, &str)] = &[
    (Mutant::VoteBeforeSync, "raft/first-election"),
    (Mutant::VoteNotWritten, "raft/first-election"),
    (Mutant::VoteTwice, "raft/three-candidates"),
    (Mutant::VoteIgnoresLog, "raft/one-command"),
    (Mutant::TransferIgnoresLog, "raft/one-transfer"),
    (Mutant::PullKeepsTerm, "raft/one-pull"),
    (Mutant::PulledEntriesAcknowledged, "raft/one-pull"),
    (Mutant::PullTruncatesNewerLog, "raft/one-pull"),
    (Mutant::PreVoteRaisesTerm, "raft/first-election"),
    (Mutant::StaleVoteCounts, "raft/three-candidates"),
    (Mutant::AppendAckBeforeSync, "raft/one-command"),
    (Mutant::AppendTruncatesMatchingLog, "raft/one-command"),
    (Mutant::CommitEarlierTerm, "raft/figure-8"),
    (Mutant::CommitOfAnyEntry, "raft/figure-8"),
    (Mutant::LeaderCountsUnsyncedCopy, "raft/one-command"),
    (Mutant::DurableIndexNotLowered, "raft/two-ballots"),
    (Mutant::ReadRoundReused, "raft/two-reads"),
    (Mutant::ReadBeforeFirstCommit, "raft/one-read"),
    (Mutant::ReadWithoutQuorum, "raft/one-read"),
    (Mutant::RestoreKeepsLog, "raft/one-restore"),
    (Mutant::RestoreKeepsStaleEntries, "raft/one-restore"),
    (Mutant::NonVotingCounts, "raft/one-non-voting"),
    (Mutant::NonVotingVotes, "raft/one-non-voting"),
    (Mutant::RepairEndsBeforeCatchUp, "raft/one-repair"),
    (Mutant::RepairEndsInOldTerm, "raft/repair-and-ballots"),
    (Mutant::ReadRoundReused, "paxos/two-reads"),
    (Mutant::ReadBeforeFirstCommit, "paxos/one-read"),
    (Mutant::ReadWithoutQuorum, "paxos/one-read"),
    (Mutant::NonVotingCounts, "paxos/one-non-voting"),
    (Mutant::PrepareBeforeSync, "paxos/first-election"),
    (Mutant::PromiseBeforeSync, "paxos/first-election"),
    (Mutant::LeadsWithoutPromiseQuorum, "paxos/silent"),
    (Mutant::InheritedEntryRestamped, "paxos/parted"),
    (Mutant::AcceptedBeforeSync, "paxos/first-election"),
    (Mutant::CommitOfAnyBallot, "paxos/parted"),
    (Mutant::PartialPromiseCounts, "paxos/parts"),
    (Mutant::AcceptedAsPromised, "paxos/parted"),
    (Mutant::OwnAcceptedIgnored, "paxos/parted"),
    (Mutant::CommitWithoutComparing, "paxos/parted"),
    (Mutant::AcceptedIndexSurvivesBallot, "paxos/first-election"),
    (Mutant::PaxosPromiseNotWritten, "paxos/one-crash"),
    (Mutant::GapAcknowledged, "paxos/gap"),
    (Mutant::ReadRoundReused, "zab/reads-and-command"),
    (Mutant::ReadBeforeFirstCommit, "zab/reads-and-command"),
    (Mutant::ReadWithoutQuorum, "zab/reads-and-command"),
    (Mutant::NonVotingCounts, "zab/non-voting-and-command"),
    (Mutant::ZabOwnSyncEarly, "zab/silent"),
    (Mutant::ZabPromiseNotWritten, "zab/parted-and-crash"),
    (Mutant::ZabAckEpochBeforeSync, "zab/first-election"),
    (Mutant::ZabEqualEpochTwice, "zab/first-election"),
    (Mutant::ZabLongestWins, "zab/figure-8"),
    (Mutant::ZabLeadsWithoutHistory, "zab/silent"),
    (Mutant::ZabNoTrunc, "zab/two-commands"),
    (Mutant::ZabAcceptsBeforeLog, "zab/one-command"),
    (Mutant::ZabAckNewLeaderEarly, "zab/first-election"),
    (Mutant::ZabServesUnaccepted, "zab/parted"),
    (Mutant::ZabPongUnsynced, "zab/first-election"),
    (Mutant::ZabAckBeforeSync, "zab/one-command"),
];

/// The maximum number of states to explore before a mutant counts as having survived.
const STATES_MAX: usize = 300_000;

fn explore(scope: &WorldSpec) -> (SearchReport, String) {
    let mut search = Search::new(scope);
    let report = search.run(STATES_MAX);
    let trace = report.violation.as_ref().map(|it| trace::render(&mut search, &it.steps, &it.what));
    (report, trace.unwrap_or_default())
}

fn named(world: &str) -> &'static WorldSpec {
    worlds::all().find(|scope| scope.full_name() == world).expect("unknown world")
}

/// Appends a killed mutant to the kill log, which `cargo xtask mutants` summarizes.
fn killed(mutant: Mutant, by: &str) {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../target/mutants/killed.txt");
    if let Ok(mut file) = std::fs::OpenOptions::new().append(true).open(file) {
        writeln!(file, "{mutant:?}\t{by}").expect("failed to write to the kill log");
    }
}

#[test]
#[ignore = "needs the build of `cargo xtask mutants`"]
fn exploration_catches_every_protocol_mutant() {
    let only = std::env::var("TRIMARAN_MUTANT").ok();
    let mut survived = Vec::new();
    for (mutant, world) in HUNTS {
        let is = |name: &str| format!("{mutant:?}") == name;
        if only.as_ref().is_some_and(|only| !only.split(',').any(is)) {
            continue;
        }
        mutant.choose();
        assert!(mutant.on(), "this build does not include mutants; run `cargo xtask mutants`");
        let scope = named(world);
        std::panic::set_hook(Box::new(|_| ()));
        let (report, trace) = explore(scope);
        drop(std::panic::take_hook());
        Mutant::None.choose();
        if report.violation.is_none() {
            survived.push((mutant, report.line(scope), trace));
        } else {
            let broken = trace.lines().last().unwrap_or_default();
            println!(
                "{mutant:?}: caught by the model checker in {world} after {} steps",
                report.depth
            );
            println!("  {broken}");
            killed(*mutant, &format!("world {world}"));
        }
    }
    assert!(survived.is_empty(), "{survived:#?}");
}
