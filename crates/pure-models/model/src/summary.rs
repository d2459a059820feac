//! Keyspace settings and statistics that are visible to operators.

use crate::request::rights::Access;
use alloc::vec::Vec;
use base::{NodeId, Revision};
use core::time::Duration;

/// Retention, session and storage settings for a keyspace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// The history retention period; `None` disables auto-compaction.
    pub keep_history: Option<Duration>,
    /// The number of revisions to retain, as an alternative to a retention period.
    pub keep_revisions: Option<u64>,
    /// The minimum TTL granted to a session.
    pub session_ttl_min: Duration,
    /// The size in bytes at which new values are kept on disk, in data models that support this.
    pub large_value_bytes: usize,
}

/// The size of the large values that a state keeps on disk.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct LargeValues {
    /// The portion of [`Summary::bytes`] that is on disk.
    pub bytes: u64,
    /// The portion of [`Summary::history`] that is on disk.
    pub history: u64,
}

/// Shard statistics, used by operators and for shard placement.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Summary {
    /// The current revision, which increases with every watchable change.
    pub revision: Revision,
    /// The number of keys.
    pub keys: u64,
    /// The total size of the state in bytes.
    pub bytes: u64,
    /// The portion of `bytes` that is history and can be freed by compaction.
    pub history: u64,
    /// The active alarms. Depending on its kind, an alarm blocks either all writes or only writes
    /// that need space.
    pub alarms: Vec<Alarm>,
}

/// The protection provided by a data model's own ACLs. This is independent of user permissions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AclCoverage {
    /// Whether the ACLs restrict access at all.
    pub has_acls: bool,
    /// The access that the ACLs grant to anonymous callers, even if the cluster requires
    /// authentication.
    pub anonymous: Access,
    /// Whether the default policy allows requests that match no rule.
    pub allows_by_default: bool,
    /// Whether anonymous callers can change members or tokens through the data model's own API.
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

    /// Returns true if these ACLs let an anonymous caller read, write or set up ACLs in a case
    /// where `other` does not.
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
    /// The member's data differs from that of other members. All writes are rejected.
    Corrupt = 2,
}

/// An alarm raised for a member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Alarm {
    /// The member ID.
    pub member: u64,
    /// The reported condition.
    pub kind: AlarmKind,
}

impl Summary {
    /// Returns true if writes that need space are rejected.
    #[must_use]
    pub const fn is_read_only(&self) -> bool {
        !self.alarms.is_empty()
    }

    /// Returns the active alarms, plus a `NoSpace` alarm for each node in `full`. These disk alarms
    /// clear automatically.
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
