//! Defines the arguments of the commands that use Consul's API: `service`, and `import` of an export.

use clap::{Args, Subcommand};
use flags::duration;
use std::time::Duration;

/// The credentials of Consul's API.
#[derive(Args, Debug)]
pub(crate) struct TokenArgs {
    /// Secret of a Consul token, in place of --user [default: CONSUL_HTTP_TOKEN]
    #[arg(long, global = true, value_name = "SECRET")]
    pub(crate) token: Option<String>,
}

/// `service`.
#[derive(Args, Debug)]
pub(crate) struct ServiceArgs {
    #[command(flatten)]
    pub(crate) token: TokenArgs,
    #[command(subcommand)]
    pub(crate) command: ServiceCommand,
}

/// The subcommands of `service`.
#[derive(Subcommand, Debug)]
pub(crate) enum ServiceCommand {
    /// List all services, and count their instances by health
    List,
    /// List the instances of a service, with their addresses and health
    Show {
        /// Name of the service
        name: String,
    },
    /// Register an instance of a service at an agent, or replace it
    ///
    /// The agent at the first endpoint that responds keeps the instance and runs its checks; `localhost` in a check means
    /// that agent's host. An instance is critical until its check passes, and when its agent has failed.
    Register(Box<RegisterArgs>),
    /// Remove an instance and its checks
    ///
    /// The agent that holds it must be among the endpoints, unless its node has no agent or a failed one. An instance from
    /// a configuration file returns when the agent reads that file again.
    Deregister {
        /// ID of the instance
        id: String,
        /// Node of the instance, as `service show` prints it [default: that of the first endpoint]
        #[arg(long, value_name = "NAME")]
        node: Option<String>,
    },
}

/// `service register`.
#[derive(Args, Debug)]
pub(crate) struct RegisterArgs {
    /// Name of the service
    pub(crate) name: String,
    /// ID of the instance, unique on its node [default: NAME]
    #[arg(long)]
    pub(crate) id: Option<String>,
    /// Address of the instance [default: that of its node]
    #[arg(long, value_name = "HOST")]
    pub(crate) address: Option<String>,
    /// Port of the instance
    #[arg(long)]
    pub(crate) port: Option<u16>,
    /// Tag of the instance; may be repeated
    #[arg(long = "tag", value_name = "TAG")]
    pub(crate) tags: Vec<String>,
    /// Metadata of the instance; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    pub(crate) meta: Vec<(String, String)>,
    /// Check that a GET of this URL succeeds
    #[arg(long, value_name = "URL", group = "check")]
    pub(crate) check_http: Option<String>,
    /// Check that this address accepts connections
    #[arg(long, value_name = "HOST:PORT", group = "check")]
    pub(crate) check_tcp: Option<String>,
    /// Check the gRPC health service at this address
    #[arg(long, value_name = "HOST:PORT[/SERVICE]", group = "check")]
    pub(crate) check_grpc: Option<String>,
    /// Check that the instance reports within each such time, by PUT /v1/agent/check/pass/service:ID
    #[arg(long, value_name = "TIME", group = "check", value_parser = duration::parse)]
    pub(crate) check_ttl: Option<Duration>,
    /// Time between the runs of an HTTP, TCP or gRPC check [default: 10s]
    #[arg(long, value_name = "TIME", requires = "check", conflicts_with = "check_ttl", value_parser = duration::parse)]
    pub(crate) check_interval: Option<Duration>,
    /// Remove the instance when its check has been critical for this long [default: never]
    #[arg(long, value_name = "TIME", requires = "check", value_parser = duration::parse)]
    pub(crate) deregister_after: Option<Duration>,
}

fn pair(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}
