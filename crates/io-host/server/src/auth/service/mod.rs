//! Manages the keyspaces that ZooKeeper and Consul clients use.
//!
//! `setup` creates a keyspace when its first client arrives. `zookeeper`, `consul` and `acls`
//! contain the other operations that the node performs for those clients with its own permissions.
//! `read_for_dns` is the only one that accepts an operation from a front end. That operation is a
//! read, which the state machine checks against the caller's token.

pub(crate) mod acls;
pub(crate) mod consul;
mod departure;
pub(crate) mod setup;
pub(crate) mod zookeeper;

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use api::setup::NoKeyspace;
use base::KeyspaceId;
use config::{CONSUL_KEYSPACE, ZOOKEEPER_KEYSPACE};
use metadata::keyspace::{KeyspaceChange, KeyspaceError, NewKeyspace, Partition, ServiceKind};
use model::servers::ServerList;
use node::event::{
    BadRequest, Body, Caller, Consistency, Member, RequestError, Response, StateQuery,
};

/// Describes the keyspace that backs the ZooKeeper or Consul API.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServiceKeyspace {
    name: &'static str,
    service: ServiceKind,
    /// Builds the query that is used to check whether the keyspace is ready.
    probe: fn() -> StateQuery,
}

pub(crate) const ZOOKEEPER: ServiceKeyspace = ServiceKeyspace {
    name: ZOOKEEPER_KEYSPACE,
    service: ServiceKind::ZooKeeper,
    probe: || ::zookeeper::Query::Statistics.into(),
};
pub(crate) const CONSUL: ServiceKeyspace = ServiceKeyspace {
    name: CONSUL_KEYSPACE,
    service: ServiceKind::Consul,
    probe: || {
        ::consul::Query::from(::consul::Read::Permission(::consul::Resource::Node, String::new()))
            .into()
    },
};

/// Sends a request with the node's own permissions.
pub(super) async fn execute(
    dispatcher: &Dispatcher,
    keyspace: KeyspaceId,
    body: Body,
    level: Consistency,
) -> Result<Response, RequestError> {
    let request = Call::of_node(keyspace).request(body).with(level);
    Ok(dispatcher.try_request(request, 0).await?.0)
}

pub(crate) async fn members(
    dispatcher: &Dispatcher,
    level: Consistency,
) -> Result<Vec<Member>, RequestError> {
    match execute(dispatcher, KeyspaceId::DEFAULT, Body::Read(StateQuery::Members), level).await? {
        Response::Members(members) => Ok(members),
        _ => Err(BadRequest::NoSuchKeyspace.into()),
    }
}

pub(super) async fn servers(
    dispatcher: &Dispatcher,
    level: Consistency,
) -> Result<ServerList, RequestError> {
    match execute(dispatcher, KeyspaceId::DEFAULT, Body::Read(StateQuery::Servers), level).await? {
        Response::Servers(list) => Ok(list),
        _ => Err(BadRequest::NoSuchKeyspace.into()),
    }
}

impl ServiceKeyspace {
    pub(crate) fn id(self) -> KeyspaceId {
        KeyspaceId::named(self.name)
    }

    /// Returns true if the keyspace exists according to the local metadata. Fails if this node is
    /// not following the metadata group, because it cannot tell in that case.
    pub(crate) async fn exists(self, dispatcher: &Dispatcher) -> Result<bool, NoKeyspace> {
        let all = Body::Read(StateQuery::Keyspaces);
        let Ok(Response::Keyspaces(all)) =
            execute(dispatcher, KeyspaceId::DEFAULT, all, Consistency::EVENTUAL).await
        else {
            return Err(NoKeyspace::Unavailable(self.name));
        };
        match all.into_iter().find(|it| it.id == self.id()) {
            Some(it) if it.service != self.service => Err(NoKeyspace::OtherModel(self.name)),
            Some(_) => Ok(true),
            None => match dispatcher.keyspace_status(self.id()).await {
                Err(RequestError::Unavailable(_) | RequestError::Unknown(_)) => {
                    Err(NoKeyspace::Unavailable(self.name))
                }
                _ => Ok(false),
            },
        }
    }

    /// Checks that the keyspace can serve a linearizable read. Succeeds without creating the
    /// keyspace if it does not exist.
    pub(crate) async fn check_ready(self, dispatcher: &Dispatcher) -> Result<(), String> {
        if !self.exists(dispatcher).await.map_err(|why| why.to_string())? {
            return Ok(());
        }
        let read = Call::of_node(self.id()).read((self.probe)());
        dispatcher.request(read).await.map(drop).map_err(|why| why.text.into_owned())
    }

    /// Creates the keyspace with the caller's permissions, or anonymously if `call` is `None`.
    /// Succeeds if the keyspace already exists.
    async fn create(self, dispatcher: &Dispatcher, call: Option<&Call>) -> Result<(), NoKeyspace> {
        let new = NewKeyspace {
            name: self.name.into(),
            service: self.service,
            shards: 1,
            replicas: None,
            partition: Partition::default(),
            protocol: None,
        };
        let anonymous = Call::of_node(KeyspaceId::DEFAULT).by(Caller::Anonymous);
        let call = call.map_or(anonymous, |it| it.about(KeyspaceId::DEFAULT)).permitted_by_acl();
        let request = call.request(Body::ChangeKeyspaces(KeyspaceChange::Create(new)));
        let created = tokio::select! {
            created = dispatcher.try_request(request, 0) => created,
            // Fail early, so that clients waiting for the keyspace can try another node.
            () = dispatcher.leaders.leader_lost(KeyspaceId::METADATA, None) => return Err(NoKeyspace::Unavailable(self.name)),
        };
        match created.map(|(response, _)| response) {
            Ok(Response::Keyspaces(_) | Response::KeyspaceUnchanged(KeyspaceError::Exists)) => {
                Ok(())
            }
            Err(RequestError::Forbidden(_)) => Err(NoKeyspace::NotPermitted(self.name)),
            _ => Err(NoKeyspace::Unavailable(self.name)),
        }
    }
}
