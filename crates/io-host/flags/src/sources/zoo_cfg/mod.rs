//! Translates a `zoo.cfg`, its `myid` file and the ZooKeeper system properties into flag values.
//!
//! The translation consumes the keys that it supports. `table` then decides how each remaining key
//! is handled.

mod directories;
pub(crate) mod jvm;
mod login;
mod properties;
mod table;
#[cfg(test)]
mod tests;
mod tls;

use crate::sources::jaas;
use crate::value;
use config::{ListedServer, ServerFile, ZOOKEEPER_WORDS, client_address, parse_server};
use jvm::Launch;
use properties::{Keys, take_switch, take_with_prefix};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
#[cfg(test)]
pub(crate) use table::rows;
use treatment::{Notices, Treatment};

/// The node settings derived from a `zoo.cfg`.
#[derive(Debug, Default)]
pub(crate) struct ZooCfg {
    /// The values, keyed by flag name.
    pub(crate) values: BTreeMap<&'static str, String>,
    /// Notices about ignored and unsupported settings.
    pub(crate) notices: Notices,
    /// The `server.N` lines, if there are any.
    pub(crate) servers: Option<ServerFile>,
    /// True if ZooKeeper would run in replicated mode, which is possible even with a single server.
    pub(crate) is_ensemble: bool,
    /// The paths of `dataDir` and `dataLogDir`.
    pub(crate) directories: Option<[PathBuf; 2]>,
    /// The path of the `zoo.cfg`.
    pub(crate) path: Option<PathBuf>,
    /// The path of the `dynamicConfigFile`.
    pub(crate) dynamic_file: Option<PathBuf>,
    pub(crate) client_tls: PortTls,
    pub(crate) peer_tls: PortTls,
    pub(crate) jaas: jaas::Selection,
}

/// The per-port TLS settings that have no equivalent flag. An empty string selects the default.
#[derive(Debug, Default)]
pub(crate) struct PortTls {
    pub(crate) passwords: ::tls::Passwords,
    pub(crate) version_min: &'static str,
    pub(crate) version_max: &'static str,
    pub(crate) suites: String,
}

/// The command-line flags that affect how a `zoo.cfg` is translated.
#[derive(Debug, Default)]
pub(crate) struct GivenFlags {
    /// The [`TLS_FLAGS`] that are set.
    pub(crate) tls: Vec<&'static str>,
    /// The value of `--initial-advertise-peer-urls`.
    pub(crate) peer_url: Option<String>,
    /// True if the command only creates a data directory, and so does not need listeners or
    /// certificates.
    pub(crate) is_offline: bool,
    /// True if `--log-outputs` is set, which overrides ZooKeeper's log destination.
    pub(crate) has_log_outputs: bool,
}

/// The flags that override the key stores and trust stores.
pub(crate) const TLS_FLAGS: [&str; 4] =
    ["cert-file", "trusted-ca-file", "peer-cert-file", "peer-trusted-ca-file"];

/// Reads a `zoo.cfg`, along with the files that it refers to and related files in the same
/// directory.
pub(crate) fn read(path: &Path, given: &GivenFlags, launch: &Launch<'_>) -> Result<ZooCfg, String> {
    let mut keys = properties::read(path)?;
    let notices = launch.add_properties(path, &mut keys);
    let of_log = keys.clone();
    keys.retain(|key, _| !table::matches(table::LOG_KEYS, key));
    let myid = |dir: &Path| crate::text_file::read(dir.join("myid")).ok();
    let mut cfg = translate(keys, given, myid)
        .map_err(|why| format!("--zookeeper-config {}: {why}", path.display()))?;
    cfg.path = Some(path.into());
    cfg.notices.extend(notices);
    cfg.add_logging(&of_log, launch, given.has_log_outputs);
    Ok(cfg)
}

/// Reads only the logging settings, on a best-effort basis. This is used to log the error when
/// startup fails.
pub(crate) fn read_logging(path: &Path, launch: &Launch<'_>) -> ZooCfg {
    let mut keys = properties::read(path).unwrap_or_default();
    launch.add_properties(path, &mut keys);
    let mut cfg = ZooCfg::default();
    cfg.add_logging(&keys, launch, false);
    cfg
}

/// Reads only the `server.N` lines. This is used by a running node to pick up changes.
pub fn read_servers(path: &Path, scheme: &str) -> Result<Vec<ListedServer>, String> {
    let mut keys = properties::read(path)?;
    properties::drop_empty(&mut keys)?;
    servers(&mut keys, scheme)
}

fn translate(
    mut keys: Keys,
    given: &GivenFlags,
    myid: impl Fn(&Path) -> Option<String>,
) -> Result<ZooCfg, String> {
    properties::drop_empty(&mut keys)?;
    let mut cfg = ZooCfg::default();
    let dir = cfg.add_directories(&mut keys)?;
    cfg.dynamic_file = keys.remove("dynamicConfigFile").map(PathBuf::from);
    // ZooKeeper treats any value other than `true` as false, so a typo would leave the peer port
    // unprotected.
    if keys.get("sslQuorum").is_some_and(|it| it.to_lowercase().parse::<bool>().is_err()) {
        return Err("sslQuorum must be true or false".into());
    }
    let has_quorum_tls = take_switch(&mut keys, "sslQuorum");
    let is_secure = has_quorum_tls
        || given.tls.contains(&"peer-cert-file")
        || given.peer_url.as_ref().is_some_and(|it| it.starts_with("https://"));
    let servers = servers(&mut keys, if is_secure { "https" } else { "http" })?;
    // ZooKeeper reads only the first line, and some provisioning scripts append the ID on every run.
    let first_line = |text: String| text.split(['\n', '\r']).next().unwrap_or_default().to_owned();
    let number: u64 = match myid(&dir).map(first_line) {
        // The Debian package ships a `myid` that contains placeholder text. ZooKeeper 3.4 only
        // reads the file in an ensemble, so tolerate this on a standalone server.
        Some(text) if servers.is_empty() => text.trim().parse().unwrap_or(1),
        None if servers.len() <= 1 => servers.first().map_or(1, |it| it.number),
        text => text.and_then(|it| it.trim().parse().ok()).ok_or_else(|| {
            format!(
                "{} must contain this server's ID (the N in server.N) on its first line",
                dir.join("myid").display()
            )
        })?,
    };
    cfg.values.insert("name", startup::server_name(number));
    let is_standalone_enabled =
        keys.remove("standaloneEnabled").is_none_or(|it| it.eq_ignore_ascii_case("true"));
    cfg.is_ensemble = servers.len() > 1 || !servers.is_empty() && !is_standalone_enabled;
    // Without `server.N` lines there is no peer port to protect, and ZooKeeper ignores `sslQuorum` too.
    let mut rejections = cfg.add_tls(&mut keys, has_quorum_tls && !servers.is_empty(), given);
    cfg.add_peers(&mut keys, servers, number, given)?;
    cfg.add_listeners(&mut keys, given)?;
    cfg.add_timeouts(&mut keys)?;
    cfg.add_access(&mut keys);
    cfg.add_login(&mut keys)?;
    cfg.add_features(&mut keys)?;
    cfg.classify_remaining(keys);
    // An import does not report notices, so fail here. It must not begin a migration if the server
    // could not start afterward.
    if given.is_offline || !rejections.is_empty() {
        rejections.extend(cfg.notices.check().err());
    }
    if rejections.is_empty() { Ok(cfg) } else { Err(rejections.join("\n")) }
}

/// Removes the `server.N` lines from `keys` and parses them.
fn servers(keys: &mut Keys, scheme: &str) -> Result<Vec<ListedServer>, String> {
    let mut servers: Vec<ListedServer> = Vec::new();
    for (number, value) in take_with_prefix(keys, "server.") {
        let server = parse_server(&number, &value, scheme).ok_or_else(|| {
            format!(
                "invalid value {value:?} for server.{number}; expected \
                 server.N=HOST:PORT:PORT[:participant|:observer][;[ADDRESS:]PORT], with a \
                 single HOST"
            )
        })?;
        let is_same =
            |it: &&ListedServer| it.number == server.number || it.peer_url == server.peer_url;
        if let Some(other) = servers.iter().find(is_same) {
            return Err(format!(
                "server.{number} has the same ID or address as server.{}",
                other.number
            ));
        }
        servers.push(server);
    }
    if !servers.is_empty() && servers.iter().all(|it| it.is_observer) {
        return Err("all servers are observers; at least one must be a participant".into());
    }
    Ok(servers)
}

/// Resolves an address to listen on. ZooKeeper accepts a hostname, but listen URLs require an IP
/// address.
fn socket(address: &str) -> Result<SocketAddr, String> {
    let found = address.to_socket_addrs().map_err(|why| format!("{address}: {why}"))?;
    let first = found.min_by_key(SocketAddr::is_ipv6);
    first.ok_or_else(|| format!("{address} does not resolve to an IP address"))
}

/// Returns the etcd client address for a server that shares its host with a lower-numbered server,
/// or `None` if there is no such server.
///
/// The lowest-numbered server on a host uses port 2379. The others listen on loopback, on their
/// ZooKeeper election port. The `zoo.cfg` already reserves that port, and this choice does not
/// depend on the order in which the servers start.
fn etcd_address_on_shared_host(own: &ListedServer, others: &[ListedServer]) -> Option<SocketAddr> {
    let resolve = |server: &ListedServer| socket(server.peer_url.split_once("://")?.1).ok();
    let peer = resolve(own)?;
    let is_loopback = peer.ip().is_loopback();
    let shares_host = |other: &ListedServer| {
        // Servers with the same peer port cannot share an address, so a typical ensemble needs no
        // DNS lookup here.
        (is_loopback || !other.peer_url.ends_with(&format!(":{}", peer.port())))
            && resolve(other)
                .is_some_and(|it| it.ip() == peer.ip() || is_loopback && it.ip().is_loopback())
    };
    let host = if is_loopback { peer.ip() } else { Ipv4Addr::LOCALHOST.into() };
    let election_port = own.details.split(';').next()?.parse().ok()?;
    let is_later = others.iter().any(|it| it.number < own.number && shares_host(it));
    is_later.then(|| SocketAddr::new(host, election_port))
}

/// Formats a host and port, enclosing an IPv6 address in brackets.
fn address(host: &str, port: &str) -> String {
    if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

impl ZooCfg {
    /// Records a notice for each key that the translation did not consume.
    fn classify_remaining(&mut self, keys: Keys) {
        let has_admin_server =
            !keys.get("admin.enableServer").is_some_and(|it| it.eq_ignore_ascii_case("false"));
        for (key, value) in keys {
            let treatment = match table::treatment(&key, &value) {
                _ if !has_admin_server && key.starts_with("admin.") => table::UNUSED,
                _ if !self.is_ensemble && table::matches(table::ENSEMBLE_KEYS, &key) => {
                    table::UNUSED
                }
                // The key only shares a prefix with a supported key.
                Treatment::Obeyed(_) => table::NO_EFFECT,
                other => other,
            };
            self.notices.add(key, treatment);
        }
    }

    /// Applies the directory settings, and returns `dataDir`.
    fn add_directories(&mut self, keys: &mut Keys) -> Result<PathBuf, String> {
        let dir = keys.remove("dataDir").ok_or("dataDir is missing")?;
        let log_dir = keys.remove("dataLogDir").unwrap_or_else(|| dir.clone());
        let [dir, log_dir] = directories::choose([dir, log_dir], &mut self.notices)?;
        if !log_dir.starts_with(&dir) {
            self.notices.add("dataLogDir", table::treatment("dataLogDir", ""));
        }
        let may_create =
            keys.remove("datadir.autocreate").is_none_or(|it| it.eq_ignore_ascii_case("true"));
        if !may_create && !dir.is_dir() {
            return Err(format!(
                "{} does not exist, and datadir.autocreate is disabled",
                dir.display()
            ));
        }
        self.values.insert("data-dir", dir.join("trimaran").display().to_string());
        self.directories = Some([dir.clone(), log_dir]);
        Ok(dir)
    }

    fn add_peers(
        &mut self,
        keys: &mut Keys,
        mut others: Vec<ListedServer>,
        number: u64,
        given: &GivenFlags,
    ) -> Result<(), String> {
        let is_on_all = take_switch(keys, "quorumListenOnAllIPs");
        if others.is_empty() {
            return Ok(());
        }
        let own = others.extract_if(.., |it| it.number == number).next();
        let mut own =
            own.ok_or_else(|| format!("myid is {number}, but server.{number} is missing"))?;
        if let (false, Some((scheme, rest))) = (given.is_offline, own.peer_url.split_once("://")) {
            let port = rest.rsplit(':').next().unwrap_or_default();
            let listen =
                if is_on_all { address("0.0.0.0", port) } else { socket(rest)?.to_string() };
            self.values.insert("listen-peer-urls", format!("{scheme}://{listen}"));
            if let Some(address) = etcd_address_on_shared_host(&own, &others) {
                self.values.insert("listen-client-urls", format!("http://{address}"));
            }
        }
        let written_url = own.peer_url.clone();
        own.peer_url = given.peer_url.clone().unwrap_or(own.peer_url);
        let file = ServerFile { own, written_url, others };
        let members = file
            .initial_cluster()
            .into_iter()
            .map(|it| format!("{}={}", it.name, it.peer_urls.concat()));
        self.values.insert("initial-cluster", Vec::from_iter(members).join(","));
        self.values.insert("initial-advertise-peer-urls", file.own.peer_url.clone());
        self.servers = Some(file);
        Ok(())
    }

    fn add_listeners(&mut self, keys: &mut Keys, given: &GivenFlags) -> Result<(), String> {
        let own = self.servers.as_ref().and_then(|it| client_address(&it.own));
        // ZooKeeper also rejects this combination.
        if own.is_some_and(|it| it.starts_with("0.0.0.0:") || it.starts_with("[::]:"))
            && let Some(host) = keys.get("clientPortAddress")
            && !socket(&address(host, "0")).is_ok_and(|it| it.ip().is_unspecified())
        {
            return Err(format!(
                "clientPortAddress is {host}, but this server's server.N line listens for \
                 clients on all addresses; end that line with ;ADDRESS:PORT, or remove \
                 clientPortAddress"
            ));
        }
        let mut addresses = Vec::new();
        for (scheme, key, own) in [("tcp", "clientPort", own), ("tls", "secureClientPort", None)] {
            let host = keys.remove(&format!("{key}Address")).unwrap_or_else(|| "0.0.0.0".into());
            let of_keys = keys.remove(key).map(|port| address(&host, &port));
            addresses.extend(own.map(str::to_owned).or(of_keys).map(|it| (scheme, it)));
        }
        if addresses.is_empty() {
            return Err("clientPort is missing".into());
        }
        let metrics = metrics_address(keys);
        if given.is_offline {
            return Ok(());
        }
        let urls = addresses.iter().map(|(scheme, it)| Ok(format!("{scheme}://{}", socket(it)?)));
        let urls: Result<Vec<String>, String> = urls.collect();
        self.values.insert("listen-zookeeper-urls", urls?.join(","));
        if let Some(address) = metrics {
            self.values.insert("listen-metrics-urls", format!("http://{}", socket(&address)?));
        }
        Ok(())
    }

    fn add_features(&mut self, keys: &mut Keys) -> Result<(), String> {
        if let Some(text) = keys.remove("jute.maxbuffer") {
            // Java uses the same hexadecimal and octal prefixes as Go.
            let bytes: u64 = value::integer(&text).map_err(|_| {
                format!("invalid value {text:?} for jute.maxbuffer; expected a number of bytes")
            })?;
            self.values.insert("zookeeper-max-buffer-bytes", bytes.to_string());
        }
        if take_switch(keys, "audit.enable") {
            self.values.extend([("audit-log", "-".into()), ("audit-also", "writes".into())]);
        }
        self.values.insert("zookeeper-reconfig", take_switch(keys, "reconfigEnabled").to_string());
        Ok(())
    }

    fn add_timeouts(&mut self, keys: &mut Keys) -> Result<(), String> {
        // -1 selects the default.
        let mut take = |key: &str| {
            let text = keys.remove(key).filter(|it| it != "-1");
            let number = text.map(|it| it.parse::<u32>().map(u64::from)).transpose();
            number.map_err(|_| format!("{key} must be a number of milliseconds"))
        };
        let tick = take("tickTime")?;
        for (key, flag, ticks) in [
            ("minSessionTimeout", "zookeeper-min-session-timeout", 2_u64),
            ("maxSessionTimeout", "zookeeper-max-session-timeout", 20),
        ] {
            let timeout = take(key)?.or(tick.map(|it| it * ticks));
            self.values.extend(timeout.map(|it| (flag, it.to_string())));
        }
        Ok(())
    }

    fn add_access(&mut self, keys: &mut Keys) {
        let is_read_only = take_switch(keys, "readonlymode.enabled");
        self.values.insert("zookeeper-read-only-mode", is_read_only.to_string());
        let listed = keys.remove("4lw.commands.whitelist").unwrap_or_default();
        let listed: Vec<&str> = listed.split(',').map(str::trim).collect();
        // ZooKeeper always enables `srvr`, and clients in read-only mode need `isro`.
        let has_response = |word: &&str| {
            listed.contains(word)
                || listed.contains(&"*")
                || *word == "srvr"
                || (*word == "isro" && is_read_only)
        };
        let words: Vec<&str> = ZOOKEEPER_WORDS.into_iter().filter(has_response).collect();
        self.values.insert("zookeeper-words", words.join(","));
        // ZooKeeper only recognizes the exact value `yes`.
        let skips_acls = keys.remove("skipACL").is_some_and(|it| it == "yes");
        self.values.insert("zookeeper-skip-acl", skips_acls.to_string());
    }
}

/// Returns the address that ZooKeeper's Prometheus metrics provider would listen on, if any.
fn metrics_address(keys: &mut Keys) -> Option<String> {
    let is_prometheus = keys
        .get("metricsProvider.className")
        .is_some_and(|it| it.ends_with(".PrometheusMetricsProvider"));
    let host = keys.remove("metricsProvider.httpHost").unwrap_or_else(|| "0.0.0.0".into());
    let port =
        keys.remove("metricsProvider.httpPort").or_else(|| is_prometheus.then(|| "7000".into()));
    if is_prometheus {
        keys.remove("metricsProvider.className");
    }
    port.map(|port| address(&host, &port))
}
