//! Runs the processes of `server`, `agent`, `proxy` and `consul agent`: their log, their signals and their banner. The crate
//! `flags` resolves their settings. Uses `args`, `help` and `os`.

pub(crate) mod agent;
mod auto_tls;
mod banner;
pub(crate) mod consul;
mod guard;
mod join;
mod log;
pub(crate) mod proxy;
pub(crate) mod rehearsal;
mod serve;

use crate::args::RestoreArgs;
use crate::failure::Failure;
use crate::help;
use config::ServerConfig;
use flags::agent::Embedded;
use flags::env;
use flags::{Program, ServerArgs, Settings, Unused};
use std::ffi::OsString;
use std::path::Path;

/// `start_relay` gets the value of `--dev-relay` and the node's name. Its result is dropped when the node has stopped.
pub(crate) fn run<R>(
    words: &[OsString],
    start_relay: impl FnOnce(&Path, &str) -> Result<R, Failure>,
) -> Result<(), Failure> {
    let words = flags::with_two_dashes(words);
    let args = help::parse::<ServerArgs>(&words)?;
    let mut settings = Settings::new(&args, &env::ProcessEnv).map_err(Failure::arguments)?;
    let files = Embedded::read(&mut settings).map_err(Failure::error)?;
    let Unused { mut refusals, ignored, suspect } = settings.unused();
    let resolved = flags::resolve(&settings);
    if !refusals.is_empty() {
        refusals.extend(resolved.err());
        return Err(Failure::feature(refusals.join("\n")));
    }
    let mut resolved = resolved.map_err(Failure::arguments)?;
    files.complete(&mut resolved.config).map_err(Failure::arguments)?;
    // Before certificates are written there, and before a cluster is asked to add this node.
    check_data_dir(&resolved.config.data_dir, settings.of("data-dir").is_none())?;
    if args.own_session {
        // It fails only if the process already leads a session, which is fine.
        let _ = rustix::process::setsid();
    }
    if let Some(guardian) = &args.die_with {
        guard::die_with(guardian)?;
    }
    let relay = args.dev_relay.as_ref().map(|dir| start_relay(dir, &resolved.config.name));
    let _relay = relay.transpose()?;
    let outputs = settings.list("log-outputs");
    let format = settings.of("log-format");
    let log = log::start(&settings.text("log-level", "info"), &outputs, format.as_deref())?;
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
    flags::log_warnings(&config, &settings);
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
    let check = |dir: &Path| data_dir::check(dir).map_err(|why| Failure::error(why.to_string()));
    // With the same flags etcd has its data here, so this is etcd's command line with the program replaced.
    if is_default && !data_dir::has_node(data_dir) {
        check(&data_dir.with_extension("etcd"))?;
    }
    check(data_dir)
}

/// Handles SIGHUP. Certificates and the audit log need none: they follow their files.
fn reload(args: &ServerArgs, log: &log::Log) {
    log.reopen();
    let level = Settings::new(args, &env::ProcessEnv).map(|it| it.text("log-level", "info"));
    match level.and_then(|level| log.set_level(&level).map(|()| level)) {
        Ok(log_level) => tracing::info!(
            log_level,
            "reopened the log and read its level; other settings need a restart"
        ),
        Err(why) => tracing::warn!(why, "reopened the log, but kept its level"),
    }
}

/// The configuration of the node for which a restore makes a data directory.
pub(crate) fn restored(args: &RestoreArgs) -> Result<ServerConfig, Failure> {
    // Even etcdutl takes the keys from the variables: a script must not write plaintext beside a server that has them.
    let mut server = ServerArgs::insecure(args.keys.or_variables(&env::ProcessEnv));
    server.set("name", args.name.clone());
    server.set("data-dir", args.data_dir.clone());
    server.set("initial-cluster", args.initial_cluster.clone());
    server.set("initial-cluster-token", args.initial_cluster_token.clone());
    server.set("initial-advertise-peer-urls", args.initial_advertise_peer_urls.clone());
    server.set("protocol", args.protocol.clone());
    server.set("quorums", args.quorums.clone());
    server.set("votes", args.votes.clone());
    server.set("zookeeper-config", args.zookeeper_config.clone());
    flags::resolve_offline(&server).map_err(Failure::arguments)
}
