//! Tests the exact wire format of every Multi-Paxos message.

use base::{Ballot, Index, NodeId};
use bytes::Bytes;
use consensus::entry::{Entry, EntryKind};
use consensus::message::ProtocolMessage;
use consensus::message::paxos::{Accepted, Content, Message};

const BALLOT: Ballot = Ballot { round: 7, node: NodeId(1) };

fn entry(index: u64) -> Entry {
    let ballot = Ballot::new(5, NodeId(2));
    let body = Bytes::from_static(b"x");
    Entry { index: Index(index), ballot, kind: EntryKind::Command, log_time: 9, body }
}

fn samples() -> Vec<(bool, Content, &'static [u8])> {
    let commit = Index(300);
    let from = Index(4);
    let forced = true;
    let held = Index(9);
    let matched = Index(8);
    let round = 4;
    let slots = vec![Accepted { accepted: Ballot::new(6, NodeId(3)), entry: entry(11) }];
    let promise =
        Content::Promise { from, upto: Index(12), last: Index(13), commit: Index(9), slots };
    let prev = Index(10);
    let accepted = Content::Accepted { prev, matched, after_gap: vec![(Index(11), Index(12))] };
    let response = Content::LearnResponse { held, matched, round };
    vec![
        (false, Content::Canvass { commit }, &[2, 1, 1, 7, 1, 0xac, 2]),
        (false, Content::CanvassResponse { granted: true }, &[2, 1, 2, 7, 1, 1]),
        (false, Content::Prepare { from, forced }, &[2, 1, 3, 7, 1, 4, 1]),
        (false, promise, &[2, 1, 4, 7, 1, 4, 12, 13, 9, 1, 11, 6, 3, 5, 2, 1, 9, 1, b'x']),
        (false, Content::Nack, &[2, 1, 5, 7, 1]),
        (
            false,
            Content::Accept { prev, commit, entries: vec![entry(11)] },
            &[2, 1, 6, 7, 1, 10, 0xac, 2, 1, 5, 2, 1, 9, 1, b'x'],
        ),
        (false, accepted.clone(), &[2, 1, 7, 7, 1, 10, 8, 1, 11, 12]),
        (false, Content::Learn { commit, round }, &[2, 1, 8, 7, 1, 0xac, 2, 4]),
        (false, response.clone(), &[2, 1, 9, 7, 1, 9, 8, 4]),
        (false, Content::ReadRequest { ctx: 1 }, &[2, 1, 10, 7, 1, 1]),
        (false, Content::ReadResponse { ctx: 1, index: Index(9) }, &[2, 1, 11, 7, 1, 1, 9]),
        (false, Content::TakeOver, &[2, 1, 12, 7, 1]),
        (true, accepted, &[2, 1, 135, 7, 1, 10, 8, 1, 11, 12]),
        (true, response, &[2, 1, 137, 7, 1, 9, 8, 4]),
        (true, Content::ReadRequest { ctx: 1 }, &[2, 1, 138, 7, 1, 1]),
        (false, Content::Commit { commit }, &[2, 1, 13, 7, 1, 0xac, 2]),
    ]
}

#[test]
fn every_message_matches_its_golden_bytes_and_round_trips() {
    for (non_voting, content, expected) in samples() {
        let message = ProtocolMessage::Paxos(Message { ballot: BALLOT, non_voting, content });
        let mut bytes = Vec::new();
        message.encode(&mut bytes);
        assert_eq!(bytes, expected, "{message:?}");
        assert_eq!(ProtocolMessage::decode(Bytes::from_static(expected)), Ok(message));
    }
}

#[test]
fn truncated_messages_and_trailing_bytes_are_rejected() {
    for (_, content, expected) in samples() {
        for cut in 0..expected.len() {
            let read = ProtocolMessage::decode(Bytes::from_static(expected.get(..cut).unwrap()));
            assert!(read.is_err(), "{content:?} truncated to {cut} bytes: {read:?}");
        }
        let longer = [expected, &[0]].concat();
        assert!(
            ProtocolMessage::decode(longer.into()).is_err(),
            "{content:?} with a trailing byte"
        );
    }
}
