//! Holds the passwords of key stores and trust stores.

use crate::error::Error;
use std::path::PathBuf;
use std::{fmt, fs};

/// The passwords of the files that may be PKCS #12 stores. Without a password or the feature `pkcs12`, a file must be PEM.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Passwords {
    /// That of the certificate's file, which then holds the key too.
    pub own: Option<Password>,
    /// That of the trusted certificates.
    pub authorities: Option<Password>,
}

/// The password of a store.
#[derive(Clone, PartialEq, Eq)]
pub enum Password {
    /// The password itself, which may be empty.
    Text(String),
    /// A file that holds it, and is reloaded with the store.
    File(PathBuf),
}

impl Password {
    pub(crate) fn read(&self) -> Result<String, Error> {
        match self {
            Self::Text(text) => Ok(text.clone()),
            Self::File(path) => match fs::read_to_string(path) {
                Ok(text) => Ok(text.strip_suffix('\n').unwrap_or(&text).to_owned()),
                Err(why) => Err(Error::Read { path: path.clone(), why }),
            },
        }
    }
}

/// Omits the password.
impl fmt::Debug for Password {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Password").finish_non_exhaustive()
    }
}
