//! Encodings that are shared by metadata entries, checkpoints and peer messages. See
//! docs/internals/formats.md.

use crate::bootstrap::Bootstrap;
use crate::keyspace::{Keyspace, Partition, ServiceKind, Shard};
use crate::member::{Member, Presence, Role, Site, ZONE_BYTES_MAX};
use alloc::string::String;
use alloc::vec::Vec;
use base::codec::{
    Codec, Fixed, Flag, Format, List, Read, Reader, Text, Usual, Varint, ZeroAsNone, invalid,
};
use base::limits::{GROUPS_MAX, MEMBERS_MAX, NAME_BYTES_MAX, URL_BYTES_MAX, URLS_MAX, VOTERS_MAX};
use base::{KeyspaceId, NodeId};
use consensus::quorum::Voters;

/// Encodes a member's list of URLs.
pub type Urls = List<Text<URL_BYTES_MAX>, URLS_MAX>;
/// Encodes the ID, name and peer URLs of each member in a list.
pub type MemberAddresses = List<Address, MEMBERS_MAX>;
/// Encodes a name or a token.
pub(crate) type Name = Text<NAME_BYTES_MAX>;
/// Encodes the list of nodes that a shard is assigned to.
pub(crate) type Nodes = List<Fixed, VOTERS_MAX>;
/// Encodes a map that is keyed by member ID.
pub(crate) type ByMember = List<(Fixed, Usual), MEMBERS_MAX>;

base::variants!(Role { 0 => Voter, 1 => Standby, 2 => Learner });
base::variants!(Presence { 0 => Up, 1 => Offline, 2 => Dead });
base::record!(Site { zone: Text<ZONE_BYTES_MAX>, weight });

/// Encodes a member's ID, name and peer URLs. The decoded member is a voter.
#[derive(Debug)]
pub struct Address;
base::record!(Member as Address { id: Fixed, name: Name, peer_urls: Urls, ..blank(Role::Voter) });

/// Like [`Address`], but the decoded member is a standby.
pub(crate) struct Arriving;
base::record!(Member as Arriving { id: Fixed, name: Name, peer_urls: Urls, ..blank(Role::Standby) });

/// Encodes the fields of a member that are known when it is added.
pub(crate) struct Joining;
base::record!(Member as Joining {
    id: Fixed, name: Name, peer_urls: Urls, role, listing, ..blank(Role::Standby)
});

fn blank(role: Role) -> Member {
    Member { role, ..Member::new(NodeId::ZERO, String::new(), Vec::new()) }
}

/// Encodes an optional value at the end of the input. It decodes as `None` if no bytes are left.
pub(crate) struct Trailing;

impl<T: Codec> Format<Option<T>> for Trailing {
    fn put(value: &Option<T>, out: &mut Vec<u8>) {
        if let Some(value) = value {
            value.put(out);
        }
    }

    fn take(reader: &mut Reader) -> Read<Option<T>> {
        if reader.left() == 0 { Ok(None) } else { T::take(reader).map(Some) }
    }
}

/// Encodes a planned keyspace, omitting the fields that are only set when it is created, such as
/// group IDs and holders.
pub(crate) struct Planned;

/// A flag that is stored in the `service` byte. This makes release 0.2 reject such a keyspace
/// instead of looking for its keys in the wrong shards.
const SKIPS_LEADING_DELIMITER: u8 = 0x80;

impl Format<Keyspace> for Planned {
    fn put(keyspace: &Keyspace, out: &mut Vec<u8>) {
        keyspace.name.put(out);
        out.extend([keyspace.partition.delimiter, keyspace.partition.depth]);
        let flag =
            if keyspace.partition.skips_leading_delimiter { SKIPS_LEADING_DELIMITER } else { 0 };
        out.extend([keyspace.protocol as u8, keyspace.service as u8 | flag]);
        Varint::put(&keyspace.replicas, out);
        keyspace.has_automatic_replicas.put(out);
        ZeroAsNone::<Usual>::put(&keyspace.quota, out);
        List::<Self, GROUPS_MAX>::put(&keyspace.shards, out);
    }

    fn take(reader: &mut Reader) -> Read<Keyspace> {
        let name = Name::take(reader)?;
        let delimiter = reader.u8()?;
        let depth = reader.u8()?;
        let protocol = Codec::take(reader)?;
        let byte = reader.u8()?;
        let service = ServiceKind::from_u8(byte & !SKIPS_LEADING_DELIMITER);
        let skips_leading_delimiter = byte & SKIPS_LEADING_DELIMITER != 0;
        Ok(Keyspace {
            id: KeyspaceId::named(&name),
            name,
            partition: Partition { delimiter, depth, skips_leading_delimiter },
            protocol,
            service: service.map_or_else(|| invalid("service", byte), Ok)?,
            replicas: Varint::take(reader)?,
            has_automatic_replicas: Flag::take(reader)?,
            quota: ZeroAsNone::<Usual>::take(reader)?,
            shards: List::<Self, GROUPS_MAX>::take(reader)?,
        })
    }
}

impl Format<Shard> for Planned {
    fn put(shard: &Shard, out: &mut Vec<u8>) {
        Nodes::put(&shard.nodes, out);
        Fixed::put(&shard.leader, out);
    }

    fn take(reader: &mut Reader) -> Read<Shard> {
        Ok(Shard::new(Nodes::take(reader)?, Fixed::take(reader)?))
    }
}

impl Codec for Bootstrap {
    fn put(&self, out: &mut Vec<u8>) {
        self.protocol.put(out);
        self.token.put(out);
        MemberAddresses::put(&self.members, out);
        // Releases before 0.3 wrote `false` for flexible quorums.
        true.put(out);
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let protocol = Codec::take(reader)?;
        let token = Name::take(reader)?;
        let members: Vec<Member> = List::<Address, VOTERS_MAX>::take(reader)?;
        let voters = Voters::majority(members.iter().map(|member| member.id));
        let is_majority = Flag::take(reader)?;
        if !is_majority {
            return invalid("flexible quorums", 0_u8);
        }
        Ok(Self { token, protocol, members, voters, joined: None })
    }
}
