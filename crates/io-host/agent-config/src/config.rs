//! Defines an agent's configuration after all sources have been merged. A setting that does not
//! appear in any source is `None` or empty.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use treatment::Notices;

use crate::definition::Definition;

/// The supported Consul settings, along with notices about any others that were given.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Config {
    /// The node's name in the catalog.
    pub node_name: Option<String>,
    /// The node's UUID, in lowercase.
    pub node_id: Option<String>,
    /// The node's metadata.
    pub node_meta: BTreeMap<String, String>,
    /// The datacenter name, in lowercase.
    pub datacenter: Option<String>,
    /// The DNS domain, in lowercase and without a trailing dot.
    pub domain: Option<String>,
    /// The data directory.
    pub data_dir: Option<PathBuf>,
    /// The value of `server`. `-dev` does not set this field.
    pub is_server: Option<bool>,
    /// True if `-dev` was passed. It does not affect any other field.
    pub is_dev: bool,
    /// True if the files are being read by `trimaran server` for its embedded agent.
    pub is_embedded: bool,
    /// True if `encrypt` is set. In Consul, the gossip key prevents unauthorized agents from
    /// joining.
    pub has_gossip_key: bool,
    /// Whether this server bootstraps a cluster on its own, which other servers can then join.
    pub bootstrap: Option<bool>,
    /// The number of servers that bootstrap the cluster together. Never zero.
    pub bootstrap_expect: Option<u32>,
    /// The deduplicated addresses from `start_join` and `retry_join`. Each is `HOST`, `HOST:PORT`
    /// or a bare IPv6 address.
    pub join: Vec<String>,
    /// The address to bind for internal cluster traffic. It may be the wildcard address
    /// (`0.0.0.0`).
    pub bind_addr: Option<IpAddr>,
    /// The address advertised to other nodes. It is never a wildcard address.
    pub advertise_addr: Option<IpAddr>,
    /// The default addresses for client listeners that are not overridden in `addresses`. The list
    /// is never empty.
    pub client_addr: Option<Vec<IpAddr>>,
    /// Address overrides for individual listeners.
    pub addresses: Addresses,
    /// The listener ports.
    pub ports: Ports,
    /// The certificates and TLS verification settings.
    pub tls: Tls,
    /// The ACL settings and the agent's tokens.
    pub acl: Acl,
    /// Whether checks defined in files may run scripts. Also enabled by `enable_script_checks`.
    pub enable_local_script_checks: Option<bool>,
    /// Whether the agent leaves the cluster on SIGTERM.
    pub leave_on_terminate: Option<bool>,
    /// Whether the agent stops without leaving the cluster on SIGINT.
    pub skip_leave_on_interrupt: Option<bool>,
    /// Whether a new server may take over the vote of a dead server
    /// (`autopilot.cleanup_dead_servers`).
    pub cleanup_dead_servers: Option<bool>,
    /// The minimum number of servers that must remain when one leaves (`autopilot.min_quorum`).
    pub min_quorum: Option<u32>,
    /// The minimum session TTL.
    pub session_ttl_min: Option<Duration>,
    /// The maximum size of a value in bytes (`limits.kv_max_value_size`).
    pub kv_max_value_size: Option<u64>,
    /// How long cached DNS results may be served (`dns_config.max_stale`).
    pub dns_max_stale: Option<Duration>,
    /// The `dns_config` settings that affect DNS responses.
    pub dns: DnsConfig,
    /// The log destinations in addition to standard error.
    pub log: LogOutputs,
    /// The minimum log level.
    pub log_level: Option<LogLevel>,
    /// Whether to log in JSON format.
    pub log_json: Option<bool>,
    /// The file that the process ID is written to.
    pub pid_file: Option<PathBuf>,
    /// The definitions from `service` and `services`, in source order.
    pub services: Vec<Definition>,
    /// The definitions from the top-level `check` and `checks` keys, in source order.
    pub checks: Vec<Definition>,
    /// Notices about ignored and unsupported settings. The only rejections recorded here are for
    /// fields in service and check definitions.
    pub notices: Notices,
}

/// The `dns_config` settings that affect DNS responses. All durations are in seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are Consul's")]
pub struct DnsConfig {
    pub only_passing: Option<bool>,
    pub a_record_limit: Option<usize>,
    pub node_ttl: Option<u32>,
    /// The TTL for each service, keyed by lowercase service name.
    pub service_ttl: BTreeMap<String, u32>,
    pub soa_refresh: Option<i32>,
    pub soa_retry: Option<i32>,
    pub soa_expire: Option<i32>,
    pub soa_min_ttl: Option<u32>,
}

/// The log file, log rotation and syslog settings. A numeric setting of zero is stored as `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogOutputs {
    /// The log file, or a directory in which to create `consul.log`.
    pub file: Option<PathBuf>,
    /// The size in bytes at which the file is rotated. A negative value means no limit.
    pub rotate_bytes: Option<i64>,
    /// The age at which the file is rotated.
    pub rotate_duration: Option<Duration>,
    /// The number of rotated files to keep. A negative value keeps none.
    pub rotate_max_files: Option<i64>,
    /// Whether to log to syslog.
    pub enable_syslog: Option<bool>,
    /// The syslog facility code.
    pub syslog_facility: Option<u8>,
}

/// The addresses for each client listener. The lists are never empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub struct Addresses {
    pub http: Option<Vec<IpAddr>>,
    pub https: Option<Vec<IpAddr>>,
    pub dns: Option<Vec<IpAddr>>,
}

/// The port for each listener.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub struct Ports {
    pub http: Option<Port>,
    pub https: Option<Port>,
    pub dns: Option<Port>,
    /// The port for traffic between servers.
    pub server: Option<Port>,
    /// The port for traffic from agents to servers. It is also the default port for join addresses.
    pub serf_lan: Option<Port>,
}

/// The port setting for a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    /// The listener is disabled, because the port was zero or negative.
    Disabled,
    /// A nonzero port number.
    Number(u16),
}

/// The TLS settings. `tls.defaults` and the legacy top-level keys have already been applied to both
/// endpoints.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    /// The settings for the HTTPS listener.
    pub https: TlsEndpoint,
    /// The settings for connections to and between servers.
    pub internal_rpc: TlsEndpoint,
    /// Whether connections to servers must use TLS. Also enabled by `verify_server_hostname`.
    pub verify_outgoing: Option<bool>,
    /// Whether a server's certificate must have the name `server.DATACENTER.DOMAIN`.
    pub verify_server_hostname: Option<bool>,
}

/// The TLS settings for one type of connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsEndpoint {
    /// The file containing the trusted CA certificates.
    pub ca_file: Option<PathBuf>,
    /// Whether `tls_min_version` excludes TLS 1.2.
    pub requires_tls_13: Option<bool>,
    /// This node's certificate.
    pub cert_file: Option<PathBuf>,
    /// This node's private key.
    pub key_file: Option<PathBuf>,
    /// Whether clients must present a trusted certificate.
    pub verify_incoming: Option<bool>,
}

/// The ACL settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acl {
    /// Whether ACLs are enforced. As in Consul, the legacy `acl_datacenter` setting also enables
    /// them.
    pub enabled: Option<bool>,
    /// The policy to apply when no ACL rule matches.
    pub default_policy: Option<DefaultPolicy>,
    /// The policy to apply when no server is reachable.
    pub down_policy: Option<DownPolicy>,
    /// Whether tokens set through the API persist across restarts.
    pub enable_token_persistence: Option<bool>,
    /// The agent's tokens.
    pub tokens: Tokens,
}

/// The value of `acl.default_policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DefaultPolicy {
    /// `allow`.
    Allow,
    /// `deny`.
    Deny,
}

/// The value of `acl.down_policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DownPolicy {
    /// `allow`.
    Allow,
    /// `deny`.
    Deny,
    /// `extend-cache`.
    ExtendCache,
    /// `async-cache`.
    AsyncCache,
}

/// The tokens in `acl.tokens`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tokens {
    /// The token for requests that do not provide one, and the fallback when a more specific token
    /// is not set.
    pub default: Option<Token>,
    /// The token that the agent uses for operations on its own node.
    pub agent: Option<Token>,
    /// A token that grants control over the local agent, even when no server is reachable.
    pub agent_recovery: Option<Token>,
    /// The token for DNS queries.
    pub dns: Option<Token>,
    /// The token for registering services and checks from files that do not specify their own
    /// token.
    pub config_file_service_registration: Option<Token>,
    /// The management token that servers create when they first start.
    pub initial_management: Option<Token>,
}

/// The secret of an ACL token. It is redacted in `Debug` output.
#[derive(Clone, PartialEq, Eq)]
pub struct Token(pub(crate) String);

impl Token {
    /// Returns the secret. It is never empty, except possibly for the `initial_management` token.
    #[must_use]
    pub fn secret(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(hidden)")
    }
}

/// The value of `log_level`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogLevel {
    /// `trace`.
    Trace,
    /// `debug`.
    Debug,
    /// `info`.
    Info,
    /// `warn`.
    Warn,
    /// `err` or `error`.
    Error,
}

impl Config {
    /// Returns the names of the settings that differ in `new` and only take effect after a restart.
    /// A reload applies only services, checks, `node_meta` and tokens.
    #[must_use]
    pub fn needs_restart(&self, new: &Self) -> Vec<&'static str> {
        // The destructuring is exhaustive, so adding a field causes a compile error until it is
        // listed here.
        macro_rules! compare {
            ($($field:ident: $name:literal,)*) => {{
                let Self { $($field,)* acl, node_meta: _, services: _, checks: _, notices: _, is_embedded: _ } = self;
                let Acl { enabled, default_policy, down_policy, enable_token_persistence, tokens: _ } = acl;
                [
                    $(($name, *$field != new.$field),)*
                    ("acl.enabled", *enabled != new.acl.enabled),
                    ("acl.default_policy", *default_policy != new.acl.default_policy),
                    ("acl.down_policy", *down_policy != new.acl.down_policy),
                    ("acl.enable_token_persistence", *enable_token_persistence != new.acl.enable_token_persistence),
                ]
            }};
        }
        let compared = compare! {
            node_name: "node_name",
            node_id: "node_id",
            datacenter: "datacenter",
            domain: "domain",
            data_dir: "data_dir",
            is_server: "server",
            is_dev: "-dev",
            has_gossip_key: "encrypt",
            bootstrap: "bootstrap",
            bootstrap_expect: "bootstrap_expect",
            join: "retry_join",
            bind_addr: "bind_addr",
            advertise_addr: "advertise_addr",
            client_addr: "client_addr",
            addresses: "addresses",
            ports: "ports",
            tls: "tls",
            enable_local_script_checks: "enable_local_script_checks",
            leave_on_terminate: "leave_on_terminate",
            skip_leave_on_interrupt: "skip_leave_on_interrupt",
            cleanup_dead_servers: "autopilot.cleanup_dead_servers",
            min_quorum: "autopilot.min_quorum",
            session_ttl_min: "session_ttl_min",
            kv_max_value_size: "limits.kv_max_value_size",
            dns_max_stale: "dns_config.max_stale",
            dns: "dns_config",
            log: "log_file, log_rotate_… or syslog",
            log_level: "log_level",
            log_json: "log_json",
            pid_file: "pid_file",
        };
        compared.into_iter().filter_map(|(name, differs)| differs.then_some(name)).collect()
    }
}
