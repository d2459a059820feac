//! Encodes leader reports, which give a node the status of groups that it has no replica of.

use alloc::vec::Vec;
use base::codec::{Codec, CodecError, Fixed, Format, List, Reader, Variants, Writer, invalid};
use base::limits::VOTERS_MAX;
use base::{GroupId, NodeId};
use core::time::Duration;
use model::AlarmKind;

/// A replica's view of its group, reported to a node that has no replica of that group.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct LeaderReport {
    pub(crate) group: GroupId,
    pub(crate) leader: Option<NodeId>,
    /// The current term, or 0 if the sender has no replica.
    pub(crate) term: u64,
    /// The time since the sender's last contact with a leader, or zero if it is the leader. Encoded
    /// in milliseconds.
    pub(crate) last_contact: Duration,
    /// The shard's most severe alarm.
    pub(crate) alarm: Option<AlarmKind>,
    /// Whether the shard's data model has ACLs in use, or `None` if the sender cannot tell.
    pub(crate) has_acls: Option<bool>,
    /// The group's voters, or the old voters during a membership change. Empty if the keyspace has
    /// several shards.
    pub(crate) voters: Vec<NodeId>,
}

/// The voter list, which is large enough for both halves of a joint configuration.
type VoterList = List<Fixed, { 2 * VOTERS_MAX }>;

impl Codec for LeaderReport {
    fn put(&self, frame: &mut Vec<u8>) {
        frame.put_varint(self.group.0);
        frame.put_u64(self.leader.unwrap_or_default().0);
        frame.put_varint(self.term);
        frame.put_varint(u64::try_from(self.last_contact.as_millis()).unwrap_or(u64::MAX));
        frame.put_u8(self.alarm.map_or(0, |kind| kind.tag()));
        frame.put_u8(self.has_acls.map_or(0, |it| 1 + u8::from(it)));
        VoterList::put(&self.voters, frame);
    }

    fn take(body: &mut Reader) -> Result<Self, CodecError> {
        let group = GroupId(body.varint()?);
        let leader = Some(NodeId(body.u64()?)).filter(|node| *node != NodeId::ZERO);
        let term = body.varint()?;
        let last_contact = Duration::from_millis(body.varint()?);
        let alarm = match body.u8()? {
            0 => None,
            tag => match AlarmKind::take_fields(tag, body)? {
                None => return invalid("alarm type", tag),
                kind => kind,
            },
        };
        let has_acls = match body.u8()? {
            0 => None,
            code @ (1 | 2) => Some(code == 2),
            code => return Err(CodecError::Invalid { what: "ACL status", got: code.into() }),
        };
        let voters = VoterList::take(body)?;
        Ok(Self { group, leader, term, last_contact, alarm, has_acls, voters })
    }
}
