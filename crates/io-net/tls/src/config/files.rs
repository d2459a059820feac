//! Reads certificates, keys and certificate revocation lists (CRLs) from files.

use crate::certificate::blocks;
use crate::certificate::revocations::RevocationLists;
use crate::config::password::{Password, Passwords};
#[cfg(feature = "pkcs12")]
use crate::config::store::Store;
use crate::error::Error;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::fs;
use std::path::{Path, PathBuf};

/// The paths of the TLS files.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Files {
    /// The certificate and key that this side presents.
    pub own: Option<KeyPair>,
    /// The trusted CA certificates.
    pub authorities: Option<PathBuf>,
    /// The certificate revocation lists.
    pub revoked: Option<PathBuf>,
    /// The passwords for any files that are PKCS #12 stores.
    pub passwords: Passwords,
}

/// The paths of a certificate and its private key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyPair {
    /// The certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// The private key.
    pub key: PathBuf,
}

/// The raw contents of the TLS files. Changes are detected by comparing contents, because
/// modification times are unreliable when a whole directory is swapped. Never print this value,
/// since it contains a private key.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct FileContents {
    own: Option<(Vec<u8>, Vec<u8>)>,
    own_password: Option<String>,
    authorities: Option<Vec<u8>>,
    authorities_password: Option<String>,
    revoked: Option<Vec<u8>>,
}

/// A [`KeyPair`] with its parsed contents.
pub(crate) struct OwnKey<'a> {
    pub(crate) files: &'a KeyPair,
    pub(crate) chain: Vec<CertificateDer<'static>>,
    pub(crate) key: PrivateKeyDer<'static>,
}

/// A group of files that are reloaded together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FilePart {
    Own,
    Revocations,
    Authorities,
}

impl FilePart {
    /// All parts, in the order in which they are reloaded.
    pub(crate) const ALL: [Self; 3] = [Self::Own, Self::Revocations, Self::Authorities];

    /// Returns the name used in logs and metrics.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Own => "certificate",
            Self::Revocations => "crl",
            Self::Authorities => "ca",
        }
    }
}

impl Files {
    pub(crate) fn read(&self) -> Result<FileContents, Error> {
        let read = |contents, part| self.read_part(part, contents);
        FilePart::ALL.into_iter().try_fold(FileContents::default(), read)
    }

    /// Re-reads one part from disk, and returns `contents` with that part updated.
    pub(crate) fn read_part(
        &self,
        part: FilePart,
        mut contents: FileContents,
    ) -> Result<FileContents, Error> {
        let optional = |path: &Option<PathBuf>| path.as_deref().map(read).transpose();
        let pair = |own: &KeyPair| Ok((read(&own.certificate)?, read(&own.key)?));
        let password = |it: &Option<Password>| it.as_ref().map(Password::read).transpose();
        match part {
            FilePart::Own => {
                contents.own = self.own.as_ref().map(pair).transpose()?;
                contents.own_password = password(&self.passwords.own)?;
            }
            FilePart::Revocations => contents.revoked = optional(&self.revoked)?,
            FilePart::Authorities => {
                contents.authorities = optional(&self.authorities)?;
                contents.authorities_password = password(&self.passwords.authorities)?;
            }
        }
        Ok(contents)
    }

    /// Parses the certificate chain and private key that this side presents.
    pub(crate) fn own(&self, contents: &FileContents) -> Result<Option<OwnKey<'_>>, Error> {
        let (Some(files), Some((chain, key))) = (&self.own, &contents.own) else {
            return Ok(None);
        };
        #[cfg(feature = "pkcs12")]
        if let Some(store) = Store::of(&files.certificate, chain, contents.own_password.as_deref())
        {
            let entry = store.key()?;
            let chain = entry.certs().iter().map(|it| it.as_der().to_vec().into()).collect();
            let key = PrivateKeyDer::Pkcs8(entry.key().as_der().to_vec().into());
            return Ok(Some(OwnKey { files, chain, key }));
        }
        let chain = certificates(&files.certificate, chain)?;
        let why = match String::from_utf8_lossy(key).contains("ENCRYPTED") {
            true => "the key is encrypted; decrypt it with `openssl pkey -in FILE -out NEW`",
            false => {
                "the file does not contain a PEM private key; convert a DER key with `openssl \
                 pkey -inform DER`, or a PKCS #12 store with `openssl pkcs12 -nocerts -nodes`"
            }
        };
        let blocks = blocks::read(key).map_err(|why| Error::content(&files.key, why))?;
        // As in Go, detect PKCS #1, SEC 1 or PKCS #8 from the contents, because scripts often write
        // the wrong PEM label.
        let block = blocks.into_iter().find(|it| it.label.ends_with("PRIVATE KEY"));
        let key = block.and_then(|it| PrivateKeyDer::try_from(it.der).ok());
        let key = key.ok_or_else(|| Error::content(&files.key, why))?;
        Ok(Some(OwnKey { files, chain, key }))
    }

    /// Parses the trusted CA certificates. Returns `None` if no CA file is configured.
    pub(crate) fn authorities(
        &self,
        contents: &FileContents,
    ) -> Result<Option<Vec<CertificateDer<'static>>>, Error> {
        let (Some(path), Some(text)) = (&self.authorities, &contents.authorities) else {
            return Ok(None);
        };
        #[cfg(not(feature = "pkcs12"))]
        let all = certificates(path, text)?;
        #[cfg(feature = "pkcs12")]
        let all = match Store::of(path, text, contents.authorities_password.as_deref()) {
            Some(store) => store.trusted()?,
            None => certificates(path, text)?,
        };
        if all.iter().any(|it| webpki::anchor_from_trusted_cert(it).is_err()) {
            let why = "the file contains a malformed certificate; run `openssl storeutl -text FILE` \
                 to find it";
            return Err(Error::content(path, why));
        }
        Ok(Some(all))
    }

    /// Parses the revocation lists.
    pub(crate) fn revoked(&self, contents: &FileContents) -> Result<RevocationLists, Error> {
        let (Some(path), Some(text)) = (&self.revoked, &contents.revoked) else {
            return Ok(RevocationLists::default());
        };
        RevocationLists::read(text).map_err(|why| Error::content(path, why))
    }
}

/// Parses all certificates in a PEM file.
fn certificates(path: &Path, text: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    match blocks::certificates(text).map_err(|why| Error::content(path, why))? {
        all if !all.is_empty() => Ok(all),
        _ => Err(Error::content(
            path,
            "the file does not contain a PEM certificate; convert it with `openssl x509 -in \
             FILE`, or with `openssl pkcs12 -nokeys` if it is a PKCS #12 store",
        )),
    }
}

fn read(path: &Path) -> Result<Vec<u8>, Error> {
    fs::read(path).map_err(|why| Error::Read { path: path.into(), why })
}
