//! Collects the shard status from all members.

use super::fan_out::{Reached, query_members};
use crate::command::context::ClientContext;
use crate::failure::Failure;
use client::own::{KeyspacesResponse, ListKeyspacesRequest};
use client::wire::{Member, MemberListRequest};
use diagnosis::cluster_status::ClusterStatus;
use tokio::time::timeout;

/// Collects the shard status from all reachable members.
pub(crate) async fn cluster_status(context: &ClientContext) -> Result<ClusterStatus, Failure> {
    of(context, context.client.send(MemberListRequest { linearizable: true }).await?.members).await
}

/// Collects it from these members. One that gets no current list of keyspaces in time still reports its own replicas.
pub(crate) async fn of(
    context: &ClientContext,
    members: Vec<Member>,
) -> Result<ClusterStatus, Failure> {
    // A member without a leader would wait for one and delay the whole command.
    let time_limit = context.timeouts.dial;
    let query = move |it: Reached| async move {
        match timeout(time_limit, it.client.send(ListKeyspacesRequest { serializable: false }))
            .await
        {
            Ok(Ok(report)) => Some((true, report)),
            _ => Some((
                false,
                timeout(time_limit, it.client.send(ListKeyspacesRequest { serializable: true }))
                    .await
                    .ok()?
                    .ok()?,
            )),
        }
    };
    let responses = query_members(context, &members, query).await;
    let listed = match responses.iter().flatten().find(|(is_current, _)| *is_current) {
        Some((_, report)) => report.clone(),
        None => context.client.send(ListKeyspacesRequest { serializable: false }).await?,
    };
    let KeyspacesResponse { keyspaces, held, drained, rebuild, .. } = listed;
    let ids: Vec<u64> = members.iter().map(|member| member.id).collect();
    let mut cluster_status = ClusterStatus::new(keyspaces, members, drained);
    cluster_status.rebuild = rebuild;
    cluster_status.add(held, None);
    for (member, response) in ids.into_iter().zip(responses) {
        let Some((_, report)) = response else { continue };
        cluster_status.add(report.held, Some(member));
        cluster_status.encryption.extend(report.encryption.map(|state| (member, state)));
        cluster_status.joining.extend(report.joining.then_some(member));
        cluster_status.open_ports.extend(report.open_ports.map(|open| (member, open)));
    }
    Ok(cluster_status)
}
