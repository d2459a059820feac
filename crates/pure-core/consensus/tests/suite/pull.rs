//! Tests for Raft candidates that fetch missing entries before they campaign.

use crate::world::{Flight, Output, World};
use base::{Ballot, Index, NodeId};
use consensus::contract::{Input, Retention};
use consensus::entry::{Entry, EntryKind, Place};
use consensus::message::ProtocolMessage;
use consensus::message::raft::{Content, Message};
use consensus::protocol::ProtocolKind;
use std::time::Duration;

/// Returns a five-node cluster in which n1 has replicated entries to n2 and n3, but not to n5, and
/// all nodes have lost contact with the leader. When n5 campaigns, n2 and n3 will reject it.
fn behind() -> World {
    let mut world = World::new(ProtocolKind::Raft, 5, 7);
    world.elect(1);
    world.propose(1, "a");
    world.propose(1, "b");
    world.settle_without(&[4, 5]);
    world.pass(Duration::from_millis(1000));
    world.net.clear();
    world
}

fn claim(world: &mut World) -> Vec<Output> {
    world.turn(5, Input::Claim)
}

fn messages(world: &World) -> Vec<(u64, u64, Content)> {
    let message = |flight: &Flight| {
        let ProtocolMessage::Raft(Message { content, .. }) = &flight.message else {
            unreachable!("expected a Raft message")
        };
        (flight.from.0, flight.to.0, content.clone())
    };
    // Ignore the messages that the other nodes send when their timers fire.
    world.net.iter().filter(|flight| flight.from == NodeId(5)).map(message).collect()
}

fn last(world: &mut World, id: u64) -> Place {
    world.replica(id).last()
}

#[test]
fn candidate_rejected_for_its_log_pulls_missing_entries_and_wins() {
    let mut world = behind();
    claim(&mut world);
    world.settle_without(&[1, 4]);
    world.pass(Duration::from_millis(300));
    world.settle_without(&[1, 4]);
    assert!(world.replica(5).status().leads);
    let commands = |entry: &Entry| entry.kind == EntryKind::Command;
    assert_eq!(world.node(5).log().into_iter().filter(commands).count(), 2);
}

#[test]
fn candidate_persists_its_term_before_pulling_and_sends_no_acks() {
    let mut world = behind();
    world.slow_disk(5, true);
    claim(&mut world);
    world.settle_without(&[1, 4]);
    world.pass(Duration::from_millis(300));
    assert!(messages(&world).is_empty(), "{:?}", messages(&world));
    let term = world.replica(5).status().ballot.round;
    assert_eq!(term, 2, "the term should be above any known term");
    let written = world.node(5).lsn;
    world.durable(5, written);
    let requested = messages(&world);
    assert!(matches!(requested.as_slice(), [(5, 2 | 3, Content::Pull { .. })]), "{requested:?}");
    world.slow_disk(5, false);
    world.net.retain(|flight| flight.from == NodeId(5));
    while let Some(flight) = world.net.pop() {
        let ProtocolMessage::Raft(Message { content, .. }) = &flight.message else {
            unreachable!("expected a Raft message")
        };
        let own = flight.from == NodeId(5);
        assert!(!own || !matches!(content, Content::AppendResponse { .. }), "{flight:?}");
        if [2, 3, 5].contains(&flight.to.0) {
            world.deliver(flight);
        }
    }
}

#[test]
fn pull_is_ignored_under_a_live_leader_and_never_installs_an_older_log() {
    let mut world = World::new(ProtocolKind::Raft, 5, 7);
    world.elect(1);
    let message = ProtocolMessage::Raft(Message {
        term: 9,
        non_voting: false,
        content: Content::Pull { near: Place::default() },
    });
    let seen = world.deliver(Flight { from: NodeId(5), to: NodeId(2), message });
    assert!(
        matches!(seen.as_slice(), [Output::Dropped("current leader is still active")]),
        "{seen:?}"
    );

    let mut world = behind();
    let mine = last(&mut world, 2);
    world.turn(2, Input::Claim);
    let far = Place { ballot: Ballot::new(9, NodeId(3)), index: Index(9) };
    let no = Content::PreVoteResponse { granted: false, last: far };
    let term = world.replica(2).status().ballot.round;
    let message = Message { term, non_voting: false, content: no };
    world.deliver(Flight {
        from: NodeId(3),
        to: NodeId(2),
        message: ProtocolMessage::Raft(message),
    });
    world.pass(Duration::from_millis(300));
    let term = world.replica(2).status().ballot.round;
    let other = Ballot::new(0, NodeId(3));
    let body = bytes::Bytes::from_static(b"older");
    let entry =
        Entry { index: Index(1), ballot: other, kind: EntryKind::Command, log_time: 0, body };
    let end = Place { ballot: other, index: Index(1) };
    let content = Content::Pulled { prev: Place::default(), last: end, entries: vec![entry] };
    let message = Message { term, non_voting: false, content };
    let seen = world.deliver(Flight {
        from: NodeId(3),
        to: NodeId(2),
        message: ProtocolMessage::Raft(message),
    });
    assert!(seen.iter().any(|it| matches!(it, Output::Dropped(_))), "{seen:?}");
    assert_eq!(last(&mut world, 2), mine);
}

/// The peers have evicted the entries that n5 is missing, so they offer a checkpoint. After
/// restoring it, n5 pulls the remaining entries.
#[test]
fn candidate_installs_a_checkpoint_and_pulls_the_remaining_entries() {
    let mut world = World::new(ProtocolKind::Raft, 5, 7);
    world.retain(Retention { entries: 0, ..Retention::default() });
    world.elect(1);
    world.propose(1, "a");
    world.settle_without(&[4, 5]);
    world.turn(1, Input::Tick);
    world.settle_without(&[4, 5]);
    for id in [2, 3] {
        world.checkpoint(id);
        assert_eq!(world.node(id).checkpoint.place.index, Index(2));
    }
    world.propose(1, "b");
    world.settle_without(&[4, 5]);
    world.pass(Duration::from_millis(1000));
    world.net.clear();

    claim(&mut world);
    world.settle_without(&[1, 4]);
    world.pass(Duration::from_millis(300));
    world.settle_without(&[1, 4]);
    assert!(!world.replica(5).status().leads);
    let wanted = (NodeId(5), Index::ZERO);
    let named = |world: &mut World, id: u64| world.node(id).behind.contains(&wanted);
    let from = [2, 3]
        .into_iter()
        .find(|id| named(&mut world, *id))
        .expect("a peer should offer a checkpoint");
    let checkpoint = world.node(from).checkpoint.clone();
    world.install(5, checkpoint);
    world.settle_without(&[1, 4]);
    assert!(world.replica(5).status().leads);
    let commands = |entry: &Entry| entry.kind == EntryKind::Command;
    assert_eq!(
        world.node(5).log().into_iter().filter(commands).count(),
        1,
        "the entry after the checkpoint should be pulled"
    );
}
