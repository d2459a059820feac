//! Quota enforcement for all data models: decides whether a write fits, and when a shard has free
//! space again.
//!
//! The decision is made by the node that proposes the write, based on its own view of the available
//! [`Space`]. If the write does not fit, the node proposes a [`Rejection`] instead. Applying that
//! entry raises the alarm and consumes the write's sequence number. No limits are consulted at
//! apply time, so replicas stay identical even if they are configured with different limits
//! (docs/design/resources.md).

use crate::summary::{Alarm, AlarmKind};
use alloc::vec::Vec;
use base::NodeId;
use base::codec::{Codec, Read, Reader, Writer, invalid};

/// History may always use `1 / HISTORY_MIN` of a limit. If live data leaves less than twice that
/// amount free, it is better to reject writes than to discard nearly all history every few writes.
const HISTORY_MIN: u64 = 128;

/// One node's current view of the space available to a shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Space {
    /// The node that this view belongs to.
    pub node: NodeId,
    /// The shard's share of the keyspace quota, in bytes.
    pub quota: u64,
    /// Whether the keyspace has more than one shard. If so, clients cannot compact it or disarm its
    /// alarm.
    pub is_sharded: bool,
    /// The maximum bytes of history to keep. Only set if history is causing memory pressure on a
    /// node with a replica.
    pub history_max: Option<u64>,
    /// A node that has a replica of the shard and has reached its memory limit, if any.
    pub out_of_memory: Option<NodeId>,
    /// Whether the shard's history should be compacted to free space on a full disk.
    pub is_disk_full: bool,
}

/// The reason why a shard rejects writes that add data. It is reported as an alarm, which the
/// leader clears once space is available.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shortage {
    /// A write did not fit in the quota.
    Quota {
        /// The node that rejected the write.
        node: NodeId,
        /// The number of bytes that must be free before the alarm clears. Without this margin, the
        /// alarm would clear as soon as it was raised.
        needed: u64,
    },
    /// The given node has reached its memory limit.
    Memory(NodeId),
}

/// The log entry that is proposed in place of a write that did not fit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rejection {
    /// The reason why the write did not fit.
    pub shortage: Shortage,
    /// The effect on the shard's alarm.
    pub effect: AlarmEffect,
}

/// The effect of a [`Rejection`] on the shard's alarm.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AlarmEffect {
    /// Raises the alarm until the shard has free space again.
    Raise,
    /// Raises an alarm that may stay active until it is disarmed. See
    /// [`crate::contract::DataModel::latch_alarm`].
    Latch,
    /// Leaves the alarm unchanged, because the proposing node saw that it was already active. That
    /// node's state may have been stale, and the alarm may have been disarmed since.
    Keep,
}

/// The outcome of checking a write against the quota.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Admission {
    /// The write can be proposed, and may add the given number of bytes.
    Fits(u64),
    /// The write only fits if the in-flight writes do not take effect. The client has to retry.
    Undecided,
    /// The write does not fit. The given entry is proposed in its place.
    Rejected(Rejection),
}

impl Space {
    /// Returns the shortage, if any, that prevents a shard with `stored` bytes from adding `growth`
    /// bytes.
    pub(crate) fn shortage(&self, stored: u64, growth: u64) -> Option<Shortage> {
        // Cap the margin, so that a write larger than the entire quota does not keep the alarm
        // active forever.
        let quota = Shortage::Quota { node: self.node, needed: growth.min(self.quota / 2) };
        let is_over = stored.saturating_add(growth) > self.quota;
        is_over.then_some(quota).or(self.out_of_memory.map(Shortage::Memory))
    }

    /// Returns true if the shortage still applies.
    pub(crate) fn confirms(&self, shortage: Shortage, stored: u64) -> bool {
        match shortage {
            Shortage::Quota { needed, .. } => {
                stored.saturating_add(needed.min(self.quota / 2)) > self.quota
            }
            Shortage::Memory(_) => self.out_of_memory.is_some(),
        }
    }
}

/// Returns true if compacting a shard would free enough space to help a full disk. `held` is the
/// shard's total size in bytes, including its `history` bytes.
#[must_use]
pub const fn is_history_worth_freeing(held: u64, history: u64) -> bool {
    history > held / 16
}

/// Returns true if history takes up more than half of the space that live data leaves free under
/// `limit`, which is a quota or a node's memory limit. `held` is the combined size of live data and
/// history. All sizes are in bytes.
#[must_use]
pub fn is_history_too_large(limit: u64, held: u64, history: u64) -> bool {
    excess_history(limit, held, history) > 0
}

/// Returns the number of bytes by which the history is [too large](is_history_too_large).
#[must_use]
pub fn excess_history(limit: u64, held: u64, history: u64) -> u64 {
    let free = limit.saturating_sub(held.saturating_sub(history));
    history.saturating_sub((free / 2).max(limit / HISTORY_MIN))
}

impl Shortage {
    /// Returns the number of quota bytes that must be free for this shortage to end.
    pub(crate) const fn needed(self) -> u64 {
        match self {
            Self::Quota { needed, .. } => needed,
            Self::Memory(_) => 0,
        }
    }

    /// Returns the alarm that reports this shortage.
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
            other => invalid("shortage kind", other),
        }
    }
}

base::record!(Rejection { shortage, effect });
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
        assert!(
            !too_large(12_700, 100) && too_large(12_700, 101),
            "some history is always allowed"
        );
        assert!(!too_large(20_000, 100) && too_large(20_000, 101));
    }
}
