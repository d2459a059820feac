//! The rule of the quota, for every data model: whether a write fits, and when a shard has free space again.
//!
//! The node that proposes a write decides, with its own [`Space`]. If the write does not fit, a [`Refusal`] takes its
//! place in the log. Applying that raises the alarm and uses up the write's number; it looks at no limit, so replicas with
//! different limits stay equal (docs/decisions/0069-quota.md).

use crate::summary::{Alarm, AlarmKind};
use alloc::vec::Vec;
use base::NodeId;
use base::codec::{Codec, Read, Reader, Writer, invalid};

/// History may always use `1 / HISTORY_MIN` of a limit. If data leaves less than twice that, rejecting writes is
/// preferable to discarding nearly all history every few writes.
const HISTORY_MIN: u64 = 128;

/// What a shard may hold, as one node knows it now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Space {
    /// The node that knows it.
    pub node: NodeId,
    /// The shard's part of its keyspace's quota.
    pub quota: u64,
    /// Whether the keyspace has other shards. No client can then compact it or disarm its alarm.
    pub is_sharded: bool,
    /// Bytes of history that it should keep at most, because history crowds the memory of a node with a replica.
    pub history_max: Option<u64>,
    /// A node with a replica of the shard that has reached its memory limit.
    pub out_of_memory: Option<NodeId>,
    /// Whether full disks need the space of its history.
    pub is_disk_full: bool,
}

/// Why a shard refuses to grow. It is reported as an alarm, which the leader clears once there is free space.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shortage {
    /// A write did not fit in the quota.
    Quota {
        /// The node that refused it.
        node: NodeId,
        /// The alarm lasts until so many bytes are free. Otherwise it would end as soon as it began.
        needed: u64,
    },
    /// This node has reached its memory limit.
    Memory(NodeId),
}

/// The log entry of a write that did not fit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Refusal {
    /// The reason.
    pub shortage: Shortage,
    /// What it does to the shard's alarm.
    pub effect: AlarmEffect,
}

/// What a [`Refusal`] does to the alarm.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AlarmEffect {
    /// It is raised until the shard has free space again.
    Raise,
    /// It may stay until it is disarmed: see [`crate::contract::DataModel::latch_alarm`].
    Latch,
    /// Nothing, because the node has seen it active. That state may be old, and the alarm disarmed since.
    Keep,
}

/// What a node does with a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Admission {
    /// It proposes the write, which may add so many bytes.
    Fits(u64),
    /// It fits unless the writes in flight take effect. The client must try again.
    Undecided,
    /// It does not fit, and the log gets this in its place.
    Refused(Refusal),
}

impl Space {
    /// What keeps a shard that stores `stored` bytes from adding `growth`.
    pub(crate) fn shortage(&self, stored: u64, growth: u64) -> Option<Shortage> {
        // A write that is larger than the whole quota must not keep the alarm active for ever.
        let quota = Shortage::Quota { node: self.node, needed: growth.min(self.quota / 2) };
        let is_over = stored.saturating_add(growth) > self.quota;
        is_over.then_some(quota).or(self.out_of_memory.map(Shortage::Memory))
    }

    /// Whether a shortage still holds.
    pub(crate) fn confirms(&self, shortage: Shortage, stored: u64) -> bool {
        match shortage {
            Shortage::Quota { needed, .. } => {
                stored.saturating_add(needed.min(self.quota / 2)) > self.quota
            }
            Shortage::Memory(_) => self.out_of_memory.is_some(),
        }
    }
}

/// Whether a full disk gains enough from a compaction of a shard that holds `held` bytes, of which `history` are history.
#[must_use]
pub const fn is_history_worth_freeing(held: u64, history: u64) -> bool {
    history > held / 16
}

/// Whether history uses too much of a quota or of a node's memory: more than half of what the data leaves free. `held` is
/// the size of data and history together. All are in bytes.
#[must_use]
pub fn is_history_too_large(limit: u64, held: u64, history: u64) -> bool {
    let free = limit.saturating_sub(held.saturating_sub(history));
    history > (free / 2).max(limit / HISTORY_MIN)
}

impl Shortage {
    /// The bytes of the quota that must be free for it to end.
    pub(crate) const fn needed(self) -> u64 {
        match self {
            Self::Quota { needed, .. } => needed,
            Self::Memory(_) => 0,
        }
    }

    /// The alarm that reports it.
    #[must_use]
    pub const fn alarm(self) -> Alarm {
        let (Self::Quota { node, .. } | Self::Memory(node)) = self;
        Alarm { member: node.0, kind: AlarmKind::NoSpace }
    }
}

impl Codec for Shortage {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_varint(self.alarm().member);
        match self {
            Self::Quota { needed, .. } => {
                out.put_u8(1);
                out.put_varint(*needed);
            }
            Self::Memory(_) => out.put_u8(2),
        }
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let node = NodeId(reader.varint()?);
        match reader.u8()? {
            1 => Ok(Self::Quota { node, needed: reader.varint()? }),
            2 => Ok(Self::Memory(node)),
            other => invalid("kind of shortage", other),
        }
    }
}

base::record!(Refusal { shortage, effect });
base::variants!(AlarmEffect { 0 => Raise, 1 => Latch, 2 => Keep });

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_may_use_half_of_the_quota_left_by_live_data() {
        let too_large =
            |data: u64, history: u64| is_history_too_large(12_800, data + history, history);
        assert!(!too_large(0, 6_400) && too_large(0, 6_401));
        assert!(!too_large(12_000, 400) && too_large(12_000, 401));
        assert!(!too_large(12_700, 100) && too_large(12_700, 101), "a little in any case");
        assert!(!too_large(20_000, 100) && too_large(20_000, 101));
    }
}
