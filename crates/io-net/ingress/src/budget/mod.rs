//! Divides a resource among clients so that no connection, user or address can take all of it. Uses
//! `network`.

mod account;
mod pool;

pub use account::{Account, Budget, Limit, Meter, Reservation};
pub use pool::{Charge, Owner, Pool, guarded};
