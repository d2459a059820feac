//! Runs the commands that need no running cluster: `certs`, `ring` and `recover quorum`. Uses `help`, `os` and `print`.

pub(crate) mod certs;
pub(crate) mod defrag;
pub(crate) mod recover;
pub(crate) mod ring;
