//! Holds the passwords for key stores and trust stores.

use crate::error::Error;
use std::path::PathBuf;
use std::{fmt, fs};

/// The passwords for files that may be PKCS #12 stores. A file must be in PEM format if it has no
/// password or if the `pkcs12` feature is disabled.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Passwords {
    /// The password for the key store, which contains both the certificate and the private key.
    pub own: Option<Password>,
    /// The password for the trust store.
    pub authorities: Option<Password>,
}

/// The password for a key store or trust store.
#[derive(Clone, PartialEq, Eq)]
pub enum Password {
    /// The password itself, which may be empty.
    Text(String),
    /// A file containing the password. It is reloaded along with the store.
    File(PathBuf),
}

impl Password {
    pub(crate) fn read(&self) -> Result<String, Error> {
        match self {
            Self::Text(text) => Ok(text.clone()),
            Self::File(path) => {
                let bytes =
                    fs::read(path).map_err(|why| Error::Read { path: path.clone(), why })?;
                let text =
                    base::codec::text::decode(&bytes).map_err(|why| Error::content(path, why))?;
                Ok(text.trim_end_matches(['\r', '\n']).to_owned())
            }
        }
    }
}

/// Omits the password.
impl fmt::Debug for Password {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Password").finish_non_exhaustive()
    }
}
