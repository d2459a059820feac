//! Encoding helpers shared by metadata entries and checkpoints.

use crate::member::Member;
use alloc::string::String;
use alloc::vec::Vec;
use base::NodeId;
use base::codec::{CodecError, Reader, Writer};
use base::limits::{URLS_MAX, VOTERS_MAX};

/// Appends a list of texts.
pub fn put_strings(bytes: &mut Vec<u8>, strings: &[String]) {
    bytes.put_varint(strings.len() as u64);
    strings.iter().for_each(|string| bytes.put_bytes(string.as_bytes()));
}

/// At most [`URLS_MAX`] texts.
pub fn take_strings(reader: &mut Reader) -> Result<Vec<String>, CodecError> {
    take_list(reader, URLS_MAX, take_string)
}

pub(super) fn put_member(bytes: &mut Vec<u8>, member: &Member) {
    bytes.put_u64(member.id.0);
    bytes.put_bytes(member.name.as_bytes());
    put_strings(bytes, &member.peer_urls);
}

pub(super) fn take_string(reader: &mut Reader) -> Result<String, CodecError> {
    let bytes = reader.bytes()?;
    let invalid = CodecError::Invalid { what: "text", got: bytes.len() as u64 };
    String::from_utf8(bytes.to_vec()).map_err(|_| invalid)
}

pub(super) fn take_member(reader: &mut Reader) -> Result<Member, CodecError> {
    Ok(Member {
        id: NodeId(reader.u64()?),
        name: take_string(reader)?,
        peer_urls: take_strings(reader)?,
        client_urls: Vec::new(),
        learner: false,
    })
}

pub(super) fn take_list<T>(
    reader: &mut Reader,
    most: usize,
    item: impl Fn(&mut Reader) -> Result<T, CodecError>,
) -> Result<Vec<T>, CodecError> {
    let count = reader.varint()?;
    if count > most as u64 {
        return Err(CodecError::Invalid { what: "count", got: count });
    }
    (0..count).map(|_| item(reader)).collect()
}

pub(super) fn put_nodes(bytes: &mut Vec<u8>, nodes: &[NodeId]) {
    bytes.put_varint(nodes.len() as u64);
    nodes.iter().for_each(|node| bytes.put_u64(node.0));
}

pub(super) fn take_nodes(reader: &mut Reader) -> Result<Vec<NodeId>, CodecError> {
    take_nodes_of(reader, VOTERS_MAX)
}

pub(super) fn take_nodes_of(reader: &mut Reader, most: usize) -> Result<Vec<NodeId>, CodecError> {
    take_list(reader, most, |reader| Ok(NodeId(reader.u64()?)))
}
