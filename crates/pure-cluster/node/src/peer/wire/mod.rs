//! Encodes and decodes the frames sent over a peer connection. See docs/internals/formats.md.
//!
//! A frame is a version number followed by any number of messages, which may belong to different
//! groups:
//!
//! ```text
//!   frame   = version:u16  message*
//!   message = tag:u8  length:u32  group:varint  era:varint  incarnation:u64  fields
//! ```

pub mod forge;
mod layout;
mod leaders;
mod message;
pub(crate) mod trust;

use crate::peer::hello::VERSION;
use alloc::vec::Vec;
use base::codec::{CodecError, Reader, Variants, Writer};
use base::limits::FRAME_BYTES_MAX;
use base::{Era, GroupId, Incarnation};
use bytes::Bytes;
pub(crate) use leaders::LeaderReport;
pub(crate) use message::{
    Acknowledged, CallId, GroupMessage, NotProposed, Offer, PartId, PeerCall, PeerMessage,
};

/// Starts a new frame by writing its header.
pub(crate) fn begin_frame() -> Vec<u8> {
    let mut frame = Vec::with_capacity(512);
    frame.put_u16(VERSION);
    frame
}

/// Appends a message to a frame.
pub(crate) fn put_envelope(frame: &mut Vec<u8>, envelope: &GroupMessage) {
    frame.put_u8(envelope.message.tag());
    let length_at = frame.len();
    frame.put_u32(0); // Filled in below, once the length is known.
    frame.put_varint(envelope.group.0);
    frame.put_varint(envelope.era.0);
    frame.put_u64(envelope.incarnation.0);
    envelope.message.put_fields(frame);
    let length = u32::try_from(frame.len() - length_at - 4).unwrap_or(u32::MAX);
    if let Some(field) = frame.get_mut(length_at..length_at + 4) {
        field.copy_from_slice(&length.to_le_bytes());
    }
}

/// Decodes a frame. Unknown message types are skipped, because an older node may receive them
/// during a rolling upgrade.
pub(crate) fn decode_frame(frame: Bytes) -> Result<Vec<GroupMessage>, CodecError> {
    if frame.len() > FRAME_BYTES_MAX {
        return Err(CodecError::Invalid { what: "frame length", got: frame.len() as u64 });
    }
    let mut reader = Reader::new(frame);
    let version = reader.u16()?;
    if version != VERSION {
        return Err(CodecError::Invalid { what: "frame version", got: u64::from(version) });
    }
    let mut envelopes = Vec::new();
    while reader.left() > 0 {
        let kind = reader.u8()?;
        let length = reader.u32()? as usize;
        let mut body = Reader::new(reader.take(length)?);
        let group = GroupId(body.varint()?);
        let era = Era(body.varint()?);
        let incarnation = Incarnation(body.u64()?);
        if let Some(message) = PeerMessage::take_fields(kind, &mut body)? {
            envelopes.push(GroupMessage { group, era, incarnation, message });
        }
    }
    Ok(envelopes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::{Class, ReplacementObstacle};
    use crate::peer::heartbeat::{Activity, DiskHealth, MemoryHealth};
    use crate::peer::heartbeat::{DefaultLead, NodeHeartbeat};
    use crate::peer::round_trip::Stamp;
    use crate::state::timeline::Timeline;
    use base::{Ballot, ChunkId, Index, NodeId, Time};
    use consensus::coordinator::Heartbeat;
    use consensus::entry::Place;
    use consensus::repair::LogReport;
    use core::time::Duration;
    use metadata::member::Member;
    use model::session::{SessionQuery, SessionStatus};

    #[expect(clippy::too_many_lines, reason = "one row for each message")]
    fn frame() -> (Vec<u8>, Vec<GroupMessage>) {
        let envelope = |message| GroupMessage {
            group: GroupId(300),
            era: Era(1),
            incarnation: Incarnation(5),
            message,
        };
        let place = (Index(9), Ballot::new(3, NodeId(2)));
        let call_id = CallId { process: 77, number: 4 };
        let id = ChunkId([9; 32]);
        let ballot = Ballot::new(3, NodeId(2));
        let body = Bytes::from_static(b"put");
        let last = Place { ballot, index: Index(400) };
        let silence = Some(Duration::from_millis(300));
        let heartbeat =
            Heartbeat { ballot, leads: true, candidate: true, quorum: false, silence: None, last };
        let follows = Heartbeat { leads: false, quorum: true, silence, ..heartbeat };
        let moods = [Activity::Awake, Activity::Idle, Activity::Quiescent];
        let heartbeats = moods.map(|activity| (GroupId(300), activity, follows));
        let heartbeats =
            [&[(GroupId(0), Activity::Awake, heartbeat)], heartbeats.as_slice()].concat();
        let full = DiskHealth { full: true, ..DiskHealth::default() };
        let stalled = DiskHealth { stalled: true, ..DiskHealth::default() };
        let envelopes = vec![
            envelope(PeerMessage::Forward { call_id, ballot, body }),
            envelope(PeerMessage::Forwarded { call_id, place }),
            envelope(PeerMessage::MaybeProposed { call_id }),
            envelope(PeerMessage::NotProposed { call_id, why: NotProposed::NotLeader }),
            envelope(PeerMessage::NotProposed { call_id, why: NotProposed::Busy }),
            envelope(PeerMessage::NotProposed { call_id, why: NotProposed::NoSpace }),
            envelope(PeerMessage::NotProposed { call_id, why: NotProposed::NotUnderstood }),
            envelope(PeerMessage::NotProposed { call_id, why: NotProposed::AtRisk }),
            envelope(PeerMessage::NotProposed { call_id, why: NotProposed::LearnerBehind }),
            envelope(PeerMessage::MemberAddress {
                node: NodeId(4),
                urls: vec!["http://d:2380".into()],
            }),
            envelope(PeerMessage::VerifyRemoval { nonce: 7 }),
            envelope(PeerMessage::RemovalNotice { nonce: 7 }),
            envelope(PeerMessage::Lost { class: Class::Checkpoints }),
            envelope(PeerMessage::RemoteRequest {
                call_id,
                process: 8,
                body: Bytes::from_static(b"asked"),
            }),
            envelope(PeerMessage::RemoteResponse { call_id, body: Bytes::from_static(b"told") }),
            envelope(PeerMessage::LeaderQuery {
                call_id,
                auth_revision: 3,
                query: Box::new(etcd::Query::Lease(SessionQuery { id: -7, renew: true }).into()),
            }),
            envelope(PeerMessage::LeaderResponse {
                call_id,
                status: Some(SessionStatus { ttl_ms: 9000, remaining_ms: 8001 }),
            }),
            envelope(PeerMessage::LeaderResponse { call_id, status: None }),
            envelope(PeerMessage::Offer(Offer { id, index: Index(8), bytes: 7, memory: 0 })),
            envelope(PeerMessage::QuiescenceQuery {
                call_id,
                groups: vec![(GroupId(2), (ballot, Index(7))), (GroupId(300), (ballot, Index(1)))],
            }),
            envelope(PeerMessage::QuiescenceResponse { call_id, groups: vec![GroupId(300)] }),
            envelope(PeerMessage::LeadersQuery { groups: vec![GroupId(2), GroupId(300)] }),
            envelope(PeerMessage::LeadersResponse {
                reports: vec![
                    LeaderReport::default(),
                    LeaderReport {
                        group: GroupId(2),
                        has_acls: Some(true),
                        leader: Some(NodeId(1)),
                        term: 3,
                        alarm: Some(model::AlarmKind::NoSpace),
                        last_contact: Duration::from_millis(300),
                        voters: vec![NodeId(1)],
                    },
                ],
            }),
            envelope(PeerMessage::LivenessQuery { nodes: vec![NodeId(1), NodeId(2)] }),
            envelope(PeerMessage::LivenessResponse { nodes: vec![NodeId(2)] }),
            envelope(PeerMessage::ChunkRequest { id }),
            envelope(PeerMessage::Part { id, plain: Bytes::from_static(b"chunk") }),
            envelope(PeerMessage::Gone { id }),
            envelope(PeerMessage::ValueRequest { name: "name".into(), stuck_at: Index(7) }),
            envelope(PeerMessage::ValueResponse { name: "name".into(), value: "value".into() }),
            envelope(PeerMessage::ReplacementRequest),
            envelope(PeerMessage::ReplacementRejected(ReplacementObstacle::DuplicateProcess)),
            envelope(PeerMessage::ReplacementRejected(ReplacementObstacle::Shard(GroupId(300)))),
            envelope(PeerMessage::Successor {
                node: NodeId(4),
                members: vec![Member::new(NodeId(4), "d".into(), vec!["http://d:2380".into()])],
            }),
            envelope(PeerMessage::IncarnationQuery),
            envelope(PeerMessage::IncarnationResponse {
                requested: Incarnation(1),
                known: Some(Incarnation(2)),
            }),
            envelope(PeerMessage::IncarnationResponse { requested: Incarnation(1), known: None }),
            envelope(PeerMessage::Heartbeat {
                node: NodeHeartbeat { hears: true, disk: full, ..NodeHeartbeat::default() },
                groups: vec![],
            }),
            envelope(PeerMessage::Heartbeat {
                node: NodeHeartbeat {
                    memory: MemoryHealth { is_full: true, history_max: Some(300) },
                    hears: false,
                    monitors: true,
                    disk: stalled,
                    leads_default: Some(DefaultLead { term: 300, includes: true }),
                },
                groups: heartbeats,
            }),
            envelope(PeerMessage::Stamp(Stamp { process: 8, sent: Time(7000), echo: None })),
            envelope(PeerMessage::Stamp(Stamp {
                process: 8,
                sent: Time(7000),
                echo: Some((Time(5000), Duration::from_micros(9))),
            })),
            envelope(PeerMessage::Acknowledged(Acknowledged {
                ballot,
                place: last,
                incarnation: 6,
                is_repairable: true,
            })),
            envelope(PeerMessage::RolledBack { ballot }),
            envelope(PeerMessage::Timeline(Timeline::starting_at(last))),
            envelope(PeerMessage::PositionQuery { ctx: 7 }),
            envelope(PeerMessage::PositionResponse(LogReport {
                ctx: 7,
                term: 3,
                non_voting: true,
                leads: false,
                last: Index(9),
            })),
        ];
        let mut frame = begin_frame();
        envelopes.iter().for_each(|envelope| put_envelope(&mut frame, envelope));
        (frame, envelopes)
    }

    #[test]
    fn a_frame_round_trips() {
        let (bytes, envelopes) = frame();
        assert_eq!(decode_frame(bytes.into()), Ok(envelopes));
    }

    fn encode(envelope: &GroupMessage) -> Vec<u8> {
        let mut frame = begin_frame();
        put_envelope(&mut frame, envelope);
        frame
    }

    #[test]
    fn golden_messages_are_unchanged() {
        crate::fixtures::assert_unchanged(
            "messages",
            &Vec::from_iter(frame().1.iter().map(encode)),
        );
    }

    /// Covers the messages that are missing from the golden file.
    #[test]
    fn newer_message_encodings_are_unchanged() {
        use base::codec::{decode, encode};
        use placement::sizing::{CopySize, Headroom, LogSpace};
        let call_id = CallId { process: 1, number: 2 };
        let part = PartId { response: 3, number: 4 };
        let ids = [1_u64, 2, 3].map(u64::to_le_bytes).concat();
        let headroom = Headroom {
            spare: CopySize { disk: 5, memory: 6 },
            log: LogSpace::Deletions,
            rejected: vec![GroupId(7)],
        };
        let keyspaces = vec![(GroupId(7), MemoryHealth { is_full: false, history_max: Some(9) })];
        for (message, bytes) in [
            (
                PeerMessage::ResponsePart { call_id, part, is_last: true, body: "x".into() },
                [&[32], &ids[..], &[4, 1, b'x']].concat(),
            ),
            (PeerMessage::ResponsePartRequest { call_id, part }, [&[33], &ids[..], &[4]].concat()),
            (PeerMessage::Headroom(headroom), vec![50, 5, 6, 3, 7]),
            (PeerMessage::Passive { is_passive: true }, vec![51, 1]),
            (PeerMessage::KeyspaceMemory { keyspaces }, vec![52, 7, 0, 1, 9]),
        ] {
            assert_eq!(encode(&message), bytes);
            assert_eq!(decode(&bytes.into()), Ok(message));
        }
    }

    /// The fixture contains traffic from a cluster that runs all three protocols. When fixtures are
    /// regenerated, the integration suite records it after this test has run.
    #[test]
    fn golden_traffic_is_decoded_without_loss() {
        if crate::fixtures::folder_to_write().is_none() {
            for frame in crate::fixtures::read("traffic") {
                let envelopes = decode_frame(frame.clone().into()).unwrap();
                assert_eq!(Vec::from_iter(envelopes.iter().map(encode)), [frame]);
            }
        }
    }

    #[test]
    fn an_unknown_message_type_is_skipped() {
        let (whole, envelopes) = frame();
        let mut bytes = encode(&envelopes[0]);
        bytes[2] = u8::MAX;
        bytes.extend_from_slice(&whole[2..]);
        assert_eq!(decode_frame(bytes.into()), Ok(envelopes));
    }

    #[test]
    fn a_damaged_frame_never_panics() {
        let (whole, envelopes) = frame();
        for cut in 0..whole.len() {
            if let Ok(read) = decode_frame(Bytes::copy_from_slice(&whole[..cut])) {
                assert!(envelopes.starts_with(&read), "cut at {cut}");
            }
        }
        for at in 0..whole.len() {
            let mut bytes = whole.clone();
            bytes[at] ^= 0xff;
            let _ = decode_frame(bytes.into());
        }
    }
}
