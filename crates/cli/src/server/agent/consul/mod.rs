//! `consul agent`: runs the agent of a host, or a server. `flags` translates a server's settings, and `node` runs it.

mod flags;
mod node;

use super::options::Options;
use super::review::{Review, Role};
use super::{AgentArgs, process};
use crate::failure::Failure;
use crate::output;
use agent_config::Sources;
use base64::prelude::{BASE64_STANDARD, Engine};
use std::ffi::OsString;

/// `words` follow `consul agent`.
pub(crate) fn run(words: &[OsString]) -> Result<(), Failure> {
    let sources = Sources::from_args(words).map_err(|why| Failure::error(why.to_string()))?;
    let config = sources.load().map_err(|why| Failure::error(why.to_string()))?;
    if config.is_server.unwrap_or(config.is_dev) {
        return node::run(sources, config);
    }
    if config.data_dir.is_none() {
        return Err(Failure::error("an agent needs a data directory\n  try: -data-dir DIR"));
    }
    if config.join.is_empty() {
        return Err(Failure::error(
            "an agent needs the address of a server\n  try: -retry-join HOST",
        ));
    }
    // Consul's listeners are on loopback too, so one beyond it is the operator's choice.
    let args = AgentArgs { is_consul: true, insecure: true, ..AgentArgs::default() };
    process::run(Options::resolve(args, sources).map_err(Failure::error)?)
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
    output::write(&mut std::io::stdout(), verdict)
}

/// `consul keygen`. Installers call it, although there is no gossip that the key could encrypt.
pub(crate) fn keygen() -> Result<(), Failure> {
    let mut key = [0; 32];
    getrandom::fill(&mut key).map_err(|why| Failure::error(why.to_string()))?;
    output::write(&mut std::io::stdout(), format!("{}\n", BASE64_STANDARD.encode(key)))
}
