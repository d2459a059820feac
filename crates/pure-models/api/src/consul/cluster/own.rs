//! The endpoints with which an agent describes itself. Figures that have no counterpart in Trimaran
//! are left out.

use super::{GossipMember, VERSION};
use crate::consul::agent::{Description, Local};
use crate::consul::call::{Cluster, ClusterMember};
use crate::consul::input::Request;
use crate::consul::reply::{Checked, Reply};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use consul::{Liveness, Uuid};
use serde_json::{Value as Json, json};
use time::OffsetDateTime;

impl Description {
    fn member(&self) -> Option<&ClusterMember> {
        let members = &self.cluster.as_ref()?.members;
        members.iter().find(|it| it.name.eq_ignore_ascii_case(&self.node.name))
    }

    fn is_leader(&self) -> bool {
        let leader = self.cluster.as_ref().and_then(|it| it.leader);
        self.member().is_some_and(|it| Some(it.id) == leader)
    }
}

/// Describes the local agent.
pub(in crate::consul) fn describe(request: &Request) -> Checked<Local> {
    let settings = request.context.settings.clone();
    let describe = move |own: &Description| {
        let Description { node, cluster, .. } = own;
        let datacenter = &settings.datacenter;
        let is_server = cluster.is_some();
        let member = GossipMember {
            name: &node.name,
            host: &node.address,
            port: 0,
            liveness: Liveness::Alive,
            role: if is_server { "consul" } else { "node" },
            agent: None,
        };
        json!({
            "Config": {
                "Datacenter": datacenter, "PrimaryDatacenter": datacenter, "NodeName": node.name, "NodeID": node.id,
                "Server": is_server, "Revision": "trimaran", "Version": VERSION,
                "SessionTTLMin": settings.session_ttl_min.as_nanos() as u64,
            },
            "DebugConfig": {
                "Datacenter": datacenter, "NodeName": node.name, "DNSDomain": format!("{}.", settings.domain),
                "AdvertiseAddrLAN": node.address, "SessionTTLMin": format!("{:?}", settings.session_ttl_min),
            },
            "Member": member.json(datacenter),
            "Stats": stats(own),
            "Meta": node.meta,
        })
    };
    Ok(Local::Describe(Box::new(move |it| Reply::json(&describe(it)))))
}

/// Renders `Stats`, in which every value is a string.
fn stats(own: &Description) -> Json {
    let build = json!({ "version": VERSION, "revision": "trimaran" });
    let agent = json!({
        "checks": own.figures.checks.to_string(), "services": own.figures.services.to_string(),
    });
    let Some(cluster) = &own.cluster else {
        return json!({ "agent": agent, "build": build, "consul": { "server": "false" } });
    };
    let consul = json!({
        "server": "true", "leader": own.is_leader().to_string(),
        "leader_addr": cluster.leader_address(), "known_datacenters": "1",
    });
    json!({ "agent": agent, "build": build, "consul": consul, "raft": raft(own, cluster) })
}

fn raft(own: &Description, cluster: &Cluster) -> Json {
    let server = |it: &ClusterMember| {
        let suffrage = if it.has_any_vote() { "Voter" } else { "Nonvoter" };
        format!("{{Suffrage:{suffrage} ID:{} Address:{}}}", Uuid(it.id.into()), it.address())
    };
    let servers: Vec<String> = cluster.peers().map(server).collect();
    let is_other = |it: &&ClusterMember| own.member().is_none_or(|own| own.id != it.id);
    let others = cluster.peers().filter(|it| it.has_any_vote()).filter(is_other);
    json!({
        "state": if own.is_leader() { "Leader" } else { "Follower" },
        "num_peers": others.count().to_string(),
        "latest_configuration": format!("[{}]", servers.join(" ")),
        "protocol_version": "3",
    })
}

pub(in crate::consul) fn version(_: &Request) -> Checked<Local> {
    let version =
        json!({ "SHA": "trimaran", "BuildDate": "", "HumanVersion": VERSION, "FIPS": "" });
    Ok(Local::Describe(Box::new(move |_| Reply::json(&version))))
}

/// Reports the agent's gauges, as JSON or in Prometheus's text format.
pub(in crate::consul) fn metrics(request: &Request) -> Checked<Local> {
    let is_text = request.params.get("format") == Some("prometheus");
    let seconds = (request.context.wall_ms / 1000).cast_signed();
    let now = OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let time = format!("{:02}:{:02}:{:02}", now.hour(), now.minute(), now.second());
    let timestamp = format!("{} {time} +0000 UTC", now.date());
    Ok(Local::Metrics(Box::new(move |own| {
        let gauges = gauges(own).into_iter();
        if is_text {
            let lines = gauges.map(|(name, value)| {
                format!("# TYPE {0} gauge\n{0} {value}\n", name.replace('.', "_"))
            });
            let text = Reply::text(lines.collect::<String>());
            return Reply { content_type: "text/plain; version=0.0.4; charset=utf-8", ..text };
        }
        let gauges = gauges.map(|(name, it)| json!({ "Name": name, "Value": it, "Labels": {} }));
        Reply::json(&json!({
            "Timestamp": timestamp, "Gauges": gauges.collect::<Json>(),
            "Points": [], "Counters": [], "Samples": [],
        }))
    })))
}

fn gauges(own: &Description) -> Vec<(&'static str, usize)> {
    let mut all = Vec::from([
        ("trimaran.agent.checks", own.figures.checks),
        ("trimaran.agent.services", own.figures.services),
    ]);
    if let Some(cluster) = &own.cluster {
        all.push(("consul.server.isLeader", own.is_leader().into()));
        all.push(("consul.members.servers", cluster.peers().count()));
    }
    all
}
