//! Calls for cluster membership and member status.

use crate::client::Client;
use crate::error::Error;
use proto::client::ClusterClient;
use proto::client::MaintenanceClient;
use proto::etcdserverpb::{
    MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
    MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse,
    MemberUpdateRequest, MemberUpdateResponse, StatusRequest, StatusResponse,
};
use proto::metadata::PROTOCOL;
use tonic::Response;

impl Client {
    /// Lists the members with a linearizable read.
    pub async fn members(&self) -> Result<MemberListResponse, Error> {
        self.list_members(true).await
    }

    /// Lists the members from the responding member's local state. Works without a leader.
    pub async fn known_members(&self) -> Result<MemberListResponse, Error> {
        self.list_members(false).await
    }

    async fn list_members(&self, linearizable: bool) -> Result<MemberListResponse, Error> {
        self.read(rpc!(ClusterClient::member_list(MemberListRequest { linearizable }))).await
    }

    /// Adds a member. Its node must be started afterwards.
    pub async fn add_member(&self, request: MemberAddRequest) -> Result<MemberAddResponse, Error> {
        self.write(rpc!(ClusterClient::member_add(request.clone()))).await
    }

    /// Removes a member permanently.
    pub async fn remove_member(&self, id: u64) -> Result<MemberRemoveResponse, Error> {
        self.write(rpc!(ClusterClient::member_remove(MemberRemoveRequest { id }))).await
    }

    /// Updates a member's peer URLs.
    pub async fn update_member(
        &self,
        request: MemberUpdateRequest,
    ) -> Result<MemberUpdateResponse, Error> {
        self.write(rpc!(ClusterClient::member_update(request.clone()))).await
    }

    /// Promotes a learner to a voter.
    pub async fn promote_member(&self, id: u64) -> Result<MemberPromoteResponse, Error> {
        self.write(rpc!(ClusterClient::member_promote(MemberPromoteRequest { id }))).await
    }

    /// Returns the status of the responding member. Works without a leader. To query a specific member, create a
    /// client with only that endpoint.
    pub async fn status(&self) -> Result<StatusResponse, Error> {
        Ok(self.status_and_protocol().await?.0)
    }

    /// Like [`Client::status`], plus the consensus protocol, which etcd servers do not report.
    pub async fn status_and_protocol(&self) -> Result<(StatusResponse, Option<String>), Error> {
        self.read(|channel| async move {
            let response = MaintenanceClient::new(channel).status(StatusRequest {}).await?;
            let protocol = response.metadata().get(PROTOCOL).and_then(|it| it.to_str().ok());
            let protocol = protocol.map(String::from);
            Ok(Response::new((response.into_inner(), protocol)))
        })
        .await
    }
}
