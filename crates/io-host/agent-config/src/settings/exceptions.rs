//! Lists the settings in Consul 1.7 to 1.20 that are not supported, or are supported only in some
//! configurations.
//!
//! A setting is ignored only if it does not affect safety, availability, access control or logging.
//! It is rejected only in configurations where it would have an effect in Consul.

use treatment::Treatment;

use super::rule::{Rule, Scope, ignore, reject, warn};

/// How an unsupported setting is handled when none of its rules applies to the current
/// configuration.
pub(super) const OUT_OF_SCOPE: Treatment =
    Treatment::Ignored("it has no effect in this configuration, even in Consul");

/// Returns all rules in order of precedence. The first rule that matches a setting applies.
pub(super) fn rules() -> impl Iterator<Item = &'static Rule> {
    REFUSED.iter().chain(WARNED).chain(IGNORED)
}

const NO_FEDERATION: &str = "WAN federation is not implemented";
const ONE_CLUSTER: &str = "run a separate cluster in each datacenter, and remove the setting";
const NO_ISSUER: &str = "servers do not distribute certificates or configuration to agents";
const OWN_FILES: &str = "configure each agent with `cert_file`, `key_file` and a token";
const CACHED_RIGHTS: &str = "tokens keep their last known permissions while no server is reachable";
const ONLY_FLAGS: &str = "`trimaran server` takes this setting only from its flags";
const USE_FLAGS: &str = "use the equivalent flag, or start the server with `consul agent`";

#[rustfmt::skip]
static REFUSED: &[Rule] = &[
    reject("acl.default_policy", "it has no effect while ACLs are disabled", "set `acl.enabled` to true or false")
        .only(Scope::SERVER_WITH_ACLS_UNSET).unless(&["allow"]),
    reject("recursors", "the DNS server does not resolve external domains",
        "configure your resolver to forward only the Consul domain to the agent")
        .only(Scope::DNS),
    reject("alt_domain", "the DNS server serves a single domain", "set `domain` instead").only(Scope::DNS),
    reject("dns_config.allow_stale", "DNS responses may always be based on stale data",
        "limit staleness on client agents with `dns_config.max_stale`")
        .only(Scope::DNS).unless(&["true"]),
    reject("watches", "the agent does not run watches",
        "run the `watch` command of the original Consul binary as a separate service"),
    reject("retry_join_wan start_join_wan primary_gateways", NO_FEDERATION, ONE_CLUSTER)
        .only(Scope::SERVER).unless(&["127.0.0.1", "localhost"]),
    reject("primary_datacenter acl_datacenter", NO_FEDERATION, ONE_CLUSTER).only(Scope::SECONDARY),
    reject("auto_encrypt.tls auto_config.enabled auto_config.authorization.enabled", NO_ISSUER, OWN_FILES),
    reject("tls.defaults.ca_path tls.https.ca_path tls.internal_rpc.ca_path",
        "CA directories are not read", "combine the certificates into a single `ca_file`").only(Scope::NO_CA_FILE),
    reject("tls.defaults.tls_min_version tls.https.tls_min_version tls.internal_rpc.tls_min_version",
        ONLY_FLAGS, "use `--tls-min-version` instead")
        .only(Scope::EMBEDDED).unless(&["tls10", "tls11", "tls12", "TLS_AUTO", "TLSv1_0", "TLSv1_1", "TLSv1_2"]),
    reject("enable_agent_tls_for_checks", "checks do not use the agent's certificates",
        "use a script check").only(Scope::HTTPS_FILES),
    reject("http_config.block_endpoints http_config.allow_write_http_from",
        "the restriction would not be enforced", "restrict access to the API with ACLs or `client_addr`"),
    reject("http_config.response_headers", "the API does not add custom response headers",
        "add the headers in a reverse proxy"),
    reject("serf_lan_allowed_cidrs", "the restriction would not be enforced, so any address could join",
        "use ACLs, `verify_incoming` or a firewall"),
    reject("acl.enable_key_list_policy", "any token that can read keys can also list them",
        "remove the setting if that is acceptable")
        .only(Scope::ACL_SERVER),
    reject("acl.down_policy", CACHED_RIGHTS, "use `extend-cache`").only(Scope::ACLS).unless(&["extend-cache",
        "async-cache", "allow"]),
    reject("limits.request_limits.mode", "the rate limits would not be enforced",
        "enforce rate limits in a reverse proxy")
        .only(Scope::SERVER).unless(&["disabled", "permissive"]),
    reject("audit.enabled", "the Consul Enterprise audit log is not implemented", "use `trimaran server --audit-log`"),
    reject("segment segments", "network segments are not implemented",
        "allow all agents to reach the servers on `ports.serf_lan`"),
    reject("partition", "admin partitions are not implemented",
        "run a separate cluster for each partition").unless(&["default"]),
    reject("cloud acl.msp_disable_bootstrap acl.tokens.managed_service_provider",
        "HCP cannot manage this cluster", "configure the certificates and `initial_management` manually"),
];

#[rustfmt::skip]
static WARNED: &[Rule] = &[
    warn("encrypt", "Trimaran does not use gossip, so this key provides no encryption or access control",
        "enable TLS with `verify_incoming` and `verify_outgoing`, then remove the key"),
    warn("node_name data_dir bootstrap bootstrap_expect retry_join start_join bind_addr advertise_addr client_addr addresses.* \
          ports.* tls.* log_* enable_syslog syslog_facility pid_file leave_on_terminate autopilot.min_quorum",
        ONLY_FLAGS, USE_FLAGS).only(Scope::EMBEDDED),
    warn("server skip_leave_on_interrupt", ONLY_FLAGS, USE_FLAGS).only(Scope::EMBEDDED).unless(&["true"]),
    warn("ports.https", "the HTTPS port is disabled because no certificate is configured",
        "set `cert_file` and `key_file`").only(Scope::NO_CERTIFICATE),
    warn("verify_incoming_https verify_incoming_rpc", "as in Consul 1.7, `false` does not override `verify_incoming`",
        "set `verify_incoming = false` in `tls.https` or `tls.internal_rpc`").only(Scope::VERIFIED).unless(&["true"]),
    warn("serf_lan", "`ports.serf_lan` always listens on `bind_addr`", "set `bind_addr`").only(Scope::SERVER),
    warn("gossip_lan", "gossip timing cannot be tuned: an unresponsive host is removed from DNS after 3.7 s \
         and loses its sessions after 20 s",
        "remove the setting if these timeouts suit your network"),
    warn("reconnect_timeout advertise_reconnect_timeout", "a dead node is always removed after 72 hours",
        "use `consul force-leave` to remove it sooner")
        .unless(&["0s", "72h"]),
    warn("connect config_entries", "the service mesh is not implemented, and services that require it are rejected",
        "remove the setting if no service uses a proxy"),
    warn("peering", NO_FEDERATION, ONE_CLUSTER),
    warn("auto_encrypt.allow_tls", NO_ISSUER, OWN_FILES),
    warn("telemetry", "Consul metrics are not exported, so alerts based on them will never fire",
        "scrape `/metrics` instead"),
    warn("enable_script_checks", "only checks defined in files can run scripts",
        "define script checks in files, and set `enable_local_script_checks`"),
    warn("disable_remote_exec", "the agent never runs commands for `consul exec`", "use SSH instead").unless(&["true"]),
    warn("acl.down_policy", CACHED_RIGHTS, "use `extend-cache`").only(Scope::ACLS).unless(&["extend-cache",
        "async-cache"]),
    warn("acl.tokens.agent_recovery", "this token grants no permissions on a server",
        "use a token with `agent:write`").only(Scope::ACL_SERVER),
    warn("acl_enforce_version_8", "ACL rules for nodes, sessions and agents are always enforced",
        "add these rules to your policies")
        .only(Scope::ACLS).unless(&["true"]),
    warn("dns_config.max_stale", "a server answers DNS queries from its local replica, no matter how stale it is",
        "send DNS queries to a client agent")
        .only(Scope::SERVER).unless(&["87600h"]),
    warn("discovery_max_stale", "catalog reads require a leader by default",
        "pass `stale` or `max_stale` with each query"),
    warn("default_query_time", "the default wait time for blocking queries is always 5 minutes",
        "pass `wait` with each query").unless(&["5m"]),
    warn("max_query_time", "the maximum wait time for blocking queries is always 10 minutes",
        "pass `wait` with each query").unless(&["10m"]),
    warn("limits.rpc_rate", "this rate limit is not enforced",
        "enforce rate limits in a reverse proxy").unless(&["-1"]),
    warn("limits.txn_max_req_len", "transactions have the same size limit as values",
        "set `limits.kv_max_value_size` on the servers")
        .unless(&["0", "524288"]),
    warn("discard_check_output", "check output is always stored", "set `output_max_size = 1` in each check"),
    warn("check_output_max_size", "up to 4096 bytes of check output are always kept",
        "set a smaller `output_max_size` in each check").unless(&["4096"]),
    warn("tagged_addresses advertise_addr_ipv4 advertise_addr_ipv6", "a node can have only one address",
        "use `advertise_addr`, or set `tagged_addresses` on a service"),
    warn("auto_reload_config", "only certificates are reloaded automatically when they change",
        "send SIGHUP or run `consul reload` to reload the other files"),
    warn("read_replica autopilot.redundancy_zone_tag",
        "any server may become a voter, as in the non-Enterprise edition of Consul",
        "use `trimaran server`, which supports learners and zones").only(Scope::SERVER),
    warn("experiments", "Consul's experimental features are not implemented", "remove the setting"),
];

#[rustfmt::skip]
static IGNORED: &[Rule] = &[
    ignore("session_ttl_min limits.kv_max_value_size autopilot.* ports.server acl.default_policy acl.tokens.initial_management",
        "the value configured on the servers applies").only(Scope::HOST),
    ignore("acl.default_policy acl.down_policy acl.tokens.initial_management",
        "as in Consul, it requires `acl.enabled`").only(Scope::NO_ACLS),
    ignore("data_dir", "as in Consul, data is not persisted in dev mode").only(Scope::DEV),
    ignore("node_id", "a server's ID is derived from its name").only(Scope::SERVER),
    ignore("acl.tokens.agent", "a server does not need a token for its own node").only(Scope::SERVER),
    ignore("server_name", "server certificates are checked against `server.DATACENTER.DOMAIN` or the dialed \
         address"),
    ignore("encrypt_verify_incoming encrypt_verify_outgoing disable_keyring_file", "it only modifies `encrypt`"),
    ignore("gossip_wan serf_lan serf_wan ports.serf_wan protocol disable_coordinates", "Trimaran does not use gossip"),
    ignore("retry_interval retry_max rejoin_after_leave", "the agent always retries until it reaches a server"),
    ignore("server_rejoin_age_max", "a server with stale data cannot disrupt the cluster"),
    ignore("advertise_addr_wan advertise_addr_wan_ipv4 advertise_addr_wan_ipv6 translate_wan_addrs retry_interval_wan retry_max_wan \
            reconnect_timeout_wan serf_wan_allowed_cidrs primary_gateways_interval acl.enable_token_replication acl.tokens.replication",
        "it only applies to WAN federation, which is not supported"),
    ignore("enable_central_service_config default_intention_policy xds locality addresses.grpc addresses.grpc_tls tls.grpc \
            ports.grpc ports.grpc_tls ports.proxy_min_port ports.proxy_max_port ports.sidecar_min_port ports.sidecar_max_port \
            ports.expose_min_port ports.expose_max_port",
        "it only applies to service mesh proxies, which are not supported"),
    ignore("ui ui_config ui_dir ui_content_path",
        "applications do not depend on the Consul UI; servers provide a dashboard on \
         `ports.serf_lan` instead"),
    ignore("enable_debug", "it enables profiling endpoints that are specific to Go"),
    ignore("performance autopilot.last_contact_threshold autopilot.max_trailing_logs autopilot.server_stabilization_time \
            autopilot.disable_upgrade_migration autopilot.upgrade_version_tag raft_prevote_disabled",
        "servers adapt failure detection to measured link latency, and become voters once they \
         have caught up"),
    ignore("raft_protocol raft_snapshot_threshold raft_snapshot_interval raft_trailing_logs raft_logstore raft_boltdb",
        "it tunes Consul's storage; Trimaran limits the size of its log automatically"),
    ignore("cache rpc use_streaming_backend http_config.use_cache dns_config.use_cache dns_config.cache_max_age",
        "it tunes caches that only affect performance"),
    ignore("check_update_interval",
        "status changes reach the catalog immediately, and output changes within ten seconds"),
    ignore("acl.token_ttl acl.policy_ttl acl.role_ttl acl.disabled_ttl",
        "permission changes always take effect within five seconds"),
    ignore("http_config.max_header_bytes limits.http_max_conns_per_client limits.https_handshake_timeout limits.rpc_client_timeout \
            limits.rpc_handshake_timeout limits.rpc_max_conns_per_client",
        "Trimaran applies its own per-client limits to connections, handshakes and memory"),
    ignore("limits.rpc_max_burst limits.request_limits.read_rate limits.request_limits.write_rate dns_config.recursor_timeout \
            dns_config.recursor_strategy audit.sink audit.rpc_enabled unix_sockets tls.https.verify_outgoing auto_encrypt.dns_san \
            auto_encrypt.ip_san auto_config.intro_token auto_config.intro_token_file auto_config.server_addresses \
            auto_config.dns_sans auto_config.ip_sans auto_config.authorization.static",
        "it only modifies another setting that is not supported"),
    ignore("disable_update_check disable_anonymous_signature reporting license_path",
        "Trimaran does not contact any vendor or require a license"),
    ignore("disable_host_node_id",
        "the node ID is stored in the data directory, and a node with a new ID can reuse the \
         name"),
    ignore("disable_http_unprintable_char_filter", "keys may contain any character"),
    ignore("tls_prefer_server_cipher_suites tls.defaults.tls_cipher_suites tls.https.tls_cipher_suites tls.internal_rpc.tls_cipher_suites",
        "only cipher suites with forward secrecy and authenticated encryption are offered"),
    ignore("dns_config.udp_answer_limit dns_config.enable_truncate",
        "UDP responses always include as many records as fit, and set the TC flag if any are \
         omitted"),
    ignore("dns_config.disable_compression dns_config.enable_additional_node_meta_txt dns_config.prefer_namespace",
        "it does not change the addresses in a DNS response"),
    ignore("snapshot_agent ae_interval check_deregister_interval_min check_reap_interval",
        "the Consul agent also ignores it"),
];
