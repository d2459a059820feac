//! Defines the TLS flags of `server`, with etcd's names and unparsed values.

use clap::Args;

/// Every flag keeps what was said; `tls` gives it meaning. `true` and `false` may stand behind a `=`.
#[derive(Args, Debug, Default)]
#[command(next_help_heading = "TLS, for URLs that begin with https://")]
pub(crate) struct TlsArgs {
    /// The certificate that clients see, in PEM; it is read again when it changes, like all these files
    #[arg(long, value_name = "FILE")]
    pub(crate) cert_file: Option<String>,
    /// Its private key
    #[arg(long, value_name = "FILE")]
    pub(crate) key_file: Option<String>,
    /// The authorities that sign the certificates of clients; with it clients must show one
    #[arg(long, value_name = "FILE")]
    pub(crate) trusted_ca_file: Option<String>,
    /// The common name in a client's certificate is its user
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) client_cert_auth: Option<String>,
    /// Revoked certificates of clients; those who show one are cut off
    #[arg(long, value_name = "FILE")]
    pub(crate) client_crl_file: Option<String>,
    /// Make a certificate for clients that nobody vouches for
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) auto_tls: Option<String>,
    /// How many years that one is valid [default: 1]
    #[arg(long, value_name = "YEARS")]
    pub(crate) self_signed_cert_validity: Option<String>,
    /// The certificate that this node shows to the others, who must reach it at a host in it
    #[arg(long, value_name = "FILE")]
    pub(crate) peer_cert_file: Option<String>,
    /// Its private key
    #[arg(long, value_name = "FILE")]
    pub(crate) peer_key_file: Option<String>,
    /// The authorities that sign the certificates of nodes
    #[arg(long, value_name = "FILE")]
    pub(crate) peer_trusted_ca_file: Option<String>,
    /// Nodes must show a certificate: they always do
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) peer_client_cert_auth: Option<String>,
    /// The common names that certificates of nodes may have [default: any, for the host of a member]
    #[arg(long, value_name = "NAME,…")]
    pub(crate) peer_cert_allowed_cn: Option<String>,
    /// The hosts that certificates of nodes may be for [default: that of the member]
    #[arg(long, value_name = "HOST,…")]
    pub(crate) peer_cert_allowed_hostname: Option<String>,
    /// Revoked certificates of nodes
    #[arg(long, value_name = "FILE")]
    pub(crate) peer_crl_file: Option<String>,
    /// Refused: nobody vouches for such certificates, so any machine could say that it is a node.
    #[arg(long, hide = true, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) peer_auto_tls: Option<String>,
    /// TLS1.2 or TLS1.3 [default: TLS1.2]
    #[arg(long, value_name = "VERSION")]
    pub(crate) tls_min_version: Option<String>,
    /// TLS1.2 or TLS1.3 [default: TLS1.3]
    #[arg(long, value_name = "VERSION")]
    pub(crate) tls_max_version: Option<String>,
    /// The cipher suites of TLS 1.2 that are allowed [default: all that are secure]
    #[arg(long, value_name = "NAME,…")]
    pub(crate) cipher_suites: Option<String>,
}
