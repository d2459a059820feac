//! FIXME: what belongs here, and what it may use.

pub mod backup;
pub mod clock;
pub mod evidence;
#[cfg(test)]
pub(crate) mod fixtures;
pub mod lease;
pub mod linear;
pub mod model;
pub mod retries;
pub mod rejections;
pub mod replay;
pub mod watch;

