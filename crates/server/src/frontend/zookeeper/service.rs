//! What the connections of ZooKeeper's clients share.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::service::zookeeper::publish_members;
use crate::auth::service::{NoKeyspace, ZOOKEEPER};
use crate::transport::budget::share::Budgets;
use api::zookeeper::Settings;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use tracing::warn;

/// For how long the result of [`Service::prepare`] is used again, and how long it waits to list the members.
const PREPARED_FOR: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Service {
    pub(super) dispatcher: Dispatcher,
    pub(super) settings: Arc<Settings>,
    pub(super) budgets: Arc<Budgets>,
    prepared: Mutex<Option<(Instant, bool)>>,
}

impl Service {
    pub(super) fn new(dispatcher: Dispatcher, settings: Settings, budgets: Arc<Budgets>) -> Self {
        Self { dispatcher, settings: Arc::new(settings), budgets, prepared: Mutex::default() }
    }

    /// Whether the keyspace exists. It is created for the first client, so a cluster without such clients has none.
    pub(super) async fn prepare(&self) -> bool {
        self.prepare_for(None).await
    }

    /// The same for a client that may be a user. While authentication is enabled, only `root` creates the keyspace.
    pub(super) async fn prepare_for(&self, call: Option<&Call>) -> bool {
        let mut prepared = self.prepared.lock().await;
        if let Some((_, exists)) = prepared.filter(|(at, _)| at.elapsed() < PREPARED_FOR) {
            return exists;
        }
        let result = ZOOKEEPER.ensure(&self.dispatcher, call).await;
        match result {
            Ok(()) if prepared.is_some_and(|(_, existed)| existed) => {}
            Ok(()) => _ = timeout(PREPARED_FOR, publish_members(&self.dispatcher)).await,
            Err(why) => warn!(%why, "cannot serve ZooKeeper's clients"),
        }
        // The next caller may have the right.
        *prepared = (!matches!(result, Err(NoKeyspace::NoRight(_))))
            .then(|| (Instant::now(), result.is_ok()));
        result.is_ok()
    }
}
