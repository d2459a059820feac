//! Support for sharded services: merging responses, and references from one shard to a session in
//! another. Currently, only etcd needs this. See [`etcd::sharding`] for details.

use crate::request::{Command, Query, ServiceResponse};
use crate::state::State;
use alloc::vec::Vec;
use base::GroupId;
use etcd::sharding as etcd_shards;
use model::Shards;

/// The partially merged responses to a scatter-gather query.
#[derive(Debug)]
pub struct Merge(etcd_shards::Merge);

/// A node's cache of the references held by shards, and its progress in verifying them.
#[derive(Debug, Default)]
pub struct References(etcd_shards::References);

/// The references that must be created in a shard before it can apply a write.
#[derive(Debug)]
pub struct MissingReferences(etcd_shards::MissingReferences);

/// The next step in resolving a missing reference.
pub type ReferenceStep = etcd_shards::ReferenceStep<Command, ServiceResponse>;

impl Merge {
    /// Starts a merge. Returns `None` if the service has no cross-shard queries.
    #[must_use]
    pub fn new(query: Query) -> Option<Self> {
        match query {
            Query::Etcd(query) => Some(Self(etcd_shards::Merge::new(query))),
            Query::Counter(_) | Query::ZooKeeper(_) | Query::Consul(_) => None,
        }
    }

    /// Returns the query to send to one of the shards. Set `first` for the first shard of
    /// [`model::Route::Many`].
    #[must_use]
    pub fn part(&self, first: bool) -> Query {
        self.0.part(first).into()
    }

    /// Adds one shard's response. If the response ends the merge early, as an error does, it is
    /// returned.
    pub fn add(&mut self, response: ServiceResponse) -> Option<ServiceResponse> {
        match response {
            ServiceResponse::Etcd(response) => self.0.add(response).map(Into::into),
            other @ (ServiceResponse::Counter(_)
            | ServiceResponse::ZooKeeper(_)
            | ServiceResponse::Consul(_)) => Some(other),
        }
    }

    /// Returns the total size of the keys and values merged so far, in bytes.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.0.bytes()
    }

    /// Returns the merged response. Call this after the responses of all shards have been added.
    #[must_use]
    pub fn finish(self) -> ServiceResponse {
        self.0.finish().into()
    }
}

impl References {
    /// Returns the references that `command` needs and that may be missing from the shard with the
    /// given number and group.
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

    /// Returns the queries that a shard's leader sends to check whether its references are still
    /// valid, each with its target shard number. Each call resumes where the previous one stopped.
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
    /// Returns the next shard to query and the query to send, or `None` once all references exist.
    #[must_use]
    pub fn next(&self) -> Option<(usize, Query)> {
        self.0.next().map(|(shard, query)| (shard, query.into()))
    }

    /// Handles the response to [`MissingReferences::next`], or to the [`ReferenceStep::Write`] that
    /// followed it.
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

/// Returns the commands that delete the references reported as invalid by a [`References::verify`]
/// query.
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
