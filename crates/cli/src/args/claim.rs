//! Defines the arguments of `lock` and `elect`, as in etcdctl.

use clap::Args;
use std::ffi::OsString;

/// `lock`.
#[derive(Args, Debug)]
pub(crate) struct LockArgs {
    /// The lock
    pub(crate) name: Option<OsString>,
    /// The command to run under it, with its own words
    #[arg(trailing_var_arg = true)]
    pub(crate) command: Vec<OsString>,
    /// After so many seconds without a word from here somebody else gets the lock
    #[arg(long, value_name = "SECONDS", default_value_t = 10)]
    pub(crate) ttl: i64,
}

/// `elect`.
#[derive(Args, Debug)]
pub(crate) struct ElectArgs {
    /// The election, and what the leader says of itself
    #[arg(value_name = "NAME [PROPOSAL]")]
    pub(crate) words: Vec<OsString>,
    /// See who leads
    #[arg(short, long)]
    pub(crate) listen: bool,
}
