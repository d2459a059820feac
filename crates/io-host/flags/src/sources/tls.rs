//! Defines the TLS flags of `server`, with etcd's names and unparsed values.

use clap::Args;

/// The TLS flags. A boolean flag accepts `=true` and `=false`.
#[derive(Args, Debug, Default)]
#[command(next_help_heading = "TLS options (for https:// URLs)")]
pub struct ServerTlsArgs {
    /// Server certificate for clients, in PEM; all TLS files are reloaded when they change
    #[arg(long, value_name = "FILE")]
    pub cert_file: Option<String>,
    /// Private key of --cert-file
    #[arg(long, value_name = "FILE")]
    pub key_file: Option<String>,
    /// CA certificates that verify clients; if set, clients must present a certificate
    #[arg(long, value_name = "FILE")]
    pub trusted_ca_file: Option<String>,
    /// Authenticate clients by the common name of their certificate
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub client_cert_auth: Option<String>,
    /// Proxies that may name their callers: by the common name of the proxy's certificate, or by its IP address if it
    /// may name only their addresses
    #[arg(long, value_name = "NAME,…")]
    pub trusted_proxy: Option<String>,
    /// Revocation list for client certificates; connections with a revoked one are closed
    #[arg(long, value_name = "FILE")]
    pub client_crl_file: Option<String>,
    /// Generate a self-signed server certificate for clients
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub auto_tls: Option<String>,
    /// Validity of the generated certificates [default: 1]
    #[arg(long, value_name = "YEARS")]
    pub self_signed_cert_validity: Option<String>,
    /// Certificate for other nodes; must be valid for the host of the peer URL
    #[arg(long, value_name = "FILE")]
    pub peer_cert_file: Option<String>,
    /// Private key of --peer-cert-file
    #[arg(long, value_name = "FILE")]
    pub peer_key_file: Option<String>,
    /// Certificate for dialling other nodes [default: --peer-cert-file]
    #[arg(long, value_name = "FILE")]
    pub peer_client_cert_file: Option<String>,
    /// Private key of --peer-client-cert-file
    #[arg(long, value_name = "FILE")]
    pub peer_client_key_file: Option<String>,
    /// CA certificates that verify other nodes
    #[arg(long, value_name = "FILE")]
    pub peer_trusted_ca_file: Option<String>,
    /// Accepted for compatibility; peer TLS always requires certificates
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub peer_client_cert_auth: Option<String>,
    /// Common names allowed in peer certificates [default: any, if valid for the member's host]
    #[arg(long, value_name = "NAME,…")]
    pub peer_cert_allowed_cn: Option<String>,
    /// Hosts allowed in peer certificates [default: the member's host]
    #[arg(long, value_name = "HOST,…")]
    pub peer_cert_allowed_hostname: Option<String>,
    /// Revocation list for peer certificates
    #[arg(long, value_name = "FILE")]
    pub peer_crl_file: Option<String>,
    /// Generate a self-signed peer certificate; it authenticates nobody, so beyond loopback it needs --insecure
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub peer_auto_tls: Option<String>,
    /// Minimum TLS version: TLS1.2 or TLS1.3 [default: TLS1.2]
    #[arg(long, value_name = "VERSION")]
    pub tls_min_version: Option<String>,
    /// Maximum TLS version: TLS1.2 or TLS1.3 [default: TLS1.3]
    #[arg(long, value_name = "VERSION")]
    pub tls_max_version: Option<String>,
    /// Allowed TLS 1.2 cipher suites [default: all secure ones]
    #[arg(long, value_name = "NAME,…")]
    pub cipher_suites: Option<String>,
}
