//! Removes servers for Consul's `leave`, `force-leave` and `remove-peer`, and waits until that is done.

use super::consul::{ConsulCaller, ConsulKeyspace};
use crate::auth::call::Call;
use crate::auth::status::member_status;
use api::consul::{Departure, NamedServer, Reply};
use base::{KeyspaceId, NodeId};
use node::event::{BlockedChange, Body, MemberChange, MemberError, RequestError, Response};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a removal is waited for. Kubernetes kills a process 30 s after its SIGTERM.
const TIMEOUT: Duration = Duration::from_secs(20);
/// For so long a server that was just killed may still count as alive.
const DETECTION_TIME: Duration = Duration::from_secs(6);
const PAUSE: Duration = Duration::from_millis(100);
/// How often a server that is leaving asks what its departure waits for.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);

impl ConsulKeyspace {
    /// Has this node removed if `kept` running servers stay.
    pub(crate) async fn leave(&self, kept: usize) -> Result<Departure, Reply> {
        let node = self.dispatcher.header().member_id;
        let call = Call::of_node(KeyspaceId::DEFAULT);
        // This node's view may be old, so it only spares a request that has no chance. The metadata decides.
        if self.cluster().await?.departure(node.0, kept)? == Departure::Stop {
            return Ok(Departure::Stop);
        }
        self.dispatcher.node_view().starter.machine().on_confirmed();
        let mut blocked = None;
        let retire = async {
            let change = MemberChange::Retire { node, kept: kept as u64 };
            match self.change(&call, &change, &mut blocked).await {
                // Others have left meanwhile, and more may be about to stop. A stop could take the quorum.
                Ok(Response::Unchanged(MemberError::TooFewStarted)) => {
                    return Err(Reply::error(
                        500,
                        "The server stays a member, because too few others vote; SIGTERM stops it",
                    ));
                }
                outcome => check(outcome)?,
            }
            // The departure has begun. Repeating the request changes nothing, but reveals what it waits for.
            loop {
                sleep(RECHECK_INTERVAL).await;
                _ = self.change(&call, &change, &mut blocked).await;
            }
        };
        tokio::select! {
            () = self.removed() => return Ok(Departure::Remove),
            outcome = retire => return outcome,
            () = sleep(TIMEOUT) => {}
        }
        Err(self.unfinished(blocked).await)
    }

    /// Removes a server for a caller whom the ACLs, if there are any, permit that. Returns whether there was such a server.
    pub(crate) async fn remove_server(
        &self,
        caller: &ConsulCaller,
        server: &NamedServer,
    ) -> Result<bool, Reply> {
        let began = Instant::now();
        // Only the metadata may say that a server has failed: this node alone may be cut off from it.
        let node = loop {
            match server.find(&self.members_by(None).await?) {
                Ok(Some(id)) => break NodeId(id),
                Ok(None) => return Ok(false),
                Err(alive) if began.elapsed() >= DETECTION_TIME => return Err(alive),
                Err(_) => sleep(PAUSE).await,
            }
        };
        let call = caller.call().about(KeyspaceId::DEFAULT).permitted_by_acl();
        let change = MemberChange::Remove(node);
        let mut blocked = None;
        tokio::select! {
            () = self.removed(), if node == self.dispatcher.header().member_id => return Ok(true),
            outcome = self.change(&call, &change, &mut blocked) => return check(outcome).map(|()| true),
            () = sleep(TIMEOUT) => {}
        }
        Err(self.unfinished(blocked).await)
    }

    /// Repeats a change until its outcome is final. `blocked` holds what the last attempt has waited for.
    async fn change(
        &self,
        call: &Call,
        change: &MemberChange,
        blocked: &mut Option<BlockedChange>,
    ) -> Result<Response, RequestError> {
        loop {
            let request = call.request(Body::ChangeMembers(change.clone()));
            let outcome = self.dispatcher.try_request(request, 0).await;
            *blocked = None;
            match outcome.map(|(response, _)| response) {
                Ok(Response::Blocked(obstacle)) => *blocked = Some(*obstacle),
                Ok(Response::Unchanged(
                    MemberError::UnderWay | MemberError::HoldsShards | MemberError::ListChanging,
                ))
                | Err(RequestError::Unavailable(_) | RequestError::Unknown(_)) => {}
                outcome => return outcome,
            }
            sleep(PAUSE).await;
        }
    }

    /// The reply if a removal has taken too long.
    async fn unfinished(&self, blocked: Option<BlockedChange>) -> Reply {
        let mut text = "The removal is not done, and may be under way; ".to_owned();
        if let Some(blocked) = blocked {
            return Reply::error(500, format!("{text}{blocked}"));
        }
        text += "repeat the call, or see `trimaran status`";
        // A removal that would leave no running majority is rejected without naming a member.
        let members = self.members_by(None).await.map(|it| it.members).unwrap_or_default();
        let failed = members.iter().filter(|it| !it.is_present && !it.is_replaced);
        let failed: Vec<&str> = failed.map(|it| it.name.as_str()).collect();
        if !failed.is_empty() {
            text += &format!(". These servers do not respond: {}", failed.join(", "));
        }
        Reply::error(500, text)
    }

    /// Waits until this node has halted, which it does only when its removal is done.
    async fn removed(&self) {
        _ = self.dispatcher.node_view().is_removed.subscribe().wait_for(|it| *it).await;
    }
}

/// A member that is unknown was removed by an earlier attempt.
fn check(outcome: Result<Response, RequestError>) -> Result<(), Reply> {
    match outcome? {
        Response::Unchanged(why) if why != MemberError::Unknown => Err(Reply::error(
            500,
            format!("The server stays a member: {}", member_status(why).text),
        )),
        _ => Ok(()),
    }
}
