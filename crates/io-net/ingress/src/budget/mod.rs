//! Divides a resource among clients so that no connection, user or address can take all of it. Uses
//! `network`.

mod account;
mod capacity;
mod pool;

pub use account::{Account, Budget, Holder, Limit, Meter, Reservation};
pub use capacity::{Capacity, Lifetime};
pub use pool::{Charge, Owner, Pool, guarded};
