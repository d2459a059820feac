//! The request passed to every view. It provides the query parameters, and performs reads with the
//! caller's permissions.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use api::etcd::error::{Code, Status};
use base::KeyspaceId;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use http::StatusCode;
use metadata::users::{ROOT, UsersQuery, UsersResponse};
use node::event::{Caller, Response, ServiceResponse, StateQuery};
use proto::cause::Cause;
use std::time::Duration;
use tokio::time::Instant;

/// Timeout for a read. It is well below the page's own timeout.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// An HTTP status and the error message to display.
pub(super) type Rejection = (StatusCode, String);

/// A request for one view's data.
#[derive(Debug)]
pub(super) struct ViewRequest<'a> {
    pub(super) dispatcher: &'a Dispatcher,
    pub(super) call: Call,
    pub(super) query: &'a str,
}

impl ViewRequest<'_> {
    /// Returns a query parameter without decoding it, or an empty string if it is missing.
    pub(super) fn text(&self, name: &str) -> &str {
        let mut pairs = self.query.split('&').filter_map(|it| it.split_once('='));
        pairs.find(|(key, _)| *key == name).map_or("", |(_, value)| value)
    }

    /// Returns a Base64-decoded query parameter.
    pub(super) fn bytes(&self, name: &str) -> Result<Bytes, Rejection> {
        let invalid = |_| (StatusCode::BAD_REQUEST, format!("{name} is not valid base64"));
        BASE64_STANDARD.decode(self.text(name)).map(Bytes::from).map_err(invalid)
    }

    /// Performs a linearizable read. Fails if the listener is dedicated to a different keyspace.
    pub(super) async fn read(
        &self,
        keyspace: KeyspaceId,
        query: impl Into<StateQuery>,
    ) -> Result<ServiceResponse, Rejection> {
        if ![KeyspaceId::DEFAULT, keyspace].contains(&self.call.listener()) {
            return Err((StatusCode::FORBIDDEN, "this port serves a different keyspace".into()));
        }
        let request = self.call_about(keyspace).read(query);
        match self.dispatcher.request(request).await.map_err(|why| rejection(&why))? {
            (Response::Service(response), _) => Ok(response),
            _ => Err(rejection(&Status::WRONG_RESPONSE)),
        }
    }

    /// Returns the caller's user name if it has logged in. Always `None` while authentication is
    /// disabled, because the user's permissions would not be checked.
    pub(super) fn user(&self) -> Option<&Bytes> {
        let Caller::User { name, .. } = self.call.caller() else { return None };
        self.dispatcher.gate.requires_users().then_some(name)
    }

    /// Returns true if the caller is a user with the `root` role.
    pub(super) async fn is_root(&self) -> Result<bool, Rejection> {
        let Some(name) = self.user() else { return Ok(false) };
        let roles = StateQuery::Users(UsersQuery::User(name.clone()));
        let request = self.call_about(KeyspaceId::DEFAULT).read(roles);
        let response = self.dispatcher.users(request).await;
        let (roles, _) = response.map_err(|why| rejection(&why))?;
        Ok(matches!(roles, UsersResponse::Names(all) if all.iter().any(|it| *it == ROOT)))
    }

    fn call_about(&self, keyspace: KeyspaceId) -> Call {
        self.call.about(keyspace).until(Some(Instant::now() + READ_TIMEOUT))
    }
}

/// Converts an error from the lane into an HTTP status and message.
pub(super) fn rejection(why: &Status) -> Rejection {
    let status = match why.code {
        // etcd reports these two as bad requests, but the page has to log in or retry.
        _ if why.cause == Cause::NoUser => StatusCode::UNAUTHORIZED,
        _ if why.cause == Cause::RightsChanged => StatusCode::SERVICE_UNAVAILABLE,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::InvalidArgument | Code::FailedPrecondition => StatusCode::BAD_REQUEST,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    (status, why.text.to_string())
}
