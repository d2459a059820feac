//! The data of the Consul view: its `services`, `hosts` and `keys`. A user has its own permissions, and all other callers
//! those of the anonymous token. `page` has what they share.

pub(super) mod hosts;
pub(super) mod keys;
mod page;
pub(super) mod services;
