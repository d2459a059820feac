//! Decrypts Java key stores and trust stores in memory.

use crate::error::Error;
use p12_keystore::error::Error as StoreError;
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12Archive, Pkcs12ImportPolicy, PrivateKeyChain};
use rustls::pki_types::CertificateDer;
use std::path::Path;

/// The contents of a store, with its password.
pub(crate) struct Store<'a> {
    path: &'a Path,
    bytes: &'a [u8],
    password: &'a str,
}

impl<'a> Store<'a> {
    /// Wraps the contents of a store, or returns `None` if the file is PEM or has no password. The
    /// format is detected from the contents, because `keytool` writes PKCS #12 even to files named
    /// `.jks`.
    pub(crate) fn of(path: &'a Path, bytes: &'a [u8], password: Option<&'a str>) -> Option<Self> {
        if bytes.is_empty() || String::from_utf8_lossy(bytes).contains("-----BEGIN ") {
            return None;
        }
        Some(Self { path, bytes, password: password? })
    }

    /// Returns the store's private key and its certificate chain. Fails unless there is exactly one
    /// key.
    pub(crate) fn key(&self) -> Result<PrivateKeyChain, Error> {
        let store = KeyStore::from_pkcs12(self.bytes, self.password, Pkcs12ImportPolicy::Strict)
            .map_err(|why| self.explain(&why))?;
        let mut keys = Vec::new();
        for (_, entry) in store.entries() {
            if let KeyStoreEntry::PrivateKeyChain(key) = entry {
                keys.push(key);
            }
        }
        let why = match keys[..] {
            [only] => return Ok(only.clone()),
            [] => "the store contains no private key with a certificate; specify a key store \
                 instead of a trust store"
                .into(),
            _ => format!(
                "the store contains more than one private key; extract one with `{} -srcalias NAME`",
                self.conversion()
            ),
        };
        Err(Error::content(self.path, why))
    }

    /// Returns the certificates that are marked as trusted. OpenSSL does not mark certificates, so
    /// if the store has no marks and no keys, all of its certificates are trusted.
    pub(crate) fn trusted(&self) -> Result<Vec<CertificateDer<'static>>, Error> {
        let mut store = Pkcs12Archive::from_pkcs12(self.bytes, self.password)
            .map_err(|why| self.explain(&why))?;
        if !store.keys.is_empty() || store.certs.iter().any(|it| it.trusted) {
            store.certs.retain(|it| it.trusted);
        }
        if store.certs.is_empty() {
            let why = "the store contains no trusted certificates; add the CA with `keytool \
                 -importcert`";
            return Err(Error::content(self.path, why));
        }
        Ok(store.certs.iter().map(|it| it.cert.as_der().to_vec().into()).collect())
    }

    fn explain(&self, why: &StoreError) -> Error {
        let problem = match self.bytes {
            _ if matches!(why, StoreError::MacError(_)) => {
                let why = "the store password is wrong or missing; check its password or passwordPath \
                     setting";
                return Error::content(self.path, why);
            }
            [0xfe, 0xed, 0xfe, 0xed, ..] => "the JKS format is not supported".into(),
            [0xce, 0xce, 0xce, 0xce, ..] => "the JCEKS format is not supported".into(),
            _ => format!("the file is neither PEM nor a readable PKCS #12 store ({why})"),
        };
        let conversion = self.conversion();
        Error::content(self.path, format!("{problem}; convert it with `{conversion}`"))
    }

    fn conversion(&self) -> String {
        let path = self.path.display();
        format!(
            "keytool -importkeystore -srckeystore {path} -destkeystore new.p12 -deststoretype PKCS12"
        )
    }
}
