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
//! Because writes are paused, the coordinator cancels a rebuild that stalls before the switch.
//!
//! Every call is idempotent. If the metadata leader changes before the switch, the new coordinator
//! simply starts again from the first step, and resumes the copy from the progress recorded in the
//! metadata.

use super::copy::{CopyCursor, OldShard};

use crate::event::Response;
use crate::host::ReplicaHost;
use crate::pipeline::subrequests::{Continuation, Subrequests};
use crate::request::export::{ExportQuery, Exported, Upload};
use crate::request::{Body, Request, StateQuery};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::limits::UNKNOWN_LOCK_LIFETIME_MS;
use base::{GroupId, Index, NodeId, Revision, Time, sometimes};
use metadata::keyspace::KeyspaceChange;
use metadata::rebuild::{CancelReason, Rebuild, RebuildKind, RebuildStage, RebuildUpdate};
use metadata::users::Users;
use model::machine::rebuild::{Conclusion, RebuildAction, RebuildStep, ShardPhase, ShardReport};
use model::transfer::{Fingerprint, TransferCursor, TransferPage};
use model::{BadRequest, RequestError, Unavailable};

/// The maximum page size in bytes. Reading or writing a page takes a single turn, during which
/// other keyspaces have to wait.
const PAGE_BYTES_MAX: u64 = 256 << 10;
/// The number of election timeouts without a successful call after which the rebuild is cancelled,
/// so that writes can resume.
const STALLED_TIMEOUTS: u32 = 60;
/// A shorter limit that applies while calls fail because of an unreadable value or a lack of space.
/// It leaves time for a checkpoint to free some space.
const FULL_TIMEOUTS: u32 = 10;

/// The steps of a rebuild, in order. See the module documentation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum CoordinatorStep {
    /// No calls have been made yet.
    Start,
    /// Checks that every new shard can commit, before any writes are paused.
    Prepare,
    Seal,
    /// Collects the reports of the old shards.
    Survey,
    Copy,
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
            advanced_at: now,
            recorded_at: Time::ZERO,
            obstacle: CancelReason::Stalled,
            rebuild: rebuild.clone(),
        }
    }

    /// Returns true if this coordinator can continue with `rebuild`. It cannot if a switch proposed
    /// by an earlier leader has committed in the meantime.
    pub(super) fn can_continue(&self, rebuild: &Rebuild) -> bool {
        let is_overtaken =
            self.step < CoordinatorStep::Switch || self.step == CoordinatorStep::Cancel;
        rebuild.id == self.rebuild.id && !(rebuild.stage == RebuildStage::Switched && is_overtaken)
    }

    /// Retries failed calls, or cancels the rebuild if it has stalled.
    pub(super) fn tick(&mut self, host: &ReplicaHost, now: Time) {
        let timeouts =
            if self.obstacle == CancelReason::Stalled { STALLED_TIMEOUTS } else { FULL_TIMEOUTS };
        if now.since(self.advanced_at) > host.election_timeout() * timeouts {
            self.cancel(self.obstacle);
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
        use CoordinatorStep::{
            Cancel, Conclude, Copy, Finish, Open, Prepare, Retire, Seal, Start, Survey, Switch,
            Verify,
        };
        while self.unsent.is_empty() && self.sent.is_empty() && self.failed.is_empty() {
            self.step = match self.step {
                Start => {
                    self.step_new(&RebuildAction::Fill(TransferPage::default()));
                    Prepare
                }
                Prepare => {
                    self.step_old(&RebuildAction::SealAndDetach);
                    Seal
                }
                Seal => {
                    let responding = self.old.iter().filter(|it| it.responds());
                    self.unsent.extend(responding.map(|it| export(it.group, it.survivor, None, 0)));
                    // Also survey uploaded data, because sessions in a backup may still have live
                    // clients.
                    let uploaded = self.new.iter().filter(|_| self.rebuild.plan.upload.is_some());
                    self.unsent.extend(uploaded.map(|it| export(*it, None, None, 0)));
                    Survey
                }
                Survey | Copy => {
                    if self.copy_next(host, now) {
                        self.step = Copy;
                        continue;
                    }
                    self.step_new(&RebuildAction::Conclude(self.conclusion(host)));
                    Conclude
                }
                Conclude => {
                    self.unsent.extend(self.new.iter().map(|it| export(*it, None, None, 0)));
                    Verify
                }
                Verify
                    if self.fingerprint(self.new.iter().copied())
                        != self.copied().and(self.rebuild.uploaded) =>
                {
                    return self.cancel(CancelReason::Mismatch);
                }
                Verify => {
                    self.step_old(&RebuildAction::Enter(ShardPhase::Retired));
                    // Query the survivors again. The query fails if a lost shard has regained a
                    // leader.
                    let survivors = self.old.iter().filter(|it| it.survivor.is_some());
                    self.unsent.extend(survivors.map(|it| export(it.group, it.survivor, None, 0)));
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
                    self.update(RebuildUpdate::Finish);
                    Finish
                }
                Finish | Cancel => return,
            };
        }
    }

    /// Writes the page that was just read, and starts reading the next one. Returns false if there
    /// is nothing left to do.
    fn copy_next(&mut self, host: &ReplicaHost, now: Time) -> bool {
        self.copy.set_total(self.copied().items);
        if let Some((page, progress)) = self.copy.take_page() {
            let request = Request::of_node(
                GroupId::METADATA,
                Body::Upload(Box::new(Upload { rebuild: self.rebuild.id, page })),
            );
            self.unsent.push(CoordinatorCall { shard: None, request });
            if now.since(self.recorded_at) >= host.election_timeout() / 2 {
                self.recorded_at = now;
                self.update(RebuildUpdate::Progress(progress));
            }
        }
        // Scale the page size down along with the checkpoint size, which is small in the simulator.
        let bytes_max = PAGE_BYTES_MAX.min(host.factory.limits.checkpoint_bytes / 8);
        let next = self.copy.next_read(&self.old);
        self.unsent.extend(
            next.map(|(shard, from)| export(shard.group, shard.survivor, Some(from), bytes_max)),
        );
        !self.unsent.is_empty()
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

fn export(
    group: GroupId,
    survivor: Option<NodeId>,
    from: Option<TransferCursor>,
    bytes_max: u64,
) -> CoordinatorCall {
    let query = StateQuery::Export(Box::new(ExportQuery { from, bytes_max, survivor }));
    CoordinatorCall { shard: Some(group), request: Request::of_node(group, Body::Read(query)) }
}

fn step_call(group: GroupId, rebuild: Index, action: &RebuildAction) -> CoordinatorCall {
    CoordinatorCall { shard: Some(group), request: step_request(group, rebuild, action.clone()) }
}

pub(super) fn step_request(group: GroupId, rebuild: Index, action: RebuildAction) -> Request {
    Request::of_node(group, Body::Rebuild(Box::new(RebuildStep { rebuild, action })))
}
