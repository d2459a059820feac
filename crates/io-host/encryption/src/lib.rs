//! Provides the production cipher for encryption at rest, and loads master keys from a file or a
//! command.
//!
//! `base::cipher` and `journal` determine what is encrypted and how.

mod aes;
mod source;

pub use base::cipher::{KeyId, MasterKeys};
pub use source::{KeyError, KeySource, generate, to_line};
