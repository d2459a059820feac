//! Finds and creates the keyspaces that ZooKeeper's and Consul's clients use; `setup` does that for their first client. `zookeeper`,
//! `consul` and `acls` have what else the node does for those clients with its own rights. Only `read_for_dns` takes an operation from a
//! front end and runs it with those rights: a read, which the state checks against the caller's token.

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

/// The keyspace of one API.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServiceKeyspace {
    name: &'static str,
    service: ServiceKind,
    /// A read that shows whether the keyspace is ready.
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

/// A request of the node itself.
pub(super) async fn ask(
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
    match ask(dispatcher, KeyspaceId::DEFAULT, Body::Read(StateQuery::Members), level).await? {
        Response::Members(members) => Ok(members),
        _ => Err(BadRequest::NoSuchKeyspace.into()),
    }
}

pub(super) async fn servers(
    dispatcher: &Dispatcher,
    level: Consistency,
) -> Result<ServerList, RequestError> {
    match ask(dispatcher, KeyspaceId::DEFAULT, Body::Read(StateQuery::Servers), level).await? {
        Response::Servers(list) => Ok(list),
        _ => Err(BadRequest::NoSuchKeyspace.into()),
    }
}

impl ServiceKeyspace {
    pub(crate) fn id(self) -> KeyspaceId {
        KeyspaceId::named(self.name)
    }

    /// Whether it exists, as far as this node knows. A node that does not follow the metadata cannot tell that, and fails.
    pub(crate) async fn exists(self, dispatcher: &Dispatcher) -> Result<bool, NoKeyspace> {
        let all = Body::Read(StateQuery::Keyspaces);
        let Ok(Response::Keyspaces(all)) =
            ask(dispatcher, KeyspaceId::DEFAULT, all, Consistency::EVENTUAL).await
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

    /// Checks that it serves a linearizable read, if it exists. A probe does not create it.
    pub(crate) async fn check_ready(self, dispatcher: &Dispatcher) -> Result<(), String> {
        if !self.exists(dispatcher).await.map_err(|why| why.to_string())? {
            return Ok(());
        }
        let read = Call::of_node(self.id()).read((self.probe)());
        dispatcher.request(read).await.map(drop).map_err(|why| why.text.into_owned())
    }

    /// Asks the metadata to create it, with the rights of the caller, who is anonymous if there is no `call`. It is no error
    /// if it exists already.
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
            // The clients that wait for the keyspace should try another node.
            () = dispatcher.leaders.leader_lost(KeyspaceId::METADATA, None) => return Err(NoKeyspace::Unavailable(self.name)),
        };
        match created.map(|(response, _)| response) {
            Ok(Response::Keyspaces(_) | Response::KeyspaceUnchanged(KeyspaceError::Exists)) => {
                Ok(())
            }
            Err(RequestError::Forbidden(_)) => Err(NoKeyspace::NoRight(self.name)),
            _ => Err(NoKeyspace::Unavailable(self.name)),
        }
    }
}
