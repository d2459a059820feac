//! Tests for replicas that have lost their promises along with their disk.
//!
//! Several scenarios run twice. The first run shows the safety violation that occurs if the replica
//! rejoins as an ordinary voter, and the second shows that making it non-voting prevents the
//! violation.

use crate::world::{Flight, Output, TIMING, World};
use base::{Index, NodeId};
use consensus::contract::{Input, InputResponse};
use consensus::entry::{Entry, Place};
use consensus::message::ProtocolMessage;
use consensus::message::raft::{Content, Message};
use consensus::protocol::ProtocolKind;
use std::time::Duration;

fn led(count: u64) -> World {
    let mut world = World::new(ProtocolKind::Raft, count, 3);
    world.elect(1);
    world.settle();
    world
}

fn lose(world: &mut World, id: u64, non_voting: bool) {
    world.lose_disk(id);
    world.node(id).setup.non_voting = non_voting;
    world.restart(id);
}

fn tick(world: &mut World, id: u64, without: &[u64]) {
    world.now += TIMING.heartbeat;
    world.turn(id, Input::Tick);
    world.settle_without(without);
}

fn inject(world: &mut World, from: u64, to: u64, term: u64, content: Content) -> Vec<Output> {
    let message = ProtocolMessage::Raft(Message { term, non_voting: false, content });
    world.deliver(Flight { from: NodeId(from), to: NodeId(to), message })
}

fn dropped(seen: &[Output]) -> Option<&'static str> {
    seen.iter().find_map(|output| if let Output::Dropped(why) = output { Some(*why) } else { None })
}

fn committed(world: &mut World, id: u64) -> Vec<Entry> {
    let commit = world.node(id).commit;
    world.node(id).log().into_iter().filter(|entry| entry.index <= commit).collect()
}

/// n3 is elected in term 2 with the vote of n2, while n1 still believes that it leads term 1. Then
/// n2 loses its disk, including that vote.
fn voted_and_forgot(non_voting: bool) -> World {
    let mut world = led(3);
    world.now += Duration::from_secs(3);
    world.turn(3, Input::Campaign);
    world.settle_without(&[1]);
    world.net.clear();
    assert!(world.replica(1).status().leads && world.replica(3).status().leads);
    lose(&mut world, 2, non_voting);
    world
}

/// n2 misses the election of n1, votes for n3 in term 2, and loses its disk. Then n1 and n3 each
/// send it a different entry for index 2. Commit messages to n2 are dropped.
fn both_write(non_voting: bool) -> World {
    let mut world = World::new(ProtocolKind::Raft, 3, 3);
    world.turn(1, Input::Campaign);
    world.settle_without(&[2]);
    world.now += Duration::from_secs(3);
    world.turn(3, Input::Campaign);
    while !world.replica(3).status().leads {
        let flight = world.net.remove(0);
        if flight.from != NodeId(1) && flight.to != NodeId(1) {
            world.deliver(flight);
        }
    }
    world.net.clear();
    lose(&mut world, 2, non_voting);
    world.propose(1, "x");
    (0..4).for_each(|_| tick_between(&mut world, 1, 2));
    (0..4).for_each(|_| tick_between(&mut world, 3, 2));
    world
}

/// Ticks `a`, and delivers messages only between `a` and `b` until `a` commits.
fn tick_between(world: &mut World, a: u64, b: u64) {
    let both = [NodeId(a), NodeId(b)];
    let before = world.node(a).commit;
    world.now += TIMING.heartbeat;
    world.turn(a, Input::Tick);
    while !world.net.is_empty() && world.node(a).commit == before {
        let flight = world.net.remove(0);
        if both.contains(&flight.from) && both.contains(&flight.to) {
            world.deliver(flight);
        }
    }
    world.net.clear();
}

#[test]
fn counting_a_wiped_replica_commits_two_entries_at_one_index() {
    let mut world = both_write(false);
    let first = committed(&mut world, 1);
    let third = committed(&mut world, 3);
    assert_eq!((first.len(), third.len()), (2, 2));
    assert_ne!(first[1], third[1], "the write that n1 acknowledged should be lost");
}

#[test]
fn non_voting_replica_does_not_count_for_commit_and_logs_converge() {
    let mut world = both_write(true);
    assert_eq!((world.node(1).commit, world.node(3).commit), (Index(1), Index(1)));
    assert_eq!(
        world.node(2).log(),
        world.node(3).log(),
        "a non-voting replica should still follow the leader"
    );
    // It takes several heartbeats to detect messages that were silently dropped.
    (0..16).for_each(|_| tick(&mut world, 3, &[]));
    for id in 1..=3 {
        assert_eq!(world.node(id).commit, Index(2));
        assert_eq!(world.node(id).log(), world.node(3).log());
    }
}

fn stale_read(non_voting: bool) -> Vec<InputResponse> {
    let mut world = voted_and_forgot(non_voting);
    let id = world.submit();
    world.turn(1, Input::Read { id });
    world.settle_without(&[3]);
    world.node(1).responses.clone()
}

/// n3 has committed an entry that a read on n1 does not see.
#[test]
fn counting_a_wiped_replica_allows_a_stale_read() {
    assert_eq!(voted_and_forgot(false).node(3).commit, Index(2));
    assert!(matches!(stale_read(false)[..], [InputResponse::ReadAt { index: Index(1), .. }]));
}

#[test]
fn non_voting_replica_does_not_confirm_leadership_for_reads() {
    assert_eq!(voted_and_forgot(true).node(3).commit, Index(2));
    assert_eq!(stale_read(true), []);
}

/// n2 votes for n3 in term 2 and loses that vote. Then n1 requests its vote in the same term.
fn votes_again(non_voting: bool) -> World {
    let mut world = voted_and_forgot(non_voting);
    let content = Content::Vote { last: Place { index: Index(9), ..Place::default() } };
    inject(&mut world, 1, 2, 2, content);
    world
}

fn votes(world: &World) -> usize {
    let yes = |flight: &&Flight| {
        let ProtocolMessage::Raft(message) = &flight.message else {
            unreachable!("expected a Raft message")
        };
        matches!(message.content, Content::VoteResponse { granted: true, .. })
    };
    world.net.iter().filter(yes).count()
}

#[test]
fn wiped_replica_votes_twice_in_a_term_unless_it_is_non_voting() {
    assert_eq!(votes(&votes_again(false)), 1);
}

#[test]
fn non_voting_replica_ignores_vote_requests_and_their_terms() {
    let mut world = votes_again(true);
    assert_eq!(votes(&world), 0);
    assert_eq!(world.replica(2).status().ballot.round, 0);
    let last = Place { index: Index(9), ..Place::default() };
    for content in [Content::PreVote { last }, Content::Vote { last }, Content::VoteForced { last }]
    {
        let seen = inject(&mut world, 1, 2, 7, content);
        assert_eq!((dropped(&seen), seen.len()), (Some("this replica is non-voting"), 1));
    }
}

#[test]
fn non_voting_replica_does_not_count_for_check_quorum() {
    let mut world = led(3);
    lose(&mut world, 2, true);
    world.crash(3, 0);
    for _ in 0..9 {
        tick(&mut world, 1, &[]);
    }
    assert!(world.replica(1).status().leads);
    (0..2).for_each(|_| tick(&mut world, 1, &[]));
    world.turn(1, Input::Timeout);
    assert!(!world.replica(1).status().leads, "responses from n2 should not count");
}

#[test]
fn non_voting_replica_never_campaigns() {
    let mut world = led(3);
    lose(&mut world, 2, true);
    assert!(world.replica(2).status().non_voting);
    assert_eq!(dropped(&world.turn(2, Input::Campaign)), Some("this replica is non-voting"));
    tick(&mut world, 1, &[]);
    let seen = inject(&mut world, 1, 2, 1, Content::TimeoutNow);
    assert_eq!(dropped(&seen), Some("this replica is non-voting"));
    world.turn(2, Input::Link { peer: NodeId(1), up: false });
    for _ in 0..20 {
        world.now =
            world.replica(2).deadline().expect("a replica without a leader should have a deadline");
        let seen = world.turn(2, Input::Timeout);
        assert!(
            !seen.iter().any(|it| matches!(it, Output::ProtocolMessage { .. } | Output::Write(..)))
        );
    }
    assert_eq!(world.replica(2).status().leader, None);
}

#[test]
fn non_voting_replica_receives_the_log_and_serves_reads() {
    let mut world = led(3);
    world.propose(1, "x");
    world.settle();
    lose(&mut world, 2, true);
    (0..4).for_each(|_| tick(&mut world, 1, &[]));
    assert_eq!(world.node(2).log(), world.node(1).log());
    assert_eq!(world.node(2).commit, Index(2));
    let id = world.submit();
    world.turn(2, Input::Read { id });
    world.settle();
    assert_eq!(world.node(2).responses, [InputResponse::ReadAt { id, index: Index(2) }]);
    let nobody = world.turn(1, Input::Transfer { to: Some(NodeId(2)) });
    assert_eq!(dropped(&nobody), Some("no suitable transferee"));
}

/// A non-voting replica receives a checkpoint like any other lagging follower.
#[test]
fn non_voting_replica_catches_up_from_a_checkpoint() {
    let mut world = World::new(ProtocolKind::Raft, 3, 3);
    world.retain(consensus::contract::Retention { entries: 0, ..Default::default() });
    world.elect(1);
    world.propose(1, "x");
    world.settle();
    world.checkpoint(1);
    lose(&mut world, 2, true);
    (0..4).for_each(|_| tick(&mut world, 1, &[]));
    assert_eq!(world.node(1).behind.first(), Some(&(NodeId(2), Index(0))));
    let checkpoint = world.node(1).checkpoint.clone();
    world.install(2, checkpoint);
    world.propose(1, "y");
    world.settle();
    assert_eq!(world.node(2).commit, Index(3));
    world.node(1).behind.clear();
    tick(&mut world, 1, &[]);
    assert!(world.node(1).behind.is_empty());
}

/// The leader's match index for n2 predates the disk loss, and n2 has since received an uncommitted
/// entry from an old leader. n2 must only commit entries that it has verified since it restarted.
#[test]
fn wiped_replica_does_not_commit_from_the_leaders_old_match_index() {
    let mut world = led(3);
    lose(&mut world, 2, true);
    let ballot = base::Ballot::new(0, NodeId(3));
    let kind = consensus::entry::EntryKind::Command;
    let other = Entry { index: Index(1), ballot, kind, log_time: 0, body: "other".into() };
    let prev = Place::default();
    let commit = Index(0);
    inject(&mut world, 3, 2, 0, Content::Append { prev, commit, entries: vec![other] });
    inject(&mut world, 1, 2, 1, Content::Heartbeat { commit: Index(1), round: 0 });
    assert_eq!(world.node(2).commit, Index(0));
    (0..4).for_each(|_| tick(&mut world, 1, &[]));
    assert_eq!(world.node(2).log(), world.node(1).log());
    assert_eq!(world.node(2).commit, Index(1));
}

#[test]
fn replica_counts_for_quorums_after_regaining_its_vote() {
    let mut world = World::new(ProtocolKind::Raft, 3, 3);
    (1..=3).for_each(|id| lose(&mut world, id, true));
    world.now += Duration::from_secs(9);
    (1..=3).for_each(|id| drop(world.turn(id, Input::Timeout)));
    assert!(world.net.is_empty(), "the replica should not send any messages");
    (1..=2).for_each(|id| drop(world.turn(id, Input::RegainVote)));
    assert!(!world.replica(1).status().non_voting);
    let again = world.turn(1, Input::RegainVote);
    assert_eq!(dropped(&again), Some("this replica is already a voter"));
    world.elect(1);
    world.settle();
    assert_eq!(world.node(1).commit, Index(1), "only two of three replicas should have the entry");
    world.crash(2, 0);
    world.propose(1, "x");
    world.settle();
    assert_eq!(world.node(1).commit, Index(1), "n3 should not count yet");
    world.turn(3, Input::RegainVote);
    tick(&mut world, 1, &[]);
    assert_eq!(world.node(1).commit, Index(2));
}

/// The lost vote may have elected the term's leader. A competing candidate in that term must not
/// get a second vote, however late its request arrives.
#[test]
fn persisted_vote_prevents_a_second_vote_in_the_leaders_term() {
    let mut world = led(3);
    lose(&mut world, 3, true);
    tick(&mut world, 1, &[]);
    world.turn(3, Input::PersistVote);
    world.settle();
    world.turn(3, Input::RegainVote);
    let last = world.replica(1).status();
    let last = Place { ballot: last.ballot, index: last.last };
    let seen = inject(&mut world, 2, 3, 1, Content::VoteForced { last });
    assert!(!format!("{seen:?}").contains("granted: true"), "{seen:?}");
    assert_eq!(world.replica(3).status().leader, Some(NodeId(1)));
}

/// The follower's disk is rolled back to a copy that has an uncommitted entry. The leader still has
/// the follower's acknowledgement for that index, so the commit index in its heartbeat covers the
/// entry.
#[test]
fn heartbeat_does_not_commit_unverified_entries_of_an_earlier_term() {
    let mut world = led(3);
    world.propose(1, "never committed");
    let last = world.replica(1).status().last;
    inject(&mut world, 2, 1, 2, Content::Heartbeat { commit: last, round: 0 });
    assert_eq!(world.replica(1).status().leader, Some(NodeId(2)));
    assert!(world.replica(1).status().commit < last);
}
