//! Defines the flags of `server` for Consul's clients and for DNS.

use clap::Args;

/// The flags for Consul's clients and for DNS.
#[derive(Args, Debug, Default)]
#[command(next_help_heading = "Consul options")]
pub struct ConsulArgs {
    /// URLs to listen on for Consul's clients: http, or https with the certificate of the client port. The client
    /// ports then serve /v1/ too [default: none]
    #[arg(long, value_name = "URL,…")]
    pub listen_consul_urls: Option<String>,
    /// URLs at which to answer DNS queries for services, over UDP and TCP: dns://IP:PORT [default: none]
    #[arg(long, value_name = "URL,…")]
    pub listen_dns_urls: Option<String>,
    /// Name of the datacenter [default: dc1]
    #[arg(long, value_name = "NAME")]
    pub consul_datacenter: Option<String>,
    /// DNS domain of services and nodes [default: consul]
    #[arg(long, value_name = "DOMAIN")]
    pub consul_domain: Option<String>,
    /// Shortest TTL of a session, 100ms to 24h; a session ends after twice its TTL [default: 10s]
    #[arg(long, value_name = "TIME")]
    pub consul_session_ttl_min: Option<String>,
    /// Size limit for a value, at most 8388608 [default: 524288]
    #[arg(long, value_name = "BYTES")]
    pub consul_max_value_bytes: Option<String>,
    /// Default policy of the ACLs: allow or deny. deny also requires their bootstrap, and replaces a stored allow
    /// [default: the stored one; a bootstrap stores deny]
    #[arg(long, value_name = "POLICY")]
    pub consul_acl_default_policy: Option<String>,
    /// Directories or files with the services and checks of this node's agent; SIGHUP reads them again [default: none]
    #[arg(long, value_name = "PATH,…")]
    pub consul_config_dir: Option<String>,
    /// File with the token whose rights DNS queries have [default: the default token, or else the anonymous one]
    #[arg(long, value_name = "FILE")]
    pub dns_token_file: Option<String>,
}
