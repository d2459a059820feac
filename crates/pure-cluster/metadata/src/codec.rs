//! Encoding helpers shared by metadata entries and checkpoints.

use crate::member::{Member, Presence, Role, Site, ZONE_BYTES_MAX};
use alloc::string::String;
use alloc::vec::Vec;
use base::NodeId;
use base::codec::{CodecError, Reader, Writer};
use base::limits::{MEMBERS_MAX, NAME_BYTES_MAX, URL_BYTES_MAX, URLS_MAX, VOTERS_MAX};

/// Appends a list of texts.
pub fn put_strings(bytes: &mut Vec<u8>, strings: &[String]) {
    bytes.put_varint(strings.len() as u64);
    strings.iter().for_each(|string| bytes.put_bytes(string.as_bytes()));
}

/// At most [`URLS_MAX`] texts of at most [`URL_BYTES_MAX`].
pub fn take_strings(reader: &mut Reader) -> Result<Vec<String>, CodecError> {
    take_list(reader, URLS_MAX, |reader| take_text(reader, URL_BYTES_MAX))
}

/// Appends the ids, names and peer URLs of members.
pub fn put_members(bytes: &mut Vec<u8>, members: &[Member]) {
    bytes.put_varint(members.len() as u64);
    members.iter().for_each(|member| put_member(bytes, member));
}

/// At most [`MEMBERS_MAX`] members.
pub fn take_members(reader: &mut Reader) -> Result<Vec<Member>, CodecError> {
    take_list(reader, MEMBERS_MAX, take_member)
}

pub(super) fn put_member(bytes: &mut Vec<u8>, member: &Member) {
    bytes.put_u64(member.id.0);
    bytes.put_bytes(member.name.as_bytes());
    put_strings(bytes, &member.peer_urls);
}

/// A name or a token.
pub(super) fn take_string(reader: &mut Reader) -> Result<String, CodecError> {
    take_text(reader, NAME_BYTES_MAX)
}

fn take_text(reader: &mut Reader, bytes_max: usize) -> Result<String, CodecError> {
    let bytes = reader.bytes()?;
    let text = str::from_utf8(&bytes).ok().filter(|text| text.len() <= bytes_max);
    text.map(String::from).ok_or(CodecError::Invalid { what: "text", got: bytes.len() as u64 })
}

pub(super) fn take_member(reader: &mut Reader) -> Result<Member, CodecError> {
    Ok(Member::new(NodeId(reader.u64()?), take_string(reader)?, take_strings(reader)?))
}

pub(super) fn put_site(bytes: &mut Vec<u8>, site: &Site) {
    bytes.put_bytes(site.zone.as_bytes());
    bytes.put_u32(site.weight);
}

pub(super) fn take_site(reader: &mut Reader) -> Result<Site, CodecError> {
    Ok(Site { zone: take_text(reader, ZONE_BYTES_MAX)?, weight: reader.u32()? })
}

pub(super) fn take_role(reader: &mut Reader) -> Result<Role, CodecError> {
    take_one_of(reader, "role", [Role::Voter, Role::Standby, Role::Learner])
}

pub(super) fn take_presence(reader: &mut Reader) -> Result<Presence, CodecError> {
    take_one_of(reader, "presence", [Presence::Up, Presence::Offline, Presence::Dead])
}

fn take_one_of<T: Copy>(
    reader: &mut Reader,
    what: &'static str,
    all: [T; 3],
) -> Result<T, CodecError> {
    let got = reader.u8()?;
    all.get(usize::from(got)).copied().ok_or(CodecError::Invalid { what, got: got.into() })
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
