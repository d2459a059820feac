//! Specializes the budget pools for the server, so that a rejected charge returns etcd's error.

use api::etcd::error::Status;
use ingress::budget::Owner;

/// The charges of one caller on one connection.
pub(crate) type Pool = ingress::budget::Pool<Caller>;

/// Bytes charged to a pool, which are released on drop.
pub(crate) type Charge = ingress::budget::Charge<Caller>;

/// The owner type of all pools in the server.
#[derive(Debug, Default)]
pub(crate) struct Caller;

impl Owner for Caller {
    type Error = Status;

    fn over_budget() -> Status {
        Status::TOO_MANY_REQUESTS
    }
}
