//! A node's memory budgets. `ingress::budget` divides each budget among the clients.

pub(crate) mod pool;
pub(crate) mod share;

pub(crate) use ingress::budget::{Account, Budget, Limit, Reservation};
