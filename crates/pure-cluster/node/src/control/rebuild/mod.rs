//! Rebuilds a keyspace by copying it into a new set of shards (docs/design/sharding.md).
//!
//! Three operations cannot be expressed as an entry in an existing log: changing the number of
//! shards, restoring a backup, and recovering a shard that has lost its quorum. All three work the
//! same way. New groups are filled alongside the old ones, and a single metadata entry then
//! switches the keyspace over.
//!
//! ```text
//!   old shards   open --> sealed ----------------> retired ---------> deleted
//!                            | copy                   |
//!                            v                        v
//!   new shards   created --> filled --> verified    SWITCH --> open
//! ```
//!
//! Writes are paused from the time the old shards are sealed until the new ones open. Before the
//! switch, the rebuild can be cancelled, which reopens the old shards.
//!
//! Reshaping an etcd keyspace is an *online* rebuild. It copies the data before it seals the old
//! shards, and then catches up with the writes, so that only the last few changes are copied during
//! the pause (see [`catch_up`]).
//!
//! The old and new shards never accept writes at the same time. New shards open only after the
//! metadata has recorded the switch, and sealed shards reopen only after it has recorded a
//! cancellation.
//!
//! The metadata leader runs the [`Coordinator`], which drives these steps. In addition, each
//! shard's leader opens the shard on its own once the outcome is recorded, so a shard never stays
//! closed because a coordinator died.
//!
//! A rebuild that may lose writes also ends all sessions. Their clients may still believe that they
//! hold locks, so the new shards grant no locks until a *lock delay* has passed.

mod catch_up;
mod coordinator;
mod copy;
pub(crate) mod salvage;

use crate::event::{Action, Note, Response};
use crate::host::ReplicaHost;
use crate::pipeline::subrequests::{Continuation, Subrequests};

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use any_model::State;
use base::{GroupId, Index, Time};
use coordinator::{Coordinator, step_request};
use core::time::Duration;
use metadata::rebuild::{Rebuild, RebuildStage};
use metadata::state::Metadata;
use model::machine::rebuild::{RebuildAction, RebuildState, ShardPhase};

/// The interval at which the remaining lock delay is written to the log, in election timeouts. This
/// bounds how much of the delay is repeated after a restart.
const LOCK_DELAY_LOG_TIMEOUTS: u32 = 10;

/// A node's state for keyspace rebuilds.
#[derive(Default, Debug)]
pub(crate) struct RebuildControl {
    coordinator: Option<Coordinator>,
    pub(crate) salvages: salvage::Salvages,
    /// The most recent call number. It is shared by all coordinators on this node, so numbers are
    /// never reused.
    last_call: u64,
    /// The time at which the lock delay ends, for each open replica that has one.
    lock_delay_ends: BTreeMap<GroupId, Time>,
    /// The earliest time at which to retry a step for a local replica.
    next_steps_at: Time,
    /// The rebuild and stage that were last reported to operators.
    reported: Option<(Index, RebuildStage)>,
}

impl RebuildControl {
    /// Starts, advances or stops the coordinator, and opens local shards whose rebuild has ended.
    /// Runs once per heartbeat interval, and whenever [`RebuildControl::is_due`] returns true.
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

    /// Returns true if something should not wait for the next heartbeat: the rebuild has reached a
    /// new stage, or the coordinator has finished resting.
    pub(crate) fn is_due(&self, host: &ReplicaHost, now: Time) -> bool {
        let newest = host.metadata().and_then(|it| it.rebuilds().newest());
        newest.is_some_and(|it| self.reported != Some((it.id, it.stage)))
            || self.deadline().is_some_and(|it| it <= now)
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        self.coordinator.as_ref()?.deadline()
    }

    /// Handles the response to one of the coordinator's calls.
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

    /// Opens the shards that this node leads once their rebuild has switched or been cancelled, and
    /// later ends their lock delay.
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
            // An old shard of an online rebuild is still open. If the rebuild is cancelled, opening
            // it again stops it from tracking its changes.
            let tracked = replica.machine().service().and_then(State::tracked_rebuild);
            let cancelled = tracked.filter(|it| has_ended(metadata, group, *it));
            let rebuild = cancelled.unwrap_or(rebuild);
            let action = if phase != ShardPhase::Open || cancelled.is_some() {
                has_ended(metadata, group, rebuild)
                    .then_some(RebuildAction::Enter(ShardPhase::Open))
            } else if lock_delay_ms > 0 {
                // The delay was logged before this replica saw it, so an end time computed from it
                // is never too early.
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

/// Returns the step that is due, if any, given the `logged` lock delay and the time that is
/// actually `left`.
fn lock_delay_step(host: &ReplicaHost, logged: Duration, left: Duration) -> Option<RebuildAction> {
    if left.is_zero() {
        return Some(RebuildAction::AllowLocks);
    }
    let is_due = logged.saturating_sub(left) >= host.election_timeout() * LOCK_DELAY_LOG_TIMEOUTS;
    let left_ms = u64::try_from(left.as_millis() + 1).unwrap_or(u64::MAX);
    is_due.then_some(RebuildAction::ShortenLockDelay(left_ms))
}

/// Returns true if a rebuild has been decided and this group is part of the keyspace. That is the
/// case for a new group after a switch, and for an old group after a cancellation.
fn has_ended(metadata: &Metadata, group: GroupId, rebuild: Index) -> bool {
    let is_undecided = |it: &Rebuild| it.id == rebuild && it.can_be_cancelled();
    metadata.applied() >= rebuild
        && !metadata.rebuilds().newest().is_some_and(is_undecided)
        && metadata.keyspaces().shard(group).is_some()
}
