//! A node's memory budgets. `ingress::budget` divides each budget among the clients.

pub(crate) mod budgets;
pub(crate) mod occupants;
pub(crate) mod pool;
pub(crate) mod share;
pub(crate) mod shedding;

pub(crate) use ingress::budget::{Account, Reservation};
