//! Holds the credentials of a client, and authenticates with its password.

use crate::members::pool::MemberSlot;
use client_core::Login;
use parking_lot::{Mutex, MutexGuard};
use proto::cause::Cause;
use proto::client::AuthClient;
use proto::etcdserverpb::AuthenticateRequest;
use std::fmt;
use std::sync::Arc;
use tonic::Status;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;

/// The metadata key of the auth token.
pub(crate) const TOKEN: &str = "token";

/// A user with a password, a token that was issued elsewhere, or nobody.
pub(crate) struct SharedLogin {
    state: Mutex<Login<AsciiMetadataValue>>,
    /// Each running login holds a clone.
    request: Arc<AuthenticateRequest>,
}

/// Leaves the secrets out.
impl fmt::Debug for SharedLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharedLogin(..)")
    }
}

impl Default for SharedLogin {
    fn default() -> Self {
        Self::of_token(None)
    }
}

impl SharedLogin {
    pub(crate) fn new(name: String, password: String) -> Self {
        let request = AuthenticateRequest { name, password };
        Self { state: Login::with_password().into(), request: request.into() }
    }

    pub(crate) fn of_token(token: Option<AsciiMetadataValue>) -> Self {
        Self { state: Login::without_password(token).into(), request: Default::default() }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Login<AsciiMetadataValue>> {
        self.state.lock()
    }

    /// Whether another call is replacing a token, which other members may still accept.
    pub(crate) fn is_renewing(&self) -> bool {
        let state = self.lock();
        let is_running = Arc::strong_count(&self.request) > 1;
        is_running && state.generation().is_none() && state.token().is_some()
    }

    /// Logs in if that is due, and returns the generation of the token.
    pub(crate) async fn ensure(
        &self,
        member: &MemberSlot,
        channel: &Channel,
    ) -> Result<u64, Status> {
        if let Some(generation) = self.lock().generation() {
            return Ok(generation);
        }
        let _turn = member.login_turn.lock().await;
        if let Some(generation) = self.lock().generation() {
            return Ok(generation);
        }
        let running = Arc::clone(&self.request);
        let request = AuthenticateRequest::clone(&running);
        let invalid = |_| Status::internal("the token is not valid ASCII");
        let token = match AuthClient::new(channel.clone()).authenticate(request).await {
            Ok(response) => Some(response.into_inner().token.parse().map_err(invalid)?),
            Err(status) if Cause::of(&status) == Cause::AuthDisabled => None,
            Err(status) => {
                self.lock().on_failed();
                return Err(status);
            }
        };
        Ok(self.lock().on_logged_in(token))
    }
}
