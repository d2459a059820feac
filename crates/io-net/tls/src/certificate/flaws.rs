//! Diagnoses why a certificate was rejected when the library error is not specific enough. The
//! diagnosis does not affect whether a certificate is accepted.

use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, Error, OtherError};
use std::sync::Arc;
use x509_parser::objects::{oid_registry, oid2sn};
use x509_parser::prelude::{FromDer, GeneralName, ParsedExtension, X509Certificate};
use x509_parser::public_key::PublicKey;

/// The maximum number of intermediate certificates in a chain. An unauthenticated client can make
/// us verify a chain, so its size must be limited.
const INTERMEDIATES_MAX: usize = 4;
/// The maximum combined size of the certificates in a chain, in bytes.
const CHAIN_BYTES_MAX: usize = 32_000;
const RSA_BITS_MIN: usize = 2048;
/// The maximum length of a remotely supplied name in an error message.
const NAME_CHARS_MAX: usize = 200;

/// A problem with a certificate or one of its CAs. Each message completes a sentence that starts
/// with "the certificate".
#[derive(Debug, thiserror::Error)]
pub(crate) enum Flaw {
    #[error(
        "chain is too large, with {others} additional certificates and {bytes} bytes in total \
         (the limits are {INTERMEDIATES_MAX} and {CHAIN_BYTES_MAX}); remove the root CA and any \
         unrelated CAs from the certificate file"
    )]
    LargeChain { others: usize, bytes: usize },
    #[error(
        "chain contains a {bits}-bit RSA key in {subject}, but at least {RSA_BITS_MIN} bits are \
         required; reissue that certificate with `openssl req -newkey rsa:3072`"
    )]
    ShortKey { subject: String, bits: usize },
    #[error(
        "chain contains the unsupported critical extension {name} in {subject}; reissue that \
         certificate without marking the extension as `critical`"
    )]
    CriticalExtension { subject: String, name: String },
    #[error(
        "chain contains a name constraint for {kind} in {subject}, but only DNS name and IP \
         address constraints are supported; reissue that CA certificate without the constraint"
    )]
    NameConstraint { subject: String, kind: &'static str },
    #[error("is not valid for {0}, which is required for all servers")]
    NoAlias(String),
}

impl From<Flaw> for Error {
    fn from(flaw: Flaw) -> Self {
        CertificateError::Other(OtherError(Arc::new(flaw))).into()
    }
}

/// Replaces a generic error with a more specific [`Flaw`], if one is found in the presented
/// certificates or their issuers.
pub(crate) fn refine(
    error: Error,
    presented: &[CertificateDer<'_>],
    trusted: &[CertificateDer<'_>],
) -> Error {
    let find: fn(&X509Certificate<'_>) -> Option<Flaw> = match &error {
        Error::InvalidCertificate(CertificateError::BadSignature) => short_key,
        Error::InvalidCertificate(CertificateError::Other(other)) => match other.0.downcast_ref() {
            Some(webpki::Error::UnsupportedCriticalExtension) => critical_extension,
            Some(webpki::Error::NameConstraintViolation) => name_constraint,
            _ => return error,
        },
        _ => return error,
    };
    let chain: Vec<_> = presented.iter().filter_map(parse).collect();
    let has_issued = |it: &X509Certificate<'_>| {
        chain.iter().any(|signed| signed.issuer().as_raw() == it.subject().as_raw())
    };
    let issuers: Vec<_> = trusted.iter().filter_map(parse).filter(has_issued).collect();
    let flaw = chain.iter().find_map(find).or_else(|| issuers.iter().find_map(find));
    flaw.map_or(error, Error::from)
}

fn parse<'a>(der: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    X509Certificate::from_der(der).ok().map(|(_, parsed)| parsed)
}

/// Returns the subject for use in an error message. It is quoted and escaped, because the remote
/// side controls it.
fn subject(certificate: &X509Certificate<'_>) -> String {
    let name: String = certificate.subject().to_string().chars().take(NAME_CHARS_MAX).collect();
    format!("{:?}", name.replace(';', ","))
}

fn short_key(certificate: &X509Certificate<'_>) -> Option<Flaw> {
    let Ok(PublicKey::RSA(key)) = certificate.public_key().parsed() else { return None };
    let bits = key.key_size();
    (bits < RSA_BITS_MIN).then(|| Flaw::ShortKey { subject: subject(certificate), bits })
}

fn critical_extension(certificate: &X509Certificate<'_>) -> Option<Flaw> {
    let is_supported = |parsed: &ParsedExtension<'_>| {
        matches!(
            parsed,
            ParsedExtension::KeyUsage(_)
                | ParsedExtension::ExtendedKeyUsage(_)
                | ParsedExtension::SubjectAlternativeName(_)
                | ParsedExtension::BasicConstraints(_)
                | ParsedExtension::NameConstraints(_)
                | ParsedExtension::CRLDistributionPoints(_)
        )
    };
    let mut all = certificate.extensions().iter();
    let oid = &all.find(|it| it.critical && !is_supported(it.parsed_extension()))?.oid;
    let name = oid2sn(oid, oid_registry()).map_or_else(|_| oid.to_id_string(), String::from);
    let name = name.chars().take(NAME_CHARS_MAX).collect();
    Some(Flaw::CriticalExtension { subject: subject(certificate), name })
}

fn name_constraint(certificate: &X509Certificate<'_>) -> Option<Flaw> {
    let constraints = certificate.name_constraints().ok()??.value;
    let lists = [&constraints.permitted_subtrees, &constraints.excluded_subtrees];
    let kind = lists.into_iter().flatten().flatten().find_map(|it| match it.base {
        GeneralName::DNSName(_) | GeneralName::IPAddress(_) => None,
        GeneralName::DirectoryName(_) => Some("directory names"),
        GeneralName::URI(_) => Some("URIs"),
        GeneralName::RFC822Name(_) => Some("email addresses"),
        _ => Some("other names"),
    })?;
    Some(Flaw::NameConstraint { subject: subject(certificate), kind })
}

/// Rejects a chain that is large enough to be expensive to verify.
pub(crate) fn check_size(
    own: &CertificateDer<'_>,
    others: &[CertificateDer<'_>],
) -> Result<(), Flaw> {
    let bytes = others.iter().chain([own]).map(|it| it.len()).sum();
    if others.len() > INTERMEDIATES_MAX || bytes > CHAIN_BYTES_MAX {
        return Err(Flaw::LargeChain { others: others.len(), bytes });
    }
    Ok(())
}
