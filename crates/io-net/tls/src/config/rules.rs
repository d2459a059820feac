//! Parses the allowed TLS versions and cipher suites, using the names of etcd's flags.

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};
use std::sync::Arc;

/// Versions, cipher suites and the name of servers. The default is TLS 1.2 and 1.3 with every suite.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Rules {
    without_12: bool,
    without_13: bool,
    /// The allowed TLS 1.2 suites; empty allows all.
    suites: Vec<String>,
    /// A certificate for this name is accepted from a server at any address.
    pub server_alias: Option<String>,
    /// Whether a server needs that name, because other hosts have certificates for their addresses too.
    pub requires_alias: bool,
}

impl Rules {
    /// Parses `TLS1.2`, `TLS1.3` and cipher suite names. An empty string selects the default.
    pub fn parse(min: &str, max: &str, suites: &str) -> Result<Self, String> {
        let without_12 = version("tls-min-version", min)? == Some(3);
        let without_13 = version("tls-max-version", max)? == Some(2);
        if without_12 && without_13 {
            return Err("--tls-min-version is above --tls-max-version".into());
        }
        let names = suites.split(',').map(str::trim).filter(|name| !name.is_empty());
        // Leaving out a suite that is not implemented only narrows the choice.
        let suites: Vec<String> = names.clone().filter_map(|name| suite(name).ok()).collect();
        if suites.is_empty() {
            names.map(suite).try_for_each(|unknown| unknown.map(drop))?;
        }
        if without_12 && !suites.is_empty() {
            return Err(
                "--cipher-suites has no meaning in TLS 1.3, whose suites are all good; leave \
                        it out, or --tls-min-version"
                    .into(),
            );
        }
        Ok(Self { without_12, without_13, suites, server_alias: None, requires_alias: false })
    }

    pub(crate) fn versions(&self) -> Vec<&'static SupportedProtocolVersion> {
        let all = [(&TLS13, self.without_13), (&TLS12, self.without_12)];
        all.into_iter().filter(|(_, without)| !without).map(|(version, _)| version).collect()
    }

    /// The crypto provider, restricted to the allowed suites.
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
            "--{flag} is {other:?}; write TLS1.2 or TLS1.3, older versions are not secure"
        )),
    }
}

/// The name of a suite of TLS 1.2. Go leaves out the hash of two of them.
fn suite(name: &str) -> Result<String, String> {
    let known: Vec<String> = aws_lc_rs::ALL_CIPHER_SUITES
        .iter()
        .filter(|suite| suite.version() == &TLS12)
        .map(name_of)
        .collect();
    let found =
        known.iter().find(|known| *known == name || known.strip_suffix("_SHA256") == Some(name));
    found.cloned().ok_or_else(|| {
        format!("--cipher-suites: {name:?} is not spoken here; there are {}", known.join(", "))
    })
}

fn name_of(suite: &SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite())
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
        assert!(provider.cipher_suites.len() > 2, "those of TLS 1.3 stay");
    }

    #[test]
    fn insecure_or_contradictory_versions_and_suites_are_rejected() {
        for (min, max, suites, part) in [
            ("TLS1.0", "", "", "older versions are not secure"),
            ("TLS1.3", "TLS1.2", "", "above"),
            ("", "", "TLS_RSA_WITH_RC4_128_SHA", "is not spoken here; there are TLS_ECDHE"),
            ("TLS1.3", "", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "no meaning in TLS 1.3"),
        ] {
            let why = Rules::parse(min, max, suites).unwrap_err();
            assert!(why.contains(part), "{why}");
        }
    }
}
