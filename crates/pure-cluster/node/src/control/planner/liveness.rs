//! Declares silent members dead, and removes those that stay dead.
//!
//! ```text
//!   up --silent for `replace_after`--> dead --`remove_after`, and its vote and shards are elsewhere--> removed
//!    ^                                   |
//!    +-------------- answers ------------+
//! ```
//!
//! A drained member is never removed automatically, because draining is how an operator announces a long absence. Its
//! time towards `remove_after` starts when it is undrained.
//!
//! A node that joins by itself while a voter is missing has most likely come in its place. That voter is then dead after
//! [`NEWCOMER_ELECTIONS`] already, and the newcomer gets its vote instead of a further one. The same holds if the
//! newcomer came first: see [`RepairPolicy::expected_voters`].
//!
//! A member is silent only if the voters that the metadata leader asks do not hear it either
//! ([`crate::control::failure_detector`]).
//!
//! Only the metadata leader judges, and only while it hears more than half of the members. If it hears fewer, the
//! network is the likely cause, and copying everything to the remaining nodes would overload them for nothing.

use super::{Planner, PlannerStep, PlannerView, RepairPolicy};
use crate::event::{Member, Note, RepairStep};
use crate::replica::log::pending_changes::pending_changes;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::{NodeId, Time};
use metadata::member::{Presence, Role};
use metadata::state::change::Change;
use placement::tolerance::majority;

/// After so many election timeouts of silence, clients are told that a member has failed.
const SILENT_ELECTIONS: u32 = 3;

/// After so many election timeouts of silence, a voter loses its place to a newcomer.
const NEWCOMER_ELECTIONS: u32 = 10;

/// Whether the metadata leader may judge other members.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) enum Liveness {
    /// This node does not lead.
    #[default]
    Following,
    /// It has heard at most half of the members since this time.
    Outage { since: Time, is_reported: bool },
    /// It hears more than half, and has seen each member's presence since this time. Earlier silence does not count.
    Judging(BTreeMap<NodeId, (Presence, Time)>),
}

impl Liveness {
    /// Whether an outage has lasted longer than a new leader needs to hear the members.
    pub(super) const fn is_paused(&self) -> bool {
        matches!(self, Self::Outage { is_reported: true, .. })
    }

    /// Whether the cluster may change anything by itself.
    pub(super) const fn may_act(&self) -> bool {
        matches!(self, Self::Judging(_))
    }
}

impl Planner {
    /// Raises [`RepairPolicy::expected_voters`]. Only a restart lowers it, because a file may be half written.
    pub(crate) fn expect_voters(&mut self, count: usize) {
        self.policy.expected_voters = self.policy.expected_voters.map(|it| it.max(count));
    }

    /// Records in the metadata which members are silent. That repairs nothing, so it goes on during an outage.
    pub(super) fn mark_silent(&mut self, view: &PlannerView<'_>, steps: &mut Vec<PlannerStep>) {
        let Some(log) = view.led_log() else { return };
        let patience = view.host.election_timeout() * SILENT_ELECTIONS;
        let change = |member: &Member| {
            let node = member.id;
            let is_due = if member.is_silent {
                view.is_heard_anywhere(node)
            } else {
                view.host.net.links.silence_everywhere(view.now, node) >= patience
            };
            is_due.then_some(Change::Silent { node, on: !member.is_silent })
        };
        let changes: Vec<Change> = view.members.all().filter_map(change).collect();
        let mut pending = pending_changes(log, view.metadata.applied());
        if !changes.is_empty() && !pending.any(|it| matches!(it, Change::Silent { .. })) {
            steps.push(PlannerStep::Announce(changes));
        }
    }

    /// Whether a newcomer must wait for a voter to return or to be declared dead.
    pub(super) fn has_missing_voter(&self, view: &PlannerView<'_>) -> bool {
        // A machine that loses its power closes no connection, and its last heartbeat outlasts a quick join.
        let links = &view.host.net.links;
        let is_late = |node| {
            links.has_missed_heartbeats(view.now, node) && !links.is_heard_by_others(view.now, node)
        };
        let is_missing = |it: &Member| {
            it.presence != Presence::Offline && (!view.is_heard_anywhere(it.id) || is_late(it.id))
        };
        self.policy.replace_after.is_some() && view.members.with_role(Role::Voter).any(is_missing)
    }

    pub(super) fn track_liveness(&mut self, view: &PlannerView<'_>, steps: &mut Vec<PlannerStep>) {
        if view.led_log().is_none() {
            return self.liveness = Liveness::Following;
        }
        let started = || view.members.all().filter(|member| member.has_started());
        // After a few replacements, the former members alone would look like an outage. So would a second member that
        // stops during its copy.
        let has_given_up =
            |it: &Member| view.members.is_arriving(it.id) && !view.is_reachable(it.id);
        let expected =
            || started().filter(|it| !view.metadata.is_replaced(it) && !has_given_up(it));
        let members = expected().count();
        let silent = expected().filter(|it| !view.is_reachable(it.id)).count();
        let mut report = |step| steps.push(PlannerStep::Note(Note::Repair(step)));
        let is_outage = members - silent < majority(members);
        self.liveness = match (core::mem::take(&mut self.liveness), is_outage) {
            // A new leader needs a moment to hear the members that it did not monitor before.
            (Liveness::Outage { since, is_reported: false }, true)
                if since + view.host.election_timeout() <= view.now =>
            {
                report(RepairStep::Paused { silent, members });
                Liveness::Outage { since, is_reported: true }
            }
            (Liveness::Outage { is_reported: true, .. }, false) => {
                report(RepairStep::Resumed);
                Liveness::Judging(BTreeMap::new())
            }
            (same @ Liveness::Outage { .. }, true) | (same @ Liveness::Judging(_), false) => same,
            (_, true) => Liveness::Outage { since: view.now, is_reported: false },
            (_, false) => Liveness::Judging(BTreeMap::new()),
        };
        let Liveness::Judging(seen) = &mut self.liveness else { return };
        seen.retain(|node, (presence, _)| {
            let is_excused = *presence == Presence::Dead && view.members.is_drained(*node);
            view.has_presence(*node, *presence) && !is_excused
        });
        if view.is_pending(|it| matches!(it, Change::Dead { .. } | Change::Remove { .. })) {
            return;
        }
        let voters = view.members.with_role(Role::Voter).filter(|it| it.presence != Presence::Dead);
        let mut is_displacing =
            has_spare_newcomer(view) || self.policy.has_surplus(voters.count(), view.metadata);
        for member in started() {
            let (_, since) = *seen.entry(member.id).or_insert((member.presence, view.now));
            let mut policy = self.policy;
            if is_displacing && member.role == Role::Voter {
                let patience = view.host.election_timeout() * NEWCOMER_ELECTIONS;
                policy.replace_after = policy.replace_after.map(|it| it.min(patience));
            }
            let Some((change, step)) = judge(view, policy, since, member) else { continue };
            is_displacing = false;
            let is_removal = matches!(change, Change::Remove { .. });
            steps.extend([
                PlannerStep::Note(Note::Repair(step)),
                PlannerStep::Announce(Vec::from([change])),
            ]);
            if is_removal {
                base::sometimes!(DeadMemberRemoved);
                // The leader accepts one at a time.
                return;
            }
        }
    }
}

/// Whether more newcomers run than dead voters wait for a successor.
fn has_spare_newcomer(view: &PlannerView<'_>) -> bool {
    let runs = |it: &Member| it.has_started() && view.is_reachable(it.id);
    let newcomers = view.members.all().filter(|it| view.members.is_newcomer(it.id) && runs(it));
    let dead = view.members.with_role(Role::Voter).filter(|it| it.presence == Presence::Dead);
    newcomers.count() > dead.count()
}

/// A drain that is proposed but not yet applied counts, or a removal could follow it in the log.
fn is_or_will_be_drained(view: &PlannerView<'_>, node: NodeId) -> bool {
    view.members.is_drained(node) || view.is_pending(|it| it == Change::Drain { node, on: true })
}

/// The next step for a member, if one is due.
fn judge(
    view: &PlannerView<'_>,
    policy: RepairPolicy,
    since: Time,
    member: &Member,
) -> Option<(Change, RepairStep)> {
    let node = member.id;
    let silent_for =
        view.host.net.links.silence_everywhere(view.now, node).min(view.now.since(since));
    match member.presence {
        Presence::Offline => None,
        Presence::Up => (silent_for >= policy.replace_after?)
            .then_some((Change::Dead { node, on: true }, RepairStep::Dead { node, silent_for })),
        Presence::Dead if view.is_heard_anywhere(node) => {
            Some((Change::Dead { node, on: false }, RepairStep::Returned(node)))
        }
        Presence::Dead if is_or_will_be_drained(view, node) => None,
        Presence::Dead => {
            let is_due = silent_for >= policy.remove_after?;
            let log = view.led_log().filter(|_| is_due && member.role != Role::Voter)?;
            let is_spare = view.host.votes.moving(log, view.metadata)?.is_empty()
                && !view.keyspaces.has_holder(node)
                && log.protocol().roster().since() <= log.protocol().status().commit;
            is_spare.then_some((
                Change::Remove { node, dead: false },
                RepairStep::Removed { node, silent_for },
            ))
        }
    }
}
