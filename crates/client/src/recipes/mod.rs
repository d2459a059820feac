//! Leases, locks and elections, built from the calls for keys. Uses `keys`.

pub(crate) mod lease;
pub(crate) mod lock;
