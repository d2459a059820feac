//! Calls of Trimaran's extensions to the etcd API: keyspaces, shard placement, upgrades and recent events.

use crate::client::Client;
use crate::error::Error;
use proto::client::EventsClient;
use proto::client::KeyspacesClient;
use proto::client::UpgradesClient;
use proto::trimaranpb::{
    CreateKeyspaceRequest, DrainRequest, Event, FinishUpgradeRequest, KeyspacesResponse,
    ListKeyspacesRequest, OfflineRequest, PlaceRequest, RecentEventsRequest, RemoveKeyspaceRequest,
    ReplicateRequest, SetQuotaRequest, UpgradeStatusRequest, UpgradeStatusResponse,
};

impl Client {
    /// Creates a keyspace. The response lists all keyspaces.
    pub async fn create_keyspace(
        &self,
        request: CreateKeyspaceRequest,
    ) -> Result<KeyspacesResponse, Error> {
        self.write(rpc!(KeyspacesClient::create(request.clone()))).await
    }

    /// Deletes a keyspace, with everything in it.
    pub async fn remove_keyspace(&self, name: &str) -> Result<KeyspacesResponse, Error> {
        self.write(rpc!(KeyspacesClient::remove(RemoveKeyspaceRequest { name: name.to_owned() })))
            .await
    }

    /// Marks a member as draining, so that its shards move away, or clears the mark.
    pub async fn drain(&self, member: u64, on: bool) -> Result<KeyspacesResponse, Error> {
        self.write(rpc!(KeyspacesClient::drain(DrainRequest { member, on }))).await
    }

    /// Begins or ends the maintenance of a member. Meanwhile it keeps its vote and its shards, however long it is down.
    pub async fn set_offline(&self, member: u64, on: bool) -> Result<KeyspacesResponse, Error> {
        self.write(rpc!(KeyspacesClient::offline(OfflineRequest { member, on }))).await
    }

    /// Sets the number of replicas of each shard of a keyspace.
    pub async fn replicate(&self, name: &str, replicas: u32) -> Result<KeyspacesResponse, Error> {
        self.write(rpc!(KeyspacesClient::replicate(ReplicateRequest {
            name: name.to_owned(),
            replicas
        })))
        .await
    }

    /// Sets the bytes that the shards of a keyspace may hold together. 0 selects the members' `--quota-backend-bytes`.
    pub async fn set_quota(&self, name: &str, bytes: u64) -> Result<KeyspacesResponse, Error> {
        let request = SetQuotaRequest { name: name.to_owned(), bytes };
        self.write(rpc!(KeyspacesClient::set_quota(request.clone()))).await
    }

    /// Assigns the shard of `group` to `members`.
    pub async fn place(&self, group: u64, members: &[u64]) -> Result<KeyspacesResponse, Error> {
        self.write(rpc!(KeyspacesClient::place(PlaceRequest { group, members: members.to_vec() })))
            .await
    }

    /// Returns the cluster version, and the versions that each member supports.
    pub async fn upgrade_status(&self) -> Result<UpgradeStatusResponse, Error> {
        self.read(rpc!(UpgradesClient::status(UpgradeStatusRequest {}))).await
    }

    /// Raises the cluster version, if every member supports the new one. This cannot be undone.
    pub async fn finish_upgrade(&self, cluster_version: u32) -> Result<(), Error> {
        let request = FinishUpgradeRequest { cluster_version };
        self.write(rpc!(UpgradesClient::finish(request))).await.map(drop)
    }

    /// Returns the recent events of the responding member.
    pub async fn events(&self) -> Result<Vec<Event>, Error> {
        let response = self.read(rpc!(EventsClient::recent(RecentEventsRequest {}))).await?;
        Ok(response.events)
    }

    /// Lists the keyspaces other than `default`, and what the responding member holds of them.
    pub async fn keyspaces(&self) -> Result<KeyspacesResponse, Error> {
        self.list_keyspaces(false).await
    }

    /// Like [`Client::keyspaces`], from the member's own copy of the metadata. It may be stale, but needs no leader.
    pub async fn local_keyspaces(&self) -> Result<KeyspacesResponse, Error> {
        self.list_keyspaces(true).await
    }

    async fn list_keyspaces(&self, serializable: bool) -> Result<KeyspacesResponse, Error> {
        self.read(rpc!(KeyspacesClient::list(ListKeyspacesRequest { serializable }))).await
    }
}
