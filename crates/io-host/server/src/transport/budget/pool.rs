//! Words the refusal of a charge as etcd does.

use api::etcd::error::Status;
use ingress::budget::Owner;

/// The charges of one caller on one connection.
pub(crate) type Pool = ingress::budget::Pool<Caller>;

/// Bytes of a pool, released on drop.
pub(crate) type Charge = ingress::budget::Charge<Caller>;

/// The owner of every pool of a node.
#[derive(Debug, Default)]
pub(crate) struct Caller;

impl Owner for Caller {
    type Error = Status;

    fn over_budget() -> Status {
        Status::TOO_MANY_REQUESTS
    }
}
