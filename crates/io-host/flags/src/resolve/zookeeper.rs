//! Resolves the flags for ZooKeeper's clients.

use crate::sources::jaas;
use crate::sources::settings::{Listening, Settings};
use config::{
    Listen, REQUEST_BYTES_MAX, ServerConfig, ServerFile, ZOOKEEPER_WORDS, ZooKeeperSettings,
};
use data_dir::has_node;
use std::time::Duration;

const LISTEN: &str = "listen-zookeeper-urls";
const LISTEN_LINEARIZABLE: &str = "listen-zookeeper-linearizable-urls";
pub(crate) const MAX_BUFFER: &str = "zookeeper-max-buffer-bytes";
const TIMEOUT_MIN: &str = "zookeeper-min-session-timeout";
const TIMEOUT_MAX: &str = "zookeeper-max-session-timeout";

const SESSION_TIMEOUT_MIN: Duration = Duration::from_millis(200);
/// The protocol carries a timeout as a signed 32-bit number of milliseconds.
const SESSION_TIMEOUT_MAX: Duration = Duration::from_millis(0x7fff_ffff);

pub(super) fn resolve(config: &mut ServerConfig, settings: &Settings<'_>) -> Result<(), String> {
    config.removed_dir =
        config.server_file.as_ref().map(|_| config.data_dir.join("member.removed"));
    // A node that founds nothing copies the tree of the others.
    let may_found = !has_node(&config.data_dir)
        && config.former_member().is_none()
        && config.server_file.as_ref().is_none_or(ServerFile::is_founder);
    if let Some(old) = settings.zoo_cfg.old_data.as_ref().filter(|_| may_found) {
        return Err(format!(
            "{} holds ZooKeeper's data, which has not been imported: this node would start with an empty tree\n  \
             try: `trimaran import --zookeeper-config FILE`, or move this directory away. If the other \
 servers run Trimaran already, its files are outdated: move it away, and this node gets the tree from them",
            old.display()
        ));
    }
    config.zookeeper.directories.clone_from(&settings.zoo_cfg.directories);
    config.zookeeper.file.clone_from(&settings.zoo_cfg.path);
    config.zookeeper.dynamic_file.clone_from(&settings.zoo_cfg.dynamic_file);
    let listen = |name: &str| listen(name, &settings.list(name));
    config.zookeeper.listen = listen(LISTEN)?;
    config.zookeeper.listen_linearizable = listen(LISTEN_LINEARIZABLE)?;
    let shared = &mut config.zookeeper.settings;
    resolve_timeouts(shared, settings)?;
    resolve_users(shared, settings)?;
    shared.max_buffer_bytes =
        settings.limit(MAX_BUFFER, REQUEST_BYTES_MAX, shared.max_buffer_bytes)?;
    shared.skips_acls = settings.is_set("zookeeper-skip-acl")?;
    shared.has_reconfig = settings.is_set("zookeeper-reconfig")?;
    shared.has_standalone_mode = !settings.zoo_cfg.is_ensemble;
    if config.listen_peer.iter().any(|it| it.secure) {
        shared.peer_scheme = "https";
    }
    shared.has_read_only_mode = settings.is_set("zookeeper-read-only-mode")?;
    let words = settings.list("zookeeper-words");
    if let Some(word) =
        words.iter().find(|it| *it != "*" && !ZOOKEEPER_WORDS.contains(&it.as_str()))
    {
        let known = ZOOKEEPER_WORDS.join(", ");
        return Err(format!("--zookeeper-words has {word:?}; expected * or some of {known}"));
    }
    if words.iter().any(|it| it == "*") {
        shared.words = ZOOKEEPER_WORDS.map(String::from).into();
    } else if !words.is_empty() {
        shared.words = words;
    }
    Ok(())
}

/// Every listener for ZooKeeper's clients, after the flag that it comes from.
pub(super) fn listeners(config: &ServerConfig) -> impl Iterator<Item = (&'static str, &Listen)> {
    let local = config.zookeeper.listen.iter().map(|it| (LISTEN, it));
    local.chain(config.zookeeper.listen_linearizable.iter().map(|it| (LISTEN_LINEARIZABLE, it)))
}

/// The plain and the secure URL scheme of a listen flag.
pub(super) fn schemes(flag: &str) -> (&'static str, &'static str) {
    if [LISTEN, LISTEN_LINEARIZABLE].contains(&flag) { ("tcp", "tls") } else { ("http", "https") }
}

fn listen(flag: &str, urls: &[String]) -> Result<Vec<Listen>, String> {
    let wrong = |url: &String| {
        format!(
            "--{flag} has {url:?}; expected tcp://IP:PORT or tls://IP:PORT, for example tcp://127.0.0.1:2181"
        )
    };
    let mut places = Vec::new();
    for url in urls {
        let as_http = match url.split_once("://") {
            Some(("tcp", address)) => format!("http://{address}"),
            Some(("tls", address)) => format!("https://{address}"),
            _ => return Err(wrong(url)),
        };
        let mut found = Listening::of(flag, vec![as_http]).map_err(|_| wrong(url))?.places;
        found.retain(|it| !places.contains(it));
        places.append(&mut found);
    }
    Ok(places)
}

fn resolve_timeouts(shared: &mut ZooKeeperSettings, settings: &Settings<'_>) -> Result<(), String> {
    let min = settings.milliseconds(TIMEOUT_MIN, shared.session_timeout_min)?;
    let max = settings.milliseconds(TIMEOUT_MAX, shared.session_timeout_max)?;
    if min < SESSION_TIMEOUT_MIN || max < min || SESSION_TIMEOUT_MAX < max {
        return Err(format!(
            "--{TIMEOUT_MIN} is {} and --{TIMEOUT_MAX} is {}; expected {} <= minimum <= maximum <= {}",
            min.as_millis(),
            max.as_millis(),
            SESSION_TIMEOUT_MIN.as_millis(),
            SESSION_TIMEOUT_MAX.as_millis(),
        ));
    }
    shared.session_timeout_min = min;
    shared.session_timeout_max = max;
    Ok(())
}

fn resolve_users(shared: &mut ZooKeeperSettings, settings: &Settings<'_>) -> Result<(), String> {
    shared.super_digest = settings.of("zookeeper-super-digest");
    if shared.super_digest.as_ref().is_some_and(|it| !it.contains(':')) {
        return Err("--zookeeper-super-digest must be USER:HASH".into());
    }
    // A certificate's subject has commas.
    let names = settings.text("zookeeper-super-users", "");
    let separator = if names.contains(';') { ';' } else { ',' };
    let names = names.split(separator).map(str::trim).filter(|it| !it.is_empty());
    shared.super_users = names.map(str::to_owned).collect();
    if let Some(path) = settings.of("zookeeper-sasl-users") {
        let text = std::fs::read_to_string(&path).map_err(|why| why.to_string());
        shared.sasl_users = text
            .and_then(|text| jaas::parse(&text))
            .map_err(|why| format!("--zookeeper-sasl-users {path}: {why}"))?;
    }
    Ok(())
}
