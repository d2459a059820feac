//! Merges an agent's flags with its configuration files.

use super::args::AgentArgs;
use super::outputs::dns_settings;
use super::variables;
use crate::env::ProcessEnv;
use crate::proxy::TlsArgs;
use crate::resolve::consul::{dns_address, is_label, read_token};
use crate::sources::urls;
use agent_config::{Config, LogLevel, Port, Sources, TlsEndpoint, Token, host};
use agent_runtime::dns::Freshness;
use agent_runtime::{AddressSource, Files};
use config::ConsulSettings;
use config::raise_file_limit;
use proxy::Tokens;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tls::Rules;

const CLIENT_PORT: u16 = 2379;
/// The Consul gossip port. Servers started through the `consul` symlink use it as their client
/// port, because `retry_join` addresses point to it.
pub(super) const SERF_PORT: u16 = 8301;
const HTTP_PORT: u16 = 8500;
const DNS_PORT: u16 = 8600;
/// The maximum length of a node name, in bytes. The node name becomes part of DNS names.
const NAME_BYTES_MAX: usize = 200;

/// The fully resolved configuration of an agent process.
#[derive(Debug)]
pub struct Options {
    /// The flags, with any missing certificate paths filled in from the configuration files.
    pub args: AgentArgs,
    /// The configuration sources, kept so that they can be reloaded.
    pub files: Files,
    /// The contents of the configuration files at startup.
    pub config: Config,
    /// The host's name in the catalog.
    pub name: String,
    /// The host's catalog address at startup.
    pub address: IpAddr,
    /// Whether the address was configured explicitly or detected. A detected address may change.
    pub address_source: AddressSource,
    /// The directory that stores the node ID and the services and checks registered through the
    /// API.
    pub data_dir: PathBuf,
    /// The configuration for connections to the servers.
    pub upstream: proxy::Config,
    /// The listeners for the Consul HTTP API.
    pub http: Vec<HttpListen>,
    /// The addresses to listen on for DNS queries.
    pub dns: Vec<SocketAddr>,
    /// The settings shared by all listeners.
    pub settings: ConsulSettings,
    /// The default port for server addresses that do not include one.
    join_port: u16,
}

/// A listener for the Consul HTTP API.
#[derive(Clone, Copy, Debug)]
pub struct HttpListen {
    /// The address to listen on.
    pub address: SocketAddr,
    /// Whether TLS is required.
    pub is_secure: bool,
}

impl Options {
    /// Loads the configuration files and merges them with the flags. Flags take precedence.
    pub fn resolve(mut args: AgentArgs, sources: Sources) -> Result<Self, String> {
        let files = Files::new(sources, args.enable_local_script_checks);
        let config = files.load()?;
        files.check(&config, raise_file_limit())?;
        if config.is_server == Some(true) {
            return Err("this is a server configuration, which `trimaran agent` cannot run\n  \
                 try: trimaran server --consul-config-dir DIR"
                .into());
        }
        let data_dir = args.data_dir.clone().or_else(|| config.data_dir.clone());
        let data_dir =
            data_dir.ok_or("the agent requires a data directory\n  try: --data-dir DIR")?;
        let usual_port = if args.is_consul { SERF_PORT } else { CLIENT_PORT };
        let (join, port) = match args.join.as_slice() {
            [] => (&config.join, number(config.ports.serf_lan).unwrap_or(usual_port)),
            _ => (&args.join, usual_port),
        };
        if join.is_empty() && !args.is_consul && args.config_dir.is_empty() {
            return Err(
                "the agent requires the address of a server to join\n  try: --join HOST:PORT"
                    .into(),
            );
        }
        let join: Vec<String> = join.iter().map(|it| with_port(it, port)).collect();
        complete_tls(&mut args.tls, &config)?;
        let is_verified = config.tls.verify_outgoing == Some(true);
        crate::sources::settings::variables::check_secrets(&ProcessEnv).check()?;
        if args.is_consul {
            variables::reject_unsupported(&ProcessEnv)?;
        }
        let has_tls = is_verified
            || args.tls.cacert.is_some()
            || args.tls.cert.is_some()
            || join.iter().any(|it| it.starts_with("https://"));
        args.tls.server_crl_file = variables::revocation_list(&ProcessEnv, has_tls)?;
        if args.tls.trusted_ca_file.is_some() && args.tls.client_crl_file.is_none() {
            args.tls.client_crl_file.clone_from(&args.tls.server_crl_file);
        }
        let is_plain = |it: &&String| {
            it.split_once("://").is_some_and(|(scheme, _)| !["https", "unixs"].contains(&scheme))
        };
        if is_verified && let Some(plain) = join.iter().find(is_plain) {
            return Err(format!(
                "verify_outgoing is enabled, but {plain} does not use TLS\n  \
                 try: use an https:// URL"
            ));
        }
        let settings = settings(&args, &config)?;
        let mut rules = tls_rules(&config.tls.internal_rpc)?;
        rules.server_alias =
            is_verified.then(|| server_name_in(&settings.datacenter, &settings.domain));
        rules.requires_alias = config.tls.verify_server_hostname == Some(true);
        let options = Self {
            name: name(&args, &config)?,
            address: address(&args, &config, &join)?,
            address_source: match configured_address(&args, &config) {
                Some(_) => AddressSource::Configured,
                None => AddressSource::Detected { servers: join.clone() },
            },
            upstream: args.tls.config(&join, rules, tls_rules(&config.tls.https)?)?,
            http: http(&args, &config)?,
            dns: dns(&args, &config)?,
            settings,
            join_port: port,
            data_dir,
            args,
            files,
            config,
        };
        options.check_listeners().map(|()| options)
    }

    /// Returns the URL for a server that is not listed in the configuration. Any scheme in
    /// `address` is ignored, because only the configuration determines whether TLS is used.
    pub fn server_url(&self, address: &str) -> String {
        let scheme = if self.upstream.upstream_tls.is_some() { "https" } else { "http" };
        let address = address.rsplit("://").next().unwrap_or(address);
        format!("{scheme}://{}", with_port(address, self.join_port))
    }

    /// Returns the agent's ACL tokens for `config`. Token files are re-read on every call, so that
    /// a reload picks up changes.
    pub fn tokens(&self, config: &Config) -> Result<Tokens, String> {
        let of = |flag, file: &Option<String>, setting: &Option<Token>| match file {
            Some(path) => read_token(flag, path),
            None => Ok(setting.as_ref().map(|it| it.secret().to_owned()).unwrap_or_default()),
        };
        let tokens = &config.acl.tokens;
        Ok(Tokens {
            default: of("default-token-file", &self.args.default_token_file, &tokens.default)?,
            agent: of("token-file", &self.args.token_file, &tokens.agent)?,
            dns: of("dns-token-file", &self.args.dns_token_file, &tokens.dns)?,
            recovery: tokens
                .agent_recovery
                .as_ref()
                .map(|it| it.secret().to_owned())
                .unwrap_or_default(),
        })
    }

    /// Returns the minimum log level.
    pub fn log_level(&self) -> &str {
        self.args.log_level.as_deref().unwrap_or(log_level(&self.config))
    }

    /// Returns true if the host is deregistered from the catalog on SIGTERM.
    pub fn leaves_on_terminate(&self) -> bool {
        self.args.leave_on_terminate
            || self.config.leave_on_terminate.unwrap_or(self.args.is_consul)
    }

    /// Returns true if the host is deregistered from the catalog on SIGINT.
    pub fn leaves_on_interrupt(&self) -> bool {
        let skips = self.config.skip_leave_on_interrupt.unwrap_or(!self.args.is_consul);
        self.args.leave_on_terminate || !skips
    }

    /// Returns the listeners that other machines can connect to without a client certificate.
    pub fn open_listeners(&self) -> impl Iterator<Item = SocketAddr> {
        let is_verified =
            |it: &&HttpListen| it.is_secure && self.args.tls.trusted_ca_file.is_some();
        let http = self.http.iter().filter(move |it| !is_verified(it)).map(|it| it.address);
        http.chain(self.dns.iter().copied()).filter(|it| !it.ip().is_loopback())
    }

    /// Returns how long cached DNS results are served when no server is reachable.
    pub fn dns_max_stale(&self) -> Duration {
        self.args.dns_max_stale.or(self.config.dns_max_stale).unwrap_or(Freshness::STALE_MAX)
    }

    /// Validates the listeners. The agent cannot tell whether the cluster has ACLs enabled, so a
    /// non-loopback listener must require client certificates unless `--insecure` is set.
    fn check_listeners(&self) -> Result<(), String> {
        if self.upstream.client_tls.is_none() && self.http.iter().any(|it| it.is_secure) {
            return Err(
                "an https listener requires a certificate\n  try: set --cert-file and --key-file"
                    .into(),
            );
        }
        if self.args.tls.trusted_ca_file.is_some() && !self.http.iter().any(|it| it.is_secure) {
            return Err(
                "--trusted-ca-file has no effect without TLS, and no listener uses TLS\n  \
                        try: add an https:// URL to --listen-consul-urls, or remove the flag"
                    .into(),
            );
        }
        match self.open_listeners().next().filter(|_| !self.args.insecure) {
            None => Ok(()),
            Some(address) => Err(format!(
                "{address} can be reached from other machines, and would give unauthenticated \
                 clients access to the cluster\n  \
                 try: listen on 127.0.0.1, or add --insecure if the network is trusted or the \
                 cluster has ACLs enabled"
            )),
        }
    }
}

/// Returns the DNS name that distinguishes a server certificate from an agent certificate.
pub(super) fn server_name(config: &Config) -> String {
    let datacenter = config.datacenter.as_deref().unwrap_or("dc1");
    server_name_in(datacenter, config.domain.as_deref().unwrap_or("consul"))
}

/// Like [`server_name`], but for a datacenter and domain that may have been overridden by flags.
pub(super) fn server_name_in(datacenter: &str, domain: &str) -> String {
    format!("server.{datacenter}.{domain}")
}

/// Returns the configured log level, translated to the etcd level name.
pub const fn log_level(config: &Config) -> &'static str {
    match config.log_level {
        Some(LogLevel::Trace | LogLevel::Debug) => "debug",
        Some(LogLevel::Info) | None => "info",
        Some(LogLevel::Warn) => "warn",
        Some(LogLevel::Error) => "error",
    }
}

/// Returns the log format, or `None` to use the default. Consul logs plain text unless JSON is
/// enabled.
pub const fn log_format(config: &Config, is_consul: bool) -> Option<&'static str> {
    match config.log_json {
        Some(true) => Some("json"),
        None if !is_consul => None,
        _ => Some("console"),
    }
}

pub(super) fn min_version(endpoint: &TlsEndpoint) -> &'static str {
    if endpoint.requires_tls_13 == Some(true) { "TLS1.3" } else { "TLS1.2" }
}

pub(super) fn tls_rules(endpoint: &TlsEndpoint) -> Result<Rules, String> {
    Rules::parse(min_version(endpoint), "", "")
}

const fn number(port: Option<Port>) -> Option<u16> {
    match port {
        Some(Port::Number(port)) => Some(port),
        _ => None,
    }
}

/// Appends `port` to an address or URL that has no port. Unix socket URLs are returned unchanged.
pub(super) fn with_port(address: &str, port: u16) -> String {
    let has_port = address
        .rsplit_once(':')
        .is_some_and(|(_, it)| it.trim_end_matches('/').parse::<u16>().is_ok());
    let is_socket = address.starts_with("unix://") || address.starts_with("unixs://");
    match address.parse::<Ipv6Addr>() {
        Ok(address) => format!("[{address}]:{port}"),
        Err(_) if has_port || is_socket => address.into(),
        Err(_) => format!("{}:{port}", address.trim_end_matches('/')),
    }
}

/// Fills in the TLS file paths that were not given as flags from the configuration files.
fn complete_tls(args: &mut TlsArgs, config: &Config) -> Result<(), String> {
    let text = |path: &Option<PathBuf>| path.as_deref().map(Path::display).map(|it| it.to_string());
    let servers = &config.tls.internal_rpc;
    let clients = &config.tls.https;
    if config.tls.verify_outgoing == Some(true) && args.cacert.is_none() {
        args.cacert.clone_from(&servers.ca_file);
    }
    if config.tls.verify_outgoing == Some(true) && args.cert.is_none() {
        args.cert = text(&servers.cert_file);
        args.key = text(&servers.key_file);
    }
    if matches!(config.ports.https, Some(Port::Number(_))) && args.cert_file.is_none() {
        args.cert_file = text(&clients.cert_file);
        args.key_file = text(&clients.key_file);
    }
    if clients.verify_incoming == Some(true)
        && args.cert_file.is_some()
        && args.trusted_ca_file.is_none()
    {
        args.trusted_ca_file =
            Some(clients.ca_file.clone().ok_or("verify_incoming requires ca_file")?);
    }
    Ok(())
}

pub(super) fn name(args: &AgentArgs, config: &Config) -> Result<String, String> {
    let host = || rustix::system::uname().nodename().to_string_lossy().into_owned();
    let name = args.name.clone().or_else(|| config.node_name.clone()).unwrap_or_else(host);
    if name.is_empty()
        || name.len() > NAME_BYTES_MAX
        || !name.bytes().all(|it| it.is_ascii_graphic() && it != b'/')
    {
        return Err(format!(
            "invalid node name {name:?}; expected up to {NAME_BYTES_MAX} ASCII characters, with \
             no spaces or slashes\n  \
             try: --name NAME"
        ));
    }
    Ok(name)
}

/// Returns the host's address if the operator configured one explicitly.
fn configured_address(args: &AgentArgs, config: &Config) -> Option<IpAddr> {
    let given = [args.advertise_address, config.advertise_addr, config.bind_addr];
    given.into_iter().flatten().find(|it| !it.is_unspecified())
}

pub(super) fn address(
    args: &AgentArgs,
    config: &Config,
    join: &[String],
) -> Result<IpAddr, String> {
    let towards = |server: &String| host::source_address(host::resolve(server)?);
    // On a server's own host, its hostname may resolve to loopback, so prefer any other address.
    let found = configured_address(args, config)
        .or_else(|| join.iter().filter_map(towards).min_by_key(IpAddr::is_loopback));
    found
        .map_or_else(agent_config::default_advertise_address, Ok)
        .map_err(|why| format!("{why}\n  try: --advertise-address IP"))
}

/// Returns the listen addresses that the configuration files specify for one protocol.
fn configured(config: &Config, own: &Option<Vec<IpAddr>>, port: Option<Port>) -> Vec<SocketAddr> {
    let Some(port) = number(port) else { return Vec::new() };
    let loopback = vec![Ipv4Addr::LOCALHOST.into()];
    let addresses = own.as_ref().or(config.client_addr.as_ref()).unwrap_or(&loopback);
    addresses.iter().map(|it| SocketAddr::new(*it, port)).collect()
}

pub(super) fn http(args: &AgentArgs, config: &Config) -> Result<Vec<HttpListen>, String> {
    const FLAG: &str = "listen-consul-urls";
    if args.listen_consul_urls.is_empty() {
        let plain = configured(
            config,
            &config.addresses.http,
            config.ports.http.or(Some(Port::Number(HTTP_PORT))),
        );
        // Consul starts without a certificate and fails every handshake, so skip the HTTPS listener
        // instead of returning an error.
        let has_certificate = args.tls.cert_file.is_some() || config.tls.https.cert_file.is_some();
        let secure = configured(
            config,
            &config.addresses.https,
            config.ports.https.filter(|_| has_certificate),
        );
        let plain = plain.into_iter().map(|address| HttpListen { address, is_secure: false });
        return Ok(plain
            .chain(secure.into_iter().map(|address| HttpListen { address, is_secure: true }))
            .collect());
    }
    let listen = |url: &String| {
        let found = urls::listen(FLAG, &urls::parse(FLAG, url)?.concat())?;
        let address = found.address.tcp().ok_or_else(|| {
            format!("invalid value {url:?} for --{FLAG}; expected http://IP:PORT")
        })?;
        Ok(HttpListen { address, is_secure: found.secure })
    };
    args.listen_consul_urls.iter().map(listen).collect()
}

pub(super) fn dns(args: &AgentArgs, config: &Config) -> Result<Vec<SocketAddr>, String> {
    match args.listen_dns_urls.as_slice() {
        [] => Ok(configured(
            config,
            &config.addresses.dns,
            config.ports.dns.or(Some(Port::Number(DNS_PORT))),
        )),
        [only] if only == "none" => Ok(Vec::new()),
        urls => urls.iter().map(|url| dns_address(url)).collect(),
    }
}

fn settings(args: &AgentArgs, config: &Config) -> Result<ConsulSettings, String> {
    let usual = ConsulSettings::default();
    let datacenter = args
        .consul_datacenter
        .clone()
        .or_else(|| config.datacenter.clone())
        .unwrap_or(usual.datacenter);
    let domain =
        args.consul_domain.clone().or_else(|| config.domain.clone()).unwrap_or(usual.domain);
    let domain = domain.trim_end_matches('.');
    if !is_label(&datacenter) || !domain.split('.').all(is_label) {
        return Err(format!(
            "the datacenter {datacenter:?} and the domain {domain:?} must both be valid DNS names"
        ));
    }
    Ok(ConsulSettings {
        datacenter: datacenter.to_ascii_lowercase(),
        domain: domain.to_ascii_lowercase(),
        session_ttl_min: config.session_ttl_min.unwrap_or(usual.session_ttl_min),
        dns: dns_settings(&config.dns),
        ..usual
    })
}

#[cfg(test)]
mod tests {
    use super::with_port;

    /// Regression test: the port used to be appended to the socket path.
    #[test]
    fn a_unix_socket_gets_no_port() {
        for socket in ["unix:///run/a.sock", "unixs://a.sock"] {
            assert_eq!(with_port(socket, 1), socket);
        }
        assert_eq!(with_port("unix", 1), "unix:1");
    }
}
