//! Declares unresponsive members dead, and removes those that stay dead.
//!
//! ```text
//!   up --unresponsive for `replace_after`--> dead --`remove_after` has passed, and--> removed
//!    ^                                        |     its vote and shards have moved
//!    +------------- responds -----------------+
//! ```
//!
//! A member counts as unresponsive only if neither the metadata leader nor any voter that it
//! queries can reach the member ([`crate::control::failure_detector`]).
//!
//! Only the metadata leader makes these decisions, and only while it can reach more than half of
//! the members. If it reaches fewer, the likely cause is a network problem, and copying all data to
//! the remaining nodes would overload them for no benefit.
//!
//! A drained member is never removed automatically, because draining is how an operator announces a
//! long absence. Its `remove_after` timer starts when it is undrained.
//!
//! A *newcomer* is a node that joined at its own request. If a voter is missing at that point, the
//! newcomer is most likely its replacement. The missing voter is then declared dead after only
//! [`NEWCOMER_ELECTIONS`] election timeouts, and the newcomer takes over its vote instead of
//! becoming an additional voter. The same applies if the newcomer joined before the voter was
//! stopped (see [`ReplacementPolicy::expected_voters`]).

use super::{Planner, PlannerStep, PlannerView, ReplacementPolicy};
use crate::event::{AutomaticStep, Member, Note};
use crate::replica::log::pending_changes::pending_changes;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::{NodeId, Time};
use metadata::member::{Presence, Role};
use metadata::state::change::Change;
use placement::tolerance::majority;

/// The number of election timeouts after which an unresponsive member is reported to clients as
/// failed.
const UNRESPONSIVE_ELECTIONS: u32 = 3;

/// The number of election timeouts after which an unresponsive voter is replaced by a newcomer.
const NEWCOMER_ELECTIONS: u32 = 10;

/// Whether this node is in a position to declare other members dead.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) enum Liveness {
    /// This node is not the metadata leader.
    #[default]
    Following,
    /// This node is the leader, but has reached at most half of the members since the given time.
    Outage { since: Time, is_reported: bool },
    /// This node is the leader and reaches more than half of the members. The map holds each
    /// member's presence and when this leader first observed it. Downtime before that point does
    /// not count.
    Judging(BTreeMap<NodeId, (Presence, Time)>),
}

impl Liveness {
    /// Returns true if an outage has lasted longer than a new leader would need to contact all
    /// members.
    pub(super) const fn is_paused(&self) -> bool {
        matches!(self, Self::Outage { is_reported: true, .. })
    }

    /// Returns true if automatic repair and rebalancing are allowed.
    pub(super) const fn may_act(&self) -> bool {
        matches!(self, Self::Judging(_))
    }
}

impl Planner {
    /// Raises [`ReplacementPolicy::expected_voters`]. Lowering it requires a restart, because the
    /// configuration file may have been read while it was half written.
    pub(crate) fn expect_voters(&mut self, count: usize) {
        self.policy.expected_voters = self.policy.expected_voters.map(|it| it.max(count));
    }

    /// Records in the metadata which members are unresponsive. This triggers no repair, so it
    /// continues during an outage.
    pub(super) fn mark_unresponsive(
        &mut self,
        view: &PlannerView<'_>,
        steps: &mut Vec<PlannerStep>,
    ) {
        let Some(log) = view.led_log() else { return };
        let timeout = view.host.election_timeout() * UNRESPONSIVE_ELECTIONS;
        let change = |member: &Member| {
            let node = member.id;
            let is_due = if member.is_unresponsive {
                view.is_heard_anywhere(node)
            } else {
                view.host.net.links.silence_everywhere(view.now, node) >= timeout
            };
            is_due.then_some(Change::Unresponsive { node, on: !member.is_unresponsive })
        };
        let changes: Vec<Change> = view.members.all().filter_map(change).collect();
        let mut pending = pending_changes(log, view.metadata.applied());
        if !changes.is_empty() && !pending.any(|it| matches!(it, Change::Unresponsive { .. })) {
            steps.push(PlannerStep::Announce(changes));
        }
    }

    /// Returns true if a voter is missing. A newcomer must then wait until that voter either
    /// returns or is declared dead.
    pub(super) fn has_missing_voter(&self, view: &PlannerView<'_>) -> bool {
        // A machine that loses power does not close its connections, and a newcomer can join while
        // its last heartbeat is still valid. So also check for missed heartbeats.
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
        // Ignore members that have been replaced, because a few of those would look like an outage.
        // The same goes for a cluster's second member if it stops while copying the data.
        let has_given_up =
            |it: &Member| view.members.is_arriving(it.id) && !view.is_reachable(it.id);
        let expected =
            || started().filter(|it| !view.metadata.is_replaced(it) && !has_given_up(it));
        let members = expected().count();
        let unresponsive = expected().filter(|it| !view.is_reachable(it.id)).count();
        let mut report = |step| steps.push(PlannerStep::Note(Note::Repair(step)));
        let is_outage = members - unresponsive < majority(members);
        self.liveness = match (core::mem::take(&mut self.liveness), is_outage) {
            // A new leader needs a moment to contact the members that it did not monitor before.
            (Liveness::Outage { since, is_reported: false }, true)
                if since + view.host.election_timeout() <= view.now =>
            {
                report(AutomaticStep::Paused { unresponsive, members });
                Liveness::Outage { since, is_reported: true }
            }
            (Liveness::Outage { is_reported: true, .. }, false) => {
                report(AutomaticStep::Resumed);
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
                let timeout = view.host.election_timeout() * NEWCOMER_ELECTIONS;
                policy.replace_after = policy.replace_after.map(|it| it.min(timeout));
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
                // The leader accepts only one removal at a time.
                return;
            }
        }
    }
}

/// Returns true if there are more running newcomers than dead voters to replace.
fn has_spare_newcomer(view: &PlannerView<'_>) -> bool {
    let runs = |it: &Member| it.has_started() && view.is_reachable(it.id);
    let newcomers = view.members.all().filter(|it| view.members.is_newcomer(it.id) && runs(it));
    let dead = view.members.with_role(Role::Voter).filter(|it| it.presence == Presence::Dead);
    newcomers.count() > dead.count()
}

/// Returns true if a member is drained or has a drain pending. Without the second check, a removal
/// could be appended to the log right after the drain.
fn is_or_will_be_drained(view: &PlannerView<'_>, node: NodeId) -> bool {
    view.members.is_drained(node) || view.is_pending(|it| it == Change::Drain { node, on: true })
}

/// Returns the next liveness change for a member, if one is due.
fn judge(
    view: &PlannerView<'_>,
    policy: ReplacementPolicy,
    since: Time,
    member: &Member,
) -> Option<(Change, AutomaticStep)> {
    let node = member.id;
    let unresponsive_for =
        view.host.net.links.silence_everywhere(view.now, node).min(view.now.since(since));
    match member.presence {
        Presence::Offline => None,
        Presence::Up => (unresponsive_for >= policy.replace_after?).then_some((
            Change::Dead { node, on: true },
            AutomaticStep::Dead { node, unresponsive_for },
        )),
        Presence::Dead if view.is_heard_anywhere(node) => {
            Some((Change::Dead { node, on: false }, AutomaticStep::Returned(node)))
        }
        Presence::Dead if is_or_will_be_drained(view, node) => None,
        Presence::Dead => {
            let is_due = unresponsive_for >= policy.remove_after?;
            let log = view.led_log().filter(|_| is_due && member.role != Role::Voter)?;
            let is_spare = view.host.votes.moving(log, view.metadata)?.is_empty()
                && !view.keyspaces.has_holder(node)
                && log.protocol().roster().since() <= log.protocol().status().commit;
            is_spare.then_some((
                Change::Remove { node, dead: false },
                AutomaticStep::Removed { node, unresponsive_for },
            ))
        }
    }
}
