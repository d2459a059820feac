//! Calls of the Lease service.

use crate::client::Client;
use crate::error::Error;
use proto::client::LeaseClient;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use tonic::{Response, Status};

impl Client {
    /// Grants a lease. The server picks the id if none is given. Unlike [`Client::lease`], it is not renewed.
    pub async fn lease_grant(
        &self,
        request: LeaseGrantRequest,
    ) -> Result<LeaseGrantResponse, Error> {
        self.write(rpc!(LeaseClient::lease_grant(request))).await
    }

    /// Grants a lease, and retries even if that may leave an unused one to expire.
    pub(crate) async fn lease_grant_retried(&self, ttl: i64) -> Result<LeaseGrantResponse, Error> {
        self.read(rpc!(LeaseClient::lease_grant(LeaseGrantRequest { ttl, id: 0 }))).await
    }

    /// Revokes a lease. If the outcome is unknown, it retries until the lease is gone.
    pub(crate) async fn lease_revoke_retried(&self, id: i64) -> Result<(), Error> {
        let unknown = match self.lease_revoke(id).await {
            Err(unknown @ Error::UnknownOutcome { .. }) => unknown,
            outcome => return outcome.map(drop).map_err(Error::of_lease),
        };
        let again = self.read(rpc!(LeaseClient::lease_revoke(LeaseRevokeRequest { id }))).await;
        match again.map_err(Error::of_lease) {
            Ok(_) | Err(Error::LeaseLost) => Ok(()),
            Err(_) => Err(unknown),
        }
    }

    /// Revokes a lease and deletes its keys.
    pub async fn lease_revoke(&self, id: i64) -> Result<LeaseRevokeResponse, Error> {
        self.write(rpc!(LeaseClient::lease_revoke(LeaseRevokeRequest { id }))).await
    }

    /// Returns the remaining TTL of a lease and its attached keys.
    pub async fn lease_time_to_live(
        &self,
        request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse, Error> {
        self.read(rpc!(LeaseClient::lease_time_to_live(request))).await
    }

    /// Lists all leases.
    pub async fn leases(&self) -> Result<LeaseLeasesResponse, Error> {
        self.read(rpc!(LeaseClient::lease_leases(LeaseLeasesRequest {}))).await
    }

    /// Renews a lease once. A TTL of 0 in the response means that the lease does not exist. Renewal is safe to
    /// repeat, so it is retried like a read.
    pub async fn lease_keep_alive(&self, id: i64) -> Result<LeaseKeepAliveResponse, Error> {
        self.read(|channel| async move {
            let requests = tokio_stream::once(LeaseKeepAliveRequest { id });
            let mut responses =
                LeaseClient::new(channel).lease_keep_alive(requests).await?.into_inner();
            let response = responses.message().await?;
            let lost = || Status::unavailable("the stream ended without a response");
            response.map(Response::new).ok_or_else(lost)
        })
        .await
    }
}
