//! Keeps Consul's ACLs as strict as this node's configuration and the cluster's memory of them. [`AclSetup`] decides how.
//!
//! A check holds for one group of the keyspace. Each request with a token names that group, so the lane refuses it if the
//! keyspace has been removed, restored or recovered since, however long the request was held.
//!
//! [`AclSetup`]: api::consul::AclSetup

use super::{CONSUL, ask};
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

/// How often a request is sent: after a new group, a replica that is behind, or a lost leader.
const ATTEMPTS_MAX: usize = 3;
/// How long a node waits for what it may never learn: its level, or the ACLs of a keyspace that has lost its replicas.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// The ACLs of Consul's keyspace, as one node has checked them.
#[derive(Debug)]
pub(crate) struct AclKeeper {
    dispatcher: Dispatcher,
    checked: Mutex<Option<CheckedStates>>,
    /// The last attempt. The one in flight holds the lock.
    attempt: Arc<tokio::sync::Mutex<Option<AclAttempt>>>,
}

/// An attempt to set up the ACLs. Its outcome holds for the requests that had arrived when it began.
#[derive(Clone, Copy, Debug)]
struct AclAttempt {
    began_at: base::Time,
    outcome: Result<AclStep, RequestError>,
}

/// A response of the keyspace, and the state that has made it.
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

    /// Makes the stored ACLs as strict as they must be, as far as this node can. Returns the step that is left.
    pub(crate) async fn set_up(&self) -> Result<AclStep, RequestError> {
        let checked = *self.checked.lock();
        if let Some(checked) = checked
            && (!self.dispatcher.settings.acls.denies() || Box::pin(self.stores_deny()).await?)
        {
            return Ok(AclStep::Serve(checked));
        }
        // It is large, and most requests do not need it.
        Box::pin(self.check()).await
    }

    /// Whether the last check still holds, as far as this node has seen.
    pub(crate) fn is_checked(&self) -> bool {
        self.checked.lock().is_some()
    }

    async fn stores_deny(&self) -> Result<bool, RequestError> {
        let stored = read_policy(&self.dispatcher, Consistency::EVENTUAL).await?;
        Ok(default_policy_in(&stored.response) == Some(DefaultPolicy::Deny))
    }

    /// Like [`Self::set_up`], but it relies on no earlier check.
    pub(crate) async fn check(&self) -> Result<AclStep, RequestError> {
        // The node's own copies serve without a quorum too.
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
        // A task holds the lock, because a proposal stays in flight when its caller times out.
        let dispatcher = self.dispatcher.clone();
        let attempt = task::uncancelled(async move {
            let began_at = clock::now();
            let outcome = take_step(&dispatcher).await.map_err(without_effect);
            *last = Some(AclAttempt { began_at, outcome });
            outcome
        });
        attempt.await.ok_or(Unavailable::NoLeader)?
    }

    /// Submits a request with a token to a state whose ACLs are strict enough.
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

    /// The state in whose group a caller may bootstrap the ACLs, or the reply that says why it may not.
    pub(crate) async fn check_bootstrap(
        &self,
        is_by_user: bool,
    ) -> Result<Result<AclState, Reply>, RequestError> {
        let dispatcher = &self.dispatcher;
        let state = read_state(dispatcher, Consistency::LINEARIZABLE).await?;
        // The configured token comes first.
        if matches!(dispatcher.settings.acls.step(&state), AclStep::Bootstrap(_)) {
            self.attempt().await?;
        }
        // The lane publishes the level only after the response to that read.
        let mut level = dispatcher.gate.protection_changes();
        if timeout(LOOKUP_TIMEOUT, level.wait_for(Option::is_some)).await.is_err() {
            return Err(Unavailable::NoLeader.into());
        }
        let check = BootstrapCheck { is_by_user, is_open_by_default: self.is_open_by_default() };
        Ok(check.refusal(&state, &dispatcher.settings.admin_socket).map_or(Ok(state), Err))
    }

    /// Whether the cluster is open, and this node has no `--open`.
    pub(crate) fn is_open_by_default(&self) -> bool {
        let gate = &self.dispatcher.gate;
        gate.protection() == Protection::Open && !gate.requires_users() && !gate.access.is_open
    }

    /// Submits a bootstrap or a change of the default policy, and has the metadata remember it before the response.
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
            // In a group that the metadata has not seen with `deny`, the new `allow` would count as a restored one.
            take_step(dispatcher).await?;
            if is_by_user {
                submit(dispatcher, request, 0).await?
            } else {
                self.submit_checked(request, 0).await?
            }
        };
        if placed.response.refusal().is_some() {
            return Ok(placed);
        }
        *self.checked.lock() = None;
        for _ in 0..ATTEMPTS_MAX {
            // The entry is written even if the memory agrees, so that no earlier report can follow it.
            if let Ok(state) = read_state(dispatcher, Consistency::LINEARIZABLE).await
                && let Some(seen) = state.seen().filter(|it| it.group == placed.at.group)
                && remember(dispatcher, seen).await.is_ok()
            {
                return Ok(placed);
            }
        }
        if is_bootstrap {
            // The response has the only copy of the secret. `remember_stored` runs on a timer, and before a removal or a rebuild.
            warn!("the metadata has not recorded the bootstrap of the ACLs yet");
            return Ok(placed);
        }
        Err(UnknownOutcome::OutcomeLost.into())
    }
}

/// Closes the cluster before it gets ACLs, unless this node has `--open`. Users alone would not do: they can be disabled, or
/// left out of a restore. The change needs root's rights, as a bootstrap and an upload do.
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

/// Has the metadata remember ACLs that it has missed: those from cluster version 1, from a backup, or from before a crash.
/// Returns whether the keyspace is known to have ACLs.
pub(crate) async fn remember_stored(dispatcher: &Dispatcher) -> bool {
    if CONSUL.exists(dispatcher).await != Ok(true) {
        return false;
    }
    let read = timeout(LOOKUP_TIMEOUT, read_state(dispatcher, Consistency::EVENTUAL));
    let Ok(Ok(state)) = read.await else { return false };
    if let Some(seen) = state.unremembered() {
        _ = remember(dispatcher, seen).await;
    }
    state.stored.is_some()
}

/// Submits a request to the keyspace, whatever ACLs that has.
pub(super) async fn submit(
    dispatcher: &Dispatcher,
    request: Authenticated<Request>,
    bytes: usize,
) -> Result<PlacedResponse, RequestError> {
    let record = dispatcher.gate.begin_audit(&request);
    match dispatcher.round_trip(request, bytes, record).await? {
        (Response::Service(ServiceResponse::Consul(response)), Some(at)) => {
            Ok(PlacedResponse { response, at })
        }
        _ => Err(BadRequest::NoSuchKeyspace.into()),
    }
}

/// Makes the changes that are due, and has the result remembered. Returns the step that is left.
async fn take_step(dispatcher: &Dispatcher) -> Result<AclStep, RequestError> {
    let setup = dispatcher.settings.acls;
    for _ in 0..ATTEMPTS_MAX {
        let state = read_state(dispatcher, Consistency::LINEARIZABLE).await?;
        match setup.step(&state) {
            AclStep::StoreDeny => {
                if write(dispatcher, Action::SetDefaultPolicy(DefaultPolicy::Deny)).await? {
                    let origin = if setup.denies() { "configured" } else { "remembered" };
                    warn!("stored the {origin} default ACL policy deny in place of allow");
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
                if let Some(seen) = state.unremembered() {
                    remember(dispatcher, seen).await?;
                }
                return Ok(left);
            }
        }
    }
    Err(Unavailable::RightsChanged.into())
}

/// The memory is read last: a copy of the metadata that has led to a group has all reports about the groups before it.
async fn read_state(dispatcher: &Dispatcher, level: Consistency) -> Result<AclState, RequestError> {
    let PlacedResponse { response, at } = read_policy(dispatcher, level).await?;
    let memory = ask(dispatcher, KeyspaceId::DEFAULT, Body::Read(StateQuery::Acls), level).await;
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

/// Returns false if the change was refused, as a second bootstrap is.
async fn write(dispatcher: &Dispatcher, action: Action) -> Result<bool, RequestError> {
    let request = Call::of_node(CONSUL.id()).request(Body::Write(Command::from(action).into()));
    Ok(submit(dispatcher, request, 0).await?.response.refusal().is_none())
}

async fn remember(dispatcher: &Dispatcher, seen: SeenAcls) -> Result<(), RequestError> {
    let change = Body::ChangeKeyspaces(KeyspaceChange::RememberAcls(seen));
    match ask(dispatcher, KeyspaceId::DEFAULT, change, Consistency::LINEARIZABLE).await {
        Ok(Response::Keyspaces(_)) => Ok(()),
        Ok(_) => Err(Unavailable::Rebuilding.into()),
        Err(why) => Err(why),
    }
}

/// The error for a client whose own request has not been submitted.
fn without_effect(why: RequestError) -> RequestError {
    match why {
        // A new cluster has no version in its first moments.
        RequestError::Unknown(_) | RequestError::Bad(BadRequest::NeedsUpgrade) => {
            Unavailable::NoLeader.into()
        }
        other => other,
    }
}
