//! User operations that run with the node's own permissions: creating `root`, checking passwords
//! and issuing tokens.

pub(crate) mod root_password;

use super::authenticator::logins::{Attempt, LoginError, Memory};
use super::call::Call;
use super::dispatcher::Dispatcher;
use super::status::failure;
use api::etcd::error::{Code, Status};
use api::etcd::header::Header;
use base::KeyspaceId;
use bytes::Bytes;
use metadata::protection::Protection;
use metadata::users::{UsersChange, UsersError, UsersQuery, UsersResponse};
use node::event::{Body, Consistency, Response, StateQuery};
use std::time::Duration;
use tokio::time::sleep;
use tracing::{info, warn};

/// The delay between retries.
const PAUSE: Duration = Duration::from_millis(100);
const PAUSES_MAX: u32 = 30;

/// Waits until authentication is enabled.
///
/// If the cluster has never had users or roles, this creates `root` with the given password and
/// enables authentication. In any other cluster with authentication disabled it never returns, and
/// the lane stops the node.
pub(crate) async fn enable_authentication(dispatcher: &Dispatcher, password: String) {
    let status = |level| {
        request_as_node(dispatcher, Body::Read(StateQuery::Users(UsersQuery::Status)), level)
    };
    let is_enabled = |it: &UsersResponse| matches!(it, UsersResponse::Status { enabled: true, .. });
    let mut hash = None;
    let mut waited = false;
    loop {
        // A local read lets a restarted member serve without a quorum.
        let known = status(Consistency::EVENTUAL).await;
        if known.as_ref().is_some_and(is_enabled) {
            return;
        }
        if known.as_ref().is_some_and(UsersResponse::is_untouched) {
            if hash.is_none() {
                hash = dispatcher.gate.logins.hash(password.clone()).await.ok();
            }
            if let (Some(password), Ok(secret)) = (hash.clone(), secret()) {
                let change = Body::ChangeUsers(UsersChange::Begin { password, secret });
                // The change succeeds as a no-op if another change was committed first, so check
                // the result.
                if request_as_node(dispatcher, change, Consistency::LINEARIZABLE).await.is_some()
                    && status(Consistency::LINEARIZABLE).await.as_ref().is_some_and(is_enabled)
                {
                    info!("authentication is enabled and the root user exists");
                    return;
                }
            }
        }
        if !core::mem::replace(&mut waited, true) {
            info!("waiting for a quorum and for the root user before serving clients");
        }
        sleep(PAUSE).await;
    }
}

/// Logs a warning whenever authentication is found to be disabled. Used on nodes that do not verify
/// client certificates.
pub(crate) async fn warn_when_open(dispatcher: Dispatcher) {
    loop {
        let status = Body::Read(StateQuery::Users(UsersQuery::Status));
        let Some(status) = request_as_node(&dispatcher, status, Consistency::LINEARIZABLE).await
        else {
            sleep(PAUSE).await;
            continue;
        };
        if matches!(status, UsersResponse::Status { enabled: false, .. })
            && dispatcher.gate.known_protection() == Some(Protection::Open)
        {
            warn!(
                "authentication is disabled: anyone who can reach the client port can read and \
                 modify all data"
            );
        }
        dispatcher.gate.authenticator.changed().await;
    }
}

/// Logs a warning if this node was started with `--open` but the cluster is closed.
pub(crate) async fn warn_when_closed(dispatcher: Dispatcher) {
    let mut changes = dispatcher.gate.protection_changes();
    let is_closed = |level: &Option<Protection>| *level > Some(Protection::Open);
    if dispatcher.gate.access.is_open && changes.wait_for(is_closed).await.is_ok() {
        warn!(
            "--open does not reopen a closed cluster; run `trimaran auth open` on a member's host"
        );
    }
}

async fn request_as_node(
    dispatcher: &Dispatcher,
    body: Body,
    level: Consistency,
) -> Option<UsersResponse> {
    let request = Call::of_node(KeyspaceId::DEFAULT).request(body).with(level);
    dispatcher.users(request).await.ok().map(|(response, _)| response)
}

/// Returns a user's password hash, if it has one, and the auth revision. Returns `None` if they are
/// unavailable. Unless `is_current` is set, they come from this node's copy.
pub(crate) async fn password_of(
    dispatcher: &Dispatcher,
    name: &[u8],
    is_current: bool,
) -> Option<(Option<Bytes>, u64)> {
    let query = StateQuery::Users(UsersQuery::Login(Bytes::copy_from_slice(name)));
    let level = if is_current { Consistency::LINEARIZABLE } else { Consistency::EVENTUAL };
    match request_as_node(dispatcher, Body::Read(query), level).await? {
        UsersResponse::Login { password, revision } => Some((password, revision)),
        _ => None,
    }
}

/// Returns whether authentication is enabled. This requires no permission, because any other call
/// reveals it too.
pub(crate) async fn status(dispatcher: &Dispatcher) -> Result<(UsersResponse, Header), Status> {
    dispatcher
        .users(Call::of_node(KeyspaceId::DEFAULT).read(StateQuery::Users(UsersQuery::Status)))
        .await
}

/// Checks a user's password, and returns a token.
pub(crate) async fn login(
    dispatcher: &Dispatcher,
    call: &Call,
    name: &str,
    password: String,
) -> Result<String, Status> {
    let token = |revision| async move {
        ensure_secret(dispatcher).await?;
        dispatcher.gate.authenticator.token(name, revision)
    };
    let attempt = Attempt { name, password, memory: Memory::Forget };
    with_password(dispatcher, call, UsersQuery::Login, attempt, token).await.map_err(Status::from)
}

/// Checks a user's password, passes the auth revision to `grant`, and records the result in the
/// audit log.
pub(super) async fn with_password<T, F: Future<Output = Result<T, Status>>>(
    dispatcher: &Dispatcher,
    call: &Call,
    lookup: fn(Bytes) -> UsersQuery,
    attempt: Attempt<'_>,
    grant: impl FnOnce(u64) -> F,
) -> Result<T, LoginError> {
    let name = attempt.name;
    let from = call.address().ok_or(Status::WRONG_RESPONSE)?;
    let query = StateQuery::Users(lookup(name.to_owned().into()));
    let found = dispatcher.try_request(Call::of_node(KeyspaceId::DEFAULT).read(query), 0).await;
    let user = match found.map_err(Status::from)?.0 {
        Response::Users(Ok(UsersResponse::Login { password: None, .. })) => {
            Err(LoginError::NoPassword)
        }
        Response::Users(Ok(UsersResponse::Login { password, revision })) => {
            Ok((password, revision))
        }
        Response::Users(Err(UsersError::UserUnknown)) => Ok((None, 0)),
        other => return Err(failure(&other).unwrap_or(Status::WRONG_RESPONSE).into()),
    };
    let granted = async {
        let (hash, revision) = user?;
        // An empty password is never valid. bcrypt cannot distinguish it from a password that
        // consists of NUL bytes, so reject both.
        let hash = hash.filter(|_| attempt.password.bytes().any(|byte| byte != 0));
        dispatcher.gate.logins.check(attempt, from, hash).await?;
        Ok(grant(revision).await?)
    };
    let granted: Result<T, LoginError> = granted.await;
    if let Some(audit) = dispatcher.gate.audit() {
        let why = granted.as_ref().err().cloned().map(Status::from);
        audit.login(name, from, why.as_ref().map_or(Ok(()), Err));
    }
    granted
}

/// Ensures that the cluster has a signing secret. The first login after a restore or a removal
/// creates it.
async fn ensure_secret(dispatcher: &Dispatcher) -> Result<(), Status> {
    for _ in 0..PAUSES_MAX {
        if !dispatcher.gate.authenticator.is_missing_secret() {
            break;
        }
        let change = Body::ChangeUsers(UsersChange::SetSecret(secret()?));
        request_as_node(dispatcher, change, Consistency::LINEARIZABLE).await;
        // Wait for this node to apply the change.
        sleep(PAUSE).await;
    }
    Ok(())
}

/// Generates a random secret for signing tokens.
pub(crate) fn secret() -> Result<Bytes, Status> {
    let mut secret = vec![0; 32];
    getrandom::fill(&mut secret).map_err(|why| Status::new(Code::Internal, why.to_string()))?;
    Ok(secret.into())
}
