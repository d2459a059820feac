//! Encodes the members' two sections of the metadata checkpoint.

use super::Membership;
use crate::codec::{
    put_member, put_nodes, put_site, put_strings, take_list, take_member, take_nodes_of,
    take_presence, take_role, take_site, take_strings,
};
use crate::member::{Member, Transition};
use alloc::vec::Vec;
use base::codec::{CodecError, Reader, Writer};
use base::limits::{GONE_MAX, MEMBERS_MAX};
use base::{Incarnation, Index, NodeId};
use model::codec::{Codec, Read};

impl Membership {
    /// Appends the first section, without the number of members that precedes it: the state's hash omits that.
    pub(crate) fn put(&self, bytes: &mut Vec<u8>) {
        for member in self.all() {
            put_record(bytes, member, self.incarnation(member.id).unwrap_or_default());
        }
        bytes.put_u64(self.roles_changed.0);
        bytes.put_u64(self.list_changed.0);
        bytes.put_u8(self.voters_limit.unwrap_or_default());
        bytes.put_varint(self.gone.len() as u64);
        for (node, urls) in &self.gone {
            bytes.put_u64(node.0);
            put_strings(bytes, urls);
        }
    }

    /// Reads the number of members and the first section.
    pub(crate) fn take(reader: &mut Reader) -> Read<Self> {
        let mut members = Self::default();
        for (member, incarnation) in take_list(reader, MEMBERS_MAX, take_record)? {
            if base::mutant!(IncarnationsNotRestored, incarnation > Incarnation::ZERO, false) {
                members.incarnations.insert(member.id, incarnation);
            }
            members.current.insert(member.id, member);
        }
        members.roles_changed = Index(reader.u64()?);
        members.list_changed = Index(reader.u64()?);
        members.voters_limit = Some(reader.u8()?).filter(|count| *count > 0);
        let gone = |reader: &mut Reader| Ok((NodeId(reader.u64()?), take_strings(reader)?));
        members.gone.extend(take_list(reader, GONE_MAX, gone)?);
        Ok(members)
    }

    /// Appends the section that a checkpoint has from cluster version 2 on.
    pub(crate) fn put_v2(&self, bytes: &mut Vec<u8>) {
        bytes.put_varint(self.transitions.len() as u64);
        for (node, transition) in self.transitions() {
            put_transition(bytes, node, transition);
        }
        put_nodes(bytes, &Vec::from_iter(self.retired.iter().copied()));
    }

    pub(crate) fn take_v2(&mut self, reader: &mut Reader) -> Read<()> {
        self.transitions.extend(take_list(reader, MEMBERS_MAX, take_transition)?);
        self.retired.extend(take_nodes_of(reader, MEMBERS_MAX + GONE_MAX)?);
        Ok(())
    }
}

fn put_record(bytes: &mut Vec<u8>, member: &Member, incarnation: Incarnation) {
    put_member(bytes, member);
    put_strings(bytes, &member.client_urls);
    bytes.put_u64(incarnation.0);
    bytes.extend([member.role as u8, member.presence as u8, u8::from(member.is_silent)]);
    put_site(bytes, &member.site);
    member.listing.put(bytes);
}

fn take_record(reader: &mut Reader) -> Result<(Member, Incarnation), CodecError> {
    let member = take_member(reader)?;
    let client_urls = take_strings(reader)?;
    let incarnation = Incarnation(reader.u64()?);
    let role = take_role(reader)?;
    let presence = take_presence(reader)?;
    let is_silent = reader.u8()? != 0;
    let site = take_site(reader)?;
    let listing = Codec::take(reader)?;
    Ok((Member { client_urls, role, presence, is_silent, site, listing, ..member }, incarnation))
}

fn put_transition(bytes: &mut Vec<u8>, node: NodeId, transition: &Transition) {
    let Transition { since, shown, is_newcomer, removed } = transition;
    bytes.put_u64(node.0);
    bytes.put_u64(since.0);
    bytes.extend([*shown as u8, u8::from(*is_newcomer), u8::from(removed.is_some())]);
    if let Some(member) = removed {
        put_record(bytes, member, Incarnation::ZERO);
    }
}

fn take_transition(reader: &mut Reader) -> Result<(NodeId, Transition), CodecError> {
    let node = NodeId(reader.u64()?);
    let since = Index(reader.u64()?);
    let shown = take_role(reader)?;
    let is_newcomer = reader.u8()? != 0;
    let removed = if reader.u8()? != 0 { Some(take_record(reader)?.0) } else { None };
    Ok((node, Transition { since, shown, is_newcomer, removed }))
}
