//! Finds and creates the keyspaces that ZooKeeper's and Consul's clients use. `zookeeper` and `consul` have what else the node
//! does for those clients with its own rights.

pub(crate) mod consul;
pub(crate) mod zookeeper;

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::config::{CONSUL_KEYSPACE, ZOOKEEPER_KEYSPACE};
use base::KeyspaceId;
use metadata::keyspace::{
    Keyspace, KeyspaceChange, KeyspaceError, NewKeyspace, Partition, ServiceKind,
};
use node::event::{Body, Caller, Consistency, Member, RequestError, Response, StateQuery};

/// The keyspace of one API. The first client creates it, so a cluster without such clients has none.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServiceKeyspace {
    name: &'static str,
    service: ServiceKind,
}

pub(crate) const ZOOKEEPER: ServiceKeyspace =
    ServiceKeyspace { name: ZOOKEEPER_KEYSPACE, service: ServiceKind::ZooKeeper };
pub(crate) const CONSUL: ServiceKeyspace =
    ServiceKeyspace { name: CONSUL_KEYSPACE, service: ServiceKind::Consul };

/// Why the clients of an API have no keyspace.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum NoKeyspace {
    #[error("the keyspace `{0}` exists and has another data model; remove it")]
    OtherModel(&'static str),
    #[error("the keyspace `{0}` does not exist; as root, run `trimaran keyspace create {0}`")]
    NoRight(&'static str),
    #[error("the keyspace `{0}` cannot be found or created now")]
    Unavailable(&'static str),
}

/// The data model that a new keyspace of this name gets.
pub(crate) fn service_named(name: &str) -> ServiceKind {
    [ZOOKEEPER, CONSUL].iter().find(|it| it.name == name).map_or(ServiceKind::Etcd, |it| it.service)
}

/// A request of the node itself. A read is local.
async fn ask(dispatcher: &Dispatcher, keyspace: KeyspaceId, body: Body) -> Option<Response> {
    let level = if matches!(body, Body::Read(_)) {
        Consistency::EVENTUAL
    } else {
        Consistency::LINEARIZABLE
    };
    let response =
        dispatcher.try_request(Call::of_node(keyspace).request(body).with(level), 0).await;
    response.ok().map(|(response, _)| response)
}

async fn members(dispatcher: &Dispatcher) -> Option<Vec<Member>> {
    match ask(dispatcher, KeyspaceId::DEFAULT, Body::Read(StateQuery::Members)).await? {
        Response::Members(members) => Some(members),
        _ => None,
    }
}

impl ServiceKeyspace {
    pub(crate) fn id(self) -> KeyspaceId {
        KeyspaceId::named(self.name)
    }

    /// The keyspace, as this node knows it; `None` until it is created. A node that does not follow the metadata cannot
    /// tell that, and fails.
    pub(crate) async fn find(
        self,
        dispatcher: &Dispatcher,
    ) -> Result<Option<Keyspace>, NoKeyspace> {
        let all = ask(dispatcher, KeyspaceId::DEFAULT, Body::Read(StateQuery::Keyspaces)).await;
        let Some(Response::Keyspaces(all)) = all else {
            return Err(NoKeyspace::Unavailable(self.name));
        };
        match all.into_iter().find(|it| it.id == self.id()) {
            Some(it) if it.service != self.service => Err(NoKeyspace::OtherModel(self.name)),
            Some(found) => Ok(Some(found)),
            None => match dispatcher.keyspace_status(self.id()).await {
                Err(RequestError::Unavailable(_) | RequestError::Unknown(_)) => {
                    Err(NoKeyspace::Unavailable(self.name))
                }
                _ => Ok(None),
            },
        }
    }

    /// Checks that it serves this read linearizably, if it exists. A probe does not create it.
    pub(crate) async fn check_ready(
        self,
        dispatcher: &Dispatcher,
        query: StateQuery,
    ) -> Result<(), String> {
        if self.find(dispatcher).await.map_err(|why| why.to_string())?.is_none() {
            return Ok(());
        }
        let read = Call::of_node(self.id()).read(query);
        dispatcher.request(read).await.map(drop).map_err(|why| why.message().to_owned())
    }

    /// Creates it unless it exists, with the rights of the caller, who is anonymous if there is no `call`.
    pub(crate) async fn ensure(
        self,
        dispatcher: &Dispatcher,
        call: Option<&Call>,
    ) -> Result<(), NoKeyspace> {
        match self.find(dispatcher).await {
            Ok(Some(_)) => return Ok(()),
            // The log of the metadata decides, once it has a leader.
            Ok(None) | Err(NoKeyspace::Unavailable(_)) => {}
            Err(why) => return Err(why),
        }
        let new = NewKeyspace {
            name: self.name.into(),
            service: self.service,
            shards: 1,
            replicas: None,
            partition: Partition::default(),
            protocol: None,
        };
        let anonymous = Call::of_node(KeyspaceId::DEFAULT).by(Caller::Anonymous);
        let call = call.map_or(anonymous, |it| it.about(KeyspaceId::DEFAULT));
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
