//! Defines the options that all client commands share, as in etcdctl, and resolves them. Uses `env` and `value`.

pub(crate) mod options;
pub(crate) mod transport;

use clap::Args;
use flags::env::{Environment, resolve_option};
use std::path::PathBuf;

/// The endpoints, credentials and output format. Repeated `--endpoints` add up, as in etcdctl; for every other option
/// the last value counts.
#[derive(Args, Debug, Default)]
#[command(next_help_heading = "Client options")]
pub(crate) struct ClientArgs {
    /// Client addresses of members [default: 127.0.0.1:2379]
    #[arg(long, global = true, value_name = "HOST:PORT,…")]
    pub(crate) endpoints: Vec<String>,
    /// Domain whose SRV records list the endpoints, in place of --endpoints
    #[arg(short, long, global = true, value_name = "DOMAIN")]
    pub(crate) discovery_srv: Option<String>,
    /// Suffix of the service name in the records of --discovery-srv
    #[arg(long, global = true, value_name = "NAME")]
    pub(crate) discovery_srv_name: Option<String>,
    /// `false` is refused together with --discovery-srv.
    #[arg(long, global = true, hide = true, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) insecure_discovery: Option<String>,
    /// Keyspace to use [default: default]
    #[arg(long, global = true, value_name = "NAME")]
    pub(crate) keyspace: Option<String>,
    /// User to authenticate as; prompts for a missing password
    #[arg(long, global = true, value_name = "NAME[:PASSWORD]", allow_hyphen_values = true)]
    pub(crate) user: Option<String>,
    /// Password of --user
    #[arg(long, global = true, value_name = "PASSWORD", allow_hyphen_values = true)]
    pub(crate) password: Option<String>,
    /// Token to authenticate with, in place of --user
    #[arg(long, global = true, value_name = "TOKEN", allow_hyphen_values = true)]
    pub(crate) auth_jwt_token: Option<String>,
    /// Timeout for a connection; 0 means that of the command [default: 2s]
    #[arg(long, global = true, value_name = "DURATION")]
    pub(crate) dial_timeout: Option<String>,
    /// Timeout for a short-running command [default: 5s]
    #[arg(long, global = true, value_name = "DURATION")]
    pub(crate) command_timeout: Option<String>,
    /// File that carries a session from one command to the next, for --consistency session
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) session_file: Option<String>,
    /// Output format: simple, table, json, fields or protobuf [default: simple]
    #[arg(short, long, global = true, value_name = "FORMAT")]
    pub(crate) write_out: Option<String>,
    /// Print keys and values in hexadecimal, or IDs with -w fields and -w json
    #[arg(long, global = true, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) hex: Option<String>,
    /// Print the client options on stderr
    #[arg(long, global = true, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) debug: Option<String>,
    /// Size limit for the request of put, get, del and txn [default: that of the server]
    #[arg(long, global = true, value_name = "BYTES")]
    pub(crate) max_request_bytes: Option<String>,
    /// Size limit for the response to put, get, del and txn [default: 2 GiB]
    #[arg(long, global = true, value_name = "BYTES")]
    pub(crate) max_recv_bytes: Option<String>,
    /// Accepted for etcdctl's scripts; the client chooses its own pings.
    #[arg(long, global = true, hide = true)]
    pub(crate) keepalive_time: Option<String>,
    /// As --keepalive-time.
    #[arg(long, global = true, hide = true)]
    pub(crate) keepalive_timeout: Option<String>,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
}

impl ClientArgs {
    /// Whether a flag or a variable says where the cluster is.
    pub(crate) fn has_endpoints(&self, environment: &dyn Environment) -> bool {
        !self.endpoints.is_empty()
            || resolve_option(None, "endpoints", "ETCDCTL_", environment).is_some()
            || options::ClientOptions::resolve(self, environment).given("discovery-srv").is_some()
    }
}

/// The TLS options of a client.
#[derive(Args, Debug, Default)]
#[command(next_help_heading = "Client options")]
pub(crate) struct TlsArgs {
    /// Directory with ca.crt, USER.crt and USER.key, in place of the next three; USER is that of --user, or root. `trimaran certs client USER` creates the last two
    #[arg(long, global = true, value_name = "DIR")]
    pub(crate) certs_dir: Option<PathBuf>,
    /// CA certificates that verify servers [default: the system's]
    #[arg(id = "tls-cacert", long = "cacert", global = true, value_name = "FILE")]
    pub(crate) cacert: Option<String>,
    /// Client certificate
    #[arg(id = "tls-cert", long = "cert", global = true, value_name = "FILE")]
    pub(crate) cert: Option<String>,
    /// Private key of --cert
    #[arg(id = "tls-key", long = "key", global = true, value_name = "FILE")]
    pub(crate) key: Option<String>,
    /// Accept any server certificate (insecure)
    #[arg(long, global = true, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) insecure_skip_tls_verify: Option<String>,
    /// Use no TLS for endpoints without a scheme, unless another TLS option is given [default: true]
    #[arg(long, global = true, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) insecure_transport: Option<String>,
}
