//! Reads certificates, keys and certificate revocation lists (CRLs) from files.

use crate::certificate::revocations::RevocationLists;
use crate::config::password::{Password, Passwords};
#[cfg(feature = "pkcs12")]
use crate::config::store::Store;
use crate::error::Error;
use rustls::pki_types::pem::PemObject;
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
    /// The passwords of those that are stores.
    pub passwords: Passwords,
}

/// A certificate and its key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyPair {
    /// The certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

/// The contents of the files. They are compared to detect changes, because modification times are unreliable when a
/// whole directory is swapped. Never print this: it contains a private key.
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

/// The files that are reloaded together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FilePart {
    Own,
    Revocations,
    Authorities,
}

impl FilePart {
    /// In the order of reloading.
    pub(crate) const ALL: [Self; 3] = [Self::Own, Self::Revocations, Self::Authorities];

    /// Its name in logs and metrics.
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

    /// `contents`, with one part read again.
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

    /// The certificate chain and key that this side presents.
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
                "it holds no private key in PEM; convert DER with `openssl pkey -inform DER`, and PKCS #12 with \
                 `openssl pkcs12 -nocerts -nodes`"
            }
        };
        let labelled =
            PrivateKeyDer::from_pem_slice(key).map_err(|_| Error::content(&files.key, why))?;
        // As in Go, the content decides between PKCS #1, SEC 1 and PKCS #8: scripts often write the wrong label.
        let key = PrivateKeyDer::try_from(labelled.secret_der().to_vec()).unwrap_or(labelled);
        Ok(Some(OwnKey { files, chain, key }))
    }

    /// The trusted certificates, if a file names them.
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
            let why = "a certificate in it is malformed; `openssl storeutl -text FILE` shows which";
            return Err(Error::content(path, why));
        }
        Ok(Some(all))
    }

    /// The entries of all revocation lists.
    pub(crate) fn revoked(&self, contents: &FileContents) -> Result<RevocationLists, Error> {
        let (Some(path), Some(text)) = (&self.revoked, &contents.revoked) else {
            return Ok(RevocationLists::default());
        };
        RevocationLists::read(text).map_err(|why| Error::content(path, why))
    }
}

/// All certificates in a file.
fn certificates(path: &Path, text: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    match CertificateDer::pem_slice_iter(text).collect::<Result<Vec<_>, _>>() {
        Ok(all) if !all.is_empty() => Ok(all),
        _ => Err(Error::content(
            path,
            "it holds no certificate in PEM; convert it with `openssl x509 -in FILE`, or PKCS #12 with \
             `openssl pkcs12 -nokeys`",
        )),
    }
}

fn read(path: &Path) -> Result<Vec<u8>, Error> {
    let bytes = fs::read(path).map_err(|why| Error::Read { path: path.into(), why })?;
    // A byte order mark, as Windows writes it, would hide the first block of the file.
    Ok(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).to_vec())
}
