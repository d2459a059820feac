//! Encodes and decodes the frames of a peer connection. See docs/internals/formats.md.

mod leaders;
mod message;

use crate::event::{Class, ReplacementObstacle};
use crate::peer::heartbeat::{put_heartbeats, take_heartbeats};
use crate::peer::hello::VERSION;
use crate::peer::round_trip::Stamp;
use crate::state::timeline::Timeline;
use alloc::boxed::Box;
use alloc::vec::Vec;
use any_model::Query;
use base::codec::{CodecError, Reader, Writer};
use base::limits::{ENTRY_BYTES_MAX, FRAME_BYTES_MAX};
use base::{Ballot, ChunkId, Era, GroupId, Incarnation, Index, NodeId, Time};
use bytes::Bytes;
use consensus::entry::Place;
use consensus::message::ProtocolMessage;
use consensus::repair::LogReport;
use core::time::Duration;
pub(crate) use leaders::LeaderReport;
use leaders::take_all;
pub(crate) use message::{
    Acknowledged, CallId, GroupMessage, NotProposed, Offer, PartId, PeerCall, PeerMessage,
};
use metadata::codec::{put_members, put_strings, take_members, take_strings};
use model::codec::Codec;
use placement::sizing::{CopySize, Headroom};

const KIND_MESSAGE: u8 = 1;
const KIND_FORWARD: u8 = 2;
const KIND_FORWARDED: u8 = 3;
const KIND_NOT_FORWARDED: u8 = 4;
const KIND_LEADER_QUERY: u8 = 5;
const KIND_LEADER_RESPONSE: u8 = 6;
const KIND_OFFER: u8 = 8;
const KIND_CHUNK_REQUEST: u8 = 9;
const KIND_PART: u8 = 10;
const KIND_GONE: u8 = 11;
const KIND_INCARNATION_QUERY: u8 = 12;
const KIND_INCARNATION_RESPONSE: u8 = 13;
const KIND_NOT_PROPOSED: u8 = 14;
const KIND_HEARTBEAT: u8 = 15;
const KIND_POSITION_QUERY: u8 = 16;
const KIND_POSITION_RESPONSE: u8 = 17;
const KIND_MEMBER_ADDRESS: u8 = 18;
const KIND_REMOVAL_NOTICE: u8 = 19;
const KIND_REMOTE_REQUEST: u8 = 20;
const KIND_REMOTE_RESPONSE: u8 = 21;
const KIND_RESPONSE_PART: u8 = 32;
const KIND_RESPONSE_PART_REQUEST: u8 = 33;
const KIND_VERIFY_REMOVAL: u8 = 22;
const KIND_LOST: u8 = 23;
const KIND_STAMP: u8 = 24;
const KIND_ACKNOWLEDGED: u8 = 25;
const KIND_TIMELINE: u8 = 26;
const KIND_ROLLED_BACK: u8 = 27;
const KIND_QUIESCENCE_QUERY: u8 = 28;
const KIND_QUIESCENCE_RESPONSE: u8 = 29;
const KIND_LEADERS_QUERY: u8 = 40;
const KIND_LEADERS_RESPONSE: u8 = 41;
const KIND_LIVENESS_QUERY: u8 = 42;
const KIND_LIVENESS_RESPONSE: u8 = 43;
const KIND_REPLACEMENT_REQUEST: u8 = 44;
const KIND_REPLACEMENT_REFUSED: u8 = 45;
const KIND_SUCCESSOR: u8 = 46;
const KIND_VALUE_REQUEST: u8 = 47;
const KIND_VALUE_RESPONSE: u8 = 48;
const KIND_PROGRESS: u8 = 49;
const KIND_HEADROOM: u8 = 50;

/// In nanoseconds.
const MICROSECOND: u64 = 1000;

/// The first bytes of a frame.
pub(crate) fn begin_frame() -> Vec<u8> {
    let mut frame = Vec::with_capacity(512);
    frame.put_u16(VERSION);
    frame
}

/// Appends a message to a frame.
pub(crate) fn put_envelope(frame: &mut Vec<u8>, envelope: &GroupMessage) {
    let kind = frame.len();
    let length_at = frame.len() + 1;
    frame.extend_from_slice(&[0; 5]); // kind and length, known at the end
    frame.put_varint(envelope.group.0);
    frame.put_varint(envelope.era.0);
    frame.put_u64(envelope.incarnation.0);
    let number = put_message(frame, &envelope.message);
    let length = u32::try_from(frame.len() - length_at - 4).unwrap_or(u32::MAX);
    let [a, b, c, d] = length.to_le_bytes();
    if let Some(head) = frame.get_mut(kind..length_at + 4) {
        head.copy_from_slice(&[number, a, b, c, d]);
    }
}

#[expect(clippy::too_many_lines, reason = "one arm for each kind of message")]
fn put_message(frame: &mut Vec<u8>, message: &PeerMessage) -> u8 {
    match message {
        PeerMessage::ProtocolMessage(message) => {
            message.encode(frame);
            KIND_MESSAGE
        }
        PeerMessage::Forward { call_id, ballot, body } => {
            put_call_id(frame, *call_id);
            put_ballot(frame, *ballot);
            put_bytes(frame, body, KIND_FORWARD)
        }
        PeerMessage::Forwarded { call_id, place } => {
            put_call_id(frame, *call_id);
            put_place(frame, *place)
        }
        PeerMessage::NotProposed { call_id, why } => {
            put_call_id(frame, *call_id);
            put_byte(frame, *why as u8, KIND_NOT_PROPOSED)
        }
        PeerMessage::LeaderQuery { call_id, auth_revision, query } => {
            put_leader_query(frame, *call_id, *auth_revision, query)
        }
        PeerMessage::LeaderResponse { call_id, status } => {
            put_call_id(frame, *call_id);
            status.put(frame);
            KIND_LEADER_RESPONSE
        }
        PeerMessage::QuiescenceQuery { call_id, groups } => {
            put_quiescence_query(frame, *call_id, groups)
        }
        PeerMessage::QuiescenceResponse { call_id, groups } => {
            put_call_id(frame, *call_id);
            groups.iter().for_each(|group| frame.put_varint(group.0));
            KIND_QUIESCENCE_RESPONSE
        }
        PeerMessage::LeadersQuery { groups } => {
            groups.iter().for_each(|group| frame.put_varint(group.0));
            KIND_LEADERS_QUERY
        }
        PeerMessage::LeadersResponse { reports } => {
            reports.iter().for_each(|report| report.put(frame));
            KIND_LEADERS_RESPONSE
        }
        PeerMessage::LivenessQuery { nodes } => put_nodes(frame, nodes, KIND_LIVENESS_QUERY),
        PeerMessage::LivenessResponse { nodes } => put_nodes(frame, nodes, KIND_LIVENESS_RESPONSE),
        PeerMessage::Offer(offer) => put_offer(frame, offer),
        PeerMessage::ChunkRequest { id } => put_bytes(frame, &id.0, KIND_CHUNK_REQUEST),
        PeerMessage::Part { id, plain } => {
            frame.extend_from_slice(&id.0);
            put_bytes(frame, plain, KIND_PART)
        }
        PeerMessage::Gone { id } => put_bytes(frame, &id.0, KIND_GONE),
        PeerMessage::ValueRequest { name, stuck_at } => {
            frame.put_varint(stuck_at.0);
            put_bytes(frame, name, KIND_VALUE_REQUEST)
        }
        PeerMessage::ValueResponse { name, value } => {
            frame.put_bytes(name);
            put_bytes(frame, value, KIND_VALUE_RESPONSE)
        }
        PeerMessage::IncarnationQuery => KIND_INCARNATION_QUERY,
        PeerMessage::IncarnationResponse { asked, known } => {
            put_two(frame, [asked.0, known.unwrap_or_default().0], KIND_INCARNATION_RESPONSE)
        }
        PeerMessage::ReplacementRequest => KIND_REPLACEMENT_REQUEST,
        PeerMessage::ReplacementRefused(obstacle) => put_obstacle(frame, *obstacle),
        PeerMessage::Successor { node, members } => {
            frame.put_u64(node.0);
            put_members(frame, members);
            KIND_SUCCESSOR
        }
        PeerMessage::Heartbeat { node, groups } => {
            put_heartbeats(frame, *node, groups);
            KIND_HEARTBEAT
        }
        PeerMessage::Stamp(stamp) => put_stamp(frame, *stamp),
        PeerMessage::PositionQuery { ctx } => put_number(frame, *ctx, KIND_POSITION_QUERY),
        PeerMessage::PositionAnswer(position) => put_position(frame, position),
        PeerMessage::Acknowledged(acknowledged) => put_acknowledged(frame, acknowledged),
        PeerMessage::RolledBack { ballot } => put_rolled_back(frame, *ballot),
        PeerMessage::Progress(progress) => put_progress(frame, progress),
        PeerMessage::Headroom(headroom) => put_headroom(frame, headroom),
        PeerMessage::Timeline(timeline) => put_timeline(frame, timeline),
        PeerMessage::MemberAddress { node, urls } => {
            frame.put_u64(node.0);
            put_strings(frame, urls);
            KIND_MEMBER_ADDRESS
        }
        PeerMessage::VerifyRemoval { nonce } => put_number(frame, *nonce, KIND_VERIFY_REMOVAL),
        PeerMessage::RemovalNotice { nonce } => put_number(frame, *nonce, KIND_REMOVAL_NOTICE),
        PeerMessage::Lost { class } => put_byte(frame, *class as u8, KIND_LOST),
        PeerMessage::RemoteRequest { call_id, process, body } => {
            put_remote_request(frame, *call_id, *process, body)
        }
        PeerMessage::RemoteResponse { call_id, body } => {
            put_call_id(frame, *call_id);
            put_bytes(frame, body, KIND_REMOTE_RESPONSE)
        }
        PeerMessage::ResponsePart { call_id, part, is_last, body } => {
            put_response_part(frame, *call_id, *part, *is_last, body)
        }
        PeerMessage::ResponsePartRequest { call_id, part } => {
            put_part_id(frame, *call_id, *part, KIND_RESPONSE_PART_REQUEST)
        }
    }
}

fn put_obstacle(frame: &mut Vec<u8>, obstacle: ReplacementObstacle) -> u8 {
    match obstacle {
        ReplacementObstacle::DuplicateProcess => frame.put_u8(1),
        ReplacementObstacle::FixedMembership => frame.put_u8(2),
        ReplacementObstacle::Shard(group) => {
            frame.put_u8(3);
            frame.put_varint(group.0);
        }
    }
    KIND_REPLACEMENT_REFUSED
}

fn take_obstacle(body: &mut Reader) -> Result<ReplacementObstacle, CodecError> {
    match body.u8()? {
        1 => Ok(ReplacementObstacle::DuplicateProcess),
        2 => Ok(ReplacementObstacle::FixedMembership),
        3 => Ok(ReplacementObstacle::Shard(GroupId(body.varint()?))),
        got => Err(CodecError::Invalid { what: "why not replaced", got: u64::from(got) }),
    }
}

fn put_leader_query(frame: &mut Vec<u8>, call_id: CallId, auth_revision: u64, query: &Query) -> u8 {
    put_call_id(frame, call_id);
    frame.put_varint(auth_revision);
    query.put(frame);
    KIND_LEADER_QUERY
}

fn take_leader_query(body: &mut Reader) -> Result<PeerMessage, CodecError> {
    let call_id = take_call_id(body)?;
    let auth_revision = body.varint()?;
    let query = Box::new(Query::take(body)?);
    Ok(PeerMessage::LeaderQuery { call_id, auth_revision, query })
}

fn put_quiescence_query(
    frame: &mut Vec<u8>,
    call_id: CallId,
    groups: &[(GroupId, (Ballot, Index))],
) -> u8 {
    put_call_id(frame, call_id);
    for (group, (ballot, index)) in groups {
        frame.put_varint(group.0);
        put_ballot(frame, *ballot);
        frame.put_varint(index.0);
    }
    KIND_QUIESCENCE_QUERY
}

fn take_quiescence_query(body: &mut Reader) -> Result<PeerMessage, CodecError> {
    let call_id = take_call_id(body)?;
    let mut groups = Vec::new();
    while body.left() > 0 {
        groups.push((GroupId(body.varint()?), (take_ballot(body)?, Index(body.varint()?))));
    }
    Ok(PeerMessage::QuiescenceQuery { call_id, groups })
}

fn take_groups(body: &mut Reader) -> Result<Vec<GroupId>, CodecError> {
    take_all(body, |it| it.varint().map(GroupId))
}

fn put_nodes(frame: &mut Vec<u8>, nodes: &[NodeId], kind: u8) -> u8 {
    nodes.iter().for_each(|node| frame.put_u64(node.0));
    kind
}

fn take_nodes(body: &mut Reader) -> Result<Vec<NodeId>, CodecError> {
    take_all(body, |it| it.u64().map(NodeId))
}

fn put_remote_request(frame: &mut Vec<u8>, call_id: CallId, process: u64, body: &Bytes) -> u8 {
    put_call_id(frame, call_id);
    frame.put_u64(process);
    put_bytes(frame, body, KIND_REMOTE_REQUEST)
}

fn put_response_part(
    frame: &mut Vec<u8>,
    call_id: CallId,
    part: PartId,
    is_last: bool,
    body: &[u8],
) -> u8 {
    let kind = put_part_id(frame, call_id, part, KIND_RESPONSE_PART);
    frame.put_u8(u8::from(is_last));
    put_bytes(frame, body, kind)
}

fn put_part_id(frame: &mut Vec<u8>, call_id: CallId, part: PartId, kind: u8) -> u8 {
    put_call_id(frame, call_id);
    frame.put_u64(part.response);
    frame.put_varint(part.number);
    kind
}

fn put_two(frame: &mut Vec<u8>, numbers: [u64; 2], kind: u8) -> u8 {
    numbers.into_iter().for_each(|number| frame.put_u64(number));
    kind
}

fn take_part_id(body: &mut Reader) -> Result<(CallId, PartId), CodecError> {
    Ok((take_call_id(body)?, PartId { response: body.u64()?, number: body.varint()? }))
}

fn put_bytes(frame: &mut Vec<u8>, bytes: &[u8], kind: u8) -> u8 {
    frame.extend_from_slice(bytes);
    kind
}

fn put_byte(frame: &mut Vec<u8>, byte: u8, kind: u8) -> u8 {
    frame.put_u8(byte);
    kind
}

fn put_number(frame: &mut Vec<u8>, number: u64, kind: u8) -> u8 {
    frame.put_u64(number);
    kind
}

fn take_offer(body: &mut Reader) -> Result<Offer, CodecError> {
    Ok(Offer {
        id: take_id(body)?,
        index: Index(body.u64()?),
        bytes: body.u64()?,
        memory: if body.left() > 0 { body.varint()? } else { 0 },
    })
}

fn put_offer(frame: &mut Vec<u8>, Offer { id, index, bytes, memory }: &Offer) -> u8 {
    frame.extend_from_slice(&id.0);
    frame.put_u64(index.0);
    frame.put_u64(*bytes);
    if *memory > 0 {
        frame.put_varint(*memory);
    }
    KIND_OFFER
}

fn put_place(frame: &mut Vec<u8>, place: Option<(Index, Ballot)>) -> u8 {
    let Some((index, ballot)) = place else { return KIND_NOT_FORWARDED };
    for number in [index.0, ballot.round, ballot.node.0] {
        frame.put_u64(number);
    }
    KIND_FORWARDED
}

fn put_position(frame: &mut Vec<u8>, position: &LogReport) -> u8 {
    let LogReport { ctx, term, non_voting, leads, last } = *position;
    frame.put_u64(ctx);
    frame.put_u64(term);
    frame.put_u8(u8::from(non_voting));
    frame.put_u8(u8::from(leads));
    put_number(frame, last.0, KIND_POSITION_RESPONSE)
}

fn take_position(body: &mut Reader) -> Result<LogReport, CodecError> {
    let ctx = body.u64()?;
    let term = body.u64()?;
    let non_voting = body.u8()? != 0;
    let leads = body.u8()? != 0;
    Ok(LogReport { ctx, term, non_voting, leads, last: Index(body.u64()?) })
}

fn put_timeline(frame: &mut Vec<u8>, timeline: &Timeline) -> u8 {
    timeline.encode(frame);
    KIND_TIMELINE
}

fn put_acknowledged(frame: &mut Vec<u8>, acknowledged: &Acknowledged) -> u8 {
    let Acknowledged { ballot, place, incarnation, is_repairable } = *acknowledged;
    put_ballot(frame, ballot);
    put_ballot(frame, place.ballot);
    frame.put_u64(place.index.0);
    frame.put_u8(u8::from(is_repairable));
    put_number(frame, incarnation, KIND_ACKNOWLEDGED)
}

fn put_progress(frame: &mut Vec<u8>, progress: &crate::event::Progress) -> u8 {
    model::codec::Codec::put(progress, frame);
    KIND_PROGRESS
}

fn put_headroom(frame: &mut Vec<u8>, headroom: &Headroom) -> u8 {
    frame.put_varint(headroom.spare.disk);
    frame.put_varint(headroom.spare.memory);
    headroom.refused.iter().for_each(|group| frame.put_varint(group.0));
    KIND_HEADROOM
}

fn take_headroom(body: &mut Reader) -> Result<Headroom, CodecError> {
    let disk = body.varint()?;
    let memory = body.varint()?;
    let mut refused = leaders::take_all(body, |it| it.varint().map(GroupId))?;
    refused.truncate(placement::sizing::REFUSED_MAX);
    Ok(Headroom { spare: CopySize { disk, memory }, refused })
}

fn put_rolled_back(frame: &mut Vec<u8>, ballot: Ballot) -> u8 {
    put_ballot(frame, ballot);
    KIND_ROLLED_BACK
}

fn take_acknowledged(body: &mut Reader) -> Result<Acknowledged, CodecError> {
    let ballot = take_ballot(body)?;
    let place = Place { ballot: take_ballot(body)?, index: Index(body.u64()?) };
    let is_repairable = body.u8()? != 0;
    Ok(Acknowledged { ballot, place, incarnation: body.u64()?, is_repairable })
}

fn put_stamp(frame: &mut Vec<u8>, Stamp { process, sent, echo }: Stamp) -> u8 {
    frame.put_u64(process);
    frame.put_varint(sent.0 / MICROSECOND);
    if let Some((sent, held)) = echo {
        frame.put_varint(sent.0 / MICROSECOND);
        frame.put_varint(u64::try_from(held.as_micros()).unwrap_or(u64::MAX));
    }
    KIND_STAMP
}

fn take_stamp(body: &mut Reader) -> Result<Stamp, CodecError> {
    let time = |micros: u64| Time(micros.saturating_mul(MICROSECOND));
    let process = body.u64()?;
    let sent = time(body.varint()?);
    let echo = if body.left() == 0 {
        None
    } else {
        Some((time(body.varint()?), Duration::from_micros(body.varint()?)))
    };
    Ok(Stamp { process, sent, echo })
}

fn put_call_id(frame: &mut Vec<u8>, call_id: CallId) {
    frame.put_u64(call_id.process);
    frame.put_u64(call_id.number);
}

fn take_call_id(body: &mut Reader) -> Result<CallId, CodecError> {
    Ok(CallId { process: body.u64()?, number: body.u64()? })
}

fn put_ballot(frame: &mut Vec<u8>, ballot: Ballot) {
    frame.put_u64(ballot.round);
    frame.put_u64(ballot.node.0);
}

fn take_ballot(body: &mut Reader) -> Result<Ballot, CodecError> {
    Ok(Ballot { round: body.u64()?, node: NodeId(body.u64()?) })
}

fn take_id(body: &mut Reader) -> Result<ChunkId, CodecError> {
    let bytes = body.take(32)?;
    let invalid = CodecError::Invalid { what: "name of a chunk", got: bytes.len() as u64 };
    bytes.first_chunk().map(|id| ChunkId(*id)).ok_or(invalid)
}

/// Decodes a frame. Skips unknown message kinds, which an older node may receive during an upgrade.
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
        if let Some(message) = take_message(kind, &mut body)? {
            envelopes.push(GroupMessage { group, era, incarnation, message });
        }
    }
    Ok(envelopes)
}

#[expect(clippy::too_many_lines, reason = "one arm for each kind of message")]
fn take_message(kind: u8, body: &mut Reader) -> Result<Option<PeerMessage>, CodecError> {
    Ok(Some(match kind {
        KIND_MESSAGE => PeerMessage::ProtocolMessage(ProtocolMessage::decode(body.rest())?),
        KIND_FORWARD => {
            let call_id = take_call_id(body)?;
            let ballot = take_ballot(body)?;
            let body = body.rest();
            if body.len() > ENTRY_BYTES_MAX {
                return Err(CodecError::Invalid { what: "entry length", got: body.len() as u64 });
            }
            PeerMessage::Forward { call_id, ballot, body }
        }
        KIND_FORWARDED => PeerMessage::Forwarded {
            call_id: take_call_id(body)?,
            place: Some((Index(body.u64()?), take_ballot(body)?)),
        },
        KIND_NOT_FORWARDED => PeerMessage::Forwarded { call_id: take_call_id(body)?, place: None },
        KIND_NOT_PROPOSED => PeerMessage::NotProposed {
            call_id: take_call_id(body)?,
            why: NotProposed::decode(body.u8()?)?,
        },
        KIND_LEADER_QUERY => take_leader_query(body)?,
        KIND_LEADER_RESPONSE => {
            PeerMessage::LeaderResponse { call_id: take_call_id(body)?, status: Codec::take(body)? }
        }
        KIND_QUIESCENCE_QUERY => take_quiescence_query(body)?,
        KIND_QUIESCENCE_RESPONSE => PeerMessage::QuiescenceResponse {
            call_id: take_call_id(body)?,
            groups: take_groups(body)?,
        },
        KIND_LEADERS_QUERY => PeerMessage::LeadersQuery { groups: take_groups(body)? },
        KIND_LEADERS_RESPONSE => {
            PeerMessage::LeadersResponse { reports: take_all(body, LeaderReport::take)? }
        }
        KIND_LIVENESS_QUERY => PeerMessage::LivenessQuery { nodes: take_nodes(body)? },
        KIND_LIVENESS_RESPONSE => PeerMessage::LivenessResponse { nodes: take_nodes(body)? },
        KIND_OFFER => PeerMessage::Offer(take_offer(body)?),
        KIND_CHUNK_REQUEST => PeerMessage::ChunkRequest { id: take_id(body)? },
        KIND_PART => PeerMessage::Part { id: take_id(body)?, plain: body.rest() },
        KIND_GONE => PeerMessage::Gone { id: take_id(body)? },
        KIND_VALUE_REQUEST => {
            PeerMessage::ValueRequest { stuck_at: Index(body.varint()?), name: body.rest() }
        }
        KIND_VALUE_RESPONSE => {
            PeerMessage::ValueResponse { name: body.bytes()?, value: body.rest() }
        }
        KIND_INCARNATION_QUERY => PeerMessage::IncarnationQuery,
        KIND_INCARNATION_RESPONSE => PeerMessage::IncarnationResponse {
            asked: Incarnation(body.u64()?),
            known: Some(Incarnation(body.u64()?)).filter(|process| *process > Incarnation::ZERO),
        },
        KIND_REPLACEMENT_REQUEST => PeerMessage::ReplacementRequest,
        KIND_REPLACEMENT_REFUSED => PeerMessage::ReplacementRefused(take_obstacle(body)?),
        KIND_SUCCESSOR => {
            PeerMessage::Successor { node: NodeId(body.u64()?), members: take_members(body)? }
        }
        KIND_HEARTBEAT => {
            let (node, groups) = take_heartbeats(body)?;
            PeerMessage::Heartbeat { node, groups }
        }
        KIND_STAMP => PeerMessage::Stamp(take_stamp(body)?),
        KIND_POSITION_QUERY => PeerMessage::PositionQuery { ctx: body.u64()? },
        KIND_POSITION_RESPONSE => PeerMessage::PositionAnswer(take_position(body)?),
        KIND_ACKNOWLEDGED => PeerMessage::Acknowledged(take_acknowledged(body)?),
        KIND_ROLLED_BACK => PeerMessage::RolledBack { ballot: take_ballot(body)? },
        KIND_PROGRESS => PeerMessage::Progress(model::codec::Codec::take(body)?),
        KIND_HEADROOM => PeerMessage::Headroom(take_headroom(body)?),
        KIND_TIMELINE => PeerMessage::Timeline(Timeline::decode(body)?),
        KIND_MEMBER_ADDRESS => {
            PeerMessage::MemberAddress { node: NodeId(body.u64()?), urls: take_strings(body)? }
        }
        KIND_VERIFY_REMOVAL => PeerMessage::VerifyRemoval { nonce: body.u64()? },
        // Older versions send no nonce.
        KIND_REMOVAL_NOTICE if body.left() == 0 => PeerMessage::RemovalNotice { nonce: 0 },
        KIND_REMOVAL_NOTICE => PeerMessage::RemovalNotice { nonce: body.u64()? },
        KIND_REMOTE_REQUEST => {
            let call_id = take_call_id(body)?;
            let process = body.u64()?;
            PeerMessage::RemoteRequest { call_id, process, body: body.rest() }
        }
        KIND_REMOTE_RESPONSE => {
            PeerMessage::RemoteResponse { call_id: take_call_id(body)?, body: body.rest() }
        }
        KIND_RESPONSE_PART => {
            let (call_id, part) = take_part_id(body)?;
            let is_last = body.u8()? != 0;
            PeerMessage::ResponsePart { call_id, part, is_last, body: body.rest() }
        }
        KIND_RESPONSE_PART_REQUEST => {
            let (call_id, part) = take_part_id(body)?;
            PeerMessage::ResponsePartRequest { call_id, part }
        }
        KIND_LOST => {
            PeerMessage::Lost { class: Class::decode(body.u8()?).unwrap_or(Class::Urgent) }
        }
        _ => return Ok(None),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::heartbeat::{Activity, DiskHealth};
    use crate::peer::heartbeat::{DefaultLead, NodeHeartbeat};
    use consensus::coordinator::Heartbeat;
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
        let place = Some((Index(9), Ballot::new(3, NodeId(2))));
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
            envelope(PeerMessage::Forwarded { call_id, place: None }),
            envelope(PeerMessage::NotProposed { call_id, why: NotProposed::NotLeader }),
            envelope(PeerMessage::NotProposed { call_id, why: NotProposed::Busy }),
            envelope(PeerMessage::NotProposed { call_id, why: NotProposed::NoSpace }),
            envelope(PeerMessage::NotProposed { call_id, why: NotProposed::NotUnderstood }),
            envelope(PeerMessage::NotProposed { call_id, why: NotProposed::AtRisk }),
            envelope(PeerMessage::NotProposed { call_id, why: NotProposed::LearnerBehind }),
            envelope(PeerMessage::NotProposed { call_id, why: NotProposed::Fixed }),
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
            envelope(PeerMessage::ReplacementRefused(ReplacementObstacle::DuplicateProcess)),
            envelope(PeerMessage::ReplacementRefused(ReplacementObstacle::FixedMembership)),
            envelope(PeerMessage::ReplacementRefused(ReplacementObstacle::Shard(GroupId(300)))),
            envelope(PeerMessage::Successor {
                node: NodeId(4),
                members: vec![Member::new(NodeId(4), "d".into(), vec!["http://d:2380".into()])],
            }),
            envelope(PeerMessage::IncarnationQuery),
            envelope(PeerMessage::IncarnationResponse {
                asked: Incarnation(1),
                known: Some(Incarnation(2)),
            }),
            envelope(PeerMessage::IncarnationResponse { asked: Incarnation(1), known: None }),
            envelope(PeerMessage::Heartbeat {
                node: NodeHeartbeat { hears: true, disk: full, ..NodeHeartbeat::default() },
                groups: vec![],
            }),
            envelope(PeerMessage::Heartbeat {
                node: NodeHeartbeat {
                    memory: crate::peer::heartbeat::MemoryHealth {
                        is_full: true,
                        history_max: Some(300),
                    },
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
            envelope(PeerMessage::PositionAnswer(LogReport {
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

    /// The suite records this traffic of a cluster with all three protocols, after this test has run.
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
    fn a_message_of_a_later_release_is_skipped() {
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
