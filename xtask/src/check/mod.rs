//! Checks that build or run code. This module may use `tidy` and `test_binaries`.

pub(crate) mod book;
pub(crate) mod docs;
pub(crate) mod fuzz;
pub(crate) mod interop;
pub(crate) mod platforms;
pub(crate) mod playground;
pub(crate) mod tiers;
mod traces;
pub(crate) mod upgrade;
pub(crate) mod verify;
