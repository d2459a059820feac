//! The resolved configuration of a node. `flags` makes it, and `server` and `offline` act on it.

mod consul;
mod error;
mod listen;
mod log;
pub mod memory;
mod server_file;
mod zookeeper;

pub use self::consul::{
    AclDefaultPolicy, AclSecret, CONSUL_KEYSPACE, ConsulConfig, ConsulSettings,
};
pub use self::zookeeper::{
    ZOOKEEPER_KEYSPACE, ZOOKEEPER_WORDS, ZooKeeperConfig, ZooKeeperSettings,
};
pub use api::consul::DnsSettings;
pub use api::etcd::VERSION as API_VERSION;
pub use api::etcd::kv::RequestLimits;
pub use base::limits::{REQUEST_BYTES_MAX, TXN_OPS_MAX, URL_BYTES_MAX, URLS_MAX, VOTERS_MAX};
pub use base::{KeyspaceId, NodeId};
pub use dashboard::site::Site as DashboardConfig;
use data_dir::{files_in, has_node};
pub use encryption::{KeySource, MasterKeys};
pub use error::SecretError;
pub use ingress::guard::Guard;
pub use listen::{Address, Listen};
pub use log::{LogOutput, Rotation};
pub use metadata::bootstrap::MemberSpec;
use metadata::keyspace::ServiceKind;
pub use metadata::keyspace::is_name as is_keyspace_name;
pub use metadata::member::ZONE_BYTES_MAX;
pub use metadata::protection::{AccessConfig, Protection};
pub use node::event::{Member, Supported, Version};
pub use node::lane::boot::{Joining, ProtocolKind, RepairPolicy, Site};
use node::lane::boot::{KEY_FILE, check_keys};
pub use server_file::{
    ListedServer, ServerFile, client_address, is_wildcard, member_of, parse_server,
};
use startup::StartPolicy;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use treatment::Notices;

/// The configuration of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServerConfig {
    /// Its name, unique in the cluster.
    pub name: String,
    /// The data directory; created if missing.
    pub data_dir: PathBuf,
    /// Where it listens for clients.
    pub listen_client: Vec<Listen>,
    /// Where it serves HTTP and no gRPC. If there are such listeners, only they have the JSON gateway.
    pub listen_http: Vec<Listen>,
    /// Who may call its HTTP listeners. The node adds the names that it advertises.
    pub guard: Guard,
    /// Whether it has the JSON gateway.
    pub has_gateway: bool,
    /// The dashboard, which is served wherever the gateway is; `None` turns it off.
    pub dashboard: Option<DashboardConfig>,
    /// Where it listens for other nodes.
    pub listen_peer: Vec<Listen>,
    /// Where it serves only health and metrics, without requiring client certificates.
    pub listen_metrics: Vec<Listen>,
    /// Where and how it serves ZooKeeper's clients.
    pub zookeeper: ZooKeeperConfig,
    /// Where and how it serves Consul's clients and DNS.
    pub consul: ConsulConfig,
    /// What opens or closes the cluster, beside the settings that [`Self::effective_access`] finds in the other fields.
    pub access: AccessConfig,
    /// `--insecure`: the operator declares the network trusted. It permits unprotected listeners, and grants no rights.
    pub trusts_network: bool,
    /// TLS settings for client connections.
    pub client_tls: Option<tls::Options>,
    /// Whether the common name of a verified client certificate is a user.
    pub client_cert_auth: bool,
    /// The proxies that may name their callers, each by the common name of its certificate or by its IP address. One
    /// that is listed by its address may name only its callers' addresses.
    pub trusted_proxies: Vec<String>,
    /// TLS settings for peer connections.
    pub peer_tls: Option<tls::Options>,
    /// TLS settings for dialling peers, if that takes another certificate.
    pub peer_client_tls: Option<tls::Options>,
    /// The names allowed in peer certificates.
    pub peer_names: PeerNames,
    /// The URLs advertised to clients.
    pub advertise_client_urls: Vec<String>,
    /// The URLs advertised to the clients of keyspace listeners, each after the name of its keyspace.
    pub advertise_keyspace_urls: Vec<(String, String)>,
    /// The URLs advertised to other nodes.
    pub initial_advertise_peer_urls: Vec<String>,
    /// Names and peer URLs of the members of a new cluster. Ignored if this node has data.
    pub initial_cluster: Vec<MemberSpec>,
    /// The servers that its `zoo.cfg` lists. With them, nodes join and are admitted without `member add`.
    pub server_file: Option<ServerFile>,
    /// Where the node moves its data when it is removed, so that it can come back. With `None` the data stays, and is obsolete.
    pub removed_dir: Option<PathBuf>,
    /// Where it looks for its cluster, and whether it may found one.
    pub policy: StartPolicy,
    /// Its name in `initial_cluster`, if that is another one.
    pub listed_as: Option<String>,
    /// The existing cluster that this node joins, if it has no data yet.
    pub joining: Option<Joining>,
    /// Distinguishes clusters that have the same members. Ignored if this node has data.
    pub token: String,
    /// The consensus protocol. `None`: the stored one, or Raft for a new node.
    pub protocol: Option<ProtocolKind>,
    /// The leader's heartbeat interval.
    pub heartbeat: Duration,
    /// The minimum election timeout.
    pub election: Duration,
    /// The request timeout. Two election timeouts are added to it to allow for a leader change.
    pub request_timeout: Duration,
    /// How large a request may be.
    pub request_limits: RequestLimits,
    /// A read or write that takes longer is logged.
    pub slow_request: Duration,
    /// A turn of the event loop that takes longer is logged and counted.
    pub slow_apply: Duration,
    /// Whether `member add` is refused while too few members run for a quorum that counts the new one.
    pub strict_reconfig_check: bool,
    /// Bytes of data and history that a keyspace without a quota of its own may hold; `None` is no limit.
    pub quota: Option<u64>,
    /// Bytes of memory that the node may use; `None` if that is unknown.
    pub memory_limit: Option<u64>,
    /// How long history is kept; `None`: until it is compacted explicitly.
    pub keep_history: Option<Duration>,
    /// How many revisions are kept, if `keep_history` is `None`.
    pub keep_revisions: Option<u64>,
    /// The interval between watch progress notifications, before jitter is added.
    pub progress_notices: Duration,
    /// Its zone and weight.
    pub site: Site,
    /// How the cluster repairs itself while this node leads it.
    pub repair: RepairPolicy,
    /// The size of one file of the log.
    pub segment_bytes: u64,
    /// Log bytes since the last checkpoint that trigger the next one, provided that they exceed half the size of the
    /// last one.
    pub checkpoint_bytes: u64,
    /// The size of the cache of large values; `None` chooses it by the memory limit.
    pub cache_bytes: Option<u64>,
    /// HTTP/2 keepalive settings for client connections.
    pub keepalive: Keepalive,
    /// The kind of token issued at login.
    pub token_kind: TokenKind,
    /// The bcrypt cost: each step doubles the work of checking a password.
    pub password_cost: u32,
    /// The audit log policy.
    pub audit: Option<AuditConfig>,
    /// A file with the password of `root`. With it, the node either finds or enables authentication, or refuses to start.
    pub root_password: Option<PathBuf>,
    /// The master keys that encrypt the data directory.
    pub key_source: Option<KeySource>,
    /// What that source has just given, if it was read before the start.
    pub loaded_keys: Option<MasterKeys>,
    /// The settings that are not obeyed. The start logs them, and the node reports the warnings to `doctor`.
    pub notices: Notices,
}

/// The kind of token issued at login.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TokenKind {
    /// A token that only the cluster issues and verifies. It expires on each node this long after its last use there.
    Simple(Duration),
    /// A JSON Web Token (RFC 7519), which other services can also issue and verify.
    Jwt {
        /// Its algorithm, as in `RS256`.
        method: String,
        /// The signing key file. Without it this node only verifies tokens.
        private_key: Option<PathBuf>,
        /// The verification key file. Without it the public key is derived from the signing key.
        public_key: Option<PathBuf>,
        /// The token's lifetime.
        ttl: Duration,
    },
}

impl Default for TokenKind {
    /// etcd's default.
    fn default() -> Self {
        Self::Simple(Duration::from_secs(300))
    }
}

/// The audit log policy. Logins, administration and denied requests are always logged.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AuditConfig {
    /// Where: a file to which lines are appended. `None` is standard error.
    pub file: Option<PathBuf>,
    /// Also all reads.
    pub reads: bool,
    /// Also all writes.
    pub writes: bool,
    /// Log only reads and writes of keys with this prefix.
    pub prefix: Vec<u8>,
}

/// Names allowed in peer certificates. If empty, a certificate must cover a host in the node's peer URLs.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct PeerNames {
    /// Allowed common names.
    pub common_names: Vec<String>,
    /// Allowed hosts.
    pub hosts: Vec<String>,
}

/// HTTP/2 keepalive settings for client connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Keepalive {
    /// A client that pings more often, or without an active call, is disconnected.
    pub min_time: Duration,
    /// How often the node pings; zero: never.
    pub interval: Duration,
    /// How long a client may take to answer.
    pub timeout: Duration,
}

impl Default for Keepalive {
    /// etcd's defaults.
    fn default() -> Self {
        Self {
            min_time: Duration::from_secs(5),
            interval: Duration::from_secs(2 * 60 * 60),
            timeout: Duration::from_secs(20),
        }
    }
}

/// bcrypt ignores any further bytes.
pub const PASSWORD_BYTES_MAX: usize = 72;

/// A node that has been down this long is unlikely to return soon.
const REPLACE_AFTER: Duration = Duration::from_secs(600);

/// A removed member cannot return with its data. A machine that is being repaired should have a day for that.
const REMOVE_AFTER: Duration = Duration::from_secs(24 * 3600);

/// The data model that a new keyspace of this name gets.
pub fn service_named(name: &str) -> ServiceKind {
    match name {
        ZOOKEEPER_KEYSPACE => ServiceKind::ZooKeeper,
        CONSUL_KEYSPACE => ServiceKind::Consul,
        _ => ServiceKind::Etcd,
    }
}

/// Whether the keyspace of this name can have several shards.
#[must_use]
pub fn is_sharded(name: &str) -> bool {
    service_named(name).is_sharded()
}

/// Those of a member's [published URLs](ServerConfig::published_urls) that lead to listeners of `keyspace`.
pub fn urls_of(keyspace: KeyspaceId, published: &[String]) -> Vec<String> {
    let url = |text: &String| {
        let named = text.split_once('=').filter(|(name, _)| is_keyspace_name(name));
        let (name, url) = named.unwrap_or(("default", text));
        (KeyspaceId::named(name) == keyspace).then(|| url.to_owned())
    };
    published.iter().filter_map(url).collect()
}

impl ServerConfig {
    /// What the node's start decides by.
    pub fn startup(&self) -> startup::StartConfig {
        let verifies_peers =
            self.peer_tls.as_ref().is_some_and(|it| it.files.authorities.is_some());
        let plain = self.listen_peer.iter().filter(|it| !(it.secure && verifies_peers));
        let is_local = |it: &Listen| it.address.tcp().is_none_or(|it| it.ip().is_loopback());
        startup::StartConfig {
            is_plain_peer_port_local: plain.clone().count() > 0 && plain.clone().all(is_local),
            is_closed: self.effective_access().level() > Protection::Open,
            name: self.name.clone(),
            listed_as: self.listed_as.clone(),
            peer_urls: self.initial_advertise_peer_urls.clone(),
            number: self.server_file.as_ref().map(|it| it.own.number),
            servers: self.server_file.as_ref().map(ServerFile::all).unwrap_or_default(),
            founders: self.initial_cluster.clone(),
            token: self.token.clone(),
            protocol: self.protocol.unwrap_or_default(),
            policy: self.policy.clone(),
            endpoint: self.advertise_client_urls.first().cloned().unwrap_or_default(),
            data_dir: std::path::absolute(&self.data_dir).unwrap_or_default().display().to_string(),
        }
    }

    /// [`Self::access`], with all the settings that close a cluster.
    #[must_use]
    pub fn effective_access(&self) -> AccessConfig {
        let Self { zookeeper, consul, .. } = self;
        let mut access = self.access;
        access.has_closing_setting |= !zookeeper.listen.is_empty()
            || !zookeeper.listen_linearizable.is_empty()
            || consul.settings.acl_default_policy.is_some()
            || consul.initial_management.is_some()
            || self.verifies_clients() && consul.listen.iter().any(|it| it.secure);
        access.requires_users = self.root_password.is_some();
        access
    }

    /// The TLS settings of the secure listeners for Consul's clients.
    pub fn consul_tls(&self) -> Option<&tls::Options> {
        self.consul.tls.as_ref().or(self.client_tls.as_ref())
    }

    /// Whether those listeners require a client certificate.
    pub fn verifies_consul_clients(&self) -> bool {
        self.consul_tls().is_some_and(|it| it.files.authorities.is_some())
    }

    /// Whether its other secure listeners require a client certificate.
    pub fn verifies_clients(&self) -> bool {
        self.client_tls.as_ref().is_some_and(|it| it.files.authorities.is_some())
    }

    /// How many voters the files of Consul or ZooKeeper name. With `reconfig` a file may be outdated, and names none.
    pub fn expected_voters(&self) -> Option<usize> {
        match &self.server_file {
            Some(file) if !self.zookeeper.settings.has_reconfig => {
                Some(file.all().iter().filter(|it| !it.is_observer).count())
            }
            _ => self.repair.expected_voters,
        }
    }

    /// What this node tells the cluster of its client listeners: the client URLs, then `NAME=URL` for each listener of
    /// a keyspace. The cluster takes at most [`URLS_MAX`], of [`URL_BYTES_MAX`] each.
    #[must_use]
    pub fn published_urls(&self) -> Vec<String> {
        let named = self.advertise_keyspace_urls.iter().map(|(name, url)| format!("{name}={url}"));
        self.advertise_client_urls.iter().cloned().chain(named).collect()
    }

    /// Takes the address that another server has for this node, whose own `server.N` line has a wildcard.
    pub fn set_peer_url(&mut self, url: String) {
        if let Some(file) = &mut self.server_file {
            file.own.peer_url.clone_from(&url);
            self.initial_cluster = file.initial_cluster();
        }
        self.initial_advertise_peer_urls = vec![url];
    }

    /// [`Self::removed_dir`], if the node was removed and has not come back yet.
    #[must_use]
    pub fn former_member(&self) -> Option<&Path> {
        self.removed_dir.as_deref().filter(|it| it.exists() && !has_node(&self.data_dir))
    }

    /// [`Self::guard`], with the host names of the advertised URLs.
    pub fn completed_guard(&self) -> Guard {
        let of_keyspaces = self.advertise_keyspace_urls.iter().map(|(_, url)| url);
        let urls = self.advertise_client_urls.iter().chain(of_keyspaces);
        let own_names = urls.map(|url| tls::Target::new(url).host().to_owned()).collect();
        Guard { own_names, ..self.guard.clone() }
    }

    /// Reads the master keys, if the directory is to be encrypted, and checks that they open it. It blocks, and changes nothing.
    pub fn master_keys(&self) -> Result<Option<MasterKeys>, SecretError> {
        let keys = match (&self.loaded_keys, &self.key_source) {
            (None, Some(source)) => Some(source.load().map_err(SecretError::Key)?),
            (loaded, _) => loaded.clone(),
        };
        // The start reports a file that cannot be read.
        if let Ok(file) = std::fs::read(files_in(&self.data_dir).join(KEY_FILE)) {
            check_keys(&file, keys.as_ref()).map_err(SecretError::WrongKey)?;
        }
        Ok(keys)
    }

    /// The password of the user `root`: the first line of the configured file, if any.
    pub fn root_password(&self) -> Result<Option<String>, SecretError> {
        let Some(path) = &self.root_password else { return Ok(None) };
        let wrong = |why| SecretError::RootPassword { path: path.clone(), why };
        let text = std::fs::read_to_string(path).map_err(wrong)?;
        match text.lines().next().unwrap_or_default() {
            "" => Err(wrong(io::Error::other("the first line is empty"))),
            long if long.len() > PASSWORD_BYTES_MAX => {
                let why = format!("use a password of at most {PASSWORD_BYTES_MAX} bytes");
                Err(wrong(io::Error::other(why)))
            }
            password => Ok(Some(password.to_owned())),
        }
    }

    /// A configuration with etcd's default timeouts and no listen addresses.
    #[must_use]
    pub fn new(name: &str, data_dir: impl Into<PathBuf>) -> Self {
        Self {
            name: name.into(),
            data_dir: data_dir.into(),
            listen_client: Vec::new(),
            listen_http: Vec::new(),
            guard: Guard::default(),
            has_gateway: true,
            dashboard: Some(DashboardConfig::default()),
            listen_peer: Vec::new(),
            listen_metrics: Vec::new(),
            zookeeper: ZooKeeperConfig::default(),
            consul: ConsulConfig::default(),
            access: AccessConfig::default(),
            trusts_network: false,
            client_tls: None,
            client_cert_auth: false,
            trusted_proxies: Vec::new(),
            peer_tls: None,
            peer_client_tls: None,
            peer_names: PeerNames::default(),
            advertise_client_urls: Vec::new(),
            advertise_keyspace_urls: Vec::new(),
            initial_advertise_peer_urls: Vec::new(),
            initial_cluster: Vec::new(),
            server_file: None,
            removed_dir: None,
            policy: StartPolicy::default(),
            listed_as: None,
            joining: None,
            token: startup::DEFAULT_TOKEN.into(),
            protocol: None,
            heartbeat: Duration::from_millis(100),
            election: Duration::from_millis(1000),
            request_timeout: Duration::from_secs(5),
            request_limits: RequestLimits::DEFAULT,
            slow_request: Duration::from_millis(300),
            slow_apply: Duration::from_millis(100),
            strict_reconfig_check: true,
            quota: Some(2 << 30),
            memory_limit: None,
            keep_history: Some(Duration::from_secs(3600)),
            keep_revisions: None,
            progress_notices: Duration::from_secs(600),
            site: Site::default(),
            repair: RepairPolicy {
                expected_voters: None,
                voters: None,
                replace_after: Some(REPLACE_AFTER),
                remove_after: Some(REMOVE_AFTER),
            },
            segment_bytes: base::limits::SEGMENT_BYTES,
            checkpoint_bytes: base::limits::CHECKPOINT_BYTES,
            cache_bytes: None,
            keepalive: Keepalive::default(),
            token_kind: TokenKind::default(),
            password_cost: 10,
            audit: None,
            root_password: None,
            key_source: None,
            loaded_keys: None,
            notices: Notices::default(),
        }
    }
}
