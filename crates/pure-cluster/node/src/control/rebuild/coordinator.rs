//! Drives a rebuild through its steps. Each step is a set of calls, and the next step starts when
//! all of them have succeeded.
//!
//! | step | purpose |
//! |---|---|
//! | `Prepare` | Check that every new shard can commit, before any writes are paused. |
//! | `Seal` | Stop writes to the old shards. A write after its key was copied would be lost. |
//! | `Survey` | Collect a report with a fingerprint from each old shard. |
//! | `Copy` | Copy the data one page at a time. |
//! | `Conclude` | Set the revision, auth fence and lock delay of the new shards. |
//! | `Verify` | Compare fingerprints, so that an incomplete copy never replaces good data. |
//! | `Retire` | Stop reads from the old shards, which are about to become stale. |
//! | `Switch` | Point the keyspace at the new shards in the metadata. |
//! | `Open` | Allow writes to the new shards. |
//! | `Finish` | Mark the rebuild as complete. |
//!
//! An online rebuild seals the old shards only after it has copied nearly everything. Between
//! `Prepare` and `Conclude`, it runs these steps instead:
//!
//! | step | purpose |
//! |---|---|
//! | `Track` | Make the old shards record which items change from now on. |
//! | `Survey`, `Copy` | Copy the data while writes continue, resting between pages. |
//! | `Round`, `CatchUp` | Copy the items that changed in the meantime. Repeat until few are left. |
//! | `Pause` | Record in the metadata that the old shards are about to be sealed. |
//! | `Seal` | Stop writes to the old shards. |
//! | `FinalRound` | Copy the last changes, and collect the final reports. |
//!
//! The coordinator cancels a rebuild that stalls before the switch, or an online rebuild whose
//! pause exceeds its budget.
//!
//! Every call is idempotent. If the metadata leader changes before the switch, the new coordinator
//! simply starts again from the first step, and resumes the copy from the progress recorded in the
//! metadata.

use super::catch_up::{AfterRound, CatchUpRounds};
use super::copy::{CopyCursor, OldShard};

use crate::event::Response;
use crate::host::ReplicaHost;
use crate::pipeline::subrequests::{Continuation, Subrequests};
use crate::request::export::{ExportQuery, ExportScope, Exported, Upload};
use crate::request::{Body, Request, StateQuery};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::limits::UNKNOWN_LOCK_LIFETIME_MS;
use base::{GroupId, Index, NodeId, Revision, Time, sometimes};
use core::time::Duration;
use metadata::keyspace::KeyspaceChange;
use metadata::rebuild::{
    CancelReason, LastRevision, Rebuild, RebuildKind, RebuildStage, RebuildUpdate,
};
use metadata::users::Users;
use model::machine::rebuild::{
    Conclusion, FINAL_ROUND, RebuildAction, RebuildStep, ShardPhase, ShardReport,
};
use model::transfer::{ChangedPage, Fingerprint, TransferCursor, TransferPage};
use model::{BadRequest, RequestError, Unavailable};

/// The maximum page size in bytes. Reading or writing a page takes a single turn, during which
/// other keyspaces have to wait.
const PAGE_BYTES_MAX: u64 = 256 << 10;
/// The maximum page size for the bulk copy of an online rebuild. It is smaller because the
/// keyspace's own writes have to wait for each page.
const ONLINE_PAGE_BYTES_MAX: u64 = 32 << 10;
/// The number of election timeouts without a successful call after which the rebuild is cancelled,
/// so that writes can resume.
const STALLED_TIMEOUTS: u32 = 60;
/// A shorter limit that applies while calls fail because of an unreadable value or a lack of space.
/// It leaves time for a checkpoint to free some space.
const FULL_TIMEOUTS: u32 = 10;

/// The steps of a rebuild. Those before `Switch` can be cancelled. See the module documentation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum CoordinatorStep {
    /// No calls have been made yet.
    Start,
    /// Checks that every new shard can commit, before any writes are paused.
    Prepare,
    Track,
    /// Collects the reports of the old shards.
    Survey,
    Copy,
    /// Waits until the given time, so that client requests can run.
    Rest(Time),
    Round,
    CatchUp,
    Pause,
    Seal,
    FinalRound,
    Conclude,
    /// Collects the reports of the new shards, for comparison with the old ones.
    Verify,
    Retire,
    Switch,
    Open,
    Finish,
    Cancel,
}

#[derive(Debug)]
struct CoordinatorCall {
    /// The target shard, or `None` for a request about the cluster.
    shard: Option<GroupId>,
    request: Request,
}

/// Runs one rebuild on the metadata leader.
#[derive(Debug)]
pub(super) struct Coordinator {
    rebuild: Rebuild,
    old: Vec<OldShard>,
    new: Vec<GroupId>,
    /// The current step. The switch is proposed only after all `Retire` calls have succeeded
    /// (I246).
    step: CoordinatorStep,
    unsent: Vec<CoordinatorCall>,
    /// The calls in flight, by call number. Numbers are never reused, so a late response cannot be
    /// mistaken for the response to another call (I246).
    sent: BTreeMap<u64, CoordinatorCall>,
    /// Failed calls, which are retried on the next tick.
    failed: Vec<CoordinatorCall>,
    reports: BTreeMap<GroupId, ShardReport>,
    copy: CopyCursor,
    /// When the calls for the current page of the bulk copy were made.
    page_began_at: Time,
    /// The position in `old` of the shard that [`Coordinator::check_tracking`] queries next.
    next_checked: usize,
    rounds: CatchUpRounds,
    /// For an online rebuild, when this coordinator began to pause writes or found them paused.
    paused_at: Option<Time>,
    /// When a call last succeeded, and when progress was last recorded in the metadata.
    advanced_at: Time,
    recorded_at: Time,
    /// The reason that calls have been failing since the last success.
    obstacle: CancelReason,
}

impl Coordinator {
    pub(super) fn new(host: &ReplicaHost, rebuild: &Rebuild, now: Time) -> Self {
        let groups =
            |id| host.groups.keyspace(id).into_iter().flat_map(|it| &it.shards).map(|it| it.group);
        let has_switched = rebuild.stage == RebuildStage::Switched;
        Self {
            old: groups(rebuild.keyspace())
                .filter(|_| !has_switched)
                .map(|it| OldShard::of(it, rebuild))
                .collect(),
            new: groups(rebuild.target()).collect(),
            step: if has_switched { CoordinatorStep::Switch } else { CoordinatorStep::Start },
            unsent: Vec::new(),
            sent: BTreeMap::new(),
            failed: Vec::new(),
            reports: BTreeMap::new(),
            copy: CopyCursor::new(rebuild.progress.clone()),
            page_began_at: now,
            next_checked: 0,
            rounds: CatchUpRounds::new(rebuild.online.as_ref().map_or(0, |it| it.round)),
            paused_at: is_paused_online(rebuild).then_some(now),
            advanced_at: now,
            recorded_at: Time::ZERO,
            obstacle: CancelReason::Stalled,
            rebuild: rebuild.clone(),
        }
    }

    /// Returns true if this coordinator can continue with `rebuild`. It cannot if a pause or switch
    /// proposed by an earlier leader has committed in the meantime.
    pub(super) fn can_continue(&self, rebuild: &Rebuild) -> bool {
        let is_before_switch =
            self.step < CoordinatorStep::Switch || self.step == CoordinatorStep::Cancel;
        let missed_switch = rebuild.stage == RebuildStage::Switched && is_before_switch;
        let missed_pause = is_paused_online(rebuild) && self.paused_at.is_none();
        rebuild.id == self.rebuild.id && !missed_switch && !missed_pause
    }

    /// Returns the time at which a resting coordinator needs to be ticked.
    pub(super) const fn deadline(&self) -> Option<Time> {
        if let CoordinatorStep::Rest(until) = self.step { Some(until) } else { None }
    }

    /// Retries failed calls, or cancels the rebuild if it has stalled.
    pub(super) fn tick(&mut self, host: &ReplicaHost, now: Time) {
        let timeouts =
            if self.obstacle == CancelReason::Stalled { STALLED_TIMEOUTS } else { FULL_TIMEOUTS };
        if now.since(self.advanced_at) > host.election_timeout() * timeouts {
            self.cancel(self.obstacle);
        }
        if self.paused_at.is_some_and(|it| now.since(it) > pause_budget(host)) {
            let is_explained = self.obstacle != CancelReason::Stalled;
            self.cancel(if is_explained { self.obstacle } else { CancelReason::PauseTooLong });
        }
        self.unsent.append(&mut self.failed);
        self.advance(host, now);
    }

    pub(super) fn send_calls(&mut self, subrequests: &mut Subrequests, last_call: &mut u64) {
        for call in self.unsent.drain(..) {
            *last_call += 1;
            let continuation = Continuation::Rebuild(*last_call);
            match call.shard {
                Some(shard) => subrequests.submit_to(shard, call.request.clone(), continuation),
                None => subrequests.submit(call.request.clone(), continuation),
            }
            base::invariant!(I246, !self.sent.contains_key(last_call));
            self.sent.insert(*last_call, call);
        }
    }

    pub(super) fn on_response(
        &mut self,
        host: &ReplicaHost,
        now: Time,
        number: u64,
        response: Response,
    ) {
        let Some(call) = self.sent.remove(&number) else { return };
        match response {
            Response::Done | Response::Keyspaces(_) => {}
            Response::Exported(exported) => match *exported {
                Exported::Report(report) => self.reports.extend(call.shard.map(|it| (it, report))),
                Exported::Page(page) => {
                    let has_evicted = self.reports.values().any(|it| it.has_evicted);
                    self.copy.on_page(page, !has_evicted && self.rebuild.plan.lost.is_empty());
                }
                Exported::Changes(ChangedPage { page, backlog }) => {
                    let Some((shard, backlog)) = call.shard.zip(backlog) else {
                        return self.cancel(CancelReason::FellBehind);
                    };
                    if self.step != CoordinatorStep::Copy {
                        self.rounds.on_page(shard, page, backlog, catch_up_bytes(host));
                    }
                }
            },
            Response::Error(RequestError::Bad(BadRequest::InvalidItem | BadRequest::TooLarge)) => {
                return self.cancel(CancelReason::Mismatch);
            }
            failure => {
                if let Response::Error(RequestError::Unavailable(why)) = failure {
                    match why {
                        Unavailable::NoSpace => self.obstacle = CancelReason::NoSpace,
                        Unavailable::ValueUnreadable => self.obstacle = CancelReason::Unreadable,
                        _ => {}
                    }
                }
                return self.failed.push(call);
            }
        }
        self.advanced_at = now;
        self.obstacle = CancelReason::Stalled;
        self.advance(host, now);
    }

    /// Cancels the rebuild, unless the switch may already be in the log. In that case the switch is
    /// retried until it succeeds.
    fn cancel(&mut self, reason: CancelReason) {
        if self.step < CoordinatorStep::Switch {
            self.step = CoordinatorStep::Cancel;
            self.sent.clear();
            self.failed.clear();
            self.unsent.clear();
            self.update(RebuildUpdate::Cancel(reason));
        }
    }

    /// If the current step is complete, advances to the next step that has calls to make.
    fn advance(&mut self, host: &ReplicaHost, now: Time) {
        while self.unsent.is_empty() && self.sent.is_empty() && self.failed.is_empty() {
            self.step = match self.step {
                CoordinatorStep::Finish | CoordinatorStep::Cancel => return,
                CoordinatorStep::Rest(until) if now < until => return,
                step if step < CoordinatorStep::Conclude => self.next_copy_step(host, now),
                _ => self.next_switch_step(now),
            };
        }
    }

    /// Starts and returns the step that follows one of those that fill the new shards.
    fn next_copy_step(&mut self, host: &ReplicaHost, now: Time) -> CoordinatorStep {
        use CoordinatorStep::{
            CatchUp, Copy, FinalRound, Pause, Prepare, Rest, Round, Seal, Start, Survey, Track,
        };
        let is_online = self.rebuild.online.is_some();
        match self.step {
            Start => {
                self.step_new(&RebuildAction::Fill(TransferPage::default()));
                Prepare
            }
            Prepare if self.rebuild.stage == RebuildStage::Syncing => match self.rounds.round {
                0 => {
                    self.step_old(&RebuildAction::BeginRound(0));
                    Track
                }
                resumed => self.begin_round(resumed, now),
            },
            Prepare | Pause => {
                self.step_old(&RebuildAction::SealAndDetach);
                Seal
            }
            Seal if is_online => {
                self.survey();
                self.rounds.begin(FINAL_ROUND, self.old.iter().map(|it| it.group), now);
                self.catch_up_next(host);
                FinalRound
            }
            Seal | Track => {
                self.survey();
                Survey
            }
            // Rest for as long as the page took, so that the copy uses at most half the time. A
            // page that took very long was held up by a failure rather than by load.
            Copy if is_online => {
                Rest(now + now.since(self.page_began_at).min(host.election_timeout() / 4))
            }
            Survey | Copy | Rest(_) => match self.copy_next(host, now) {
                true => Copy,
                false if is_online => self.begin_round(1, now),
                false => self.conclude(host),
            },
            Round | CatchUp => match self.catch_up_next(host) {
                true => CatchUp,
                false => self.end_round(host, now),
            },
            FinalRound => match self.catch_up_next(host) {
                true => FinalRound,
                false => self.conclude(host),
            },
            later => unreachable!("{later:?} does not fill the new shards"),
        }
    }

    /// Starts and returns the step that follows one of those from `Conclude` to `Open`.
    fn next_switch_step(&mut self, now: Time) -> CoordinatorStep {
        use CoordinatorStep::{Cancel, Conclude, Finish, Open, Retire, Switch, Verify};
        match self.step {
            Conclude => {
                self.unsent.extend(self.new.iter().map(|it| report(*it, None)));
                Verify
            }
            Verify
                if self.fingerprint(self.new.iter().copied())
                    != self.copied().and(self.rebuild.uploaded) =>
            {
                self.cancel(CancelReason::Mismatch);
                Cancel
            }
            Verify => {
                self.step_old(&RebuildAction::Enter(ShardPhase::Retired));
                // Query the survivors again. The query fails if a lost shard has regained a leader.
                let survivors = self.old.iter().filter(|it| it.survivor.is_some());
                self.unsent.extend(survivors.map(|it| report(it.group, it.survivor)));
                Retire
            }
            Retire => {
                sometimes!(RebuildSwitched);
                let revision = self.reports.values().map(|it| it.revision.0).max();
                self.update(RebuildUpdate::Switch(revision.unwrap_or(0)));
                Switch
            }
            Switch => {
                self.step_new(&RebuildAction::Enter(ShardPhase::Open));
                Open
            }
            Open => {
                // A coordinator that took over during the pause does not know when it began.
                let began = self.paused_at.filter(|_| self.rebuild.stage == RebuildStage::Syncing);
                let pause_ms = began.and_then(|it| now.since(it).as_millis().try_into().ok());
                self.update(
                    pause_ms.map_or(RebuildUpdate::Finish, RebuildUpdate::FinishAfterPause),
                );
                Finish
            }
            other => unreachable!("{other:?} is not part of the switch"),
        }
    }

    fn end_round(&mut self, host: &ReplicaHost, now: Time) -> CoordinatorStep {
        match self.rounds.end(now, pause_budget(host)) {
            AfterRound::Continue => self.begin_round(self.rounds.round + 1, now),
            AfterRound::Pause => {
                self.paused_at = Some(now);
                self.update(RebuildUpdate::Pause);
                CoordinatorStep::Pause
            }
            AfterRound::GiveUp(reason) => {
                self.cancel(reason);
                CoordinatorStep::Cancel
            }
        }
    }

    /// Requests a report from each old shard that can provide one.
    fn survey(&mut self) {
        let responding = self.old.iter().filter(|it| it.responds());
        self.unsent.extend(responding.map(|it| report(it.group, it.survivor)));
        // Also survey uploaded data, because sessions in a backup may still have live clients.
        let uploaded = self.new.iter().filter(|_| self.rebuild.plan.upload.is_some());
        self.unsent.extend(uploaded.map(|it| report(*it, None)));
    }

    /// Writes the page that was just read, and starts reading the next one. Returns false if there
    /// is nothing left to do.
    fn copy_next(&mut self, host: &ReplicaHost, now: Time) -> bool {
        self.copy.set_total(self.copied().items);
        self.page_began_at = now;
        if let Some((page, progress)) = self.copy.take_page() {
            self.write(0, page);
            if now.since(self.recorded_at) >= host.election_timeout() / 2 {
                self.recorded_at = now;
                self.update(RebuildUpdate::Progress(progress));
                self.check_tracking();
            }
        }
        if let Some((shard, from)) = self.copy.next_read(&self.old) {
            let is_online = self.rebuild.online.is_some();
            let bytes_max =
                page_bytes(host, if is_online { ONLINE_PAGE_BYTES_MAX } else { PAGE_BYTES_MAX });
            self.unsent.push(export(
                shard.group,
                shard.survivor,
                ExportScope::All(from),
                bytes_max,
            ));
        }
        !self.unsent.is_empty()
    }

    /// Asks the next old shard in turn whether it still tracks its changes. If any of them has given
    /// up, there is no point in finishing the bulk copy.
    fn check_tracking(&mut self) {
        if self.rebuild.online.is_some()
            && let Some(shard) = self.old.get(self.next_checked)
        {
            self.next_checked = (self.next_checked + 1) % self.old.len();
            let scope = ExportScope::Changed(TransferCursor::default());
            self.unsent.push(export(shard.group, None, scope, 0));
        }
    }

    fn begin_round(&mut self, round: u64, now: Time) -> CoordinatorStep {
        self.rounds.begin(round, self.old.iter().map(|it| it.group), now);
        self.step_old(&RebuildAction::BeginRound(round));
        CoordinatorStep::Round
    }

    /// Like [`Coordinator::copy_next`], but for a catch-up round. A round should be as short as
    /// possible, so it reads several shards at once and does not rest.
    fn catch_up_next(&mut self, host: &ReplicaHost) -> bool {
        let round = self.rounds.round;
        for page in self.rounds.take_pages() {
            self.write(round, page);
        }
        if let Some(backlog) = self.rounds.take_backlog(self.old.len()) {
            self.update(RebuildUpdate::Round { round, backlog });
        }
        let reads = self.rounds.next_reads();
        let bytes_max = catch_up_bytes(host) / reads.len().max(1) as u64;
        for (shard, from) in reads {
            self.unsent.push(export(shard, None, ExportScope::Changed(from), bytes_max));
        }
        !self.unsent.is_empty()
    }

    fn write(&mut self, round: u64, page: TransferPage) {
        let upload = Upload { rebuild: self.rebuild.id, round, page };
        let request = Request::of_node(GroupId::METADATA, Body::Upload(Box::new(upload)));
        self.unsent.push(CoordinatorCall { shard: None, request });
    }

    /// Completes the new shards. An online rebuild also records where each old shard ended, which
    /// lets watches prove that they can continue.
    fn conclude(&mut self, host: &ReplicaHost) -> CoordinatorStep {
        self.step_new(&RebuildAction::Conclude(self.conclusion(host)));
        if self.rebuild.online.is_some() {
            let last = |(group, it): (&GroupId, &ShardReport)| LastRevision {
                group: *group,
                revision: it.revision,
            };
            self.update(RebuildUpdate::Sealed(self.reports.iter().map(last).collect()));
        }
        CoordinatorStep::Conclude
    }

    /// Returns the combined fingerprint of the old shards that are being copied.
    fn copied(&self) -> Fingerprint {
        self.fingerprint(self.old.iter().filter(|it| it.is_copied).map(|it| it.group))
    }

    fn fingerprint(&self, groups: impl Iterator<Item = GroupId>) -> Fingerprint {
        groups
            .filter_map(|it| self.reports.get(&it))
            .map(|it| it.fingerprint)
            .fold(Fingerprint::default(), Fingerprint::and)
    }

    fn conclusion(&self, host: &ReplicaHost) -> Conclusion {
        let plan = &self.rebuild.plan;
        let highest =
            |field: fn(&ShardReport) -> u64| self.reports.values().map(field).max().unwrap_or(0);
        let ends_sessions = plan.may_lose_writes();
        // If nothing was lost, a watch can resume at the next revision. Otherwise skip a revision,
        // so that the watch gets a compaction error.
        let rise = 1 + u64::from(ends_sessions);
        let earlier = if plan.margin > 0 { self.rebuild.highest_revision } else { 0 };
        let revision = highest(|it| it.revision.0)
            .max(plan.backup_revision)
            .max(earlier)
            .saturating_add(plan.margin)
            .saturating_add(rise);
        let unknown = if plan.kind == RebuildKind::Recover || plan.replaces.is_none() {
            UNKNOWN_LOCK_LIFETIME_MS
        } else {
            0
        };
        let lifetime =
            if ends_sessions { highest(|it| it.lock_lifetime_ms).max(unknown) } else { 0 };
        let lock_delay_ms =
            plan.lock_delay_ms.unwrap_or(lifetime.max(highest(|it| it.lock_delay_ms)));
        Conclusion {
            revision: Revision(revision),
            fence: host.groups.users().map_or(0, Users::fence),
            lock_delay_ms,
            ends_sessions,
        }
    }

    fn step_new(&mut self, action: &RebuildAction) {
        self.unsent.extend(self.new.iter().map(|it| step_call(*it, self.rebuild.id, action)));
    }

    fn step_old(&mut self, action: &RebuildAction) {
        let sealable = self.old.iter().filter(|it| !it.is_lost);
        self.unsent.extend(sealable.map(|it| step_call(it.group, self.rebuild.id, action)));
    }

    fn update(&mut self, update: RebuildUpdate) {
        base::invariant!(
            I246,
            !matches!(update, RebuildUpdate::Switch(_)) || self.step == CoordinatorStep::Retire
        );
        let change = KeyspaceChange::UpdateRebuild(self.rebuild.id, update);
        let request = Request::of_node(GroupId::METADATA, Body::ChangeKeyspaces(change));
        self.unsent.push(CoordinatorCall { shard: None, request });
    }
}

fn is_paused_online(rebuild: &Rebuild) -> bool {
    rebuild.online.is_some() && rebuild.stage == RebuildStage::Copying
}

/// Returns how long an online rebuild may pause writes. Paused requests fail after two thirds of
/// the request timeout, so this leaves time to reopen the old shards before they do.
fn pause_budget(host: &ReplicaHost) -> Duration {
    host.requests.timeout() / 2
}

/// Scales a page size down along with the checkpoint size, which is small in the simulator.
fn page_bytes(host: &ReplicaHost, bytes_max: u64) -> u64 {
    bytes_max.min(host.factory.limits.checkpoint_bytes / 8)
}

/// Returns the page size for catch-up rounds. It is scaled down less, since small pages would let
/// the writers outrun the copy.
fn catch_up_bytes(host: &ReplicaHost) -> u64 {
    PAGE_BYTES_MAX.min(host.factory.limits.checkpoint_bytes)
}

fn report(group: GroupId, survivor: Option<NodeId>) -> CoordinatorCall {
    export(group, survivor, ExportScope::Report, 0)
}

fn export(
    group: GroupId,
    survivor: Option<NodeId>,
    scope: ExportScope,
    bytes_max: u64,
) -> CoordinatorCall {
    let query = StateQuery::Export(Box::new(ExportQuery { scope, bytes_max, survivor }));
    CoordinatorCall { shard: Some(group), request: Request::of_node(group, Body::Read(query)) }
}

fn step_call(group: GroupId, rebuild: Index, action: &RebuildAction) -> CoordinatorCall {
    CoordinatorCall { shard: Some(group), request: step_request(group, rebuild, action.clone()) }
}

pub(super) fn step_request(group: GroupId, rebuild: Index, action: RebuildAction) -> Request {
    Request::of_node(group, Body::Rebuild(Box::new(RebuildStep { rebuild, action })))
}
