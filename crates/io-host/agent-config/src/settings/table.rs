//! Lists the supported settings from Consul 1.7 to 1.20, and their legacy names. All other settings
//! are listed in `exceptions`.

use super::draft::Draft;
use super::input::Input;
use crate::config::{DefaultPolicy, DownPolicy, LogLevel};
use crate::error::Problem;

/// A function that stores the value of a setting in the draft.
pub(super) type Setter = fn(&mut Draft, &Input) -> Result<(), Problem>;

/// Creates a setter that assigns the result of an [`Input`] method to a field of the draft.
macro_rules! set {
    ($($field:ident).+, $($conversion:tt)+) => {
        |draft, input| input.$($conversion)+.map(|value| draft.$($field).+ = value)
    };
}

/// Creates a setter that adds the result of an [`Input`] method to a list or map in the draft.
macro_rules! extend {
    ($($field:ident).+, $($conversion:tt)+) => {
        |draft, input| input.$($conversion)+.map(|values| draft.$($field).+.extend(values))
    };
}

/// The supported keys, written as dotted paths, and their setters.
#[rustfmt::skip]
pub(super) static TABLE: &[(&[&str], Setter)] = &[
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
    (&["retry_join", "start_join"], add_hosts),
    (&["node_meta"], extend!(node_meta, metadata())),
    (&["service", "services"], extend!(services, definitions())),
    (&["check", "checks"], extend!(checks, definitions())),
    (&["tls.defaults.ca_file"], set!(tls_defaults.ca_file, path())),
    (&["tls.defaults.tls_min_version"], set!(tls_defaults.requires_tls_13, choice(TLS_VERSIONS))),
    (&["tls.defaults.cert_file"], set!(tls_defaults.cert_file, path())),
    (&["tls.defaults.key_file"], set!(tls_defaults.key_file, path())),
    (&["tls.defaults.verify_incoming"], set!(tls_defaults.verify_incoming, boolean())),
    (&["tls.https.ca_file"], set!(tls.https.ca_file, path())),
    (&["tls.https.tls_min_version"], set!(tls.https.requires_tls_13, choice(TLS_VERSIONS))),
    (&["tls.https.cert_file"], set!(tls.https.cert_file, path())),
    (&["tls.https.key_file"], set!(tls.https.key_file, path())),
    (&["tls.https.verify_incoming"], set!(tls.https.verify_incoming, boolean())),
    (&["tls.internal_rpc.ca_file"], set!(tls.internal_rpc.ca_file, path())),
    (&["tls.internal_rpc.tls_min_version"], set!(tls.internal_rpc.requires_tls_13, choice(TLS_VERSIONS))),
    (&["tls.internal_rpc.cert_file"], set!(tls.internal_rpc.cert_file, path())),
    (&["tls.internal_rpc.key_file"], set!(tls.internal_rpc.key_file, path())),
    (&["tls.internal_rpc.verify_incoming"], set!(tls.internal_rpc.verify_incoming, boolean())),
    (&["tls.defaults.verify_outgoing"], set!(default_verify_outgoing, boolean())),
    (&["tls.internal_rpc.verify_outgoing"], set!(tls.verify_outgoing, boolean())),
    (&["tls.defaults.verify_server_hostname"], set!(default_verify_server_hostname, boolean())),
    (&["tls.internal_rpc.verify_server_hostname"], set!(tls.verify_server_hostname, boolean())),
    // In Consul 1.7, setting these two keys to `false` does not override `verify_incoming`, but in
    // later versions it does. We use the stricter behavior.
    (&["verify_incoming_https"], |draft, input| turn_on(&mut draft.tls.https.verify_incoming, input)),
    (&["verify_incoming_rpc"], |draft, input| turn_on(&mut draft.tls.internal_rpc.verify_incoming, input)),
    // The gossip key itself is not used.
    (&["encrypt"], |draft, _| { draft.has_gossip_key = true; Ok(()) }),
    (&["acl.enabled"], set!(acl.enabled, boolean())),
    (&["acl.default_policy"], set!(acl.default_policy, required_choice(DEFAULT_POLICIES))),
    (&["acl.down_policy"], set!(acl.down_policy, choice(DOWN_POLICIES))),
    (&["acl.enable_token_persistence"], set!(acl.enable_token_persistence, boolean())),
    (&["acl.tokens.default"], set!(acl.tokens.default, token())),
    (&["acl.tokens.agent"], set!(acl.tokens.agent, token())),
    (&["acl.tokens.agent_recovery"], set!(acl.tokens.agent_recovery, token())),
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
    (&["dns_config.only_passing"], set!(dns.only_passing, boolean())),
    (&["dns_config.a_record_limit"], set!(dns.a_record_limit, count())),
    (&["dns_config.node_ttl"], set!(dns.node_ttl, ttl())),
    (&["dns_config.service_ttl"], extend!(dns.service_ttl, ttls_by_name())),
    (&["dns_config.soa.refresh"], set!(dns.soa_refresh, seconds())),
    (&["dns_config.soa.retry"], set!(dns.soa_retry, seconds())),
    (&["dns_config.soa.expire"], set!(dns.soa_expire, seconds())),
    (&["dns_config.soa.min_ttl"], set!(dns.soa_min_ttl, seconds())),
    (&["log_file"], set!(log.file, path())),
    (&["log_rotate_bytes"], set!(log.rotate_bytes, count())),
    (&["log_rotate_duration"], set!(log.rotate_duration, duration())),
    (&["log_rotate_max_files"], set!(log.rotate_max_files, count())),
    (&["enable_syslog"], set!(log.enable_syslog, boolean())),
    (&["syslog_facility"], set!(log.syslog_facility, choice(SYSLOG_FACILITIES))),
    (&["log_level"], set!(log_level, choice(LOG_LEVELS))),
    (&["pid_file"], set!(pid_file, path())),
];

/// Maps legacy setting names to the keys that replaced them.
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

/// The valid minimum TLS versions, and whether each one excludes TLS 1.2. Versions older than 1.2
/// are never accepted.
#[rustfmt::skip]
const TLS_VERSIONS: &[(&str, bool)] = &[
    ("TLS_AUTO", false), ("TLSv1_0", false), ("TLSv1_1", false), ("TLSv1_2", false), ("TLSv1_3", true),
    ("tls10", false), ("tls11", false), ("tls12", false), ("tls13", true),
];

const LOG_LEVELS: &[(&str, LogLevel)] = &[
    ("trace", LogLevel::Trace),
    ("debug", LogLevel::Debug),
    ("info", LogLevel::Info),
    ("warn", LogLevel::Warn),
    ("err", LogLevel::Error),
    ("error", LogLevel::Error),
];

/// The syslog facility names and their codes (RFC 5424, section 6.2.1).
#[rustfmt::skip]
const SYSLOG_FACILITIES: &[(&str, u8)] = &[
    ("kern", 0), ("user", 1), ("mail", 2), ("daemon", 3), ("auth", 4), ("syslog", 5),
    ("lpr", 6), ("news", 7), ("uucp", 8), ("cron", 9), ("authpriv", 10), ("ftp", 11),
    ("local0", 16), ("local1", 17), ("local2", 18), ("local3", 19),
    ("local4", 20), ("local5", 21), ("local6", 22), ("local7", 23),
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
