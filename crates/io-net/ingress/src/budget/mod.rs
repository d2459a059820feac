//! Divides a resource among clients so that no connection, user or address can take all of it. Uses
//! `network`.

mod account;
mod pool;
#[cfg(test)]
mod tests;
mod usage;

pub use account::{Account, Budget, Capacity, Holder, Limit, Meter, Reservation};
pub use pool::{Charge, Owner, Pool, guarded};
pub use usage::Lifetime;
