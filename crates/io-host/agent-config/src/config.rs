//! The settings of an agent, after all sources were merged. A setting that no source names is `None` or empty.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use treatment::Notices;

use crate::definition::Definition;

/// The obeyed settings, and notices about the others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Config {
    /// The node's name in the catalog.
    pub node_name: Option<String>,
    /// The node's UUID, in lower case.
    pub node_id: Option<String>,
    /// The node's metadata.
    pub node_meta: BTreeMap<String, String>,
    /// The datacenter, in lower case.
    pub datacenter: Option<String>,
    /// The DNS domain, in lower case and without a final dot.
    pub domain: Option<String>,
    /// The data directory.
    pub data_dir: Option<PathBuf>,
    /// `server`. `-dev` does not set it.
    pub is_server: Option<bool>,
    /// `-dev`. It changes no other field.
    pub is_dev: bool,
    /// Whether `trimaran server` reads the files.
    pub is_embedded: bool,
    /// Whether `encrypt` is given, which in Consul keeps strangers from joining.
    pub has_gossip_key: bool,
    /// Whether this server starts a cluster alone, which others may join.
    pub bootstrap: Option<bool>,
    /// How many servers start the cluster together. Never zero.
    pub bootstrap_expect: Option<u32>,
    /// `start_join` and `retry_join`, each as `HOST`, `HOST:PORT` or a bare IPv6 address, without duplicates.
    pub join: Vec<String>,
    /// The address for traffic within the cluster. It may be unspecified (`0.0.0.0`).
    pub bind_addr: Option<IpAddr>,
    /// The address that others are told. It is never unspecified.
    pub advertise_addr: Option<IpAddr>,
    /// The addresses of those listeners that `addresses` does not name. The list is never empty.
    pub client_addr: Option<Vec<IpAddr>>,
    /// The addresses of single listeners.
    pub addresses: Addresses,
    /// The ports.
    pub ports: Ports,
    /// The certificates, and what is verified.
    pub tls: Tls,
    /// The ACL settings and the agent's tokens.
    pub acl: Acl,
    /// Whether checks in files may run scripts. `enable_script_checks` also turns it on.
    pub enable_local_script_checks: Option<bool>,
    /// Whether SIGTERM makes the agent leave.
    pub leave_on_terminate: Option<bool>,
    /// Whether SIGINT stops the agent without leaving.
    pub skip_leave_on_interrupt: Option<bool>,
    /// `autopilot.cleanup_dead_servers`: whether a new server may take the vote of a dead one.
    pub cleanup_dead_servers: Option<bool>,
    /// `autopilot.min_quorum`: how many servers must stay when one leaves.
    pub min_quorum: Option<u32>,
    /// The shortest TTL of a session.
    pub session_ttl_min: Option<Duration>,
    /// `limits.kv_max_value_size`, in bytes.
    pub kv_max_value_size: Option<u64>,
    /// `dns_config.max_stale`.
    pub dns_max_stale: Option<Duration>,
    /// The settings in `dns_config` that shape answers.
    pub dns: DnsConfig,
    /// Where the log goes beside standard error.
    pub log: LogOutputs,
    /// The least severe level that is logged.
    pub log_level: Option<LogLevel>,
    /// Whether the log is written as JSON.
    pub log_json: Option<bool>,
    /// The file for the process id.
    pub pid_file: Option<PathBuf>,
    /// `service` and `services`, in the order of the sources.
    pub services: Vec<Definition>,
    /// `check` and `checks` outside of services, in the order of the sources.
    pub checks: Vec<Definition>,
    /// What is not obeyed. Its refusals are those of fields in services and checks.
    pub notices: Notices,
}

/// The settings in `dns_config` that shape answers. All times are in seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are Consul's")]
pub struct DnsConfig {
    pub only_passing: Option<bool>,
    pub a_record_limit: Option<usize>,
    pub node_ttl: Option<u32>,
    /// The keys are in lower case.
    pub service_ttl: BTreeMap<String, u32>,
    pub soa_refresh: Option<i32>,
    pub soa_retry: Option<i32>,
    pub soa_expire: Option<i32>,
    pub soa_min_ttl: Option<u32>,
}

/// `log_file`, `log_rotate_…` and syslog. No count is zero.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogOutputs {
    /// A file, or a directory for `consul.log`.
    pub file: Option<PathBuf>,
    /// The size at which the file is rotated. A negative one is no limit.
    pub rotate_bytes: Option<i64>,
    /// The age at which it is rotated.
    pub rotate_duration: Option<Duration>,
    /// How many old files are kept. A negative number keeps none.
    pub rotate_max_files: Option<i64>,
    /// Whether the log goes to syslog.
    pub enable_syslog: Option<bool>,
    /// The code of the facility.
    pub syslog_facility: Option<u8>,
}

/// The addresses of the listeners for clients. No list is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub struct Addresses {
    pub http: Option<Vec<IpAddr>>,
    pub https: Option<Vec<IpAddr>>,
    pub dns: Option<Vec<IpAddr>>,
}

/// The ports of the listeners.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub struct Ports {
    pub http: Option<Port>,
    pub https: Option<Port>,
    pub dns: Option<Port>,
    /// For what servers send to each other.
    pub server: Option<Port>,
    /// For what agents send to a server. It is also the port of a join address that has none.
    pub serf_lan: Option<Port>,
}

/// The port of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    /// Zero or a negative number: there is no listener.
    Disabled,
    /// A port from 1.
    Number(u16),
}

/// The TLS settings. `tls.defaults` and the old flat keys are already applied to both endpoints.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    /// For the HTTPS listener.
    pub https: TlsEndpoint,
    /// For connections to and between servers.
    pub internal_rpc: TlsEndpoint,
    /// Whether connections to servers must use TLS. `verify_server_hostname` also turns it on.
    pub verify_outgoing: Option<bool>,
    /// Whether a server's certificate must have the name `server.DATACENTER.DOMAIN`.
    pub verify_server_hostname: Option<bool>,
}

/// The TLS settings of one kind of connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsEndpoint {
    /// A file of trusted certificates.
    pub ca_file: Option<PathBuf>,
    /// Whether `tls_min_version` excludes TLS 1.2.
    pub requires_tls_13: Option<bool>,
    /// This node's certificate.
    pub cert_file: Option<PathBuf>,
    /// This node's private key.
    pub key_file: Option<PathBuf>,
    /// Whether callers must show a trusted certificate.
    pub verify_incoming: Option<bool>,
}

/// The ACL settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acl {
    /// Whether ACLs are enforced. As in Consul, the old `acl_datacenter` also turns it on.
    pub enabled: Option<bool>,
    /// What holds where no rule matches.
    pub default_policy: Option<DefaultPolicy>,
    /// What holds while no server can be reached.
    pub down_policy: Option<DownPolicy>,
    /// Whether a token that is set through the API outlasts a restart.
    pub enable_token_persistence: Option<bool>,
    /// The agent's tokens.
    pub tokens: Tokens,
}

/// `acl.default_policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DefaultPolicy {
    /// `allow`.
    Allow,
    /// `deny`.
    Deny,
}

/// `acl.down_policy`.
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

/// `acl.tokens`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tokens {
    /// For requests without a token, and wherever a more specific token is missing.
    pub default: Option<Token>,
    /// For the agent's own node.
    pub agent: Option<Token>,
    /// Lets its holder control the agent of a host, also while no server answers.
    pub agent_recovery: Option<Token>,
    /// For DNS queries.
    pub dns: Option<Token>,
    /// For the services and checks in files that have no token of their own.
    pub config_file_service_registration: Option<Token>,
    /// The management token that servers create at their first start.
    pub initial_management: Option<Token>,
}

/// The secret of a token. `Debug` hides it.
#[derive(Clone, PartialEq, Eq)]
pub struct Token(pub(crate) String);

impl Token {
    /// The secret. Only that of `initial_management` can be empty.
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

/// `log_level`.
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
    /// Names the settings that differ in `new` and that a reload does not apply: all but the services, the checks,
    /// `node_meta` and the tokens.
    #[must_use]
    pub fn needs_restart(&self, new: &Self) -> Vec<&'static str> {
        // The pattern is exhaustive, so a new field does not compile until it is listed here.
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
