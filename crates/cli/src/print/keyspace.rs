//! Formats lists of keyspaces and shards.

use super::format::Format;
use super::table::Table;
use client::own::{Held, Keyspace, Partition, Shard};
use client::{Error, ShardDeletions};
use diagnosis::cluster_status::{ClusterStatus, DEFAULT};
use diagnosis::text::size::{limit, size};
use offline::rescue::Chosen;
use std::cmp::Reverse;

const KEYSPACE_TITLES: [&str; 9] = [
    "Keyspace",
    "Shards",
    "Replicas",
    "Protocol",
    "Partition",
    "Keys",
    "Size",
    "Quota",
    "Requests/s",
];
const SURVIVOR_TITLES: [&str; 9] = [
    "Keyspace",
    "Shard",
    "Newest",
    "Term",
    "Index",
    "Revision",
    "Keys",
    "Unconfirmed",
    "Unrecoverable",
];
const SHARD_TITLES: [&str; 8] =
    ["Keyspace", "Shard", "Group", "Leader", "Members", "Revision", "Keys", "Size"];
const BUSIEST_TITLES: [&str; 8] =
    ["Keyspace", "Shard", "Leader", "Reads/s", "Writes/s", "Written/s", "Keys", "Size"];
const DELETION_TITLES: [&str; 3] = ["Shard", "Deleted", "Error"];

/// Formats a table with one row per keyspace.
pub(crate) fn keyspaces(format: Format, cluster_status: &ClusterStatus) -> Vec<u8> {
    let row = |keyspace: &Keyspace| {
        let replicas = keyspace.shards.iter().map(|shard| shard.nodes.len()).min();
        let groups = keyspace.shards.iter().map(|shard| shard.group);
        [
            keyspace.name.clone(),
            keyspace.shards.len().to_string(),
            replicas.unwrap_or_default().to_string(),
            keyspace.protocol.clone(),
            partition(keyspace.partition.as_ref()),
            cluster_status.keys(keyspace).to_string(),
            size(groups.clone().filter_map(|it| cluster_status.of(it)).map(|it| it.bytes).sum()),
            cluster_status.quota(keyspace).map_or_else(|| "-".into(), limit),
            groups.map(|it| cluster_status.requests(it)).sum::<u64>().to_string(),
        ]
    };
    Table::new(KEYSPACE_TITLES, cluster_status.keyspaces.iter().map(row)).print(format)
}

/// Formats a table with one row per shard.
pub(crate) fn shards(format: Format, cluster_status: &ClusterStatus) -> Vec<u8> {
    let row = |keyspace: &Keyspace, number: usize, shard: &Shard| {
        let held = cluster_status.of(shard.group).cloned().unwrap_or_default();
        let Held { leader, revision, keys, bytes, .. } = held;
        let leader = if leader == 0 { "-".to_owned() } else { cluster_status.name(leader) };
        [
            keyspace.name.clone(),
            number.to_string(),
            shard.group.to_string(),
            leader,
            cluster_status.names(&shard.nodes) + if shard.moving { " (moving)" } else { "" },
            revision.to_string(),
            keys.to_string(),
            size(bytes),
        ]
    };
    let all = cluster_status.keyspaces.iter().flat_map(|keyspace| {
        let shards = keyspace.shards.iter().enumerate();
        shards.map(move |(number, shard)| row(keyspace, number, shard))
    });
    Table::new(SHARD_TITLES, all).print(format)
}

/// Formats a table of the `count` shards with the most requests.
pub(crate) fn busiest(
    format: Format,
    cluster_status: &ClusterStatus,
    with_default: bool,
    count: usize,
) -> Vec<u8> {
    let others = cluster_status.keyspaces.iter().flat_map(|keyspace| {
        keyspace.shards.iter().zip(0..).map(|(it, number)| (&*keyspace.name, number, it.group))
    });
    let default = with_default.then_some(("default", 0, DEFAULT));
    let mut all: Vec<(&str, usize, u64)> = default.into_iter().chain(others).collect();
    all.sort_by_key(|(.., group)| Reverse(cluster_status.requests(*group)));
    let row = |(name, number, group): (&str, usize, u64)| {
        let Held { leader, keys, bytes, .. } =
            cluster_status.of(group).cloned().unwrap_or_default();
        let load = cluster_status.load(group);
        [
            name.to_owned(),
            number.to_string(),
            if leader == 0 { "-".to_owned() } else { cluster_status.name(leader) },
            load.reads.to_string(),
            load.writes.to_string(),
            size(load.written_bytes),
            keys.to_string(),
            size(bytes),
        ]
    };
    Table::new(BUSIEST_TITLES, all.into_iter().take(count).map(row)).print(format)
}

/// Formats the per-shard results of a deletion.
pub(crate) fn deletions(format: Format, done: &ShardDeletions) -> Vec<u8> {
    let rows = done.shards.iter().enumerate().map(|(number, result)| {
        let (deleted, error) = match result {
            Ok(response) => (response.deleted.to_string(), String::new()),
            Err(error @ Error::UnknownOutcome { .. }) => ("unknown".to_owned(), error.to_string()),
            Err(error) => ("0".to_owned(), error.to_string()),
        };
        [number.to_string(), deleted, error]
    });
    Table::new(DELETION_TITLES, rows).print(format)
}

/// Formats a table of shards and their most recent surviving replicas.
pub(crate) fn survivors(format: Format, chosen: &[Chosen]) -> Vec<u8> {
    let row = |it: &Chosen| {
        let keyspace = it.keyspace.clone();
        let shard = it.shard.to_string();
        let Some(held) = &it.held else {
            let none = || "-".to_owned();
            return [
                keyspace,
                shard,
                "none".into(),
                none(),
                none(),
                none(),
                none(),
                none(),
                none(),
            ];
        };
        let term = held.term.to_string();
        let index = held.index.0.to_string();
        let revision = held.revision.0.to_string();
        let keys = held.keys.to_string();
        let unconfirmed = held.unconfirmed_entries.to_string();
        let lost = held.lost_entries.to_string();
        [keyspace, shard, held.node.clone(), term, index, revision, keys, unconfirmed, lost]
    };
    Table::new(SURVIVOR_TITLES, chosen.iter().map(row)).print(format)
}

/// Describes which part of a key is hashed, such as `whole key` or `up to /`.
pub(crate) fn partition(partition: Option<&Partition>) -> String {
    let Some(Partition { delimiter, depth: depth @ 1.., skips_leading_delimiter }) = partition
    else {
        return "whole key".into();
    };
    let sign = u8::try_from(*delimiter).unwrap_or_default().escape_ascii();
    let rule = if *skips_leading_delimiter { "" } else { ", even if leading" };
    match depth {
        1 => format!("up to {sign}{rule}"),
        depth => format!("up to {sign} (occurrence {depth}){rule}"),
    }
}
