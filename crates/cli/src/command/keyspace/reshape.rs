//! Implements `keyspace set` with `--shards`, `--partition` or `--protocol`.

use super::rebuild::{
    RebuildSpec, check_no_other, check_space, confirm_plan, execute, first_group, require_leaders,
    running, shape_of, size_to_copy, status_after_elections,
};
use super::{partition, set_quota, unknown};
use crate::args::KeyspaceSetArgs;
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::output::write;
use crate::print;
use base::limits::GROUPS_MAX;
use client::own::{CreateKeyspaceRequest, Keyspace, RebuildPlan, UpgradeStatusRequest};
use client::wire::RangeRequest;
use diagnosis::cluster_status::{ClusterStatus, STAGING};
use diagnosis::text::size::{counted, limit, size};

/// The cluster version from which etcd keyspaces are copied while writes continue.
const ONLINE_SINCE_VERSION: u32 = 3;

/// The approximate throughput of a copy that pauses writes, on a small machine.
const KEYS_PER_SECOND: u64 = 50_000;
const BYTES_PER_SECOND: u64 = 30 << 20;

/// Reshapes a keyspace and updates its quota. A higher quota is applied before the copy, which may
/// need it. A lower quota is applied only after the copy succeeds.
pub(super) async fn run(args: &KeyspaceSetArgs, context: &ClientContext) -> Result<(), Failure> {
    let KeyspaceSetArgs { name, quota, consent, .. } = args;
    let mut quota = *quota;
    if let Some(bytes) = quota.filter(|_| !consent.yes) {
        check_quota(args, bytes, context).await?;
    }
    if args.shards.is_some() || args.protocol.is_some() || args.partition.is_some() {
        if name == "default" {
            return Err(Failure::arguments(
                "the default keyspace always has one shard and uses the cluster's protocol\n  \
                 try: copy it to a new keyspace with: trimaran recover keyspace default --from \
                 FILE --as NEW",
            ));
        }
        let status = status_after_elections(name, context).await?;
        let old = status.keyspace(name).ok_or_else(|| unknown(name))?;
        if let Some(order) = order(args, &status, old)? {
            let is_higher = |bytes| bytes == 0 || Some(bytes) > status.quota(old);
            let risk = risk(old, &order.shape);
            let version = context.client.send(UpgradeStatusRequest {}).await?.cluster_version;
            let mut lines = describe(&status, old, &order.shape, risk, version);
            if status.keys(old) > 1 {
                lines.extend(single_partition_warning(&order.shape, context).await);
            }
            let lowers_quota = quota.is_some_and(|it| !is_higher(it));
            if args.replicas.is_some() || lowers_quota {
                lines.push(
                    "--replicas and a lower --quota are applied after the switch, so run this \
                     command again if it is interrupted."
                        .into(),
                );
            }
            if !confirm_plan(&lines, risk, consent)? {
                return check_space(&order, &status, context).await;
            }
            if let Some(higher) = quota.take_if(|it| is_higher(*it)) {
                set_quota(name, higher, context).await?;
            }
            execute(order, &status, context).await?;
        } else {
            let shards = counted(old.shards.len(), "shard");
            write(format!("{name} already has {shards} using {}\n", old.protocol))?;
        }
    }
    let Some(bytes) = quota else { return Ok(()) };
    set_quota(name, bytes, context).await
}

/// Rejects a lower quota that may stop writes.
async fn check_quota(
    args: &KeyspaceSetArgs,
    bytes: u64,
    context: &ClientContext,
) -> Result<(), Failure> {
    let KeyspaceSetArgs { name, shards, partition, .. } = args;
    let status = status_after_elections(name, context).await?;
    let is_redistributed = shards.is_some() || partition.is_some();
    if status.keyspace(name).is_none_or(|it| status.fits_quota(it, bytes, is_redistributed)) {
        return Ok(());
    }
    Err(Failure::error(format!(
        "nothing was changed: {name} may not fit in this quota, in which case it would reject \
         puts\n  try: check its size with `trimaran keyspace show {name}`, or add --yes to proceed"
    )))
}

/// Plans the rebuild. Returns `None` if the keyspace already has the requested layout.
fn order(
    args: &KeyspaceSetArgs,
    status: &ClusterStatus,
    old: &Keyspace,
) -> Result<Option<RebuildSpec>, Failure> {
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
            "{} must have a single shard, because only etcd API keyspaces can be sharded",
            old.name
        )));
    }
    // The replica count is changed after the copy, when it would be too late to report this.
    let members = status.members.len();
    if let Some(replicas) = args.replicas.filter(|it| *it as usize > members) {
        return Err(Failure::error(format!(
            "nothing was changed: not enough members for {replicas} replicas (only {members} \
             available)"
        )));
    }
    let plan = RebuildPlan { replaces: first_group(old), ..RebuildPlan::default() };
    let mut size = size_to_copy(status, old, &plan, Default::default());
    if shape.shards as usize != old.shards.len() || shape.partition != old.partition {
        size.largest = Default::default();
    }
    let needed = size.all.small + size.all.large;
    let quota = args.quota.map_or(status.quota(old), |it| (it > 0).then_some(it));
    if let Some(quota) = quota.filter(|it| *it < needed && running(status).is_none()) {
        return Err(Failure::error(format!(
            "nothing was changed: the data of {} needs {}, which exceeds the quota of {}\n  \
             try: delete keys, or pass a higher --quota",
            old.name,
            limit(needed),
            limit(quota)
        )));
    }
    let order = RebuildSpec { shape, plan, size, upload: None };
    check_no_other(status, Some(&order))?;
    require_leaders(status, old)?;
    let others = status.keyspaces.iter().filter(|it| !it.name.ends_with(STAGING));
    let left = GROUPS_MAX.saturating_sub(others.map(|it| it.shards.len()).sum());
    if order.shape.shards as usize > left {
        return Err(Failure::error(format!(
            "nothing was changed: the cluster only has capacity for {} in addition to the \
             existing ones",
            counted(left, "new shard")
        )));
    }
    Ok(Some(order))
}

/// Returns a warning if the new partition rule would put all existing keys in one shard. This is
/// only advice, so nothing is returned if the keys cannot be read.
async fn single_partition_warning(
    shape: &CreateKeyspaceRequest,
    context: &ClientContext,
) -> Option<String> {
    let rule = shape.partition.filter(|_| shape.shards > 1)?;
    let partition = placement::partition::Partition {
        delimiter: rule.delimiter.try_into().ok()?,
        depth: rule.depth.try_into().ok()?,
        skips_leading_delimiter: rule.skips_leading_delimiter,
    };
    let client = context.client.in_keyspace(&shape.name).ok()?;
    let first_key_from = async |key: Vec<u8>| {
        let request = RangeRequest {
            key: key.into(),
            range_end: vec![0].into(),
            limit: 1,
            keys_only: true,
            ..RangeRequest::default()
        };
        Some(client.send(request).await.ok()?.kvs.into_iter().next().map(|it| it.key))
    };
    let first = first_key_from(vec![0]).await??;
    let end = client::prefix_end(partition.part(&first));
    let prefix = partition.common(&first, &end)?;
    if first_key_from(end.clone()).await?.is_some() {
        return None;
    }
    Some(format!(
        "Warning: every key starts with \"{}\", so they would all be stored in one shard. To \
         spread them, use --partition '{}:{}'.",
        prefix.escape_ascii(),
        partition.delimiter.escape_ascii(),
        rule.depth + 1
    ))
}

/// Describes the guarantee that clients would lose with the new layout, if any.
fn risk(old: &Keyspace, shape: &CreateKeyspaceRequest) -> Option<&'static str> {
    let is_partitioned = shape.partition.is_some_and(|it| it.depth > 0);
    if shape.shards > 1 && old.shards.len() == 1 && !is_partitioned {
        Some(
            "a keyspace with multiple shards does not have exact etcd semantics: each shard has \
             its own revisions, and transactions and watches cannot span shards. Locks and \
             elections will stop working unless you also pass --partition",
        )
    } else if shape.shards > 1 && old.shards.len() == 1 {
        Some(
            "a keyspace with multiple shards does not have exact etcd semantics: each shard has \
             its own revisions, and transactions, watches and locks cannot span shards",
        )
    } else if shape.shards > 1 && shape.partition != old.partition {
        Some(
            "changing the partition rule may separate keys that transactions, watches or locks \
             need in the same shard",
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
    cluster_version: u32,
) -> Vec<String> {
    let keys = status.keys(old);
    let bytes: u64 = status.shards_of(old).map(|it| it.bytes).sum();
    let seconds = 1 + (keys / KEYS_PER_SECOND).max(bytes / BYTES_PER_SECOND);
    let name = &old.name;
    let mut lines = vec![
        format!(
            "{name}: change from {} ({}) to {} ({})",
            counted(old.shards.len(), "shard"),
            old.protocol,
            counted(shape.shards, "shard"),
            shape.protocol
        ),
        format!(
            "It contains {} ({}). The members need space for a second copy until the switch.",
            counted(keys, "key"),
            size(bytes)
        ),
    ];
    let is_etcd = config::is_sharded(name);
    if is_etcd && cluster_version >= ONLINE_SINCE_VERSION {
        lines.push(
            "Reads and writes will continue during the copy, and wait briefly for the switch."
                .into(),
        );
        lines.push(
            "Leases and locks are preserved, but history is not. A watch continues if it is up to \
             date and its keys stay in one shard."
                .into(),
        );
    } else {
        lines.push(format!(
            "Reads will continue. Writes will be delayed or rejected for an estimated {seconds} s."
        ));
        lines.extend(is_etcd.then(|| {
            format!(
                "Writes could continue during the copy, but the cluster is still at version \
                 {cluster_version}. To enable that, first run: trimaran upgrade finish"
            )
        }));
        lines.push(
            "Leases and sessions are preserved, but history is not. Watchers may have to read the \
             current state again, and etcd clients waiting for a lock may fail."
                .into(),
        );
    }
    lines.push(format!("To cancel before the switch, run: trimaran keyspace cancel {name}"));
    lines.extend((shape.partition != old.partition).then(|| {
        format!(
            "New partition rule (the part of each key that is hashed): {}.",
            print::partition(shape.partition.as_ref())
        )
    }));
    lines.extend(risk.map(|it| format!("Warning: {it}.")));
    lines
}
