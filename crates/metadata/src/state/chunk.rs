//! Encodes the metadata checkpoint, which is a single chunk.

use super::{Keyspaces, Metadata};
use crate::codec::{
    put_member, put_site, put_strings, take_list, take_member, take_presence, take_role, take_site,
    take_strings,
};
use crate::member::Member;
use crate::users::Users;
use crate::version::{IS_NEXT_RELEASE, Supported, Version};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::codec::{CodecError, Reader, Writer};
use base::limits::{GONE_MAX, MEMBERS_MAX};
use base::{Incarnation, Index, NodeId};
use bytes::Bytes;

/// The format that is written. A reader refuses every other one.
const FORMAT: u8 = 9;
/// The format from [`Version::NEXT`] on if [`IS_NEXT_RELEASE`].
const FORMAT_NEXT: u8 = 255;

impl Metadata {
    /// The one chunk of its checkpoint: equal on every node that applied as much.
    pub fn encode(&self) -> Bytes {
        let mut bytes = Vec::new();
        let is_next = IS_NEXT_RELEASE && self.version() >= Version::NEXT;
        bytes.put_u8(if is_next { FORMAT_NEXT } else { FORMAT });
        bytes.put_u64(self.applied.0);
        bytes.put_varint(self.members.len() as u64);
        self.put_state(&mut bytes);
        bytes.into()
    }

    /// Reads the chunk of a checkpoint.
    pub fn decode(chunk: &Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader::new(chunk.clone());
        let format = reader.u8()?;
        if format != FORMAT && !(IS_NEXT_RELEASE && format == FORMAT_NEXT) {
            return Err(CodecError::Invalid { what: "format", got: u64::from(format) });
        }
        let applied = Index(reader.u64()?);
        let members = take_list(&mut reader, MEMBERS_MAX, |reader| {
            let member = take_member(reader)?;
            let client_urls = take_strings(reader)?;
            let incarnation = Incarnation(reader.u64()?);
            let (role, presence) = (take_role(reader)?, take_presence(reader)?);
            let site = take_site(reader)?;
            Ok((Member { client_urls, role, presence, site, ..member }, incarnation))
        })?;
        let roles_changed = Index(reader.u64()?);
        let voters_max = Some(reader.u8()?).filter(|count| *count > 0);
        let gone = |reader: &mut Reader| Ok((NodeId(reader.u64()?), take_strings(reader)?));
        let gone = take_list(&mut reader, GONE_MAX, gone)?.into_iter().collect();
        let (keyspaces, users) =
            (Keyspaces::take(&mut reader)?, Box::new(Users::take(&mut reader)?));
        let version = Some(Version(reader.u16()?)).filter(|version| version.0 > 0);
        let report = |reader: &mut Reader| Ok((NodeId(reader.u64()?), Supported::take(reader)?));
        let supported = take_list(&mut reader, MEMBERS_MAX, report)?.into_iter().collect();
        reader.finish()?;
        let known = members.iter().filter(|(_, incarnation)| *incarnation > Incarnation::ZERO);
        let incarnations = known.map(|(member, incarnation)| (member.id, *incarnation)).collect();
        let incarnations = base::mutant!(IncarnationsNotRestored, incarnations, BTreeMap::new());
        let members = members.into_iter().map(|(member, _)| (member.id, member)).collect();
        Ok(Self {
            members,
            incarnations,
            gone,
            keyspaces,
            users,
            roles_changed,
            voters_max,
            version,
            supported,
            applied,
        })
    }

    pub(super) fn put_state(&self, bytes: &mut Vec<u8>) {
        for member in self.members.values() {
            put_member(bytes, member);
            put_strings(bytes, &member.client_urls);
            bytes.put_u64(self.incarnation(member.id).unwrap_or_default().0);
            bytes.extend([member.role as u8, member.presence as u8]);
            put_site(bytes, &member.site);
        }
        bytes.put_u64(self.roles_changed.0);
        bytes.put_u8(self.voters_max.unwrap_or_default());
        bytes.put_varint(self.gone.len() as u64);
        for (node, urls) in &self.gone {
            bytes.put_u64(node.0);
            put_strings(bytes, urls);
        }
        self.keyspaces.put(bytes);
        self.users.put(bytes);
        bytes.put_u16(self.version.map_or(0, |version| version.0));
        bytes.put_varint(self.supported.len() as u64);
        for (node, supported) in &self.supported {
            bytes.put_u64(node.0);
            supported.put(bytes);
        }
    }
}
