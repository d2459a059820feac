//! Verifies server and client certificates.
//!
//! rustls and webpki verify certificate chains and handshake signatures. [`Verifier`] adds
//! revocation checks. Like Go, it also accepts a certificate that is itself in the trusted CA file.
//! This is needed because `openssl req -x509` creates CA certificates, which webpki never accepts
//! as end-entity certificates.

use crate::certificate::algorithms;
use crate::certificate::chains::{Roots, Side, check_trusted};
use crate::certificate::flaws::{Flaw, check_size, refine};
use crate::certificate::revocations::RevocationLists;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::slice;
use std::sync::Arc;
use x509_parser::prelude::{FromDer, X509Certificate};

/// The trusted CAs and revocation lists used to verify the remote side's certificate.
#[derive(Debug)]
pub(crate) struct Trust {
    /// The trusted certificates.
    pub(crate) authorities: Vec<CertificateDer<'static>>,
    pub(crate) roots: Roots,
    /// The most recent CRLs that were loaded successfully.
    pub(crate) revocations: RevocationLists,
    /// The trusted certificates that are revoked, or are signed by another revoked trusted
    /// certificate. They are tracked separately because webpki treats every trusted certificate as
    /// a root, so the remote side can omit them from its chain.
    revoked_authorities: Vec<CertificateDer<'static>>,
    /// True if the current CRL file cannot be loaded, in which case any certificate might be
    /// revoked.
    pub(crate) is_list_unusable: bool,
}

impl Trust {
    pub(crate) fn new(
        authorities: Vec<CertificateDer<'static>>,
        revocations: RevocationLists,
        is_list_unusable: bool,
    ) -> Self {
        let mut valid = authorities.clone();
        let roots = Roots::new(&authorities);
        let mut trust = Self {
            authorities,
            roots,
            revocations,
            revoked_authorities: Vec::new(),
            is_list_unusable,
        };
        while let Some(at) = valid.iter().position(|it| trust.is_revoked(it)) {
            trust.revoked_authorities.push(valid.swap_remove(at));
        }
        trust
    }

    /// Returns true if the certificate is listed in a CRL, or is signed by a trusted CA that has
    /// been revoked.
    pub(crate) fn is_revoked(&self, certificate: &CertificateDer<'_>) -> bool {
        self.revocations.contains(certificate)
            || self.revoked_authorities.iter().any(|issuer| is_signed_by(certificate, issuer))
    }

    /// Checks that the certificate is trusted for `side`, either directly or through a chain.
    fn check_chain(
        &self,
        side: Side,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        check_size(own, others)?;
        let outcome = match self.has(own) {
            true => check_trusted(own, now, side),
            false => self.roots.verify(side, own, others, now),
        };
        let presented = || [slice::from_ref(own), others].concat();
        outcome.map_err(|why| refine(why.into(), &presented(), &self.authorities))
    }

    /// Returns true if a trusted CA issued this chain for client authentication. Revocation is not
    /// checked.
    pub(crate) fn has_issued(&self, chain: &[CertificateDer<'_>]) -> bool {
        let Some((own, others)) = chain.split_first() else { return false };
        self.has(own) || self.roots.has_signed(own, others)
    }

    /// Checks that neither the certificate nor any of its intermediates has been revoked.
    fn check_revocation(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
    ) -> Result<(), CertificateError> {
        if others.iter().chain([own]).any(|it| self.is_revoked(it)) {
            return Err(CertificateError::Revoked);
        }
        // No other failure sends the same TLS alert, so the remote side can identify the cause.
        if self.is_list_unusable {
            return Err(CertificateError::ApplicationVerificationFailure);
        }
        Ok(())
    }

    fn has(&self, certificate: &CertificateDer<'_>) -> bool {
        self.authorities.iter().any(|trusted| trusted[..] == certificate[..])
    }
}

/// Returns true if `issuer` signed `certificate`. Comparing names is not enough, because a
/// replacement for a revoked CA may have the same name.
fn is_signed_by(certificate: &CertificateDer<'_>, issuer: &CertificateDer<'_>) -> bool {
    let [Ok((_, signed)), Ok((_, issuer))] =
        [certificate.as_ref(), issuer.as_ref()].map(X509Certificate::from_der)
    else {
        return false;
    };
    let key = &issuer.public_key().subject_public_key.data;
    let signature = &signed.signature_value.data;
    signed.issuer().as_raw() == issuer.subject().as_raw()
        && algorithms()
            .all
            .iter()
            .any(|it| it.verify_signature(key, signed.tbs_certificate.as_ref(), signature).is_ok())
}

/// A rustls certificate verifier that applies the rules in this module.
#[derive(Debug)]
pub(crate) struct Verifier {
    pub(crate) trust: Arc<Trust>,
    /// A name that is accepted in any server's certificate, regardless of the dialed host.
    pub(crate) server_alias: Option<String>,
    /// Whether server certificates are required to have `server_alias`.
    pub(crate) requires_alias: bool,
}

/// Generates the [`Verifier`] methods that check that the remote side holds the private key for its
/// certificate.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(message, certificate, signature, &algorithms())
                .map_err(|why| refine(why, slice::from_ref(certificate), &[]))
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, certificate, signature, &algorithms())
                .map_err(|why| refine(why, slice::from_ref(certificate), &[]))
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            algorithms().supported_schemes()
        }
    };
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust.check_chain(Side::Server, own, others, now)?;
        match &self.server_alias {
            Some(alias) if super::covers(own, alias) => {}
            Some(alias) if self.requires_alias => return Err(Flaw::NoAlias(alias.clone()).into()),
            _ => rustls::client::verify_server_name(&ParsedCertificate::try_from(own)?, name)?,
        }
        self.trust.check_revocation(own, others)?;
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trust.roots.subjects
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.check_chain(Side::Client, own, others, now)?;
        self.trust.check_revocation(own, others)?;
        Ok(ClientCertVerified::assertion())
    }

    verify_signatures!();
}

/// A verifier that accepts any server certificate, for clients that have disabled verification.
///
/// It does not check the handshake signature either. That check would not stop an attacker, who can
/// present a certificate for their own key, and it would make rustls reject X.509 version 1,
/// unknown critical extensions and short keys.
#[derive(Debug)]
pub(crate) struct Unverified;

impl ServerCertVerifier for Unverified {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}
