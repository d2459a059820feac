//! The checks that build or run something. It may use `tidy` and `test_binaries`.

pub(crate) mod docs;
pub(crate) mod interop;
pub(crate) mod protocols;
pub(crate) mod traces;
pub(crate) mod upgrade;
pub(crate) mod verify;
