//! Describes configuration and handshake errors in terms that an operator can act on.

use crate::certificate::date;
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

pub(crate) fn explain(error: &rustls::Error) -> String {
    match error {
        rustls::Error::InvalidCertificate(why) => format!("its certificate {}", certificate(why)),
        rustls::Error::NoCertificatesPresented => "it shows no certificate".into(),
        rustls::Error::AlertReceived(alert) => explain_alert(*alert),
        rustls::Error::InvalidMessage(_) => "it does not speak TLS".into(),
        rustls::Error::PeerIncompatible(why) => {
            format!("no version or cipher suite of TLS is common to both sides ({why:?})")
        }
        other => other.to_string(),
    }
}

fn certificate(why: &CertificateError) -> String {
    match why {
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("expired on {}", date(not_after.as_secs()))
        }
        CertificateError::NotValidYetContext { not_before, .. } => format!(
            "is valid from {} on, which is in the future for the clock of this machine",
            date(not_before.as_secs())
        ),
        CertificateError::Revoked => "is revoked".into(),
        CertificateError::UnknownIssuer => "is not signed by an authority that is trusted".into(),
        CertificateError::NotValidForNameContext { expected, presented } => {
            let names: Vec<&str> = presented.iter().map(|name| bare(name)).collect();
            let names = if names.is_empty() { "no host".into() } else { names.join(", ") };
            format!("is for {names}, not for {}", expected.to_str())
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "is not made for this side of a connection: its extended key usage lacks it".into()
        }
        other => format!("is not accepted: {other}"),
    }
}

/// `DnsName("a")` and `IpAddress(10.0.0.1)`, as the library writes names, without their kinds.
fn bare(name: &str) -> &str {
    let inner = name.split_once('(').map_or(name, |(_, inner)| inner);
    inner.trim_end_matches(')').trim_matches('"')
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
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::AccessDenied => "it does not accept ours",
        AlertDescription::ProtocolVersion | AlertDescription::HandshakeFailure => {
            return "no version or cipher suite of TLS is common to both sides".into();
        }
        other => return format!("it ended the connection with the alert {other:?}"),
    };
    format!("refused for the certificate: {why}")
}
