//! Builds rustls configurations from TLS options.

use crate::certificate::Certificate;
use crate::certificate::flaws::{check_size, refine};
use crate::certificate::verifier::{Trust, Unverified, Verifier};
use crate::config::files::{FileContents, Files, OwnKey};
use crate::config::rules::Rules;
use crate::error::{Error, explain};
use rustls::client::danger::ServerCertVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ClientConfig, ServerConfig};
use std::sync::Arc;
use tracing::warn;

/// The ALPN protocols, in order of preference. HTTP/2 comes first because proxies offer both, and
/// only HTTP/2 can carry gRPC as well as plain HTTP requests.
const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// A warning is logged when loading a certificate that expires in fewer than this many days.
const DAYS_LEFT_MIN: i64 = 14;

const UNSUPPORTED_KEY: &str = "unsupported key type; use RSA with at least 2048 bits (but not a PSS-only key), ECDSA with \
     P-256, P-384 or P-521, or Ed25519. For example, create a key with `openssl genpkey \
     -algorithm EC -pkeyopt ec_paramgen_curve:P-256` and reissue the certificate";

/// The TLS configuration of one endpoint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Options {
    /// The certificate and key files.
    pub files: Files,
    /// The allowed TLS versions and cipher suites.
    pub rules: Rules,
    /// The role of this endpoint in its connections.
    pub role: Role,
}

impl Default for Options {
    /// Returns the options for a client that uses the system trust store.
    fn default() -> Self {
        let files = Files::default();
        let rules = Rules::default();
        Self { files, rules, role: Role::Client { verify: true } }
    }
}

/// The role of a TLS endpoint, which determines the certificates that it presents and verifies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// Accepts client connections and presents a server certificate.
    Server {
        /// Whether clients must present a certificate.
        client_certificates: bool,
    },
    /// Accepts and dials connections with mutual TLS.
    Peer,
    /// Accepts and dials connections without verifying certificates. This only protects against
    /// passive eavesdropping.
    UnverifiedPeer,
    /// Dials connections, and presents a client certificate if one is configured.
    Client {
        /// Whether to verify the server's certificate.
        verify: bool,
    },
}

/// The rustls configurations built from the files.
#[derive(Debug)]
pub(crate) struct Loaded {
    pub(crate) accepts: Option<Arc<ServerConfig>>,
    pub(crate) dials: Option<Arc<ClientConfig>>,
    pub(crate) trust: Arc<Trust>,
    /// The chain that this side presents.
    pub(crate) own_chain: Vec<Certificate>,
    /// Whether to close open connections while the CRL cannot be loaded. Peer connections are kept
    /// open, because one bad file deployed to all nodes would otherwise stop replication.
    pub(crate) closes_unchecked: bool,
    /// Whether outgoing connections use the [`Unverified`] verifier.
    pub(crate) is_unverified: bool,
    /// Whether any CRL was issued by a CA that this side trusts, either directly or as an
    /// intermediate.
    pub(crate) knows_list_issuer: bool,
}

impl Options {
    /// Builds the rustls configurations from the file contents. `is_list_unusable` is true if the
    /// current CRL file cannot be loaded, so that `contents` holds an older version.
    pub(crate) fn load(
        &self,
        contents: &FileContents,
        is_list_unusable: bool,
    ) -> Result<Loaded, Error> {
        let authorities = match (self.files.authorities(contents)?, self.role) {
            (Some(all), _) => all,
            (None, Role::Client { verify: true }) => rustls_native_certs::load_native_certs().certs,
            (None, _) => Vec::new(),
        };
        let revocations = self.files.revoked(contents)?;
        let own = self.files.own(contents)?;
        let chain = own.as_ref().map_or(&[][..], |own| &own.chain);
        let knows_list_issuer =
            self.files.revoked.is_some() && revocations.applies_to(&authorities, chain);
        let trust = Arc::new(Trust::new(authorities, revocations, is_list_unusable));
        let accepts = match self.role {
            Role::Server { client_certificates: false } | Role::UnverifiedPeer => {
                Some(WebPkiClientVerifier::no_client_auth())
            }
            Role::Server { .. } | Role::Peer => {
                let why = "verifying client certificates requires a trusted CA file";
                Some(self.verifier(&trust, why)? as Arc<dyn ClientCertVerifier>)
            }
            Role::Client { .. } => None,
        };
        let is_unverified =
            matches!(self.role, Role::Client { verify: false } | Role::UnverifiedPeer);
        let dials = match self.role {
            Role::Server { .. } => None,
            _ if is_unverified => Some(Arc::new(Unverified) as Arc<dyn ServerCertVerifier>),
            _ => {
                let why =
                    "no trusted CAs were found on this machine; specify a CA file with --cacert";
                Some(self.verifier(&trust, why)? as Arc<dyn ServerCertVerifier>)
            }
        };
        let own = own.as_ref().inspect(|own| warn_about_chain(own));
        let own_chain = own.iter().flat_map(|own| &own.chain);
        Ok(Loaded {
            accepts: accepts.map(|verifier| self.server(own, verifier)).transpose()?,
            dials: dials.map(|verifier| self.client(own, verifier)).transpose()?,
            trust,
            own_chain: own_chain.filter_map(|it| Certificate::read(it)).collect(),
            closes_unchecked: self.role != Role::Peer,
            is_unverified,
            knows_list_issuer,
        })
    }

    fn server(
        &self,
        own: Option<&OwnKey<'_>>,
        verifier: Arc<dyn ClientCertVerifier>,
    ) -> Result<Arc<ServerConfig>, Error> {
        let missing = "a certificate and private key are required to accept TLS connections";
        let own = own.ok_or_else(|| Error::Options(missing.into()))?;
        let mut config = ServerConfig::builder_with_provider(self.rules.provider())
            .with_protocol_versions(&self.rules.versions())
            .map_err(|why| Error::Options(why.to_string()))?
            .with_client_cert_verifier(verifier)
            .with_single_cert(own.chain.clone(), own.key.clone_key())
            .map_err(|why| key_pair_error(why, own))?;
        config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).to_vec();
        // Disable session resumption. A resumed session would skip verifying a certificate that may
        // no longer be valid.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }

    fn client(
        &self,
        own: Option<&OwnKey<'_>>,
        verifier: Arc<dyn ServerCertVerifier>,
    ) -> Result<Arc<ClientConfig>, Error> {
        let builder = ClientConfig::builder_with_provider(self.rules.provider())
            .with_protocol_versions(&self.rules.versions())
            .map_err(|why| Error::Options(why.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let mut config = match own {
            Some(own) => builder
                .with_client_auth_cert(own.chain.clone(), own.key.clone_key())
                .map_err(|why| key_pair_error(why, own))?,
            None => builder.with_no_client_auth(),
        };
        config.resumption = rustls::client::Resumption::disabled();
        if matches!(self.role, Role::Client { .. }) {
            config.alpn_protocols = vec![b"h2".to_vec()];
        }
        Ok(Arc::new(config))
    }

    /// Creates a verifier. Returns `why` as the error if there are no trusted CAs.
    fn verifier(&self, trust: &Arc<Trust>, why: &str) -> Result<Arc<Verifier>, Error> {
        let Rules { server_alias, requires_alias, .. } = self.rules.clone();
        if trust.roots.is_empty() {
            return Err(Error::Options(why.into()));
        }
        Ok(Arc::new(Verifier { trust: Arc::clone(trust), server_alias, requires_alias }))
    }
}

fn key_pair_error(why: rustls::Error, own: &OwnKey<'_>) -> Error {
    let files = own.files;
    match refine(why, &own.chain, &[]) {
        rustls::Error::InconsistentKeys(_) => {
            let why = format!(
                "the private key does not match {}; the matching certificate must be the first \
                 in that file, and an ECDSA key must use a named curve",
                files.certificate.display()
            );
            Error::content(&files.key, why)
        }
        why @ rustls::Error::InvalidCertificate(_) => {
            Error::content(&files.certificate, explain(&why))
        }
        _ => Error::content(&files.key, UNSUPPORTED_KEY),
    }
}

/// Warns if this side's certificate has expired or expires soon, or if its chain is too large.
fn warn_about_chain(own: &OwnKey<'_>) {
    let Some((first, others)) = own.chain.split_first() else { return };
    let file = own.files.certificate.display();
    if let Some(days) = Certificate::read(first).map(|it| it.days_left())
        && days < DAYS_LEFT_MIN
    {
        warn!(%file, days, "a certificate has expired or will expire soon; replace the file");
    }
    if let Err(why) = check_size(first, others) {
        warn!(%file, %why, "this certificate will be rejected by members, agents and the command-line client");
    }
}
