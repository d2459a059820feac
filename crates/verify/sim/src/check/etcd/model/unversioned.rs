//! The unversioned state of the model: leases, alarms and the compaction revision.

use base::Revision;
use etcd::Alarm;
use std::collections::{BTreeMap, BTreeSet};

/// The state of a keyspace other than its key-value pairs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Unversioned {
    /// The revision of the last compaction.
    pub compacted: Option<Revision>,
    /// The TTL of each lease in seconds, keyed by lease ID.
    pub leases: BTreeMap<i64, u64>,
    /// The deadline of the most recent lease with each ID, in milliseconds of log time. An expiry
    /// command has no effect on a lease before its deadline.
    pub over: BTreeMap<i64, u64>,
    /// The leases that a new leader has extended and that have not been renewed since. Later
    /// leaders do not extend them again.
    pub fixed: BTreeSet<i64>,
    /// The active alarms.
    pub alarms: BTreeSet<Alarm>,
}

impl Unversioned {
    /// Restarts the TTL of a lease, if it exists, at `log_time`.
    pub(super) fn renew(&mut self, id: i64, log_time: u64) {
        if let Some(ttl_s) = self.leases.get(&id) {
            self.over.insert(id, log_time + ttl_s * 1_000);
            self.fixed.remove(&id);
        }
    }

    pub(super) fn oldest(&self) -> Revision {
        self.compacted.map_or(Revision(1), |compacted| compacted.max(Revision(1)))
    }
}
