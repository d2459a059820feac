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

/// The ALPN protocols, by preference. A proxy offers both, and only HTTP/2 carries gRPC as well as pages.
const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// Loading a certificate that expires sooner than this logs a warning.
const DAYS_LEFT_MIN: i64 = 14;

const UNSUPPORTED_KEY: &str = "this kind of key is not supported; there are RSA with 2048 bits or more, \
    ECDSA with P-256, P-384 or P-521, and Ed25519, but no keys for RSA-PSS only. Issue the certificate anew for a key \
    from `openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256`";

/// The TLS configuration of one endpoint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Options {
    /// Certificates and keys.
    pub files: Files,
    /// Versions and cipher suites.
    pub rules: Rules,
    /// What the certificates are for.
    pub role: Role,
}

impl Default for Options {
    /// A client that trusts the system's CAs.
    fn default() -> Self {
        let files = Files::default();
        let rules = Rules::default();
        Self { files, rules, role: Role::Client { verify: true } }
    }
}

/// Determines which certificates are presented and verified.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// Accepts clients and presents its certificate.
    Server {
        /// Whether clients must present a certificate.
        client_certificates: bool,
    },
    /// Accepts and dials, with mutual TLS.
    Peer,
    /// Accepts and dials, and verifies no certificate. That hides the traffic only from those who cannot intercept it.
    UnverifiedPeer,
    /// Dials, and presents a certificate if it has one.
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
    /// Whether open connections end while the revocation list is unusable. Those between nodes stay, or one bad file
    /// on all nodes would stop replication.
    pub(crate) closes_unchecked: bool,
    /// Whether it dials with [`Unverified`].
    pub(crate) is_unverified: bool,
    /// Whether a revocation list comes from a CA that this side trusts, directly or as an intermediate.
    pub(crate) knows_list_issuer: bool,
}

impl Options {
    /// `is_list_unusable`: the revocation list in `contents` is not the present one, which cannot be loaded.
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
                let why = "certificates of clients need a file of trusted authorities";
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
                    "this machine has no trusted authorities; name a file of them with --cacert";
                Some(self.verifier(&trust, why)? as Arc<dyn ServerCertVerifier>)
            }
        };
        let own = own.as_ref().inspect(|own| warn_of_chain(own));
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
        let missing = "to accept connections with TLS, a certificate and its key are needed";
        let own = own.ok_or_else(|| Error::Options(missing.into()))?;
        let mut config = ServerConfig::builder_with_provider(self.rules.provider())
            .with_protocol_versions(&self.rules.versions())
            .map_err(|why| Error::Options(why.to_string()))?
            .with_client_cert_verifier(verifier)
            .with_single_cert(own.chain.clone(), own.key.clone_key())
            .map_err(|why| key_pair_error(why, own))?;
        config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).to_vec();
        // A resumed session would skip the check of its certificate, which may no longer be valid.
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

    /// Fails with `why` if no CA is trusted.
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
                "it is not the key of {}; the key's own certificate must come first in that file, and \
                 an ECDSA key must name its curve",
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
fn warn_of_chain(own: &OwnKey<'_>) {
    let Some((first, others)) = own.chain.split_first() else { return };
    let file = own.files.certificate.display();
    if let Some(days) = Certificate::read(first).map(|it| it.days_left())
        && days < DAYS_LEFT_MIN
    {
        warn!(%file, days, "a certificate expires soon or has expired: replace the file");
    }
    if let Err(why) = check_size(first, others) {
        warn!(%file, %why, "nodes, agents and commands will refuse this certificate");
    }
}
