//! Builds frames that a malicious peer might send. Used by the simulator and by tests.

use super::{CallId, GroupMessage, PeerMessage, begin_frame, put_envelope};
use crate::request::Request;
use crate::request::forwarding::encode_request;
use alloc::string::String;
use alloc::vec::Vec;
use base::{Ballot, Era, GroupId, Incarnation, Index, NodeId, Time};
use bytes::Bytes;

/// Builds a frame that announces a member at the given peer URL.
#[must_use]
pub fn announcement(node: NodeId, url: String) -> Bytes {
    frame(GroupId::METADATA, PeerMessage::MemberAddress { node, urls: Vec::from([url]) })
}

/// Builds a frame that forwards a request to the `default` group, or returns `None` if the request
/// cannot be forwarded. Any response will contain `marker` as eight little-endian bytes.
#[must_use]
pub fn request(request: &Request, marker: u64, number: u64) -> Option<Bytes> {
    let body = encode_request(request, Time::ZERO, Index::ZERO)?;
    let call_id = CallId { process: marker, number };
    Some(frame(GroupId::DEFAULT, PeerMessage::RemoteRequest { call_id, process: 0, body }))
}

/// Builds a frame that forwards an encoded command to the leader of the `default` group under
/// `ballot`.
#[must_use]
pub fn proposal(ballot: Ballot, body: Bytes, number: u64) -> Bytes {
    let call_id = CallId { process: u64::MAX, number };
    frame(GroupId::DEFAULT, PeerMessage::Forward { call_id, ballot, body })
}

fn frame(group: GroupId, message: PeerMessage) -> Bytes {
    let mut frame = begin_frame();
    let envelope = GroupMessage { group, era: Era(1), incarnation: Incarnation(1), message };
    put_envelope(&mut frame, &envelope);
    frame.into()
}
