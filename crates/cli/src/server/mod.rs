//! Runs the `server`, `agent`, `proxy` and `consul agent` processes, including their logging,
//! signal handling and startup banner. Their settings are resolved by the `flags` crate. Uses
//! `args`, `help` and `os`.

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

/// A node whose settings have been resolved and checked, but that has not yet made any changes.
struct PreparedNode {
    resolved: Resolved,
    log: LogSettings,
    /// The result of checking the node's files and addresses. Errors are deferred until logging has
    /// started.
    verdict: Result<(), Failure>,
}

/// Runs the side-effect-free part of startup. A dry run stops here.
fn prepare(program: Program, args: &ServerArgs) -> Result<PreparedNode, Failure> {
    let settings = Settings::for_program(program, args, &env::ProcessEnv);
    let mut settings = settings.map_err(Failure::arguments)?;
    let files = Embedded::read(&mut settings).map_err(Failure::error)?;
    let notices = settings.notices();
    let mut resolved = match (notices.check(), flags::resolve(&settings)) {
        (Ok(()), resolved) => resolved.map_err(Failure::arguments)?,
        (Err(rejections), Ok(_)) => return Err(Failure::feature(rejections)),
        (Err(rejections), Err(why)) => {
            return Err(Failure::feature(format!("{rejections}\n{why}")));
        }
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

/// Returns the error shown when the binary is invoked through a symlink that replaces a ZooKeeper
/// start script.
pub(crate) fn replaced_zookeeper_script() -> Failure {
    Failure::feature(format!(
        "Trimaran can no longer replace the ZooKeeper start scripts, because their options must \
         be evaluated by a shell\n  \
         try: if the script is a symlink to Trimaran, restore the original. Then {}",
        flags::USE_JAVA_WRAPPER
    ))
}

fn parse(words: &[OsString]) -> Result<ServerArgs, Failure> {
    flags::reject_etcd_command(words).map_err(Failure::feature)?;
    help::parse(&flags::with_two_dashes(&flags::with_jvm_options(words)))
}

/// Runs a node. `start_relay` is called with the `--dev-relay` directory and the node's name, and
/// its result is dropped after the node has stopped.
pub(crate) fn run<R>(
    words: &[OsString],
    start_relay: impl FnOnce(&Path, &str) -> Result<R, Failure>,
) -> Result<(), Failure> {
    let program = Program::current();
    let args = parse(words)?;
    let PreparedNode { resolved, log, verdict } =
        prepare(program, &args).inspect_err(|why| log_rejection(program, &args, why))?;
    let Resolved { config, join, validity } = resolved;
    if args.own_session {
        // This only fails if the process is already a session leader, which is fine.
        let _ = rustix::process::setsid();
    }
    if let Some(guardian) = &args.die_with {
        guard::die_with(guardian)?;
    }
    let _relay = args.dev_relay.as_ref().map(|dir| start_relay(dir, &config.name)).transpose()?;
    // Omit the banner when running as etcd or logging to stdout, because log collectors parse every
    // line.
    let has_banner =
        program == Program::Trimaran && !log.outputs.contains(&LogOutput::Stdout) && !args.init;
    let banner = if has_banner { banner::of(&config) } else { String::new() };
    let has_log_file = log.outputs.iter().any(|it| matches!(it, LogOutput::File { .. }));
    let log = log::start(&log.level, &log.outputs, log.format.as_deref())?;
    config.notices.log();
    flags::log_warnings(&config);
    let start = || {
        verdict?;
        auto_tls::prepare(&config, validity)?;
        if args.init {
            return serve::initialize(config);
        }
        serve::serve(config, join, &banner, &[], || reload(&args, &log))
    };
    start().inspect_err(|failure| log_fatal(failure, has_log_file))
}

/// Writes a startup error to the log files of a node configured by `zoo.cfg`, because Debian's init
/// script discards stderr.
fn log_rejection(program: Program, args: &ServerArgs, failure: &Failure) {
    if let Some(settings) = Settings::for_zookeeper_log(program, args, &env::ProcessEnv)
        && let Ok(mut log) = LogSettings::resolve(&settings, &mut treatment::Notices::default())
    {
        log.outputs.retain(|it| matches!(it, LogOutput::File { .. }));
        log::write_failure(log.outputs, log.format.as_deref(), failure, "server");
    }
}

/// Logs a fatal error, which etcd start scripts wait for.
///
/// Some of those scripts respond by deleting the data directory. Errors that are detected before
/// logging starts, such as an unsupported flag or a directory that belongs to another system,
/// therefore produce no fatal line.
fn log_fatal(failure: &Failure, has_log_file: bool) {
    // Init scripts that configure a log file discard stderr.
    if has_log_file || Program::current() == Program::Etcd {
        let words = failure.words();
        let error = words.trim_start_matches("Error: ");
        tracing::error!(name: log::FATAL, error, "the server failed");
    }
}

fn check_data_dir(data_dir: &Path, is_default: bool) -> Result<(), Failure> {
    let check = |dir: &Path| data_dir::check(dir).map_err(|why| Failure::error(why.to_string()));
    // etcd would store its data here given the same flags. Finding it means that the binary was
    // swapped on an existing etcd command line.
    if is_default && !data_dir::has_node(data_dir) {
        check(&data_dir.with_extension("etcd"))?;
    }
    check(data_dir)
}

/// Reloads the log level on SIGHUP. Certificates and log files are reloaded automatically when they
/// change.
fn reload(args: &ServerArgs, log: &log::Log) {
    let level = Settings::new(args, &env::ProcessEnv).map(|it| it.text("log-level", "info"));
    match level.and_then(|level| log.set_level(&level).map(|()| level)) {
        Ok(log_level) => {
            tracing::info!(log_level, "reloaded the log level; other settings require a restart")
        }
        Err(why) => tracing::warn!(why, "failed to reload the log level"),
    }
}

/// Builds the configuration of the node that a restore creates a data directory for. `listed_urls`
/// is the default for its peer URLs.
pub(crate) fn restored(
    args: &RestoreArgs,
    listed_urls: Option<String>,
) -> Result<ServerConfig, Failure> {
    // Read the encryption keys from the environment even when running as etcdutl. Otherwise, a
    // script could write plaintext data for a server that is configured to encrypt it.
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
