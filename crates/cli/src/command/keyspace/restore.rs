//! Implements `recover keyspace`, which restores one keyspace from a backup into a running cluster.

use super::rebuild::{
    RebuildSize, RebuildSpec, check_no_other, check_space, confirm_plan, describe_loss, execute,
    first_group, require_leaders, shape_of, status_after_elections, unchanged,
};
use crate::args::{IdentityArgs, LossArgs, RecoverKeyspaceArgs};
use crate::command::consul::policy::allows_by_default;
use crate::command::context::ClientContext;
use crate::command::snapshot::{fault::failure, restore::progress};
use crate::failure::Failure;
use client::own::exposure::Level;
use client::own::rebuild::Stage;
use client::own::rebuild_plan::Kind;
use client::own::{Exposure, Keyspace, Rebuild, RebuildPlan, UpgradeStatusRequest};
use client::wire::AuthStatusRequest;
use diagnosis::cluster_status::ClusterStatus;
use diagnosis::text::size::counted;
use offline::RevisionBump;
use offline::upload::{PastShard, SavedKeyspace, UploadScope, UploadSurvey};
use std::path::Path;

pub(in crate::command) async fn run(
    args: &RecoverKeyspaceArgs,
    context: &ClientContext,
) -> Result<(), Failure> {
    let name = args.new_name.as_ref().unwrap_or(&args.name);
    if name == "default" {
        return Err(Failure::arguments(
            "the default keyspace cannot be replaced in a running cluster\n  \
             try: restore it under another name with --as NEW, or create a new cluster with \
             `trimaran recover cluster`",
        ));
    }
    let saved = find(&args.from, &args.decryption, &args.name, name)?;
    require_complete(&saved, &args.name)?;
    let scope = UploadScope { past: past(args, &saved)?, only: None };
    let status = status_after_elections(name, context).await?;
    reject_plaintext(&saved, args.allow_plaintext, &status, status.members.iter().map(|it| it.id))?;
    let old = status.keyspace(name);
    old.map(|it| require_leaders(&status, it)).transpose()?;
    let mut shape = shape_of(old.unwrap_or(&saved.shape));
    shape.name.clone_from(name);
    if old.is_none() {
        shape.replicas = restored_replicas(&saved, &status, context).await?;
    }
    let mut plan =
        with_backup(plan_of(Kind::Restore, old.map_or(0, first_group), &args.loss), &saved, &scope);
    // Revisions do not need to be raised under a new name, because no client has seen any yet.
    let is_new_name = old.is_none() && *name != args.name;
    if !is_new_name || args.loss.bump_revision.is_some_and(RevisionBump::raises) {
        plan.margin = margin(&args.loss, &status, old, &plan)?;
    }
    let mut lines = describe_source(args, name, &saved, &scope, shape.shards);
    if old.is_some() && is_repeated(&status, name, &plan) {
        lines.push("Warning: this backup has already been restored by an earlier command.".into());
    }
    let risk = old.map(|it| {
        format!(
            "this replaces all data in {name}, which contains {}",
            counted(status.keys(it), "key")
        )
    });
    lines.extend(risk.iter().map(|it| {
        format!("Warning: {it}. The current data is served until the upload is complete.")
    }));
    let survey = saved.survey(&scope, old.unwrap_or(&saved.shape)).map_err(failure)?;
    // The copy needs the original's hashing rule, or it would partition keys differently.
    let has_new_hashing = shape.partition.is_some_and(|it| it.skips_leading_delimiter);
    check_version(survey.needed_version.max(if has_new_hashing { 3 } else { 0 }), context).await?;
    lines.extend(check_acls(args, &survey, old, &status, context).await?);
    let size = RebuildSize::of_upload(&survey);
    let order = RebuildSpec { shape, plan, size, upload: Some((saved, scope)) };
    check_no_other(&status, Some(&order))?;
    if order.plan.margin > 0 {
        lines.extend(describe_loss(&order, survey.lock_lifetime_ms, &status, &args.consent)?);
    } else {
        lines.push(format!(
            "The keyspace will keep the revisions and leases from the backup. If clients have \
             used a deleted keyspace named {name}, add --bump-revision {}.",
            offline::safe_bump()
        ));
    }
    if old.is_none() {
        lines.push(format!(
            "Role permissions are not restored with the keyspace. If authentication is enabled, \
             grant each role access with: trimaran --keyspace {name} auth role grant-permission"
        ));
    }
    if !confirm_plan(&lines, risk.as_deref(), &args.consent)? {
        return check_space(&order, &status, context).await;
    }
    execute(order, &status, context).await
}

/// Fails if one of `members` might store the data of an encrypted cluster in plaintext without the
/// user's consent.
pub(super) fn reject_plaintext(
    saved: &SavedKeyspace,
    is_allowed: bool,
    status: &diagnosis::cluster_status::ClusterStatus,
    members: impl Iterator<Item = u64>,
) -> Result<(), Failure> {
    for id in members.filter(|_| saved.from_encrypted && !is_allowed) {
        let (state, remedy) = match status.encryption.get(&id) {
            Some(it) if it.master_key != 0 => continue,
            Some(_) => ("does not", "encrypt this cluster first"),
            None => ("has not reported whether it does", "start or remove that member"),
        };
        return Err(Failure::error(format!(
            "nothing was changed: the backup is from a cluster that encrypts its data at rest, but \
             {} {state}\n  try: {remedy}, or add --allow-plaintext",
            status.name(id)
        )));
    }
    Ok(())
}

/// Fails if the backup lacks a shard of the keyspace `name`.
fn require_complete(saved: &SavedKeyspace, name: &str) -> Result<(), Failure> {
    match saved.missing().first() {
        None => Ok(()),
        Some(number) => Err(Failure::error(format!(
            "nothing was changed: the backup is missing shard {number} of {name}\n  \
             try: use a complete backup"
        ))),
    }
}

/// Returns the replica count for a keyspace that the restore creates, or 0 for an automatic one.
/// Before cluster version 4, it cannot exceed the number of members.
async fn restored_replicas(
    saved: &SavedKeyspace,
    status: &diagnosis::cluster_status::ClusterStatus,
    context: &ClientContext,
) -> Result<u32, Failure> {
    let Some(count) = saved.chosen_replicas else { return Ok(0) };
    let version = context.client.send(UpgradeStatusRequest {}).await?.cluster_version;
    Ok(if version >= 4 || count as usize <= status.members.len() { count } else { 0 })
}

/// Describes the data that will be restored as keyspace `name`, and any problems with the backup.
fn describe_source(
    args: &RecoverKeyspaceArgs,
    name: &str,
    saved: &SavedKeyspace,
    scope: &UploadScope,
    shards: u32,
) -> Vec<String> {
    let keys = counted(saved.parts.iter().map(|it| it.keys).sum::<u64>(), "key");
    let mut lines = vec![format!(
        "{name}: restore {} from {} ({keys}) into {}",
        args.name,
        args.from.display(),
        counted(shards, "shard")
    )];
    if let Some(PastShard { number, revision }) = scope.past {
        lines.push(format!(
            "Shard {number} will be restored to revision {revision}, except for keys whose \
             leases expired before the backup was taken."
        ));
    }
    lines.extend(warnings(saved));
    lines
}

/// Rejects a backup that contains data the previous release cannot read, while a rollback to that
/// release is still possible.
async fn check_version(needed: u32, context: &ClientContext) -> Result<(), Failure> {
    if needed > 1 && context.client.send(UpgradeStatusRequest {}).await?.cluster_version < needed {
        return Err(Failure::error(format!(
            "nothing was changed: the backup contains data that requires cluster version \
             {needed}\n  \
             try: trimaran upgrade finish"
        )));
    }
    Ok(())
}

/// Rejects a backup whose ACLs are weaker than the current ones or would not be enforced. With
/// `--allow-weaker-acls`, returns a warning instead. `--yes` is not sufficient, because every
/// restore requires it.
///
/// The members themselves only check Consul's ACL bootstrap state and default policy, and only from
/// cluster version 2.
async fn check_acls(
    args: &RecoverKeyspaceArgs,
    survey: &UploadSurvey,
    old: Option<&Keyspace>,
    status: &ClusterStatus,
    context: &ClientContext,
) -> Result<Option<String>, Failure> {
    let reject = |risk: &str, hint: &str| {
        if args.allow_weaker_acls {
            return Ok(Some(format!("Warning: {risk}.")));
        }
        Err(Failure::error(format!("nothing was changed: {risk}\n  try: {hint}")))
    };
    let is_open = |it: &Exposure| it.enforced() == Level::Open && !it.has_open_flag;
    if survey.has_acls() && status.exposures.values().any(is_open) && !has_users(context).await {
        return reject(
            "the backup has ACLs, but the cluster is open, so any client could back up or \
             delete the keyspace",
            "restart the members with --consul-acl-default-policy, with the ZooKeeper API \
             enabled, or with --open (TRIMARAN_OPEN=true); or pass --allow-weaker-acls",
        );
    }
    let Some(old) = old else { return Ok(None) };
    let allows = survey.allows_by_default() && allows_by_default(context).await;
    if !status.shards_of(old).any(|shard| survey.weakens(shard, allows)) {
        return Ok(None);
    }
    reject(
        "the backup has no ACLs or weaker ones, so restoring it may expose the keyspace to \
         unauthenticated clients or lock out existing clients",
        "use a more recent backup, or pass --allow-weaker-acls; if the default policy is \
         already allow, set CONSUL_HTTP_TOKEN to a token that can read the policy",
    )
}

async fn has_users(context: &ClientContext) -> bool {
    context.client.send(AuthStatusRequest {}).await.is_ok_and(|it| it.enabled)
}

/// Returns true if the most recent rebuild restored the same backup under this name.
fn is_repeated(status: &ClusterStatus, name: &str, plan: &RebuildPlan) -> bool {
    let is_same = |it: &Rebuild| it.plan.as_ref().is_some_and(|it| it.upload == plan.upload);
    status
        .rebuild
        .as_ref()
        .is_some_and(|it| it.name == name && it.stage() == Stage::Done && is_same(it))
}

/// Verifies a backup and finds keyspace `name` in it, which will be restored as `target`.
pub(super) fn find(
    path: &Path,
    decryption: &IdentityArgs,
    name: &str,
    target: &str,
) -> Result<SavedKeyspace, Failure> {
    let found =
        SavedKeyspace::find(path.into(), decryption.identity.clone(), name, &mut progress());
    let saved = found.map_err(|why| unchanged(&failure(why)))?;
    if !saved.fits(target) {
        return Err(Failure::error(format!(
            "nothing was changed: {name} in the backup cannot be restored as {target}, because \
             the two keyspaces belong to different APIs"
        )));
    }
    Ok(saved)
}

/// Returns warnings about the state of a backup.
pub(super) fn warnings(saved: &SavedKeyspace) -> impl Iterator<Item = String> {
    let partial = "Warning: the backup is partial, and may be missing writes that were made before it was \
         taken.";
    let is_partial = saved.parts.iter().any(|it| it.partial);
    saved.remarks.iter().cloned().chain(is_partial.then(|| partial.into()))
}

/// Creates a plan for a rebuild that may lose acknowledged writes.
pub(super) fn plan_of(kind: Kind, replaces: u64, loss: &LossArgs) -> RebuildPlan {
    let lock_delay_ms = loss.lock_delay.map(|it| u64::try_from(it.as_millis()).unwrap_or(u64::MAX));
    RebuildPlan { kind: kind.into(), replaces, lock_delay_ms, ..RebuildPlan::default() }
}

/// How far the revisions must rise above the highest that the cluster or the backup has.
pub(super) fn margin(
    loss: &LossArgs,
    status: &ClusterStatus,
    old: Option<&Keyspace>,
    plan: &RebuildPlan,
) -> Result<u64, Failure> {
    // The default follows the clock, but a rebuild that is resumed keeps the margin it began with.
    let resumable = status.rebuild.as_ref().filter(|it| it.stage() < Stage::Switched);
    let begun = resumable.and_then(|it| it.plan.as_ref()).map_or(0, |it| it.margin);
    if loss.bump_revision.is_none() && begun > 0 {
        return Ok(begun);
    }
    // The cluster adds the margin to this too. Leaving it out would put the revision ahead of the clock.
    let earlier = status.rebuild.as_ref().map_or(0, |it| it.highest_revision);
    let shards = old.into_iter().flat_map(|it| status.shards_of(it));
    let highest = shards
        .map(|it| it.revision.cast_unsigned())
        .fold(plan.backup_revision.max(earlier), u64::max);
    match loss.bump_revision.unwrap_or_else(offline::safe_bump).amount(highest) {
        Err(why) => Err(Failure::error(format!("nothing was changed: {why}"))),
        Ok(0) => Err(Failure::arguments(
            "--bump-revision must be above 0 here, because clients may have seen later revisions",
        )),
        // Writes since the first attempt have reduced the distance to the same target.
        Ok(margin) if matches!(loss.bump_revision, Some(RevisionBump::To(_))) => {
            Ok(margin.max(begun))
        }
        Ok(margin) => Ok(margin),
    }
}

pub(super) fn with_backup(
    plan: RebuildPlan,
    saved: &SavedKeyspace,
    scope: &UploadScope,
) -> RebuildPlan {
    let backup_revision = saved.parts.iter().map(|it| it.revision).max().unwrap_or(0);
    RebuildPlan { upload: saved.source(scope), backup_revision, quota: saved.shape.quota, ..plan }
}

fn past(args: &RecoverKeyspaceArgs, saved: &SavedKeyspace) -> Result<Option<PastShard>, Failure> {
    let Some(revision) = args.to_revision else { return Ok(None) };
    let count = saved.parts.len();
    let number = args.shard.or((count == 1).then_some(0)).filter(|it| *it < count);
    match number {
        _ if !saved.is_etcd() => Err(Failure::arguments(
            "--to-revision requires key history, which only etcd API keyspaces have",
        )),
        None => Err(Failure::arguments(format!(
            "each shard has its own revisions\n  try: select one with --shard, from 0 to {}",
            count - 1
        ))),
        Some(number) => {
            let past = PastShard { number, revision };
            saved.check(past).map_err(|why| unchanged(&failure(why)))?;
            Ok(Some(past))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resumed_rebuild_keeps_the_margin_that_it_began_with() {
        let mut status = ClusterStatus::default();
        status.rebuild = Some(Rebuild {
            stage: Stage::Uploading.into(),
            plan: Some(RebuildPlan { margin: 900, ..RebuildPlan::default() }),
            highest_revision: 150,
            ..Rebuild::default()
        });
        let margin_for = |bump_revision| {
            let loss = LossArgs { bump_revision, lock_delay: None };
            margin(&loss, &status, None, &RebuildPlan::default()).ok()
        };
        assert_eq!(margin_for(None), Some(900));
        // The first attempt began at revision 100, and 50 writes have happened since.
        assert_eq!(margin_for(Some(RevisionBump::To(1_000))), Some(900));
        assert_eq!(margin_for(Some(RevisionBump::To(2_000))), Some(1_850));
    }
}
