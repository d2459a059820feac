//! Defines the supported flags of `server`, with etcd's names and unparsed values.

pub(crate) mod consul;
pub(crate) mod etcd;
pub(crate) mod file;
pub(crate) mod jaas;
pub(crate) mod settings;
pub(crate) mod tls;
pub(crate) mod urls;
pub(crate) mod users;
pub(crate) mod zoo_cfg;
pub(crate) mod zookeeper;

use crate::duration;
use crate::keys::KeyArgs;
use clap::Parser;
use consul::ConsulArgs;
use etcd::EtcdArgs;
use std::time::Duration;
use tls::ServerTlsArgs;
use users::UsersArgs;
use zookeeper::ZooKeeperArgs;

/// Run a node
///
/// The flags are those of etcd, and a link named `etcd` runs this command. etcd's other flags are accepted and logged if
/// they only tune it, and otherwise refused: see docs/reference/etcd-flags.md.
///
/// Each flag can also be set in the environment: --data-dir is TRIMARAN_DATA_DIR or ETCD_DATA_DIR. A flag takes
/// precedence over TRIMARAN_*, and that over ETCD_*.
#[derive(Parser, Debug, Default)]
#[command(name = "trimaran server", args_override_self = true, version)]
pub struct ServerArgs {
    /// It comes first, because the other fields take their values away.
    #[command(flatten)]
    pub etcd: EtcdArgs,
    /// YAML file with these settings; as in etcd, it replaces etcd's flags and variables
    #[arg(long, value_name = "FILE")]
    pub config_file: Option<String>,
    /// Name of this node in the cluster [default: default]
    #[arg(long)]
    pub name: Option<String>,
    /// Data directory [default: NAME.trimaran]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<String>,
    /// URLs to listen on for clients: http, https, or unix and unixs for Unix sockets [default: http://localhost:2379]
    #[arg(long, value_name = "URL,…")]
    pub listen_client_urls: Option<String>,
    /// Client URLs to advertise [default: the listen URLs]
    #[arg(long, value_name = "URL,…")]
    pub advertise_client_urls: Option<String>,
    /// URLs that serve only HTTP; the JSON gateway is then only here
    #[arg(long, value_name = "URL,…")]
    pub listen_client_http_urls: Option<String>,
    /// Serve the JSON gateway under /v3/ [default: true]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub enable_grpc_gateway: Option<String>,
    /// Origins of the web pages that may call the JSON gateway and Consul's API, or `*` [default: none]
    #[arg(long, value_name = "ORIGIN,…")]
    pub cors: Option<String>,
    /// Host names by which the JSON gateway and Consul's API may be called [default: any; for browsers without TLS, IP
    /// addresses, localhost and the advertised names]
    #[arg(long, value_name = "HOST,…")]
    pub host_whitelist: Option<String>,
    /// The dashboard at /ui, beside the JSON gateway: on, read-only or off [default: on]
    #[arg(long, value_name = "MODE")]
    pub ui: Option<String>,
    /// Listen for clients of this one keyspace, who then need no metadata; may be repeated
    #[arg(long, value_name = "KEYSPACE=URL,…")]
    pub listen_keyspace_urls: Vec<String>,
    /// URLs to advertise to those clients; may be repeated [default: the listen URLs]
    #[arg(long, value_name = "KEYSPACE=URL,…")]
    pub advertise_keyspace_urls: Vec<String>,
    /// URLs to listen on for other nodes [default: http://localhost:2380]
    #[arg(long, value_name = "URL,…")]
    pub listen_peer_urls: Option<String>,
    /// Peer URLs to advertise [default: the listen URLs]
    #[arg(long, value_name = "URL,…")]
    pub initial_advertise_peer_urls: Option<String>,
    /// Additional URLs that serve only metrics and health, without client certificates
    #[arg(long, value_name = "URL,…")]
    pub listen_metrics_urls: Option<String>,
    /// Members of a new cluster [default: only this node]
    #[arg(long, value_name = "NAME=URL,…")]
    pub initial_cluster: Option<String>,
    /// Domain whose SRV records _etcd-server and _etcd-server-ssl list the members, in place of --initial-cluster
    #[arg(long, value_name = "DOMAIN")]
    pub discovery_srv: Option<String>,
    /// Suffix of those service names, for several clusters in one domain
    #[arg(long, value_name = "NAME")]
    pub discovery_srv_name: Option<String>,
    /// Join the cluster that serves clients at these addresses; ignored once this node has data
    #[arg(long, value_name = "HOST:PORT,…")]
    pub join: Option<String>,
    /// With --join and --initial-cluster: a listed node creates the cluster if it cannot join while this DNS name resolves
    #[arg(long, value_name = "HOST")]
    pub bootstrap_signal: Option<String>,
    /// `new`, or `existing` for a node that `member add` has added [default: new]
    #[arg(long, value_name = "STATE")]
    pub initial_cluster_state: Option<String>,
    /// Token that distinguishes clusters with the same members [default: etcd-cluster]
    #[arg(long, value_name = "TEXT")]
    pub initial_cluster_token: Option<String>,
    /// Consensus protocol: raft, paxos or zab; fixed when the data directory is created [default: raft]
    #[arg(long, value_name = "NAME")]
    pub protocol: Option<String>,
    /// Votes needed to elect a leader and to commit a write; their sum must exceed the total (paxos only) [default:
    /// majorities]
    #[arg(long, value_name = "ELECT/COMMIT")]
    pub quorums: Option<String>,
    /// Vote weights of members, 1 to 255 (paxos only) [default: 1 each]
    #[arg(long, value_name = "NAME=NUMBER,…")]
    pub votes: Option<String>,
    /// Time between heartbeats, in milliseconds [default: 100]
    #[arg(long, value_name = "MS")]
    pub heartbeat_interval: Option<String>,
    /// Longest silence of a leader before followers start an election, in milliseconds [default: 1000]
    #[arg(long, value_name = "MS")]
    pub election_timeout: Option<String>,
    /// Size limit for the data and history of each keyspace that has no quota of its own; 0 means the default, a negative
    /// number the maximum of 64 GiB for each shard, of which 8 GiB may be in memory [default: 2147483648]
    #[arg(long, value_name = "BYTES", allow_hyphen_values = true)]
    pub quota_backend_bytes: Option<String>,
    /// Memory that the node may use; its shards refuse to grow before they need more [default: that of the machine, or the
    /// limit of the control group]
    #[arg(long, value_name = "BYTES")]
    pub memory_limit: Option<String>,
    /// Size limit for a write, at most 10485760 [default: 1572864]
    #[arg(long, value_name = "BYTES")]
    pub max_request_bytes: Option<String>,
    /// Limit for each list of a transaction, at most 65536 [default: 128]
    #[arg(long, value_name = "COUNT")]
    pub max_txn_ops: Option<String>,
    /// Compaction mode: `periodic` or `revision` [default: periodic]
    #[arg(long, value_name = "MODE")]
    pub auto_compaction_mode: Option<String>,
    /// History to keep: hours, a duration, or a number of revisions; 0 or `off` keeps all [default: 1h; as `etcd`, 0]
    #[arg(long, value_name = "TIME")]
    pub auto_compaction_retention: Option<String>,
    /// Time between progress notifications of watches, at least 100ms; 0 means the default [default: 10m]
    #[arg(long, value_name = "TIME")]
    pub watch_progress_notify_interval: Option<String>,
    /// Minimum time between the pings of a client; a client that pings more often is disconnected; 0 means 5m [default:
    /// 5s]
    #[arg(long, value_name = "TIME")]
    pub grpc_keepalive_min_time: Option<String>,
    /// Time between pings to a client; 0 disables them [default: 2h]
    #[arg(long, value_name = "TIME")]
    pub grpc_keepalive_interval: Option<String>,
    /// Time to wait for the response to a ping; 0 disables pings [default: 20s]
    #[arg(long, value_name = "TIME")]
    pub grpc_keepalive_timeout: Option<String>,
    /// Failure domain of this node, such as a rack or an availability zone; replicas and votes are spread over zones
    #[arg(long, value_name = "NAME")]
    pub zone: Option<String>,
    /// This node's share of the shards relative to other nodes, 1 to 10000 [default: 1]
    #[arg(long, value_name = "NUMBER")]
    pub weight: Option<String>,
    /// Number of members that vote on the metadata and on `default`, 1 to 7; the cluster remembers it [default: 7]
    #[arg(long, value_name = "COUNT")]
    pub voters: Option<String>,
    /// Time after which the vote and the shards of an unreachable node move to other nodes, or `off` [default: 10m]
    #[arg(long, value_name = "TIME")]
    pub replace_after: Option<String>,
    /// Further time after which such a node is removed, once its vote and shards are elsewhere, or `off` [default: 24h]
    #[arg(long, value_name = "TIME")]
    pub remove_after: Option<String>,
    /// Refuse a `member add` or `member update` after which the members that answer would be no quorum [default: true]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub strict_reconfig_check: Option<String>,
    /// Allow listeners that other machines can reach without authentication; it does not open a closed cluster
    #[arg(long)]
    pub insecure: bool,
    /// Write a checkpoint when the log has grown by this much and by half the data in memory [default: 67108864]
    #[arg(long, value_name = "BYTES")]
    pub checkpoint_bytes: Option<String>,
    /// Memory for recently used values of 1 KiB or more, which stay on disk [default: 134217728, or a sixteenth of a smaller
    /// memory]
    #[arg(long, value_name = "BYTES")]
    pub cache_bytes: Option<String>,
    /// Size of a log segment, at least 65536 [default: 67108864]
    #[arg(long, value_name = "BYTES")]
    pub segment_bytes: Option<String>,
    /// Log level: debug, info, warn, error, panic or fatal [default: info]
    #[arg(long, value_name = "LEVEL")]
    pub log_level: Option<String>,
    /// Where to log: stderr, stdout or files, which SIGHUP reopens [default: stderr]
    #[arg(long, value_name = "OUTPUT,…")]
    pub log_outputs: Option<String>,
    /// `json` or `console` [default: console on a terminal, otherwise json; as `etcd`, json]
    #[arg(long, value_name = "FORMAT")]
    pub log_format: Option<String>,
    /// Log a read or write that takes longer, with where its time went [default: 300ms]
    #[arg(long, value_name = "TIME")]
    pub warning_unary_request_duration: Option<String>,
    /// Log a turn of the event loop that takes longer [default: 100ms]
    #[arg(long, value_name = "TIME")]
    pub warning_apply_duration: Option<String>,
    /// Exits when the process PID:START_TIME exits; for `dev`.
    #[arg(long, hide = true)]
    pub die_with: Option<String>,
    /// Detaches from the terminal's session; for `dev -d`.
    #[arg(long, hide = true)]
    pub own_session: bool,
    /// Runs the relay of this node of the dev cluster in DIR; for `dev`.
    #[arg(long, hide = true)]
    pub dev_relay: Option<std::path::PathBuf>,
    #[command(flatten, next_help_heading = "Encryption options")]
    pub keys: KeyArgs,
    #[command(flatten)]
    pub tls: ServerTlsArgs,
    #[command(flatten)]
    pub users: UsersArgs,
    #[command(flatten)]
    pub zookeeper: ZooKeeperArgs,
    #[command(flatten)]
    pub consul: ConsulArgs,
}

/// Parses milliseconds: a bare number, as in etcd, or a duration with a unit.
pub(crate) fn milliseconds(flag: &str, text: &str) -> Result<Duration, String> {
    let bare = text.parse().map(Duration::from_millis).ok();
    bare.map_or_else(|| duration::parse(text), Ok).map_err(|_| {
        format!("--{flag} is {text:?}; expected milliseconds, for example --{flag} 100")
    })
}
