//! Defines the arguments of the commands that use the Consul API: `service`, and `snapshot import`
//! for a Consul export.

use clap::{Args, Subcommand};
use flags::duration;
use std::time::Duration;

/// Credentials for the Consul API.
#[derive(Args, Debug)]
pub(crate) struct TokenArgs {
    /// Consul ACL token to use instead of --user [default: CONSUL_HTTP_TOKEN]
    #[arg(long, global = true, value_name = "SECRET")]
    pub(crate) token: Option<String>,
}

/// Arguments of `service`.
#[derive(Args, Debug)]
pub(crate) struct ServiceArgs {
    #[command(flatten)]
    pub(crate) token: TokenArgs,
    #[command(subcommand)]
    pub(crate) command: ServiceCommand,
}

/// Subcommands of `service`.
#[derive(Subcommand, Debug)]
pub(crate) enum ServiceCommand {
    /// List all services with their instance counts by health status
    List,
    /// List the instances of a service, with their addresses and health
    Show {
        /// Name of the service
        name: String,
    },
    /// Register a service instance with an agent, or replace an existing instance
    ///
    /// The instance is registered with the agent at the first endpoint that responds. That agent
    /// runs the health checks, so `localhost` in a check refers to the agent's host. An instance is
    /// critical until its check passes, and also while its agent is down.
    Register(Box<RegisterArgs>),
    /// Deregister a service instance and its health checks
    ///
    /// The agent that the instance is registered with must be listed in --endpoints, unless its
    /// node has no agent or the agent has failed. An instance defined in a configuration file is
    /// registered again when the agent reloads that file.
    Deregister {
        /// ID of the instance
        id: String,
        /// Node that the instance runs on, as shown by `service show` [default: the first
        /// endpoint's node]
        #[arg(long, value_name = "NAME")]
        node: Option<String>,
    },
}

/// Arguments of `service register`.
#[derive(Args, Debug)]
pub(crate) struct RegisterArgs {
    /// Name of the service
    pub(crate) name: String,
    /// Instance ID, which must be unique on its node [default: NAME]
    #[arg(long)]
    pub(crate) id: Option<String>,
    /// Address of the instance [default: the node's address]
    #[arg(long, value_name = "HOST")]
    pub(crate) address: Option<String>,
    /// Port of the instance
    #[arg(long)]
    pub(crate) port: Option<u16>,
    /// Tag to add to the instance; may be repeated
    #[arg(long = "tag", value_name = "TAG")]
    pub(crate) tags: Vec<String>,
    /// Metadata to add to the instance; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    pub(crate) meta: Vec<(String, String)>,
    /// Check that an HTTP GET request to this URL succeeds
    #[arg(long, value_name = "URL", group = "check")]
    pub(crate) check_http: Option<String>,
    /// Check that this address accepts TCP connections
    #[arg(long, value_name = "HOST:PORT", group = "check")]
    pub(crate) check_tcp: Option<String>,
    /// Check the gRPC health service at this address
    #[arg(long, value_name = "HOST:PORT[/SERVICE]", group = "check")]
    pub(crate) check_grpc: Option<String>,
    /// Require the instance to call PUT /v1/agent/check/pass/service:ID at least this often
    #[arg(long, value_name = "TIME", group = "check", value_parser = duration::parse)]
    pub(crate) check_ttl: Option<Duration>,
    /// Interval between HTTP, TCP or gRPC checks [default: 10s]
    #[arg(long, value_name = "TIME", requires = "check", conflicts_with = "check_ttl", value_parser = duration::parse)]
    pub(crate) check_interval: Option<Duration>,
    /// Deregister the instance after its check has been critical for this long [default: never]
    #[arg(long, value_name = "TIME", requires = "check", value_parser = duration::parse)]
    pub(crate) deregister_after: Option<Duration>,
}

fn pair(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}
