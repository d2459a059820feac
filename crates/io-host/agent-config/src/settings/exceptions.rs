//! The settings of Consul 1.7 to 1.20 that are not obeyed, or not everywhere.
//!
//! A setting is ignored only if neither safety, availability, access nor logs depend on it. It is refused only where it has an
//! effect in Consul.

use treatment::Treatment;

use super::rule::{Rule, Scope, ignore, refuse, warn};

/// What becomes of a setting that is not obeyed, outside the scopes of its rules.
pub(super) const OUT_OF_SCOPE: Treatment =
    Treatment::Ignored("in this configuration it has no effect in Consul either");

/// The first rule that holds for a setting decides.
pub(super) fn rules() -> impl Iterator<Item = &'static Rule> {
    REFUSED.iter().chain(WARNED).chain(IGNORED)
}

const NO_FEDERATION: &str = "there is no federation";
const ONE_CLUSTER: &str = "run one cluster for each datacenter, and remove the setting";
const NO_ISSUER: &str = "servers hand out neither certificates nor settings";
const OWN_FILES: &str = "give each agent `cert_file`, `key_file` and a token";
const CACHED_RIGHTS: &str = "while no server can be reached, tokens keep their last known rights";
const ONLY_FLAGS: &str = "only flags configure the process of `trimaran server`";
const USE_FLAGS: &str = "give the flag, or start the server with `consul agent`";

#[rustfmt::skip]
static REFUSED: &[Rule] = &[
    refuse("acl.default_policy", "it protects nothing while ACLs are disabled", "set `acl.enabled` to true or false")
        .only(Scope::SERVER_WITH_ACLS_UNSET).unless(&["allow"]),
    refuse("recursors", "DNS does not resolve other domains", "let your resolver forward only the Consul domain to the agent")
        .only(Scope::DNS),
    refuse("alt_domain", "DNS serves one domain", "`domain`").only(Scope::DNS),
    refuse("dns_config.allow_stale", "DNS may answer from older data", "bound its age at clients with `dns_config.max_stale`")
        .only(Scope::DNS).unless(&["true"]),
    refuse("watches", "an agent runs no watches", "run `watch` of Consul's own program as a service"),
    refuse("retry_join_wan start_join_wan primary_gateways", NO_FEDERATION, ONE_CLUSTER)
        .only(Scope::SERVER).unless(&["127.0.0.1", "localhost"]),
    refuse("primary_datacenter acl_datacenter", NO_FEDERATION, ONE_CLUSTER).only(Scope::SECONDARY),
    refuse("auto_encrypt.tls auto_config.enabled auto_config.authorization.enabled", NO_ISSUER, OWN_FILES),
    refuse("tls.defaults.ca_path tls.https.ca_path tls.internal_rpc.ca_path",
        "a directory of certificates is not read", "put its certificates into one `ca_file`").only(Scope::NO_CA_FILE),
    refuse("tls.defaults.tls_min_version tls.https.tls_min_version tls.internal_rpc.tls_min_version",
        ONLY_FLAGS, "`--tls-min-version` in its place")
        .only(Scope::EMBEDDED).unless(&["tls10", "tls11", "tls12", "TLS_AUTO", "TLSv1_0", "TLSv1_1", "TLSv1_2"]),
    refuse("enable_agent_tls_for_checks", "checks do not use the agent's certificates", "a script check").only(Scope::HTTPS_FILES),
    refuse("http_config.block_endpoints http_config.allow_write_http_from",
        "the API would be more open than you intend", "restrict it with ACLs or `client_addr`"),
    refuse("http_config.response_headers", "the API adds no headers", "put a reverse proxy before it"),
    refuse("serf_lan_allowed_cidrs", "any address could join", "ACLs, `verify_incoming` or a firewall"),
    refuse("acl.enable_key_list_policy", "a token that may read keys could also list them", "remove it if that is acceptable")
        .only(Scope::ACL_SERVER),
    refuse("acl.down_policy", CACHED_RIGHTS, "`extend-cache`").only(Scope::ACLS).unless(&["extend-cache", "async-cache", "allow"]),
    refuse("limits.request_limits.mode", "these rates would not be enforced", "limit them in a reverse proxy")
        .only(Scope::SERVER).unless(&["disabled", "permissive"]),
    refuse("audit.enabled", "the audit log of Consul Enterprise is not written", "`trimaran server --audit-log`"),
    refuse("segment segments", "there are no network segments", "let all agents reach `ports.serf_lan` of the servers"),
    refuse("partition", "there are no admin partitions", "run one cluster for each").unless(&["default"]),
    refuse("cloud acl.msp_disable_bootstrap acl.tokens.managed_service_provider",
        "HCP cannot manage this cluster", "set the certificates and `initial_management` yourself"),
];

#[rustfmt::skip]
static WARNED: &[Rule] = &[
    warn("encrypt", "there is no gossip, so the key encrypts nothing and keeps nobody out",
        "TLS with `verify_incoming` and `verify_outgoing`; then remove the key"),
    warn("node_name data_dir bootstrap bootstrap_expect retry_join start_join bind_addr advertise_addr client_addr addresses.* \
          ports.* tls.* log_* enable_syslog syslog_facility pid_file leave_on_terminate autopilot.min_quorum",
        ONLY_FLAGS, USE_FLAGS).only(Scope::EMBEDDED),
    warn("server skip_leave_on_interrupt", ONLY_FLAGS, USE_FLAGS).only(Scope::EMBEDDED).unless(&["true"]),
    warn("ports.https", "nothing listens there without a certificate", "`cert_file` and `key_file`").only(Scope::NO_CERTIFICATE),
    warn("verify_incoming_https verify_incoming_rpc", "as in Consul 1.7, `false` does not override `verify_incoming`",
        "`verify_incoming = false` in `tls.https` or `tls.internal_rpc`").only(Scope::VERIFIED).unless(&["true"]),
    warn("serf_lan", "`ports.serf_lan` listens on `bind_addr`", "set `bind_addr`").only(Scope::SERVER),
    warn("gossip_lan", "a silent host leaves DNS after 3.7 s, and loses its sessions after 20 s",
        "remove it if these times suit your network"),
    warn("reconnect_timeout advertise_reconnect_timeout", "a dead node is removed after 72 hours", "`consul force-leave`")
        .unless(&["0s", "72h"]),
    warn("connect config_entries", "there is no service mesh, and services that need it are refused", "remove it if no service has a proxy"),
    warn("peering", NO_FEDERATION, ONE_CLUSTER),
    warn("auto_encrypt.allow_tls", NO_ISSUER, OWN_FILES),
    warn("telemetry", "Consul's metrics are neither sent nor served, so alerts on them stay silent", "scrape `/metrics`"),
    warn("enable_script_checks", "only checks in files run scripts", "put them into files, with `enable_local_script_checks`"),
    warn("disable_remote_exec", "an agent never runs commands for `consul exec`", "SSH").unless(&["true"]),
    warn("acl.down_policy", CACHED_RIGHTS, "`extend-cache`").only(Scope::ACLS).unless(&["extend-cache", "async-cache"]),
    warn("acl.tokens.agent_recovery", "this token grants nothing at a server", "a token with `agent:write`").only(Scope::ACL_SERVER),
    warn("acl_enforce_version_8", "the rules for nodes, sessions and agents are always enforced", "add them to your policies")
        .only(Scope::ACLS).unless(&["true"]),
    warn("dns_config.max_stale", "a server answers DNS from its own copy, however old that is", "send the queries to a client")
        .only(Scope::SERVER).unless(&["87600h"]),
    warn("discovery_max_stale", "reads of the catalog need a leader", "pass `stale` or `max_stale` with each query"),
    warn("default_query_time", "a blocking query waits 5 minutes by default", "pass `wait` with each query").unless(&["5m"]),
    warn("max_query_time", "a blocking query waits up to 10 minutes", "pass `wait` with each query").unless(&["10m"]),
    warn("limits.rpc_rate", "this rate is not enforced", "limit it in a reverse proxy").unless(&["-1"]),
    warn("limits.txn_max_req_len", "a transaction has the limit of a value", "`limits.kv_max_value_size` on the servers")
        .unless(&["0", "524288"]),
    warn("discard_check_output", "the output of checks is stored", "`output_max_size = 1` in each check"),
    warn("check_output_max_size", "up to 4096 bytes are kept", "a smaller `output_max_size` in each check").unless(&["4096"]),
    warn("tagged_addresses advertise_addr_ipv4 advertise_addr_ipv6", "a node has one address",
        "`advertise_addr`, or `tagged_addresses` in a service"),
    warn("auto_reload_config", "only certificates are read again when they change", "SIGHUP or `consul reload` for the other files"),
    warn("read_replica autopilot.redundancy_zone_tag", "any server may get a vote, as in Consul without Enterprise",
        "`trimaran server`, which has learners and zones").only(Scope::SERVER),
    warn("experiments", "there are none of Consul's experiments", "remove it"),
];

#[rustfmt::skip]
static IGNORED: &[Rule] = &[
    ignore("session_ttl_min limits.kv_max_value_size autopilot.* ports.server acl.default_policy acl.tokens.initial_management",
        "the setting of the servers holds").only(Scope::HOST),
    ignore("acl.default_policy acl.down_policy acl.tokens.initial_management", "as in Consul, it needs `acl.enabled`").only(Scope::NO_ACLS),
    ignore("data_dir", "as in Consul, no data outlasts the process").only(Scope::DEV),
    ignore("node_id", "a server's id follows from its name").only(Scope::SERVER),
    ignore("acl.tokens.agent", "a server needs no token for its own node").only(Scope::SERVER),
    ignore("server_name", "a server's certificate is checked for `server.DATACENTER.DOMAIN`, or for the address that is dialled"),
    ignore("encrypt_verify_incoming encrypt_verify_outgoing disable_keyring_file", "it only qualifies `encrypt`"),
    ignore("gossip_wan serf_lan serf_wan ports.serf_wan protocol disable_coordinates", "there is no gossip, and no port for it"),
    ignore("retry_interval retry_max rejoin_after_leave", "an agent keeps trying to reach its servers"),
    ignore("server_rejoin_age_max", "a server with old data cannot disturb its cluster"),
    ignore("advertise_addr_wan advertise_addr_wan_ipv4 advertise_addr_wan_ipv6 translate_wan_addrs retry_interval_wan retry_max_wan \
            reconnect_timeout_wan serf_wan_allowed_cidrs primary_gateways_interval acl.enable_token_replication acl.tokens.replication",
        "it only concerns other datacenters, and joining them is refused"),
    ignore("enable_central_service_config default_intention_policy xds locality addresses.grpc addresses.grpc_tls tls.grpc \
            ports.grpc ports.grpc_tls ports.proxy_min_port ports.proxy_max_port ports.sidecar_min_port ports.sidecar_max_port \
            ports.expose_min_port ports.expose_max_port",
        "it only concerns the proxies of the service mesh, which are refused"),
    ignore("ui ui_config ui_dir ui_content_path", "no program depends on Consul's pages; a server has a dashboard at `ports.serf_lan`"),
    ignore("enable_debug", "it serves profiles of Go's runtime"),
    ignore("performance autopilot.last_contact_threshold autopilot.max_trailing_logs autopilot.server_stabilization_time \
            autopilot.disable_upgrade_migration autopilot.upgrade_version_tag raft_prevote_disabled",
        "servers measure their links to detect failures, and get a vote once they have the data"),
    ignore("raft_protocol raft_snapshot_threshold raft_snapshot_interval raft_trailing_logs raft_logstore raft_boltdb",
        "it tunes Consul's storage; a server bounds its log by itself"),
    ignore("cache rpc use_streaming_backend http_config.use_cache dns_config.use_cache dns_config.cache_max_age",
        "it tunes caches that only save work"),
    ignore("check_update_interval", "the catalog gets a new status at once, and a new output within ten seconds"),
    ignore("acl.token_ttl acl.policy_ttl acl.role_ttl acl.disabled_ttl", "a change of rights holds within five seconds"),
    ignore("http_config.max_header_bytes limits.http_max_conns_per_client limits.https_handshake_timeout limits.rpc_client_timeout \
            limits.rpc_handshake_timeout limits.rpc_max_conns_per_client",
        "the connections, handshakes and memory of each client have bounds of their own"),
    ignore("limits.rpc_max_burst limits.request_limits.read_rate limits.request_limits.write_rate dns_config.recursor_timeout \
            dns_config.recursor_strategy audit.sink audit.rpc_enabled unix_sockets tls.https.verify_outgoing auto_encrypt.dns_san \
            auto_encrypt.ip_san auto_config.intro_token auto_config.intro_token_file auto_config.server_addresses \
            auto_config.dns_sans auto_config.ip_sans auto_config.authorization.static",
        "it only qualifies a setting that is refused or warned of"),
    ignore("disable_update_check disable_anonymous_signature reporting license_path", "Trimaran contacts no vendor and needs no licence"),
    ignore("disable_host_node_id", "a node's id is kept in its data directory, and a new id can take over its name"),
    ignore("disable_http_unprintable_char_filter", "a key may have any character"),
    ignore("tls_prefer_server_cipher_suites tls.defaults.tls_cipher_suites tls.https.tls_cipher_suites tls.internal_rpc.tls_cipher_suites",
        "only cipher suites with forward secrecy and authenticated encryption are offered"),
    ignore("dns_config.udp_answer_limit dns_config.enable_truncate",
        "a response over UDP has as many records as fit, and the TC flag if some are missing"),
    ignore("dns_config.disable_compression dns_config.enable_additional_node_meta_txt dns_config.prefer_namespace",
        "the addresses in an answer stay the same"),
    ignore("snapshot_agent ae_interval check_deregister_interval_min check_reap_interval", "Consul's agent ignores it too"),
];
