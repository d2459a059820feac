//! The `/v1/operator/autopilot/health` endpoint, which scripts poll during rolling restarts.

use crate::consul::call::{Call, Cluster, ClusterMember};
use crate::consul::input::Request;
use crate::consul::reply::{Checked, Reply};
use alloc::boxed::Box;
use alloc::string::ToString;
use consul::{Read, Resource, Uuid};
use placement::tolerance::Group;
use serde_json::{Value as Json, json};

pub(in crate::consul) fn health(request: &Request) -> Checked<Call> {
    let permission = request.query(Read::Permission(Resource::Operator, "".into()));
    Ok(Call::Cluster { query: Some(permission), render: Box::new(|it, _| render(it)) })
}

/// Renders the health report. `LastContact`, `LastTerm`, `LastIndex` and `StableSince` are omitted,
/// because a [`Cluster`] does not include replication progress.
fn render(cluster: &Cluster) -> Reply {
    let is_leader = |it: &ClusterMember| Some(it.id) == cluster.leader;
    let has_leader = cluster.members.iter().any(|it| is_leader(it) && it.is_present);
    let counts = |it: &ClusterMember| it.is_present && it.is_ready;
    let is_healthy = has_leader && cluster.peers().all(counts);
    let spare = cluster.groups.iter().map(Group::spare).min().unwrap_or(0);
    let server = |it: &ClusterMember| {
        json!({
            "ID": Uuid(it.id.into()).to_string(), "Name": it.name, "Address": it.address(),
            "SerfStatus": if it.is_present { "alive" } else { "failed" },
            "Leader": is_leader(it), "Voter": it.has_any_vote(), "Healthy": counts(it),
        })
    };
    let body = json!({
        "Healthy": is_healthy, "FailureTolerance": if has_leader { spare } else { 0 },
        "Servers": cluster.peers().map(server).collect::<Json>(),
    });
    Reply::json(&body).with_status(if is_healthy { 200 } else { 429 })
}
