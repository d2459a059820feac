//! Defines the errors from loading the secrets that the configuration refers to.

use node::lane::boot::BootError;
use std::io;
use std::path::PathBuf;

/// An error loading the master keys or the root password.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    /// The master keys could not be read. Nothing was modified.
    #[error("{0}")]
    Key(encryption::KeyError),
    /// The root password could not be read. Nothing was modified.
    #[error("cannot read the root password from {}: {why}", path.display())]
    RootPassword {
        /// The path of the password file.
        path: PathBuf,
        /// The underlying error.
        why: io::Error,
    },
    /// The master keys do not decrypt the data directory. Nothing was modified.
    #[error("cannot start: {0}")]
    WrongKey(BootError),
}
