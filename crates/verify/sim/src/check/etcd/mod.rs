//! The checkers for the etcd data model. They compare what the clients observed with a replay of
//! the log on a reference model.

pub mod backup;
pub mod clock;
pub mod evidence;
#[cfg(test)]
pub(crate) mod fixtures;
pub mod lease;
pub mod linear;
pub mod model;
pub mod rejections;
pub mod replay;
pub mod retries;
pub mod watch;
