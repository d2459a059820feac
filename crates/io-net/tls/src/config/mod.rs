//! Builds rustls configurations from files and flags. May use `certificate` and `error`.

pub(crate) mod files;
pub(crate) mod options;
pub(crate) mod password;
pub(crate) mod rules;
#[cfg(feature = "pkcs12")]
pub(crate) mod store;
