//! `doctor --lost-keys`: reads every key, and lists those whose value no member can read.
//!
//! The scrub of a node may not have come to a damaged value yet, and another member may have it intact, so only a read at each
//! member shows what is lost.

use crate::command::cluster::fan_out::{Reached, query_members};
use crate::command::cluster::status;
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::os::join_all;
use crate::output::{note, write};
use bytes::Bytes;
use client::mvccpb::KeyValue;
use client::wire::{Member, RangeRequest};
use client::{Cause, Client};
use diagnosis::cluster_status::{ClusterStatus, STAGING};
use std::collections::BTreeSet;

/// The keys that are read at one time. A page with a lost value takes the command's timeout at each member.
const PAGE_KEYS: i64 = 512;

pub(super) async fn run(context: &ClientContext) -> Result<(), Failure> {
    let health = status::collect_facts(context).await?;
    let Some(ClusterStatus { keyspaces, .. }) = &health.cluster_status else {
        return Err(Failure::error("no member lists the keyspaces\n  try: trimaran status"));
    };
    let members: Vec<Member> = health.nodes.iter().map(|it| it.member.clone()).collect();
    let reached = query_members(context, &members, async |it: Reached| Some(it.client)).await;
    // The remedy is to delete the listed keys, so none may be listed that a member still has.
    if let Some((node, _)) = health.nodes.iter().zip(&reached).find(|(_, it)| it.is_none()) {
        return Err(Failure::error(format!(
            "{} does not answer, and may have the values\n  try: start it, or remove it if it is gone for good",
            node.name()
        )));
    }
    let names = keyspaces.iter().map(|it| it.name.as_str()).filter(|it| !it.ends_with(STAGING));
    let mut lost = 0;
    for keyspace in ["default"].into_iter().chain(names) {
        let readers = reached.iter().flatten().map(|it| it.in_keyspace(keyspace));
        let readers = readers.collect::<Result<Vec<_>, _>>()?;
        lost += list(&context.client.in_keyspace(keyspace)?, &readers, keyspace).await?;
    }
    if lost == 0 { Ok(()) } else { Err(Failure::unhealthy()) }
}

/// Prints the lost keys of one keyspace, and returns their number.
async fn list(client: &Client, readers: &[Client], keyspace: &str) -> Result<usize, Failure> {
    let mut lost = 0;
    let mut is_current = true;
    let mut from = Some(Bytes::from_static(&[0]));
    while let Some(key) = from.take() {
        let range_end = Bytes::from_static(&[0]);
        let request = RangeRequest { range_end, limit: PAGE_KEYS, keys_only: true, ..get(key) };
        // A stale list could lack lost keys.
        let listed = match client
            .send(RangeRequest { serializable: !is_current, ..request.clone() })
            .await
        {
            Err(error) if is_current && !error.has_cause(Cause::KeyspaceNotFound) => {
                note!(
                    "Warning: {keyspace} gives no current list, so its newest keys may be left out: {error}"
                );
                is_current = false;
                client.send(request).await
            }
            listed => listed,
        };
        let page = match listed {
            // It was deleted meanwhile, or belongs to another API, whose values stay in memory.
            Err(error) if error.has_cause(Cause::KeyspaceNotFound) => break,
            page => page?,
        };
        from = page.kvs.last().filter(|_| page.more).map(|it| [&it.key[..], &[0]].concat().into());
        let mut keys = page.kvs;
        let mut unapplied = BTreeSet::new();
        for reader in readers {
            keys = unreadable(reader, keys, &mut unapplied).await?;
        }
        if keys.iter().any(|it| unapplied.contains(&it.key)) {
            return Err(Failure::error(
                "a member is catching up, and may have the values\n  try: trimaran status --wait",
            ));
        }
        lost += keys.len();
        for KeyValue { key, .. } in keys {
            write(format!("{keyspace} {}\n", key.escape_ascii()))?;
        }
    }
    Ok(lost)
}

/// Returns the listed keys whose values this member does not give. Adds those that it has yet to apply to `unapplied`.
async fn unreadable(
    reader: &Client,
    listed: Vec<KeyValue>,
    unapplied: &mut BTreeSet<Bytes>,
) -> Result<Vec<KeyValue>, client::Error> {
    let read = async |key: &KeyValue| reader.send(get(key.key.clone())).await.map(|it| it.header);
    let results = join_all(listed.iter().map(&read)).await;
    let mut keys = Vec::new();
    for (key, mut result) in listed.into_iter().zip(results) {
        if result.as_ref().is_err_and(|it| !it.has_cause(Cause::ValueUnreadable)) {
            // So many large values at once may have exceeded the member's budget or the timeout.
            result = read(&key).await;
        }
        match result {
            Ok(Some(header)) if header.revision < key.mod_revision => {
                unapplied.insert(key.key.clone());
                keys.push(key);
            }
            Ok(_) => {}
            Err(error) if error.has_cause(Cause::ValueUnreadable) => keys.push(key),
            Err(error) => return Err(error),
        }
    }
    Ok(keys)
}

/// A member serves this read from its own replica.
fn get(key: Bytes) -> RangeRequest {
    RangeRequest { key, serializable: true, ..RangeRequest::default() }
}
