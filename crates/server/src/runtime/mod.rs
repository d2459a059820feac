//! FIXME: what belongs here, and what it may use.

pub(crate) mod driver;
pub(crate) mod log_thread;
pub(crate) mod server;
pub(crate) mod work_thread;

