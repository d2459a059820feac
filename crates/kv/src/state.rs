//! The replicated state that commands operate on.

use crate::alarm::Alarms;
use crate::lease::Leases;
use crate::store::Store;

/// The state that log entries determine. Cloning is cheap.
#[derive(Clone, Debug)]
pub(crate) struct State {
    /// Pairs and their history.
    pub(crate) store: Store,
    /// Leases and their attached keys (I63).
    pub(crate) leases: Leases,
    /// The active alarms.
    pub(crate) alarms: Alarms,
    /// The minimum auth revision at which a request must have been authorised.
    pub(crate) fence: u64,
}

impl State {
    pub(crate) fn new() -> Self {
        let (leases, alarms, fence) = Default::default();
        Self { store: Store::new(), leases, alarms, fence }
    }

    pub(crate) const fn bytes_held(&self) -> u64 {
        self.store.bytes_held() + self.leases.bytes_held()
    }

    /// The state's part of [`crate::machine::Machine::validate`].
    pub(crate) fn validate(&self) {
        self.store.validate();
        self.leases.validate(&self.store);
    }
}
