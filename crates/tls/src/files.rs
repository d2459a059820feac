//! Reads certificates, keys and certificate revocation lists (CRLs) from files.

use crate::error::Error;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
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
    pub(crate) authorities: Option<Vec<u8>>,
    revoked: Option<Vec<u8>>,
}

/// The files that are reloaded together.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FilePart {
    Own,
    /// The CAs and the revocation lists. A CA without its list would accept revoked certificates.
    Trust,
}

impl FilePart {
    pub(crate) const ALL: [Self; 2] = [Self::Own, Self::Trust];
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
        match part {
            FilePart::Own => contents.own = self.own.as_ref().map(pair).transpose()?,
            FilePart::Trust => {
                contents.authorities = optional(&self.authorities)?;
                contents.revoked = optional(&self.revoked)?;
            }
        }
        Ok(contents)
    }

    /// The certificate chain and key that this side presents.
    pub(crate) fn own(
        &self,
        contents: &FileContents,
    ) -> Result<Option<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)>, Error> {
        let (Some(files), Some((chain, key))) = (&self.own, &contents.own) else {
            return Ok(None);
        };
        let chain = certificates(&files.certificate, chain)?;
        let key = PrivateKeyDer::from_pem_slice(key)
            .map_err(|_| Error::content(&files.key, "it holds no private key in PEM"))?;
        Ok(Some((chain, key)))
    }

    /// The authorities that are trusted.
    pub(crate) fn authorities(
        &self,
        contents: &FileContents,
    ) -> Result<Option<RootCertStore>, Error> {
        let (Some(path), Some(text)) = (&self.authorities, &contents.authorities) else {
            return Ok(None);
        };
        let mut store = RootCertStore::empty();
        for certificate in certificates(path, text)? {
            store.add(certificate).map_err(|why| Error::content(path, why))?;
        }
        Ok(Some(store))
    }

    /// The lists of revoked certificates, in PEM or DER.
    pub(crate) fn revoked(
        &self,
        contents: &FileContents,
    ) -> Result<Vec<CertificateRevocationListDer<'static>>, Error> {
        let (Some(path), Some(text)) = (&self.revoked, &contents.revoked) else {
            return Ok(Vec::new());
        };
        // DER begins with the tag of an ASN.1 SEQUENCE.
        if text.first() == Some(&0x30) {
            return Ok(vec![text.clone().into()]);
        }
        let lists =
            CertificateRevocationListDer::pem_slice_iter(text).collect::<Result<Vec<_>, _>>();
        match lists {
            Ok(lists) if !lists.is_empty() => Ok(lists),
            _ => Err(Error::content(path, "it holds no list of revoked certificates")),
        }
    }
}

/// All certificates in a file.
pub(crate) fn certificates(
    path: &Path,
    text: &[u8],
) -> Result<Vec<CertificateDer<'static>>, Error> {
    match CertificateDer::pem_slice_iter(text).collect::<Result<Vec<_>, _>>() {
        Ok(all) if !all.is_empty() => Ok(all),
        _ => Err(Error::content(path, "it holds no certificate in PEM")),
    }
}

pub(crate) fn read(path: &Path) -> Result<Vec<u8>, Error> {
    fs::read(path).map_err(|why| Error::Read { path: path.into(), why })
}
