//! Formats the output of `status`, `upgrade` and `encryption status`.

use super::format::{Format, Lines};
use super::object::{Json, Object};
use super::table::Table;
use client::own::{EncryptionState, MemberVersions, UpgradeStatusResponse};
use diagnosis::encryption::{self, Stage};
use diagnosis::health::{ClusterHealth, KeyspaceHealth, NodeHealth};
use diagnosis::size::size;
use diagnosis::summary::NodeSummary;
use diagnosis::upgrade::{self, FINISH, Upgrade};
use std::fmt::Write;

const NODE_TITLES: [&str; 6] = ["Node", "Address", "State", "Shards", "Leads", "Behind"];
const VERSION_TITLES: [&str; 4] = ["Node", "Oldest", "Newest", "Responds"];
const ENCRYPTION_TITLES: [&str; 5] = ["Node", "State", "Master key", "Data key", "Left"];
const KEYSPACE_TITLES: [&str; 7] =
    ["Keyspace", "Protocol", "Shards", "Led", "Moving", "Spare", "Data"];

/// A one-line summary, then one line per problem.
pub(crate) fn headline(health: &ClusterHealth) -> String {
    let mut out = format!("{}\n", health.sentence());
    for problem in &health.problems {
        let _ = writeln!(out, "  {problem}");
    }
    if let Some(hint) = &health.hint {
        let _ = writeln!(out, "  try: {hint}");
    }
    let exposure = health.exposure();
    for line in exposure.summary() {
        let _ = writeln!(out, "{line}");
    }
    for opening in exposure.openings() {
        let _ = writeln!(out, "exposed: {opening}");
    }
    if let Some(upgrade) = health.upgrade.as_ref().filter(|it| it.is_under_way()) {
        let _ = write!(out, "upgrade: {}", upgrade_headline(upgrade));
    }
    out
}

/// The cluster version and what holds it back, then a line for each member. Those that were not `reached` show what
/// they last reported.
pub(crate) fn upgrade(format: Format, status: &UpgradeStatusResponse, reached: &[u64]) -> Vec<u8> {
    let cell = |version: u32| if version == 0 { "-".to_owned() } else { version.to_string() };
    let responds = |id| if reached.contains(&id) { "yes" } else { "no" }.to_owned();
    let row = |it: &MemberVersions| {
        [upgrade::name(it), cell(it.oldest), cell(it.newest), responds(it.id)]
    };
    let mut nodes: Vec<_> = status.members.iter().map(row).collect();
    nodes.sort_unstable();
    let nodes = Table::new(VERSION_TITLES, nodes);
    let upgrade = Upgrade::new(status);
    let mut out = match format {
        Format::Lines(Lines::Json) => {
            return Object::default()
                .with("cluster_version", u64::from(upgrade.current))
                .omit_empty("awaited", Json::list(&upgrade.awaited))
                .omit_empty("nodes", nodes.json())
                .line();
        }
        Format::Lines(Lines::Fields | Lines::Protobuf) => {
            format!("\"ClusterVersion\" : {}\n\n", upgrade.current)
        }
        Format::Lines(Lines::Simple) | Format::Table => format!("{}\n", upgrade_headline(&upgrade)),
    }
    .into_bytes();
    out.extend(nodes.print(format));
    out
}

/// The state of the cluster, then a line for each member, by name. One that has not answered has no state.
pub(crate) fn encryption(format: Format, members: &[(String, Option<EncryptionState>)]) -> Vec<u8> {
    let key = |id: u64| if id == 0 { "-".to_owned() } else { format!("{id:016x}") };
    let row = |(name, state): &(String, Option<EncryptionState>)| {
        let known = state.unwrap_or_default();
        let left = encryption::left(&known).unwrap_or_else(|| "-".into());
        [
            name.clone(),
            Stage::of(state.as_ref()).name().into(),
            key(known.master_key),
            key(known.data_key),
            left,
        ]
    };
    let nodes = Table::new(ENCRYPTION_TITLES, members.iter().map(row));
    let stages: Vec<_> =
        members.iter().map(|(name, it)| (name.clone(), Stage::of(it.as_ref()))).collect();
    let worst = encryption::worst(&stages).name();
    let mut out = match format {
        Format::Lines(Lines::Json) => {
            return Object::default().with("state", worst).with("nodes", nodes.json()).line();
        }
        Format::Lines(Lines::Fields | Lines::Protobuf) => format!("\"State\" : \"{worst}\"\n\n"),
        Format::Lines(Lines::Simple) | Format::Table => {
            format!("{}\n", encryption::headline(&stages))
        }
    }
    .into_bytes();
    out.extend(nodes.print(format));
    out
}

fn upgrade_headline(upgrade: &Upgrade) -> String {
    if upgrade.is_under_way() && upgrade.awaited.is_empty() {
        format!("{upgrade}\n  try: {FINISH}\n")
    } else {
        format!("{upgrade}\n")
    }
}

/// The headline, then a line for each member and keyspace.
pub(crate) fn cluster_health(format: Format, health: &ClusterHealth) -> Vec<u8> {
    let nodes = Table::new(NODE_TITLES, health.nodes.iter().map(|node| node_row(node, health)));
    let keyspaces = Table::new(KEYSPACE_TITLES, health.keyspaces.iter().map(keyspace_row));
    let mut out = match format {
        Format::Lines(Lines::Json) => {
            let exposure = health.exposure();
            let open = Vec::from_iter(exposure.openings().iter().map(ToString::to_string));
            return Object::default()
                .with("state", health.state.word())
                .with("spare", health.spare)
                .omit_empty("problems", Json::list(&health.problems))
                .with("access", exposure.word())
                .with("unauthenticated", super::doctor::apis(&exposure))
                .omit_empty("open", open.join("; "))
                .omit_empty("nodes", nodes.json())
                .omit_empty("keyspaces", keyspaces.json())
                .line();
        }
        Format::Lines(Lines::Fields | Lines::Protobuf) => format!(
            "\"State\" : {:?}\n\"Spare\" : {}\n\"Problems\" : {:?}\n\n",
            health.state.word(),
            health.spare,
            health.problems.join("; "),
        ),
        Format::Lines(Lines::Simple) | Format::Table => format!("{}\n", headline(health)),
    }
    .into_bytes();
    out.extend(nodes.print(format));
    if format == Format::Lines(Lines::Simple) {
        out.push(b'\n');
    }
    out.extend(keyspaces.print(format));
    out
}

/// What is not known is `-`.
fn node_row(node: &NodeHealth, health: &ClusterHealth) -> [String; 6] {
    fn cell(count: Option<impl ToString>) -> String {
        count.map_or_else(|| "-".to_owned(), |count| count.to_string())
    }
    let NodeSummary { address, state, shards, leads, behind } = health.summarize(node);
    [node.name(), address, state, cell(shards), cell(leads), cell(behind)]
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
    use diagnosis::cluster_status::{ClusterStatus, Liveness};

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
            liveness: Liveness::Silent,
        };
        ClusterHealth::new((1..=3).map(node).collect(), "zab", None)
    }

    #[test]
    fn status_headline_states_whether_keys_can_be_written() {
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
    fn status_is_printed_as_one_json_object() {
        let status = cluster_health(Format::Lines(Lines::Json), &cluster(1));
        let status = String::from_utf8_lossy(&status);
        assert!(
            status.starts_with("{\"state\":\"no quorum\",\"spare\":0,\"problems\":["),
            "{status}"
        );
    }
}
