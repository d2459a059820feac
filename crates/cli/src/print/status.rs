//! Formats the output of `status`, `member list`, `upgrade` and `encryption status`.

use super::etcdctl::cluster as etcdctl;
use super::format::{Format, Lines};
use super::object::{Json, Object};
use super::table::Table;
use client::own::{EncryptionState, MemberVersions, UpgradeStatusResponse};
use client::wire::{Member, MemberListResponse};
use diagnosis::encryption::{self, Stage};
use diagnosis::health::{ClusterHealth, HealthState, KeyspaceHealth, NodeHealth};
use diagnosis::memory::LowMemory;
use diagnosis::summary::MemberSummary;
use diagnosis::text::escape;
use diagnosis::text::size::size;
use diagnosis::upgrade::{self, FINISH, Upgrade};
use std::fmt::Write;

const STATUS_TITLES: [&str; 8] =
    ["Member", "Address", "Role", "Health", "Mode", "Shards", "Leads", "Behind"];
const MEMBER_TITLES: [&str; 10] =
    ["Member", "ID", "Peer", "Role", "Health", "Mode", "Shards", "Leads", "Zone", "Weight"];
const VERSION_TITLES: [&str; 4] = ["Member", "Oldest", "Newest", "Responds"];
const ENCRYPTION_TITLES: [&str; 5] = ["Member", "State", "Master key", "Data key", "Left"];
const KEYSPACE_TITLES: [&str; 7] =
    ["Keyspace", "Protocol", "Shards", "Led", "Moving", "Spare", "Data"];

/// Formats a one-line summary, followed by one line per problem.
pub(crate) fn headline(health: &ClusterHealth) -> String {
    let mut out = format!("{}\n", escape(&health.sentence()));
    for problem in &health.problems {
        let _ = writeln!(out, "  {}", escape(problem));
    }
    if let Some(hint) = &health.hint {
        let _ = writeln!(out, "  try: {}", escape(hint));
    }
    let exposure = health.exposure();
    for line in exposure.summary() {
        let _ = writeln!(out, "{}", escape(&line));
    }
    for opening in exposure.openings() {
        let _ = writeln!(out, "exposed: {}", escape(&opening.to_string()));
    }
    if let Some(upgrade) = health.upgrade.as_ref().filter(|it| it.is_under_way()) {
        let _ = write!(out, "upgrade: {}", upgrade_headline(upgrade));
    }
    out
}

/// Formats the cluster version and anything blocking an upgrade, followed by one row per member.
/// Members that are not in `reached` show the versions that they last reported.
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
                .omit_empty("members", nodes.json())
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

/// Formats the cluster's encryption state, followed by one row per member. The state is `None` for
/// members that did not respond.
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
            return Object::default().with("state", worst).with("members", nodes.json()).line();
        }
        Format::Lines(Lines::Fields | Lines::Protobuf) => format!("\"State\" : \"{worst}\"\n\n"),
        Format::Lines(Lines::Simple) | Format::Table => {
            format!("{}\n", escape(&encryption::headline(&stages)))
        }
    }
    .into_bytes();
    out.extend(nodes.print(format));
    out
}

fn upgrade_headline(upgrade: &Upgrade) -> String {
    let state = escape(&upgrade.to_string());
    if upgrade.is_under_way() && upgrade.awaited.is_empty() {
        format!("{state}\n  try: {FINISH}\n")
    } else {
        format!("{state}\n")
    }
}

/// Formats the headline, followed by the member and keyspace tables.
pub(crate) fn cluster_health(format: Format, health: &ClusterHealth) -> Vec<u8> {
    let nodes = Table::new(STATUS_TITLES, health.nodes.iter().map(|node| node_row(node, health)));
    let keyspaces = Table::new(KEYSPACE_TITLES, health.keyspaces.iter().map(keyspace_row));
    let low_memory = LowMemory::find(health);
    let mut out = match format {
        Format::Lines(Lines::Json) => {
            let usage = |it: &LowMemory| {
                let member = Object::default().with("member", &it.name);
                member.with("used_bytes", it.used).with("limit_bytes", it.limit)
            };
            let exposure = health.exposure();
            let open = Vec::from_iter(exposure.openings().iter().map(ToString::to_string));
            return Object::default()
                .with("state", health.state.word())
                .with("spare", health.spare)
                .omit_empty("problems", Json::list(&health.problems))
                .omit_empty("low_memory", Json::list(low_memory.iter().map(usage)))
                .with("access", exposure.word())
                .with("unauthenticated", super::doctor::apis(&exposure))
                .omit_empty("open", open.join("; "))
                .omit_empty("members", nodes.json())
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
    if format == Format::Lines(Lines::Simple) {
        out.extend(replica_note(health).unwrap_or_default().into_bytes());
        for low in low_memory {
            let low = escape(&low.to_string());
            out.extend(format!("\n{low}. For advice, run: trimaran doctor\n").into_bytes());
        }
    }
    out
}

/// Explains why a healthy cluster tolerates fewer failures than its number of voters suggests.
fn replica_note(health: &ClusterHealth) -> Option<String> {
    let (default, others) = health.keyspaces.split_first()?;
    let weakest = others.iter().min_by_key(|it| it.spare)?;
    (health.state == HealthState::Healthy && weakest.spare < default.spare).then(|| {
        format!(
            "\nThe replica count of {0} limits the fault tolerance. To raise it, run: trimaran \
             keyspace set {0} --replicas {1}\n",
            weakest.name,
            2 * default.spare + 1
        )
    })
}

/// Formats one row per member. JSON output also includes etcd's fields, for scripts written for
/// `etcdctl member list`.
pub(crate) fn member_list(
    format: Format,
    hex: bool,
    listed: &MemberListResponse,
    health: &ClusterHealth,
) -> Vec<u8> {
    let row = |node: &NodeHealth| {
        let Member { id, peer_urls, zone, weight, .. } = &node.member;
        let summary = health.summarize(node);
        [
            cell(Some(&node.member.name).filter(|it| !it.is_empty())),
            format!("{id:x}"),
            peer_urls.join(","),
            summary.role.word().into(),
            summary.health.word().into(),
            summary.mode.word().into(),
            cell(summary.shards),
            cell(summary.leads),
            cell(Some(zone).filter(|it| !it.is_empty())),
            weight.max(&1).to_string(),
        ]
    };
    let object = |node: &NodeHealth| {
        let summary = health.summarize(node);
        etcdctl::member_json(&node.member, hex)
            .with("role", summary.role.word())
            .with("health", summary.health.word())
            .with("mode", summary.mode.word())
            .with("shards", cell(summary.shards))
            .with("leads", cell(summary.leads))
            .omit_empty("zone", &node.member.zone)
            .with("weight", u64::from(node.member.weight.max(1)))
    };
    match format {
        Format::Lines(Lines::Json) => etcdctl::header_json(listed.header.as_ref(), hex)
            .omit_empty("members", Json::list(health.nodes.iter().map(object)))
            .line(),
        Format::Lines(Lines::Fields | Lines::Protobuf) => etcdctl::members(format, hex, listed),
        Format::Lines(Lines::Simple) | Format::Table => {
            Table::new(MEMBER_TITLES, health.nodes.iter().map(row)).print(format)
        }
    }
}

/// Formats an optional value, using `-` if it is unknown.
fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

fn node_row(node: &NodeHealth, cluster: &ClusterHealth) -> [String; 8] {
    let MemberSummary { address, role, health, mode, shards, leads, behind } =
        cluster.summarize(node);
    let [role, health, mode] = [role.word(), health.word(), mode.word()].map(String::from);
    [node.name(), address, role, health, mode, cell(shards), cell(leads), cell(behind)]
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
    use client::wire::StatusResponse;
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
            liveness: Liveness::Unresponsive,
        };
        ClusterHealth::new((1..=3).map(node).collect(), "zab", None)
    }

    #[test]
    fn the_keyspace_that_limits_fault_tolerance_is_named() {
        let keyspace = |name: &str| {
            let mut keyspace = cluster(3).keyspaces.remove(0);
            keyspace.name = name.into();
            keyspace.spare = 1;
            keyspace
        };
        let keyspaces = vec![keyspace("default"), keyspace("orders")];
        let mut health = ClusterHealth { state: HealthState::Healthy, keyspaces, ..cluster(3) };
        assert_eq!(replica_note(&health), None);
        health.keyspaces[1].spare = 0;
        assert!(replica_note(&health).unwrap().contains("keyspace set orders --replicas 3"));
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
        assert!(
            rows.contains(&vec!["n2", "n2:2379", "voter", "up", "active", "-", "-", "1"]),
            "{status}"
        );
        let unresponsive = ["n3", "n3:2379", "voter", "down", "active", "-", "-", "-"];
        assert!(rows.contains(&unresponsive.to_vec()), "{status}");
        assert!(rows.contains(&vec!["default", "zab", "1", "1", "0", "0", "0", "B"]), "{status}");
    }

    /// Regression test: a member used to be shown as drained as soon as draining began.
    #[test]
    fn a_member_is_drained_when_it_holds_no_shards() {
        for (nodes, state) in [(vec![2, 3], "draining"), (vec![1, 3], "drained")] {
            let shard = Shard { group: 2, nodes, ..Shard::default() };
            let keyspace = Keyspace { shards: vec![shard], ..Keyspace::default() };
            let mut cluster = cluster(3);
            cluster.cluster_status = Some(ClusterStatus::new(vec![keyspace], Vec::new(), vec![2]));
            let status = cluster_health(Format::Lines(Lines::Simple), &cluster);
            let status = String::from_utf8_lossy(&status);
            assert!(status.contains(&format!("  {state}  ")), "{status}");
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
