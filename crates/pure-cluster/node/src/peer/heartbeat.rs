//! Encodes the node heartbeat: one message per tick for all groups.

use alloc::vec::Vec;
use base::codec::{CodecError, Reader, Writer};
use base::{Ballot, GroupId, Index, NodeId};
use consensus::coordinator::Heartbeat;
use consensus::entry::Place;
use core::time::Duration;

/// The activity that a replica reports in its heartbeats.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Activity {
    /// It has work, or had some recently.
    Awake,
    /// It has no work and could quiesce.
    Idle,
    /// It leads, all members are idle, and it has quiesced.
    Quiescent,
}

const LEADS: u8 = 1;
const QUORUM: u8 = 2;
const FOLLOWS: u8 = 4;
const IDLE: u8 = 8;
const QUIESCENT: u8 = 16;
const CANDIDATE: u8 = 32;

/// A group with its activity and heartbeat.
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

/// The part of a heartbeat that concerns the sending node.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct NodeHeartbeat {
    /// It has heard the receiver lately.
    pub(crate) hears: bool,
    /// It wants the receiver's heartbeats.
    pub(crate) monitors: bool,
    pub(crate) disk: DiskHealth,
    pub(crate) memory: MemoryHealth,
    /// Set if it leads `default`. A standby has no other way to learn that.
    pub(crate) leads_default: Option<DefaultLead>,
}

/// What the leader of `default` tells another node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct DefaultLead {
    pub(crate) term: u64,
    /// Whether the receiver is a member of the group.
    pub(crate) includes: bool,
}

/// The health of the sender's disk.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct DiskHealth {
    /// It has no space for what must be written.
    pub(crate) full: bool,
    /// It has not answered for long.
    pub(crate) stalled: bool,
}

/// How near the sender is to its memory limit.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct MemoryHealth {
    /// Its replicas hold as much as its memory allows.
    pub(crate) is_full: bool,
    /// Their history takes too much of it: each should keep at most so many bytes.
    pub(crate) history_max: Option<u64>,
}

/// Encodes the body of a heartbeat message.
pub(crate) fn put_heartbeats(frame: &mut Vec<u8>, node: NodeHeartbeat, groups: &[GroupHeartbeat]) {
    let flag = |set: bool, flag: u8| if set { flag } else { 0 };
    let NodeHeartbeat { hears, monitors, disk, memory, leads_default } = node;
    let lead = leads_default.map_or(0, |lead| LEADS_DEFAULT | flag(lead.includes, IN_DEFAULT));
    let disk = flag(disk.full, FULL) | flag(disk.stalled, STALLED);
    let room =
        flag(memory.is_full, OUT_OF_MEMORY) | flag(memory.history_max.is_some(), LIMITS_HISTORY);
    frame.put_u8(flag(hears, HEARS) | flag(monitors, MONITORS) | disk | room | lead);
    leads_default.into_iter().for_each(|lead| frame.put_varint(lead.term));
    memory.history_max.into_iter().for_each(|bytes| frame.put_varint(bytes));
    for (group, activity, heartbeat) in groups {
        let follows = flag(heartbeat.silence.is_some(), FOLLOWS);
        frame.put_varint(group.0);
        let activity = flag(*activity == Activity::Idle, IDLE)
            | flag(*activity == Activity::Quiescent, QUIESCENT);
        let role = flag(heartbeat.leads, LEADS) | flag(heartbeat.candidate, CANDIDATE);
        frame.put_u8(role | flag(heartbeat.quorum, QUORUM) | follows | activity);
        put_ballot(frame, heartbeat.ballot);
        put_ballot(frame, heartbeat.last.ballot);
        frame.put_varint(heartbeat.last.index.0);
        if let Some(silence) = heartbeat.silence {
            frame.put_varint(u64::try_from(silence.as_millis()).unwrap_or(u64::MAX));
        }
    }
}

/// Decodes the body of a heartbeat message.
pub(crate) fn take_heartbeats(
    body: &mut Reader,
) -> Result<(NodeHeartbeat, Vec<GroupHeartbeat>), CodecError> {
    let own = body.u8()?;
    let term = (own & LEADS_DEFAULT != 0).then(|| body.varint()).transpose()?;
    let leads_default = term.map(|term| DefaultLead { term, includes: own & IN_DEFAULT != 0 });
    let history_max = (own & LIMITS_HISTORY != 0).then(|| body.varint()).transpose()?;
    let mut groups = Vec::new();
    while body.left() > 0 {
        let group = GroupId(body.varint()?);
        let flags = body.u8()?;
        let ballot = take_ballot(body)?;
        let at = take_ballot(body)?;
        let last = Place { ballot: at, index: Index(body.varint()?) };
        let silence = if flags & FOLLOWS == 0 { None } else { Some(body.varint()?) };
        let silence = silence.map(Duration::from_millis);
        let leads = flags & LEADS != 0;
        let quorum = flags & QUORUM != 0;
        let activity = match flags & (IDLE | QUIESCENT) {
            0 => Activity::Awake,
            IDLE => Activity::Idle,
            _ => Activity::Quiescent,
        };
        let candidate = flags & CANDIDATE != 0;
        groups.push((
            group,
            activity,
            Heartbeat { ballot, leads, candidate, quorum, silence, last },
        ));
    }
    let disk = DiskHealth { full: own & FULL != 0, stalled: own & STALLED != 0 };
    let hears = own & HEARS != 0;
    let monitors = own & MONITORS != 0;
    let memory = MemoryHealth { is_full: own & OUT_OF_MEMORY != 0, history_max };
    Ok((NodeHeartbeat { hears, monitors, disk, memory, leads_default }, groups))
}

fn put_ballot(frame: &mut Vec<u8>, ballot: Ballot) {
    frame.put_varint(ballot.round);
    frame.put_varint(ballot.node.0);
}

fn take_ballot(body: &mut Reader) -> Result<Ballot, CodecError> {
    Ok(Ballot { round: body.varint()?, node: NodeId(body.varint()?) })
}
