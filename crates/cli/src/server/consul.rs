//! `consul agent`: runs the agent of a host, or a server.

use super::agent::{self, PidFile};
use super::{banner, log, serve};
use crate::failure::Failure;
use crate::{os, output};
use agent_config::{Config, Sources};
use base64::prelude::{BASE64_STANDARD, Engine};
use config::ServerConfig;
use flags::agent::{AgentArgs, ConsulServer, Options, Review, Role, log_format, log_level};
use std::ffi::OsString;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use tokio::signal::unix::{SignalKind, signal};
use tracing::{info, warn};

/// `words` follow `consul agent`.
pub(crate) fn run(words: &[OsString]) -> Result<(), Failure> {
    let sources = Sources::from_args(words).map_err(|why| Failure::error(why.to_string()))?;
    let config = sources.load().map_err(|why| Failure::error(why.to_string()))?;
    if config.is_server.unwrap_or(config.is_dev) {
        return run_server(sources, config);
    }
    if config.data_dir.is_none() {
        return Err(Failure::error("an agent needs a data directory\n  try: -data-dir DIR"));
    }
    if config.join.is_empty() {
        return Err(Failure::error(
            "an agent needs the address of a server\n  try: -retry-join HOST",
        ));
    }
    agent::serve(Options::resolve(AgentArgs::of_consul(), sources).map_err(Failure::error)?)
}

/// `files` is what `sources` say now.
fn run_server(sources: Sources, files: Config) -> Result<(), Failure> {
    let temporary = files.is_dev.then(Temporary::create).transpose()?;
    let home = temporary.as_ref().map(|it| it.0.clone()).or_else(|| files.data_dir.clone());
    let home = home
        .ok_or_else(|| Failure::error("a server needs a data directory\n  try: -data-dir DIR"))?;
    let server = ConsulServer::resolve(sources, files, &home, server::rehearse_peers);
    let ConsulServer { mut config, join, embedded } = server.map_err(Failure::error)?;
    let files = &embedded.config;
    let _log = log::start(log_level(files), &[], log_format(files, true))?;
    embedded.review.log();
    if files.is_dev && files.data_dir.is_some() {
        info!("ignored data_dir: -dev uses a temporary directory");
    }
    warn_of_exposure(&config);
    // From here on SIGHUP does not end the process.
    _ = os::block_on(async { Ok(signal(SignalKind::hangup()).is_ok()) });
    serve::load_keys(&mut config)?;
    if config.key_source.is_some()
        && let Some(removed) = &config.removed_dir
        && removed.exists()
    {
        warn!(directory = %removed.display(), "the data of the removed member is not converted; delete it once this server has joined");
    }
    let _pid_file = PidFile::write(files)?;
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
    let verifies = config.verifies_clients();
    let clients = config.listen_client.iter().chain(&config.consul.listen);
    let clients = clients.filter(|it| !(it.secure && verifies)).filter_map(|it| it.address.tcp());
    for address in
        clients.chain(config.consul.listen_dns.iter().copied()).filter(|it| !it.ip().is_loopback())
    {
        warn!(%address, "other machines can reach this listener; only ACLs limit what they may do");
    }
    for listen in config.listen_peer.iter().filter(|it| !it.secure && !it.address.is_local()) {
        warn!(address = %listen.address, "anyone who reaches this port can act as a server; only TLS prevents that");
    }
}

/// The data directory of `-dev`. It is removed on drop.
struct Temporary(PathBuf);

impl Temporary {
    fn create() -> Result<Self, Failure> {
        let name = format!("trimaran-consul-{:x}", agent_runtime::unpredictable());
        let path = std::env::temp_dir().join(name);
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

/// `consul validate`: reads files and directories as an agent would.
pub(crate) fn validate(words: &[OsString]) -> Result<(), Failure> {
    let (flags, paths): (Vec<&OsString>, Vec<&OsString>) =
        words.iter().partition(|it| it.as_encoded_bytes().starts_with(b"-"));
    if paths.is_empty() || flags.iter().any(|it| *it != "-quiet") {
        return Err(Failure::error("usage: consul validate [-quiet] FILE_OR_DIRECTORY..."));
    }
    let config =
        Sources::from_paths(paths).load().map_err(|why| Failure::error(why.to_string()))?;
    let role = if config.is_server == Some(true) { Role::Server } else { Role::Host };
    Review::of(&config, role).map_err(Failure::error)?;
    let verdict = if flags.is_empty() { "Configuration is valid!\n" } else { "" };
    output::write(verdict)
}

/// `consul keygen`. Installers call it, although there is no gossip that the key could encrypt.
pub(crate) fn keygen() -> Result<(), Failure> {
    let mut key = [0; 32];
    getrandom::fill(&mut key).map_err(|why| Failure::error(why.to_string()))?;
    output::write(format!("{}\n", BASE64_STANDARD.encode(key)))
}
