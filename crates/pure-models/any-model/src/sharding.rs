//! What only a service with several shards needs: merged responses, and references from one shard to a session in
//! another. So far that is etcd alone; [`etcd::sharding`] explains both.

use crate::request::{Command, Query, ServiceResponse};
use crate::state::State;
use alloc::vec::Vec;
use base::GroupId;
use etcd::sharding as etcd_shards;
use model::Shards;

/// The responses to a scatter-gather query, merged so far.
#[derive(Debug)]
pub struct Merge(etcd_shards::Merge);

/// A node's cache of the references that shards hold, and its progress in verifying them.
#[derive(Debug, Default)]
pub struct References(etcd_shards::References);

/// The references that a shard lacks before it can do a write.
#[derive(Debug)]
pub struct MissingReferences(etcd_shards::MissingReferences);

/// The next step in resolving a missing reference.
pub type ReferenceStep = etcd_shards::ReferenceStep<Command, ServiceResponse>;

impl Merge {
    /// Starts a merge; `None` if the service has no queries that span shards.
    #[must_use]
    pub fn new(query: Query) -> Option<Self> {
        match query {
            Query::Etcd(query) => Some(Self(etcd_shards::Merge::new(query))),
            Query::Counter(_) | Query::ZooKeeper(_) | Query::Consul(_) => None,
        }
    }

    /// The query for one of the shards. `first` marks the first shard of [`model::Route::Many`].
    #[must_use]
    pub fn part(&self, first: bool) -> Query {
        self.0.part(first).into()
    }

    /// Adds one shard's response. Returns it if it ends the merge, as an error does.
    pub fn add(&mut self, response: ServiceResponse) -> Option<ServiceResponse> {
        match response {
            ServiceResponse::Etcd(response) => self.0.add(response).map(Into::into),
            other @ (ServiceResponse::Counter(_)
            | ServiceResponse::ZooKeeper(_)
            | ServiceResponse::Consul(_)) => Some(other),
        }
    }

    /// The bytes of the keys and values that it holds.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.0.bytes()
    }

    /// The merged response, once every shard's has been added.
    #[must_use]
    pub fn finish(self) -> ServiceResponse {
        self.0.finish().into()
    }
}

impl References {
    /// The references that a shard, given by its number and its group, may lack for this command.
    #[must_use]
    pub fn missing(
        &self,
        shards: &Shards,
        shard: usize,
        group: GroupId,
        command: &Command,
    ) -> Option<MissingReferences> {
        match command {
            Command::Etcd(command) => {
                self.0.missing(shards, shard, group, command).map(MissingReferences)
            }
            Command::Counter(_) | Command::ZooKeeper(_) | Command::Consul(_) => None,
        }
    }

    /// The queries, by shard number, with which a shard's leader checks whether its references are still valid. Each
    /// call resumes where the last one stopped.
    pub fn verify(
        &mut self,
        shards: &Shards,
        group: GroupId,
        state: &State,
    ) -> Vec<(usize, Query)> {
        let queries = match state {
            State::Etcd(machine) => self.0.verify(shards, group, machine),
            State::Counter(_) | State::ZooKeeper(_) | State::Consul(_) => Vec::new(),
        };
        queries.into_iter().map(|(shard, query)| (shard, query.into())).collect()
    }

    /// Resets the verification progress of a shard that this node no longer leads.
    pub fn stop_verifying(&mut self, group: GroupId) {
        self.0.stop_verifying(group);
    }
}

impl MissingReferences {
    /// The next shard to query and the query; `None` when all references exist.
    #[must_use]
    pub fn next(&self) -> Option<(usize, Query)> {
        self.0.next().map(|(shard, query)| (shard, query.into()))
    }

    /// Handles the response to [`MissingReferences::next`], or to the [`ReferenceStep::Write`] that followed it.
    pub fn on_response(
        &mut self,
        known: &mut References,
        response: ServiceResponse,
    ) -> ReferenceStep {
        match response {
            ServiceResponse::Etcd(response) => self.0.on_response(&mut known.0, response),
            other @ (ServiceResponse::Counter(_)
            | ServiceResponse::ZooKeeper(_)
            | ServiceResponse::Consul(_)) => ReferenceStep::Rejected(other),
        }
    }
}

/// The commands that delete the references which a [`References::verify`] query reported as invalid.
#[must_use]
pub fn after_verifying(response: &ServiceResponse) -> Vec<Command> {
    match response {
        ServiceResponse::Etcd(response) => {
            etcd_shards::after_verifying(response).into_iter().map(Into::into).collect()
        }
        ServiceResponse::Counter(_)
        | ServiceResponse::ZooKeeper(_)
        | ServiceResponse::Consul(_) => Vec::new(),
    }
}
