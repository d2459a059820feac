//! Wraps the operating system: processes, signals, key files and the terminal. Uses only `failure`.

pub(crate) mod key_file;
pub(crate) mod password;
pub(crate) mod process;
pub(crate) mod signals;
