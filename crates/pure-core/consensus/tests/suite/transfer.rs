//! Tests each rule of leadership transfer in Ongaro's dissertation, section 3.10.

use crate::world::{Flight, Output, TIMING, World, choose_mutant};
use base::{Ballot, Index, NodeId};
use consensus::contract::{Input, InputResponse, Rejection};
use consensus::entry::Place;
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

fn transfer(world: &mut World, id: u64, to: Option<u64>) -> Vec<Output> {
    world.turn(id, Input::Transfer { to: to.map(NodeId) })
}

fn under_way(world: &mut World, id: u64) -> Option<NodeId> {
    world.replica(id).status().transfer
}

fn dropped(seen: &[Output]) -> Option<&'static str> {
    seen.iter().find_map(|output| if let Output::Dropped(why) = output { Some(*why) } else { None })
}

fn inject(world: &mut World, from: u64, to: u64, term: u64, content: Content) -> Vec<Output> {
    let message = ProtocolMessage::Raft(Message { term, non_voting: false, content });
    world.deliver(Flight { from: NodeId(from), to: NodeId(to), message })
}

fn votes(seen: &[Output]) -> Vec<bool> {
    let vote = |output: &Output| match output {
        Output::ProtocolMessage { message: ProtocolMessage::Raft(message), .. } => {
            Some(message.content.clone())
        }
        _ => None,
    };
    let granted = |content| {
        if let Content::VoteResponse { granted, .. } = content { Some(granted) } else { None }
    };
    seen.iter().filter_map(vote).filter_map(granted).collect()
}

fn place(index: u64, term: u64) -> Place {
    Place { ballot: Ballot::new(term, NodeId(1)), index: Index(index) }
}

/// The transfer completes without any time passing, even though every follower has just heard from
/// the leader.
#[test]
fn transfer_target_becomes_leader_immediately_with_all_entries() {
    let mut world = led(5);
    world.propose(1, "x");
    transfer(&mut world, 1, Some(3));
    world.settle();
    assert_eq!(world.leader(), Some(3));
    let status = world.replica(3).status();
    assert_eq!((status.ballot.round, status.commit, status.serves), (2, Index(3), true));
    for id in 1..=5 {
        assert_eq!(world.replica(id).status().leader, Some(NodeId(3)));
        assert_eq!(world.node(id).log(), world.node(3).log());
    }
}

#[test]
fn transfer_without_a_target_picks_the_most_up_to_date_follower() {
    let mut world = led(3);
    world.propose(1, "x");
    world.settle_without(&[2]);
    transfer(&mut world, 1, None);
    assert_eq!(under_way(&mut world, 1), Some(NodeId(3)));
    world.settle();
    assert_eq!(world.leader(), Some(3));
}

#[test]
fn transfer_without_a_target_skips_unresponsive_followers() {
    let mut world = led(5);
    world.crash(2, 0);
    for _ in 0..15 {
        world.now += TIMING.heartbeat;
        world.turn(1, Input::Tick);
        world.settle();
    }
    transfer(&mut world, 1, None);
    assert_eq!(under_way(&mut world, 1), Some(NodeId(3)));
}

/// The leader must not block writes while it waits for a follower that may never respond.
#[test]
fn transfer_to_an_unresponsive_follower_does_not_start() {
    choose_mutant();
    let mut world = led(5);
    world.propose(1, "x");
    world.crash(2, 0);
    for _ in 0..15 {
        world.now += TIMING.heartbeat;
        world.turn(1, Input::Tick);
        world.settle();
    }
    transfer(&mut world, 1, Some(2));
    assert_eq!(under_way(&mut world, 1), None);
}

/// The transferee is not told to campaign until it has synced the leader's entire log.
#[test]
fn transfer_waits_until_the_target_has_synced_all_entries() {
    let mut world = led(3);
    world.slow_disk(3, true);
    world.propose(1, "x");
    world.settle();
    transfer(&mut world, 1, Some(3));
    world.settle();
    assert_eq!(world.leader(), Some(1));
    let all = world.node(3).lsn;
    world.durable(3, all);
    world.slow_disk(3, false);
    world.settle();
    assert_eq!(world.leader(), Some(3));
}

#[test]
fn proposals_are_rejected_during_a_transfer() {
    let mut world = led(3);
    transfer(&mut world, 1, Some(3));
    let last = world.replica(1).status().last;
    world.propose(1, "x");
    let why = Rejection::NotLeader(None);
    assert!(
        matches!(world.node(1).responses[..], [InputResponse::Error { why: it, .. }] if it == why)
    );
    assert_eq!(world.replica(1).status().last, last);
}

#[test]
fn transfer_is_abandoned_after_an_election_timeout() {
    let mut world = led(5);
    world.crash(3, 0);
    transfer(&mut world, 1, Some(3));
    let over = world.now + TIMING.election;
    assert_eq!(world.replica(1).deadline(), Some(over));
    while world.now < over {
        assert_eq!(under_way(&mut world, 1), Some(NodeId(3)));
        world.now += TIMING.heartbeat;
        world.turn(1, Input::Tick);
        world.settle();
    }
    let seen = world.turn(1, Input::Timeout);
    assert!(
        seen.iter()
            .any(|output| matches!(output, Output::Lead(lead) if lead.leader == Some(NodeId(1))))
    );
    assert_eq!(under_way(&mut world, 1), None);
    world.propose(1, "x");
    world.settle();
    assert_eq!(world.node(1).commit, Index(2));
}

#[test]
fn lost_timeout_now_is_resent_on_the_next_tick() {
    let mut world = led(3);
    transfer(&mut world, 1, Some(3));
    world.net.clear();
    world.settle();
    assert_eq!(world.leader(), Some(1));
    world.turn(1, Input::Tick);
    world.settle();
    assert_eq!(world.leader(), Some(3));
}

#[test]
fn invalid_transfer_is_dropped_with_a_reason() {
    let mut world = led(3);
    for to in [1, 9] {
        assert_eq!(dropped(&transfer(&mut world, 1, Some(to))), Some("no suitable transferee"));
    }
    assert_eq!(
        dropped(&transfer(&mut world, 2, None)),
        Some("only the leader can transfer leadership")
    );
    transfer(&mut world, 1, Some(2));
    assert_eq!(
        dropped(&transfer(&mut world, 1, Some(3))),
        Some("leader is not ready or is already transferring leadership")
    );
    let mut alone = led(1);
    assert_eq!(dropped(&transfer(&mut alone, 1, None)), Some("no suitable transferee"));
}

#[test]
fn timeout_now_from_a_non_leader_is_dropped() {
    let mut world = led(3);
    let seen = inject(&mut world, 2, 3, 1, Content::TimeoutNow);
    assert_eq!(dropped(&seen), Some("term already has a different leader"));
    let seen = inject(&mut world, 2, 1, 1, Content::TimeoutNow);
    assert_eq!(dropped(&seen), Some("term already has a different leader"));
    world.turn(1, Input::Tick);
    world.settle();
    assert_eq!(world.leader(), Some(1));
}

/// A forced vote request bypasses leader stickiness, but is subject to all other voting rules.
#[test]
fn forced_vote_is_granted_once_per_term_and_only_to_an_up_to_date_log() {
    let mut world = led(3);
    let forced = |last| Content::VoteForced { last };
    assert_eq!(votes(&inject(&mut world, 2, 3, 2, forced(place(0, 0)))), [false]);
    assert_eq!(votes(&inject(&mut world, 2, 3, 3, forced(place(1, 1)))), [true]);
    assert_eq!(votes(&inject(&mut world, 1, 3, 3, forced(place(9, 1)))), [false], "given");
    assert_eq!(
        votes(&inject(&mut world, 1, 3, 2, forced(place(9, 1)))),
        [false],
        "a request from an earlier term should be rejected"
    );
    let mut world = led(3);
    assert_eq!(
        votes(&inject(&mut world, 2, 3, 2, Content::Vote { last: place(9, 1) })),
        [],
        "an ordinary request should be ignored while the leader is alive"
    );
}

/// The old leader does not know that it has been replaced, but finds out when it tries to confirm a
/// read.
#[test]
fn old_leader_rejects_reads_once_the_new_leader_has_committed() {
    let mut world = led(3);
    transfer(&mut world, 1, Some(3));
    // Drop all election messages to the old leader.
    while let Some(at) = world.net.iter().position(|it| it.to != NodeId(1)) {
        let flight = world.net.remove(at);
        world.deliver(flight);
    }
    world.net.clear();
    assert!(world.replica(3).status().leads && world.replica(1).status().leads);
    world.propose(3, "news");
    while let Some(at) = world.net.iter().position(|it| it.to != NodeId(1)) {
        let flight = world.net.remove(at);
        world.deliver(flight);
        world.net.retain(|it| it.to != NodeId(1));
    }
    assert_eq!(world.node(3).commit, Index(3));
    let id = world.submit();
    world.turn(1, Input::Read { id });
    world.settle();
    let why = Rejection::NotLeader(None);
    assert!(
        matches!(world.node(1).responses[..], [InputResponse::Error { why: it, .. }] if it == why)
    );
}

/// The old leader is still the leader during a transfer, so it keeps serving reads.
#[test]
fn leader_serves_reads_during_a_transfer() {
    let mut world = led(3);
    world.crash(3, 0);
    transfer(&mut world, 1, Some(3));
    let id = world.submit();
    world.turn(1, Input::Read { id });
    world.settle();
    assert_eq!(world.node(1).responses, [InputResponse::ReadAt { id, index: Index(1) }]);
}

#[test]
fn stepping_down_cancels_a_pending_transfer() {
    let mut world = led(3);
    world.crash(3, 0);
    transfer(&mut world, 1, Some(3));
    world.now += Duration::from_secs(3);
    world.turn(1, Input::Timeout);
    assert_eq!(under_way(&mut world, 1), None);
    world.net.clear();
    world.elect(1);
    world.propose(1, "x");
    world.settle();
    assert_eq!(world.node(1).commit, Index(3));
}
