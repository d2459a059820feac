//! Resolves flags and environment variables into the server configuration.

pub(super) mod consul;
pub(super) mod discovery;
mod keyspaces;
pub(crate) mod log;
pub(crate) mod scaling;
pub(super) mod security;
mod srv;
pub(crate) mod users;
pub(crate) mod warnings;
pub(super) mod zookeeper;

use crate::duration;
use crate::env::{Environment, FixedEnv, ProcessEnv};
use crate::keys::KeyArgs;
use crate::program::Program;
use crate::sources::args::ServerArgs;
use crate::sources::settings::Settings;
use crate::sources::urls;
use config::{
    DashboardConfig, Guard, Keepalive, KeySource, Listen, MemberSpec, ProtocolKind,
    REQUEST_BYTES_MAX, ServerConfig, TXN_OPS_MAX,
};
use data_dir::{awaits_peers, has_node, name_in};
use startup::{BootstrapMode, Return, StartPolicy};
use std::net::SocketAddr;
use std::time::Duration;

/// The maximum election timeout. Matches etcd.
const ELECTION_MAX: Duration = Duration::from_secs(50);
/// The minimum election timeout, as a multiple of the heartbeat interval. Matches etcd.
const HEARTBEATS_PER_ELECTION: u32 = 5;
/// The minimum interval between watch progress notifications. Matches etcd.
const NOTICES_MIN: Duration = Duration::from_millis(100);
/// The minimum interval between client pings that gRPC servers enforce by default.
const GRPC_KEEPALIVE_MIN: Duration = Duration::from_secs(300);
/// The subdirectory of the data directory that a removed member moves its data to.
const REMOVED_DIR: &str = "member.removed";

/// The addresses of the cluster to join, from `--join` or Consul's `retry_join`.
#[derive(Debug, Default)]
pub struct JoinAddresses {
    /// The client addresses of existing members.
    pub endpoints: Vec<String>,
    /// This server's own client address. It is set only if each address that a DNS name resolves to
    /// is treated as a separate server, as in Consul.
    pub own: Option<SocketAddr>,
    /// The DNS name from `--bootstrap-signal`. While the name resolves, the node may bootstrap a
    /// new cluster instead of joining one.
    pub signal: Option<String>,
}

/// The server configuration and the startup options.
#[derive(Debug)]
pub struct Resolved {
    /// The node configuration.
    pub config: ServerConfig,
    /// The addresses of the cluster to join.
    pub join: JoinAddresses,
    /// The validity period of generated certificates, in years.
    pub validity: i64,
}

/// Validates all node settings and builds the configuration. Reads the data directory but does not
/// modify it.
pub fn resolve(settings: &Settings<'_>) -> Result<Resolved, String> {
    crate::sources::removed::reject(|name| settings.find(name))?;
    let mut config = config(settings)?;
    let join = settings.of("join");
    let validity = security::validity(settings)?;
    // A node with existing data uses only the addresses from the bootstrap flags. As in etcd, this
    // keeps the same command line working across membership changes.
    let is_new = !has_node(&config.data_dir);
    apply_desired_members(&mut config, &settings.list("desired-members"), is_new)?;
    // The server list in a zoo.cfg can still be corrected until the cluster has formed.
    let reads_members = is_new || config.server_file.is_some() && awaits_peers(&config.data_dir);
    let signal = settings.of("bootstrap-signal").filter(|_| is_new);
    let listed = settings.of("initial-cluster");
    if signal.is_some() && (join.is_none() || listed.is_none()) {
        return Err("--bootstrap-signal requires --join and --initial-cluster".into());
    }
    // Nodes that are added later use the same flags, so they are not listed in --initial-cluster.
    // They can only join, never bootstrap.
    let is_later = signal.is_some()
        && !members(listed.as_deref().unwrap_or_default())?.iter().any(|it| it.name == config.name);
    let named = named_members(&config, listed.as_deref());
    let is_existing = reads_members && begin(&mut config, listed.filter(|_| !is_later), settings)?;
    let permission = if is_existing || is_later {
        BootstrapMode::Never
    } else if signal.is_some() {
        BootstrapMode::OnSignal
    } else if join.is_some() {
        BootstrapMode::Never
    } else if is_new && needs_init(&config, settings) {
        BootstrapMode::Uninitialized
    } else {
        BootstrapMode::Listed
    };
    if settings.args.init {
        check_init(&config, is_new, permission)?;
    }
    if is_new && permission.is_listed() && !settings.is_offline {
        reject_bootstrap_after_removal(&config)?;
    }
    let is_advertised = settings.of("initial-advertise-peer-urls").is_some();
    if !is_new && is_advertised && config.server_file.is_none() {
        discovery::keep_host_names(&mut config, &named, settings.of("discovery-srv").is_some());
    }
    let has_address = is_advertised || settings.of("listen-peer-urls").is_some();
    config.policy = StartPolicy {
        listed: named,
        has_seeds: join.is_some(),
        permission,
        // `trimaran dev` already knows whether its cluster exists.
        listens_first: has_address && settings.args.dev_relay.is_none(),
        is_advertised,
        after_removal: if config.server_file.is_some() { Return::WhenAdded } else { Return::Never },
        admits: startup::AdmittedPeers::Nobody,
    };
    let join = JoinAddresses { endpoints: settings.list("join"), own: None, signal };
    Ok(Resolved { config, join, validity })
}

/// Returns true if a new node may only create its cluster with `--init`.
///
/// A sole initial member cannot tell its first start from a start after it has lost its disk. If
/// the cluster has grown in between, it would serve an empty store beside the real one. The drop-in
/// modes keep the rules of the systems that they replace.
fn needs_init(config: &ServerConfig, settings: &Settings<'_>) -> bool {
    let is_drop_in = settings.program != Program::Trimaran || settings.zoo_cfg.path.is_some();
    config.initial_cluster.len() == 1
        && config.listen_peer.iter().any(|it| !it.address.is_local())
        && !(is_drop_in || settings.args.init || settings.is_offline)
}

/// Rejects `--init` unless it would create a cluster. It fails on an existing directory, so that it
/// cannot become part of every start.
fn check_init(config: &ServerConfig, is_new: bool, mode: BootstrapMode) -> Result<(), String> {
    if !is_new {
        return Err(format!(
            "--init: {} already belongs to a cluster\n  try: start the member without --init",
            config.data_dir.display()
        ));
    }
    if mode != BootstrapMode::Listed || config.initial_cluster.len() > 1 {
        return Err("--init creates a cluster with one member, but these flags join a cluster or \
             list other members\n  try: start the member without --init"
            .into());
    }
    Ok(())
}

/// Applies `--desired-members`.
///
/// An orchestrator restarts a removed member until it scales down, and may reuse the volume when it
/// scales up again. The member must stay out in the first case and join in the second, but cannot
/// tell them apart by itself. The list decides. It has no effect on a member with data, which may
/// still be needed for a quorum until it has been removed.
fn apply_desired_members(
    config: &mut ServerConfig,
    desired: &[String],
    is_new: bool,
) -> Result<(), String> {
    if desired.is_empty() {
        return Ok(());
    }
    if is_new && !desired.contains(&config.name) {
        return Err(format!(
            "{} is not listed in --desired-members, so it will not join the cluster\n  \
             try: this is expected while the cluster is being scaled down; if that has failed, \
             scale up again",
            config.name
        ));
    }
    config.removed_dir = Some(config.data_dir.join(REMOVED_DIR));
    Ok(())
}

/// Fails if `--desired-members` has moved this node's data aside after a removal. The node now looks
/// new, so the flags that created its cluster would create a second one.
fn reject_bootstrap_after_removal(config: &ServerConfig) -> Result<(), String> {
    let removed = config.data_dir.join(REMOVED_DIR);
    // A removed ZooKeeper server waits to be added again, and never bootstraps.
    if config.server_file.is_some() || !removed.exists() {
        return Ok(());
    }
    Err(format!(
        "{} was removed from its cluster, so it will not bootstrap a new one\n  \
         try: --join HOST:PORT with the client address of a member; or, to create a new cluster, \
         delete {}",
        config.name,
        removed.display()
    ))
}

/// Returns the members listed in the `zoo.cfg` or in `--initial-cluster`. Parse errors are ignored,
/// because a node with existing data must start regardless of that flag's value.
fn named_members(config: &ServerConfig, initial_cluster: Option<&str>) -> Vec<MemberSpec> {
    match (&config.server_file, initial_cluster) {
        (Some(file), _) => file.all().into_iter().map(config::member_of).collect(),
        (None, Some(text)) => members(text).unwrap_or_default(),
        // A zoo.cfg without `server.N` lines describes a standalone server.
        (None, None) if config.zookeeper.directories.is_some() => {
            vec![MemberSpec { name: config.name.clone(), peer_urls: Vec::new() }]
        }
        (None, None) => Vec::new(),
    }
}

/// Resolves the configuration for a data directory that is being restored. The result matches what
/// a server with the same flags would resolve, so that the server finds its own identity in the
/// restored directory.
pub fn resolve_offline(args: &ServerArgs) -> Result<ServerConfig, String> {
    // etcdutl does not read the server's environment variables.
    let environment: &dyn Environment =
        if Program::current() == Program::Trimaran { &ProcessEnv } else { &FixedEnv(&[]) };
    let settings = Settings::read(Program::current(), args, environment, true)?;
    let config = resolve(&settings)?.config;
    if config.listed_as.is_some() {
        return Err("ETCD_DISCOVERY_SRV cannot be used for a restore; list the members in \
             --initial-cluster instead"
            .into());
    }
    Ok(config)
}

fn key_source(settings: &Settings<'_>) -> Result<Option<KeySource>, String> {
    if let Some(source) = settings.args.keys.source()? {
        return Ok(Some(source));
    }
    let encryption_key_file = settings.of("encryption-key-file");
    let encryption_key_command = settings.of("encryption-key-command");
    if encryption_key_file.is_none() && encryption_key_command.is_none() {
        settings.reject_empty("encryption-key-file")?;
        settings.reject_empty("encryption-key-command")?;
    }
    KeyArgs { encryption_key_file, encryption_key_command }.source()
}

fn config(settings: &Settings<'_>) -> Result<ServerConfig, String> {
    let name = settings.of("name");
    let extension = if settings.program == Program::Trimaran { "trimaran" } else { "etcd" };
    let home = format!("{}.{extension}", name.as_deref().unwrap_or("default"));
    let data_dir = settings.text("data-dir", &home);
    // Without `--name`, use the name stored in the data directory.
    let name = name.or_else(|| name_in(data_dir.as_ref())).unwrap_or_else(|| "default".to_owned());
    let clients = settings.listen("listen-client-urls", 2379)?;
    let peers = settings.listen("listen-peer-urls", 2380)?;
    let mut config = ServerConfig::new(&name, data_dir);
    config.advertise_client_urls = settings.advertise("advertise-client-urls", &clients)?;
    // If the address cannot be determined, a node with existing data keeps its stored address. For
    // a new node, `begin` reports the error.
    let advertised = settings.advertise("initial-advertise-peer-urls", &peers);
    config.initial_advertise_peer_urls = advertised.unwrap_or(peers.urls);
    config.listen_client = clients.places;
    config.listen_peer = peers.places;
    keyspaces::resolve(&mut config, settings)?;
    config.listen_metrics = settings.optional_listen("listen-metrics-urls")?;
    config.listen_http = settings.optional_listen("listen-client-http-urls")?;
    resolve_http(&mut config, settings)?;
    // --initial-cluster overrides the `server.N` lines in a zoo.cfg.
    let members = settings.of("initial-cluster");
    let is_from_file = members.as_ref() == settings.zoo_cfg.values.get("initial-cluster");
    config.server_file = settings.zoo_cfg.servers.clone().filter(|_| is_from_file);
    zookeeper::resolve(&mut config, settings)?;
    consul::resolve(&mut config, settings)?;
    security::resolve(&mut config, settings)?;
    security::reject_empty(&config, settings)?;
    users::resolve(&mut config, settings)?;
    config.key_source = key_source(settings)?;
    config.allows_plaintext = settings.is_set("allow-plaintext")?;
    config.may_migrate = settings.is_set("migrate-data")?;
    // A restore may inherit the server's environment variables, but it opens no listeners.
    if !settings.is_offline {
        security::require_tls_listeners(&config, settings)?;
    }

    config.trusts_network = settings.is_set("insecure")?;
    if !config.trusts_network {
        let hint = if settings.zoo_cfg.path.is_some() { ZOO_CFG_HINT } else { "" };
        check_exposure(&config).map_err(|why| why + hint)?;
    }
    let names: Vec<&str> = ProtocolKind::ALL.iter().map(|kind| kind.name()).collect();
    let expected = format!("one of {}", names.join(", "));
    config.protocol = settings.parse("protocol", &expected, ProtocolKind::named)?;
    config.heartbeat = settings.milliseconds("heartbeat-interval", config.heartbeat)?;
    config.election = settings.milliseconds("election-timeout", config.election)?;
    check_times(&config)?;
    sizes(&mut config, settings)?;
    warnings::note_lowered_limits(&mut config, settings);
    intervals(&mut config, settings)?;
    compaction(&mut config, settings)?;
    config.keepalive = keepalive(settings)?;
    config.site = scaling::site(settings)?;
    config.repair = scaling::repair(settings, config.repair)?;
    config.strict_reconfig_check = settings.switch("strict-reconfig-check")?.unwrap_or(true);
    Ok(config)
}

/// Resolves the settings for the JSON gateway and the dashboard.
fn resolve_http(config: &mut ServerConfig, settings: &Settings<'_>) -> Result<(), String> {
    let has_gateway = settings.switch("enable-grpc-gateway")?.unwrap_or(true);
    config.has_gateway = has_gateway;
    config.guard = Guard {
        origins: settings.list("cors"),
        hosts: settings.list("host-whitelist"),
        own_names: Vec::new(),
    };
    let mode = settings.text("ui", if has_gateway { "on" } else { "off" });
    let is_read_only = mode == "read-only";
    // YAML may parse `on` and `off` as booleans, so accept `true` and `false` too.
    config.dashboard = match mode.as_str() {
        "off" | "false" => None,
        "on" | "true" | "read-only" if has_gateway => {
            Some(DashboardConfig { is_read_only, is_dev: false })
        }
        "on" | "true" | "read-only" => {
            return Err(format!(
                "--ui {mode} requires the JSON gateway, which is disabled by \
                 --enable-grpc-gateway=false"
            ));
        }
        _ => return Err(format!("invalid value {mode:?} for --ui; expected on, read-only or off")),
    };
    Ok(())
}

/// An additional hint for an exposed listener that does not involve flags. A ZooKeeper command line
/// is often baked into a container image.
const ZOO_CFG_HINT: &str = "\n  \
     or, if you cannot add flags: set TRIMARAN_INSECURE=true in the service's environment; or \
     in zoo.cfg, set clientPortAddress=127.0.0.1, use secureClientPort for remote clients, and \
     set sslQuorum=true for an ensemble (see docs/migrate/zookeeper-config.md)";

/// Rejects non-loopback listeners that do not authenticate their callers.
fn check_exposure(config: &ServerConfig) -> Result<(), String> {
    let knows_clients = config.verifies_clients() || config.root_password.is_some();
    let knows_peers = config.peer_tls.as_ref().is_some_and(|it| it.files.authorities.is_some());
    let mut open = Vec::new();
    for (flag, listen) in keyspaces::client_listeners(config) {
        open.extend(exposure(flag, listen, knows_clients));
    }
    for listen in &config.listen_peer {
        open.extend(exposure("listen-peer-urls", listen, knows_peers));
    }
    open.extend(consul::dns_exposures(config));
    if open.is_empty() { Ok(()) } else { Err(open.join("\n")) }
}

/// Resolves the size limits for storage, memory, requests, checkpoints, the cache and log segments.
fn sizes(config: &mut ServerConfig, settings: &Settings<'_>) -> Result<(), String> {
    let expected = "a number of bytes, for example 8GiB";
    let size = |text: &str| text.parse::<i64>().ok().or_else(|| crate::value::size(text).ok());
    let quota = settings.parse("quota-backend-bytes", expected, size)?;
    // As in etcd, 0 selects the default, and a negative number means no limit.
    if let Some(bytes) = quota.filter(|it| *it != 0) {
        config.quota = u64::try_from(bytes).ok();
    }
    config.memory_limit =
        settings.bytes("memory-limit", MEMORY_BYTES_MIN)?.or_else(config::memory::limit);
    let limits = &mut config.request_limits;
    limits.bytes = settings.limit("max-request-bytes", REQUEST_BYTES_MAX, limits.bytes)?;
    limits.txn_ops = settings.limit("max-txn-ops", TXN_OPS_MAX, limits.txn_ops)?;
    config.checkpoint_bytes =
        settings.bytes("checkpoint-bytes", 1)?.unwrap_or(config.checkpoint_bytes);
    config.cache_bytes = settings.bytes("cache-bytes", 0)?;
    config.segment_bytes =
        settings.bytes("segment-bytes", SEGMENT_BYTES_MIN)?.unwrap_or(config.segment_bytes);
    Ok(())
}

/// Resolves the slow-operation logging thresholds and the watch progress interval. As in etcd, 0
/// selects the default.
fn intervals(config: &mut ServerConfig, settings: &Settings<'_>) -> Result<(), String> {
    for (name, time) in [
        ("warning-unary-request-duration", &mut config.slow_request),
        ("warning-apply-duration", &mut config.slow_apply),
        ("watch-progress-notify-interval", &mut config.progress_notices),
    ] {
        *time = settings.duration(name)?.filter(|it| !it.is_zero()).unwrap_or(*time);
    }
    config.progress_notices = config.progress_notices.max(NOTICES_MIN);
    Ok(())
}

/// Resolves the auto-compaction settings. When the binary is invoked as `etcd`, auto-compaction is
/// off by default, because etcd users may rely on reading any old revision.
fn compaction(config: &mut ServerConfig, settings: &Settings<'_>) -> Result<(), String> {
    let kept = settings.of("auto-compaction-retention");
    match (settings.text("auto-compaction-mode", "periodic").as_str(), kept) {
        ("periodic", Some(text)) => config.keep_history = retention(&text)?,
        ("periodic", None) => {
            config.keep_history = config.keep_history.filter(|_| settings.program != Program::Etcd)
        }
        ("revision", text) => {
            let text = text.filter(|it| it != "off").unwrap_or_else(|| "0".into());
            let wrong = |_| {
                format!(
                    "invalid value {text:?} for --auto-compaction-retention; expected a number \
                     of revisions"
                )
            };
            (config.keep_history, config.keep_revisions) =
                (None, Some(text.parse().map_err(wrong)?).filter(|it| *it > 0));
        }
        (mode, _) => {
            return Err(format!(
                "invalid value {mode:?} for --auto-compaction-mode; expected periodic or revision"
            ));
        }
    }
    Ok(())
}

/// Resolves the bootstrap flags for a node without data. Returns true if the node is joining an
/// existing cluster.
fn begin(
    config: &mut ServerConfig,
    initial_cluster: Option<String>,
    settings: &Settings<'_>,
) -> Result<bool, String> {
    let peers = settings.listen("listen-peer-urls", 2380)?;
    let peer_urls = settings.advertise("initial-advertise-peer-urls", &peers)?;
    let own = MemberSpec { name: config.name.clone(), peer_urls };
    own.check().map_err(|why| why.to_string())?;
    config.initial_advertise_peer_urls.clone_from(&own.peer_urls);
    match (initial_cluster, settings.of("discovery-srv")) {
        (Some(_), Some(_)) => {
            return Err("--initial-cluster and --discovery-srv are mutually exclusive".into());
        }
        (Some(text), None) => {
            config.initial_cluster = members(&text)?;
            discovery::find_own_entry(config)?;
        }
        (None, Some(domain)) => {
            let suffix = settings.of("discovery-srv-name");
            discovery::resolve(config, &domain, suffix.as_deref(), &discovery::name_servers())?;
        }
        (None, None) => config.initial_cluster = vec![own],
    }
    config.token = settings.text("initial-cluster-token", &config.token);
    let is_existing = |state: &str| matches!(state, "new" | "existing").then_some(state != "new");
    Ok(settings.parse("initial-cluster-state", "new or existing", is_existing)?.unwrap_or(false))
}

/// Resolves the keepalive flags. As in etcd, a minimum ping interval of 0 selects the gRPC default.
fn keepalive(settings: &Settings<'_>) -> Result<Keepalive, String> {
    let Keepalive { min_time, interval, timeout } = Keepalive::default();
    let min_time = settings.duration("grpc-keepalive-min-time")?.unwrap_or(min_time);
    Ok(Keepalive {
        min_time: if min_time.is_zero() { GRPC_KEEPALIVE_MIN } else { min_time },
        interval: settings.duration("grpc-keepalive-interval")?.unwrap_or(interval),
        timeout: settings.duration("grpc-keepalive-timeout")?.unwrap_or(timeout),
    })
}

/// Returns an error message if a listener is reachable from other machines and does not
/// authenticate callers over TLS. Anyone on the network would have full access through such a
/// listener.
fn exposure(flag: &str, listen: &Listen, requests: bool) -> Option<String> {
    let address =
        listen.address.tcp().filter(|it| !(it.ip().is_loopback() || listen.secure && requests))?;
    let (plain, secure) = zookeeper::schemes(flag);
    let port = address.port();
    let scheme = if listen.secure { secure } else { plain };
    let name = if flag == keyspaces::LISTEN { "KEYSPACE=" } else { "" };
    Some(format!(
        "--{flag}: {scheme}://{address} can be reached from other machines and does not \
         authenticate callers over TLS, so anyone on the network may get full access\n  \
         try: listen on loopback with --{flag} {name}{scheme}://127.0.0.1:{port}, or use \
         {secure}:// with certificates (see `trimaran certs --help`) and either a CA or \
         --root-password-file, or add --insecure (TRIMARAN_INSECURE=true) if the network is \
         trusted"
    ))
}

/// The minimum log segment size. Smaller segments would roll over too often.
const SEGMENT_BYTES_MIN: u64 = 64 << 10;

/// The minimum memory limit. A smaller value most likely has a missing or wrong unit.
const MEMORY_BYTES_MIN: u64 = 1 << 20;

/// Parses a retention period. As in etcd, a number without a unit is a number of hours.
fn retention(text: &str) -> Result<Option<Duration>, String> {
    if text == "off" {
        return Ok(None);
    }
    let hours = text.parse::<u64>().ok().and_then(|hours| hours.checked_mul(3600));
    let time = hours.map(Duration::from_secs).map_or_else(|| duration::parse(text), Ok);
    let time = time.map_err(|why| format!("--auto-compaction-retention: {why}"))?;
    Ok((!time.is_zero()).then_some(time))
}

/// Parses a member list such as `n1=http://a:1,n1=http://b:1,n2=…`. A member may be listed more
/// than once, with different URLs.
fn members(text: &str) -> Result<Vec<MemberSpec>, String> {
    let mut members: Vec<MemberSpec> = Vec::new();
    for part in text.split(',').filter(|part| !part.trim().is_empty()) {
        let (name, url) = part.trim().split_once('=').ok_or_else(|| {
            format!(
                "invalid value {part:?} for --initial-cluster; expected NAME=URL, for example \
                 n1=http://10.0.0.1:2380"
            )
        })?;
        let url = urls::parse("initial-cluster", url)?;
        match members.iter_mut().find(|it| it.name == *name) {
            Some(known) => known.peer_urls.extend(url),
            None => members.push(MemberSpec { name: name.to_owned(), peer_urls: url }),
        }
    }
    Ok(members)
}

fn check_times(config: &ServerConfig) -> Result<(), String> {
    let heartbeat = config.heartbeat;
    let election = config.election;
    if heartbeat.is_zero() {
        return Err("--heartbeat-interval must be at least 1 millisecond".to_owned());
    }
    if election < heartbeat * HEARTBEATS_PER_ELECTION {
        return Err(format!(
            "--election-timeout {} must be at least {HEARTBEATS_PER_ELECTION} times \
             --heartbeat-interval {}",
            election.as_millis(),
            heartbeat.as_millis()
        ));
    }
    if election > ELECTION_MAX {
        return Err(format!(
            "--election-timeout {} is too long; the maximum is {} milliseconds",
            election.as_millis(),
            ELECTION_MAX.as_millis()
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    fn resolved(flags: &[&str], variables: &[(&str, &str)]) -> Result<ServerConfig, String> {
        let words = std::iter::once("server").chain(flags.iter().copied());
        let args = ServerArgs::try_parse_from(words).map_err(|error| error.to_string())?;
        resolve(&Settings::new(&args, &FixedEnv(variables))?).map(|resolved| resolved.config)
    }

    #[test]
    fn keyspace_listeners_follow_the_rules_of_client_listeners() {
        let listen = |urls: &[&str]| {
            let flags: Vec<&str> =
                urls.iter().flat_map(|it| ["--listen-keyspace-urls", it]).collect();
            resolved(&flags, &[])
        };
        let config = listen(&["a=http://127.0.0.1:1,b=http://127.0.0.1:2", "a=http://[::1]:1"]);
        let published = config.expect("all are on this machine").published_urls();
        assert_eq!(
            published[1..],
            ["a=http://127.0.0.1:1", "a=http://[::1]:1", "b=http://127.0.0.1:2"]
        );
        let many: Vec<String> = (1..=16).map(|n| format!("k{n}=http://127.0.0.1:{n}")).collect();
        for (urls, part) in [
            ("a=http://10.0.0.1:1", "--listen-keyspace-urls: http://10.0.0.1:1 can be reached"),
            ("a=https://127.0.0.1:1", "--listen-keyspace-urls has an https URL"),
            ("a=http://0.0.0.0:1", "--advertise-keyspace-urls is required"),
            ("http://127.0.0.1:1", "expected KEYSPACE=URL"),
            ("default=http://127.0.0.1:1", "expected KEYSPACE=URL"),
            ("Big=http://127.0.0.1:1", "expected KEYSPACE=URL"),
            (&many.join(","), "at most 16"),
        ] {
            let error = listen(&[urls]).err().unwrap_or_default();
            assert!(error.contains(part), "{urls}: {error}");
        }
        let stray = resolved(&["--advertise-keyspace-urls", "a=http://a:1"], &[]);
        assert!(stray.is_err_and(|error| error.contains("has no listener")));
    }

    #[test]
    fn zookeeper_listeners_follow_the_rules_of_client_listeners() {
        let local = "--listen-zookeeper-urls";
        let linearizable = "--listen-zookeeper-linearizable-urls";
        let config = resolved(&[local, "tcp://localhost:1,tcp://127.0.0.1:1"], &[]);
        assert_eq!(config.map(|it| it.zookeeper.listen.len()), Ok(1));
        for (flags, part) in [
            ([local, "tcp://10.0.0.1:1"], "tcp://10.0.0.1:1 can be reached"),
            ([linearizable, "tcp://0.0.0.0:1"], "tcp://0.0.0.0:1 can be reached"),
            ([local, "tls://127.0.0.1:1"], "has a tls URL"),
            ([local, "http://127.0.0.1:1"], "expected tcp://IP:PORT"),
            (["--zookeeper-min-session-timeout", "199"], "200 <= minimum"),
            (["--zookeeper-max-session-timeout", "1s"], "minimum <= maximum"),
            (["--zookeeper-words", "ruok,nope"], "invalid value \"nope\""),
        ] {
            let error = resolved(&flags, &[]).err().unwrap_or_default();
            assert!(error.contains(part), "{flags:?}: {error}");
        }
    }

    #[test]
    fn consul_and_dns_listeners_are_off_by_default_and_validated() {
        assert_eq!(resolved(&[], &[]).map(|it| it.consul), Ok(Default::default()));
        let http = "--listen-consul-urls";
        let dns = "--listen-dns-urls";
        let config = resolved(&[dns, "dns://localhost:1,dns://127.0.0.1:1"], &[]);
        assert_eq!(config.map(|it| it.consul.listen_dns.len()), Ok(1));
        assert!(resolved(&[dns, "dns://0.0.0.0:1", "--root-password-file", "f"], &[]).is_ok());
        let config = resolved(&["--consul-domain", "Sd.Example."], &[]);
        assert_eq!(config.map(|it| it.consul.settings.domain), Ok("sd.example".into()));
        for (flags, part) in [
            ([http, "http://10.0.0.1:1"], "http://10.0.0.1:1 can be reached"),
            ([http, "https://127.0.0.1:1"], "has an https URL"),
            ([dns, "dns://0.0.0.0:1"], "dns://0.0.0.0:1 can be reached"),
            ([dns, "udp://127.0.0.1:1"], "expected dns://IP:PORT"),
            (["--consul-datacenter", "a.b"], "letters, digits"),
            (["--consul-domain", "a..b"], "expected a DNS name"),
            (["--consul-session-ttl-min", "10"], "100ms to 24h"),
            (["--consul-max-value-bytes", "0"], "from 1 to"),
            (["--consul-acl-default-policy", "read"], "expected allow or deny"),
            (["--consul-config-dir", "/etc/consul.d"], "requires --listen-consul-urls"),
            (["--dns-token-file", "/dev/null"], "a single token on one line"),
        ] {
            let error = resolved(&flags, &[]).err().unwrap_or_default();
            assert!(error.contains(part), "{flags:?}: {error}");
        }
    }

    #[test]
    fn quota_and_retention_are_parsed_as_by_etcd() {
        let quota = |text| resolved(&["--quota-backend-bytes", text], &[]).map(|it| it.quota);
        assert_eq!(quota("0"), Ok(Some(2 << 30)));
        assert_eq!(quota("-1"), Ok(None));
        assert_eq!(quota("7"), Ok(Some(7)));
        assert!(quota("much").is_err());
        let segment = |text| resolved(&["--segment-bytes", text], &[]).map(|it| it.segment_bytes);
        assert_eq!(segment("65536"), Ok(64 << 10));
        assert!(segment("65535").is_err());
        assert!(resolved(&["--checkpoint-bytes=-1"], &[]).is_err());
        assert_eq!(retention("0"), Ok(None));
        assert_eq!(retention("off"), Ok(None));
        assert_eq!(retention("2"), Ok(Some(Duration::from_secs(7200))));
        assert_eq!(retention("90s"), Ok(Some(Duration::from_secs(90))));
        assert!(retention("long").is_err());
        let by_revision = |kept| {
            resolved(&["--auto-compaction-mode=revision", "--auto-compaction-retention", kept], &[])
        };
        assert_eq!(
            by_revision("5").map(|it| (it.keep_history, it.keep_revisions)),
            Ok((None, Some(5)))
        );
        assert!(by_revision("5h").is_err());
    }

    #[test]
    fn the_default_is_one_durable_node_on_etcds_ports() {
        let Ok(config) = resolved(&[], &[]) else { panic!("defaults must do") };
        assert_eq!(config.name, "default");
        assert_eq!(config.data_dir.to_str(), Some("default.trimaran"));
        assert_eq!(config.listen_client[0].address.to_string(), "127.0.0.1:2379");
        assert_eq!(config.advertise_client_urls, ["http://localhost:2379"]);
        let alone =
            MemberSpec { name: "default".into(), peer_urls: vec!["http://localhost:2380".into()] };
        assert_eq!(config.initial_cluster, [alone]);
        assert_eq!(config.heartbeat, Duration::from_millis(100));
        assert_eq!(config.election, Duration::from_millis(1000));
    }

    #[test]
    fn replace_after_accepts_a_long_enough_duration_or_off() {
        let after = |text: &str| {
            resolved(&["--replace-after", text], &[]).map(|it| it.repair.replace_after)
        };
        assert_eq!(after("1m"), Ok(Some(Duration::from_secs(60))));
        assert_eq!(after("off"), Ok(None));
        for bad in ["1s", "soon"] {
            assert!(after(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn keepalive_flags_are_parsed_as_by_etcd() {
        let resolved = |flags: &[&str]| resolved(flags, &[]).map(|config| config.keepalive);
        assert_eq!(resolved(&[]), Ok(Keepalive::default()));
        let [min, interval, timeout] =
            ["--grpc-keepalive-min-time", "--grpc-keepalive-interval", "--grpc-keepalive-timeout"];
        let other = Keepalive {
            min_time: Duration::from_secs(1),
            interval: Duration::ZERO,
            timeout: Duration::from_secs(7),
        };
        assert_eq!(resolved(&[min, "1s", interval, "0", timeout, "7s"]), Ok(other));
        let least = resolved(&[min, "0s"]).map(|keepalive| keepalive.min_time);
        assert_eq!(least, Ok(GRPC_KEEPALIVE_MIN));
        assert!(resolved(&[interval, "often"]).is_err());
    }

    #[test]
    fn watch_progress_interval_accepts_the_stable_and_experimental_flag() {
        let interval = |flags: &[&str], variables: &[(&str, &str)]| {
            resolved(flags, variables).map(|config| config.progress_notices)
        };
        let new = "--watch-progress-notify-interval";
        let old = "--experimental-watch-progress-notify-interval";
        let old_variable = "ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL";
        assert_eq!(interval(&[new, "5s"], &[]), Ok(Duration::from_secs(5)));
        assert_eq!(interval(&[old, "7s"], &[]), Ok(Duration::from_secs(7)));
        assert_eq!(interval(&[], &[(old_variable, "8s")]), Ok(Duration::from_secs(8)));
        assert_eq!(interval(&[new, "5s", old, "7s"], &[]), Ok(Duration::from_secs(5)));
        assert_eq!(interval(&[new, "1ms"], &[]), Ok(Duration::from_millis(100)));
        assert_eq!(interval(&[new, "0s"], &[]), Ok(Duration::from_secs(600)));
        assert!(interval(&[new, "often"], &[]).is_err());
    }

    #[test]
    fn non_loopback_plaintext_listener_needs_the_insecure_flag() {
        let client = "--listen-client-urls";
        let peer = "--listen-peer-urls";
        let all = ["--advertise-client-urls", "http://10.0.0.1:2379"];
        for [flag, url] in [[client, "http://0.0.0.0:2379"], [peer, "http://10.0.0.1:2380"]] {
            let flags = [&all[..], &[flag, url]].concat();
            let settings = resolved(&flags, &[]).err().unwrap_or_default();
            assert!(settings.contains(&format!("{flag}: {url} can be reached")), "{settings}");
            assert!(settings.contains("--insecure"), "{settings}");
            assert!(resolved(&[&flags[..], &["--insecure"]].concat(), &[]).is_ok());
            assert!(resolved(&flags, &[("TRIMARAN_INSECURE", "true")]).is_ok());
            assert!(resolved(&flags, &[("TRIMARAN_INSECURE", "no")]).is_err());
        }
        assert!(resolved(&[client, "http://[::1]:2379", peer, "http://127.0.0.9:1"], &[]).is_ok());
    }

    #[test]
    fn flag_overrides_trimaran_variable_which_overrides_etcd_variable() {
        let both = [("TRIMARAN_NAME", "ours"), ("ETCD_NAME", "theirs")];
        let name = |flags, variables| resolved(flags, variables).map(|config| config.name);
        assert_eq!(name(&["--name", "flag"], &both), Ok("flag".into()));
        assert_eq!(name(&[], &both), Ok("ours".into()));
        assert_eq!(name(&[], &[("ETCD_NAME", "theirs")]), Ok("theirs".into()));
    }

    #[test]
    fn initial_cluster_must_list_the_local_name_and_peer_url() {
        let cluster = "a=http://h:1,b=http://h:2,c=http://h:3";
        let flags = ["--name", "b", "--initial-cluster", cluster];
        let own = ["--initial-advertise-peer-urls", "http://h:2"];
        let config = resolved(&[&flags[..], &own[..]].concat(), &[]);
        assert_eq!(config.map(|config| config.initial_cluster.len()), Ok(3));
        let other = resolved(&flags, &[]).err().unwrap_or_default();
        assert!(other.contains("they must be the same"), "{other}");
        let unlisted = resolved(&["--initial-cluster", cluster], &[]).err().unwrap_or_default();
        assert!(unlisted.contains("no member named \"default\""), "{unlisted}");
    }

    #[test]
    fn a_listed_host_name_must_not_resolve_to_another_address() {
        let peer_urls = |advertised| {
            let listed = "--initial-cluster=default=http://localhost:1";
            let config = resolved(&[listed, "--initial-advertise-peer-urls", advertised], &[]);
            config.map(|it| it.initial_advertise_peer_urls)
        };
        assert_eq!(peer_urls("http://127.0.0.1:1"), Ok(vec!["http://localhost:1".into()]));
        for other in ["http://10.0.0.1:1", "http://127.0.0.1:2"] {
            assert!(peer_urls(other).is_err_and(|it| it.contains("must be the same")), "{other}");
        }
    }

    #[test]
    fn address_is_advertised_with_the_port_of_an_overridden_listener() {
        let advertised = |flags: &[&str]| {
            let config = resolved(&[&["--insecure", "--address=10.0.0.1"], flags].concat(), &[]);
            config.map(|it| {
                [it.advertise_client_urls, it.initial_advertise_peer_urls].concat().join(" ")
            })
        };
        assert_eq!(advertised(&[]).unwrap(), "http://10.0.0.1:2379 http://10.0.0.1:2380");
        let other = ["--listen-client-urls=http://127.0.0.1:1,http://0.0.0.0:2", "--peer-auto-tls"];
        assert_eq!(advertised(&other).unwrap(), "http://10.0.0.1:2 https://10.0.0.1:2380");
        assert!(advertised(&["--address="]).is_err());
        let ignored = resolved(&[], &[("ETCD_ADDRESS", "a:1"), ("ETCD_CERTS_DIR", "")]);
        assert_eq!(ignored.unwrap().advertise_client_urls, ["http://localhost:2379"]);
    }

    #[test]
    fn last_occurrence_of_a_repeated_flag_wins() {
        let flags = ["--name", "a", "--insecure", "--name=b", "--insecure"];
        assert_eq!(resolved(&flags, &[]).map(|config| config.name), Ok("b".into()));
    }

    #[test]
    fn an_address_is_bound_once_and_loopback_is_not_advertised() {
        let all = "http://localhost:2379,http://127.0.0.1:2379,http://10.0.0.1:2379";
        let config = resolved(&["--insecure", "--listen-client-urls", all], &[]);
        let Ok(config) = config else { panic!("{config:?}") };
        assert_eq!(config.listen_client.len(), 2);
        assert_eq!(config.advertise_client_urls, ["http://10.0.0.1:2379"]);
    }

    #[test]
    fn invalid_values_are_rejected() {
        for (flags, part) in [
            (["--initial-cluster-state", "old"], "expected new or existing"),
            (["--election-timeout", "100"], "at least 5 times"),
            (["--election-timeout", "60000"], "too long"),
            (["--heartbeat-interval", "x"], "expected milliseconds"),
            (
                ["--listen-client-urls", "http://0.0.0.0:2379"],
                "--advertise-client-urls is required",
            ),
        ] {
            let settings = resolved(&flags, &[]).err().unwrap_or_default();
            assert!(settings.contains(part), "{flags:?}: {settings}");
        }
    }
}
