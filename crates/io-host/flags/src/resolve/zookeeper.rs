//! Resolves the flags for ZooKeeper's clients.

use crate::sources::jaas;
use crate::sources::settings::{Listening, Settings};
use config::{Listen, REQUEST_BYTES_MAX, ServerConfig, ZOOKEEPER_WORDS, ZooKeeperSettings};
use data_dir::has_node;
use data_dir::zookeeper::Directories;
use std::time::Duration;

const LISTEN: &str = "listen-zookeeper-urls";
const LISTEN_LINEARIZABLE: &str = "listen-zookeeper-linearizable-urls";
pub(crate) const MAX_BUFFER: &str = "zookeeper-max-buffer-bytes";
const TIMEOUT_MIN: &str = "zookeeper-min-session-timeout";
const TIMEOUT_MAX: &str = "zookeeper-max-session-timeout";

const SESSION_TIMEOUT_MIN: Duration = Duration::from_millis(200);
/// The protocol carries a timeout as a signed 32-bit number of milliseconds.
const SESSION_TIMEOUT_MAX: Duration = Duration::from_millis(0x7fff_ffff);

/// A node cannot see the jobs that copy ZooKeeper's files, so it warns until its operator has removed those files.
/// A node that begins without any warns during its first run.
fn warn_of_backup_jobs(config: &mut ServerConfig) {
    let Some(own) = config.zookeeper.directories.as_ref().map(Directories::below) else { return };
    if own.has_data().unwrap_or(false) || !own.kept().is_empty() {
        config.notices.warn(
            "dataDir",
            "the tree is no longer in version-2, so jobs that copy that directory succeed and back up nothing",
            "change them to `trimaran snapshot save`; then delete ZooKeeper's old files, before-trimaran-* in \
             dataDir and dataLogDir, which ends this warning at the next start",
        );
    } else if !has_node(&config.data_dir) {
        config.notices.warn(
            "dataDir",
            "this new node keeps no data in version-2, so jobs that copy that directory back up nothing, and their \
             copies restore nothing",
            "use `trimaran snapshot save` and `trimaran recover cluster`; this warning ends at the next start",
        );
    }
}

pub(super) fn resolve(config: &mut ServerConfig, settings: &Settings<'_>) -> Result<(), String> {
    config.removed_dir =
        config.server_file.as_ref().map(|_| config.data_dir.join("member.removed"));
    config.zookeeper.directories.clone_from(&settings.zoo_cfg.directories);
    warn_of_backup_jobs(config);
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
    resolve_required_login(config, settings)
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
            .and_then(|text| jaas::parse(&text, &settings.zoo_cfg.jaas))
            .map_err(|why| format!("--zookeeper-sasl-users {path}: {why}"))?;
        // The file of a JVM may have sections only for other programs, and ZooKeeper starts with it.
        let is_of_jvm = settings.zoo_cfg.values.get("zookeeper-sasl-users") == Some(&path);
        if shared.sasl_users.is_empty() && !is_of_jvm {
            return Err(format!(
                "--zookeeper-sasl-users {path}: the section Server has no entry user_NAME=\"PASSWORD\""
            ));
        }
    }
    Ok(())
}

fn resolve_required_login(
    config: &mut ServerConfig,
    settings: &Settings<'_>,
) -> Result<(), String> {
    let shared = &mut config.zookeeper.settings;
    shared.allows_failed_sasl = settings.is_set("zookeeper-allow-failed-sasl")?;
    let Some(schemes) = settings.of("zookeeper-require-auth") else { return Ok(()) };
    for name in schemes.split_terminator(',') {
        shared.require(name.trim()).ok_or_else(|| {
            format!("--zookeeper-require-auth (enforce.auth.schemes) has {name:?}; expected sasl, x509, digest or ip")
        })?;
    }
    let setting = "the required login of ZooKeeper's clients";
    if !shared.requires_credentials() {
        let why = "any client can pass the schemes digest and ip, as in ZooKeeper";
        config.notices.warn(setting, why, "require only sasl or x509");
    } else if shared.requires_sasl() && shared.sasl_users.is_empty() {
        let remedy = "name a JAAS file with -Djava.security.auth.login.config, with users in its section Server";
        config.notices.warn(setting, "there are no users, so every SASL login fails", remedy);
    }
    if settings.is_set("open")? {
        return Err("ZooKeeper's clients must log in, but with --open anybody could read and replace their tree \
                    through a backup\n  try: remove --open"
            .into());
    }
    Ok(())
}
