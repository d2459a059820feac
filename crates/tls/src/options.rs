//! Builds rustls configurations from TLS options.

use crate::certificate::Certificate;
use crate::error::Error;
use crate::files::{FileContents, Files};
use crate::rules::Rules;
use crate::unverified::Unverified;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};
use std::sync::Arc;
use tracing::warn;

/// The ALPN protocols, by preference. gRPC clients offer only HTTP/2. Clients that offer both want pages such as
/// health and metrics, which are served over HTTP/1.
const PROTOCOLS: [&[u8]; 2] = [b"http/1.1", b"h2"];

/// Loading a certificate that expires sooner than this logs a warning.
const DAYS_LEFT_MIN: i64 = 14;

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
        let (files, rules) = (Files::default(), Rules::default());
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
    /// Dials, and presents a certificate if it has one.
    Client {
        /// Whether to verify the server's certificate.
        verify: bool,
    },
}

/// The rustls configurations and verifiers built from the files.
#[derive(Debug, Default)]
pub(crate) struct Loaded {
    pub(crate) accepts: Option<(Arc<ServerConfig>, Arc<dyn ClientCertVerifier>)>,
    pub(crate) dials: Option<(Arc<ClientConfig>, Arc<dyn ServerCertVerifier>)>,
}

impl Options {
    pub(crate) fn load(&self, contents: &FileContents) -> Result<Loaded, Error> {
        let authorities = self.files.authorities(contents)?.map(Arc::new);
        let accepts = match self.role {
            Role::Server { client_certificates: false } => {
                Some(WebPkiClientVerifier::no_client_auth())
            }
            Role::Server { .. } | Role::Peer => {
                Some(self.client_verifier(contents, authorities.clone())?)
            }
            Role::Client { .. } => None,
        };
        let dials = match self.role {
            Role::Server { .. } => None,
            Role::Client { verify: false } => {
                Some(Arc::new(Unverified(self.rules.provider())) as Arc<dyn ServerCertVerifier>)
            }
            Role::Peer | Role::Client { .. } => Some(self.server_verifier(contents, authorities)?),
        };
        self.warn_of_expiry(contents)?;
        let accepts = accepts.map(|verifier| {
            Ok::<_, Error>((self.server(contents, Arc::clone(&verifier))?, verifier))
        });
        let dials = dials.map(|verifier| {
            Ok::<_, Error>((self.client(contents, Arc::clone(&verifier))?, verifier))
        });
        Ok(Loaded { accepts: accepts.transpose()?, dials: dials.transpose()? })
    }

    fn client_verifier(
        &self,
        contents: &FileContents,
        authorities: Option<Arc<RootCertStore>>,
    ) -> Result<Arc<dyn ClientCertVerifier>, Error> {
        let authorities = authorities.ok_or_else(|| {
            Error::Options("certificates of clients need a file of trusted authorities".into())
        })?;
        let mut builder =
            WebPkiClientVerifier::builder_with_provider(authorities, self.rules.provider());
        let revoked = self.files.revoked(contents)?;
        if !revoked.is_empty() {
            // A CRL covers only the certificates of its own CA.
            builder = builder.with_crls(revoked).allow_unknown_revocation_status();
        }
        builder.build().map_err(|why| self.crl_error(&why))
    }

    fn server_verifier(
        &self,
        contents: &FileContents,
        authorities: Option<Arc<RootCertStore>>,
    ) -> Result<Arc<dyn ServerCertVerifier>, Error> {
        let authorities = authorities.unwrap_or_else(|| Arc::new(system_roots()));
        let mut builder =
            WebPkiServerVerifier::builder_with_provider(authorities, self.rules.provider());
        let revoked = self.files.revoked(contents)?;
        if !revoked.is_empty() {
            builder = builder.with_crls(revoked).allow_unknown_revocation_status();
        }
        Ok(builder.build().map_err(|why| self.crl_error(&why))?)
    }

    /// The CAs were validated earlier, so the error concerns the CRL if there is one.
    fn crl_error(&self, why: &rustls::server::VerifierBuilderError) -> Error {
        match &self.files.revoked {
            Some(path) => Error::content(path, why),
            None => Error::Options(format!("no trusted authorities: {why}")),
        }
    }

    fn server(
        &self,
        contents: &FileContents,
        verifier: Arc<dyn ClientCertVerifier>,
    ) -> Result<Arc<ServerConfig>, Error> {
        let own = self.files.own(contents)?;
        let (chain, key) = own.ok_or_else(|| {
            Error::Options(
                "to accept connections with TLS, a certificate and its key are needed".into(),
            )
        })?;
        let mut config = ServerConfig::builder_with_provider(self.rules.provider())
            .with_protocol_versions(&self.rules.versions())
            .map_err(|why| Error::Options(why.to_string()))?
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain, key)
            .map_err(|why| self.key_pair_error(&why))?;
        config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).to_vec();
        // A resumed session would skip the check of its certificate, which may no longer be valid.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }

    fn client(
        &self,
        contents: &FileContents,
        verifier: Arc<dyn ServerCertVerifier>,
    ) -> Result<Arc<ClientConfig>, Error> {
        let builder = ClientConfig::builder_with_provider(self.rules.provider())
            .with_protocol_versions(&self.rules.versions())
            .map_err(|why| Error::Options(why.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let mut config = match self.files.own(contents)? {
            Some((chain, key)) => builder
                .with_client_auth_cert(chain, key)
                .map_err(|why| self.key_pair_error(&why))?,
            None => builder.with_no_client_auth(),
        };
        config.resumption = rustls::client::Resumption::disabled();
        if self.role != Role::Peer {
            config.alpn_protocols = vec![b"h2".to_vec()];
        }
        Ok(Arc::new(config))
    }

    fn key_pair_error(&self, why: &rustls::Error) -> Error {
        match (&self.files.own, why) {
            (Some(own), rustls::Error::InconsistentKeys(_)) => {
                let certificate = own.certificate.display();
                Error::content(&own.key, format!("it is not the key of {certificate}"))
            }
            (Some(own), why) => Error::content(&own.certificate, why),
            (None, why) => Error::Options(why.to_string()),
        }
    }

    /// Warns if this side's certificate has expired or expires soon.
    fn warn_of_expiry(&self, contents: &FileContents) -> Result<(), Error> {
        let own = self.files.own(contents)?;
        let first = own.as_ref().and_then(|(chain, _)| Certificate::read(chain.first()?));
        if let (Some(files), Some(days)) = (&self.files.own, first.map(|first| first.days_left()))
            && days < DAYS_LEFT_MIN
        {
            let file = files.certificate.display();
            warn!(%file, days, "a certificate expires soon or has expired: replace the file");
        }
        Ok(())
    }
}

impl Loaded {
    /// Whether a certificate is now revoked. It is verified for the time of the `handshake`, because its expiry would
    /// be reported first.
    pub(crate) fn revokes(
        &self,
        chain: &[CertificateDer<'_>],
        dialled: Option<&ServerName<'_>>,
        handshake: UnixTime,
    ) -> bool {
        let Some((own, others)) = chain.split_first() else { return false };
        let outcome = match (dialled, &self.dials, &self.accepts) {
            (Some(name), Some((_, verifier)), _) => {
                verifier.verify_server_cert(own, others, name, &[], handshake).map(drop)
            }
            (None, _, Some((_, verifier))) => {
                verifier.verify_client_cert(own, others, handshake).map(drop)
            }
            _ => Ok(()),
        };
        outcome == Err(rustls::Error::InvalidCertificate(CertificateError::Revoked))
    }
}

/// The authorities that this machine trusts.
fn system_roots() -> RootCertStore {
    let mut store = RootCertStore::empty();
    store.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    store
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::issue::{Authority, Days, Purpose};
    use rustls::pki_types::pem::PemObject;
    use std::fs;
    use std::time::Duration;

    #[test]
    fn a_certificate_that_expired_after_the_handshake_can_still_be_revoked() {
        let ca = Authority::create("ca", Days { from: -9, until: 9 }).unwrap();
        let authority = Authority::load(&ca).unwrap();
        let (hosts, days) = (["localhost".to_owned()], Days { from: -9, until: -2 });
        let issued = authority.issue("node", Purpose::Node(&hosts), days).unwrap();
        let chain = [CertificateDer::from_pem_slice(issued.certificate.as_bytes()).unwrap()];
        let five_days_ago = Duration::from_secs(UnixTime::now().as_secs() - 5 * 24 * 60 * 60);
        let dir = std::env::temp_dir().join(format!("trimaran-expired-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("ca.crt"), &ca.certificate).unwrap();
        let revokes = |list: String| {
            fs::write(dir.join("crl.pem"), list).unwrap();
            let (authorities, revoked) = (Some(dir.join("ca.crt")), Some(dir.join("crl.pem")));
            let files = Files { own: None, authorities, revoked };
            let contents = files.read().unwrap();
            let options =
                Options { files, rules: Rules::default(), role: Role::Client { verify: true } };
            let name = ServerName::try_from("localhost").unwrap();
            let handshake = UnixTime::since_unix_epoch(five_days_ago);
            options.load(&contents).unwrap().revokes(&chain, Some(&name), handshake)
        };
        assert!(!revokes(authority.revoke_nothing().unwrap()));
        assert!(revokes(authority.revoke(&issued.certificate, None).unwrap()));
        fs::remove_dir_all(dir).unwrap();
    }
}
