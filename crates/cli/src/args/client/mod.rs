//! Defines and resolves the options shared by all client commands, which follow etcdctl's. Uses
//! `env` and `value`.

pub(crate) mod options;
pub(crate) mod transport;

use clap::Args;
use flags::env::{Environment, resolve_option};
use std::path::PathBuf;

/// Endpoint, credential and output options. As in etcdctl, repeated `--endpoints` flags accumulate,
/// and the last value wins for every other option.
#[derive(Args, Debug, Default)]
#[command(next_help_heading = "Client options")]
pub(crate) struct ClientArgs {
    /// Client addresses of cluster members [default: 127.0.0.1:2379]
    #[arg(long, global = true, value_name = "HOST:PORT,…")]
    pub(crate) endpoints: Vec<String>,
    /// Discover endpoints from this domain's SRV records instead of using --endpoints
    #[arg(short, long, global = true, value_name = "DOMAIN")]
    pub(crate) discovery_srv: Option<String>,
    /// Suffix of the SRV service name to look up with --discovery-srv
    #[arg(long, global = true, value_name = "NAME")]
    pub(crate) discovery_srv_name: Option<String>,
    /// Setting this to `false` is not supported with --discovery-srv.
    #[arg(long, global = true, hide = true, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) insecure_discovery: Option<String>,
    /// Keyspace to use [default: default]
    #[arg(long, global = true, value_name = "NAME")]
    pub(crate) keyspace: Option<String>,
    /// User to authenticate as; prompts for the password if none is given
    #[arg(long, global = true, value_name = "NAME[:PASSWORD]", allow_hyphen_values = true)]
    pub(crate) user: Option<String>,
    /// Password for --user
    #[arg(long, global = true, value_name = "PASSWORD", allow_hyphen_values = true)]
    pub(crate) password: Option<String>,
    /// Token to authenticate with instead of --user
    #[arg(long, global = true, value_name = "TOKEN", allow_hyphen_values = true)]
    pub(crate) auth_jwt_token: Option<String>,
    /// Timeout for establishing a connection; 0 uses the command timeout [default: 2s]
    #[arg(long, global = true, value_name = "DURATION")]
    pub(crate) dial_timeout: Option<String>,
    /// Timeout for short-running commands [default: 5s]
    #[arg(long, global = true, value_name = "DURATION")]
    pub(crate) command_timeout: Option<String>,
    /// File that stores session state between commands, for --consistency session
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) session_file: Option<String>,
    /// Output format: simple, table, json, fields or protobuf [default: simple]
    #[arg(short, long, global = true, value_name = "FORMAT")]
    pub(crate) write_out: Option<String>,
    /// Print keys and values in hexadecimal, or IDs with -w fields and -w json
    #[arg(long, global = true, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) hex: Option<String>,
    /// Print the resolved client options to stderr
    #[arg(long, global = true, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) debug: Option<String>,
    /// Maximum request size for put, get, del and txn [default: the server's limit]
    #[arg(long, global = true, value_name = "BYTES")]
    pub(crate) max_request_bytes: Option<String>,
    /// Maximum response size for put, get, del and txn [default: 2 GiB]
    #[arg(long, global = true, value_name = "BYTES")]
    pub(crate) max_recv_bytes: Option<String>,
    /// Accepted for compatibility with etcdctl and ignored. The client manages its own keepalive
    /// pings.
    #[arg(long, global = true, hide = true)]
    pub(crate) keepalive_time: Option<String>,
    /// Accepted for compatibility with etcdctl and ignored.
    #[arg(long, global = true, hide = true)]
    pub(crate) keepalive_timeout: Option<String>,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
}

impl ClientArgs {
    /// Returns true if a flag or an environment variable specifies the cluster's endpoints.
    pub(crate) fn has_endpoints(&self, environment: &dyn Environment) -> bool {
        !self.endpoints.is_empty()
            || resolve_option(None, "endpoints", "ETCDCTL_", environment).is_some()
            || options::ClientOptions::resolve(self, environment).given("discovery-srv").is_some()
    }
}

/// Client TLS options.
#[derive(Args, Debug, Default)]
#[command(next_help_heading = "Client options")]
pub(crate) struct TlsArgs {
    /// Directory containing ca.crt, USER.crt and USER.key, as an alternative to --cacert, --cert
    /// and --key. USER is the --user name, or root. Create the client files with
    /// `trimaran certs client USER`
    #[arg(long, global = true, value_name = "DIR")]
    pub(crate) certs_dir: Option<PathBuf>,
    /// CA bundle used to verify server certificates [default: the system trust store]
    #[arg(id = "tls-cacert", long = "cacert", global = true, value_name = "FILE")]
    pub(crate) cacert: Option<String>,
    /// Client certificate
    #[arg(id = "tls-cert", long = "cert", global = true, value_name = "FILE")]
    pub(crate) cert: Option<String>,
    /// Private key for --cert
    #[arg(id = "tls-key", long = "key", global = true, value_name = "FILE")]
    pub(crate) key: Option<String>,
    /// Accept any server certificate (insecure)
    #[arg(long, global = true, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) insecure_skip_tls_verify: Option<String>,
    /// Connect without TLS to endpoints that have no scheme, unless another TLS option is set
    /// [default: true]
    #[arg(long, global = true, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) insecure_transport: Option<String>,
}
