//! Defines the resolved configuration of a node. It is built by the `flags` crate, and used by the
//! `server` and `offline` crates.

mod consul;
mod error;
mod file_limit;
mod listen;
mod log;
pub mod memory;
mod platform;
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
pub use file_limit::raise_file_limit;
pub use ingress::guard::Guard;
pub use listen::{Address, Listen};
pub use log::{LogOutput, Rotation};
pub use metadata::bootstrap::MemberSpec;
use metadata::keyspace::ServiceKind;
pub use metadata::keyspace::is_name as is_keyspace_name;
pub use metadata::member::ZONE_BYTES_MAX;
pub use metadata::protection::{AccessConfig, Protection};
pub use node::event::{Member, Supported, Version};
pub use node::lane::boot::{Joining, ProtocolKind, ReplacementPolicy, Site};
use node::lane::boot::{KEY_FILE, check_keys};
pub use server_file::{
    ListedServer, ServerFile, client_address, is_wildcard, member_of, parse_server,
};
use startup::{Return, StartPolicy};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use treatment::Notices;

/// The configuration of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServerConfig {
    /// The member name, which must be unique in the cluster.
    pub name: String,
    /// The data directory. It is created if it does not exist.
    pub data_dir: PathBuf,
    /// The listeners for client traffic.
    pub listen_client: Vec<Listen>,
    /// The listeners that serve HTTP but not gRPC. If there are any, the JSON gateway is served
    /// only on these listeners.
    pub listen_http: Vec<Listen>,
    /// The origins and hostnames allowed in HTTP requests. The node adds its advertised hostnames
    /// to them.
    pub guard: Guard,
    /// Whether the JSON gateway is enabled.
    pub has_gateway: bool,
    /// The dashboard settings, or `None` to disable the dashboard. It is served alongside the JSON
    /// gateway.
    pub dashboard: Option<DashboardConfig>,
    /// The listeners for peer traffic.
    pub listen_peer: Vec<Listen>,
    /// The listeners that serve only health checks and metrics. They do not require client
    /// certificates.
    pub listen_metrics: Vec<Listen>,
    /// The ZooKeeper API configuration.
    pub zookeeper: ZooKeeperConfig,
    /// The Consul API and DNS configuration.
    pub consul: ConsulConfig,
    /// The explicit settings that determine whether administration requires authentication.
    /// [`Self::effective_access`] also takes the other fields into account.
    pub access: AccessConfig,
    /// True if `--insecure` is set, meaning that the operator trusts the network. This allows
    /// unauthenticated listeners, but does not grant any permissions.
    pub trusts_network: bool,
    /// True if the node may join an encrypted cluster without a master key.
    pub allows_plaintext: bool,
    /// True if the node may migrate a cluster that is too old for a rolling upgrade.
    pub may_migrate: bool,
    /// TLS settings for client connections.
    pub client_tls: Option<tls::Options>,
    /// Whether the common name in a verified client certificate is used as the username.
    pub client_cert_auth: bool,
    /// The proxies that are trusted to forward client identities, each given by certificate common
    /// name or by IP address. A proxy given by IP address is only trusted to forward client
    /// addresses.
    pub trusted_proxies: Vec<String>,
    /// TLS settings for peer connections.
    pub peer_tls: Option<tls::Options>,
    /// TLS settings for outgoing peer connections, if they use a separate certificate.
    pub peer_client_tls: Option<tls::Options>,
    /// The names allowed in peer certificates.
    pub peer_names: PeerNames,
    /// The URLs advertised to clients.
    pub advertise_client_urls: Vec<String>,
    /// The URLs advertised for keyspace listeners, as pairs of keyspace name and URL.
    pub advertise_keyspace_urls: Vec<(String, String)>,
    /// The URLs advertised to other nodes.
    pub initial_advertise_peer_urls: Vec<String>,
    /// Names and peer URLs of the members of a new cluster. Ignored if this node has data.
    pub initial_cluster: Vec<MemberSpec>,
    /// The servers listed in the `zoo.cfg`, if any. Listed servers can join the cluster without
    /// `member add`.
    pub server_file: Option<ServerFile>,
    /// The directory that the node moves its data to when it is removed from the cluster, so that
    /// it can rejoin later. If `None`, the obsolete data is left in place.
    pub removed_dir: Option<PathBuf>,
    /// The rules for how the node finds its cluster, and whether it may bootstrap a new one.
    pub policy: StartPolicy,
    /// The node's name in `initial_cluster`, if it differs from `name`.
    pub listed_as: Option<String>,
    /// The existing cluster that this node joins, if it has no data yet.
    pub joining: Option<Joining>,
    /// The token that distinguishes clusters with the same initial members. Ignored if this node
    /// has data.
    pub token: String,
    /// The consensus protocol. If `None`, the stored protocol is used, or Raft for a new node.
    pub protocol: Option<ProtocolKind>,
    /// The leader's heartbeat interval.
    pub heartbeat: Duration,
    /// The minimum election timeout.
    pub election: Duration,
    /// The request timeout. Two election timeouts are added to it to allow for a leader change.
    pub request_timeout: Duration,
    /// The limits on request size.
    pub request_limits: RequestLimits,
    /// Reads and writes that take longer than this are logged.
    pub slow_request: Duration,
    /// Event loop iterations that take longer than this are logged and counted.
    pub slow_apply: Duration,
    /// Whether to reject `member add` if the running members would not form a quorum of the
    /// enlarged cluster.
    pub strict_reconfig_check: bool,
    /// The default size limit for a keyspace's data and history, in bytes. `None` means no limit.
    pub quota: Option<u64>,
    /// The amount of memory that the node may use, in bytes, or `None` if unknown.
    pub memory_limit: Option<u64>,
    /// How long history is retained, or `None` to disable time-based compaction.
    pub keep_history: Option<Duration>,
    /// The number of revisions to retain. Only used if `keep_history` is `None`.
    pub keep_revisions: Option<u64>,
    /// The interval between watch progress notifications, before jitter is added.
    pub progress_notices: Duration,
    /// The node's zone and placement weight.
    pub site: Site,
    /// The policy for replacing and removing failed members. It applies while this node is the
    /// leader.
    pub repair: ReplacementPolicy,
    /// The size of a log segment file, in bytes.
    pub segment_bytes: u64,
    /// The number of log bytes that trigger a new checkpoint. The log must also have grown by more
    /// than half the size of the previous checkpoint.
    pub checkpoint_bytes: u64,
    /// The size of the large-value cache in bytes, or `None` to derive it from the memory limit.
    pub cache_bytes: Option<u64>,
    /// HTTP/2 keepalive settings for client connections.
    pub keepalive: Keepalive,
    /// The kind of token issued at login.
    pub token_kind: TokenKind,
    /// The bcrypt cost. Each increment doubles the work needed to check a password.
    pub password_cost: u32,
    /// The audit log configuration, or `None` if auditing is disabled.
    pub audit: Option<AuditConfig>,
    /// The file containing the `root` password. If set, the node ensures that authentication is
    /// enabled, and refuses to start if it cannot.
    pub root_password: Option<PathBuf>,
    /// The source of the master keys that encrypt the data directory.
    pub key_source: Option<KeySource>,
    /// The master keys, if they were already loaded from `key_source` before startup.
    pub loaded_keys: Option<MasterKeys>,
    /// Notices about ignored and unsupported settings. They are logged at startup, and the warnings
    /// are also reported to `doctor`.
    pub notices: Notices,
}

/// The kind of token issued at login.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TokenKind {
    /// A token that is issued and verified only by the cluster. On each node, it expires after
    /// going unused there for this long.
    Simple(Duration),
    /// A JSON Web Token (RFC 7519), which other services can also issue and verify.
    Jwt {
        /// The signing algorithm, such as `RS256`.
        method: String,
        /// The signing key file. If `None`, this node can only verify tokens.
        private_key: Option<PathBuf>,
        /// The verification key file. If `None`, the public key is derived from the signing key.
        public_key: Option<PathBuf>,
        /// The token's lifetime.
        ttl: Duration,
    },
}

impl Default for TokenKind {
    /// Returns the same default as etcd.
    fn default() -> Self {
        Self::Simple(Duration::from_secs(300))
    }
}

/// The audit log configuration. Logins, administrative actions and denied requests are always
/// logged.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AuditConfig {
    /// The file to append records to, or `None` for standard error.
    pub file: Option<PathBuf>,
    /// Whether to also log reads.
    pub reads: bool,
    /// Whether to also log writes.
    pub writes: bool,
    /// Reads and writes are logged only for keys with this prefix.
    pub prefix: Vec<u8>,
}

/// The names allowed in peer certificates. If both lists are empty, a peer's certificate must be
/// valid for a host in its peer URLs.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct PeerNames {
    /// Allowed common names.
    pub common_names: Vec<String>,
    /// Allowed hostnames.
    pub hosts: Vec<String>,
}

/// HTTP/2 keepalive settings for client connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Keepalive {
    /// The minimum interval between client pings. A client that pings more often, or without an
    /// active call, is disconnected.
    pub min_time: Duration,
    /// The interval between server-to-client pings. Zero disables pings.
    pub interval: Duration,
    /// How long to wait for a ping response.
    pub timeout: Duration,
}

impl Default for Keepalive {
    /// Returns the same defaults as etcd.
    fn default() -> Self {
        Self {
            min_time: Duration::from_secs(5),
            interval: Duration::from_secs(2 * 60 * 60),
            timeout: Duration::from_secs(20),
        }
    }
}

/// The maximum password length in bytes. bcrypt ignores anything beyond it.
pub const PASSWORD_BYTES_MAX: usize = 72;

/// The default for `--replace-after`. A node that has been down this long is unlikely to return
/// soon.
const REPLACE_AFTER: Duration = Duration::from_secs(600);

/// The default for `--remove-after`. A removed member cannot rejoin with its data, so this allows a
/// day to repair the machine.
const REMOVE_AFTER: Duration = Duration::from_secs(24 * 3600);

/// Returns the data model for a new keyspace with the given name.
pub fn service_named(name: &str) -> ServiceKind {
    match name {
        ZOOKEEPER_KEYSPACE => ServiceKind::ZooKeeper,
        CONSUL_KEYSPACE => ServiceKind::Consul,
        _ => ServiceKind::Etcd,
    }
}

/// Returns true if the keyspace with the given name can have multiple shards.
#[must_use]
pub fn is_sharded(name: &str) -> bool {
    service_named(name).is_sharded()
}

/// Filters a member's [published URLs](ServerConfig::published_urls), returning the URLs that serve
/// `keyspace`.
pub fn urls_of(keyspace: KeyspaceId, published: &[String]) -> Vec<String> {
    let url = |text: &String| {
        let named = text.split_once('=').filter(|(name, _)| is_keyspace_name(name));
        let (name, url) = named.unwrap_or(("default", text));
        (KeyspaceId::named(name) == keyspace).then(|| url.to_owned())
    };
    published.iter().filter_map(url).collect()
}

impl ServerConfig {
    /// Returns the settings that determine whether the node bootstraps, joins or restarts.
    pub fn startup(&self) -> startup::StartConfig {
        let verifies_peers =
            self.peer_tls.as_ref().is_some_and(|it| it.files.authorities.is_some());
        let plain = self.listen_peer.iter().filter(|it| !(it.secure && verifies_peers));
        let is_local = |it: &Listen| it.address.tcp().is_none_or(|it| it.ip().is_loopback());
        startup::StartConfig {
            is_plain_peer_port_local: plain.clone().count() > 0 && plain.clone().all(is_local),
            is_closed: self.effective_access().level() > Protection::Open,
            is_plaintext_by_default: self.key_source.is_none() && !self.allows_plaintext,
            name: self.name.clone(),
            listed_as: self.listed_as.clone(),
            peer_urls: self.initial_advertise_peer_urls.clone(),
            number: self.server_file.as_ref().map(|it| it.own.number),
            servers: self.server_file.as_ref().map(ServerFile::all).unwrap_or_default(),
            initial_members: self.initial_cluster.clone(),
            token: self.token.clone(),
            protocol: self.protocol.unwrap_or_default(),
            policy: self.policy.clone(),
            endpoint: self.advertise_client_urls.first().cloned().unwrap_or_default(),
            data_dir: std::path::absolute(&self.data_dir).unwrap_or_default().display().to_string(),
        }
    }

    /// Returns [`Self::access`], updated with every other setting that makes administration require
    /// authentication.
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

    /// Returns the TLS settings for the Consul HTTPS listeners.
    pub fn consul_tls(&self) -> Option<&tls::Options> {
        self.consul.tls.as_ref().or(self.client_tls.as_ref())
    }

    /// Returns true if the Consul HTTPS listeners require a client certificate.
    pub fn verifies_consul_clients(&self) -> bool {
        self.consul_tls().is_some_and(|it| it.files.authorities.is_some())
    }

    /// Returns true if the TLS client listeners require a client certificate.
    pub fn verifies_clients(&self) -> bool {
        self.client_tls.as_ref().is_some_and(|it| it.files.authorities.is_some())
    }

    /// Returns the number of voters specified by the Consul or ZooKeeper configuration. The
    /// `zoo.cfg` is not used if `reconfig` is enabled, because it may be out of date.
    pub fn expected_voters(&self) -> Option<usize> {
        match &self.server_file {
            Some(file) if !self.zookeeper.settings.has_reconfig => {
                Some(file.all().iter().filter(|it| !it.is_observer).count())
            }
            _ => self.repair.expected_voters,
        }
    }

    /// Returns the URLs that this node publishes to the cluster: its client URLs, followed by
    /// `NAME=URL` for each keyspace listener. The cluster accepts at most [`URLS_MAX`] URLs of up
    /// to [`URL_BYTES_MAX`] bytes each.
    #[must_use]
    pub fn published_urls(&self) -> Vec<String> {
        let named = self.advertise_keyspace_urls.iter().map(|(name, url)| format!("{name}={url}"));
        self.advertise_client_urls.iter().cloned().chain(named).collect()
    }

    /// Sets this node's peer URL. This is used when the node's own `server.N` line has a wildcard
    /// address, and it learns its real address from another server.
    pub fn set_peer_url(&mut self, url: String) {
        if let Some(file) = &mut self.server_file {
            file.own.peer_url.clone_from(&url);
            self.initial_cluster = file.initial_cluster();
        }
        self.initial_advertise_peer_urls = vec![url];
    }

    /// Returns [`Self::removed_dir`] if the node was removed from the cluster and has not rejoined
    /// yet. Returns `None` for a node that never returns by itself, since it starts over as an
    /// ordinary new node.
    #[must_use]
    pub fn former_member(&self) -> Option<&Path> {
        if self.policy.after_removal == Return::Never {
            return None;
        }
        self.removed_dir.as_deref().filter(|it| it.exists() && !has_node(&self.data_dir))
    }

    /// Returns [`Self::guard`] with the hostnames from the advertised URLs added.
    pub fn completed_guard(&self) -> Guard {
        let of_keyspaces = self.advertise_keyspace_urls.iter().map(|(_, url)| url);
        let urls = self.advertise_client_urls.iter().chain(of_keyspaces);
        let own_names = urls.map(|url| tls::Target::new(url).host().to_owned()).collect();
        Guard { own_names, ..self.guard.clone() }
    }

    /// Loads the master keys if encryption is configured, and checks that they decrypt the data
    /// directory. This call blocks, and does not modify anything.
    pub fn master_keys(&self) -> Result<Option<MasterKeys>, SecretError> {
        let keys = match (&self.loaded_keys, &self.key_source) {
            (None, Some(source)) => Some(source.load().map_err(SecretError::Key)?),
            (loaded, _) => loaded.clone(),
        };
        // If the key file is unreadable, the error is reported later during startup.
        if let Ok(file) = std::fs::read(files_in(&self.data_dir).join(KEY_FILE)) {
            check_keys(&file, keys.as_ref()).map_err(SecretError::WrongKey)?;
        }
        Ok(keys)
    }

    /// Reads the `root` password from the first line of the password file. Returns `None` if no
    /// file is configured.
    pub fn root_password(&self) -> Result<Option<String>, SecretError> {
        let Some(path) = &self.root_password else { return Ok(None) };
        let wrong = |why| SecretError::RootPassword { path: path.clone(), why };
        let bytes = std::fs::read(path).map_err(wrong)?;
        match base::codec::text::password(&bytes).map_err(|why| wrong(io::Error::other(why)))? {
            "" => Err(wrong(io::Error::other("the first line is empty"))),
            long if long.len() > PASSWORD_BYTES_MAX => {
                let why = format!("the password is longer than {PASSWORD_BYTES_MAX} bytes");
                Err(wrong(io::Error::other(why)))
            }
            password => Ok(Some(password.to_owned())),
        }
    }

    /// Creates a configuration with etcd's default timeouts and no listeners.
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
            allows_plaintext: false,
            may_migrate: false,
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
            repair: ReplacementPolicy {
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
