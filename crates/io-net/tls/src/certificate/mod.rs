//! Extracts the subject, hosts and validity period from an X.509 certificate.
//!
//! The submodules format subjects and verify certificates. They do not depend on any other module
//! in this crate.

pub(crate) mod blocks;
pub(crate) mod chains;
pub(crate) mod flaws;
pub(crate) mod revocations;
mod subject;
mod v1;
pub(crate) mod verifier;

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use std::net::IpAddr;
use time::OffsetDateTime;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

/// The relevant fields of an X.509 certificate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Certificate {
    /// The subject's common name, which is used as the username.
    pub common_name: Option<String>,
    /// The full subject, formatted as in Java (RFC 2253).
    pub subject: String,
    /// The subject as formatted by release 0.1, or `None` if that string could be mistaken for the
    /// `subject` of another certificate.
    pub subject_v1: Option<String>,
    /// The subject alternative names: DNS names and IP addresses.
    pub hosts: Vec<String>,
    /// Whether this is a CA certificate.
    pub is_authority: bool,
    /// Whether the extended key usage permits server authentication.
    pub is_for_servers: bool,
    /// Whether the extended key usage permits client authentication.
    pub is_for_clients: bool,
    /// The start of the validity period, in seconds since the Unix epoch.
    pub not_before: i64,
    /// The end of the validity period, in seconds since the Unix epoch.
    pub not_after: i64,
}

impl Certificate {
    /// Parses a DER certificate. Returns `None` if it is malformed.
    #[must_use]
    pub fn read(der: &[u8]) -> Option<Self> {
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        // If there are several common names, use the last one. This matches Go, and therefore etcd
        // and many CAs.
        let common_name = parsed.subject().iter_common_name().last();
        let common_name = common_name.and_then(|name| name.as_str().ok()).map(str::to_owned);
        let names = parsed.subject_alternative_name().ok().flatten();
        let names = names.iter().flat_map(|names| &names.value.general_names);
        // Without the extension, every purpose is permitted.
        let usage = parsed.extended_key_usage().ok()?.map(|usage| usage.value);
        Some(Self {
            common_name,
            subject: subject::format(parsed.subject(), subject::attribute)?,
            subject_v1: subject::format(parsed.subject(), v1::attribute),
            hosts: names.filter_map(host).collect(),
            is_authority: parsed.is_ca(),
            is_for_servers: usage.is_none_or(|usage| usage.any || usage.server_auth),
            is_for_clients: usage.is_none_or(|usage| usage.any || usage.client_auth),
            not_before: parsed.validity().not_before.timestamp(),
            not_after: parsed.validity().not_after.timestamp(),
        })
    }

    /// Parses all certificates in a PEM file. Returns none if the file is damaged.
    #[must_use]
    pub fn read_pem(text: &[u8]) -> Vec<Self> {
        blocks::certificates(text).iter().flatten().filter_map(|der| Self::read(der)).collect()
    }

    /// Returns the number of whole days until the certificate expires. The result is negative if it
    /// has already expired.
    #[must_use]
    pub fn days_left(&self) -> i64 {
        let now = OffsetDateTime::now_utc().unix_timestamp();
        (self.not_after - now).div_euclid(24 * 60 * 60)
    }
}

/// Returns the accepted signature algorithms.
pub(crate) fn algorithms() -> WebPkiSupportedAlgorithms {
    rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let address = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            let address = address.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            address.ok().map(|address| address.to_string())
        }
        _ => None,
    }
}

/// Returns true if a certificate is valid for the given DNS name or IP address.
pub(crate) fn covers(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let Ok(parsed) = ParsedCertificate::try_from(certificate) else { return false };
    server_name(host).is_some_and(|name| rustls::client::verify_server_name(&parsed, &name).is_ok())
}

/// Converts a host without a port to a TLS server name, removing any IPv6 brackets.
pub(crate) fn server_name(host: &str) -> Option<ServerName<'static>> {
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    ServerName::try_from(bare.to_owned()).ok()
}

/// Formats a Unix timestamp as a date, such as `2026-12-23`.
pub(crate) fn date(seconds: u64) -> String {
    let seconds = i64::try_from(seconds).unwrap_or(i64::MAX);
    OffsetDateTime::from_unix_timestamp(seconds)
        .map_or_else(|_| "an out-of-range date".into(), |time| time.date().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, DnType, KeyPair};

    #[test]
    fn the_last_of_several_common_names_is_the_user() {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "root");
        // rcgen keeps one value per type, so the second name is given by its object identifier.
        params.distinguished_name.push(DnType::CustomDnType(vec![2, 5, 4, 3]), "app");
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let read = Certificate::read(certificate.der()).unwrap();
        assert_eq!(read.common_name.as_deref(), Some("app"));
    }
}
