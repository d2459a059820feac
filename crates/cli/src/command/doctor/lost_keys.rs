//! Implements `doctor --lost-keys`, which reads every key and lists those whose value cannot be
//! read from any member.
//!
//! A node's background scrub may not have reached a damaged value yet, and another member may still
//! have an intact copy. The only way to tell that a value is lost is to read it from every member.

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

/// Number of keys to read per page. A page that contains a lost value takes the full command
/// timeout on each member.
const PAGE_KEYS: i64 = 512;

pub(super) async fn run(context: &ClientContext) -> Result<(), Failure> {
    let health = status::collect_facts(context).await?;
    let Some(ClusterStatus { keyspaces, .. }) = &health.cluster_status else {
        return Err(Failure::error(
            "failed to get the list of keyspaces from any member\n  \
             try: trimaran status",
        ));
    };
    let members: Vec<Member> = health.nodes.iter().map(|it| it.member.clone()).collect();
    let reached = query_members(context, &members, async |it: Reached| Some(it.client)).await;
    // Operators are advised to delete the listed keys, so never list a key that an unreachable
    // member might still have.
    if let Some((node, _)) = health.nodes.iter().zip(&reached).find(|(_, it)| it.is_none()) {
        return Err(Failure::error(format!(
            "{} is not responding and may still have intact values\n  \
             try: start the member, or remove it if it has failed permanently",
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

/// Prints the lost keys in one keyspace, and returns how many there are.
async fn list(client: &Client, readers: &[Client], keyspace: &str) -> Result<usize, Failure> {
    let mut lost = 0;
    let mut is_current = true;
    let mut from = Some(Bytes::from_static(&[0]));
    while let Some(key) = from.take() {
        let range_end = Bytes::from_static(&[0]);
        let request = RangeRequest { range_end, limit: PAGE_KEYS, keys_only: true, ..get(key) };
        // Prefer a linearizable read, because a stale list could omit lost keys.
        let listed = match client
            .send(RangeRequest { serializable: !is_current, ..request.clone() })
            .await
        {
            Err(error) if is_current && !error.has_cause(Cause::KeyspaceNotFound) => {
                note!(
                    "Warning: a linearizable read of {keyspace} failed, so its most recent keys \
                     may not be checked: {error}"
                );
                is_current = false;
                client.send(request).await
            }
            listed => listed,
        };
        let page = match listed {
            // The keyspace was deleted in the meantime, or it belongs to another API, which keeps
            // its values in memory.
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
                "a member is still catching up and may have intact values\n  \
                 try: trimaran status --wait",
            ));
        }
        lost += keys.len();
        for KeyValue { key, .. } in keys {
            write(format!("{keyspace} {}\n", key.escape_ascii()))?;
        }
    }
    Ok(lost)
}

/// Returns the keys in `listed` whose values cannot be read from this member. Keys that the member
/// has not applied yet are also added to `unapplied`.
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
            // Retry individually, since reading many large values at once may have exceeded the
            // member's memory budget or the timeout.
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

/// Builds a serializable read, which a member serves from its local replica.
fn get(key: Bytes) -> RangeRequest {
    RangeRequest { key, serializable: true, ..RangeRequest::default() }
}
