//! Defines the flags of `trimaran agent`.

use crate::duration;
use crate::keys::KeyArgs;
use crate::proxy::TlsArgs;
use clap::Parser;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

/// Run the agent of a host, which holds its services and runs their health checks
///
/// It serves Consul's HTTP API and DNS to the programs of its host, keeps the catalog equal to what they have registered,
/// and hides the failure of a server from them. SIGHUP reads the configuration again. A flag wins over a setting in a file.
#[derive(Parser, Debug, Default)]
#[command(name = "trimaran agent", args_override_self = true)]
pub struct AgentArgs {
    /// Name of the host in the catalog [default: the host name]
    #[arg(long, value_name = "NAME")]
    pub(super) name: Option<String>,
    /// Client addresses of servers, by default with the port 2379; the others are discovered
    #[arg(long, value_name = "HOST[:PORT],…", value_delimiter = ',')]
    pub(super) join: Vec<String>,
    /// Directory for the host's id, and for what clients register
    #[arg(long, value_name = "DIR")]
    pub(super) data_dir: Option<PathBuf>,
    /// Directory or file with settings, services and checks in Consul's JSON or HCL; may be repeated
    #[arg(long, value_name = "PATH", visible_alias = "config-file")]
    pub config_dir: Vec<PathBuf>,
    /// Address of the host in the catalog [default: the one from which it reaches a server]
    #[arg(long, value_name = "IP")]
    pub(super) advertise_address: Option<IpAddr>,
    /// URLs to listen on for Consul's clients [default: http://127.0.0.1:8500]
    #[arg(long, value_name = "URL,…", value_delimiter = ',')]
    pub(super) listen_consul_urls: Vec<String>,
    /// URLs at which to answer DNS queries, over UDP and TCP, or `none` [default: dns://127.0.0.1:8600]
    #[arg(long, value_name = "URL,…", value_delimiter = ',')]
    pub(super) listen_dns_urls: Vec<String>,
    /// Name of the datacenter, as the servers have it [default: dc1]
    #[arg(long, value_name = "NAME")]
    pub(super) consul_datacenter: Option<String>,
    /// DNS domain of services and nodes [default: consul]
    #[arg(long, value_name = "DOMAIN")]
    pub(super) consul_domain: Option<String>,
    /// For how long DNS uses its last answers while no server can be reached [default: 1h]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    pub(super) dns_max_stale: Option<Duration>,
    /// Let checks in the configuration run programs
    #[arg(long)]
    pub(super) enable_local_script_checks: bool,
    /// Remove the host from the catalog at SIGTERM and SIGINT, which ends its sessions
    #[arg(long)]
    pub(super) leave_on_terminate: bool,
    /// Listen beyond this machine without verifying clients
    #[arg(long)]
    pub(super) insecure: bool,
    /// Log level: debug, info, warn or error [default: info]
    #[arg(long, value_name = "LEVEL")]
    pub(super) log_level: Option<String>,
    /// File with the agent's own token, which must be allowed to write its node
    #[arg(long, value_name = "FILE", help_heading = "Tokens")]
    pub(super) token_file: Option<String>,
    /// File with the token of requests that have none
    #[arg(long, value_name = "FILE", help_heading = "Tokens")]
    pub(super) default_token_file: Option<String>,
    /// File with the token whose rights DNS queries have
    #[arg(long, value_name = "FILE", help_heading = "Tokens")]
    pub(super) dns_token_file: Option<String>,
    /// Where the master keys come from.
    #[command(flatten, next_help_heading = "Encryption")]
    pub keys: KeyArgs,
    #[command(flatten)]
    pub(super) tls: TlsArgs,
    /// Whether it runs as `consul agent`, with Consul's defaults.
    #[arg(skip)]
    pub is_consul: bool,
}

impl AgentArgs {
    /// The flags of `consul agent`. Consul's listeners are on loopback too, so one beyond it is the operator's choice.
    pub fn of_consul() -> Self {
        Self { is_consul: true, insecure: true, ..Self::default() }
    }
}
