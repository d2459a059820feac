//! Collects the shard status from all members.

use crate::command::context::ClientContext;
use crate::command::fan_out::{Reached, query_members};
use crate::failure::Failure;
use client::own::KeyspacesResponse;
use client::wire::Member;
use diagnosis::cluster_status::ClusterStatus;
use tokio::time::timeout;

/// Asks every member what it holds. One that does not answer is left out.
pub(crate) async fn cluster_status(caller: &ClientContext) -> Result<ClusterStatus, Failure> {
    of(caller, caller.client.members().await?.members).await
}

/// The same of these members. One that gets no current list of keyspaces in time still reports its own replicas.
pub(crate) async fn of(
    caller: &ClientContext,
    members: Vec<Member>,
) -> Result<ClusterStatus, Failure> {
    // A member without a leader would wait for one and delay the whole command.
    let time_limit = caller.timeouts.dial;
    let query = move |it: Reached| async move {
        match timeout(time_limit, it.client.keyspaces()).await {
            Ok(Ok(report)) => Some((true, report)),
            _ => Some((false, timeout(time_limit, it.client.local_keyspaces()).await.ok()?.ok()?)),
        }
    };
    let answers = query_members(caller, &members, query).await;
    let listed = match answers.iter().flatten().find(|(is_current, _)| *is_current) {
        Some((_, report)) => report.clone(),
        None => caller.client.keyspaces().await?,
    };
    let KeyspacesResponse { keyspaces, held, drained, .. } = listed;
    let ids: Vec<u64> = members.iter().map(|member| member.id).collect();
    let mut cluster_status = ClusterStatus::new(keyspaces, members, drained);
    cluster_status.add(held, None);
    for (member, answer) in ids.into_iter().zip(answers) {
        let Some((_, report)) = answer else { continue };
        cluster_status.add(report.held, Some(member));
        cluster_status.open_ports.extend(report.open_ports.map(|open| (member, open)));
    }
    Ok(cluster_status)
}
