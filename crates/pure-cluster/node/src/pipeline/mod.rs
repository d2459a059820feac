//! The stages that a request passes on its way to a replica: [`authorizer`], [`router`] and [`execute`]. Watches pass
//! the [`watch_table`]. The stages reach replicas through `host`, and may use everything below it.

pub(crate) mod authorizer;
pub(crate) mod connection;
pub(crate) mod costly_reads;
pub(crate) mod execute;
pub(crate) mod protection;
mod relays;
pub(crate) mod revocations;
pub(crate) mod router;
pub(crate) mod subrequests;
pub(crate) mod values;
pub(crate) mod watch_table;
