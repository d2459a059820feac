//! Fixed queries that run with the node's own permissions, on behalf of health checks, metrics,
//! joining nodes and the dashboard, which are not tied to a user. The responses never contain keys,
//! values or user names.

use super::call::Call;
use super::dispatcher::Dispatcher;
use super::service::{execute, servers};
use api::etcd::error::Status as Failure;
use api::etcd::kv as etcd_api;
use api::zookeeper::Figure;
use base::{ClusterIdentity, KeyspaceId, NodeId, Revision};
use etcd::Query;
use metadata::keyspace::Keyspace;
use metadata::rebuild::Rebuild;
use model::servers::{Server, ServerList};
use node::event::{
    Body, Caller, Consistency, KeyspaceStatus, Member, MemberChange, RequestError, Response,
    ShardStatus, StateQuery, Status,
};
use node::lane::boot::ProtocolKind;
use proto::etcdserverpb::RangeRequest;
use startup::{AclProof, StartProblem, admission_hint};

/// The health check error of a member that already serves clients but cannot vote yet.
pub(crate) const NOT_VOTING: &str =
    "this member cannot vote yet: it is still joining, catching up or being repaired";

pub(crate) const OUT_OF_SPACE: &str =
    "this member does not have enough disk space to keep up with the cluster";

/// Maximum number of Consul tokens checked for a joining server, which presents its initial
/// management token and its agent token. Each check costs a linearizable read.
const ACL_TOKENS_MAX: usize = 2;

/// Runs probes against the keyspace of one listener.
#[derive(Clone, Debug)]
pub(crate) struct Probe {
    pub(crate) dispatcher: Dispatcher,
    pub(crate) keyspace: KeyspaceId,
}

impl Probe {
    /// Returns the status of this node, regardless of the state of the listener's keyspace.
    pub(crate) async fn node_status(&self) -> Result<Status, String> {
        self.status_of(KeyspaceId::DEFAULT).await
    }

    /// Returns the cluster identity, if known. This does not wait for the lane.
    pub(crate) fn identity(&self) -> Option<ClusterIdentity> {
        self.dispatcher.node_view().starter.machine().record().identity
    }

    /// Returns the status of the local replica of the keyspace.
    pub(crate) async fn status(&self) -> Result<Status, String> {
        self.status_of(self.keyspace).await
    }

    /// Returns this node's view of the keyspace's health.
    pub(crate) async fn keyspace_status(&self) -> Result<KeyspaceStatus, String> {
        let status = self.dispatcher.keyspace_status(self.keyspace).await;
        status.map_err(|why| Failure::from(why).text.into())
    }

    /// Returns the protocol and the members from local state. This must work without a quorum,
    /// because the cluster may need the joining member to form one.
    pub(crate) async fn members(&self) -> Result<(ProtocolKind, Vec<Member>), String> {
        match self.read_locally(StateQuery::Members).await? {
            Response::Members(members) => Ok((self.node_status().await?.protocol, members)),
            _ => Err(Failure::WRONG_RESPONSE.text.into()),
        }
    }

    /// Returns true if a linearizable read confirms that this node is a member and is not leaving.
    pub(crate) async fn is_confirmed(&self) -> bool {
        let me = self.dispatcher.header().member_id;
        let members = super::service::members(&self.dispatcher, Consistency::LINEARIZABLE).await;
        members.is_ok_and(|all| all.iter().any(|it| it.id == me && !it.is_vacating()))
    }

    /// Returns the server list from local state.
    pub(crate) async fn servers(&self) -> Result<ServerList, String> {
        let list = servers(&self.dispatcher, Consistency::EVENTUAL).await;
        list.map_err(|why| Failure::from(why).text.into())
    }

    /// Submits a membership change with the node's own permissions.
    pub(crate) async fn change_members(&self, change: MemberChange) -> Result<(), Failure> {
        self.change_members_as(Caller::Node, change).await
    }

    /// Verifies a joining server's proofs of its Consul tokens. A token that cannot be looked up is
    /// treated as invalid.
    pub(crate) async fn verify_token_proofs(
        &self,
        proofs: &[bytes::Bytes],
        verify: impl Fn(consul::Secret, &[u8]) -> bool,
    ) -> AclProof {
        if proofs.is_empty() {
            return AclProof::Missing;
        }
        for token in super::service::consul::secrets(&self.dispatcher).await {
            if proofs.iter().take(ACL_TOKENS_MAX).any(|it| verify(token, it))
                && super::service::consul::may_add_server(&self.dispatcher, token).await
            {
                return AclProof::Management;
            }
        }
        AclProof::Missing
    }

    /// Returns true if this node encrypts its data at rest.
    pub(crate) fn is_encrypted(&self) -> bool {
        self.dispatcher.encryption().master_key != 0
    }

    /// Submits a membership change on behalf of a peer that is trying to join. On failure, returns
    /// the rejection to send to that peer.
    pub(crate) async fn change_for_peer(&self, change: MemberChange) -> Result<(), StartProblem> {
        let mut outcome = self.change_members(change.clone()).await;
        // A peer that did not leave voluntarily may rejoin only if the cluster allows anonymous
        // callers to add members.
        if outcome == Err(Failure::MEMBER_NOT_FOUND)
            && matches!(change, MemberChange::Readmit { .. })
        {
            outcome = self.change_members_as(Caller::Anonymous, change.clone()).await;
        }
        match (outcome, change) {
            // Another member has already added this peer.
            (Err(why), _) if why == Failure::PEER_URLS_TAKEN => Ok(()),
            (Err(why), MemberChange::Admit(Server { number, peer_url, .. }))
                if why == Failure::MEMBER_ID_TAKEN =>
            {
                let what = format!(
                    "the server at {peer_url} was removed, or server.{number} has a different \
                     address; editing a configuration file cannot change either"
                );
                let hint = format!(
                    "run `reconfig -add` or `member update`; or, {}",
                    admission_hint(&[peer_url])
                );
                Err(StartProblem { what, hint })
            }
            // The response to the peer already names the conflicting member and explains how to
            // remove it.
            (Err(_), MemberChange::Evict(_)) => Ok(()),
            (Err(why), MemberChange::Readmit { peer_urls, .. }) => {
                Err(StartProblem { what: why.text.into(), hint: admission_hint(&peer_urls) })
            }
            (outcome, _) => {
                outcome.map_err(|why| StartProblem { what: why.text.into(), hint: String::new() })
            }
        }
    }

    async fn change_members_as(&self, caller: Caller, change: MemberChange) -> Result<(), Failure> {
        let call = Call::of_node(KeyspaceId::DEFAULT).by(caller);
        let request = call.request(Body::ChangeMembers(change));
        let (response, _) = self.dispatcher.request(request).await?;
        super::status::failure(&response).map_or(Ok(()), Err)
    }

    /// Returns the keyspaces and the drained members from local state.
    pub(crate) async fn placement(&self) -> Result<(Vec<Keyspace>, Vec<NodeId>), String> {
        match (
            self.read_locally(StateQuery::Keyspaces).await?,
            self.read_locally(StateQuery::Drained).await?,
        ) {
            (Response::Keyspaces(all), Response::Drained(drained)) => Ok((all, drained)),
            _ => Err(Failure::WRONG_RESPONSE.text.into()),
        }
    }

    /// Returns the running or most recent rebuild, according to local state.
    pub(crate) async fn rebuild(&self) -> Result<Option<Rebuild>, String> {
        match self.read_locally(StateQuery::Rebuild).await? {
            Response::Rebuild(rebuild) => Ok(rebuild.map(|it| *it)),
            _ => Err(Failure::WRONG_RESPONSE.text.into()),
        }
    }

    /// Returns true if local state shows that the keyspace has exactly one shard.
    pub(crate) async fn has_one_shard(&self) -> bool {
        let Ok(Response::Keyspaces(all)) = self.read_locally(StateQuery::Keyspaces).await else {
            return false;
        };
        all.iter().any(|it| it.id == self.keyspace && it.shards.len() == 1)
    }

    /// Returns the status of this node's replicas, or an empty list if it is unavailable.
    pub(crate) async fn replicas(&self) -> Vec<ShardStatus> {
        match self.execute(Body::Shards { scans_sessions: false }).await {
            Ok(Response::Shards(all)) => all,
            _ => Vec::new(),
        }
    }

    /// Runs `HashKV` on the `default` keyspace.
    pub(crate) async fn hash(&self, revision: Revision) -> Option<etcd::Response> {
        let hash = Call::of_node(KeyspaceId::DEFAULT).read(Query::HashKv(Some(revision)));
        Some(self.dispatcher.etcd(hash.with(Consistency::EVENTUAL)).await.ok()?.0)
    }

    /// Returns this node's metrics and the given ZooKeeper metrics in the Prometheus text format,
    /// or `None` if the node is stopping.
    pub(crate) async fn metrics(&self, zookeeper: &[Figure]) -> Option<String> {
        let status = self.node_status().await.ok()?;
        let load = match self.execute(Body::Load).await {
            Ok(Response::Load(all)) => all,
            _ => Vec::new(),
        };
        let waits = self.dispatcher.inbox.waits();
        Some(self.dispatcher.metrics().text(&status, &load, waits, zookeeper).await)
    }

    async fn execute(&self, body: Body) -> Result<Response, RequestError> {
        execute(&self.dispatcher, KeyspaceId::DEFAULT, body, Consistency::LINEARIZABLE).await
    }

    async fn read_locally(&self, query: StateQuery) -> Result<Response, String> {
        let read = Body::Read(query);
        let response =
            execute(&self.dispatcher, KeyspaceId::DEFAULT, read, Consistency::EVENTUAL).await;
        response.map_err(|why| Failure::from(why).text.into())
    }

    async fn status_of(&self, keyspace: KeyspaceId) -> Result<Status, String> {
        let status = self.dispatcher.status(&Call::of_node(keyspace)).await;
        status.map(|(status, _)| *status).map_err(|why| why.text.into_owned())
    }

    /// Performs a linearizable range read that touches every shard of the keyspace.
    pub(crate) async fn read(&self) -> Result<(), String> {
        let key = "health".into();
        let range_end = "healti".into();
        let range = RangeRequest { key, range_end, count_only: true, ..Default::default() };
        let range = etcd_api::range(range).map_err(|why| why.text)?;
        let read = self.dispatcher.kv(&Call::of_node(self.keyspace), range).await;
        let (response, _) = read.map_err(|why| why.text.into_owned())?;
        response.result.map(drop).map_err(|why| Failure::from(why).text.into())
    }
}
