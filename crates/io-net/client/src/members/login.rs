//! Holds a client's credentials and performs password authentication.

use client_core::{Login, LoginAction, LoginTurn};
use parking_lot::{Mutex, MutexGuard};
use proto::cause::Cause;
use proto::client::AuthClient;
use proto::etcdserverpb::AuthenticateRequest;
use std::fmt;
use tokio::sync::Notify;
use tonic::Status;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;

/// The metadata key of the auth token.
pub(crate) const TOKEN: &str = "token";

/// A client's credentials: a user name and password, an externally issued token, or none.
pub(crate) struct SharedLogin {
    state: Mutex<Login<AsciiMetadataValue>>,
    request: AuthenticateRequest,
    turn_ended: Notify,
}

/// A guard that wakes the waiting attempts when a login finishes or is cancelled.
struct RunningLogin<'a> {
    turn: Option<LoginTurn>,
    ended: &'a Notify,
}

impl Drop for RunningLogin<'_> {
    fn drop(&mut self) {
        drop(self.turn.take());
        self.ended.notify_waiters();
    }
}

/// Omits the password and the token.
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
        Self { state: Login::with_password().into(), request, turn_ended: Notify::new() }
    }

    pub(crate) fn of_token(token: Option<AsciiMetadataValue>) -> Self {
        Self {
            state: Login::without_password(token).into(),
            request: Default::default(),
            turn_ended: Notify::new(),
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Login<AsciiMetadataValue>> {
        self.state.lock()
    }

    /// Logs in if [`Login::on_connected`] requires it, and returns the generation of the token.
    pub(crate) async fn ensure(
        &self,
        url: &str,
        channel: &Channel,
        may_use_former_token: bool,
    ) -> Result<u64, Status> {
        let _running = loop {
            let turn_ended = self.turn_ended.notified();
            let action = self.lock().on_connected(url, may_use_former_token);
            match action {
                LoginAction::Send(generation) => return Ok(generation),
                LoginAction::LogIn(turn) => {
                    break RunningLogin { turn: Some(turn), ended: &self.turn_ended };
                }
                LoginAction::Wait => turn_ended.await,
            }
        };
        let request = self.request.clone();
        let invalid =
            |_| Status::internal("the server returned an auth token that is not valid ASCII");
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
