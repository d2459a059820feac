//! Formats the output of `status`.

use super::format::{Format, Lines};
use super::object::{Json, Object};
use super::rows;
use diagnosis::health::{ClusterHealth, HealthState, KeyspaceHealth, NodeHealth};
use diagnosis::size::size;
use std::fmt::Write;

const NODE_TITLES: [&str; 6] = ["Node", "Address", "State", "Shards", "Leads", "Behind"];
const KEYSPACE_TITLES: [&str; 7] =
    ["Keyspace", "Protocol", "Shards", "Led", "Moving", "Spare", "Data"];

/// A one-line summary, then one line per problem.
pub(crate) fn headline(health: &ClusterHealth) -> String {
    let mut out = match (health.state, health.spare) {
        (HealthState::Unknown, _) => {
            "unknown: cannot determine whether all keys can be written\n".into()
        }
        (HealthState::Split, _) => "split: clients may write to different clusters\n".into(),
        (state, _) if state > HealthState::Unknown => {
            format!("{}: some or all keys cannot be written\n", word(state))
        }
        (state, 0) => format!("{}: no node can be lost\n", word(state)),
        (state, 1) => format!("{}: any one node can be lost\n", word(state)),
        (state, spare) => format!("{}: any {spare} nodes can be lost\n", word(state)),
    };
    for problem in &health.problems {
        let _ = writeln!(out, "  {problem}");
    }
    if let Some(hint) = &health.hint {
        let _ = writeln!(out, "  try: {hint}");
    }
    for exposure in health.exposures() {
        let _ = writeln!(out, "open: {exposure}");
    }
    out
}

/// The headline, then a line for each member and keyspace.
pub(crate) fn cluster_health(format: Format, health: &ClusterHealth) -> Vec<u8> {
    let nodes: Vec<_> = health.nodes.iter().map(|node| node_row(node, health)).collect();
    let keyspaces: Vec<_> = health.keyspaces.iter().map(keyspace_row).collect();
    let mut out = match format {
        Format::Lines(Lines::Json) => {
            let open = Vec::from_iter(health.exposures().iter().map(ToString::to_string));
            return Object::default()
                .with("state", word(health.state))
                .with("spare", health.spare)
                .omit_empty("problems", Json::list(&health.problems))
                .omit_empty("open", open.join("; "))
                .omit_empty("nodes", rows::json(NODE_TITLES, &nodes))
                .omit_empty("keyspaces", rows::json(KEYSPACE_TITLES, &keyspaces))
                .line();
        }
        Format::Lines(Lines::Fields) => format!(
            "\"State\" : {:?}\n\"Spare\" : {}\n\"Problems\" : {:?}\n\n",
            word(health.state),
            health.spare,
            health.problems.join("; "),
        ),
        Format::Lines(Lines::Simple) | Format::Table => format!("{}\n", headline(health)),
    }
    .into_bytes();
    out.extend(rows::print(format, NODE_TITLES, &nodes));
    if format == Format::Lines(Lines::Simple) {
        out.push(b'\n');
    }
    out.extend(rows::print(format, KEYSPACE_TITLES, &keyspaces));
    out
}

const fn word(state: HealthState) -> &'static str {
    match state {
        HealthState::Healthy => "healthy",
        HealthState::Degraded => "degraded",
        HealthState::Unknown => "unknown",
        HealthState::ReadOnly => "read-only",
        HealthState::NoLeader => "no leader",
        HealthState::NoQuorum => "no quorum",
        HealthState::Split => "split",
    }
}

/// The unknown values of an unresponsive member are `-`.
fn node_row(node: &NodeHealth, health: &ClusterHealth) -> [String; 6] {
    let id = node.member.id;
    let (name, address) = (node.name(), address(&node.member.client_urls));
    let none = || "-".to_owned();
    let Some(status) = &node.status else {
        let state = node.silence().unwrap_or_default().trim_start_matches("is ").to_owned();
        return [name, address, state, none(), none(), none()];
    };
    let state = match health.leader() {
        _ if node.member.is_learner => "learner",
        _ if node.has_no_vote() => "non-voting",
        _ if node.has_no_leader() => "no leader",
        _ if node.member.is_standby => "standby",
        Some(leader) if leader == id => "leader",
        _ => "follower",
    };
    let cluster_status = health.cluster_status.as_ref();
    let drained = match cluster_status.filter(|cluster_status| cluster_status.drained.contains(&id))
    {
        None => "",
        Some(cluster_status) if cluster_status.shards_at(id) == 0 => ", drained",
        Some(_) => ", draining",
    };
    let count = |count: Option<usize>| count.map_or_else(none, |count| count.to_string());
    let newest =
        health.nodes.iter().filter_map(|node| Some(node.status.as_ref()?.raft_index)).max();
    [
        name,
        address,
        format!("{state}{drained}{}", if node.member.is_offline { ", offline" } else { "" }),
        count(cluster_status.map(|cluster_status| {
            cluster_status.shards_at(id) + usize::from(!node.member.is_standby)
        })),
        count(cluster_status.map(|cluster_status| {
            cluster_status.led_by(id) + usize::from(health.leader() == Some(id))
        })),
        newest
            .filter(|_| !node.member.is_standby)
            .map_or_else(none, |it| it.saturating_sub(status.raft_applied_index).to_string()),
    ]
}

/// The URLs in the form that `--endpoints` accepts.
fn address(urls: &[String]) -> String {
    let short = |url: &String| url.trim_start_matches("http://").to_owned();
    urls.iter().map(short).collect::<Vec<_>>().join(",")
}

fn keyspace_row(served: &KeyspaceHealth) -> [String; 7] {
    let KeyspaceHealth { name, protocol, shards, led, moving, spare, bytes, .. } = served;
    let [shards, led, moving, spare] = [shards, led, moving, spare].map(ToString::to_string);
    [name.clone(), protocol.clone(), shards, led, moving, spare, size(*bytes)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::own::{Keyspace, Shard};
    use client::wire::{Member, StatusResponse};
    use diagnosis::cluster_status::ClusterStatus;

    fn cluster(up: u64) -> ClusterHealth {
        let node = |id: u64| NodeHealth {
            member: Member {
                id,
                name: format!("n{id}"),
                client_urls: vec![format!("http://n{id}:2379")],
                ..Member::default()
            },
            status: (id <= up).then(|| StatusResponse {
                leader: 1,
                raft_index: 9,
                raft_applied_index: 10 - id,
                ..StatusResponse::default()
            }),
            misrouted_url: None,
            replica: None,
        };
        ClusterHealth::new((1..=3).map(node).collect(), "zab", None)
    }

    #[test]
    fn the_first_line_is_a_summary() {
        let status = headline(&cluster(3));
        let unknown = "unknown: cannot determine whether all keys can be written\n";
        assert!(status.starts_with(&format!("{unknown}  the status of")), "{status}");
        assert!(
            headline(&cluster(1)).starts_with("no quorum: some or all keys cannot be written\n")
        );
    }

    #[test]
    fn each_member_and_keyspace_has_a_line() {
        let status = cluster_health(Format::Lines(Lines::Simple), &cluster(2));
        let status = String::from_utf8_lossy(&status);
        let rows: Vec<Vec<&str>> =
            status.lines().map(|line| line.split_whitespace().collect()).collect();
        assert!(rows.contains(&vec!["n2", "n2:2379", "follower", "-", "-", "1"]), "{status}");
        let silent = ["n3", "n3:2379", "unreachable", "-", "-", "-"];
        assert!(rows.contains(&silent.to_vec()), "{status}");
        assert!(rows.contains(&vec!["default", "zab", "1", "1", "0", "0", "0", "B"]), "{status}");
    }

    /// It was called drained from the first moment on.
    #[test]
    fn a_member_is_drained_when_it_holds_no_shards() {
        for (nodes, state) in [(vec![2, 3], "draining"), (vec![1, 3], "drained")] {
            let shard = Shard { group: 2, nodes, ..Shard::default() };
            let keyspace = Keyspace { shards: vec![shard], ..Keyspace::default() };
            let mut cluster = cluster(3);
            cluster.cluster_status = Some(ClusterStatus::new(vec![keyspace], Vec::new(), vec![2]));
            let status = cluster_health(Format::Lines(Lines::Simple), &cluster);
            let status = String::from_utf8_lossy(&status);
            assert!(status.contains(&format!("follower, {state}  ")), "{status}");
        }
    }

    #[test]
    fn scripts_read_one_object() {
        let status = cluster_health(Format::Lines(Lines::Json), &cluster(1));
        let status = String::from_utf8_lossy(&status);
        assert!(
            status.starts_with("{\"state\":\"no quorum\",\"spare\":0,\"problems\":["),
            "{status}"
        );
    }
}
