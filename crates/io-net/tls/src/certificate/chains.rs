//! Has the library verify a chain, with Go's rules for extended key usages and for trusted CAs.
//!
//! The verifiers of rustls do not know `anyExtendedKeyUsage` and ignore the usages, dates and constraints of a trusted CA. They call the same
//! function of webpki as this file, but offer none of its hooks.

use crate::certificate::{Certificate, algorithms};
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use rustls::{CertificateError, DistinguishedName, OtherError, RootCertStore};
use std::sync::Arc;
use std::time::Duration;
use webpki::{
    EndEntityCert, Error, ExtendedKeyUsageValidator, KeyPurposeIdIter, KeyUsage,
    RequiredEkuNotFoundContext, VerifiedPath,
};
use x509_parser::prelude::{FromDer, X509Certificate, X509Version};

/// The object identifier of `anyExtendedKeyUsage` (RFC 5280, 4.2.1.12).
const ANY_USAGE: &[usize] = &[2, 5, 29, 37, 0];

/// The side of a connection for which a certificate is presented.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Side {
    Server,
    Client,
}

impl Side {
    pub(crate) const fn is_permitted_by(self, certificate: &Certificate) -> bool {
        match self {
            Self::Server => certificate.is_for_servers,
            Self::Client => certificate.is_for_clients,
        }
    }

    const fn usage(self) -> KeyUsage {
        match self {
            Self::Server => KeyUsage::server_auth(),
            Self::Client => KeyUsage::client_auth(),
        }
    }

    const fn wrong_usage(self) -> Error {
        let context = RequiredEkuNotFoundContext { required: self.usage(), present: Vec::new() };
        Error::RequiredEkuNotFoundContext(context)
    }
}

impl ExtendedKeyUsageValidator for Side {
    /// The library refuses an empty extension, so no usages mean that there is none.
    fn validate(&self, usages: KeyPurposeIdIter<'_, '_>) -> Result<(), Error> {
        let usages = usages.map(|usage| Ok(usage?.to_decoded_oid()));
        let usages: Vec<Vec<usize>> = usages.collect::<Result<_, Error>>()?;
        let wanted: Vec<usize> = self.usage().oid_values().collect();
        let permits = |usage: &Vec<usize>| *usage == wanted || usage == ANY_USAGE;
        if usages.is_empty() || usages.iter().any(permits) {
            Ok(())
        } else {
            Err(self.wrong_usage())
        }
    }
}

/// The trusted certificates, in the library's form.
#[derive(Debug)]
pub(crate) struct Roots {
    anchors: Vec<TrustAnchor<'static>>,
    /// What each anchor was made from.
    certificates: Vec<CertificateDer<'static>>,
    /// Their names, which a server sends to clients.
    pub(crate) subjects: Vec<DistinguishedName>,
}

impl Roots {
    /// Leaves out malformed certificates, which a system's store may have.
    pub(crate) fn new(trusted: &[CertificateDer<'static>]) -> Self {
        let mut store = RootCertStore::empty();
        let mut certificates = trusted.to_vec();
        certificates.retain(|it| store.add(it.clone()).is_ok());
        Self { subjects: store.subjects(), anchors: store.roots, certificates }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.anchors.is_empty()
    }

    /// Whether a chain for a client leads to a root, even to one that may not sign it any more. A search that
    /// exceeds the library's limits counts too: the caller chooses the chain, and `false` admits it as a peer.
    pub(crate) fn has_signed(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
    ) -> bool {
        let Ok(own) = EndEntityCert::try_from(own) else { return false };
        let all = algorithms().all;
        let now = UnixTime::now();
        let path = own.verify_for_usage(all, &self.anchors, others, now, Side::Client, None, None);
        matches!(
            path,
            Ok(_)
                | Err(Error::MaximumSignatureChecksExceeded
                    | Error::MaximumPathBuildCallsExceeded
                    | Error::MaximumNameConstraintComparisonsExceeded)
        )
    }

    /// Checks that a chain leads from `own` over `others` to a root, and that all of it is valid for this side.
    pub(crate) fn verify(
        &self,
        side: Side,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let check_path = |path: &VerifiedPath<'_>| {
            path.intermediate_certificates().try_for_each(|it| check_key_usage(&it.der()))?;
            let roots = self.anchors.iter().zip(&self.certificates);
            let used = roots.filter(|(anchor, _)| *anchor == path.anchor());
            let intermediates = path.intermediate_certificates().count();
            // A CA that was renewed with its key has several certificates.
            let verdicts = used.map(|(_, der)| check_authority(der, side, intermediates, now));
            verdicts.reduce(Result::or).unwrap_or(Err(Error::UnknownIssuer))
        };
        let own = EndEntityCert::try_from(own).map_err(convert)?;
        let all = algorithms().all;
        let path =
            own.verify_for_usage(all, &self.anchors, others, now, side, None, Some(&check_path));
        path.map(drop).map_err(convert)
    }
}

/// Checks that a trusted certificate may sign a chain with so many intermediate CAs (RFC 5280, 4.2.1.3 and 4.2.1.9). The library
/// takes only its name and its key, so the holder of a trusted client certificate could sign one for any other user.
fn check_authority(
    der: &[u8],
    side: Side,
    intermediates: usize,
    time: UnixTime,
) -> Result<(), Error> {
    let (_, parsed) = X509Certificate::from_der(der).map_err(|_| Error::BadDer)?;
    let read = Certificate::read(der).ok_or(Error::BadDer)?;
    let constraints = parsed.basic_constraints().map_err(|_| Error::BadDer)?;
    check_key_usage(der)?;
    // Version 1 has no extensions.
    let is_old_root = parsed.version() == X509Version::V1 && parsed.subject() == parsed.issuer();
    let intermediates_max = constraints.and_then(|it| it.value.path_len_constraint);
    if !read.is_authority && !is_old_root {
        return Err(Error::EndEntityUsedAsCa);
    }
    if intermediates_max.is_some_and(|most| intermediates > most as usize) {
        return Err(Error::PathLenConstraintViolated);
    }
    check_validity(&read, side, time)
}

/// Checks that the key of a CA may sign certificates (RFC 5280, 6.1.4 (n)). The library ignores key usages.
fn check_key_usage(der: &[u8]) -> Result<(), Error> {
    let (_, parsed) = X509Certificate::from_der(der).map_err(|_| Error::BadDer)?;
    match parsed.key_usage().map_err(|_| Error::BadDer)? {
        Some(usage) if !usage.value.key_cert_sign() => Err(Error::EndEntityUsedAsCa),
        _ => Ok(()),
    }
}

/// Checks the dates and the usages of a certificate in the trusted file.
fn check_validity(certificate: &Certificate, side: Side, time: UnixTime) -> Result<(), Error> {
    let [not_before, not_after] = [certificate.not_before, certificate.not_after].map(|seconds| {
        UnixTime::since_unix_epoch(Duration::from_secs(seconds.try_into().unwrap_or(0)))
    });
    if time < not_before {
        Err(Error::CertNotValidYet { time, not_before })
    } else if time > not_after {
        Err(Error::CertExpired { time, not_after })
    } else if side.is_permitted_by(certificate) {
        Ok(())
    } else {
        Err(side.wrong_usage())
    }
}

/// Checks a certificate that is itself in the trusted file.
pub(crate) fn check_trusted(
    certificate: &CertificateDer<'_>,
    time: UnixTime,
    side: Side,
) -> Result<(), CertificateError> {
    let read = Certificate::read(certificate).ok_or(CertificateError::BadEncoding)?;
    check_validity(&read, side, time).map_err(convert)
}

/// The variant decides which alert the other side gets.
fn convert(error: Error) -> CertificateError {
    match error {
        Error::CertExpired { time, not_after } => {
            CertificateError::ExpiredContext { time, not_after }
        }
        Error::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        Error::UnknownIssuer => CertificateError::UnknownIssuer,
        Error::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        Error::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        other => CertificateError::Other(OtherError(Arc::new(other))),
    }
}
