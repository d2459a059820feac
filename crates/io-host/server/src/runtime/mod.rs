//! Starts and stops a server, and runs its threads: lane, log and background jobs. May use every
//! other folder.

pub(crate) mod check;
mod driver;
pub(crate) mod life;
mod log_thread;
pub(crate) mod server;
mod server_file;
pub(crate) mod start_driver;
mod takeover;
mod timing;
mod work_thread;
