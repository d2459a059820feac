//! Settings and concurrency limits that are shared by all client calls.

use api::consul::AclSetup;
use api::etcd::kv::RequestLimits;
use config::ServerConfig;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Maximum number of backups that can be streamed concurrently.
const BACKUPS_MAX: usize = 4;

/// The parts of the node's configuration that the front ends use.
#[derive(Debug)]
pub(crate) struct CallSettings {
    /// The interval between watch progress notifications.
    pub(crate) notice_interval: Duration,
    pub(crate) request_limits: RequestLimits,
    /// [`ServerConfig::strict_reconfig_check`].
    pub(crate) strict_reconfig_check: bool,
    /// [`ServerConfig::published_urls`].
    pub(crate) published_urls: Arc<[String]>,
    /// The configured requirements for Consul ACLs.
    pub(crate) acls: AclSetup,
    /// The absolute path of the admin socket, for use in error messages.
    pub(crate) admin_socket: String,
    /// Limits concurrent backups.
    pub(crate) backups: Arc<Semaphore>,
    /// Limits concurrent searches for a lease across all keyspaces to one.
    pub(crate) searches: Semaphore,
}

impl CallSettings {
    pub(super) fn new(config: &ServerConfig) -> Self {
        let socket = data_dir::admin_socket(&config.data_dir);
        Self {
            notice_interval: config.progress_notices,
            request_limits: config.request_limits,
            strict_reconfig_check: config.strict_reconfig_check,
            published_urls: config.published_urls().into(),
            acls: config.consul.acls(),
            admin_socket: std::path::absolute(&socket).unwrap_or(socket).display().to_string(),
            backups: Arc::new(Semaphore::new(BACKUPS_MAX)),
            searches: Semaphore::new(1),
        }
    }
}
