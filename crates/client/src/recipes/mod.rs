//! Sessions, locks and elections, built from ordinary calls. Uses `calls`.

pub(crate) mod claim;
pub(crate) mod session;
