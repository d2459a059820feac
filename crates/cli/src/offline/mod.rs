//! Implements the commands that do not need a running cluster: `certs`, `sim ring` and
//! `recover quorum`. Uses `help`, `os` and `print`.

pub(crate) mod certs;
pub(crate) mod defrag;
pub(crate) mod recover;
pub(crate) mod ring;
