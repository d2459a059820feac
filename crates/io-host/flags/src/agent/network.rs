//! Translates the address and TLS settings of a Consul server into flag values.
//!
//! `ports.serf_lan` becomes the client port, so every address in `retry_join` is a client address
//! regardless of its port number. `ports.server`, which Consul servers use for replication, becomes
//! the peer port.

use super::args::AgentArgs;
use super::options::{self, SERF_PORT, min_version, server_name, tls_rules, with_port};
use agent_config::{Config, Port, TlsEndpoint};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use tls::{Files, KeyPair, Role};

const SERVER_PORT: u16 = 8300;

/// Flag values, keyed by flag name.
type Values = BTreeMap<&'static str, String>;

/// The addresses that a server uses to communicate with the other servers.
#[derive(Debug)]
pub(super) struct Network {
    pub(super) bind: IpAddr,
    /// The client address that this server advertises.
    pub(super) own: SocketAddr,
    /// The `retry_join` addresses, with the default port added where it was omitted.
    pub(super) join: Vec<String>,
    pub(super) is_secure: bool,
    peer_port: u16,
}

impl Network {
    pub(super) fn of(config: &Config) -> Result<Self, String> {
        let port = |name, port, usual| match port {
            None => Ok(usual),
            Some(Port::Number(port)) => Ok(port),
            Some(Port::Disabled) => Err(format!("ports.{name} cannot be disabled on a server")),
        };
        let client_port = port("serf_lan", config.ports.serf_lan, SERF_PORT)?;
        let join: Vec<String> = config.join.iter().map(|it| with_port(it, client_port)).collect();
        let usual = if config.is_dev { Ipv4Addr::LOCALHOST } else { Ipv4Addr::UNSPECIFIED };
        let bind = config.bind_addr.unwrap_or(usual.into());
        let own = match config.advertise_addr {
            None if !bind.is_unspecified() => bind,
            _ => options::address(&AgentArgs::default(), config, &join)
                .map_err(|why| why.replace("--advertise-address", "-advertise"))?,
        };
        let tls = &config.tls;
        let mut network = Self {
            bind,
            own: SocketAddr::new(own, client_port),
            join,
            is_secure: [tls.verify_outgoing, tls.internal_rpc.verify_incoming]
                .contains(&Some(true)),
            peer_port: port("server", config.ports.server, SERVER_PORT)?,
        };
        if bind.is_unspecified() {
            let private = || agent_config::default_advertise_address().ok();
            network.replace_loopback(config.advertise_addr.or_else(private));
        }
        Ok(network)
    }

    /// Replaces loopback addresses that refer to this server with an address that other servers can
    /// reach.
    ///
    /// If the server listens on all interfaces, a `retry_join` entry with a loopback address and
    /// the server's own port refers to the server itself. Such an entry must not count as another
    /// server, and it must not be used to detect the advertised address.
    fn replace_loopback(&mut self, reachable: Option<IpAddr>) {
        let port = self.own.port();
        if self.own.ip().is_loopback()
            && self.join.iter().all(|it| it.ends_with(&format!(":{port}")))
            && let Some(address) = reachable.filter(|it| !it.is_unspecified())
        {
            self.own.set_ip(address);
        }
        for entry in &mut self.join {
            if entry
                .parse::<SocketAddr>()
                .is_ok_and(|it| it.ip().is_loopback() && it.port() == port)
            {
                *entry = self.own.to_string();
            }
        }
    }

    pub(super) fn peer_url(&self, host: IpAddr) -> String {
        url(self.is_secure, SocketAddr::new(host, self.peer_port))
    }

    /// Returns the flag values for all listeners.
    pub(super) fn values(&self, config: &Config) -> Result<Values, String> {
        let args = AgentArgs::default();
        let http = options::http(&args, config)?;
        if http.is_empty() {
            return Err(
                "a server requires either ports.http, or ports.https together with cert_file \
                 and key_file"
                    .into(),
            );
        }
        let mut values = self.certificates(config, http.iter().any(|it| it.is_secure))?;
        let http: Vec<String> = http.iter().map(|it| url(it.is_secure, it.address)).collect();
        let dns: Vec<String> =
            options::dns(&args, config)?.iter().map(|it| format!("dns://{it}")).collect();
        values.extend([
            ("name", options::name(&args, config).map_err(|why| why.replace("--name", "-node"))?),
            (
                "listen-client-urls",
                url(self.is_secure, SocketAddr::new(self.bind, self.own.port())),
            ),
            ("advertise-client-urls", url(self.is_secure, self.own)),
            ("listen-peer-urls", self.peer_url(self.bind)),
            ("initial-advertise-peer-urls", self.peer_url(self.own.ip())),
            ("listen-consul-urls", http.join(",")),
            ("listen-dns-urls", dns.join(",")),
        ]);
        Ok(values)
    }

    /// Returns the TLS flag values. If the client port is plaintext, its TLS flags are used for the
    /// HTTPS listener instead.
    fn certificates(&self, config: &Config, has_https: bool) -> Result<Values, String> {
        let tls = &config.tls;
        if !self.is_secure {
            return if has_https { for_clients(&tls.https) } else { Ok(Values::new()) };
        }
        let rpc = &tls.internal_rpc;
        let mut values = for_clients(rpc)?;
        values.extend([
            ("peer-cert-file", file(&rpc.cert_file, "cert_file")?),
            ("peer-key-file", file(&rpc.key_file, "key_file")?),
            ("peer-trusted-ca-file", file(&rpc.ca_file, "ca_file")?),
        ]);
        if tls.verify_server_hostname == Some(true) {
            values.insert("peer-cert-allowed-hostname", server_name(config));
        }
        Ok(values)
    }
}

/// Returns the TLS options for an HTTPS listener whose settings differ from the client port's.
pub(super) fn https_options(https: &TlsEndpoint) -> Result<tls::Options, String> {
    let certificate = file(&https.cert_file, "cert_file")?.into();
    let key = file(&https.key_file, "key_file")?.into();
    let mut files = Files { own: Some(KeyPair { certificate, key }), ..Files::default() };
    let client_certificates = https.verify_incoming == Some(true);
    if client_certificates {
        files.authorities = Some(file(&https.ca_file, "ca_file")?.into());
    }
    Ok(tls::Options { files, rules: tls_rules(https)?, role: Role::Server { client_certificates } })
}

fn for_clients(endpoint: &TlsEndpoint) -> Result<Values, String> {
    let mut values = Values::from([
        ("tls-min-version", min_version(endpoint).into()),
        ("cert-file", file(&endpoint.cert_file, "cert_file")?),
        ("key-file", file(&endpoint.key_file, "key_file")?),
    ]);
    if endpoint.verify_incoming == Some(true) {
        values.insert("trusted-ca-file", file(&endpoint.ca_file, "ca_file")?);
    }
    Ok(values)
}

fn file(path: &Option<PathBuf>, setting: &str) -> Result<String, String> {
    let path = path
        .as_ref()
        .ok_or_else(|| format!("the TLS configuration requires {setting} to be set"))?;
    Ok(path.display().to_string())
}

fn url(is_secure: bool, address: SocketAddr) -> String {
    format!("{}://{address}", if is_secure { "https" } else { "http" })
}

#[cfg(test)]
mod tests {
    use super::Network;
    use agent_config::Config;

    #[test]
    fn a_server_that_joins_itself_over_loopback_advertises_a_reachable_address() {
        let joining = |entry: &str| {
            let config = Config {
                join: vec![entry.into()],
                advertise_addr: "127.0.0.1".parse().ok(),
                ..Config::default()
            };
            let mut network = Network::of(&config).unwrap();
            assert!(network.own.ip().is_loopback());
            network.replace_loopback("10.0.0.1".parse().ok());
            network
        };
        let alone = joining("127.0.0.1");
        assert_eq!(alone.own.to_string(), "10.0.0.1:8301");
        assert_eq!(alone.join, ["10.0.0.1:8301"]);
        let beside_another = joining("127.0.0.1:9301");
        assert!(beside_another.own.ip().is_loopback());
        assert_eq!(beside_another.join, ["127.0.0.1:9301"]);
    }
}
