//! The flags of `proxy`, and the certificates of a proxy or an agent.

use crate::env::{Environment, ProcessEnv, variable};
use crate::resolve::security::{FileFlag, pair};
use clap::{Args, Parser};
use client::{Consistency, Policy};
use proxy::Config;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::net::SocketAddr;
use std::path::PathBuf;
use tls::{Files, Options, Role, Rules, Security};

/// Files that clients cannot take: connections to members, certificates and the log.
const FILES_RESERVED: u64 = 128;

/// Run a proxy that balances the calls of unmodified clients
///
/// Writes and linearizable reads go to the leader, and weaker reads are spread over the members. When a member fails,
/// calls are retried and watches resume. The proxy has no rights of its own. It serves /health and /metrics.
#[derive(Parser, Debug)]
#[command(name = "trimaran proxy", args_override_self = true)]
pub struct ProxyArgs {
    /// Address for clients
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:23790")]
    pub listen: String,
    /// Client addresses of members; the others are discovered
    #[arg(
        long,
        value_name = "HOST:PORT,…",
        value_delimiter = ',',
        default_value = "127.0.0.1:2379"
    )]
    endpoints: Vec<String>,
    /// Keyspace of calls that name none [default: default]
    #[arg(long, value_name = "NAME")]
    keyspace: Option<String>,
    /// Level of reads that name none: linearizable, session, bounded=TIME, eventual, or a list with latency limits
    #[arg(long, value_name = "LEVEL,…", default_value = "linearizable")]
    consistency: Consistency,
    /// Spread all calls on keys by random, round-robin, least-outstanding, two-choices or nearest [default: only weak
    /// reads, by two-choices]
    #[arg(long, value_name = "POLICY")]
    policy: Option<Policy>,
    /// Memory for the messages of all clients; one connection gets a fifth [default: 1GiB]
    #[arg(long, value_name = "SIZE", value_parser = buffer_size)]
    buffer_bytes: Option<u64>,
    /// Listen beyond this machine without verifying clients
    #[arg(long)]
    insecure: bool,
    /// Log level: debug, info, warn or error
    #[arg(long, value_name = "LEVEL", default_value = "info")]
    pub log_level: String,
    #[command(flatten)]
    tls: TlsArgs,
}

fn buffer_size(text: &str) -> Result<u64, String> {
    let bytes = crate::value::size(text)?;
    if (16 << 20..1 << 40).contains(&bytes) {
        Ok(bytes)
    } else {
        Err("expected at least 16MiB, and less than 1TiB".into())
    }
}

/// The certificates of a proxy or an agent.
#[derive(Args, Debug, Default)]
pub(super) struct TlsArgs {
    /// Server certificate, in PEM; all TLS files are reloaded when they change
    #[arg(long, value_name = "FILE", help_heading = "TLS for clients")]
    pub(super) cert_file: Option<String>,
    /// Private key of --cert-file
    #[arg(long, value_name = "FILE", help_heading = "TLS for clients")]
    pub(super) key_file: Option<String>,
    /// CA certificates that verify clients; if set, clients must present a certificate
    #[arg(long, value_name = "FILE", help_heading = "TLS for clients", requires = "cert_file")]
    pub(super) trusted_ca_file: Option<PathBuf>,
    /// Revocation list for client certificates
    #[arg(
        long,
        value_name = "FILE",
        help_heading = "TLS for clients",
        requires = "trusted_ca_file"
    )]
    pub(super) client_crl_file: Option<PathBuf>,
    /// CA certificates that verify members [default: the system's]
    #[arg(long, value_name = "FILE", help_heading = "TLS to members")]
    pub(super) cacert: Option<PathBuf>,
    /// Client certificate; members list its common name in --trusted-proxy
    #[arg(long, value_name = "FILE", help_heading = "TLS to members")]
    pub(super) cert: Option<String>,
    /// Private key of --cert
    #[arg(long, value_name = "FILE", help_heading = "TLS to members")]
    pub(super) key: Option<String>,
    /// Revocation list for the certificates of members. Only an agent sets it, from the environment.
    #[arg(skip)]
    pub(super) server_crl_file: Option<PathBuf>,
}

impl TlsArgs {
    /// Only `server` reads its flags from variables. An operator who sets one of these instead of the flag expects protection.
    fn reject_variables(&self) -> Result<(), String> {
        for (flag, is_given) in [
            ("cert-file", self.cert_file.is_some()),
            ("trusted-ca-file", self.trusted_ca_file.is_some()),
            ("client-crl-file", self.client_crl_file.is_some()),
        ] {
            let variable = variable("TRIMARAN_", flag);
            if !is_given && ProcessEnv.get(&variable).is_some() {
                return Err(format!(
                    "{variable} has no effect, because only a server reads it\n  try: --{flag}, or unset the variable"
                ));
            }
        }
        Ok(())
    }

    /// The settings for these members, with the certificates loaded. An agent may get its first member later.
    pub(super) fn config(
        &self,
        endpoints: &[String],
        to_members: Rules,
        for_clients: Rules,
    ) -> Result<Config, String> {
        self.reject_variables()?;
        let load = |files, role, rules| {
            Security::new(Options { files, rules, role }).map_err(|why| why.to_string())
        };
        let own = pair(
            FileFlag { name: "cert", path: self.cert.clone() },
            FileFlag { name: "key", path: self.key.clone() },
        )?;
        let is_secure = own.is_some() || self.cacert.is_some() || to_members.server_alias.is_some();
        let scheme = if is_secure { "https" } else { "http" };
        let url =
            |it: &String| if it.contains("://") { it.clone() } else { format!("{scheme}://{it}") };
        let mut config = Config::new(endpoints.iter().map(url).collect());
        if is_secure && endpoints.is_empty()
            || config.endpoints.iter().any(|url| url.starts_with("https://"))
        {
            let authorities = self.cacert.clone();
            let revoked = self.server_crl_file.clone();
            let files = Files { own, authorities, revoked, ..Files::default() };
            config.upstream_tls = Some(load(files, Role::Client { verify: true }, to_members)?);
        }
        let own = pair(
            FileFlag { name: "cert-file", path: self.cert_file.clone() },
            FileFlag { name: "key-file", path: self.key_file.clone() },
        )?;
        if own.is_some() {
            let authorities = self.trusted_ca_file.clone();
            let revoked = self.client_crl_file.clone();
            let role = Role::Server { client_certificates: authorities.is_some() };
            config.client_tls = Some(load(
                Files { own, authorities, revoked, ..Files::default() },
                role,
                for_clients,
            )?);
        }
        let contexts = config.client_tls.iter().chain(&config.upstream_tls);
        tls::check_revocation_lists(contexts).map_err(|why| why.to_string())?;
        let files = raise_file_limit().saturating_sub(FILES_RESERVED);
        config.connections_max =
            config.connections_max.min(usize::try_from(files).unwrap_or(usize::MAX));
        Ok(config)
    }
}

impl ProxyArgs {
    /// The settings of the proxy, with its certificates loaded.
    pub fn config(&self) -> Result<Config, String> {
        let config = self.tls.config(&self.endpoints, Rules::default(), Rules::default())?;
        let buffer_bytes = self.buffer_bytes.and_then(|it| usize::try_from(it).ok());
        Ok(Config {
            keyspace: self.keyspace.clone(),
            consistency: self.consistency,
            policy: self.policy,
            buffer_bytes: buffer_bytes.unwrap_or(config.buffer_bytes),
            ..config
        })
    }

    /// The proxy cannot know whether the cluster has users, so only certificates make it safe to listen openly.
    pub fn check_exposure(&self, address: SocketAddr) -> Result<(), String> {
        if self.insecure || address.ip().is_loopback() || self.tls.trusted_ca_file.is_some() {
            return Ok(());
        }
        Err(format!(
            "--listen {address} can be reached from other machines, and lets anybody through to the cluster\n  \
             try: --listen 127.0.0.1:{}, or --cert-file, --key-file and --trusted-ca-file, or add --insecure if the \
             network is trusted or the cluster has users",
            address.port()
        ))
    }
}

/// Raises the limit of open files as far as allowed, and returns it.
pub fn raise_file_limit() -> u64 {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}
