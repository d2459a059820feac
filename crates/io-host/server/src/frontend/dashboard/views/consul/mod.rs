//! Provides the data for the Consul view: `services`, `hosts` and `keys`, with shared helpers in
//! `page`. Users read with their own permissions, and all other callers with those of the anonymous
//! token.

pub(super) mod hosts;
pub(super) mod keys;
mod page;
pub(super) mod services;
