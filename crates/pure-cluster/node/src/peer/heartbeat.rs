//! Encodes the node heartbeat, a single message per tick that covers all groups.

use alloc::vec::Vec;
use base::codec::{Codec, Format, Read, Reader, Writer, flag};
use base::{Ballot, GroupId, Index};
use consensus::coordinator::Heartbeat;
use consensus::entry::Place;
use core::time::Duration;

/// The activity level that a replica reports in its heartbeats.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Activity {
    /// The replica has pending or recent work.
    Awake,
    /// The replica has no work and is ready to quiesce.
    Idle,
    /// The replica is the leader and has quiesced, because all members are idle.
    Quiescent,
}

const LEADS: u8 = 1;
const QUORUM: u8 = 2;
const FOLLOWS: u8 = 4;
const IDLE: u8 = 8;
const QUIESCENT: u8 = 16;
const CANDIDATE: u8 = 32;

/// One group's entry in a node heartbeat.
pub(crate) type GroupHeartbeat = (GroupId, Activity, Heartbeat);

/// Flags that describe the sender.
const HEARS: u8 = 1;
const FULL: u8 = 2;
const STALLED: u8 = 4;
const MONITORS: u8 = 8;
const LEADS_DEFAULT: u8 = 16;
const IN_DEFAULT: u8 = 32;
const LIMITS_HISTORY: u8 = 64;
const OUT_OF_MEMORY: u8 = 128;

/// The part of a heartbeat that describes the sending node.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct NodeHeartbeat {
    /// Whether the sender has recently received a heartbeat from the recipient.
    pub(crate) hears: bool,
    /// Whether the sender monitors the recipient, and therefore expects heartbeats in return.
    pub(crate) monitors: bool,
    pub(crate) disk: DiskHealth,
    pub(crate) memory: MemoryHealth,
    /// Set if the sender leads the `default` group. Standbys are not in that group, so this is how
    /// they discover its leader.
    pub(crate) leads_default: Option<DefaultLead>,
}

/// The state that the leader of the `default` group advertises to other nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct DefaultLead {
    pub(crate) term: u64,
    /// Whether the recipient is a member of the group.
    pub(crate) includes: bool,
}

/// The health of the sender's disk.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct DiskHealth {
    /// The disk has no space for required writes.
    pub(crate) full: bool,
    /// The disk has been unresponsive for a long time.
    pub(crate) stalled: bool,
}

/// The sender's memory pressure, or the part of it that applies to one keyspace.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct MemoryHealth {
    /// The sender's replicas have reached its memory limit.
    pub(crate) is_full: bool,
    /// The maximum number of bytes of history that each replica should retain. Set only when
    /// history uses too much of the sender's memory.
    pub(crate) history_max: Option<u64>,
}

base::record!(MemoryHealth { is_full, history_max });

impl Codec for NodeHeartbeat {
    fn put(&self, out: &mut Vec<u8>) {
        let Self { hears, monitors, disk, memory, leads_default } = *self;
        let lead = leads_default.map_or(0, |lead| LEADS_DEFAULT | flag(lead.includes, IN_DEFAULT));
        let disk = flag(disk.full, FULL) | flag(disk.stalled, STALLED);
        let history = flag(memory.history_max.is_some(), LIMITS_HISTORY);
        let capacity = flag(memory.is_full, OUT_OF_MEMORY) | history;
        out.put_u8(flag(hears, HEARS) | flag(monitors, MONITORS) | disk | capacity | lead);
        if let Some(lead) = leads_default {
            out.put_varint(lead.term);
        }
        if let Some(bytes) = memory.history_max {
            out.put_varint(bytes);
        }
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let flags = reader.u8()?;
        let has = |bit: u8| flags & bit != 0;
        let term = has(LEADS_DEFAULT).then(|| reader.varint()).transpose()?;
        let leads_default = term.map(|term| DefaultLead { term, includes: has(IN_DEFAULT) });
        let history_max = has(LIMITS_HISTORY).then(|| reader.varint()).transpose()?;
        let disk = DiskHealth { full: has(FULL), stalled: has(STALLED) };
        let memory = MemoryHealth { is_full: has(OUT_OF_MEMORY), history_max };
        Ok(Self { hears: has(HEARS), monitors: has(MONITORS), disk, memory, leads_default })
    }
}

/// The wire format of one group's entry in a heartbeat.
pub(super) struct GroupState;

impl Format<GroupHeartbeat> for GroupState {
    fn put(state: &GroupHeartbeat, out: &mut Vec<u8>) {
        let (group, activity, heartbeat) = state;
        let follows = flag(heartbeat.silence.is_some(), FOLLOWS);
        let activity = flag(*activity == Activity::Idle, IDLE)
            | flag(*activity == Activity::Quiescent, QUIESCENT);
        let role = flag(heartbeat.leads, LEADS) | flag(heartbeat.candidate, CANDIDATE);
        group.put(out);
        out.put_u8(role | flag(heartbeat.quorum, QUORUM) | follows | activity);
        heartbeat.ballot.put(out);
        heartbeat.last.ballot.put(out);
        heartbeat.last.index.put(out);
        if let Some(silence) = heartbeat.silence {
            out.put_varint(u64::try_from(silence.as_millis()).unwrap_or(u64::MAX));
        }
    }

    fn take(reader: &mut Reader) -> Read<GroupHeartbeat> {
        let group = GroupId::take(reader)?;
        let flags = reader.u8()?;
        let has = |bit: u8| flags & bit != 0;
        let activity = match flags & (IDLE | QUIESCENT) {
            0 => Activity::Awake,
            IDLE => Activity::Idle,
            _ => Activity::Quiescent,
        };
        let heartbeat = Heartbeat {
            leads: has(LEADS),
            candidate: has(CANDIDATE),
            quorum: has(QUORUM),
            ballot: Ballot::take(reader)?,
            last: Place { ballot: Ballot::take(reader)?, index: Index::take(reader)? },
            silence: has(FOLLOWS).then(|| reader.varint()).transpose()?.map(Duration::from_millis),
        };
        Ok((group, activity, heartbeat))
    }
}
