//! `server`: runs one node, configured with etcd's flags. `proxy`: runs a proxy. Uses `args`, `help` and `os`.

pub(crate) mod agent;
mod auto_tls;
mod banner;
mod config;
pub(crate) mod flags;
mod guard;
mod join;
mod log;
pub(crate) mod proxy;
pub(crate) mod rehearsal;
mod serve;

use crate::args::env;
use crate::failure::Failure;
use crate::help;
use crate::os::program::Program;
use agent::embedded::Embedded;
pub(crate) use config::discovery::client_urls;
pub(crate) use config::restored;
use config::settings::{Settings, Unused};
use config::zookeeper::MAX_BUFFER;
use diagnosis::address::is_loopback;
use flags::ServerArgs;
use flags::zoo_cfg::ZooCfg;
use server::config::ServerConfig;
use std::ffi::OsString;
use std::path::Path;

/// `start_relay` gets the value of `--dev-relay` and the node's name. Its result is dropped when the node has stopped.
pub(crate) fn run<R>(
    words: &[OsString],
    start_relay: impl FnOnce(&Path, &str) -> Result<R, Failure>,
) -> Result<(), Failure> {
    let words = flags::etcd::with_two_dashes(words);
    let args = help::parse::<ServerArgs>(&words)?;
    let mut settings = Settings::new(&args, &env::ProcessEnv).map_err(Failure::arguments)?;
    let files = Embedded::read(&args, &mut settings).map_err(Failure::error)?;
    let Unused { mut refusals, ignored, suspect } = settings.unused();
    let resolved = config::resolve(&args, &settings);
    if !refusals.is_empty() {
        refusals.extend(resolved.err());
        return Err(Failure::feature(refusals.join("\n")));
    }
    let mut resolved = resolved.map_err(Failure::arguments)?;
    files.complete(&mut resolved.config).map_err(Failure::arguments)?;
    // Before certificates are written there, and before a cluster is asked to add this node.
    check_data_dir(&resolved.config.data_dir, settings.of(&args.data_dir, "data-dir").is_none())?;
    if args.own_session {
        // It fails only if the process already leads a session, which is fine.
        let _ = rustix::process::setsid();
    }
    if let Some(guardian) = &args.die_with {
        guard::die_with(guardian)?;
    }
    let relay = args.dev_relay.as_ref().map(|dir| start_relay(dir, &resolved.config.name));
    let _relay = relay.transpose()?;
    let outputs = settings.list(&args.log_outputs, "log-outputs");
    let format = settings.of(&args.log_format, "log-format");
    let log = log::start(
        &settings.text(&args.log_level, "log-level", "info"),
        &outputs,
        format.as_deref(),
    )?;
    for (setting, why) in ignored {
        tracing::info!(setting, why, "ignored a setting of etcd");
    }
    for (setting, why) in suspect {
        tracing::warn!(setting, why, "ignored a setting");
    }

    // Those who run etcd parse every line of its output.
    let has_banner =
        settings.program == Program::Trimaran && !outputs.iter().any(|it| it == "stdout");
    let banner = if has_banner { banner::of(&resolved.config) } else { String::new() };
    let mut config = resolved.config;
    files.review.log();
    report_zookeeper_settings(&config, &settings);
    warn_of_loopback(&config);
    warn_of_unused(&config);
    warn_of_changed(&config, &args, &settings);
    let start = || {
        serve::load_keys(&mut config)?;
        auto_tls::prepare(&config, resolved.validity)?;
        serve::serve(config, resolved.join, &banner, &[], || reload(&args, &log))
    };
    start().inspect_err(log_fatal)
}

/// Start scripts for etcd wait for a fatal line. Some then delete the data directory, so a refused flag and a
/// directory of another store, which are found before the log starts, get none.
fn log_fatal(failure: &Failure) {
    if Program::current() == Program::Etcd {
        let words = failure.words();
        let error = words.trim_start_matches("Error: ");
        tracing::error!(name: log::FATAL, error, "the node has failed");
    }
}

fn check_data_dir(data_dir: &Path, is_default: bool) -> Result<(), Failure> {
    let check = |dir: &Path| {
        server::config::check_data_dir(dir).map_err(|why| Failure::error(why.to_string()))
    };
    // With the same flags etcd has its data here, so this is etcd's command line with the program replaced.
    if is_default && !server::config::has_node(data_dir) {
        check(&data_dir.with_extension("etcd"))?;
    }
    check(data_dir)
}

/// Handles SIGHUP. Certificates and the audit log need none: they follow their files.
fn reload(args: &ServerArgs, log: &log::Log) {
    log.reopen();
    let level = Settings::new(args, &env::ProcessEnv)
        .map(|it| it.text(&args.log_level, "log-level", "info"));
    match level.and_then(|level| log.set_level(&level).map(|()| level)) {
        Ok(log_level) => tracing::info!(
            log_level,
            "reopened the log and read its level; other settings need a restart"
        ),
        Err(why) => tracing::warn!(why, "reopened the log, but kept its level"),
    }
}

fn report_zookeeper_settings(config: &ServerConfig, settings: &Settings<'_>) {
    let ZooCfg { ignored, of_admin_server, .. } = &settings.zoo_cfg;
    if !ignored.is_empty() {
        tracing::info!(keys = ignored.join(","), "ignored harmless settings of ZooKeeper");
    }
    if !of_admin_server.is_empty() {
        let keys = of_admin_server.join(",");
        tracing::warn!(
            keys,
            "ZooKeeper's AdminServer is not served; use the four-letter words or /metrics"
        );
    }
    if config.zookeeper.settings.skips_acls {
        tracing::warn!("skipACL is set: every ZooKeeper client passes every ACL");
    }
}

/// Warns of flags that cannot have the effect that they ask for.
fn warn_of_changed(config: &ServerConfig, args: &ServerArgs, settings: &Settings<'_>) {
    for (value, flag, limit) in [
        (&args.max_request_bytes, "max-request-bytes", config.request_limits.bytes),
        (&args.max_txn_ops, "max-txn-ops", config.request_limits.txn_ops),
        (
            &args.zookeeper.zookeeper_max_buffer_bytes,
            MAX_BUFFER,
            config.zookeeper.settings.max_buffer_bytes,
        ),
    ] {
        if settings.of(value, flag).is_some_and(|it| it.parse() != Ok(limit)) {
            tracing::warn!(
                flag,
                limit,
                "lowered a limit to its maximum; larger requests are refused"
            );
        }
    }
    let members = settings.list(&args.initial_cluster, "initial-cluster");
    let has_others = members.iter().any(|it| it.split('=').next() != Some(&config.name));
    if members.len() > 1
        && has_others
        && config.server_file.is_none()
        && server::config::is_restored_alone(&config.data_dir)
    {
        tracing::warn!(
            "--initial-cluster is ignored: this directory was restored as a cluster of one. Unless the other members \
             have joined it with `member add`, they are not in its cluster"
        );
    }
}

/// Warns if certificates are configured but a listener does not use TLS.
fn warn_of_unused(config: &ServerConfig) {
    for (flag, listen, tls) in [
        ("listen-client-urls", &config.listen_client, &config.client_tls),
        ("listen-peer-urls", &config.listen_peer, &config.peer_tls),
    ] {
        if tls.is_some() && listen.iter().any(|listen| !listen.secure) {
            tracing::warn!(
                flag,
                "certificates are configured, but an http:// URL of this flag is served without TLS"
            );
        }
    }
}

/// Warns if a member of a multi-machine cluster advertises only loopback client URLs.
fn warn_of_loopback(config: &ServerConfig) {
    let ServerConfig { listen_peer, advertise_client_urls: advertised, .. } = config;
    let alone = listen_peer.iter().all(|listen| listen.address.is_local());
    if !alone && advertised.iter().all(|url| is_loopback(url)) {
        tracing::warn!(
            url = advertised.join(","),
            "this node advertises a loopback address to clients; set \
             --listen-client-urls or --advertise-client-urls to an address of this machine"
        );
    }
}
