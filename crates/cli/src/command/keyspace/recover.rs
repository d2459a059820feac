//! Implements `recover shards`, which rebuilds shards that have permanently lost quorum.

use super::rebuild::{
    RebuildSize, RebuildSpec, check_no_other, check_space, confirm_plan, describe_loss, execute,
    first_group, shape_of, size_to_copy,
};
use super::restore::{find, margin, plan_of, warnings, with_backup};
use super::unknown;
use crate::args::RecoverShardsArgs;
use crate::command::cluster::member::is_called;
use crate::command::context::ClientContext;
use crate::command::snapshot::fault::failure;
use crate::failure::Failure;
use crate::output::note;
use client::own::rebuild_plan::Kind;
use client::own::{Held, Keyspace, LostShard, RebuildPlan, Shard};
use client::wire::{Member, MemberListRequest};
use diagnosis::cluster_status::{ClusterStatus, Liveness};
use diagnosis::plan::recovery::{
    SavedCopy, choose_source, is_unreported_holder, member_with_unread_log, members_under_repair,
    newer_unusable_survivor, unsettled_shard,
};
use diagnosis::text::size::{counted, size};
use offline::upload::{SavedKeyspace, ShardSubset, UploadScope};
use std::collections::BTreeSet;

const OF_METADATA: &str = "the metadata group and `default` cannot be recovered in a running cluster\n  \
     try: restart their voters; if the voters are permanently lost, see: trimaran recover \
     quorum --help";

/// A shard that has lost quorum, and the source from which it will be recovered.
struct LostShardSource {
    number: usize,
    plan: LostShard,
    /// The members assigned to the shard that do not report a voting replica.
    missing: Vec<u64>,
    /// A description of the data source and of what may be lost, or `None` if there is no source.
    source: Option<String>,
}

fn without_metadata(why: &Failure) -> Failure {
    Failure::error(format!(
        "{}\n  \
         If no member is responding or has a leader, note that {OF_METADATA}",
        why.text()
    ))
}

pub(in crate::command) async fn run(
    args: &RecoverShardsArgs,
    context: &ClientContext,
) -> Result<(), Failure> {
    let status =
        &super::collect_status(context, true).await.map_err(|why| without_metadata(&why))?;
    let name = &args.name;
    if name == "default" {
        return Err(Failure::arguments(OF_METADATA));
    }
    let old = status.keyspace(name).ok_or_else(|| unknown(name))?;
    check_settled(status, old)?;
    check_unresponsive(status, old)?;
    check_logs_are_read(status, old)?;
    let saved = find_backup(args, status)?;
    let header = context.client.send(MemberListRequest::default()).await?.header;
    let cluster = header.map_or(0, |it| it.cluster_id);
    let is_foreign = saved.as_ref().is_some_and(|it| it.cluster != cluster);
    let lost: Vec<LostShardSource> = (0..old.shards.len())
        .filter_map(|number| source_if_lost(status, old, number, saved.as_ref(), is_foreign))
        .collect();
    if lost.is_empty() {
        return Err(Failure::error(format!(
            "nothing was changed: every shard of {name} has a majority of its replicas \
             responding\n  \
             try: trimaran status"
        )));
    }
    let (mut plan, missing) = plan_recovery(args, status, old, &lost);
    let numbers: Vec<usize> =
        lost.iter().filter(|it| it.plan.uploaded).map(|it| it.number).collect();
    let upload = saved.filter(|_| !numbers.is_empty()).map(|it| {
        (it, UploadScope { past: None, only: Some(ShardSubset { keyspace: old.clone(), numbers }) })
    });
    if let Some((saved, scope)) = &upload {
        plan = with_backup(plan, saved, scope);
    }
    plan.margin = margin(&args.loss, status, Some(old), &plan)?;
    let names = missing.iter().map(|id| status.name(*id)).collect::<Vec<_>>().join(",");
    let mut lines = describe(old, &lost, &names);
    if let Some((saved, _)) = &upload {
        lines.extend(
            is_foreign.then(|| {
                "Warning: the backup is from another cluster or is in etcd format.".into()
            }),
        );
        lines.extend(warnings(saved));
    } else if args.from.is_some() {
        lines.push(
            "The backup will not be used, because it has no newer copy of these shards.".into(),
        );
    }
    let survey = upload.as_ref().map(|(saved, scope)| saved.survey(scope, old)).transpose();
    let survey = survey.map_err(failure)?.unwrap_or_default();
    let data = size_to_copy(status, old, &plan, RebuildSize::of_upload(&survey));
    let order = RebuildSpec { shape: shape_of(old), plan, size: data, upload };
    check_no_other(status, Some(&order))?;
    lines.extend(describe_loss(&order, survey.lock_lifetime_ms, status, &args.consent)?);
    let obstacle =
        over_quota(status, old).or_else(|| obstacle(args, status, &lost, &missing, &names));
    let risk = obstacle.is_none().then_some("acknowledged writes may be lost");
    if !confirm_plan(&lines, risk, &args.consent)? {
        obstacle.iter().for_each(|it| note!("{it}"));
        return check_space(&order, status, context).await;
    }
    if let Some(obstacle) = obstacle {
        return Err(Failure::error(format!("nothing was changed: {obstacle}")));
    }
    let outcome = execute(order, status, context).await;
    report_removal(&missing, status, context).await;
    outcome
}

/// Returns the keyspace in the backup that `--from` names, if any.
fn find_backup(
    args: &RecoverShardsArgs,
    status: &ClusterStatus,
) -> Result<Option<SavedKeyspace>, Failure> {
    let Some(path) = &args.from else { return Ok(None) };
    let saved = find(path, &args.decryption, &args.name, &args.name)?;
    // The members that are down have been lost, and may already hold this keyspace.
    let responding = status.encryption.keys().copied();
    super::restore::reject_plaintext(&saved, args.allow_plaintext, status, responding)?;
    Ok(Some(saved))
}

/// Fails if a member may have newer entries of a lost shard than it can report.
fn check_logs_are_read(status: &ClusterStatus, keyspace: &Keyspace) -> Result<(), Failure> {
    let Some(member) = member_with_unread_log(status, keyspace) else { return Ok(()) };
    let name = status.name(member);
    Err(Failure::error(format!(
        "nothing was changed: the quarantined log of {name} may hold the newest writes, but does \
         not fit in its memory\n  \
         try: restart {name} with more memory, or stop it to recover without its data"
    )))
}

/// Returns the plan, and the IDs of the members that it removes.
fn plan_recovery(
    args: &RecoverShardsArgs,
    status: &ClusterStatus,
    old: &Keyspace,
    lost: &[LostShardSource],
) -> (RebuildPlan, BTreeSet<u64>) {
    let mut missing: BTreeSet<u64> =
        lost.iter().flat_map(|it| it.missing.iter().copied()).collect();
    let mut plan = plan_of(Kind::Recover, first_group(old), &args.loss);
    plan.lost = lost.iter().map(|it| it.plan).collect();
    let under_repair = members_under_repair(status, &plan.lost);
    missing
        .retain(|id| !under_repair.contains(id) && plan.lost.iter().all(|it| it.survivor != *id));
    plan.non_voting = under_repair.into_iter().collect();
    plan.removed = missing.iter().copied().collect();
    (plan, missing)
}

/// Returns an error message if a shard exceeds its quota. This is checked up front, because the
/// copy could otherwise be cancelled after the missing members have already been removed.
fn over_quota(status: &ClusterStatus, keyspace: &Keyspace) -> Option<String> {
    let share = status.quota(keyspace)? / keyspace.shards.len().max(1) as u64;
    let largest = status.shards_of(keyspace).map(|it| it.stored).max().filter(|it| *it > share)?;
    Some(format!(
        "a shard uses {}, but its share of the quota is only {}\n  \
         try: trimaran keyspace set {} --quota {}",
        size(largest),
        size(share),
        keyspace.name,
        largest.saturating_mul(2 * keyspace.shards.len() as u64)
    ))
}

/// Returns an error message if the operator still needs to pass a flag. `names` lists the names of
/// the `missing` members.
fn obstacle(
    args: &RecoverShardsArgs,
    status: &ClusterStatus,
    lost: &[LostShardSource],
    missing: &BTreeSet<u64>,
    names: &str,
) -> Option<String> {
    // Allow --remove to include members that an earlier recovery has already removed.
    let is_named = |it: &&Member| args.remove.iter().any(|word| is_called(it, word));
    let stopped: BTreeSet<u64> = status.members.iter().filter(is_named).map(|it| it.id).collect();
    if lost.iter().any(|it| it.source.is_none()) && !args.allow_missing_shards {
        Some(
            "a shard has no surviving data and would start empty\n  \
             try: pass --from BACKUP or --allow-missing-shards"
                .into(),
        )
    } else if stopped != *missing {
        let flag = if missing.is_empty() {
            "without --remove and with".into()
        } else {
            format!("with --remove {names}")
        };
        Some(format!(
            "--remove must list exactly the missing members that hold these shards\n  \
             try: make sure they are permanently stopped, then rerun the command {flag} --yes"
        ))
    } else {
        None
    }
}

/// Describes the recovery plan. `names` lists the names of the missing members.
fn describe(old: &Keyspace, lost: &[LostShardSource], names: &str) -> Vec<String> {
    let none = "no surviving replica and no backup. ALL ITS KEYS WILL BE LOST.";
    let mut lines = vec![format!(
        "{}: recover {} without a quorum (out of {})",
        old.name,
        counted(lost.len(), "shard"),
        old.shards.len()
    )];
    lines.extend(
        lost.iter()
            .map(|it| format!("Shard {}: {}", it.number, it.source.as_deref().unwrap_or(none))),
    );
    if !names.is_empty() {
        lines.push(format!(
            "These members will be removed permanently, even if the recovery is cancelled: \
             {names}. Never restart them with their old data."
        ));
    }
    lines.push(
        "Shards that still have a quorum will not lose any writes. All shards will be copied \
         into new ones, and writes will pause during the copy."
            .into(),
    );
    lines
}

/// Reports which of the missing members were removed. A member that holds the last replica of a
/// shard in another keyspace is kept until that shard is also recovered.
async fn report_removal(missing: &BTreeSet<u64>, before: &ClusterStatus, context: &ClientContext) {
    let Ok(members) = context.members().await else { return };
    for id in missing {
        match members.iter().any(|it| it.id == *id) {
            true => note!(
                "{} is still a member and must remain stopped; run `trimaran status` to see \
                 which shards are still assigned to it",
                before.name(*id)
            ),
            false => note!("{} was removed from the cluster", before.name(*id)),
        }
    }
}

fn check_settled(status: &ClusterStatus, keyspace: &Keyspace) -> Result<(), Failure> {
    let Some(number) = unsettled_shard(status, keyspace) else { return Ok(()) };
    Err(Failure::error(format!(
        "nothing was changed: shard {number} has a leader, but most of its replicas are not \
         responding to this command\n  \
         try: wait a few seconds, then retry from a machine that can reach all running members"
    )))
}

/// Fails if a member is unreachable from here but still in contact with the cluster. Such a member
/// is not lost, and may have the most recent data.
fn check_unresponsive(status: &ClusterStatus, keyspace: &Keyspace) -> Result<(), Failure> {
    for member in status.members.iter().filter(|it| is_unreported_holder(status, keyspace, it)) {
        let name = &member.name;
        match status.liveness(member) {
            Liveness::Unresponsive => {}
            Liveness::Unknown => {
                note!(
                    "Warning: {name} is not responding to this command, but it may still be \
                     running."
                );
            }
            Liveness::Heard => {
                return Err(Failure::error(format!(
                    "nothing was changed: {name} is not responding to this command, but other \
                     members can reach it\n  \
                     try: retry from a machine that can reach all running members"
                )));
            }
        }
    }
    Ok(())
}

/// Chooses the recovery source for a shard. Returns `None` if enough replicas are responding to
/// elect a leader.
fn source_if_lost(
    status: &ClusterStatus,
    keyspace: &Keyspace,
    number: usize,
    saved: Option<&SavedKeyspace>,
    is_foreign: bool,
) -> Option<LostShardSource> {
    let shard @ Shard { group, .. } = keyspace.shards.get(number)?;
    let missing = status.lost_holders(shard)?;
    let log_end = saved.filter(|_| !is_foreign).and_then(|it| it.log_ends.get(group).copied());
    let is_complete = saved.is_some_and(|it| it.missing().is_empty());
    let plan = choose_source(status, shard, SavedCopy { log_end, is_complete });
    let source = match status.best_survivor(*group) {
        _ if plan.uploaded => {
            Some("restore from the backup. All writes made after the backup will be lost.".into())
        }
        Some((id, held)) => Some(describe_survivor(status, id, held)),
        None => None,
    };
    Some(LostShardSource { number, plan, missing, source })
}

/// Describes what is kept and what may be lost when recovering from replica `held` on member `id`.
fn describe_survivor(status: &ClusterStatus, id: u64, held: &Held) -> String {
    let mut text = format!(
        "recover from the replica on {}. Kept: {} at revision {}",
        status.name(id),
        counted(held.keys, "key"),
        held.revision
    );
    match held.survivor {
        // Release 0.2 does not report the number of log entries.
        None => text += ", and the rest of its log, which may never have been committed",
        Some(log) if log.entries > 0 => {
            let kind = if log.quarantined { "quarantined log" } else { "log" };
            text += &format!(", and {} in its {kind}", counted(log.entries, "later record"));
            if log.unconfirmed_entries > 0 {
                let last = log.unconfirmed_entries;
                text += &format!(", of which the last {last} may never have been committed");
            }
        }
        Some(_) => {}
    }
    text += ". Any later writes may be lost, even if they were acknowledged.";
    if let Some(newer) = newer_unusable_survivor(status, held.group) {
        text += &format!(
            " Warning: {} has a more recent log, but this command cannot use it until `trimaran \
             upgrade finish` has run, or if its disk was replaced. `recover quorum` can use it.",
            status.name(newer)
        );
    }
    text
}
