//! Describes configuration and handshake errors in terms that an operator can act on.

use crate::certificate::date;
use crate::certificate::flaws::Flaw;
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError};
use std::io;
use std::path::{Path, PathBuf};

/// Why certificates cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file cannot be read.
    #[error("{}: {why}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The system's reason.
        why: io::Error,
    },
    /// A file has invalid content.
    #[error("{}: {why}", path.display())]
    Content {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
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

/// A TLS failure that closed a connection. Nothing that was sent over it was processed.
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

const NOTHING_IN_COMMON: &str =
    "no version, cipher suite or signature algorithm of TLS is common to both sides";
const NO_PROTOCOL: &str = "no application protocol (ALPN) is common to both sides";

pub(crate) fn explain(error: &rustls::Error) -> String {
    match error {
        rustls::Error::InvalidCertificate(why) => format!("its certificate {}", certificate(why)),
        rustls::Error::NoCertificatesPresented => "it shows no certificate".into(),
        rustls::Error::AlertReceived(alert) => explain_alert(*alert),
        rustls::Error::InvalidMessage(_) => "it does not speak TLS".into(),
        rustls::Error::PeerIncompatible(_) => NOTHING_IN_COMMON.into(),
        rustls::Error::NoApplicationProtocol => NO_PROTOCOL.into(),
        rustls::Error::DecryptError => "its data was changed on the way".into(),
        rustls::Error::PeerMisbehaved(_)
        | rustls::Error::PeerSentOversizedRecord
        | rustls::Error::InappropriateMessage { .. }
        | rustls::Error::InappropriateHandshakeMessage { .. } => {
            "it violates the TLS protocol".into()
        }
        // The library's texts contain its debug values.
        _ => "the TLS handshake failed; `openssl s_client -connect HOST:PORT` shows more".into(),
    }
}

fn certificate(why: &CertificateError) -> String {
    match why {
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("expired on {}, or that of its CA did", date(not_after.as_secs()))
        }
        CertificateError::NotValidYetContext { not_before, .. } => format!(
            "is valid from {} on, which is in the future for the clock of this machine",
            date(not_before.as_secs())
        ),
        CertificateError::Revoked => "is revoked".into(),
        CertificateError::UnknownIssuer => {
            "is not signed by an authority that is trusted; add its CA to the trusted file (--cacert, \
             --trusted-ca-file), and append any intermediate CA to the certificate's own file".into()
        },
        CertificateError::NotValidForNameContext { expected, presented } => {
            wrong_name(expected, presented)
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "is not made for this side of a connection: its extended key usage, or that of a CA, lacks it; a node \
             needs `-addext extendedKeyUsage=serverAuth,clientAuth`, which `trimaran certs node` sets"
                .into()
        }
        CertificateError::ApplicationVerificationFailure => {
            "cannot be checked, because the revocation list cannot be loaded".into()
        }
        CertificateError::BadSignature => {
            "has a signature that does not verify: another CA of the same name may have signed it; \
             `openssl verify -CAfile CA FILE` checks that"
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
        "names no host, and a common name does not count".into()
    } else if names.contains(&&*host) {
        format!("has the address {host} only as a DNS name")
    } else if let Some(wildcard) = names.iter().copied().find(is_short_wildcard) {
        format!("is for {wildcard}, and a wildcard counts only with two labels after it")
    } else {
        // The host that was dialled may be what is wrong.
        return format!("is for {}, not for {host}", names.join(", "));
    };
    format!(
        "{problem}; make it anew with `openssl req … -addext subjectAltName={kind}:{host}` or \
         `trimaran certs node NAME {host}`"
    )
}

/// Explains the errors of chain verification that rustls has no variant for.
const fn chain(why: Option<&webpki::Error>) -> &'static str {
    match why {
        Some(webpki::Error::CaUsedAsEndEntity) => {
            "is marked as that of a CA and is not itself trusted; add it to the trusted file (--cacert, \
             --trusted-ca-file), or make it anew with `openssl req … -addext basicConstraints=CA:FALSE`"
        }
        Some(webpki::Error::EndEntityUsedAsCa) => {
            "is signed by a certificate that is not that of a CA, or lacks keyCertSign; make that one anew with \
             `openssl req … -addext basicConstraints=critical,CA:TRUE -addext keyUsage=keyCertSign,cRLSign`"
        }
        Some(webpki::Error::UnsupportedCertVersion) => {
            "has version 1 of X.509, and version 3 is needed; sign it anew with an extension: \
             `openssl x509 -req … -extfile <(echo basicConstraints=CA:FALSE)`"
        }
        Some(
            webpki::Error::UnsupportedSignatureAlgorithmContext(_)
            | webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_),
        ) => {
            "is signed with an algorithm that is not supported, such as SHA-1, SHA-224, or RSA-PSS with a key for \
             PSS only or a salt longer than the hash; sign it anew with `openssl x509 -req -sha256` and an ordinary key"
        }
        Some(webpki::Error::NameConstraintViolation | webpki::Error::PathLenConstraintViolated) => {
            "violates a constraint of its CA on names or on the length of the chain; \
             `openssl verify -CAfile CA FILE` says which"
        }
        _ => "or its chain is malformed; `openssl verify -x509_strict -CAfile CA FILE` says how",
    }
}

/// `DnsName("a")` and `IpAddress(10.0.0.1)`, as the library writes names, without their kinds. `None` for a name that
/// is not a host.
fn bare(name: &str) -> Option<&str> {
    let inner = name.strip_prefix("DnsName(").or_else(|| name.strip_prefix("IpAddress("))?;
    Some(inner.trim_end_matches(')').trim_matches('"'))
}

/// Explains an alert from the peer.
fn explain_alert(alert: AlertDescription) -> String {
    let why = match alert {
        AlertDescription::CertificateExpired => "it says that ours has expired or is not valid yet",
        AlertDescription::CertificateRevoked => "it says that ours is revoked",
        AlertDescription::UnknownCA => "it does not trust the authority that signed ours",
        AlertDescription::CertificateRequired => "it wants a certificate and we have shown none",
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::DecryptError
        | AlertDescription::UnsupportedCertificate => "it does not accept ours; its log says why",
        AlertDescription::AccessDenied => {
            "it denies access, as a node does while it cannot load its revocation list; its log says why"
        }
        AlertDescription::NoApplicationProtocol => return NO_PROTOCOL.into(),
        AlertDescription::ProtocolVersion | AlertDescription::HandshakeFailure => {
            return NOTHING_IN_COMMON.into();
        }
        other => return format!("it ended the connection with TLS alert {}", u8::from(other)),
    };
    format!("refused for the certificate: {why}")
}
