//! Collects the shard status from all members.

use super::fan_out::{Reached, query_members};
use crate::command::context::{CURRENT_KEYSPACES, ClientContext};
use crate::failure::Failure;
use client::own::ListKeyspacesRequest;
use diagnosis::cluster_status::{ClusterStatus, ShardReport};
use placement::sizing::Shortfall;

/// Collects the shard status from all reachable members, along with an up-to-date list of
/// keyspaces.
pub(crate) async fn cluster_status(context: &ClientContext) -> Result<ClusterStatus, Failure> {
    collect_status(context, false).await
}

/// Like [`cluster_status`], but optionally includes lock lifetimes. Computing them makes every
/// replica scan all of its sessions.
pub(crate) async fn collect_status(
    context: &ClientContext,
    lock_lifetimes: bool,
) -> Result<ClusterStatus, Failure> {
    let members = context.members().await?;
    let query = async |it: Reached| report(context, &it, lock_lifetimes).await;
    let reports = query_members(context, &members, query).await;
    let listed = match reports.iter().flatten().find(|it| it.is_current) {
        Some(report) => report.response.clone(),
        None => context.client.send(CURRENT_KEYSPACES).await?,
    };
    Ok(ClusterStatus::merge(listed, members, reports))
}

/// Fails if a member does not have enough free space for the shards that would move to it.
pub(crate) fn require_space(
    status: &ClusterStatus,
    shortfall: Option<Shortfall>,
) -> Result<(), Failure> {
    let Some(shortfall) = shortfall else { return Ok(()) };
    let figures = shortfall.describe(status.name(shortfall.node.0));
    Err(Failure::error(format!("nothing was changed: moving the shards would need {figures}")))
}

/// Fetches one member's shard report. If a linearizable read times out, falls back to the member's
/// local state.
pub(super) async fn report(
    context: &ClientContext,
    member: &Reached,
    lock_lifetimes: bool,
) -> Option<ShardReport> {
    for is_current in [true, false] {
        let request = ListKeyspacesRequest { serializable: !is_current, lock_lifetimes };
        if let Some(response) = context.try_send(&member.client, request).await {
            return Some(ShardReport { is_current, response });
        }
    }
    None
}
