//! Finds the property for which the library has refused a certificate, where its error does not name it. Nothing here
//! decides whether a certificate is accepted.

use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, Error, OtherError};
use std::sync::Arc;
use x509_parser::objects::{oid_registry, oid2sn};
use x509_parser::prelude::{FromDer, GeneralName, ParsedExtension, X509Certificate};
use x509_parser::public_key::PublicKey;

/// The most certificates that may come with one. The other side needs no credentials to have them verified.
const INTERMEDIATES_MAX: usize = 4;
/// The most bytes of all certificates that one side shows.
const CHAIN_BYTES_MAX: usize = 32_000;
const RSA_BITS_MIN: usize = 2048;
/// An error repeats no more of a name that the other side has chosen.
const NAME_CHARS_MAX: usize = 200;

/// A property of a certificate or of one of its CAs. The text continues "its certificate".
#[derive(Debug, thiserror::Error)]
pub(crate) enum Flaw {
    #[error(
        "comes with {others} others and has {bytes} bytes with them, and the limits are {INTERMEDIATES_MAX} others and \
         {CHAIN_BYTES_MAX} bytes; remove from its file the root and the CAs of other chains"
    )]
    LargeChain { others: usize, bytes: usize },
    #[error(
        "depends on an RSA key of {bits} bits, that of {subject}, and {RSA_BITS_MIN} are needed; issue that \
         certificate anew with `openssl req -newkey rsa:3072`"
    )]
    ShortKey { subject: String, bits: usize },
    #[error(
        "depends on the critical extension {name} of {subject}, which is not supported; issue that certificate anew \
         without `critical` in this extension"
    )]
    CriticalExtension { subject: String, name: String },
    #[error(
        "depends on a name constraint of {subject} for {kind}, and only those for DNS names and IP addresses are \
         supported; issue that CA's certificate anew without it"
    )]
    NameConstraint { subject: String, kind: &'static str },
    #[error("is not for {0}, the name that every server must have")]
    NoAlias(String),
}

impl From<Flaw> for Error {
    fn from(flaw: Flaw) -> Self {
        CertificateError::Other(OtherError(Arc::new(flaw))).into()
    }
}

/// Replaces an error with the flaw that explains it, if one of the presented certificates or their issuers has one.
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

/// Quoted and escaped, because the other side of a connection has chosen it.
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
        GeneralName::RFC822Name(_) => Some("e-mail addresses"),
        _ => Some("other names"),
    })?;
    Some(Flaw::NameConstraint { subject: subject(certificate), kind })
}

/// Refuses a chain that may be costly to verify.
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
