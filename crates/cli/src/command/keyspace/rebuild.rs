//! Confirms, starts, monitors and cancels a rebuild, which copies a keyspace into new shards.
//! Shared by `keyspace set`, `recover keyspace` and `recover shards`.

use crate::args::ConsentArgs;
use crate::command::context::{CURRENT_KEYSPACES, ClientContext};
use crate::command::snapshot::fault::failure;
use crate::failure::Failure;
use crate::output::{note, write};
use base::limits::UNKNOWN_LOCK_LIFETIME_MS;
use client::own::rebuild::Stage;
use client::own::rebuild_plan::Kind;
use client::own::{
    AllowLocksRequest, BeginRebuildRequest, CancelRebuildRequest, CheckRebuildRequest,
    CreateKeyspaceRequest, DataSize, EndUploadRequest, Keyspace, KeyspacesResponse, Rebuild,
    RebuildPlan, UploadRequest,
};
use client::{Call, Error, through_outage};
use diagnosis::cluster_status::{ClusterStatus, STAGING};
use diagnosis::health::lock_delay;
use diagnosis::text::size::{counted, span};
use offline::upload::{SavedKeyspace, UploadScope, UploadSurvey};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::time::sleep;

/// If the lock delay would be longer than this, the operator must set it explicitly with
/// `--lock-delay`.
const IMPLICIT_LOCK_DELAY_MS_MAX: u64 = 600_000;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait for leaderless shards to elect a leader before planning a rebuild.
const ELECTION_WAIT: Duration = Duration::from_secs(3);
/// How long to retry a request, for example during an election, before giving up.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// A rebuild requested by the operator.
pub(super) struct RebuildSpec {
    pub(super) shape: CreateKeyspaceRequest,
    pub(super) plan: RebuildPlan,
    /// The amount of data that the new shards will hold. The cluster rejects a rebuild that does
    /// not fit.
    pub(super) size: RebuildSize,
    /// The backup data to upload, if any.
    pub(super) upload: Option<(SavedKeyspace, UploadScope)>,
}

/// The amount of data in the new shards.
#[derive(Clone, Copy, Default)]
pub(super) struct RebuildSize {
    pub(super) all: DataSize,
    /// The size of the largest shard. Only known if keys stay in the same shards.
    pub(super) largest: DataSize,
}

impl RebuildSize {
    pub(super) fn of_upload(survey: &UploadSurvey) -> Self {
        let mut size = Self::default();
        for shard in survey.sizes.values() {
            size.add_shard(*shard);
        }
        size
    }

    fn add_shard(&mut self, shard: DataSize) {
        self.all.small += shard.small;
        self.all.large += shard.large;
        self.largest.small = self.largest.small.max(shard.small);
        self.largest.large = self.largest.large.max(shard.large);
    }
}

/// Returns a request for new shards with the same layout as `keyspace`.
pub(super) fn shape_of(keyspace: &Keyspace) -> CreateKeyspaceRequest {
    let Keyspace { name, partition, shards, protocol, .. } = keyspace.clone();
    CreateKeyspaceRequest {
        name,
        shards: u32::try_from(shards.len()).unwrap_or(u32::MAX),
        replicas: 0,
        partition,
        protocol,
    }
}

/// Returns the size of the `uploaded` data plus the live data (excluding history) in the old shards
/// that will be copied.
pub(super) fn size_to_copy(
    status: &ClusterStatus,
    keyspace: &Keyspace,
    plan: &RebuildPlan,
    uploaded: RebuildSize,
) -> RebuildSize {
    let mut size = uploaded;
    for (number, shard) in keyspace.shards.iter().enumerate() {
        let held = match plan.lost.iter().find(|it| it.group == shard.group) {
            Some(lost) if lost.uploaded => None,
            Some(_) => status.best_survivor(shard.group).map(|(_, held)| held),
            None => status.of(shard.group),
        };
        if held.is_some_and(|it| it.live.is_none()) {
            note!(
                "Warning: cannot check whether shard {number} will fit, because its member runs \
                 an older release."
            );
        }
        size.add_shard(held.and_then(|it| it.live).unwrap_or_default());
    }
    size
}

/// For `--dry-run`, fails if the cluster would reject the rebuild, most likely for lack of free
/// space.
pub(super) async fn check_space(
    order: &RebuildSpec,
    status: &ClusterStatus,
    context: &ClientContext,
) -> Result<(), Failure> {
    if running(status).is_some_and(|it| is_begun(order, it, status)) {
        return Ok(());
    }
    let keyspace = Some(order.shape.clone());
    let request = CheckRebuildRequest {
        keyspace,
        plan: Some(order.plan.clone()),
        size: Some(order.size.all),
        largest: Some(order.size.largest),
    };
    match context.client.send(request).await {
        Ok(_) => {}
        Err(Error::Rejected { code: client::Code::Unimplemented, .. }) => {
            note!(
                "Warning: cannot check whether the new shards will fit, because this member \
                 runs an older release."
            );
        }
        Err(why) => return Err(unchanged(&why.into())),
    }
    Ok(())
}

pub(super) fn first_group(keyspace: &Keyspace) -> u64 {
    keyspace.shards.first().map_or(0, |it| it.group)
}

/// Marks an error as having occurred before the rebuild started.
pub(super) fn unchanged(why: &Failure) -> Failure {
    Failure::error(format!("nothing was changed: {}", why.text()))
}

/// Prints the plan, and returns true if it should be executed. If there is a `risk`, the user must
/// confirm it with `--yes`.
pub(super) fn confirm_plan(
    plan: &[String],
    risk: Option<&str>,
    consent: &ConsentArgs,
) -> Result<bool, Failure> {
    write(format!("{}\n", plan.join("\n  ")))?;
    match risk {
        Some(risk) if !consent.yes && !consent.dry_run => {
            Err(Failure::error(format!("nothing was changed: {risk}\n  try: add --yes to proceed")))
        }
        _ => Ok(!consent.dry_run),
    }
}

/// Estimates the lock delay in milliseconds. The cluster recomputes it after stopping writes, so a
/// session created in the meantime can extend it.
fn planned_lock_delay_ms(order: &RebuildSpec, status: &ClusterStatus, uploaded_ms: u64) -> u64 {
    if let Some(chosen) = order.plan.lock_delay_ms {
        return chosen;
    }
    let old = status.keyspace(&order.shape.name);
    let is_unknown = order.plan.kind() == Kind::Recover || old.is_none();
    let mut longest = if is_unknown { UNKNOWN_LOCK_LIFETIME_MS } else { 0 };
    for held in old.into_iter().flat_map(|it| status.shards_of(it)) {
        longest = longest.max(held.lock_lifetime_ms).max(held.lock_delay_ms);
    }
    longest.max(uploaded_ms)
}

/// Describes the effects on clients of a rebuild that may lose acknowledged writes. Fails if
/// `--lock-delay` is required, unless this is a dry run. `uploaded_ms` is the longest lock lifetime
/// in the backup.
pub(super) fn describe_loss(
    order: &RebuildSpec,
    uploaded_ms: u64,
    status: &ClusterStatus,
    consent: &ConsentArgs,
) -> Result<Vec<String>, Failure> {
    let RebuildSpec { shape: CreateKeyspaceRequest { name, .. }, plan, .. } = order;
    let delay_ms = planned_lock_delay_ms(order, status, uploaded_ms);
    let delay = span(delay_ms);
    let mut lines = vec![
        format!(
            "Revisions will increase by at least {}, and the history will be discarded. Watchers \
             will have to read the current state again.",
            plan.margin
        ),
        "All leases and sessions in the keyspace will expire, which deletes their keys and \
         ephemeral znodes."
            .into(),
    ];
    if delay_ms > 0 {
        lines.push(format!(
            "For {delay}, no locks will be granted and no keys can be attached to a lease. \
             `status` and `doctor` report this as a problem until the delay ends."
        ));
    }
    if !config::is_sharded(name) {
        lines.push(
            "Warning: tokens and ACLs that were revoked in this keyspace may become valid again."
                .into(),
        );
        lines.push(
            "Warning: sequence numbers, versions and lock indexes may be reused. Only zxids and \
             modify indexes are guaranteed to increase."
                .into(),
        );
    }
    if plan.lock_delay_ms.is_none() && delay_ms > IMPLICIT_LOCK_DELAY_MS_MAX {
        let obstacle = format!(
            "{name} would not grant locks for {delay}, because a client may believe it holds a \
             lock for that long\n  \
             try: pass --lock-delay {delay}, or the longest TTL among the leases and sessions \
             used for locks"
        );
        if !consent.dry_run {
            return Err(Failure::error(format!("nothing was changed: {obstacle}")));
        }
        note!("{obstacle}");
    }
    Ok(lines)
}

/// Returns the cluster status once every shard in the keyspace has a leader, or after
/// [`ELECTION_WAIT`]. Even a healthy shard is briefly leaderless during a leadership transfer.
pub(super) async fn status_after_elections(
    name: &str,
    context: &ClientContext,
) -> Result<ClusterStatus, Failure> {
    let began = Instant::now();
    loop {
        let status = super::collect_status(context, true).await?;
        let is_led = status.keyspace(name).is_none_or(|it| require_leaders(&status, it).is_ok());
        if is_led || began.elapsed() >= ELECTION_WAIT {
            return Ok(status);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Fails if any shard has no leader, because a rebuild must first stop writes on every shard.
pub(super) fn require_leaders(status: &ClusterStatus, keyspace: &Keyspace) -> Result<(), Failure> {
    let name = &keyspace.name;
    match keyspace.shards.len() - status.led(keyspace) {
        0 => Ok(()),
        count => Err(Failure::error(format!(
            "nothing was changed: no leader for {} of {name}\n  \
             try: trimaran status; if quorum is permanently lost, run: trimaran recover shards \
             {name}",
            counted(count, "shard")
        ))),
    }
}

pub(super) fn running(status: &ClusterStatus) -> Option<&Rebuild> {
    status.rebuild.as_ref().filter(|it| it.stage() < Stage::Done)
}

/// Fails if another rebuild is in progress, unless `order` resumes that rebuild.
pub(super) fn check_no_other(
    status: &ClusterStatus,
    order: Option<&RebuildSpec>,
) -> Result<(), Failure> {
    let is_other = |it: &&Rebuild| {
        it.stage() < Stage::Switched && order.is_none_or(|order| !is_begun(order, it, status))
    };
    let Some(other @ Rebuild { name, .. }) = running(status).filter(is_other) else {
        return Ok(());
    };
    Err(Failure::error(format!(
        "nothing was changed: only one rebuild can run at a time\n  \
         {}\n  \
         try: wait until {name}{STAGING} disappears from `trimaran keyspace list`, or run: \
         trimaran keyspace cancel {name}",
        describe(other)
    )))
}

/// Whether this rebuild runs already, because an earlier command was interrupted.
fn is_begun(order: &RebuildSpec, rebuild: &Rebuild, status: &ClusterStatus) -> bool {
    let wanted = &order.shape;
    let has_shape = |it: &Keyspace| {
        let has_protocol = wanted.protocol.is_empty() || it.protocol == wanted.protocol;
        // The cluster decides whether a leading delimiter counts.
        let [has, wants] = [it.partition, wanted.partition].map(Option::unwrap_or_default);
        has_protocol
            && it.shards.len() == wanted.shards as usize
            && (has.delimiter, has.depth) == (wants.delimiter, wants.depth)
    };
    // Its members are removed already.
    let is_same = |it: &RebuildPlan| {
        *it == RebuildPlan {
            removed: it.removed.clone(),
            non_voting: it.non_voting.clone(),
            ..order.plan.clone()
        }
    };
    rebuild.plan.as_ref().is_some_and(is_same)
        && status.keyspace(&format!("{}{STAGING}", wanted.name)).is_some_and(has_shape)
}

/// Starts or resumes a rebuild, and waits for it to finish. The result tells the user whether the
/// keyspace has its old or new shards.
pub(super) async fn execute(
    order: RebuildSpec,
    status: &ClusterStatus,
    context: &ClientContext,
) -> Result<(), Failure> {
    let began = Instant::now();
    let rebuild = match running(status).filter(|it| is_begun(&order, it, status)) {
        Some(rebuild) => rebuild.clone(),
        None => begin(&order, status.rebuild.as_ref().map_or(0, |it| it.id), context).await?,
    };
    let name = &rebuild.name;
    let mut failed_upload = None;
    if let Some((saved, scope)) = order.upload.filter(|_| rebuild.stage() == Stage::Uploading)
        && let Err(why) = upload(saved, scope, &rebuild, context).await
    {
        // If the cluster did receive the end of the upload, it may switch shards before this
        // cancellation arrives.
        let cancel = CancelRebuildRequest { rebuild: rebuild.id };
        if let Err(Error::Rejected { cause, .. }) = send_with_retries(cancel, context).await
            && cause.is_denial()
        {
            return Err(Failure::error(format!(
                "{}\n  \
                 try: rerun the command as an administrator, or run: trimaran keyspace cancel \
                 {name}",
                why.text()
            )));
        }
        failed_upload = Some(why.text());
    }
    let listed = follow(&rebuild, failed_upload, context).await?;
    let new = listed.keyspaces.iter().find(|it| it.name == *name);
    let new = new.ok_or_else(|| Failure::error(format!("{name} was deleted")))?;
    let seconds = began.elapsed().as_secs_f64();
    let finished = listed.rebuild.as_ref().filter(|it| it.id == rebuild.id);
    let pause = finished.map(diagnosis::rebuild::pause).unwrap_or_default();
    write(format!(
        "{name} switched to its new shards ({}, {}) after {seconds:.1} s{pause}\n",
        counted(new.shards.len(), "shard"),
        new.protocol
    ))?;
    if let Ok(status) = super::cluster_status(context).await {
        note_lock_delay(&status, new);
    }
    Ok(())
}

/// Starts a rebuild. `earlier` is the ID of the previous rebuild.
async fn begin(
    order: &RebuildSpec,
    earlier: u64,
    context: &ClientContext,
) -> Result<Rebuild, Failure> {
    let name = &order.shape.name;
    let request = BeginRebuildRequest {
        keyspace: Some(order.shape.clone()),
        plan: Some(order.plan.clone()),
        size: Some(order.size.all),
        largest: Some(order.size.largest),
    };
    let listed = match context.client.send(request).await {
        Err(Error::UnknownOutcome { .. }) => list(name, context).await?,
        Err(why) => return Err(unchanged(&why.into())),
        Ok(listed) => listed,
    };
    let ours = listed
        .rebuild
        .filter(|it| it.id > earlier && it.name == *name && it.plan.as_ref() == Some(&order.plan));
    ours.ok_or_else(|| {
        Failure::error(format!(
            "the rebuild of {name} may or may not have started\n  \
         try: run the command again"
        ))
    })
}

/// Sends an idempotent request, retrying through an outage and periodically printing the reason for
/// the wait.
async fn send_with_retries<C: Call + Clone>(
    request: C,
    context: &ClientContext,
) -> Result<C::Response, Error> {
    let mut reported_at = Instant::now();
    let report = |why: &Error| {
        if reported_at.elapsed() >= PROGRESS_INTERVAL * 5 {
            reported_at = Instant::now();
            note!("waiting: {why}");
        }
    };
    through_outage(RETRY_TIMEOUT, || context.client.send(request.clone()), report).await
}

async fn list(name: &str, context: &ClientContext) -> Result<KeyspacesResponse, Failure> {
    let listed = send_with_retries(CURRENT_KEYSPACES, context).await;
    listed.map_err(|why| {
        Failure::error(format!(
            "cannot determine whether {name} has switched to its new shards: {why}\n  \
         try: trimaran keyspace list"
        ))
    })
}

async fn upload(
    saved: SavedKeyspace,
    scope: UploadScope,
    rebuild: &Rebuild,
    context: &ClientContext,
) -> Result<(), Failure> {
    let of = if scope.only.is_none() {
        format!(" of about {}", saved.parts.iter().map(|it| it.keys).sum::<u64>())
    } else {
        String::new()
    };
    let (pages, mut read) = mpsc::channel(4);
    let reader = tokio::task::spawn_blocking(move || {
        saved.upload(&scope, |page| pages.blocking_send(page).is_ok())
    });
    let mut items = 0;
    let mut reported_at = Instant::now();
    while let Some(page) = read.recv().await {
        let request = UploadRequest { rebuild: rebuild.id, page: page.bytes };
        match send_with_retries(request, context).await {
            // The rebuild was cancelled, or another command has completed the same upload.
            Err(Error::Rejected { code: client::Code::FailedPrecondition, .. }) => return Ok(()),
            result => result?,
        };
        items += page.items;
        if reported_at.elapsed() >= PROGRESS_INTERVAL {
            reported_at = Instant::now();
            note!("{}: uploaded {items}{of} keys", rebuild.name);
        }
    }
    let fingerprint =
        reader.await.map_err(|why| Failure::error(why.to_string()))?.map_err(failure)?;
    let end =
        EndUploadRequest { rebuild: rebuild.id, items: fingerprint.items, sum: fingerprint.sum };
    Ok(send_with_retries(end, context).await.map(drop)?)
}

/// Waits for a rebuild to finish, and returns the resulting list of keyspaces.
async fn follow(
    rebuild: &Rebuild,
    failed_upload: Option<String>,
    context: &ClientContext,
) -> Result<KeyspacesResponse, Failure> {
    let name = &rebuild.name;
    let replaces = rebuild.plan.as_ref().map_or(0, |it| it.replaces);
    let unchanged = if replaces == 0 {
        format!("{name} was not created")
    } else {
        format!("{name} still has its old shards and data")
    };
    let mut reported_at = Instant::now();
    loop {
        let listed = list(name, context).await?;
        let first = listed.keyspaces.iter().find(|it| it.name == *name).map_or(0, first_group);
        match listed.rebuild.as_ref().filter(|it| it.id == rebuild.id) {
            // Another rebuild has started since the last poll.
            None if first == replaces => {
                return Err(Failure::error(format!("cancelled: {unchanged}")));
            }
            None if first == rebuild.first_group => return Ok(listed),
            None => {
                return Err(Failure::error(format!(
                    "another command has replaced or deleted the shards of {name} in the \
                     meantime\n  \
                     try: trimaran keyspace list"
                )));
            }
            // The member reads the keyspaces before the rebuild stage, so this list may predate the
            // switch.
            Some(it) if it.stage() == Stage::Done && first == replaces => {
                return list(name, context).await;
            }
            Some(it) if it.stage() == Stage::Done => return Ok(listed),
            Some(it) if it.stage() == Stage::Cancelled && first != replaces => {
                return Err(Failure::error(format!("cancelled: {}", it.reason)));
            }
            Some(it) if it.stage() == Stage::Cancelled => {
                return Err(Failure::error(format!(
                    "{unchanged}: {}",
                    failed_upload.as_ref().unwrap_or(&it.reason)
                )));
            }
            Some(it) if reported_at.elapsed() >= PROGRESS_INTERVAL => {
                reported_at = Instant::now();
                note!("{}", describe(it));
            }
            Some(_) => {}
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn describe(rebuild: &Rebuild) -> String {
    format!("{}: {}", rebuild.name, diagnosis::rebuild::describe(rebuild))
}

/// Prints the status of any running rebuild, and of keyspaces with an active lock delay.
pub(super) fn note_state(status: &ClusterStatus) {
    running(status).iter().for_each(|it| note!("{}", describe(it)));
    status.keyspaces.iter().for_each(|it| note_lock_delay(status, it));
}

fn note_lock_delay(status: &ClusterStatus, keyspace: &Keyspace) {
    if let ms @ 1.. = status.lock_delay_ms(keyspace) {
        note!("{}", lock_delay(&keyspace.name, ms));
    }
}

/// Implements `keyspace allow-locks`.
pub(super) async fn allow_locks(name: &str, context: &ClientContext) -> Result<(), Failure> {
    context.client.send(AllowLocksRequest { name: name.into() }).await?;
    write(format!("{name} now grants locks\n"))
}

/// Implements `keyspace cancel`.
pub(super) async fn cancel(name: &str, context: &ClientContext) -> Result<(), Failure> {
    let listed = context.client.send(CURRENT_KEYSPACES).await?;
    let Some(rebuild) = listed.rebuild.filter(|it| it.name == name && it.stage() < Stage::Done)
    else {
        return Err(Failure::error(format!("{name} is not being rebuilt")));
    };
    match context.client.send(CancelRebuildRequest { rebuild: rebuild.id }).await {
        Ok(_) => write(format!("cancelled: {name} keeps its current shards and data\n")),
        Err(Error::Rejected { code: client::Code::FailedPrecondition, .. }) => Err(Failure::error(
            format!("too late to cancel: {name} has already switched to its new shards"),
        )),
        Err(why) => Err(Failure::error(format!(
            "the rebuild may or may not have been cancelled: {why}\n  try: trimaran keyspace list"
        ))),
    }
}
