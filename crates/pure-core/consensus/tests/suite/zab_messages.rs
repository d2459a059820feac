//! Tests the exact wire format of every Zab message.

use base::{Ballot, Index, NodeId};
use bytes::Bytes;
use consensus::entry::{Entry, EntryKind, Place};
use consensus::message::ProtocolMessage;
use consensus::message::zab::{Content, History, Message};

const EPOCH: Ballot = Ballot { round: 7, node: NodeId(1) };
const PLACE: Place = Place { ballot: Ballot { round: 5, node: NodeId(2) }, index: Index(10) };

fn entry(index: u64) -> Entry {
    let ballot = Ballot::new(5, NodeId(2));
    let body = Bytes::from_static(b"x");
    Entry { index: Index(index), ballot, kind: EntryKind::Command, log_time: 9, body }
}

fn samples() -> Vec<(Content, &'static [u8])> {
    let history = History { accepted: Ballot::new(6, NodeId(3)), last: PLACE };
    let prev = PLACE;
    let commit = Index(300);
    let matched = Index(9);
    let entries = vec![entry(11)];
    let held = Index(9);
    let round = 4;
    let index = Index(9);
    let pulled = Content::Pulled { prev, last: PLACE, entries: entries.clone() };
    vec![
        (Content::Claim { history }, &[3, 1, 1, 7, 1, 6, 3, 5, 2, 10]),
        (Content::CEpoch, &[3, 1, 2, 7, 1]),
        (Content::NewEpoch { forced: true }, &[3, 1, 3, 7, 1, 1]),
        (Content::AckEpoch { history }, &[3, 1, 4, 7, 1, 6, 3, 5, 2, 10]),
        (Content::Pull { near: PLACE }, &[3, 1, 5, 7, 1, 5, 2, 10]),
        (pulled, &[3, 1, 6, 7, 1, 5, 2, 10, 5, 2, 10, 1, 5, 2, 1, 9, 1, b'x']),
        (
            Content::Diff { prev, entries: entries.clone() },
            &[3, 1, 7, 7, 1, 5, 2, 10, 1, 5, 2, 1, 9, 1, b'x'],
        ),
        (Content::NewLeader { history: PLACE }, &[3, 1, 8, 7, 1, 5, 2, 10]),
        (Content::AckNewLeader { matched }, &[3, 1, 9, 7, 1, 9]),
        (
            Content::Proposal { prev, commit, entries: entries.clone() },
            &[3, 1, 10, 7, 1, 5, 2, 10, 0xac, 2, 1, 5, 2, 1, 9, 1, b'x'],
        ),
        (
            Content::Inform { prev, commit, entries },
            &[3, 1, 11, 7, 1, 5, 2, 10, 0xac, 2, 1, 5, 2, 1, 9, 1, b'x'],
        ),
        (Content::Commit { commit }, &[3, 1, 12, 7, 1, 0xac, 2]),
        (Content::Ack { matched }, &[3, 1, 13, 7, 1, 9]),
        (Content::Reject { tried: index, near: PLACE }, &[3, 1, 14, 7, 1, 9, 5, 2, 10]),
        (Content::Ping, &[3, 1, 15, 7, 1]),
        (Content::UpToDate { commit, round }, &[3, 1, 16, 7, 1, 0xac, 2, 4]),
        (Content::Pong { held, matched: Index(8), round }, &[3, 1, 17, 7, 1, 9, 8, 4]),
        (Content::ReadRequest { ctx: 1 }, &[3, 1, 18, 7, 1, 1]),
        (Content::ReadResponse { ctx: 1, index }, &[3, 1, 19, 7, 1, 1, 9]),
        (Content::TransferLeadership, &[3, 1, 20, 7, 1]),
        (Content::EpochOver, &[3, 1, 21, 7, 1]),
    ]
}

fn bytes(non_voting: bool, content: Content) -> Vec<u8> {
    let mut bytes = Vec::new();
    ProtocolMessage::Zab(Message { ballot: EPOCH, non_voting, content }).encode(&mut bytes);
    bytes
}

#[test]
fn every_message_matches_its_golden_bytes_and_round_trips() {
    for (content, expected) in samples() {
        let message = ProtocolMessage::Zab(Message {
            ballot: EPOCH,
            non_voting: false,
            content: content.clone(),
        });
        assert_eq!(bytes(false, content), expected, "{message:?}");
        assert_eq!(ProtocolMessage::decode(Bytes::from_static(expected)), Ok(message));
    }
}

/// A non-voting replica uses separate tags for its responses to a leader. No other message can be
/// marked as non-voting.
#[test]
fn responses_of_a_non_voting_replica_have_their_own_encoding() {
    for (content, expected) in samples() {
        let counts = matches!(
            content,
            Content::AckEpoch { .. }
                | Content::AckNewLeader { .. }
                | Content::Ack { .. }
                | Content::Reject { .. }
                | Content::Pong { .. }
                | Content::ReadRequest { .. }
        );
        let mut other = expected.to_vec();
        *other.get_mut(2).unwrap() += 128;
        assert_eq!(bytes(true, content.clone()), other);
        let read = ProtocolMessage::decode(other.into());
        let whole = ProtocolMessage::Zab(Message { ballot: EPOCH, non_voting: true, content });
        assert_eq!(read.is_ok(), counts, "{whole:?}");
        assert!(read.is_err() || read == Ok(whole));
    }
}

#[test]
fn truncated_messages_and_trailing_bytes_are_rejected() {
    for (content, expected) in samples() {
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
