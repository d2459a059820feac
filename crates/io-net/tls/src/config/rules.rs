//! Parses the allowed TLS versions and cipher suites, using the same names as the etcd flags.

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};
use std::sync::Arc;

/// The allowed TLS versions, cipher suites and server names. The default allows TLS 1.2 and 1.3
/// with all cipher suites.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Rules {
    without_12: bool,
    without_13: bool,
    /// The allowed TLS 1.2 cipher suites. An empty list allows all of them.
    suites: Vec<String>,
    /// A name that is accepted in any server's certificate, regardless of the server's address.
    pub server_alias: Option<String>,
    /// Whether server certificates are required to have `server_alias`. This is needed when hosts
    /// that are not servers also have valid certificates for their addresses.
    pub requires_alias: bool,
}

impl Rules {
    /// Parses `TLS1.2`, `TLS1.3` and cipher suite names. An empty string selects the default.
    pub fn parse(min: &str, max: &str, suites: &str) -> Result<Self, String> {
        let without_12 = version("tls-min-version", min)? == Some(3);
        let without_13 = version("tls-max-version", max)? == Some(2);
        if without_12 && without_13 {
            return Err("--tls-min-version cannot be higher than --tls-max-version".into());
        }
        let names = suites.split(',').map(str::trim).filter(|name| !name.is_empty());
        // It is safe to skip unimplemented suites, since that only narrows the selection.
        let suites: Vec<String> = names.clone().filter_map(|name| suite(name).ok()).collect();
        if suites.is_empty() {
            names.map(suite).try_for_each(|unknown| unknown.map(drop))?;
        }
        if without_12 && !suites.is_empty() {
            return Err("--cipher-suites has no effect with TLS 1.3, whose cipher suites are not \
                 configurable; remove --cipher-suites, or lower --tls-min-version"
                .into());
        }
        Ok(Self { without_12, without_13, suites, server_alias: None, requires_alias: false })
    }

    pub(crate) fn versions(&self) -> Vec<&'static SupportedProtocolVersion> {
        let all = [(&TLS13, self.without_13), (&TLS12, self.without_12)];
        all.into_iter().filter(|(_, without)| !without).map(|(version, _)| version).collect()
    }

    /// Returns the crypto provider, restricted to the allowed cipher suites.
    pub(crate) fn provider(&self) -> Arc<CryptoProvider> {
        let mut provider = aws_lc_rs::default_provider();
        if !self.suites.is_empty() {
            let wanted = |suite: &SupportedCipherSuite| {
                suite.version() == &TLS13 || self.suites.contains(&name_of(suite))
            };
            provider.cipher_suites.retain(wanted);
        }
        Arc::new(provider)
    }
}

fn version(flag: &str, text: &str) -> Result<Option<u8>, String> {
    match text {
        "" => Ok(None),
        "TLS1.2" => Ok(Some(2)),
        "TLS1.3" => Ok(Some(3)),
        other => Err(format!(
            "invalid value {other:?} for --{flag}; expected TLS1.2 or TLS1.3 (older versions \
             are not secure)"
        )),
    }
}

/// Returns the canonical name of a TLS 1.2 cipher suite. Go omits the hash suffix from two of the
/// names, so that spelling is accepted too.
fn suite(name: &str) -> Result<String, String> {
    let known: Vec<String> = aws_lc_rs::ALL_CIPHER_SUITES
        .iter()
        .filter(|suite| suite.version() == &TLS12)
        .map(name_of)
        .collect();
    let found =
        known.iter().find(|known| *known == name || known.strip_suffix("_SHA256") == Some(name));
    found.cloned().ok_or_else(|| {
        format!(
            "--cipher-suites: {name:?} is not supported; the supported suites are {}",
            known.join(", ")
        )
    })
}

fn name_of(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or("unknown").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_and_suites_have_etcds_names() {
        let all = Rules::parse("", "", "").unwrap();
        assert_eq!((all.versions().len(), all.clone()), (2, Rules::default()));
        assert_eq!(Rules::parse("TLS1.3", "", "").unwrap().versions(), [&TLS13]);
        assert_eq!(Rules::parse("TLS1.2", "TLS1.2", "").unwrap().versions(), [&TLS12]);
        let go = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305";
        let provider = Rules::parse("", "", go).unwrap().provider();
        let of_12 = provider.cipher_suites.iter().filter(|suite| suite.version() == &TLS12);
        assert_eq!(of_12.count(), 2);
        assert!(provider.cipher_suites.len() > 2, "the TLS 1.3 suites are kept");
    }

    #[test]
    fn insecure_or_contradictory_versions_and_suites_are_rejected() {
        for (min, max, suites, part) in [
            ("TLS1.0", "", "", "older versions are not secure"),
            ("TLS1.3", "TLS1.2", "", "cannot be higher than"),
            (
                "",
                "",
                "TLS_RSA_WITH_RC4_128_SHA",
                "is not supported; the supported suites are TLS_ECDHE",
            ),
            ("TLS1.3", "", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "no effect with TLS 1.3"),
        ] {
            let why = Rules::parse(min, max, suites).unwrap_err();
            assert!(why.contains(part), "{why}");
        }
    }
}
