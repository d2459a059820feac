//! The replicated state that commands operate on.

use super::alarm::Alarms;
use crate::store::Store;
use model::session::Sessions;

/// The state of one shard, which its log entries determine. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct Data {
    /// Pairs and their history.
    pub store: Store,
    /// Leases and their attached keys (I63).
    pub leases: Sessions,
    /// The active alarms.
    pub(crate) alarms: Alarms,
}

impl Data {
    /// The accounted bytes of data, history and leases. Compacted versions do not count, even before they are swept.
    pub const fn bytes_held(&self) -> u64 {
        self.store.bytes_held() + self.leases.bytes_held()
    }
}
