//! Provides the real cipher for encryption at rest, and reads an operator's master keys from a file or a command.
//!
//! What is encrypted, and how, is decided by `base::cipher` and `journal`.

mod aes;
mod source;

pub use base::cipher::{KeyId, MasterKeys};
pub use source::{KeyError, KeySource, generate, to_line};
