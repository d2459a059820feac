//! Rebuilds a keyspace into new groups (docs/decisions/0086-rebuilds.md).
//!
//! Changing the number of shards, restoring a backup and recovering a shard without a quorum cannot be done by an entry
//! in one existing log. All three fill new groups beside the old ones. The new shards open only after the metadata has
//! switched to them, and sealed old ones only after it has cancelled the rebuild, so the two never both take writes.
//!
//! The leader of the metadata runs the [`Coordinator`]. The leader of each shard opens it by itself, so no shard stays closed
//! because a coordinator has died.

mod coordinator;
mod copy;
pub(crate) mod salvage;

use crate::event::{Action, Note, Response};
use crate::host::ReplicaHost;
use crate::pipeline::subrequests::{Continuation, Subrequests};

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::{GroupId, Index, Time};
use coordinator::{Coordinator, step_request};
use core::time::Duration;
use metadata::rebuild::{Rebuild, RebuildStage};
use metadata::state::Metadata;
use model::machine::rebuild::{RebuildAction, RebuildState, ShardPhase};

/// The log records what is left of a delay of locks after so many election timeouts. A restart repeats no more than that.
const LOCK_DELAY_LOG_TIMEOUTS: u32 = 10;

/// What one node does for rebuilds.
#[derive(Default, Debug)]
pub(crate) struct RebuildControl {
    coordinator: Option<Coordinator>,
    pub(crate) salvages: salvage::Salvages,
    /// The number of the last call of any coordinator.
    last_call: u64,
    /// When the delay of locks ends in each open replica that has one.
    lock_delay_ends: BTreeMap<GroupId, Time>,
    /// No step for a local replica is repeated before this time.
    next_steps_at: Time,
    /// The rebuild and stage that operators were told of last.
    reported: Option<(Index, RebuildStage)>,
}

impl RebuildControl {
    /// Runs once per heartbeat interval.
    pub(crate) fn tick(
        &mut self,
        host: &ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        out: &mut Vec<Action>,
    ) {
        let Some(metadata) = host.metadata() else { return };
        self.open_shards(host, metadata, subrequests, now);
        if !metadata.rebuilds().newest().is_some_and(Rebuild::can_be_cancelled) {
            self.salvages = Default::default();
        }
        let leads =
            host.groups.get(GroupId::METADATA).is_some_and(|it| it.log.protocol().status().serves);
        let seen = metadata.rebuilds().newest().map(|it| (it.id, it.stage));
        if core::mem::replace(&mut self.reported, seen) != seen && leads {
            out.extend(metadata.rebuilds().newest().map(|it| {
                Action::Note(Note::Rebuild { keyspace: it.name.clone(), stage: it.stage })
            }));
        }
        let running = metadata
            .rebuilds()
            .newest()
            .filter(|it| leads && it.is_running() && it.stage != RebuildStage::Uploading);
        self.coordinator.take_if(|it| running.is_none_or(|rebuild| !it.can_continue(rebuild)));
        if let Some(rebuild) = running {
            let coordinator =
                self.coordinator.get_or_insert_with(|| Coordinator::new(host, rebuild, now));
            coordinator.tick(host, now);
            coordinator.send_calls(subrequests, &mut self.last_call);
        }
    }

    /// A call of a coordinator has ended.
    pub(crate) fn on_response(
        &mut self,
        host: &ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        call: u64,
        response: Response,
    ) {
        if let Some(coordinator) = &mut self.coordinator {
            coordinator.on_response(host, now, call, response);
            coordinator.send_calls(subrequests, &mut self.last_call);
        }
    }

    /// Opens the shards that this node leads once their rebuild has switched or was cancelled, and later allows their locks.
    fn open_shards(
        &mut self,
        host: &ReplicaHost,
        metadata: &Metadata,
        subrequests: &mut Subrequests,
        now: Time,
    ) {
        if now < self.next_steps_at {
            return;
        }
        let known_ends = core::mem::take(&mut self.lock_delay_ends);
        for replica in host.groups.awake() {
            let group = replica.log.sender.group;
            let RebuildState { rebuild, phase, lock_delay_ms, .. } =
                replica.machine().rebuild_state();
            let action = if phase != ShardPhase::Open {
                has_ended(metadata, group, rebuild)
                    .then_some(RebuildAction::Enter(ShardPhase::Open))
            } else if lock_delay_ms > 0 {
                // The logged delay was true before this replica saw it, so no end that follows from it is too early.
                let logged = Duration::from_millis(lock_delay_ms);
                let end = known_ends.get(&group).map_or(now + logged, |it| (now + logged).min(*it));
                self.lock_delay_ends.insert(group, end);
                lock_delay_step(host, logged, end.since(now))
            } else {
                None
            };
            if let Some(action) = action.filter(|_| replica.log.leads()) {
                self.next_steps_at = now + host.election_timeout() / 4;
                subrequests.submit_to(
                    group,
                    step_request(group, rebuild, action),
                    Continuation::Ignore,
                );
            }
        }
    }
}

/// The step that is due in a shard whose log has a delay of `logged`, of which `left` remains.
fn lock_delay_step(host: &ReplicaHost, logged: Duration, left: Duration) -> Option<RebuildAction> {
    if left.is_zero() {
        return Some(RebuildAction::AllowLocks);
    }
    let is_due = logged.saturating_sub(left) >= host.election_timeout() * LOCK_DELAY_LOG_TIMEOUTS;
    let left_ms = u64::try_from(left.as_millis() + 1).unwrap_or(u64::MAX);
    is_due.then_some(RebuildAction::ShortenLockDelay(left_ms))
}

/// Whether a rebuild has ended, and has left this group in a keyspace: it is new and was switched to, or it is old and the
/// rebuild was cancelled.
fn has_ended(metadata: &Metadata, group: GroupId, rebuild: Index) -> bool {
    let is_undecided = |it: &Rebuild| it.id == rebuild && it.can_be_cancelled();
    metadata.applied() >= rebuild
        && !metadata.rebuilds().newest().is_some_and(is_undecided)
        && metadata.keyspaces().shard(group).is_some()
}
