//! `keyspace set --shards`, `--partition` and `--protocol`.

use super::rebuild::{
    RebuildOrder, carry_out, check_led, consent_to, counted, first_group, shape_of,
};
use super::{cluster_status, partition, set_quota, unknown};
use crate::args::KeyspaceSetArgs;
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::output::{Out, write};
use crate::print;
use client::own::{CreateKeyspaceRequest, Keyspace, RebuildPlan};
use diagnosis::cluster_status::ClusterStatus;
use diagnosis::size::size;

/// What a copy manages in a second on a small machine (docs/guides/rebuilds.md).
const KEYS_PER_SECOND: u64 = 50_000;
const BYTES_PER_SECOND: u64 = 30 << 20;

/// Sets the quota too: a higher one before the copy, which may need it, and a lower one only when that has succeeded.
pub(super) async fn run(
    args: &KeyspaceSetArgs,
    context: &ClientContext,
    out: Out<'_>,
) -> Result<(), Failure> {
    let KeyspaceSetArgs { name, shards, protocol, quota, consent, .. } = args;
    let mut confirmed = None;
    if shards.is_some() || protocol.is_some() || args.partition.is_some() {
        if name == "default" {
            return Err(Failure::arguments(
                "default has one shard, and the protocol of the cluster\n  try: trimaran keyspace restore default --from FILE --as NEW",
            ));
        }
        let status = cluster_status(context).await?;
        let old = status.keyspace(name).ok_or_else(|| unknown(name))?;
        let mut shape = shape_of(old);
        shape.shards = shards.unwrap_or(shape.shards);
        shape.protocol = protocol.clone().unwrap_or(shape.protocol);
        shape.partition = args.partition.as_deref().map(partition).transpose()?.or(shape.partition);
        if shape == shape_of(old) {
            write(
                out,
                format!(
                    "{name} has {} of {} already\n",
                    counted(shape.shards, "shard"),
                    shape.protocol
                ),
            )?;
        } else {
            check_led(&status, old)?;
            let risk = risk(old, &shape);
            if !consent_to(&describe(&status, old, &shape, risk), risk, consent, out)? {
                return Ok(());
            }
            let plan = RebuildPlan { replaces: first_group(old), ..RebuildPlan::default() };
            confirmed = Some((RebuildOrder { shape, plan, upload: None }, status));
        }
    }
    let present = confirmed.as_ref().and_then(|(_, status)| status.quota(status.keyspace(name)?));
    let is_higher = *quota == Some(0) || *quota > present;
    if let Some(bytes) = quota.filter(|_| is_higher) {
        set_quota(name, bytes, context, out).await?;
    }
    if let Some((order, status)) = confirmed {
        carry_out(order, &status, context, out).await?;
    }
    let Some(bytes) = quota.filter(|_| !is_higher) else { return Ok(()) };
    set_quota(name, bytes, context, out).await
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
        "Leases and sessions stay. History does not: a watcher that is behind is told to read again.".into(),
        format!("Until the switch: trimaran keyspace cancel {name}"),
    ];
    lines.extend((shape.partition != old.partition).then(|| {
        format!("The hashed part of a key becomes: {}.", print::partition(shape.partition.as_ref()))
    }));
    lines.extend(risk.map(|it| format!("Warning: {it}.")));
    lines
}
