//! Removes servers for the Consul `leave`, `force-leave` and `remove-peer` commands, and waits for
//! the removal to complete.

use super::consul::{ConsulCaller, ConsulKeyspace};
use crate::auth::call::Call;
use crate::auth::status::member_status;
use api::consul::{Departure, NamedServer, Reply};
use base::{KeyspaceId, NodeId};
use node::event::{BlockedChange, Body, MemberChange, MemberError, RequestError, Response};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long to wait for a removal. Kubernetes kills a process 30 s after sending SIGTERM.
const TIMEOUT: Duration = Duration::from_secs(20);
/// How long a server may still be considered alive after it was killed.
const DETECTION_TIME: Duration = Duration::from_secs(6);
const PAUSE: Duration = Duration::from_millis(100);
/// How often a leaving server checks what is blocking its removal.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);

impl ConsulKeyspace {
    /// Removes this node from the cluster, provided that at least `kept` running servers remain.
    pub(crate) async fn leave(&self, kept: usize) -> Result<Departure, Reply> {
        let node = self.dispatcher.header().member_id;
        let call = Call::of_node(KeyspaceId::DEFAULT);
        // The local view may be stale, so it is only used to skip a request that cannot succeed.
        // The metadata group makes the decision.
        if self.cluster().await?.departure(node.0, kept)? == Departure::Stop {
            return Ok(Departure::Stop);
        }
        self.dispatcher.node_view().starter.machine().on_confirmed();
        let mut blocked = None;
        let retire = async {
            let change = MemberChange::Retire { node, kept: kept as u64 };
            match self.change(&call, &change, &mut blocked).await {
                // Other servers have left in the meantime, and more may be about to stop. Stopping
                // this one could break the quorum.
                Ok(Response::Unchanged(MemberError::TooFewStarted)) => {
                    return Err(Reply::error(
                        500,
                        "Cannot leave the cluster: too few other voters would remain; send \
                         SIGTERM to stop the server without removing it",
                    ));
                }
                outcome => check(outcome)?,
            }
            // The removal has started. Repeating the request has no effect, but reports what is
            // blocking it.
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

    /// Removes a server on behalf of a caller that has already passed the ACL check, if ACLs are
    /// enabled. Returns false if there is no such server.
    pub(crate) async fn remove_server(
        &self,
        caller: &ConsulCaller,
        server: &NamedServer,
    ) -> Result<bool, Reply> {
        let began = Instant::now();
        // Only trust the metadata to report a server as failed, because this node may be the only
        // one that cannot reach it.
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

    /// Retries a membership change until its outcome is final. Sets `blocked` to whatever blocked
    /// the last attempt.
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

    /// Builds the reply for a removal that timed out.
    async fn unfinished(&self, blocked: Option<BlockedChange>) -> Reply {
        let mut text = "The removal has not completed and may still be in progress; ".to_owned();
        if let Some(blocked) = blocked {
            return Reply::error(500, format!("{text}{blocked}"));
        }
        text += "retry the request, or check `trimaran status`";
        // A removal that would leave no running majority is rejected without naming a member, so
        // list the failed ones here.
        let members = self.members_by(None).await.map(|it| it.members).unwrap_or_default();
        let failed = members.iter().filter(|it| !it.is_present && !it.is_replaced);
        let failed: Vec<&str> = failed.map(|it| it.name.as_str()).collect();
        if !failed.is_empty() {
            text += &format!(". These servers are not responding: {}", failed.join(", "));
        }
        Reply::error(500, text)
    }

    /// Waits until this node has halted, which happens only once its removal is complete.
    async fn removed(&self) {
        _ = self.dispatcher.node_view().is_removed.subscribe().wait_for(|it| *it).await;
    }
}

/// Converts the outcome of a removal into a reply. An unknown member counts as success, because an
/// earlier attempt has removed it.
fn check(outcome: Result<Response, RequestError>) -> Result<(), Reply> {
    match outcome? {
        Response::Unchanged(why) if why != MemberError::Unknown => Err(Reply::error(
            500,
            format!("Failed to remove the server: {}", member_status(why).text),
        )),
        _ => Ok(()),
    }
}
