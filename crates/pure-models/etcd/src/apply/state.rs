//! The replicated state that commands operate on.

use super::alarm::Alarms;
use crate::store::Store;
use model::session::Sessions;

/// The state of one shard, as determined by its log entries. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct Data {
    /// The key-value pairs and their history.
    pub store: Store,
    /// Leases and their attached keys (I63).
    pub leases: Sessions,
    /// The active alarms.
    pub(crate) alarms: Alarms,
}

impl Data {
    /// Returns the accounted size of the data, history and leases in bytes. Compacted versions are
    /// excluded, even if they have not been swept yet.
    pub const fn bytes_held(&self) -> u64 {
        self.store.bytes_held() + self.leases.bytes_held()
    }
}
