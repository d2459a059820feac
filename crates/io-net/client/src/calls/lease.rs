//! Implements the Lease service calls that are retried even though they are writes.

use crate::calls::send::Call;
use crate::client::Client;
use crate::error::Error;
use client_core::{Interest, Repeat};
use proto::client::LeaseClient;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseRevokeRequest,
};
use tonic::{Response, Status};

impl Client {
    /// Grants a lease, with retries. A retry may leave behind an unused lease, which simply
    /// expires.
    pub(crate) async fn lease_grant_retried(&self, ttl: i64) -> Result<LeaseGrantResponse, Error> {
        let request = LeaseGrantRequest { ttl, id: 0 };
        self.unary(Repeat::SlowRead, rpc!(LeaseClient::lease_grant(request))).await
    }

    /// Revokes a lease. If the outcome is unknown, retries until the lease is gone or the call
    /// times out.
    pub(crate) async fn lease_revoke_retried(&self, id: i64) -> Result<(), Error> {
        let request = LeaseRevokeRequest { id };
        let unknown = match self.send(request).await {
            Err(unknown @ Error::UnknownOutcome { .. }) => unknown,
            outcome => return outcome.map(drop).map_err(Error::of_lease),
        };
        let again = self.unary(Repeat::SlowRead, rpc!(LeaseClient::lease_revoke(request))).await;
        match again.map_err(Error::of_lease) {
            Ok(_) | Err(Error::LeaseLost) => Ok(()),
            Err(_) => Err(unknown),
        }
    }
}

/// Renews a lease once. A TTL of 0 in the response means that the lease does not exist. Renewal is
/// safe to repeat, so it is retried like a read.
impl Call for LeaseKeepAliveRequest {
    type Response = LeaseKeepAliveResponse;

    async fn send(self, client: &Client) -> Result<Self::Response, Error> {
        let call = |channel| async move {
            let requests = tokio_stream::once(self);
            let mut responses =
                LeaseClient::new(channel).lease_keep_alive(requests).await?.into_inner();
            let response = responses.message().await?;
            let lost = || Status::unavailable("the stream ended without a response");
            response.map(Response::new).ok_or_else(lost)
        };
        let response = client.unary(Repeat::SlowRead, call).await?;
        client.maybe_discover(Interest { is_long_lived: true, ..Interest::default() });
        Ok(response)
    }
}
