//! The budgets of a node. `ingress::budget` divides each of them among the clients.

pub(crate) mod pool;
pub(crate) mod share;

pub(crate) use ingress::budget::{Account, Budget, Limit, Reservation};
