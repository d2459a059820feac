//! Creates the keyspace of an API for its first client, and keeps the members listed in it. [`Setup`] decides when.

use super::{ServiceKeyspace, ask};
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

/// How a data model stores the list of the members.
#[derive(Debug)]
pub(super) struct MemberList {
    pub(super) query: fn() -> StateQuery,
    /// The query for the members in the metadata.
    pub(super) members: StateQuery,
    /// The writes that are due after these responses to the two queries, if any. Only the last one must succeed.
    pub(super) update: fn(&ServiceResponse, &Response) -> Option<Vec<Body>>,
    /// How often a node compares the two.
    pub(super) interval: Duration,
}

/// The keyspace of one API, as one node sets it up.
#[derive(Debug)]
pub(crate) struct KeyspaceSetup {
    dispatcher: Dispatcher,
    keyspace: ServiceKeyspace,
    list: MemberList,
    state: Mutex<Setup>,
    /// Held during an attempt.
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

    /// Whether the keyspace exists, as far as this node knows; false if it cannot tell.
    pub(crate) async fn exists(&self) -> bool {
        self.keyspace.exists(&self.dispatcher).await == Ok(true)
    }

    /// Creates the keyspace unless it exists, with the rights of the caller, who is anonymous if there is no `call`.
    pub(crate) async fn prepare(&self, call: Option<&Call>) -> Result<(), NoKeyspace> {
        if let Some(result) = self.state.lock().known(clock::now()) {
            return result;
        }
        let _attempting = self.attempting.lock().await;
        if let Some(result) = self.state.lock().known(clock::now()) {
            return result;
        }
        // It is large, and most requests do not need it.
        let result = Box::pin(self.attempt(call)).await;
        self.state.lock().on_ended(clock::now(), result);
        result.inspect_err(|why| warn!(%why, "cannot serve the clients of a keyspace"))
    }

    /// Notes that the keyspace was deleted. The next client creates it again.
    pub(crate) fn on_deleted(&self) {
        self.state.lock().on_deleted();
    }

    /// Keeps the stored list of the members current, at the times when it `is_needed`.
    pub(crate) async fn keep_members_listed(&self, is_needed: impl Fn() -> bool) {
        loop {
            sleep(self.list.interval).await;
            if is_needed() && self.exists().await {
                self.list_members(Consistency::EVENTUAL).await;
            }
        }
    }

    /// Updates the stored list of the members once, and waits at most one interval for that.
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
        // After a failure, the next round of `keep_members_listed` tries again.
        let _ = timeout(listing.timeout, self.list_members(listing.level)).await;
        Ok(())
    }

    /// Returns whether the stored list was current; `None` if that is unknown. If it was not, it may be now.
    pub(super) async fn list_members(&self, level: Consistency) -> Option<bool> {
        let Self { dispatcher, keyspace, list, .. } = self;
        let stored = ask(dispatcher, keyspace.id(), Body::Read((list.query)()), level).await;
        let Ok(Response::Service(stored)) = stored else { return None };
        let members =
            |level| ask(dispatcher, KeyspaceId::DEFAULT, Body::Read(list.members.clone()), level);
        if (list.update)(&stored, &members(Consistency::EVENTUAL).await.ok()?).is_none() {
            return Some(true);
        }
        // This node's list may be the one that is old.
        let update = (list.update)(&stored, &members(Consistency::LINEARIZABLE).await.ok()?)?;
        for write in update {
            match ask(dispatcher, keyspace.id(), write, Consistency::LINEARIZABLE).await {
                Ok(_) | Err(model::RequestError::Bad(model::BadRequest::NeedsUpgrade)) => {}
                Err(_) => return None,
            }
        }
        Some(false)
    }
}
