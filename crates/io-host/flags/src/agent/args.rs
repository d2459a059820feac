//! Defines the flags of `trimaran agent`.

use crate::duration;
use crate::keys::KeyArgs;
use crate::proxy::TlsArgs;
use clap::Parser;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

/// Run the agent that registers a host's services and runs their health checks
///
/// The agent serves the Consul HTTP API and DNS to local applications, keeps the catalog in sync
/// with the services they register, and fails over transparently when a server goes down. Send
/// SIGHUP to reload the configuration. Flags take precedence over configuration files.
#[derive(Parser, Debug, Default)]
#[command(name = "trimaran agent", args_override_self = true)]
pub struct AgentArgs {
    /// Name of this host in the catalog [default: the hostname]
    #[arg(long, value_name = "NAME")]
    pub(super) name: Option<String>,
    /// Client addresses of one or more servers (default port 2379); the remaining servers are
    /// discovered automatically
    #[arg(long, value_name = "HOST[:PORT],…", value_delimiter = ',')]
    pub(super) join: Vec<String>,
    /// Directory that stores the node ID and the services and checks registered through the API
    #[arg(long, value_name = "DIR")]
    pub(super) data_dir: Option<PathBuf>,
    /// Consul JSON or HCL configuration file, or a directory of them, with settings, services and
    /// checks; may be repeated
    #[arg(long, value_name = "PATH", visible_alias = "config-file")]
    pub config_dir: Vec<PathBuf>,
    /// Address to advertise for this host in the catalog [default: the local address used to reach
    /// a server]
    #[arg(long, value_name = "IP")]
    pub(super) advertise_address: Option<IpAddr>,
    /// URLs to listen on for Consul clients [default: http://127.0.0.1:8500]
    #[arg(long, value_name = "URL,…", value_delimiter = ',')]
    pub(super) listen_consul_urls: Vec<String>,
    /// URLs to listen on for DNS queries (UDP and TCP), or `none` [default: dns://127.0.0.1:8600]
    #[arg(long, value_name = "URL,…", value_delimiter = ',')]
    pub(super) listen_dns_urls: Vec<String>,
    /// Datacenter name; must match the servers [default: dc1]
    #[arg(long, value_name = "NAME")]
    pub(super) consul_datacenter: Option<String>,
    /// DNS domain for service and node lookups [default: consul]
    #[arg(long, value_name = "DOMAIN")]
    pub(super) consul_domain: Option<String>,
    /// How long to keep serving cached DNS results when no server is reachable [default: 1h]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    pub(super) dns_max_stale: Option<Duration>,
    /// Allow checks defined in configuration files to run scripts
    #[arg(long)]
    pub(super) enable_local_script_checks: bool,
    /// Deregister this host from the catalog on SIGTERM or SIGINT, which invalidates its sessions
    #[arg(long)]
    pub(super) leave_on_terminate: bool,
    /// Allow listening on a non-loopback address without verifying client certificates
    #[arg(long)]
    pub(super) insecure: bool,
    /// Log level: debug, info, warn or error [default: info]
    #[arg(long, value_name = "LEVEL")]
    pub(super) log_level: Option<String>,
    /// File containing the agent's own ACL token, which needs write access to the agent's node
    #[arg(long, value_name = "FILE", help_heading = "Tokens")]
    pub(super) token_file: Option<String>,
    /// File containing the ACL token for requests that do not provide one
    #[arg(long, value_name = "FILE", help_heading = "Tokens")]
    pub(super) default_token_file: Option<String>,
    /// File containing the ACL token used to authorize DNS queries
    #[arg(long, value_name = "FILE", help_heading = "Tokens")]
    pub(super) dns_token_file: Option<String>,
    /// The flags that supply the master keys.
    #[command(flatten, next_help_heading = "Encryption")]
    pub keys: KeyArgs,
    #[command(flatten)]
    pub(super) tls: TlsArgs,
    /// True if the agent was invoked as `consul agent`, and so uses Consul's defaults.
    #[arg(skip)]
    pub is_consul: bool,
}

impl AgentArgs {
    /// Returns the arguments implied by `consul agent`. They include `--insecure`: Consul also
    /// listens on loopback by default, so any other address was chosen deliberately by the
    /// operator.
    pub fn of_consul() -> Self {
        Self { is_consul: true, insecure: true, ..Self::default() }
    }
}
