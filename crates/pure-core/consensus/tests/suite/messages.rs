//! Tests the wire format of Raft messages, and that no malformed or malicious message can crash a
//! replica.

use crate::world::World;
use base::codec::CodecError;
use base::limits::{ENTRY_BYTES_MAX, MESSAGE_ENTRIES_MAX};
use base::prng::Prng;
use base::{Ballot, Index, NodeId};
use bytes::Bytes;
use consensus::contract::Input;
use consensus::entry::{Entry, EntryKind, Place};
use consensus::message::ProtocolMessage;
use consensus::message::raft::{Content, Message};
use consensus::protocol::ProtocolKind;

const BALLOT: Ballot = Ballot { round: 5, node: NodeId(2) };
const PLACE: Place = Place { ballot: BALLOT, index: Index(300) };

fn entry(index: u64, body: &[u8]) -> Entry {
    let body = Bytes::copy_from_slice(body);
    Entry { index: Index(index), ballot: BALLOT, kind: EntryKind::Command, log_time: 1, body }
}

/// Returns a sample of each message type with its expected encoding: protocol, version, tag, term
/// and fields.
fn samples() -> Vec<(Content, &'static [u8])> {
    let open = Entry { kind: EntryKind::Open, ..entry(301, b"") };
    let entries = vec![open, entry(302, b"xy")];
    let pulled = vec![entry(301, b"z")];
    vec![
        (Content::PreVote { last: PLACE }, &[1, 1, 1, 7, 5, 2, 0xac, 2]),
        (Content::PreVoteResponse { granted: true, last: PLACE }, &[1, 1, 2, 7, 1, 5, 2, 0xac, 2]),
        (Content::Vote { last: PLACE }, &[1, 1, 3, 7, 5, 2, 0xac, 2]),
        (Content::VoteResponse { granted: false, last: PLACE }, &[1, 1, 4, 7, 0, 5, 2, 0xac, 2]),
        (
            Content::Append { prev: PLACE, commit: Index(9), entries },
            &[
                1, 1, 5, 7, 5, 2, 0xac, 2, 9, 2, // two entries
                5, 2, 2, 1, 0, // ballot, kind, clock, no body
                5, 2, 1, 1, 2, b'x', b'y',
            ],
        ),
        (Content::AppendResponse { matched: Index(9) }, &[1, 1, 6, 7, 9]),
        (Content::Reject { tried: Index(9), near: PLACE }, &[1, 1, 7, 7, 9, 5, 2, 0xac, 2]),
        (Content::Heartbeat { commit: Index(9), round: 4 }, &[1, 1, 8, 7, 9, 4]),
        (
            Content::HeartbeatResponse { held: Index(9), matched: Index(8), round: 4 },
            &[1, 1, 9, 7, 9, 8, 4],
        ),
        (Content::ReadRequest { ctx: 3 }, &[1, 1, 10, 7, 3]),
        (Content::ReadResponse { ctx: 3, index: Index(9) }, &[1, 1, 11, 7, 3, 9]),
        (Content::TermOver, &[1, 1, 12, 7]),
        (Content::TimeoutNow, &[1, 1, 13, 7]),
        (Content::VoteForced { last: PLACE }, &[1, 1, 14, 7, 5, 2, 0xac, 2]),
        (Content::Pull { near: PLACE }, &[1, 1, 15, 7, 5, 2, 0xac, 2]),
        (Content::Commit { place: PLACE }, &[1, 1, 17, 7, 5, 2, 0xac, 2]),
        (
            Content::Pulled { prev: PLACE, last: PLACE, entries: pulled },
            &[1, 1, 16, 7, 5, 2, 0xac, 2, 5, 2, 0xac, 2, 1, 5, 2, 1, 1, 1, b'z'],
        ),
    ]
}

/// Returns samples of the messages that count toward a quorum. A non-voting replica adds 128 to
/// their tags.
fn non_voting_samples() -> Vec<(Content, &'static [u8])> {
    let tried = Index(9);
    let near = PLACE;
    let held = Index(9);
    let matched = Index(8);
    let round = 4;
    vec![
        (Content::AppendResponse { matched: Index(9) }, &[1, 1, 134, 7, 9]),
        (Content::Reject { tried, near }, &[1, 1, 135, 7, 9, 5, 2, 0xac, 2]),
        (Content::HeartbeatResponse { held, matched, round }, &[1, 1, 137, 7, 9, 8, 4]),
        (Content::ReadRequest { ctx: 3 }, &[1, 1, 138, 7, 3]),
    ]
}

fn message(content: Content) -> ProtocolMessage {
    ProtocolMessage::Raft(Message { term: 7, non_voting: false, content })
}

fn bytes(message: &ProtocolMessage) -> Vec<u8> {
    let mut bytes = Vec::new();
    message.encode(&mut bytes);
    bytes
}

#[test]
fn every_message_matches_its_golden_bytes_and_round_trips() {
    for (content, expected) in samples() {
        let message = message(content);
        assert_eq!(bytes(&message), expected, "{message:?}");
        assert_eq!(ProtocolMessage::decode(Bytes::from_static(expected)), Ok(message));
    }
}

#[test]
fn responses_of_a_non_voting_replica_have_their_own_encoding() {
    for (content, expected) in non_voting_samples() {
        let message = ProtocolMessage::Raft(Message { term: 7, non_voting: true, content });
        assert_eq!(bytes(&message), expected, "{message:?}");
        assert_eq!(ProtocolMessage::decode(Bytes::from_static(expected)), Ok(message));
    }
}

#[test]
fn truncated_messages_and_trailing_bytes_are_rejected() {
    for (content, expected) in samples().into_iter().chain(non_voting_samples()) {
        for cut in 0..expected.len() {
            let read = ProtocolMessage::decode(Bytes::from_static(&expected[..cut]));
            assert!(read.is_err(), "{content:?} truncated to {cut} bytes: {read:?}");
        }
        let longer = [expected, &[0]].concat();
        assert_eq!(ProtocolMessage::decode(longer.into()), Err(CodecError::Trailing { left: 1 }));
    }
}

/// A small body would keep the whole frame in memory.
#[test]
fn only_large_entry_bodies_share_the_frame_buffer() {
    for (size, is_shared) in [(100, false), (base::limits::PROTOCOL_MESSAGE_BYTES_MAX, true)] {
        let mut entries = vec![entry(301, b"")];
        entries[0].body = vec![7; size].into();
        let whole: Bytes =
            bytes(&message(Content::Append { prev: PLACE, commit: Index(0), entries })).into();
        let frame = whole.as_ptr_range();
        let ProtocolMessage::Raft(message) = ProtocolMessage::decode(whole.clone()).unwrap() else {
            unreachable!("expected a Raft message")
        };
        let Content::Append { entries, .. } = message.content else { panic!("expected an append") };
        assert_eq!(frame.contains(&entries[0].body.as_ptr()), is_shared);
    }
}

#[test]
fn decoder_rejects_oversized_entry_counts_and_lengths() {
    let head = [1, 1, 5, 7, 5, 2, 1, 0];
    let count = |bytes: &[u8]| ProtocolMessage::decode([&head[..], bytes].concat().into());
    let invalid = |what, got| Err(CodecError::Invalid { what, got });
    // Try counts that exceed the remaining input, the per-message limit, and the available memory.
    assert_eq!(count(&[100]), invalid("entry count", 100));
    let many = MESSAGE_ENTRIES_MAX + 1;
    let entries: Vec<Entry> = (0..many as u64).map(|k| entry(301 + k, b"")).collect();
    let long = bytes(&message(Content::Append { prev: PLACE, commit: Index(0), entries }));
    assert_eq!(ProtocolMessage::decode(long.into()), invalid("entry count", many as u64));
    let huge = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1];
    assert_eq!(count(&huge), invalid("entry count", u64::MAX));
    let entries = vec![entry(301, &vec![0; ENTRY_BYTES_MAX + 1])];
    let large = bytes(&message(Content::Append { prev: PLACE, commit: Index(0), entries }));
    let got = ENTRY_BYTES_MAX as u64 + 1;
    assert_eq!(ProtocolMessage::decode(large.into()), invalid("entry length", got));
}

#[test]
fn decoder_rejects_invalid_field_values() {
    let rejected: [(&[u8], &str); 11] = [
        (&[4, 1, 12, 7], "message protocol"),
        (&[2, 2, 5, 7, 1], "message version"),
        (&[2, 1, 17, 7, 1], "Paxos message type"),
        (&[2, 1, 7, 7, 1, 0, 0, 33], "count"),
        (&[2, 1, 4, 7, 1, 0, 0, 0, 0, 9], "entry count"),
        (&[1, 2, 12, 7], "message version"),
        (&[1, 1, 128 + 12, 7], "Raft message type"),
        (&[1, 1, 22, 7], "Raft message type"),
        (&[1, 1, 4, 7, 2, 5, 2, 1], "boolean"),
        (&[1, 1, 5, 7, 5, 2, 1, 0, 1, 5, 2, 9, 1, 0], "entry kind"),
        (&[1, 1, 12, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1], "counter"),
    ];
    for (bytes, field) in rejected {
        let read = ProtocolMessage::decode(Bytes::copy_from_slice(bytes));
        assert!(
            matches!(read, Err(CodecError::Invalid { what, .. }) if what == field),
            "{field}: {read:?}"
        );
    }
}

/// Delivers random bytes, and corrupted copies of real messages, to replicas in every role.
#[test]
fn random_and_corrupted_messages_never_panic_a_replica() {
    let mut understood = 0;
    let mut rejected = 0;
    for (seed, kind) in
        (0..400).flat_map(|seed| ProtocolKind::ALL.iter().map(move |it| (seed, *it)))
    {
        let mut prng = Prng::new(seed);
        let mut world = World::new(kind, 3, seed);
        if seed % 4 == 0 {
            world.lose_disk(2);
            world.node(2).setup.non_voting = true;
            world.restart(2);
        }
        for _ in 0..400 {
            let id = prng.between(1, 3);
            match prng.below(11) {
                5 => drop(world.checkpoint(id)),
                6 => {
                    let checkpoint = world.node(prng.between(1, 3)).checkpoint.clone();
                    drop(world.install(id, checkpoint));
                }
                4 => drop(world.turn(id, Input::Transfer { to: None })),
                0 => drop(world.turn(id, Input::Campaign)),
                1 => drop(world.turn(id, Input::Tick)),
                2 => drop(world.propose(id, "x")),
                3 => {
                    let id = world.submit();
                    world.turn(prng.between(1, 3), Input::Read { id });
                }
                _ => {}
            }
            world.now += core::time::Duration::from_millis(prng.below(200));
            let Some(flight) = world.net.pop() else { continue };
            let mut frame = bytes(&flight.message);
            for _ in 0..prng.below(3) {
                let at = prng.below(frame.len() as u64) as usize;
                frame[at] = prng.next() as u8;
            }
            if prng.chance(1, 10) {
                frame = (0..prng.below(40)).map(|_| prng.next() as u8 % 19).collect();
            }
            match ProtocolMessage::decode(frame.into()) {
                Ok(message) => {
                    understood += 1;
                    let from = NodeId(prng.between(1, 3));
                    world.turn(id, Input::ProtocolMessage { from, message });
                }
                Err(_) => rejected += 1,
            }
        }
    }
    assert!(
        understood > 10_000 && rejected > 10_000,
        "{understood} understood, {rejected} refused"
    );
}
