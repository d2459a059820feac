//! `keyspace set --shards`, `--partition` and `--protocol`.

use super::rebuild::{
    RebuildOrder, carry_out, check_no_other, check_room, consent_to, first_group, require_leaders,
    shape_of, size_to_copy, status_after_elections,
};
use super::{partition, set_quota, unknown};
use crate::args::KeyspaceSetArgs;
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::output::write;
use crate::print;
use base::limits::GROUPS_MAX;
use client::own::{CreateKeyspaceRequest, Keyspace, RebuildPlan};
use diagnosis::cluster_status::{ClusterStatus, STAGING};
use diagnosis::size::{counted, size};

/// What a copy manages in a second on a small machine (docs/guides/rebuilds.md).
const KEYS_PER_SECOND: u64 = 50_000;
const BYTES_PER_SECOND: u64 = 30 << 20;

/// Sets the quota too: a higher one before the copy, which may need it, and a lower one only when that has succeeded.
pub(super) async fn run(args: &KeyspaceSetArgs, context: &ClientContext) -> Result<(), Failure> {
    let KeyspaceSetArgs { name, quota, consent, .. } = args;
    let mut quota = *quota;
    if args.shards.is_some() || args.protocol.is_some() || args.partition.is_some() {
        if name == "default" {
            return Err(Failure::arguments(
                "default has one shard, and the protocol of the cluster\n  try: trimaran recover keyspace default --from FILE --as NEW",
            ));
        }
        let status = status_after_elections(name, context).await?;
        let old = status.keyspace(name).ok_or_else(|| unknown(name))?;
        if let Some(order) = order(args, &status, old)? {
            let risk = risk(old, &order.shape);
            if !consent_to(&describe(&status, old, &order.shape, risk), risk, consent)? {
                return check_room(&order, &status, context).await;
            }
            if let Some(higher) = quota.take_if(|it| *it == 0 || Some(*it) > status.quota(old)) {
                set_quota(name, higher, context).await?;
            }
            carry_out(order, &status, context).await?;
        } else {
            let shards = counted(old.shards.len(), "shard");
            write(format!("{name} has {shards} of {} already\n", old.protocol))?;
        }
    }
    let Some(bytes) = quota else { return Ok(()) };
    set_quota(name, bytes, context).await
}

/// `None` if the keyspace has these shards, and keeps them.
fn order(
    args: &KeyspaceSetArgs,
    status: &ClusterStatus,
    old: &Keyspace,
) -> Result<Option<RebuildOrder>, Failure> {
    let mut shape = shape_of(old);
    shape.shards = args.shards.unwrap_or(shape.shards);
    shape.protocol = args.protocol.clone().unwrap_or(shape.protocol);
    if let Some(text) = &args.partition {
        let mut wanted = partition(text)?;
        if let Some(before) = old.partition.filter(|it| it.depth > 0) {
            wanted.skips_leading_delimiter = before.skips_leading_delimiter;
        }
        shape.partition = Some(wanted);
    }
    if shape == shape_of(old) {
        let is_rebuilt = status.rebuild.as_ref().is_some_and(|it| it.name == old.name);
        return if is_rebuilt { check_no_other(status, None).map(|()| None) } else { Ok(None) };
    }
    if shape.shards > 1 && !config::is_sharded(&old.name) {
        return Err(Failure::arguments(format!(
            "{} has one shard: only the keyspaces of etcd's API can have several",
            old.name
        )));
    }
    let plan = RebuildPlan { replaces: first_group(old), ..RebuildPlan::default() };
    let mut size = size_to_copy(status, old, &plan, Default::default());
    if shape.shards as usize != old.shards.len() || shape.partition != old.partition {
        size.largest = Default::default();
    }
    let order = RebuildOrder { shape, plan, size, upload: None };
    check_no_other(status, Some(&order))?;
    require_leaders(status, old)?;
    let others = status.keyspaces.iter().filter(|it| !it.name.ends_with(STAGING));
    let left = GROUPS_MAX.saturating_sub(others.map(|it| it.shards.len()).sum());
    if order.shape.shards as usize > left {
        return Err(Failure::error(format!(
            "nothing was changed: the cluster can hold {} beside the present ones",
            counted(left, "new shard")
        )));
    }
    Ok(Some(order))
}

/// What clients can no longer do afterwards.
fn risk(old: &Keyspace, shape: &CreateKeyspaceRequest) -> Option<&'static str> {
    if shape.shards > 1 && old.shards.len() == 1 {
        Some(
            "several shards give up etcd's exact semantics: they share no revision, and no transaction, watch or lock spans them",
        )
    } else if shape.shards > 1 && shape.partition != old.partition {
        Some(
            "another partition separates keys that transactions, watches or locks may need in one shard",
        )
    } else {
        None
    }
}

fn describe(
    status: &ClusterStatus,
    old: &Keyspace,
    shape: &CreateKeyspaceRequest,
    risk: Option<&str>,
) -> Vec<String> {
    let keys = status.keys(old);
    let bytes: u64 = status.shards_of(old).map(|it| it.bytes).sum();
    let seconds = 1 + (keys / KEYS_PER_SECOND).max(bytes / BYTES_PER_SECOND);
    let name = &old.name;
    let mut lines = vec![
        format!("{name}: from {} of {} to {} of {}", counted(old.shards.len(), "shard"), old.protocol, counted(shape.shards, "shard"), shape.protocol),
        format!("It has {} in {}. The members need space for a second copy until the switch.", counted(keys, "key"), size(bytes)),
        format!("Reads go on. Writes wait, or are refused as not done, for an estimated {seconds} s."),
        "Leases and sessions stay. History does not: a watcher may be told to read again, and a client of etcd that waits for a lock may fail.".into(),
        format!("Until the switch: trimaran keyspace cancel {name}"),
    ];
    lines.extend((shape.partition != old.partition).then(|| {
        format!("The hashed part of a key becomes: {}.", print::partition(shape.partition.as_ref()))
    }));
    lines.extend(risk.map(|it| format!("Warning: {it}.")));
    lines
}
