//! Holds the credentials of a client, and authenticates with its password.

use client_core::Login;
use parking_lot::{Mutex, MutexGuard};
use proto::cause::Cause;
use proto::client::AuthClient;
use proto::etcdserverpb::AuthenticateRequest;
use std::fmt;
use tonic::Status;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;

/// The metadata key of the auth token.
pub(crate) const TOKEN: &str = "token";

/// A user with a password, a token that was issued elsewhere, or nobody.
pub(crate) struct SharedLogin {
    state: Mutex<Login<AsciiMetadataValue>>,
    /// Locked during a login.
    request: tokio::sync::Mutex<AuthenticateRequest>,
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
        state.generation().is_none() && state.token().is_some() && self.request.try_lock().is_err()
    }

    /// Logs in if that is due, and returns the generation of the token.
    pub(crate) async fn ensure(&self, channel: &Channel) -> Result<u64, Status> {
        if let Some(generation) = self.lock().generation() {
            return Ok(generation);
        }
        let request = self.request.lock().await;
        if let Some(generation) = self.lock().generation() {
            return Ok(generation);
        }
        let invalid = |_| Status::internal("the token is not valid ASCII");
        let token = match AuthClient::new(channel.clone()).authenticate(request.clone()).await {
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
