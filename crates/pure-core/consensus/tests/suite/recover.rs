//! Tests how a replica recovers from its persistent state, and which states it refuses to start
//! from.

use crate::world::{TIMING, World};
use base::codec::CodecError;
use base::{Ballot, Index, Lsn, NodeId, Time};
use bytes::Bytes;
use consensus::contract::{Input, Outbox, Retention, Setup, Stable, Write};
use consensus::entry::{Entry, EntryKind, Place};
use consensus::members::Members;
use consensus::protocol::{OpenError, Protocol, ProtocolKind};
use consensus::quorum::Voters;

fn setup(voters: &[u64]) -> Setup {
    let members = Members::new(Voters::majority(voters.iter().copied().map(NodeId)));
    Setup {
        me: NodeId(1),
        members,
        timing: TIMING,
        seed: 1,
        non_voting: false,
        retention: Retention::default(),
    }
}

fn open(voters: &[u64], stable: Stable) -> Result<Protocol, OpenError> {
    Protocol::open(ProtocolKind::Raft, setup(voters), stable)
}

fn entry(index: u64, term: u64, log_time: u64) -> Entry {
    let ballot = Ballot::new(term, NodeId(1));
    Entry { index: Index(index), ballot, kind: EntryKind::Command, log_time, body: Bytes::new() }
}

/// Returns the record that a replica writes when it votes for itself in its first term.
fn vote() -> Bytes {
    Bytes::from_static(&[1, 1, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0])
}

fn stable(vote: Option<Bytes>, entries: Vec<Entry>) -> Stable {
    Stable { vote, entries, durable: Lsn(9), ..Stable::default() }
}

#[test]
fn vote_record_matches_its_golden_bytes() {
    let mut raft = open(&[1], Stable::default()).unwrap();
    let mut out = Outbox::default();
    raft.step(Time::ZERO, Input::Timeout, &mut out);
    assert_eq!(out.writes, [Write::Vote { ballot: Ballot::new(1, NodeId(1)), body: vote() }]);
}

#[test]
fn open_recovers_the_log_and_the_term() {
    let raft = open(&[1, 2, 3], stable(Some(vote()), vec![entry(1, 1, 5), entry(2, 1, 5)]));
    let status = raft.unwrap().status();
    assert_eq!((status.ballot.round, status.last, status.commit), (1, Index(2), Index(0)));
}

/// Regression test: a replica that started without its peers applied nothing, even though its own
/// log recorded a commit index.
#[test]
fn first_step_reports_the_recovered_commit_index() {
    let entries = vec![entry(1, 1, 5), entry(2, 1, 5), entry(3, 1, 5)];
    let table = [(0, None), (2, Some(Index(2))), (9, Some(Index(3)))];
    for (committed, message) in table {
        let found = stable(Some(vote()), entries.clone());
        let mut raft = open(&[1, 2, 3], Stable { committed: Index(committed), ..found }).unwrap();
        let mut out = Outbox::default();
        raft.step(Time::ZERO, Input::Flush, &mut out);
        assert_eq!(out.commit.take(), message, "recorded commit index {committed}");
        raft.step(Time::ZERO, Input::Flush, &mut out);
        assert_eq!(out.commit, None);
    }
}

#[test]
fn open_rejects_unsorted_duplicate_zero_or_too_many_voters() {
    let bad: [&[u64]; 4] = [&[2, 1, 3], &[1, 1, 2], &[0, 1], &[1, 2, 3, 4, 5, 6, 7, 8]];
    for voters in bad {
        assert_eq!(open(voters, Stable::default()).err(), Some(OpenError::Voters), "{voters:?}");
    }
}

/// A replica that has entries from a term, but no promise for it, could vote twice in that term.
#[test]
fn open_rejects_a_log_newer_than_the_persisted_term() {
    let newer = stable(Some(vote()), vec![entry(1, 2, 0)]);
    assert_eq!(open(&[1, 2, 3], newer).err(), Some(OpenError::Amnesia));
    let none = stable(None, vec![entry(1, 1, 0)]);
    assert_eq!(open(&[1, 2, 3], none).err(), Some(OpenError::Amnesia));
}

#[test]
fn open_rejects_a_log_with_a_gap_or_a_decreasing_term_or_time() {
    let bad = [
        (vec![entry(2, 1, 0)], 2),
        (vec![entry(1, 1, 0), entry(3, 1, 0)], 3),
        (vec![entry(1, 1, 0), entry(2, 0, 0)], 2),
        (vec![entry(1, 1, 9), entry(2, 1, 8)], 2),
    ];
    for (entries, at) in bad {
        let opened = open(&[1, 2, 3], stable(Some(vote()), entries));
        assert_eq!(opened.err(), Some(OpenError::Entry(Index(at))));
    }
}

fn behind(base: u64, entries: Vec<Entry>) -> Stable {
    let place = Place { ballot: Ballot::new(1, NodeId(1)), index: Index(base) };
    Stable { base: place, base_log_time: 5, ..stable(Some(vote()), entries) }
}

#[test]
fn open_recovers_a_log_that_continues_its_checkpoint() {
    let table = [(vec![], 7), (vec![entry(8, 1, 5), entry(9, 1, 6)], 9)];
    for (entries, last) in table {
        let status = open(&[1, 2, 3], behind(7, entries)).unwrap().status();
        assert_eq!((status.first, status.last), (Index(8), Index(last)));
        assert_eq!(status.commit, Index(7), "entries in a checkpoint should be committed");
    }
}

#[test]
fn open_rejects_a_log_that_does_not_continue_its_checkpoint() {
    let bad = [
        (behind(7, vec![entry(7, 1, 5)]), 7),
        (behind(7, vec![entry(9, 1, 5)]), 9),
        (behind(7, vec![entry(8, 0, 5)]), 8),
        (behind(7, vec![entry(8, 1, 4)]), 8),
        (Stable { restore_unwritten: true, ..behind(7, vec![entry(8, 1, 5)]) }, 8),
    ];
    for (stable, at) in bad {
        assert_eq!(open(&[1, 2, 3], stable).err(), Some(OpenError::Entry(Index(at))));
    }
}

/// A replica without a promise adopts its checkpoint's ballot. That promise must not become durable
/// before the stale log has been discarded.
#[test]
fn a_missing_restore_record_is_the_first_write() {
    for kind in ProtocolKind::ALL.iter().copied() {
        let found = Stable { vote: None, restore_unwritten: true, ..behind(7, vec![]) };
        let restore = Write::Restore { place: found.base, keep: kind.has_gaps() };
        let setup = Setup { non_voting: true, ..setup(&[1, 2, 3]) };
        let mut out = Outbox::default();
        Protocol::open(kind, setup, found).unwrap().step(Time::ZERO, Input::Timeout, &mut out);
        let writes = &out.writes[..];
        assert!(matches!(writes, [first, Write::Vote { .. }] if *first == restore), "{writes:?}");
    }
}

/// The replica may have voted in the checkpoint's term and lost the vote.
#[test]
fn open_rejects_a_checkpoint_newer_than_the_persisted_term() {
    let forgotten = Stable { vote: None, ..behind(7, vec![]) };
    assert_eq!(open(&[1, 2, 3], forgotten).err(), Some(OpenError::Amnesia));
}

#[test]
fn open_rejects_an_undecodable_vote_record() {
    let got = |body: &'static [u8]| {
        let vote = Some(Bytes::from_static(body));
        open(&[1, 2, 3], stable(vote, Vec::new())).err()
    };
    let version = CodecError::Invalid { what: "vote record version", got: 2 };
    assert_eq!(got(&[2]), Some(OpenError::Vote(version)));
    let short = CodecError::Short { wanted: 8, left: 1 };
    assert_eq!(got(&[1, 0]), Some(OpenError::Vote(short)));
}

/// Log time continues from the last entry, regardless of the new leader's clock.
#[test]
fn log_time_is_monotonic_across_a_leader_change() {
    let mut world = World::new(ProtocolKind::Raft, 3, 1);
    world.now = Time::ZERO + core::time::Duration::from_secs(50);
    world.elect(1);
    world.now += core::time::Duration::from_millis(300);
    world.propose(1, "x");
    world.settle();
    world.crash(1, 0);
    // Simulate a new leader whose machine has just booted.
    world.now = Time::ZERO + core::time::Duration::from_secs(53);
    world.elect(2);
    world.now += core::time::Duration::from_millis(20);
    world.propose(2, "y");
    let clocks: Vec<u64> = world.node(2).log().iter().map(|entry| entry.log_time).collect();
    assert_eq!(clocks, [0, 300, 300, 320]);
}
