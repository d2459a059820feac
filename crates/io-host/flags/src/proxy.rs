//! Defines the flags for `trimaran proxy`, and the TLS flags shared by the proxy and the agent.

use crate::env::{Environment, ProcessEnv, variable};
use crate::resolve::security::{FileFlag, pair};
use clap::{Args, Parser};
use client::{Consistency, Policy};
use config::raise_file_limit;
use proxy::Config;
use std::net::SocketAddr;
use std::path::PathBuf;
use tls::{Files, Options, Role, Rules, Security};

/// The number of file descriptors that are not available to clients. They are reserved for member
/// connections, certificates and logging.
const FILES_RESERVED: u64 = 128;

/// Run a load-balancing proxy for unmodified clients
///
/// The proxy sends writes and linearizable reads to the leader, and spreads weaker reads across the
/// members. When a member fails, it retries requests and resumes watches. The proxy has no
/// permissions of its own. It also serves /health and /metrics.
#[derive(Parser, Debug)]
#[command(name = "trimaran proxy", args_override_self = true)]
pub struct ProxyArgs {
    /// Address to listen on for client connections
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:23790")]
    pub listen: String,
    /// Client addresses of one or more members; the remaining members are discovered automatically
    #[arg(
        long,
        value_name = "HOST:PORT,…",
        value_delimiter = ',',
        default_value = "127.0.0.1:2379"
    )]
    endpoints: Vec<String>,
    /// Keyspace for requests that do not specify one [default: default]
    #[arg(long, value_name = "NAME")]
    keyspace: Option<String>,
    /// Consistency level for reads that do not specify one: linearizable, session, bounded=TIME,
    /// eventual, or a list of levels with latency limits
    #[arg(long, value_name = "LEVEL,…", default_value = "linearizable")]
    consistency: Consistency,
    /// Load-balancing policy for all key requests: random, round-robin, least-outstanding,
    /// two-choices or nearest [default: two-choices, applied to weak reads only]
    #[arg(long, value_name = "POLICY")]
    policy: Option<Policy>,
    /// Memory available to the proxy, of which clients may use half [default: the cgroup's limit,
    /// or the machine's memory]
    #[arg(long, value_name = "SIZE", value_parser = memory_size)]
    memory_limit: Option<u64>,
    /// Memory limit for buffered client messages; a single connection can use up to a fifth of it
    /// [default: half of the memory limit]
    #[arg(long, value_name = "SIZE", value_parser = memory_size)]
    buffer_bytes: Option<u64>,
    /// Allow listening on a non-loopback address without verifying client certificates
    #[arg(long)]
    insecure: bool,
    /// Log level: debug, info, warn or error
    #[arg(long, value_name = "LEVEL", default_value = "info")]
    pub log_level: String,
    #[command(flatten)]
    tls: TlsArgs,
}

fn memory_size(text: &str) -> Result<u64, String> {
    let bytes = crate::value::size(text)?;
    if (16 << 20..1 << 40).contains(&bytes) {
        Ok(bytes)
    } else {
        Err("expected a size of at least 16MiB and less than 1TiB".into())
    }
}

/// The TLS flags shared by the proxy and the agent.
#[derive(Args, Debug, Default)]
pub(super) struct TlsArgs {
    /// Server certificate in PEM format; all TLS files are reloaded when they change
    #[arg(long, value_name = "FILE", help_heading = "TLS for clients")]
    pub(super) cert_file: Option<String>,
    /// Private key for --cert-file
    #[arg(long, value_name = "FILE", help_heading = "TLS for clients")]
    pub(super) key_file: Option<String>,
    /// CA certificates used to verify clients; if set, clients must present a certificate
    #[arg(long, value_name = "FILE", help_heading = "TLS for clients", requires = "cert_file")]
    pub(super) trusted_ca_file: Option<PathBuf>,
    /// Certificate revocation list (CRL) for client certificates
    #[arg(
        long,
        value_name = "FILE",
        help_heading = "TLS for clients",
        requires = "trusted_ca_file"
    )]
    pub(super) client_crl_file: Option<PathBuf>,
    /// CA certificates used to verify members [default: the system trust store]
    #[arg(long, value_name = "FILE", help_heading = "TLS to members")]
    pub(super) cacert: Option<PathBuf>,
    /// Client certificate to present to members; add its common name to --trusted-proxy on the
    /// members
    #[arg(long, value_name = "FILE", help_heading = "TLS to members")]
    pub(super) cert: Option<String>,
    /// Private key for --cert
    #[arg(long, value_name = "FILE", help_heading = "TLS to members")]
    pub(super) key: Option<String>,
    /// The CRL for member certificates. Only the agent sets this field, from an environment
    /// variable.
    #[arg(skip)]
    pub(super) server_crl_file: Option<PathBuf>,
}

impl TlsArgs {
    /// Returns an error if a TLS setting is given only as an environment variable. Only
    /// `trimaran server` reads its flags from the environment, and ignoring the variable here would
    /// leave the listener less secure than the operator expects.
    fn reject_variables(&self) -> Result<(), String> {
        for (flag, is_given) in [
            ("cert-file", self.cert_file.is_some()),
            ("trusted-ca-file", self.trusted_ca_file.is_some()),
            ("client-crl-file", self.client_crl_file.is_some()),
        ] {
            let variable = variable("TRIMARAN_", flag);
            if !is_given && ProcessEnv.get(&variable).is_some() {
                return Err(format!(
                    "{variable} has no effect, because only `trimaran server` reads it\n  \
                     try: pass --{flag} instead, or unset the variable"
                ));
            }
        }
        Ok(())
    }

    /// Loads the certificates and builds a proxy configuration for the given endpoints. `endpoints`
    /// may be empty, because an agent can join a cluster after it has started.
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
        config.limit_memory(config::memory::limit());
        let files = raise_file_limit().saturating_sub(FILES_RESERVED);
        config.connections_max =
            config.connections_max.min(usize::try_from(files).unwrap_or(usize::MAX));
        Ok(config)
    }
}

impl ProxyArgs {
    /// Loads the certificates and builds the proxy configuration.
    pub fn config(&self) -> Result<Config, String> {
        let mut config = self.tls.config(&self.endpoints, Rules::default(), Rules::default())?;
        if self.memory_limit.is_some() {
            config.limit_memory(self.memory_limit);
        }
        let buffer_bytes = self.buffer_bytes.and_then(|it| usize::try_from(it).ok());
        Ok(Config {
            keyspace: self.keyspace.clone(),
            consistency: self.consistency,
            policy: self.policy,
            buffer_bytes: buffer_bytes.unwrap_or(config.buffer_bytes),
            ..config
        })
    }

    /// Rejects a non-loopback listen address unless client certificates are required or
    /// `--insecure` is set. The proxy cannot tell whether the cluster has authentication enabled,
    /// so it cannot rely on that.
    pub fn check_exposure(&self, address: SocketAddr) -> Result<(), String> {
        if self.insecure || address.ip().is_loopback() || self.tls.trusted_ca_file.is_some() {
            return Ok(());
        }
        Err(format!(
            "--listen {address} can be reached from other machines, and would give \
             unauthenticated clients access to the cluster\n  \
             try: use --listen 127.0.0.1:{}, or require client certificates with --cert-file, \
             --key-file and --trusted-ca-file, or add --insecure if the network is trusted or \
             the cluster has authentication enabled",
            address.port()
        ))
    }
}
