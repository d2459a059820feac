//! Defines the TLS options of the client commands, as in etcdctl.

use clap::Args;

/// How servers with TLS are called.
#[derive(Args, Debug, Default)]
#[command(next_help_heading = "Client options")]
pub(crate) struct TlsArgs {
    /// The authorities that sign the certificates of servers [default: those of this machine]
    #[arg(id = "tls-cacert", long = "cacert", global = true, value_name = "FILE")]
    pub(crate) cacert: Option<String>,
    /// The certificate to show to servers
    #[arg(id = "tls-cert", long = "cert", global = true, value_name = "FILE")]
    pub(crate) cert: Option<String>,
    /// Its private key
    #[arg(id = "tls-key", long = "key", global = true, value_name = "FILE")]
    pub(crate) key: Option<String>,
    /// Take whatever certificate a server shows: it may be anybody's
    #[arg(long, global = true, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) insecure_skip_tls_verify: Option<String>,
    /// Speak without TLS to endpoints that say neither http:// nor https://, unless one of the
    /// options above is given [default: true]
    #[arg(long, global = true, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) insecure_transport: Option<String>,
}
