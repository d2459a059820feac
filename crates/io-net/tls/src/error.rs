//! Describes TLS configuration and handshake errors in terms that an operator can act on.

use crate::certificate::date;
use crate::certificate::flaws::Flaw;
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError};
use std::io;
use std::path::{Path, PathBuf};

/// An error loading the TLS configuration.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file could not be read.
    #[error("{}: {why}", path.display())]
    Read {
        /// The path of the file.
        path: PathBuf,
        /// The underlying I/O error.
        why: io::Error,
    },
    /// A file has invalid contents.
    #[error("{}: {why}", path.display())]
    Content {
        /// The path of the file.
        path: PathBuf,
        /// A description of the problem.
        why: String,
    },
    /// The options are inconsistent.
    #[error("{0}")]
    Options(String),
}

impl Error {
    pub(crate) fn content(path: &Path, why: impl ToString) -> Self {
        Self::Content { path: path.into(), why: why.to_string() }
    }
}

/// A TLS failure that closed a connection. None of the data sent over the connection was processed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct TlsFailure(pub(crate) String);

impl TlsFailure {
    /// Finds the TLS failure in an error's source chain, if there is one.
    #[must_use]
    pub fn of<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a Self> {
        let mut next = Some(error);
        while let Some(error) = next {
            if let Some(fault) = error.downcast_ref::<Self>() {
                return Some(fault);
            }
            // `io::Error::source` skips the wrapped error, so use `get_ref`.
            let held = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
            next = match held {
                Some(held) => Some(held),
                None => error.source(),
            };
        }
        None
    }
}

/// Replaces a rustls error with a readable explanation.
pub(crate) fn explained(error: io::Error) -> io::Error {
    if error.kind() == io::ErrorKind::UnexpectedEof {
        return error.kind().into();
    }
    match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(inner) => io::Error::new(error.kind(), TlsFailure(explain(inner))),
        None => error,
    }
}

const NO_COMMON_PARAMETERS: &str =
    "the two sides have no TLS version, cipher suite or signature algorithm in common";
const NO_PROTOCOL: &str = "the two sides have no application protocol (ALPN) in common";

pub(crate) fn explain(error: &rustls::Error) -> String {
    match error {
        rustls::Error::InvalidCertificate(why) => format!("the certificate {}", certificate(why)),
        rustls::Error::NoCertificatesPresented => "the client did not present a certificate".into(),
        rustls::Error::AlertReceived(alert) => explain_alert(*alert),
        rustls::Error::InvalidMessage(_) => "the remote side is not using TLS".into(),
        rustls::Error::PeerIncompatible(_) => NO_COMMON_PARAMETERS.into(),
        rustls::Error::NoApplicationProtocol => NO_PROTOCOL.into(),
        rustls::Error::DecryptError => {
            "received a TLS record that was corrupted or modified in transit".into()
        }
        rustls::Error::PeerMisbehaved(_)
        | rustls::Error::PeerSentOversizedRecord
        | rustls::Error::InappropriateMessage { .. }
        | rustls::Error::InappropriateHandshakeMessage { .. } => {
            "the remote side violated the TLS protocol".into()
        }
        // The rustls error messages contain `Debug` output, so do not show them.
        _ => {
            "the TLS handshake failed; run `openssl s_client -connect HOST:PORT` for details".into()
        }
    }
}

fn certificate(why: &CertificateError) -> String {
    match why {
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("or one of its CAs expired on {}", date(not_after.as_secs()))
        }
        CertificateError::NotValidYetContext { not_before, .. } => format!(
            "is not valid until {}, which is in the future according to this machine's clock",
            date(not_before.as_secs())
        ),
        CertificateError::Revoked => "has been revoked".into(),
        CertificateError::UnknownIssuer => {
            "is not signed by a trusted CA; add its CA to the trusted CA file (--cacert, \
             --trusted-ca-file), and append any intermediate CAs to the certificate file"
                .into()
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            wrong_name(expected, presented)
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "or one of its CAs has an extended key usage that does not permit this use; a \
             member certificate requires `-addext extendedKeyUsage=serverAuth,clientAuth`, \
             which `trimaran certs node` sets"
                .into()
        }
        CertificateError::ApplicationVerificationFailure => {
            "cannot be checked, because the revocation list cannot be loaded".into()
        }
        CertificateError::BadSignature => {
            "has an invalid signature, and may have been signed by a different CA with the same \
             name; check it with `openssl verify -CAfile CA FILE`"
                .into()
        }
        CertificateError::Other(other) => match other.0.downcast_ref::<Flaw>() {
            Some(flaw) => flaw.to_string(),
            None => chain(other.0.downcast_ref()).into(),
        },
        _ => chain(None).into(),
    }
}

fn wrong_name(expected: &ServerName<'_>, presented: &[String]) -> String {
    let names: Vec<&str> = presented.iter().filter_map(|name| bare(name)).collect();
    let host = expected.to_str();
    let kind = if matches!(expected, ServerName::IpAddress(_)) { "IP" } else { "DNS" };
    let is_short_wildcard = |name: &&str| {
        let domain = name.strip_prefix("*.").filter(|domain| !domain.contains('.'));
        domain.is_some() && domain == host.split_once('.').map(|(_, domain)| domain)
    };
    let problem = if names.is_empty() {
        "has no subject alternative names, and the common name is not used for host verification"
            .into()
    } else if names.contains(&&*host) {
        format!("lists {host} as a DNS name instead of an IP address")
    } else if let Some(wildcard) = names.iter().copied().find(is_short_wildcard) {
        format!("is for {wildcard}, but a wildcard must be followed by at least two labels")
    } else {
        // Do not suggest reissuing the certificate, because the dialed host may be the mistake.
        return format!("is valid for {}, not {host}", names.join(", "));
    };
    format!(
        "{problem}; reissue it with `openssl req … -addext subjectAltName={kind}:{host}` or \
         `trimaran certs node NAME {host}`"
    )
}

/// Explains the chain verification errors for which rustls has no dedicated variant.
const fn chain(why: Option<&webpki::Error>) -> &'static str {
    match why {
        Some(webpki::Error::CaUsedAsEndEntity) => {
            "is a CA certificate and is not directly trusted; add it to the trusted CA file \
             (--cacert, --trusted-ca-file), or reissue it with `openssl req … -addext \
             basicConstraints=CA:FALSE`"
        }
        Some(webpki::Error::EndEntityUsedAsCa) => {
            "is signed by a certificate that is not a CA or does not have keyCertSign; reissue \
             the signing certificate with `openssl req … -addext \
             basicConstraints=critical,CA:TRUE -addext keyUsage=keyCertSign,cRLSign`"
        }
        Some(webpki::Error::UnsupportedCertVersion) => {
            "uses X.509 version 1, but version 3 is required; sign it again with an extension, \
             for example with `openssl x509 -req … -extfile <(echo basicConstraints=CA:FALSE)`"
        }
        Some(
            webpki::Error::UnsupportedSignatureAlgorithmContext(_)
            | webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_),
        ) => {
            "is signed with an unsupported algorithm, such as SHA-1, SHA-224, or RSA-PSS with a \
             PSS-only key or a salt longer than the hash; sign it again with `openssl x509 -req \
             -sha256` and a standard key"
        }
        Some(webpki::Error::NameConstraintViolation | webpki::Error::PathLenConstraintViolated) => {
            "violates a name constraint or path length constraint of its CA; run `openssl \
             verify -CAfile CA FILE` for details"
        }
        _ => {
            "or its chain is malformed; run `openssl verify -x509_strict -CAfile CA FILE` for \
             details"
        }
    }
}

/// Extracts the host from a name that rustls formatted as `DnsName("a")` or `IpAddress(10.0.0.1)`.
/// Returns `None` for any other type of name.
fn bare(name: &str) -> Option<&str> {
    let inner = name.strip_prefix("DnsName(").or_else(|| name.strip_prefix("IpAddress("))?;
    Some(inner.trim_end_matches(')').trim_matches('"'))
}

/// Explains a TLS alert received from the remote side.
fn explain_alert(alert: AlertDescription) -> String {
    let why = match alert {
        AlertDescription::CertificateExpired => {
            "the remote side reports that our certificate has expired or is not valid yet"
        }
        AlertDescription::CertificateRevoked => {
            "the remote side reports that our certificate has been revoked"
        }
        AlertDescription::UnknownCA => {
            "the remote side does not trust the CA that signed our certificate"
        }
        AlertDescription::CertificateRequired => {
            "the remote side requires a client certificate, but none was provided"
        }
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::DecryptError
        | AlertDescription::UnsupportedCertificate => {
            "the remote side did not accept our certificate; check its log for the reason"
        }
        AlertDescription::AccessDenied => {
            "the remote side denied access, which a member does if it cannot load its \
             revocation list; check its log for the reason"
        }
        AlertDescription::NoApplicationProtocol => return NO_PROTOCOL.into(),
        AlertDescription::ProtocolVersion | AlertDescription::HandshakeFailure => {
            return NO_COMMON_PARAMETERS.into();
        }
        other => {
            return format!(
                "the remote side closed the connection with TLS alert {}",
                u8::from(other)
            );
        }
    };
    format!("TLS handshake rejected: {why}")
}
