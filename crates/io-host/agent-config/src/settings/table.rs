//! Every setting of Consul 1.7 to 1.20, and whether it is honoured, ignored or refused.
//!
//! A setting is ignored only if its loss lets nobody do more and changes no answer that a client relies on.
//! `docs/consul/configuration.md` summarises this table. What an honoured setting does depends on the program that
//! reads it: `flags/src/agent/review.rs` has the exceptions.

use super::draft::Draft;
use super::input::Input;
use crate::config::{DefaultPolicy, DownPolicy, LogLevel};
use crate::error::Problem;

/// What becomes of a setting. A reason says why, and for a refusal what to do.
pub(super) enum Rule {
    Honour(fn(&mut Draft, &Input) -> Result<(), Problem>),
    /// The value is not looked at, even if it is an object.
    Ignore(&'static str),
    /// Refused unless the value is false, zero or empty.
    Refuse(&'static str),
    /// Refused unless the value is one of these, which describe what happens anyway.
    RefuseUnless(&'static [&'static str], &'static str),
}

use Rule::{Honour, Ignore, Refuse, RefuseUnless};

/// Replaces a field of the draft with what a method of [`Input`] returns.
macro_rules! set {
    ($($field:ident).+, $($conversion:tt)+) => {
        Honour(|draft, input| input.$($conversion)+.map(|value| draft.$($field).+ = value))
    };
}

/// Adds what a method of [`Input`] returns to a list or a map of the draft.
macro_rules! extend {
    ($field:ident, $($conversion:tt)+) => {
        Honour(|draft, input| input.$($conversion)+.map(|values| draft.$field.extend(values)))
    };
}

/// The keys, with dots between their sections, and their rule.
#[rustfmt::skip]
pub(super) static TABLE: &[(&[&str], Rule)] = &[
    // Honoured.
    (&["node_name"], set!(node_name, node_name())),
    (&["node_id"], set!(node_id, uuid())),
    (&["datacenter"], set!(datacenter, datacenter())),
    (&["primary_datacenter"], set!(primary_datacenter, datacenter())),
    (&["acl_datacenter"], set!(acl_datacenter, datacenter())),
    (&["domain"], set!(domain, domain())),
    (&["data_dir"], set!(data_dir, path())),
    (&["server"], set!(is_server, boolean())),
    (&["bootstrap"], set!(bootstrap, boolean())),
    (&["bootstrap_expect"], set!(bootstrap_expect, count())),
    (&["bind_addr"], set!(bind_addr, address())),
    (&["advertise_addr"], set!(advertise_addr, advertised_address())),
    (&["client_addr"], set!(client_addr, addresses())),
    (&["addresses.http"], set!(addresses.http, addresses())),
    (&["addresses.https"], set!(addresses.https, addresses())),
    (&["addresses.dns"], set!(addresses.dns, addresses())),
    (&["ports.http"], set!(ports.http, port())),
    (&["ports.https"], set!(ports.https, port())),
    (&["ports.dns"], set!(ports.dns, port())),
    (&["ports.server"], set!(ports.server, port())),
    (&["ports.serf_lan"], set!(ports.serf_lan, port())),
    (&["retry_join", "start_join"], Honour(add_hosts)),
    (&["node_meta"], extend!(node_meta, metadata())),
    (&["service", "services"], extend!(services, definitions())),
    (&["check", "checks"], extend!(checks, definitions())),
    (&["tls.defaults.ca_file"], set!(tls_defaults.ca_file, path())),
    (&["tls.defaults.ca_path"], set!(tls_defaults.ca_path, path())),
    (&["tls.defaults.cert_file"], set!(tls_defaults.cert_file, path())),
    (&["tls.defaults.key_file"], set!(tls_defaults.key_file, path())),
    (&["tls.defaults.verify_incoming"], set!(tls_defaults.verify_incoming, boolean())),
    (&["tls.https.ca_file"], set!(tls.https.ca_file, path())),
    (&["tls.https.ca_path"], set!(tls.https.ca_path, path())),
    (&["tls.https.cert_file"], set!(tls.https.cert_file, path())),
    (&["tls.https.key_file"], set!(tls.https.key_file, path())),
    (&["tls.https.verify_incoming"], set!(tls.https.verify_incoming, boolean())),
    (&["tls.internal_rpc.ca_file"], set!(tls.internal_rpc.ca_file, path())),
    (&["tls.internal_rpc.ca_path"], set!(tls.internal_rpc.ca_path, path())),
    (&["tls.internal_rpc.cert_file"], set!(tls.internal_rpc.cert_file, path())),
    (&["tls.internal_rpc.key_file"], set!(tls.internal_rpc.key_file, path())),
    (&["tls.internal_rpc.verify_incoming"], set!(tls.internal_rpc.verify_incoming, boolean())),
    (&["tls.defaults.verify_outgoing"], set!(default_verify_outgoing, boolean())),
    (&["tls.internal_rpc.verify_outgoing"], set!(tls.verify_outgoing, boolean())),
    (&["tls.defaults.verify_server_hostname"], set!(default_verify_server_hostname, boolean())),
    (&["tls.internal_rpc.verify_server_hostname"], set!(tls.verify_server_hostname, boolean())),
    // In Consul 1.7, `false` in these two does not override `verify_incoming`. Later it does. The stricter reading holds.
    (&["verify_incoming_https"], Honour(|draft, input| turn_on(&mut draft.tls.https.verify_incoming, input))),
    (&["verify_incoming_rpc"], Honour(|draft, input| turn_on(&mut draft.tls.internal_rpc.verify_incoming, input))),
    (&["server_name"], set!(tls.server_name, text())),
    (&["acl.enabled"], set!(acl.enabled, boolean())),
    (&["acl.default_policy"], set!(acl.default_policy, required_choice(DEFAULT_POLICIES))),
    (&["acl.down_policy"], set!(acl.down_policy, choice(DOWN_POLICIES))),
    (&["acl.enable_token_persistence"], set!(acl.enable_token_persistence, boolean())),
    (&["acl.tokens.default"], set!(acl.tokens.default, token())),
    (&["acl.tokens.agent"], set!(acl.tokens.agent, token())),
    (&["acl.tokens.dns"], set!(acl.tokens.dns, token())),
    (&["acl.tokens.config_file_service_registration"], set!(acl.tokens.config_file_service_registration, token())),
    (&["acl.tokens.initial_management"], set!(acl.tokens.initial_management, token_or_empty())),
    (&["enable_local_script_checks"], set!(enable_local_script_checks, boolean())),
    (&["enable_script_checks"], set!(enable_script_checks, boolean())),
    (&["leave_on_terminate"], set!(leave_on_terminate, boolean())),
    (&["skip_leave_on_interrupt"], set!(skip_leave_on_interrupt, boolean())),
    (&["autopilot.cleanup_dead_servers"], set!(cleanup_dead_servers, boolean())),
    (&["autopilot.min_quorum"], set!(min_quorum, count())),
    (&["log_json"], set!(log_json, boolean())),
    (&["session_ttl_min"], set!(session_ttl_min, duration())),
    (&["limits.kv_max_value_size"], set!(kv_max_value_size, count())),
    (&["dns_config.max_stale"], set!(dns_max_stale, duration())),
    (&["log_level"], set!(log_level, choice(LOG_LEVELS))),
    (&["pid_file"], set!(pid_file, path())),

    // Ignored.
    (
        &["encrypt", "encrypt_verify_incoming", "encrypt_verify_outgoing", "disable_keyring_file"],
        Ignore("there is no gossip; only TLS encrypts and authenticates what agents send"),
    ),
    (
        &["gossip_lan", "gossip_wan", "serf_lan", "serf_wan", "ports.serf_wan", "protocol", "disable_coordinates"],
        Ignore("there is no gossip"),
    ),
    (
        &["retry_interval", "retry_max", "rejoin_after_leave", "server_rejoin_age_max"],
        Ignore("an agent keeps trying to reach its servers"),
    ),
    (
        &["advertise_addr_wan", "advertise_addr_wan_ipv4", "advertise_addr_wan_ipv6", "retry_interval_wan",
          "retry_max_wan", "reconnect_timeout_wan", "serf_wan_allowed_cidrs", "primary_gateways_interval", "peering",
          "acl.enable_token_replication", "acl.tokens.replication"],
        Ignore("there is only one datacenter"),
    ),
    (
        &["connect", "config_entries", "enable_central_service_config", "default_intention_policy", "xds", "locality",
          "addresses.grpc", "addresses.grpc_tls", "tls.grpc", "ports.grpc", "ports.grpc_tls", "ports.proxy_min_port",
          "ports.proxy_max_port", "ports.sidecar_min_port", "ports.sidecar_max_port", "ports.expose_min_port",
          "ports.expose_max_port"],
        Ignore("there is no service mesh, and services that need it are refused"),
    ),
    (&["ui", "ui_config", "ui_dir", "ui_content_path"], Ignore("Trimaran has its own dashboard")),
    (&["telemetry", "enable_debug"], Ignore("Trimaran has its own metrics")),
    (
        &["performance", "raft_protocol", "raft_snapshot_threshold", "raft_snapshot_interval",
          "raft_trailing_logs", "raft_logstore", "raft_boltdb", "autopilot.last_contact_threshold",
          "autopilot.max_trailing_logs", "autopilot.server_stabilization_time", "autopilot.redundancy_zone_tag",
          "autopilot.disable_upgrade_migration", "autopilot.upgrade_version_tag"],
        Ignore("it tunes Consul's replication"),
    ),
    (
        &["cache", "rpc", "use_streaming_backend", "discovery_max_stale", "check_update_interval",
          "http_config.use_cache", "dns_config.use_cache", "dns_config.cache_max_age", "acl.token_ttl",
          "acl.policy_ttl", "acl.role_ttl", "acl.disabled_ttl"],
        Ignore("it tunes Consul's caches"),
    ),
    (
        &["http_config.max_header_bytes", "limits.http_max_conns_per_client", "limits.https_handshake_timeout",
          "limits.rpc_client_timeout", "limits.rpc_handshake_timeout", "limits.rpc_max_burst",
          "limits.rpc_max_conns_per_client", "limits.rpc_rate", "limits.txn_max_req_len",
          "limits.request_limits.read_rate", "limits.request_limits.write_rate"],
        Ignore("Trimaran has its own limits for each client"),
    ),
    (
        &["enable_syslog", "syslog_facility", "log_file", "log_rotate_bytes", "log_rotate_duration",
          "log_rotate_max_files"],
        Ignore("the log goes to standard error"),
    ),
    (
        &["disable_update_check", "disable_anonymous_signature", "reporting", "license_path"],
        Ignore("Trimaran contacts no vendor and needs no licence"),
    ),
    (&["disable_host_node_id"], Ignore("a node's id is never derived from its host's id")),
    (&["disable_remote_exec"], Ignore("an agent never runs commands for `consul exec`")),
    (&["acl.tokens.agent_recovery"], Ignore("this token grants nothing")),
    (&["acl_enforce_version_8"], Ignore("all ACL rules are always enforced")),
    (&["unix_sockets"], Ignore("there are no Unix sockets")),
    (
        &["tls_prefer_server_cipher_suites", "tls.defaults.tls_cipher_suites", "tls.https.tls_cipher_suites",
          "tls.internal_rpc.tls_cipher_suites"],
        Ignore("only cipher suites with forward secrecy and authenticated encryption are offered"),
    ),
    (&["tls.https.verify_outgoing"], Ignore("it only affects checks that use the agent's certificate")),
    (
        &["auto_encrypt.allow_tls", "auto_encrypt.dns_san", "auto_encrypt.ip_san", "auto_config.intro_token",
          "auto_config.intro_token_file", "auto_config.server_addresses", "auto_config.dns_sans",
          "auto_config.ip_sans", "auto_config.authorization.static"],
        Ignore("servers hand out neither certificates nor settings"),
    ),
    (&["dns_config.recursor_timeout", "dns_config.recursor_strategy"], Ignore("DNS does not resolve other domains")),
    (
        &["dns_config.udp_answer_limit", "dns_config.enable_truncate"],
        Ignore("a response over UDP has as many records as fit, and the TC flag if some are missing"),
    ),
    (&["dns_config.disable_compression"], Ignore("compression does not change an answer")),
    (&["dns_config.enable_additional_node_meta_txt"], Ignore("DNS has no TXT records")),
    (&["audit.sink", "audit.rpc_enabled"], Ignore("it has no effect without `audit.enabled`")),
    (&["snapshot_agent"], Ignore("it is meant for another program")),

    // Refused.
    (
        &["recursors"],
        Refuse("DNS does not resolve other domains; let your resolver forward only the Consul domain to the agent"),
    ),
    (&["alt_domain"], Refuse("DNS serves one domain; use `domain`")),
    (
        &["dns_config.node_ttl", "dns_config.service_ttl"],
        Refuse("DNS answers have a TTL of 0; remove it, or cache in your resolver"),
    ),
    (
        &["dns_config.only_passing"],
        Refuse("DNS also returns instances with a warning; let such checks report critical"),
    ),
    (
        &["dns_config.a_record_limit", "dns_config.soa", "dns_config.prefer_namespace"],
        Refuse("the form of DNS answers is fixed; remove it"),
    ),
    (
        &["dns_config.allow_stale"],
        RefuseUnless(&["true"], "DNS may answer from older data; bound its age with `dns_config.max_stale`"),
    ),
    (&["watches"], Refuse("an agent runs no watches; run `consul watch` as a service of its own")),
    (
        &["retry_join_wan", "start_join_wan", "primary_gateways", "translate_wan_addrs"],
        Refuse("there is no federation; run one cluster for each datacenter, and remove it"),
    ),
    (
        &["tagged_addresses", "advertise_addr_ipv4", "advertise_addr_ipv6"],
        Refuse("a node has one address; use `advertise_addr`, or `tagged_addresses` in a service"),
    ),
    (
        &["auto_encrypt.tls", "auto_config.enabled", "auto_config.authorization.enabled"],
        Refuse("servers hand out neither certificates nor settings; give each agent `cert_file`, `key_file` and a token"),
    ),
    (
        &["tls.defaults.tls_min_version", "tls.https.tls_min_version", "tls.internal_rpc.tls_min_version"],
        RefuseUnless(&["tls10", "tls11", "tls12", "TLS_AUTO", "TLSv1_0", "TLSv1_1", "TLSv1_2"], "TLS 1.2 is always accepted; remove it"),
    ),
    (&["enable_agent_tls_for_checks"], Refuse("checks do not use the agent's certificates; use a script check")),
    (
        &["http_config.block_endpoints", "http_config.allow_write_http_from"],
        Refuse("the API would be more open than you intend; restrict it with ACLs or `client_addr`"),
    ),
    (&["http_config.response_headers"], Refuse("the API adds no headers; put a reverse proxy before it")),
    (&["serf_lan_allowed_cidrs"], Refuse("any address could join; use ACLs, `verify_incoming` or a firewall")),
    (&["acl.enable_key_list_policy"], Refuse("a token that may read keys could also list them; remove it if that is acceptable")),
    (
        &["limits.request_limits.mode"],
        RefuseUnless(&["disabled", "permissive"], "these rates would not be enforced; remove it"),
    ),
    (&["audit.enabled"], Refuse("use Trimaran's audit log")),
    (&["discard_check_output"], Refuse("the output of checks is always stored; remove it")),
    (&["check_output_max_size"], RefuseUnless(&["4096"], "the limit is fixed; remove it")),
    (&["default_query_time"], RefuseUnless(&["5m"], "the time is fixed; pass `wait` with each query")),
    (&["max_query_time"], RefuseUnless(&["10m"], "the time is fixed; pass `wait` with each query")),
    (
        &["reconnect_timeout", "advertise_reconnect_timeout"],
        RefuseUnless(&["0s", "72h"], "the time until a dead node is removed is fixed; use `consul force-leave`"),
    ),
    (&["disable_http_unprintable_char_filter"], Refuse("the handling of paths is fixed; remove it")),
    (&["auto_reload_config"], Refuse("files are not watched; send SIGHUP or run `consul reload`")),
    (
        &["read_replica", "segment", "segments", "cloud", "experiments", "acl.msp_disable_bootstrap",
          "acl.tokens.managed_service_provider"],
        Refuse("Trimaran does not have this feature of Consul Enterprise or HCP; remove it"),
    ),
    (&["partition"], RefuseUnless(&["default"], "there are no admin partitions; remove it")),
];

/// Old names, and the keys of the table that replaced them.
pub(super) const ALIASES: &[(&str, &str)] = &[
    ("acl_token", "acl.tokens.default"),
    ("acl_agent_token", "acl.tokens.agent"),
    ("acl_master_token", "acl.tokens.initial_management"),
    ("acl.tokens.master", "acl.tokens.initial_management"),
    ("acl_agent_master_token", "acl.tokens.agent_recovery"),
    ("acl.tokens.agent_master", "acl.tokens.agent_recovery"),
    ("acl_replication_token", "acl.tokens.replication"),
    ("enable_acl_replication", "acl.enable_token_replication"),
    ("acl_default_policy", "acl.default_policy"),
    ("acl_down_policy", "acl.down_policy"),
    ("acl_ttl", "acl.token_ttl"),
    ("acl_enable_key_list_policy", "acl.enable_key_list_policy"),
    ("ca_file", "tls.defaults.ca_file"),
    ("ca_path", "tls.defaults.ca_path"),
    ("cert_file", "tls.defaults.cert_file"),
    ("key_file", "tls.defaults.key_file"),
    ("verify_incoming", "tls.defaults.verify_incoming"),
    ("verify_outgoing", "tls.defaults.verify_outgoing"),
    ("tls_min_version", "tls.defaults.tls_min_version"),
    ("tls_cipher_suites", "tls.defaults.tls_cipher_suites"),
    ("verify_server_hostname", "tls.internal_rpc.verify_server_hostname"),
    ("non_voting_server", "read_replica"),
];

const DEFAULT_POLICIES: &[(&str, DefaultPolicy)] =
    &[("allow", DefaultPolicy::Allow), ("deny", DefaultPolicy::Deny)];

const DOWN_POLICIES: &[(&str, DownPolicy)] = &[
    ("allow", DownPolicy::Allow),
    ("deny", DownPolicy::Deny),
    ("extend-cache", DownPolicy::ExtendCache),
    ("async-cache", DownPolicy::AsyncCache),
];

const LOG_LEVELS: &[(&str, LogLevel)] = &[
    ("trace", LogLevel::Trace),
    ("debug", LogLevel::Debug),
    ("info", LogLevel::Info),
    ("warn", LogLevel::Warn),
    ("err", LogLevel::Error),
    ("error", LogLevel::Error),
];

fn add_hosts(draft: &mut Draft, input: &Input) -> Result<(), Problem> {
    let hosts = input.hosts(draft.join.len())?;
    draft.join.extend(hosts);
    Ok(())
}

fn turn_on(setting: &mut Option<bool>, input: &Input) -> Result<(), Problem> {
    if input.boolean()? == Some(true) {
        *setting = Some(true);
    }
    Ok(())
}
