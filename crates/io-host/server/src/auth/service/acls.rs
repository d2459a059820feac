//! Keeps Consul ACLs at least as strict as this node's configuration and the ACL state recorded in
//! the metadata require. [`AclSetup`] decides which changes are needed.
//!
//! A check is only valid for the group that held the keyspace at the time. Every request with a
//! token names that group, so the lane rejects the request if the keyspace has since been removed,
//! restored or recovered, no matter how long the request was delayed.
//!
//! [`AclSetup`]: api::consul::AclSetup

use super::{CONSUL, execute};
use crate::auth::call::{Authenticated, Call};
use crate::auth::dispatcher::Dispatcher;
use crate::os::clock;
use api::consul::{
    AclState, AclStep, BootstrapCheck, CheckedStates, Reply, Served, default_policy_in,
};
use base::KeyspaceId;
use consul::{Action, Command, DefaultPolicy, Query, Read, Token, Uuid};
use ingress::task;
use metadata::keyspace::KeyspaceChange;
use metadata::protection::Protection;
use metadata::users::UsersChange;
use model::acl_memory::SeenAcls;
use model::{BadRequest, Forbidden, Unavailable, UnknownOutcome};
use node::event::{
    Body, Consistency, Request, RequestError, Response, ServiceResponse, StateQuery,
};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tracing::{info, warn};

/// Maximum number of attempts for a request. Retries are needed if the group changed, the replica
/// is behind, or the leader was lost.
const ATTEMPTS_MAX: usize = 3;
/// Timeout for lookups that may never complete: the protection level, and the ACLs of a keyspace
/// that has lost its replicas.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// Checks and sets up the ACLs of the Consul keyspace, and caches the result for this node.
#[derive(Debug)]
pub(crate) struct AclKeeper {
    dispatcher: Dispatcher,
    checked: Mutex<Option<CheckedStates>>,
    /// The most recent setup attempt. An attempt holds the lock while it is in flight.
    attempt: Arc<tokio::sync::Mutex<Option<AclAttempt>>>,
}

/// An attempt to set up the ACLs. Its outcome applies to all requests that arrived before it began.
#[derive(Clone, Copy, Debug)]
struct AclAttempt {
    began_at: base::Time,
    outcome: Result<AclStep, RequestError>,
}

/// A response from the keyspace, with the group and log index at which it was served.
pub(super) struct PlacedResponse {
    response: consul::Response,
    at: node::event::Served,
}

impl From<PlacedResponse> for Served {
    fn from(PlacedResponse { response, at }: PlacedResponse) -> Self {
        Self { response, freshness: at.freshness }
    }
}

impl AclKeeper {
    pub(super) fn new(dispatcher: Dispatcher) -> Self {
        Self { dispatcher, checked: Mutex::default(), attempt: Arc::default() }
    }

    /// Tightens the stored ACLs as required, to the extent that this node can. Returns the
    /// remaining step.
    pub(crate) async fn set_up(&self) -> Result<AclStep, RequestError> {
        let checked = *self.checked.lock();
        if let Some(checked) = checked
            && (!self.dispatcher.settings.acls.denies() || Box::pin(self.stores_deny()).await?)
        {
            return Ok(AclStep::Serve(checked));
        }
        // Box the future, because it is large and most requests never get here.
        Box::pin(self.check()).await
    }

    /// Returns true if the ACLs have been checked and this node has not seen anything that
    /// invalidates the check.
    pub(crate) fn is_checked(&self) -> bool {
        self.checked.lock().is_some()
    }

    async fn stores_deny(&self) -> Result<bool, RequestError> {
        let stored = read_policy(&self.dispatcher, Consistency::EVENTUAL).await?;
        Ok(default_policy_in(&stored.response) == Some(DefaultPolicy::Deny))
    }

    /// Like [`Self::set_up`], but ignores the cached result.
    pub(crate) async fn check(&self) -> Result<AclStep, RequestError> {
        // Read from the local replicas, so that this works without a quorum.
        let state = read_state(&self.dispatcher, Consistency::EVENTUAL).await?;
        let mut step = self.dispatcher.settings.acls.step(&state);
        if !matches!(step, AclStep::Serve(_)) {
            *self.checked.lock() = None;
            step = self.attempt().await?;
        }
        if let AclStep::Serve(checked) = step {
            *self.checked.lock() = Some(checked);
        }
        Ok(step)
    }

    async fn attempt(&self) -> Result<AclStep, RequestError> {
        let arrived_at = clock::now();
        let mut last = Arc::clone(&self.attempt).lock_owned().await;
        if let Some(attempt) = last.filter(|it| it.began_at > arrived_at) {
            return attempt.outcome;
        }
        // Hold the lock in a separate task, because a proposal stays in flight even if its caller
        // times out.
        let dispatcher = self.dispatcher.clone();
        let attempt = task::uncancelled(async move {
            let began_at = clock::now();
            let outcome = take_step(&dispatcher).await.map_err(without_effect);
            *last = Some(AclAttempt { began_at, outcome });
            outcome
        });
        attempt.await.ok_or(Unavailable::NoLeader)?
    }

    /// Submits a request that has a token, ensuring that it is served by a state whose ACLs have
    /// been checked.
    pub(super) async fn submit_checked(
        &self,
        mut request: Authenticated<Request>,
        bytes: usize,
    ) -> Result<PlacedResponse, RequestError> {
        for _ in 0..ATTEMPTS_MAX {
            let known = *self.checked.lock();
            let checked = match known {
                Some(checked) => checked,
                None => match Box::pin(self.check()).await? {
                    AclStep::Serve(checked) => checked,
                    _ => return Err(Forbidden::Denied.into()),
                },
            };
            match submit(&self.dispatcher, request.clone().in_group(checked.group), bytes).await {
                Err(RequestError::Bad(BadRequest::NoSuchShard)) => *self.checked.lock() = None,
                Ok(it) if request.consistency.is_weak() && it.at.index < checked.since => {
                    request = request.with(Consistency::LINEARIZABLE);
                }
                result => return result,
            }
        }
        Err(Unavailable::Rebuilding.into())
    }

    /// Checks whether a caller may bootstrap the ACLs. Returns the state whose group the bootstrap
    /// must be submitted to, or the rejection.
    pub(crate) async fn check_bootstrap(
        &self,
        is_by_user: bool,
    ) -> Result<Result<AclState, Reply>, RequestError> {
        let dispatcher = &self.dispatcher;
        let state = read_state(dispatcher, Consistency::LINEARIZABLE).await?;
        // A configured initial management token takes precedence.
        if matches!(dispatcher.settings.acls.step(&state), AclStep::Bootstrap(_)) {
            self.attempt().await?;
        }
        // The lane publishes the protection level only after it has responded to the read above.
        let mut level = dispatcher.gate.protection_changes();
        if timeout(LOOKUP_TIMEOUT, level.wait_for(Option::is_some)).await.is_err() {
            return Err(Unavailable::NoLeader.into());
        }
        let check = BootstrapCheck { is_by_user, is_open_by_default: self.is_open_by_default() };
        Ok(check.rejection(&state, &dispatcher.settings.admin_socket).map_or(Ok(state), Err))
    }

    /// Returns true if the cluster is open although this node was not started with `--open`.
    pub(crate) fn is_open_by_default(&self) -> bool {
        let gate = &self.dispatcher.gate;
        gate.protection() == Protection::Open && !gate.requires_users() && !gate.access.is_open
    }

    /// Submits an ACL bootstrap or a default policy change, and records it in the metadata before
    /// responding.
    pub(super) async fn change(
        &self,
        call: &Call,
        command: Command,
    ) -> Result<PlacedResponse, RequestError> {
        let dispatcher = &self.dispatcher;
        let is_by_user = command.token.is_none();
        let is_bootstrap = matches!(command.action, Action::Bootstrap { .. });
        let request = call.request(Body::Write(command.into()));
        let placed = if is_bootstrap {
            let state = self.check_bootstrap(is_by_user).await?.map_err(|_| Forbidden::Denied)?;
            if state.stored.is_none() {
                close_for_acls(dispatcher, call).await?;
            }
            submit(dispatcher, request.in_group(state.group), 0).await?
        } else {
            // Record the current state first. Unless the metadata has seen this group with `deny`,
            // the new `allow` would be mistaken for a policy restored from a backup.
            take_step(dispatcher).await?;
            if is_by_user {
                submit(dispatcher, request, 0).await?
            } else {
                self.submit_checked(request, 0).await?
            }
        };
        if placed.response.rejection().is_some() {
            return Ok(placed);
        }
        *self.checked.lock() = None;
        for _ in 0..ATTEMPTS_MAX {
            // Write the entry even if the metadata already agrees, so that an older report cannot
            // be applied after it.
            if let Ok(state) = read_state(dispatcher, Consistency::LINEARIZABLE).await
                && let Some(seen) = state.seen().filter(|it| it.group == placed.at.group)
                && remember(dispatcher, seen).await.is_ok()
            {
                return Ok(placed);
            }
        }
        if is_bootstrap {
            // Respond anyway, because the response has the only copy of the secret.
            // `remember_stored` will record the bootstrap later: it runs periodically, and before a
            // removal or rebuild.
            warn!("the ACL bootstrap has not been recorded in the metadata yet");
            return Ok(placed);
        }
        Err(UnknownOutcome::OutcomeLost.into())
    }
}

/// Closes the cluster before ACLs are added to it, unless this node was started with `--open`.
/// Authentication alone is not enough, because it can be disabled and a restore can omit the users.
/// Like a bootstrap or an upload, this requires root permissions.
pub(crate) async fn close_for_acls(
    dispatcher: &Dispatcher,
    call: &Call,
) -> Result<(), RequestError> {
    let gate = &dispatcher.gate;
    if gate.access.is_open || gate.known_protection().is_some_and(|it| it > Protection::Open) {
        return Ok(());
    }
    let request = call.about(KeyspaceId::DEFAULT).request(Body::ChangeUsers(UsersChange::Close));
    match dispatcher.try_request(request, 0).await {
        Ok((Response::Users(Ok(_)), _)) => Ok(()),
        Ok(_) => Err(Unavailable::RightsChanged.into()),
        Err(why) => Err(without_effect(why)),
    }
}

/// Records ACLs that the metadata does not know about, because they date from cluster version 1,
/// from a backup, or from just before a crash. Returns true if the keyspace is known to have ACLs.
pub(crate) async fn remember_stored(dispatcher: &Dispatcher) -> bool {
    if CONSUL.exists(dispatcher).await != Ok(true) {
        return false;
    }
    let read = timeout(LOOKUP_TIMEOUT, read_state(dispatcher, Consistency::EVENTUAL));
    let Ok(Ok(state)) = read.await else { return false };
    if let Some(seen) = state.unrecorded() {
        _ = remember(dispatcher, seen).await;
    }
    state.stored.is_some()
}

/// Submits a request to the keyspace without checking the state of its ACLs.
pub(super) async fn submit(
    dispatcher: &Dispatcher,
    request: Authenticated<Request>,
    bytes: usize,
) -> Result<PlacedResponse, RequestError> {
    let record = dispatcher.gate.begin_audit(&request);
    let is_read = matches!(request.body, Body::Read(_));
    // A read that waits for a leader times out just like one that waits for a busy node.
    let explain = |why| match why {
        RequestError::Unknown(UnknownOutcome::TimedOut)
        | RequestError::Unavailable(Unavailable::ConsistencyNotMet)
            if is_read && !dispatcher.leaders.has_leader(CONSUL.id()) =>
        {
            Unavailable::NoLeader.into()
        }
        other => other,
    };
    match dispatcher.round_trip(request, bytes, record).await.map_err(explain)? {
        (Response::Service(ServiceResponse::Consul(response)), Some(at)) => {
            Ok(PlacedResponse { response, at })
        }
        _ => Err(BadRequest::NoSuchKeyspace.into()),
    }
}

/// Applies any required ACL changes and records the result in the metadata. Returns the remaining
/// step.
async fn take_step(dispatcher: &Dispatcher) -> Result<AclStep, RequestError> {
    let setup = dispatcher.settings.acls;
    for _ in 0..ATTEMPTS_MAX {
        let state = read_state(dispatcher, Consistency::LINEARIZABLE).await?;
        match setup.step(&state) {
            AclStep::StoreDeny => {
                if write(dispatcher, Action::SetDefaultPolicy(DefaultPolicy::Deny)).await? {
                    let origin = if setup.denies() { "configured" } else { "previously recorded" };
                    warn!(
                        "changed the default ACL policy from allow to deny to match the \
                         {origin} policy"
                    );
                }
            }
            AclStep::Bootstrap(secret) => {
                let token = Box::new(Token {
                    accessor: Uuid(agent_runtime::unpredictable()),
                    secret,
                    description: "Initial Management Token".into(),
                    created_ms: clock::wall_ms(),
                    ..Token::default()
                });
                let default_policy = setup.default_policy.unwrap_or_default();
                if write(dispatcher, Action::Bootstrap { token, default_policy }).await? {
                    info!("bootstrapped ACLs with the initial management token");
                }
            }
            left => {
                if let Some(seen) = state.unrecorded() {
                    remember(dispatcher, seen).await?;
                }
                return Ok(left);
            }
        }
    }
    Err(Unavailable::RightsChanged.into())
}

/// Reads the stored ACL policy and the metadata's record of it. The metadata is read last: once a
/// metadata replica has routed a request to a group, it has all reports about the earlier groups.
async fn read_state(dispatcher: &Dispatcher, level: Consistency) -> Result<AclState, RequestError> {
    let PlacedResponse { response, at } = read_policy(dispatcher, level).await?;
    let memory =
        execute(dispatcher, KeyspaceId::DEFAULT, Body::Read(StateQuery::Acls), level).await;
    let Response::Acls(memory) = memory.map_err(without_effect)? else {
        return Err(BadRequest::NoSuchKeyspace.into());
    };
    Ok(AclState { group: at.group, index: at.index, stored: default_policy_in(&response), memory })
}

async fn read_policy(
    dispatcher: &Dispatcher,
    level: Consistency,
) -> Result<PlacedResponse, RequestError> {
    let request = Call::of_node(CONSUL.id()).read(Query::from(Read::DefaultPolicy));
    submit(dispatcher, request.with(level), 0).await.map_err(without_effect)
}

/// Writes an ACL change as the node. Returns false if the change was rejected, for example because
/// it is a second bootstrap.
async fn write(dispatcher: &Dispatcher, action: Action) -> Result<bool, RequestError> {
    let request = Call::of_node(CONSUL.id()).request(Body::Write(Command::from(action).into()));
    Ok(submit(dispatcher, request, 0).await?.response.rejection().is_none())
}

async fn remember(dispatcher: &Dispatcher, seen: SeenAcls) -> Result<(), RequestError> {
    let change = Body::ChangeKeyspaces(KeyspaceChange::RememberAcls(seen));
    match execute(dispatcher, KeyspaceId::DEFAULT, change, Consistency::LINEARIZABLE).await {
        Ok(Response::Keyspaces(_)) => Ok(()),
        Ok(_) => Err(Unavailable::Rebuilding.into()),
        Err(why) => Err(why),
    }
}

/// Converts an error from an internal request into one that tells the client that its own request
/// was not submitted.
fn without_effect(why: RequestError) -> RequestError {
    match why {
        // A new cluster briefly has no cluster version.
        RequestError::Bad(BadRequest::NeedsUpgrade) => Unavailable::NoLeader.into(),
        other => api::consul::without_effect(other),
    }
}
