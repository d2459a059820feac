//! What operators set for a keyspace, and what they see of it.

use crate::request::rights::Access;
use alloc::vec::Vec;
use base::{NodeId, Revision};
use core::time::Duration;

/// How long a keyspace keeps history and sessions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// The history retention period; `None` disables auto-compaction.
    pub keep_history: Option<Duration>,
    /// The number of revisions to retain, in place of a period.
    pub keep_revisions: Option<u64>,
    /// The shortest time to live that a session is granted.
    pub session_ttl_min: Duration,
    /// From this size on, a new value stays on disk, if the data model has such values.
    pub large_value_bytes: usize,
}

/// The part of a state that stays on disk.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct LargeValues {
    /// Their part of [`Summary::bytes`].
    pub bytes: u64,
    /// Their part of [`Summary::history`].
    pub history: u64,
}

/// Statistics of a state, for operators and for shard placement.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Summary {
    /// It grows with every change that can be watched.
    pub revision: Revision,
    /// How many keys exist.
    pub keys: u64,
    /// Bytes that the state holds.
    pub bytes: u64,
    /// The part of `bytes` that is history, which a compaction frees.
    pub history: u64,
    /// The active alarms. They block either writes that need space or all writes.
    pub alarms: Vec<Alarm>,
}

/// What the ACLs of a keyspace protect: those of its data model, not the permissions of users.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AclCoverage {
    /// Whether they deny anybody anything.
    pub has_acls: bool,
    /// What they allow a caller without credentials, also if the cluster requires users.
    pub anonymous: Access,
    /// Whether their default policy allows what no rule matches.
    pub allows_by_default: bool,
    /// Whether they let that caller change the members or the tokens through the data model's own API.
    pub anonymous_administers: bool,
}

impl AclCoverage {
    /// A keyspace without ACLs.
    pub const NONE: Self = Self {
        has_acls: false,
        anonymous: Access::NONE,
        allows_by_default: false,
        anonymous_administers: false,
    };

    /// Whether it lets a caller without credentials read, write or set up ACLs, where `other` does not.
    #[must_use]
    pub const fn is_weaker_than(self, other: Self) -> bool {
        let gains_read = self.anonymous.read && !other.anonymous.read;
        let gains_write = self.anonymous.write && !other.anonymous.write;
        let gains_default = self.allows_by_default && !other.allows_by_default;
        other.has_acls && (!self.has_acls || gains_read || gains_write || gains_default)
    }
}

/// The condition that an alarm reports.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(u8)]
pub enum AlarmKind {
    /// The member is out of space. Commands that need more are rejected.
    NoSpace = 1,
    /// Its data differs from that of others: no write is accepted.
    Corrupt = 2,
}

/// A member's alarm.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Alarm {
    /// The member's id.
    pub member: u64,
    /// The reported condition.
    pub kind: AlarmKind,
}

impl Summary {
    /// Whether writes that need space are rejected.
    #[must_use]
    pub const fn is_read_only(&self) -> bool {
        !self.alarms.is_empty()
    }

    /// The active alarms, plus `NoSpace` for each node whose disk is `full`. The latter clear automatically.
    #[must_use]
    pub fn alarms_with_disks(&self, full: &[NodeId]) -> Vec<Alarm> {
        let disks = full.iter().map(|node| Alarm { member: node.0, kind: AlarmKind::NoSpace });
        let mut all: Vec<Alarm> = self.alarms.iter().copied().chain(disks).collect();
        all.sort_unstable();
        all.dedup();
        all
    }
}

base::record!(Alarm { member, kind });
base::variants!(AlarmKind { 1 => NoSpace, 2 => Corrupt });
