//! Resolves the flags for the ZooKeeper API.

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
/// The maximum session timeout. The protocol encodes the timeout in milliseconds as a signed 32-bit
/// integer.
const SESSION_TIMEOUT_MAX: Duration = Duration::from_millis(0x7fff_ffff);

/// Warns that backup jobs which copy ZooKeeper's data files no longer work.
///
/// The node cannot detect such jobs, so it warns on every startup until the operator deletes the
/// old ZooKeeper files. A node that starts without any old files warns only on its first run.
fn warn_about_backup_jobs(config: &mut ServerConfig) {
    let Some(own) = config.zookeeper.directories.as_ref().map(Directories::below) else { return };
    if own.has_data().unwrap_or(false) || !own.kept().is_empty() {
        config.notices.warn(
            "dataDir",
            "the data is no longer stored in version-2, so backup jobs that copy that directory \
             still succeed but back up nothing",
            "switch the backup jobs to `trimaran snapshot save`, then delete the old ZooKeeper \
             files (before-trimaran-* in dataDir and dataLogDir); this warning clears after the \
             next restart",
        );
    } else if !has_node(&config.data_dir) {
        config.notices.warn(
            "dataDir",
            "this new member does not store its data in version-2, so copying that directory \
             does not produce a usable backup",
            "back up with `trimaran snapshot save` and restore with `trimaran recover cluster`; \
             this warning clears after the next restart",
        );
    }
}

pub(super) fn resolve(config: &mut ServerConfig, settings: &Settings<'_>) -> Result<(), String> {
    config.removed_dir =
        config.server_file.as_ref().map(|_| config.data_dir.join(super::REMOVED_DIR));
    config.zookeeper.directories.clone_from(&settings.zoo_cfg.directories);
    warn_about_backup_jobs(config);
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
        return Err(format!(
            "invalid value {word:?} for --zookeeper-words; expected * or a subset of {known}"
        ));
    }
    if words.iter().any(|it| it == "*") {
        shared.words = ZOOKEEPER_WORDS.map(String::from).into();
    } else if !words.is_empty() {
        shared.words = words;
    }
    resolve_required_login(config, settings)
}

/// Returns each ZooKeeper listener, paired with the name of the flag that configured it.
pub(super) fn listeners(config: &ServerConfig) -> impl Iterator<Item = (&'static str, &Listen)> {
    let local = config.zookeeper.listen.iter().map(|it| (LISTEN, it));
    local.chain(config.zookeeper.listen_linearizable.iter().map(|it| (LISTEN_LINEARIZABLE, it)))
}

/// Returns the plaintext and TLS URL schemes for a listen flag.
pub(super) fn schemes(flag: &str) -> (&'static str, &'static str) {
    if [LISTEN, LISTEN_LINEARIZABLE].contains(&flag) { ("tcp", "tls") } else { ("http", "https") }
}

fn listen(flag: &str, urls: &[String]) -> Result<Vec<Listen>, String> {
    let wrong = |url: &String| {
        format!(
            "invalid value {url:?} for --{flag}; expected tcp://IP:PORT or tls://IP:PORT, for \
             example tcp://127.0.0.1:2181"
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
        return Err("--zookeeper-super-digest must have the form USER:HASH".into());
    }
    // Certificate subjects contain commas, so the list may be separated by semicolons instead.
    let names = settings.text("zookeeper-super-users", "");
    let separator = if names.contains(';') { ';' } else { ',' };
    let names = names.split(separator).map(str::trim).filter(|it| !it.is_empty());
    shared.super_users = names.map(str::to_owned).collect();
    if let Some(path) = settings.of("zookeeper-sasl-users") {
        let text = crate::text_file::read(&path).map_err(|why| why.to_string());
        shared.sasl_users = text
            .and_then(|text| jaas::parse(&text, &settings.zoo_cfg.jaas))
            .map_err(|why| format!("--zookeeper-sasl-users {path}: {why}"))?;
        // A JAAS file passed to the JVM may contain only sections for other applications. ZooKeeper
        // accepts such a file, so we do too.
        let is_of_jvm = settings.zoo_cfg.values.get("zookeeper-sasl-users") == Some(&path);
        if shared.sasl_users.is_empty() && !is_of_jvm {
            return Err(format!(
                "--zookeeper-sasl-users {path}: the Server section has no \
                 user_NAME=\"PASSWORD\" entries"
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
            format!(
                "invalid value {name:?} for --zookeeper-require-auth (enforce.auth.schemes); \
                 expected sasl, x509, digest or ip"
            )
        })?;
    }
    let setting = "required authentication for ZooKeeper clients";
    if !shared.requires_credentials() {
        let why = "as in ZooKeeper, any client can authenticate with the digest and ip schemes";
        config.notices.warn(setting, why, "allow only the sasl or x509 scheme");
    } else if shared.requires_sasl() && shared.sasl_users.is_empty() {
        let hint = "set -Djava.security.auth.login.config to a JAAS file that lists users in its \
             Server section";
        config.notices.warn(
            setting,
            "no SASL users are configured, so every SASL login will fail",
            hint,
        );
    }
    if settings.is_set("open")? {
        return Err(
            "ZooKeeper clients are required to authenticate, but --open would let anyone read \
             or replace their data through backup and restore\n  \
             try: remove --open"
                .into(),
        );
    }
    Ok(())
}
