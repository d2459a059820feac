//! Checks whether a node can start, without any side effects. Every start and every dry run begins
//! with this check, so that a cluster does not add a member that then fails because of its own
//! configuration.

use super::server::boot_options;
use super::start_driver::error_of;
use super::takeover;
use crate::auth::authenticator::Authenticator;
use crate::error::ServerError;
use crate::lane::starter::Starter;
use crate::os::clock;
use crate::transport::certificates::TlsContexts;
use crate::transport::listen::Listeners;
use agent_runtime::Store;
use base::ClusterId;
use config::ServerConfig;
use data_dir::{DirectoryError, awaits_peers, can_append, can_create, files_in};
use node::lane::boot::{IDENTITY_FILE, check_options};
use startup::{End, StartAction};
use std::path::absolute;

/// Loads everything that a real start would, except the log and the checkpoints. It writes nothing,
/// accepts no connections and contacts no members.
///
/// A port or directory that is in use is not an error, because a dry run is typically made next to
/// the server that will be replaced.
pub fn check(config: &ServerConfig) -> Result<(), ServerError> {
    let first_action = Starter::new(config)?.machine().poll(clock::now()).pop();
    // A removed node may still quarantine its data and rejoin.
    if let Some(StartAction::End(end)) = first_action
        && !matches!(end, End::Removed { .. })
    {
        return Err(error_of(end, &config.data_dir));
    }
    takeover::check(config)?;
    TlsContexts::load(config)?;
    config.root_password()?;
    Authenticator::new(ClusterId(0), &config.token_kind)?;
    Listeners::occupied(config)?;
    check_directory(config)?;
    check_audit_log(config)?;
    let agent_files = Store::open(config.data_dir.join(data_dir::AGENT), config.master_keys()?);
    let has_agent = !config.consul.listen.is_empty();
    let checked = agent_files.and_then(|it| if has_agent { it.check() } else { Ok(()) });
    checked.map_err(|why| ServerError::Agent(why.to_string()))
}

fn check_directory(config: &ServerConfig) -> Result<(), ServerError> {
    let files = files_in(&config.data_dir);
    can_create(&files).map_err(|why| DirectoryError::Io { path: config.data_dir.clone(), why })?;
    let identity = std::fs::read(files.join(IDENTITY_FILE)).ok();
    let may_get_other_identity = match identity {
        Some(_) => {
            (config.server_file.is_some() || config.listed_as.is_some())
                && awaits_peers(&config.data_dir)
        }
        None => !config.policy.permission.is_listed(),
    };
    if may_get_other_identity {
        return Ok(());
    }
    check_options(identity.map(Into::into), &boot_options(config, None)).map_err(ServerError::Boot)
}

fn check_audit_log(config: &ServerConfig) -> Result<(), ServerError> {
    let Some(path) = config.audit.as_ref().and_then(|it| it.file.as_ref()) else { return Ok(()) };
    let fault = |why| ServerError::Audit { path: path.clone(), why };
    let files = absolute(files_in(&config.data_dir)).map_err(fault)?;
    let file = absolute(path).map_err(fault)?;
    // A real start creates the data directory before it opens this file.
    if file.parent().is_some_and(|folder| !folder.exists() && files.starts_with(folder)) {
        return Ok(());
    }
    can_append(&file).map_err(fault)
}
