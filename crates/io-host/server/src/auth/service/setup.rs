//! Creates an API's keyspace when its first client arrives, and keeps the member list in that
//! keyspace up to date. [`Setup`] decides when to do so.

use super::{ServiceKeyspace, execute};
use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::os::clock;
use api::setup::{NoKeyspace, Setup, SetupStep};
use base::KeyspaceId;
use node::event::{Body, Consistency, Response, ServiceResponse, StateQuery};
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tracing::warn;

/// Describes how a data model stores the member list.
#[derive(Debug)]
pub(super) struct MemberList {
    pub(super) query: fn() -> StateQuery,
    /// The query for the members in the metadata.
    pub(super) members: StateQuery,
    /// Given the responses to the two queries, returns the writes that bring the stored list up to
    /// date, or `None` if it is current. Only the last write has to succeed.
    pub(super) update: fn(&ServiceResponse, &Response) -> Option<Vec<Body>>,
    /// How often the stored list is compared with the metadata.
    pub(super) interval: Duration,
}

/// Sets up the keyspace of one API on this node.
#[derive(Debug)]
pub(crate) struct KeyspaceSetup {
    dispatcher: Dispatcher,
    keyspace: ServiceKeyspace,
    list: MemberList,
    state: Mutex<Setup>,
    /// Held while a setup attempt is in progress.
    attempting: tokio::sync::Mutex<()>,
}

impl KeyspaceSetup {
    pub(super) fn new(
        dispatcher: &Dispatcher,
        keyspace: ServiceKeyspace,
        list: MemberList,
    ) -> Self {
        Self {
            dispatcher: dispatcher.clone(),
            keyspace,
            list,
            state: Mutex::default(),
            attempting: Default::default(),
        }
    }

    /// Returns true if the keyspace is known to exist.
    pub(crate) async fn exists(&self) -> bool {
        self.keyspace.exists(&self.dispatcher).await == Ok(true)
    }

    /// Creates the keyspace if it does not exist, with the caller's permissions, or anonymously if
    /// `call` is `None`.
    pub(crate) async fn prepare(&self, call: Option<&Call>) -> Result<(), NoKeyspace> {
        if let Some(result) = self.state.lock().known(clock::now()) {
            return result;
        }
        let _attempting = self.attempting.lock().await;
        if let Some(result) = self.state.lock().known(clock::now()) {
            return result;
        }
        // Box the future, because it is large and most requests never get here.
        let result = Box::pin(self.attempt(call)).await;
        self.state.lock().on_ended(clock::now(), result);
        result.inspect_err(|why| warn!(%why, "failed to set up keyspace"))
    }

    /// Records that the keyspace was deleted. The next client will create it again.
    pub(crate) fn on_deleted(&self) {
        self.state.lock().on_deleted();
    }

    /// Periodically updates the stored member list, whenever `is_needed` returns true.
    pub(crate) async fn keep_members_listed(&self, is_needed: impl Fn() -> bool) {
        loop {
            sleep(self.list.interval).await;
            if is_needed() && self.exists().await {
                self.list_members(Consistency::EVENTUAL).await;
            }
        }
    }

    /// Updates the stored member list once, waiting at most one interval.
    pub(crate) async fn catch_up(&self) {
        let _ = timeout(self.list.interval, self.list_members(Consistency::EVENTUAL)).await;
    }

    async fn attempt(&self, call: Option<&Call>) -> Result<(), NoKeyspace> {
        let exists = self.keyspace.exists(&self.dispatcher).await;
        let step = self.state.lock().on_searched(exists);
        let listing = match step {
            SetupStep::Create(listing) => {
                self.keyspace.create(&self.dispatcher, call).await.map(|()| listing)?
            }
            SetupStep::List(listing) => listing,
            SetupStep::Done(result) => return result,
        };
        // If this fails, the next iteration of `keep_members_listed` retries.
        let _ = timeout(listing.timeout, self.list_members(listing.level)).await;
        Ok(())
    }

    /// Updates the stored member list if necessary. Returns whether it was already up to date, or
    /// `None` if that could not be determined.
    pub(super) async fn list_members(&self, level: Consistency) -> Option<bool> {
        let Self { dispatcher, keyspace, list, .. } = self;
        let stored = execute(dispatcher, keyspace.id(), Body::Read((list.query)()), level).await;
        let Ok(Response::Service(stored)) = stored else { return None };
        let members = |level| {
            execute(dispatcher, KeyspaceId::DEFAULT, Body::Read(list.members.clone()), level)
        };
        if (list.update)(&stored, &members(Consistency::EVENTUAL).await.ok()?).is_none() {
            return Some(true);
        }
        // The local metadata may be the stale side, so confirm with a linearizable read.
        let update = (list.update)(&stored, &members(Consistency::LINEARIZABLE).await.ok()?)?;
        for write in update {
            match execute(dispatcher, keyspace.id(), write, Consistency::LINEARIZABLE).await {
                Ok(_) | Err(model::RequestError::Bad(model::BadRequest::NeedsUpgrade)) => {}
                Err(_) => return None,
            }
        }
        Some(false)
    }
}
