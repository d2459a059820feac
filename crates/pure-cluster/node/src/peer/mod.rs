//! What nodes send each other, and what a node knows about its connections. It may use `event` and the folders below
//! that. It knows no replica.

pub(crate) mod addresses;
pub(crate) mod connectivity;
pub(crate) mod duplicates;
pub(crate) mod heartbeat;
pub mod hello;
pub(crate) mod outgoing;
pub(crate) mod redial;
pub(crate) mod round_trip;
pub mod summary;
pub(crate) mod suspicion;
pub(crate) mod wire;

pub use wire::forge;
