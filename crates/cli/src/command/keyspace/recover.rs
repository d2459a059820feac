//! `recover shards`.

use super::rebuild::{
    RebuildOrder, RebuildSize, carry_out, check_no_other, check_room, consent_to, describe_loss,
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
    SavedCopy, choose_source, is_unheard_holder, members_under_repair, newer_unusable_survivor,
    unsettled_shard,
};
use diagnosis::size::{counted, size};
use offline::upload::{SavedKeyspace, ShardSubset, UploadScope};
use std::collections::BTreeSet;

const OF_METADATA: &str = "the metadata and `default` are not recovered in a running cluster\n  try: start their voters; if those are lost for good: trimaran recover quorum --help";

/// A shard without a quorum, and where its data comes from.
struct LostShardSource {
    number: usize,
    plan: LostShard,
    /// Its holders that are members, and report no replica that votes.
    missing: Vec<u64>,
    /// What it gets and what may be lost; `None` if it has no source.
    source: Option<String>,
}

fn without_metadata(why: &Failure) -> Failure {
    Failure::error(format!("{}\n  If no member answers or has a leader: {OF_METADATA}", why.text()))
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
    check_silent(status, old)?;
    let saved =
        args.from.as_ref().map(|path| find(path, &args.decryption, name, name)).transpose()?;
    let header = context.client.send(MemberListRequest::default()).await?.header;
    let cluster = header.map_or(0, |it| it.cluster_id);
    let is_foreign = saved.as_ref().is_some_and(|it| it.cluster != cluster);
    let lost: Vec<LostShardSource> = (0..old.shards.len())
        .filter_map(|number| source_if_lost(status, old, number, saved.as_ref(), is_foreign))
        .collect();
    if lost.is_empty() {
        return Err(Failure::error(format!(
            "nothing was changed: a majority of the holders of each shard of {name} answers\n  try: trimaran status"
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
            is_foreign
                .then(|| "Warning: the backup is of another cluster, or in etcd's format.".into()),
        );
        lines.extend(warnings(saved));
    } else if args.from.is_some() {
        lines.push("The backup is not used: it has no newer copy of these shards.".into());
    }
    let survey = upload.as_ref().map(|(saved, scope)| saved.survey(scope, old)).transpose();
    let survey = survey.map_err(failure)?.unwrap_or_default();
    let data = size_to_copy(status, old, &plan, RebuildSize::of_upload(&survey));
    let order = RebuildOrder { shape: shape_of(old), plan, size: data, upload };
    check_no_other(status, Some(&order))?;
    lines.extend(describe_loss(&order, survey.lock_lifetime_ms, status, &args.consent)?);
    let obstacle =
        over_quota(status, old).or_else(|| obstacle(args, status, &lost, &missing, &names));
    let risk = obstacle.is_none().then_some("acknowledged writes may be lost");
    if !consent_to(&lines, risk, &args.consent)? {
        obstacle.iter().for_each(|it| note!("{it}"));
        return check_room(&order, status, context).await;
    }
    if let Some(obstacle) = obstacle {
        return Err(Failure::error(format!("nothing was changed: {obstacle}")));
    }
    let outcome = carry_out(order, status, context).await;
    report_removal(&missing, status, context).await;
    outcome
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

/// The copy could be cancelled, after the missing holders have been removed.
fn over_quota(status: &ClusterStatus, keyspace: &Keyspace) -> Option<String> {
    let share = status.quota(keyspace)? / keyspace.shards.len().max(1) as u64;
    let largest = status.shards_of(keyspace).map(|it| it.stored).max().filter(|it| *it > share)?;
    Some(format!(
        "a shard has {}, and its part of the quota is {}\n  try: trimaran keyspace set {} --quota {}",
        size(largest),
        size(share),
        keyspace.name,
        largest.saturating_mul(2 * keyspace.shards.len() as u64)
    ))
}

/// What the operator has yet to say. `names` are those of the `missing` holders.
fn obstacle(
    args: &RecoverShardsArgs,
    status: &ClusterStatus,
    lost: &[LostShardSource],
    missing: &BTreeSet<u64>,
    names: &str,
) -> Option<String> {
    // Those that an earlier recovery has removed may be named again.
    let is_named = |it: &&Member| args.remove.iter().any(|word| is_called(it, word));
    let stopped: BTreeSet<u64> = status.members.iter().filter(is_named).map(|it| it.id).collect();
    if lost.iter().any(|it| it.source.is_none()) && !args.allow_missing_shards {
        Some("a shard would start empty\n  try: --from BACKUP, or --allow-missing-shards".into())
    } else if stopped != *missing {
        let flag = if missing.is_empty() {
            "without --remove, and with".into()
        } else {
            format!("with --remove {names}")
        };
        Some(format!(
            "--remove must name exactly the missing holders\n  try: make sure that they are stopped for good, and run the same command {flag} --yes"
        ))
    } else {
        None
    }
}

/// `names` are those of the missing holders.
fn describe(old: &Keyspace, lost: &[LostShardSource], names: &str) -> Vec<String> {
    let none = "no replica has survived, and no backup has it. ALL ITS KEYS ARE LOST.";
    let mut lines = vec![format!(
        "{}: recover {} without a quorum, of {}",
        old.name,
        counted(lost.len(), "shard"),
        old.shards.len()
    )];
    lines.extend(
        lost.iter()
            .map(|it| format!("Shard {}: {}", it.number, it.source.as_deref().unwrap_or(none))),
    );
    if !names.is_empty() {
        lines.push(format!("To be removed for good, even if this is cancelled: {names}. They must never start again with their data."));
    }
    lines.push("Shards with a quorum lose no write. All are copied into new shards, and writes pause meanwhile.".into());
    lines
}

/// A member with the last replica of another keyspace's shard stays until that is recovered too.
async fn report_removal(missing: &BTreeSet<u64>, before: &ClusterStatus, context: &ClientContext) {
    let Ok(members) = context.members().await else { return };
    for id in missing {
        match members.iter().any(|it| it.id == *id) {
            true => note!(
                "{} is still a member, and must stay stopped; `trimaran status` shows the shards that name it",
                before.name(*id)
            ),
            false => note!("{} was removed from the cluster", before.name(*id)),
        }
    }
}

fn check_settled(status: &ClusterStatus, keyspace: &Keyspace) -> Result<(), Failure> {
    let Some(number) = unsettled_shard(status, keyspace) else { return Ok(()) };
    Err(Failure::error(format!(
        "nothing was changed: shard {number} has a leader, but most of its holders do not answer this command\n  try: again in some seconds, where all running members can be reached"
    )))
}

/// A holder that only this command cannot reach is not lost, and may have the newest data.
fn check_silent(status: &ClusterStatus, keyspace: &Keyspace) -> Result<(), Failure> {
    for member in status.members.iter().filter(|it| is_unheard_holder(status, keyspace, it)) {
        let name = &member.name;
        match status.liveness(member) {
            Liveness::Silent => {}
            Liveness::Unknown => {
                note!(
                    "Warning: {name} does not answer this command, and it is unknown whether it runs."
                );
            }
            Liveness::Heard => {
                return Err(Failure::error(format!(
                    "nothing was changed: {name} does not answer this command, but other members hear it\n  try: again where all running members can be reached"
                )));
            }
        }
    }
    Ok(())
}

/// `None` if enough holders answer to elect a leader.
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
            Some("from the backup. All writes since it was saved are lost.".into())
        }
        Some((id, held)) => Some(describe_survivor(status, id, held)),
        None => None,
    };
    Some(LostShardSource { number, plan, missing, source })
}

/// What a recovery from the replica `held` of member `id` keeps, and what it may lose.
fn describe_survivor(status: &ClusterStatus, id: u64, held: &Held) -> String {
    let mut text = format!(
        "from the replica of {}. Kept: {} at revision {}",
        status.name(id),
        counted(held.keys, "key"),
        held.revision
    );
    match held.survivor {
        // Release 0.2 does not count its entries.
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
    text += ". May be lost: any write after that, even if it was acknowledged.";
    if let Some(newer) = newer_unusable_survivor(status, held.group) {
        text += &format!(
            " Warning: {} has a newer log, which this command cannot use before `trimaran upgrade finish` or from a replaced disk. `recover quorum` can.",
            status.name(newer)
        );
    }
    text
}
