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
use config::{LogOutput, ServerConfig};
use flags::agent::Embedded;
use flags::env;
use flags::{LogSettings, Program, Resolved, ServerArgs, Settings};
use serve::check_node;
use std::ffi::OsString;
use std::path::Path;

/// A node whose start has had no effect yet.
struct PreparedNode {
    resolved: Resolved,
    log: LogSettings,
    /// Whether its files and addresses can be used. A start reports a failure here only once it has a log.
    verdict: Result<(), Failure>,
}

/// Does all of a start that has no effect. A dry run ends after this.
fn prepare(program: Program, args: &ServerArgs) -> Result<PreparedNode, Failure> {
    let settings = Settings::for_program(program, args, &env::ProcessEnv);
    let mut settings = settings.map_err(Failure::arguments)?;
    let files = Embedded::read(&mut settings).map_err(Failure::error)?;
    let notices = settings.notices();
    let mut resolved = match (notices.check(), flags::resolve(&settings)) {
        (Ok(()), resolved) => resolved.map_err(Failure::arguments)?,
        (Err(refusals), Ok(_)) => return Err(Failure::feature(refusals)),
        (Err(refusals), Err(why)) => return Err(Failure::feature(format!("{refusals}\n{why}"))),
    };
    let config = &mut resolved.config;
    config.notices.extend(notices);
    files.complete(config).map_err(Failure::arguments)?;
    check_data_dir(&config.data_dir, settings.of("data-dir").is_none())?;
    let log = LogSettings::resolve(&settings, &mut config.notices).map_err(Failure::arguments)?;
    log::check(&log.level, &log.outputs, log.format.as_deref())?;
    let verdict = check_node(config);
    Ok(PreparedNode { resolved, log, verdict })
}

/// The error for a symlink that replaces one of ZooKeeper's start scripts.
pub(crate) fn replaced_zookeeper_script() -> Failure {
    Failure::feature(format!(
        "Trimaran no longer replaces ZooKeeper's start scripts, because only a shell can compute their options\n  \
         try: if the script is a symlink to Trimaran, restore the original. Then {}",
        flags::USE_JAVA_WRAPPER
    ))
}

fn parse(words: &[OsString]) -> Result<ServerArgs, Failure> {
    flags::refuse_etcd_command(words).map_err(Failure::feature)?;
    help::parse(&flags::with_two_dashes(&flags::with_jvm_options(words)))
}

/// `start_relay` gets the value of `--dev-relay` and the node's name. Its result is dropped when the node has stopped.
pub(crate) fn run<R>(
    words: &[OsString],
    start_relay: impl FnOnce(&Path, &str) -> Result<R, Failure>,
) -> Result<(), Failure> {
    let program = Program::current();
    let args = parse(words)?;
    let PreparedNode { resolved, log, verdict } =
        prepare(program, &args).inspect_err(|why| log_refusal(program, &args, why))?;
    let Resolved { config, join, validity } = resolved;
    if args.own_session {
        // It fails only if the process already leads a session, which is fine.
        let _ = rustix::process::setsid();
    }
    if let Some(guardian) = &args.die_with {
        guard::die_with(guardian)?;
    }
    let _relay = args.dev_relay.as_ref().map(|dir| start_relay(dir, &config.name)).transpose()?;
    // Those who run etcd parse every line of its output.
    let has_banner = program == Program::Trimaran && !log.outputs.contains(&LogOutput::Stdout);
    let banner = if has_banner { banner::of(&config) } else { String::new() };
    let has_log_file = log.outputs.iter().any(|it| matches!(it, LogOutput::File { .. }));
    let log = log::start(&log.level, &log.outputs, log.format.as_deref())?;
    config.notices.log();
    flags::log_warnings(&config);
    let start = || {
        verdict?;
        auto_tls::prepare(&config, validity)?;
        serve::serve(config, join, &banner, &[], || reload(&args, &log))
    };
    start().inspect_err(|failure| log_fatal(failure, has_log_file))
}

/// Writes to the log files of a node with a `zoo.cfg`, because Debian's init script discards standard error.
fn log_refusal(program: Program, args: &ServerArgs, failure: &Failure) {
    if let Some(settings) = Settings::for_zookeeper_log(program, args, &env::ProcessEnv)
        && let Ok(mut log) = LogSettings::resolve(&settings, &mut treatment::Notices::default())
    {
        log.outputs.retain(|it| matches!(it, LogOutput::File { .. }));
        log::write_failure(log.outputs, log.format.as_deref(), failure, "node");
    }
}

/// Start scripts for etcd wait for a fatal line. Some then delete the data directory, so a refused flag and a
/// directory of another store, which are found before the log starts, get none.
fn log_fatal(failure: &Failure, has_log_file: bool) {
    // Init scripts that name a log file discard standard error.
    if has_log_file || Program::current() == Program::Etcd {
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

/// Handles SIGHUP. Certificates and the logs need none: they follow their files.
fn reload(args: &ServerArgs, log: &log::Log) {
    let level = Settings::new(args, &env::ProcessEnv).map(|it| it.text("log-level", "info"));
    match level.and_then(|level| log.set_level(&level).map(|()| level)) {
        Ok(log_level) => tracing::info!(
            log_level,
            "read the level of the log again; other settings need a restart"
        ),
        Err(why) => tracing::warn!(why, "kept the level of the log"),
    }
}

/// The configuration of the node for which a restore makes a data directory. `listed_urls` is the default of its peer URLs.
pub(crate) fn restored(
    args: &RestoreArgs,
    listed_urls: Option<String>,
) -> Result<ServerConfig, Failure> {
    // Even etcdutl takes the keys from the variables: a script must not write plaintext beside a server that has them.
    let mut server = ServerArgs::insecure(args.keys.or_variables(&env::ProcessEnv));
    server.set("name", args.name.clone());
    server.set("data-dir", args.data_dir.clone());
    server.set("initial-cluster", args.initial_cluster.clone());
    server.set("initial-cluster-token", args.initial_cluster_token.clone());
    server.set(
        "initial-advertise-peer-urls",
        args.initial_advertise_peer_urls.clone().or(listed_urls),
    );
    server.set("protocol", args.protocol.clone());
    server.set("zookeeper-config", args.zookeeper_config.clone());
    flags::resolve_offline(&server).map_err(Failure::arguments)
}
