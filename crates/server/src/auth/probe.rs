//! The questions that health checks, metrics and joining nodes ask as the node, because their callers have no user. No response
//! contains a key, a value or the name of a user.

use super::call::Call;
use super::dispatcher::Dispatcher;
use api::etcd::error::Status as Failure;
use api::etcd::kv as etcd_api;
use base::KeyspaceId;
use node::event::{Body, Consistency, KeyspaceLoad, Member, Response, StateQuery, Status};
use node::lane::boot::ProtocolKind;
use proto::etcdserverpb::RangeRequest;

/// The probes of one listener.
#[derive(Clone, Debug)]
pub(crate) struct Probe {
    pub(crate) dispatcher: Dispatcher,
    pub(crate) keyspace: KeyspaceId,
}

impl Probe {
    /// The status of this node, whatever the state of the listener's keyspace.
    pub(crate) async fn node_status(&self) -> Result<Status, String> {
        self.status_of(KeyspaceId::DEFAULT).await
    }

    /// The status of this node's replica of the keyspace.
    pub(crate) async fn status(&self) -> Result<Status, String> {
        self.status_of(self.keyspace).await
    }

    /// What this node has served of each keyspace; nothing if it cannot tell.
    pub(crate) async fn load(&self) -> Vec<KeyspaceLoad> {
        let request = Call::of_node(KeyspaceId::DEFAULT).request(Body::Load);
        match self.dispatcher.request(request).await {
            Ok((Response::Load(all), _)) => all,
            _ => Vec::new(),
        }
    }

    /// The protocol and the members, as this node knows them. The cluster may need the new member for its quorum.
    pub(crate) async fn members(&self) -> Result<(ProtocolKind, Vec<Member>), String> {
        let request = Call::of_node(KeyspaceId::DEFAULT)
            .read(StateQuery::Members)
            .with(Consistency::EVENTUAL);
        match self.dispatcher.request(request).await.map_err(|why| why.message().to_owned())? {
            (Response::Members(members), _) => Ok((self.node_status().await?.protocol, members)),
            _ => Err(Failure::WRONG_RESPONSE.text.into()),
        }
    }

    async fn status_of(&self, keyspace: KeyspaceId) -> Result<Status, String> {
        let status = self.dispatcher.status(&Call::of_node(keyspace)).await;
        status.map(|(status, _)| *status).map_err(|why| why.message().into())
    }

    /// Performs a linearizable read of a range that every shard of the keyspace may hold.
    pub(crate) async fn read(&self) -> Result<(), String> {
        let (key, range_end) = ("health".into(), "healti".into());
        let range = RangeRequest { key, range_end, count_only: true, ..Default::default() };
        let range = etcd_api::range(range).map_err(|why| why.text)?;
        let read = self.dispatcher.kv(&Call::of_node(self.keyspace), range).await;
        let (response, _) = read.map_err(|why| why.message().to_owned())?;
        response.result.map(drop).map_err(|why| Failure::from(why).text.into())
    }
}
