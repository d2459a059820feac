//! Implements `consul agent`, which runs either a client agent or a server.

use super::agent::{self, PidFile, PreparedAgent};
use super::{banner, log, serve};
use crate::failure::Failure;
use crate::{os, output};
use agent_config::Sources;
use agent_runtime::Files;
use base64::prelude::{BASE64_STANDARD, Engine};
use clap::Parser;
use config::ServerConfig;
use flags::agent::{AgentArgs, ConsulServer, Options, log_format, log_level, log_outputs};
use std::ffi::OsString;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use tokio::signal::unix::{SignalKind, signal};
use tracing::warn;
use treatment::Objection;

/// An agent or server that has passed its startup checks but has not yet made any changes.
pub(super) enum PreparedConsul {
    Agent(Box<PreparedAgent>),
    /// A server. `home` is Consul's `data_dir`, or a temporary directory with `-dev`.
    Server {
        server: Box<ConsulServer>,
        home: PathBuf,
    },
}

#[derive(Parser, Debug)]
#[command(name = "consul validate", no_binary_name = true, args_override_self = true)]
struct ValidateArgs {
    #[arg(long)]
    quiet: bool,
    #[arg(long, default_value = "")]
    config_format: String,
    #[arg(required = true, value_name = "FILE_OR_DIRECTORY")]
    paths: Vec<OsString>,
}

/// Runs `consul agent` with the arguments in `words`.
pub(crate) fn run(words: &[OsString]) -> Result<(), Failure> {
    start(words).inspect_err(|why| log::report_failure(&Sources::from_valid_args(words), why))
}

fn start(words: &[OsString]) -> Result<(), Failure> {
    match prepare(words)? {
        PreparedConsul::Agent(agent) => agent::serve(*agent),
        PreparedConsul::Server { server, home } => run_server(*server, home),
    }
}

/// Runs the side-effect-free part of startup. A dry run stops here.
pub(super) fn prepare(words: &[OsString]) -> Result<PreparedConsul, Failure> {
    let sources = Sources::from_args(words).map_err(|why| Failure::error(why.to_string()))?;
    let files = sources.load().map_err(|why| Failure::error(why.to_string()))?;
    let is_server = files.is_server.unwrap_or(files.is_dev);
    let home =
        if is_server && files.is_dev { Some(Temporary::path()) } else { files.data_dir.clone() };
    let Some(home) = home else {
        // Check the files first. When validating a single service definition, its own errors are
        // more useful than the missing `data_dir`.
        Files::default().check(&files, config::raise_file_limit()).map_err(Failure::error)?;
        return Err(Failure::error(
            "data_dir cannot be empty\n  \
             try: set it in a configuration file, or pass -data-dir DIR to `consul agent`",
        ));
    };
    if !is_server {
        let options = Options::resolve(AgentArgs::of_consul(), sources).map_err(Failure::error)?;
        return Ok(PreparedConsul::Agent(PreparedAgent::new(options)?.into()));
    }
    log::check(log_level(&files), &log_outputs(&files), log_format(&files, true))?;
    PidFile::check(&files)?;
    let server = ConsulServer::resolve(sources, files, &home, server::rehearse_peers);
    let mut server = server.map_err(Failure::error)?;
    serve::check_node(&mut server.config)?;
    Ok(PreparedConsul::Server { server: server.into(), home })
}

fn run_server(server: ConsulServer, home: PathBuf) -> Result<(), Failure> {
    let ConsulServer { config, join, embedded } = server;
    let files = &embedded.config;
    let _log = log::start(log_level(files), &log_outputs(files), log_format(files, true))?;
    let _temporary = files.is_dev.then(|| Temporary::create(home)).transpose()?;
    config.notices.log();
    warn_of_exposure(&config);
    // Install a handler now, so that SIGHUP no longer terminates the process.
    _ = os::block_on(async { Ok(signal(SignalKind::hangup()).is_ok()) });
    if config.key_source.is_some()
        && let Some(removed) = &config.removed_dir
        && removed.exists()
    {
        warn!(directory = %removed.display(), "the removed member's data will not be \
             encrypted or re-encrypted; delete it once this server has joined");
    }
    // If a server is already running, this one will fail to start, and must not touch the running
    // server's PID file.
    let is_second = data_dir::holder(&config.data_dir).is_some();
    let _pid_file = if is_second { None } else { PidFile::write(files)? };
    let banner = banner::of(&config);
    let mut leaves_at = Vec::new();
    if files.leave_on_terminate == Some(true) {
        leaves_at.push(SignalKind::terminate());
    }
    if files.skip_leave_on_interrupt == Some(false) {
        leaves_at.push(SignalKind::interrupt());
    }
    serve::serve(config, join, &banner, &leaves_at, || {})
}

fn warn_of_exposure(config: &ServerConfig) {
    let agents = config.listen_client.iter().filter(|it| !(it.secure && config.verifies_clients()));
    let http =
        config.consul.listen.iter().filter(|it| !(it.secure && config.verifies_consul_clients()));
    let clients = agents.chain(http).filter_map(|it| it.address.tcp());
    for address in
        clients.chain(config.consul.listen_dns.iter().copied()).filter(|it| !it.ip().is_loopback())
    {
        warn!(%address, "this listener is reachable from other machines and is protected only by ACLs");
    }
    for listen in config.listen_peer.iter().filter(|it| !it.secure && !it.address.is_local()) {
        warn!(address = %listen.address, "the peer port does not use TLS, so anyone who can reach it can impersonate a server");
    }
}

/// The temporary data directory for `-dev`. It is deleted on drop.
struct Temporary(PathBuf);

impl Temporary {
    fn path() -> PathBuf {
        std::env::temp_dir().join(format!("trimaran-consul-{:x}", agent_runtime::unpredictable()))
    }

    fn create(path: PathBuf) -> Result<Self, Failure> {
        let created = DirBuilder::new().mode(0o700).create(&path);
        created.map_err(|why| Failure::io(&format!("create {}", path.display()), &why))?;
        Ok(Self(path))
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Implements `consul validate` as a dry run of `consul agent` with the given files and
/// directories. As in Consul, all failures exit with code 1.
pub(crate) fn validate(words: &[OsString]) -> Result<(), Failure> {
    let args = ValidateArgs::try_parse_from(flags::with_two_dashes(words))?;
    let mut line = vec![OsString::from("-config-format"), args.config_format.into()];
    for path in args.paths {
        line.extend(["-config-file".into(), path]);
    }
    let notices = match prepare(&line).map_err(|why| Failure::error(why.text()))? {
        PreparedConsul::Agent(agent) => agent.options.config.notices,
        PreparedConsul::Server { server, .. } => server.config.notices,
    };
    if args.quiet {
        return Ok(());
    }
    for Objection { setting, why, hint } in notices.warnings {
        output::note!("Warning: {setting}: {why}\n  try: {hint}");
    }
    output::write("Configuration is valid!\n")
}

/// Implements `consul keygen`. Trimaran has no gossip traffic to encrypt, but installation scripts
/// call this command.
pub(crate) fn keygen() -> Result<(), Failure> {
    let mut key = [0; 32];
    getrandom::fill(&mut key).map_err(|why| Failure::error(why.to_string()))?;
    output::write(format!("{}\n", BASE64_STANDARD.encode(key)))
}
