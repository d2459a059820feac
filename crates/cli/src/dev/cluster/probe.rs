//! Probes the nodes of a dev cluster for status, reads and writes.

use super::node::DevNode;
use crate::command::context::KNOWN_KEYSPACES;
use crate::os::join_all;
use client::wire::{MemberListRequest, MemberListResponse, StatusRequest, StatusResponse};
use client::{Cause, Client, Error, Level};
use diagnosis::health::newest_with_leader;
use std::time::Duration;

/// A key that is assumed not to exist, since it contains NUL bytes and no tool creates it.
const PROBE_KEY: &[u8] = b"\0trimaran\0probe";

/// A client that only contacts a single node.
#[derive(Clone, Debug)]
pub(crate) struct Probe {
    pub(crate) node: DevNode,
    client: Option<Client>,
}

impl Probe {
    /// Creates a probe. `timeout` applies to each request.
    pub(crate) fn new(node: &DevNode, timeout: Duration) -> Self {
        let client = node.transport().ok().and_then(|transport| {
            let builder = Client::builder([node.client()]).transport(transport);
            builder.timeout(timeout).connect_timeout(timeout).build().ok().map(Client::plain)
        });
        Self { node: node.clone(), client }
    }

    /// Returns the node's status, or `None` if it does not respond.
    pub(crate) async fn status(&self) -> Option<StatusResponse> {
        self.client.as_ref()?.send(StatusRequest {}).await.ok().map(|it| it.response)
    }

    /// Returns true if the node rejects the probe as unauthenticated. This happens if the user
    /// enabled authentication on a cluster that was started without `--secure`.
    pub(crate) async fn is_rejected(&self) -> bool {
        let Some(client) = &self.client else { return false };
        let read = client.get(PROBE_KEY).consistency(Level::Eventual).count_only().await;
        matches!(read, Err(Error::Rejected { cause: Cause::NoUser, .. }))
    }

    /// Returns true if the node is ready, so that it is safe to stop another node. A ready node
    /// serves linearizable reads, has the client URLs of all members, and votes in every group
    /// where it should.
    pub(crate) async fn is_ready(&self) -> bool {
        let Some(client) = &self.client else { return false };
        let has_urls =
            |list: MemberListResponse| list.members.iter().all(|it| !it.client_urls.is_empty());
        client.get(PROBE_KEY).count_only().await.is_ok()
            && client.send(MemberListRequest { linearizable: true }).await.is_ok_and(has_urls)
            && client.send(KNOWN_KEYSPACES).await.is_ok_and(|report| !report.joining)
    }

    /// Returns true if the node accepts a write. The probe deletes a nonexistent key, which goes
    /// through the log but does not create a revision or a watch event.
    pub(crate) async fn writes(self) -> bool {
        let Some(client) = &self.client else { return false };
        client.txn().then(client.delete(PROBE_KEY)).await.is_ok()
    }
}

/// The current leader and its term.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LeaderInfo {
    pub(crate) name: String,
    pub(crate) term: u64,
}

/// Returns the leader reported by the nodes that respond. Status responses only contain member IDs,
/// so the leader's name is found by matching its ID against the responses.
pub(crate) async fn leader(probes: &[Probe]) -> Option<LeaderInfo> {
    let all = join_all(probes.iter().map(Probe::status)).await;
    let newest = newest_with_leader(all.iter().flatten())?;
    let leads =
        |status: &StatusResponse| status.header.is_some_and(|it| it.member_id == newest.leader);
    let at = all.iter().position(|status| status.as_ref().is_some_and(leads))?;
    Some(LeaderInfo { name: probes.get(at)?.node.name.clone(), term: newest.raft_term })
}
