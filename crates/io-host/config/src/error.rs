//! Why a secret that the configuration names cannot be used.

use node::lane::boot::BootError;
use std::io;
use std::path::PathBuf;

/// Why a key or a password cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    /// The master keys cannot be read. Nothing was changed.
    #[error("{0}")]
    Key(encryption::KeyError),
    /// The password of the first user cannot be read. Nothing was changed.
    #[error("the password of root, {}: {why}", path.display())]
    RootPassword {
        /// Its file.
        path: PathBuf,
        /// The cause.
        why: io::Error,
    },
    /// The master keys do not open the data directory. Nothing was changed.
    #[error("cannot start: {0}")]
    WrongKey(BootError),
}
