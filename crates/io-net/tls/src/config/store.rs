//! Decrypts Java's key stores and trust stores, in memory.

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
    /// `None` for PEM. The content decides, because `keytool` writes PKCS #12 also into a file that is named `.jks`.
    pub(crate) fn of(path: &'a Path, bytes: &'a [u8], password: Option<&'a str>) -> Option<Self> {
        if bytes.is_empty() || String::from_utf8_lossy(bytes).contains("-----BEGIN ") {
            return None;
        }
        Some(Self { path, bytes, password: password? })
    }

    /// The only private key, with its certificates.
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
            [] => "it holds no private key with a certificate; name a key store, not a trust store"
                .into(),
            _ => format!(
                "it holds several private keys; replace it with the result of `{} -srcalias NAME`",
                self.conversion()
            ),
        };
        Err(Error::content(self.path, why))
    }

    /// The certificates that are marked as trusted. OpenSSL marks none, so a store without marks and keys trusts all.
    pub(crate) fn trusted(&self) -> Result<Vec<CertificateDer<'static>>, Error> {
        let mut store = Pkcs12Archive::from_pkcs12(self.bytes, self.password)
            .map_err(|why| self.explain(&why))?;
        if !store.keys.is_empty() || store.certs.iter().any(|it| it.trusted) {
            store.certs.retain(|it| it.trusted);
        }
        if store.certs.is_empty() {
            let why = "it holds no trusted certificate; add the CA with `keytool -importcert`";
            return Err(Error::content(self.path, why));
        }
        Ok(store.certs.iter().map(|it| it.cert.as_der().to_vec().into()).collect())
    }

    fn explain(&self, why: &StoreError) -> Error {
        let problem = match self.bytes {
            _ if matches!(why, StoreError::MacError(_)) => {
                let why =
                    "its password is wrong or missing; check the store's password or passwordPath";
                return Error::content(self.path, why);
            }
            [0xfe, 0xed, 0xfe, 0xed, ..] => "the format JKS is not supported".into(),
            [0xce, 0xce, 0xce, 0xce, ..] => "the format JCEKS is not supported".into(),
            _ => format!("it is not PEM, and cannot be read as PKCS #12 ({why})"),
        };
        let conversion = self.conversion();
        Error::content(
            self.path,
            format!("{problem}; replace it with the result of `{conversion}`"),
        )
    }

    fn conversion(&self) -> String {
        let path = self.path.display();
        format!(
            "keytool -importkeystore -srckeystore {path} -destkeystore new.p12 -deststoretype PKCS12"
        )
    }
}
