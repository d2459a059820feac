//! Tests for batching and flow control.

use crate::world::{Flight, World};
use base::limits::{
    ENTRY_BYTES_MAX, INFLIGHT_BYTES_MAX, INFLIGHT_MESSAGES_MAX, MESSAGE_ENTRIES_MAX,
    PROTOCOL_MESSAGE_BYTES_MAX, UNCOMMITTED_BYTES_MAX,
};
use base::{Index, NodeId};
use bytes::Bytes;
use consensus::contract::{Input, InputResponse, Rejection};
use consensus::entry::{Entry, EntryKind};
use consensus::message::ProtocolMessage;
use consensus::message::raft::Content;
use consensus::protocol::ProtocolKind;

fn led() -> World {
    let mut world = World::new(ProtocolKind::Raft, 3, 3);
    world.elect(1);
    world
}

fn propose(world: &mut World, count: usize, size: usize) {
    let body = Bytes::from(vec![0; size]);
    let mut seen = Vec::new();
    for _ in 0..count {
        let id = world.submit();
        let body = body.clone();
        world.step(1, Input::Propose { id, kind: EntryKind::Command, body }, &mut seen);
    }
    world.end_turn(1, &mut seen);
}

/// Returns the entries in each append that is in flight to node `id`.
fn appends(world: &World, id: u64) -> Vec<Vec<Entry>> {
    let entries = |flight: &Flight| {
        let ProtocolMessage::Raft(message) = &flight.message else {
            unreachable!("expected a Raft message")
        };
        match &message.content {
            Content::Append { entries, .. } if flight.to == NodeId(id) => Some(entries.clone()),
            _ => None,
        }
    };
    world.net.iter().filter_map(entries).collect()
}

#[test]
fn proposals_of_one_turn_are_one_message_per_follower() {
    let mut world = led();
    propose(&mut world, 100, 10);
    for id in [2, 3] {
        let sizes: Vec<usize> = appends(&world, id).iter().map(Vec::len).collect();
        assert_eq!(sizes, [100]);
    }
}

#[test]
fn messages_are_split_by_count_and_by_bytes() {
    let mut world = led();
    propose(&mut world, MESSAGE_ENTRIES_MAX + 1, 0);
    let sizes: Vec<usize> = appends(&world, 2).iter().map(Vec::len).collect();
    assert_eq!(sizes, [MESSAGE_ENTRIES_MAX, 1]);
    world.settle();
    propose(&mut world, 3, PROTOCOL_MESSAGE_BYTES_MAX / 2);
    let sizes: Vec<usize> = appends(&world, 2).iter().map(Vec::len).collect();
    assert_eq!(sizes, [2, 1]);
    world.settle();
    propose(&mut world, 2, PROTOCOL_MESSAGE_BYTES_MAX + 1);
    let sizes: Vec<usize> = appends(&world, 2).iter().map(Vec::len).collect();
    assert_eq!(sizes, [1, 1], "an oversized entry should be sent in its own message");
}

#[test]
fn inflight_window_fills_and_reopens_on_acknowledgements() {
    let mut world = led();
    for _ in 0..INFLIGHT_MESSAGES_MAX + 9 {
        propose(&mut world, 1, 1);
    }
    assert_eq!(appends(&world, 2).len(), INFLIGHT_MESSAGES_MAX);
    world.settle();
    assert_eq!(world.node(2).log(), world.node(1).log());

    propose(
        &mut world,
        INFLIGHT_BYTES_MAX / PROTOCOL_MESSAGE_BYTES_MAX + 5,
        PROTOCOL_MESSAGE_BYTES_MAX,
    );
    assert_eq!(appends(&world, 2).len(), INFLIGHT_BYTES_MAX / PROTOCOL_MESSAGE_BYTES_MAX);
    world.settle();
    assert_eq!(world.node(2).log(), world.node(1).log());
}

#[test]
fn leader_rejects_proposals_as_busy_at_the_uncommitted_bytes_limit() {
    let mut world = led();
    propose(
        &mut world,
        UNCOMMITTED_BYTES_MAX / PROTOCOL_MESSAGE_BYTES_MAX,
        PROTOCOL_MESSAGE_BYTES_MAX,
    );
    let busy = |response: &&InputResponse| {
        matches!(response, InputResponse::Error { why: Rejection::Busy, .. })
    };
    assert_eq!(
        world.node(1).responses.iter().filter(busy).count(),
        1,
        "only the last proposal should be rejected"
    );
    world.settle();
    world.node(1).responses.clear();
    propose(&mut world, 1, PROTOCOL_MESSAGE_BYTES_MAX);
    assert_eq!(world.node(1).responses.iter().filter(busy).count(), 0);
}

#[test]
fn oversized_proposal_is_rejected() {
    let mut world = led();
    propose(&mut world, 1, ENTRY_BYTES_MAX + 1);
    let busy =
        matches!(world.node(1).responses[..], [InputResponse::Error { why: Rejection::Busy, .. }]);
    assert!(busy && world.replica(1).status().last == Index(1));
}

/// The follower crashes with a full window of messages in flight. The leader must not send the
/// remaining entries until the follower responds.
#[test]
fn lost_inflight_window_is_resent_after_the_follower_restarts() {
    let mut world = led();
    world.crash(3, 0);
    for _ in 0..INFLIGHT_MESSAGES_MAX + 9 {
        propose(&mut world, 1, 1);
    }
    world.settle();
    world.restart(3);
    world.settle();
    assert_eq!(world.node(3).log(), world.node(1).log());
    let commits = [world.node(1).commit, world.node(3).commit];
    assert_eq!(commits[0], commits[1]);
}

/// When a connection is replaced, the messages that were lost with it are resent immediately.
#[test]
fn reconnect_resends_lost_entries_without_a_tick() {
    let mut world = led();
    propose(&mut world, 5, 10);
    world.settle_without(&[3]);
    world.reconnect(3);
    world.settle();
    assert_eq!(world.node(3).log(), world.node(1).log());
    let commits = [world.node(1).commit, world.node(3).commit];
    assert_eq!(commits[0], commits[1]);
}
