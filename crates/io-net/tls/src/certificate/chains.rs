//! Verifies certificate chains with webpki, applying Go's rules for extended key usages and trusted
//! CAs.
//!
//! The built-in rustls verifiers do not support `anyExtendedKeyUsage`, and they ignore the usages,
//! validity period and constraints of a trusted CA. They call the same webpki function as this
//! module, but do not expose its hooks.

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
    /// Checks the extended key usages. webpki rejects an empty extension, so an empty list means
    /// that the extension is absent.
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

/// The trusted certificates, converted to webpki trust anchors.
#[derive(Debug)]
pub(crate) struct Roots {
    anchors: Vec<TrustAnchor<'static>>,
    /// The certificate that each anchor was created from.
    certificates: Vec<CertificateDer<'static>>,
    /// The subjects of the anchors, which a server sends to clients as a hint.
    pub(crate) subjects: Vec<DistinguishedName>,
}

impl Roots {
    /// Creates the trust anchors. Malformed certificates are skipped, because the system trust
    /// store may contain some.
    pub(crate) fn new(trusted: &[CertificateDer<'static>]) -> Self {
        let mut store = RootCertStore::empty();
        let mut certificates = trusted.to_vec();
        certificates.retain(|it| store.add(it.clone()).is_ok());
        Self { subjects: store.subjects(), anchors: store.roots, certificates }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.anchors.is_empty()
    }

    /// Returns true if a client certificate chains to one of the roots, even if that root is no
    /// longer allowed to sign it.
    ///
    /// Also returns true if path building exceeds webpki's limits. The remote side chooses the
    /// chain, and returning `false` would allow it to connect as a peer.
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

    /// Verifies that `own` chains to a root through the intermediates in `others`, and that the
    /// whole chain is valid for `side`.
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
            // A CA that was renewed with the same key has several certificates, and any of them may
            // be valid.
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

/// Checks that a trusted certificate may sign a chain with the given number of intermediate CAs
/// (RFC 5280, 4.2.1.3 and 4.2.1.9).
///
/// webpki only looks at the name and key of a trust anchor. Without this check, the holder of a
/// directly trusted client certificate could issue a certificate for any other user.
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
    // X.509 version 1 has no extensions, so a root cannot be marked as a CA.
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

/// Checks that a CA's key may sign certificates (RFC 5280, 6.1.4 (n)). webpki does not check key
/// usages.
fn check_key_usage(der: &[u8]) -> Result<(), Error> {
    let (_, parsed) = X509Certificate::from_der(der).map_err(|_| Error::BadDer)?;
    match parsed.key_usage().map_err(|_| Error::BadDer)? {
        Some(usage) if !usage.value.key_cert_sign() => Err(Error::EndEntityUsedAsCa),
        _ => Ok(()),
    }
}

/// Checks the validity period and extended key usages of a certificate in the trusted CA file.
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

/// Checks a certificate that is directly trusted, meaning that it appears in the trusted CA file
/// itself.
pub(crate) fn check_trusted(
    certificate: &CertificateDer<'_>,
    time: UnixTime,
    side: Side,
) -> Result<(), CertificateError> {
    let read = Certificate::read(certificate).ok_or(CertificateError::BadEncoding)?;
    check_validity(&read, side, time).map_err(convert)
}

/// Converts a webpki error to a rustls error. The variant determines which TLS alert is sent to the
/// remote side.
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
