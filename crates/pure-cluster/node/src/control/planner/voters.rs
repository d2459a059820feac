//! Chooses the voters of the metadata group and the `default` group.
//!
//! At most seven members vote in these groups. If votes stayed with dead members or became
//! concentrated in one zone, the groups could lose their quorum even though healthy standbys are
//! available. A standby is given a vote only if it is reachable and has a working disk with free
//! space.
//!
//! The planner applies the first rule that matches:
//!
//! 1. Replace a dead voter.
//! 2. Promote a standby if there are fewer voters than the limit.
//! 3. Take the vote from a member that a server list change has removed or demoted.
//! 4. Replace a voter whose disk has been full for a while.
//! 5. Only if all voters are reachable: demote a surplus voter, replace a drained voter, or spread
//!    the voters more evenly across zones.
//!
//! Only one vote moves at a time. The next change waits until both groups have committed the
//! previous one ([`crate::control::membership`]), unless the voter to be replaced is the one
//! holding them up.

use super::{Planner, PlannerStep, PlannerView};
use crate::event::{AutomaticStep, Member, Note, Reason};
use crate::host::space::copy_size;
use crate::replica::log::ReplicatedLog;
use crate::replica::log::pending_changes::blocks_voter_changes;
use alloc::vec::Vec;
use base::NodeId;
use consensus::members;
use metadata::member::{Presence, Role};
use metadata::state::change::Change;

/// The member that loses a vote, the standby that gains it, and the reason.
type VoteMove = (Option<NodeId>, Option<NodeId>, Reason);

/// The number of election timeouts after which a voter with a full disk is replaced by a standby
/// that has enough space.
const FULL_ELECTIONS: u32 = 10;

impl Planner {
    pub(super) fn assign_votes(&mut self, view: &PlannerView<'_>, steps: &mut Vec<PlannerStep>) {
        let Some(log) = view.led_log().filter(|_| !view.leaving) else {
            return self.full_since = None;
        };
        if let Some(count) =
            self.policy.voters.filter(|it| usize::from(*it) != view.members.voters_limit())
        {
            if !view.is_pending(|it| it == Change::LimitVoters(count)) {
                steps.push(PlannerStep::Announce(Vec::from([Change::LimitVoters(count)])));
            }
            return;
        }
        let Some(moving) = view.host.votes.moving(log, view.metadata) else { return };
        let voters: Vec<&Member> = view.members.with_role(Role::Voter).collect();
        let has_missing_voter = self.has_missing_voter(view);
        let has_surplus = voters.len() > view.members.voters_max()
            || self.policy.has_surplus(voters.len(), view.metadata);
        let is_out_of_space =
            |id| view.host.disk.space.is_full_for(log.me, id, base::GroupId::DEFAULT);
        let full = voters.iter().copied().find(|it| is_out_of_space(it.id));
        let since = |id| self.full_since.filter(|it| it.0 == id).unwrap_or((id, view.now));
        self.full_since = full.map(|it| since(it.id));
        let timeout = view.host.election_timeout() * FULL_ELECTIONS;
        let full =
            full.filter(|_| self.full_since.is_some_and(|it| view.now.since(it.1) >= timeout));
        let selection = VoterSelection { view, log, voters, full, has_missing_voter, has_surplus };
        if let Some((from, to, why)) = selection.next(moving, self.liveness.may_act()) {
            steps.push(PlannerStep::Note(Note::Repair(AutomaticStep::Vote { from, to, why })));
            let after = view.members.roles_changed();
            steps.push(PlannerStep::Announce(Vec::from([Change::Vote { from, to, after }])));
        }
    }
}

/// The inputs for choosing the next voter change.
struct VoterSelection<'a> {
    view: &'a PlannerView<'a>,
    log: &'a ReplicatedLog,
    voters: Vec<&'a Member>,
    /// A voter whose disk has been full for a while, or is too small for a copy that it needs.
    full: Option<&'a Member>,
    /// Whether a voter is unresponsive. If so, newcomers are reserved as its replacement.
    has_missing_voter: bool,
    /// Whether there are more voters than needed, in which case a dead voter is removed without a
    /// replacement.
    has_surplus: bool,
}

impl VoterSelection<'_> {
    fn next(&self, moving: &[NodeId], may_act: bool) -> Option<VoteMove> {
        let Self { view, voters, .. } = self;
        let may_move =
            |it: &Member| moving.is_empty() || blocks_voter_changes(view.metadata, moving, it.id);
        let is_dead = |it: &Member| it.presence == Presence::Dead && !view.is_reachable(it.id);
        if let Some(dead) = voters.iter().find(|it| may_act && is_dead(it) && may_move(it)) {
            if moving.is_empty()
                && self.has_surplus
                && self.is_possible(members::Change::Remove(dead.id))
            {
                return Some((Some(dead.id), None, Reason::Dead { node: dead.id }));
            }
            let Some(to) = self.successor(Some(dead)) else {
                return self.of_vacating().filter(|_| moving.is_empty());
            };
            return Some((Some(dead.id), Some(to.id), Reason::Dead { node: dead.id }));
        }
        if !moving.is_empty() {
            // A member that stopped while copying the data will never become a voter, so its
            // removal must not wait for that.
            let is_moving = |it: &VoteMove| it.0.is_some_and(|from| moving.contains(&from));
            // The same applies to a member that does not have enough space for the copy.
            let of_full = || self.of_full().filter(|it| may_act && is_moving(it));
            return self.of_vacating().filter(is_moving).or_else(of_full);
        }
        if view.members.has_free_vote() {
            let to = self.successor(None).map(|it| (None, Some(it.id), Reason::Missing));
            return to.or_else(|| self.of_vacating());
        }
        if let Some(next) = self.of_vacating() {
            return Some(next);
        }
        if let Some(next) = self.of_full().filter(|_| may_act) {
            return Some(next);
        }
        // The remaining changes are not urgent, so they wait until they would not reduce fault
        // tolerance.
        if !may_act
            || voters.iter().any(|it| it.presence != Presence::Up || !view.is_reachable(it.id))
        {
            return None;
        }
        let is_drained = |it: &Member| view.members.is_drained(it.id);
        let from = *voters
            .iter()
            .max_by_key(|it| (is_drained(it), self.in_zone_of(it, None), it.id != self.log.me))?;
        if voters.len() > view.members.voters_max() {
            let is_safe = self.is_possible(members::Change::Remove(from.id));
            return is_safe.then_some((Some(from.id), None, Reason::Balance));
        }
        let to = self.successor(Some(from)).filter(|it| !is_drained(it))?;
        let before = self.in_zone_of(from, Some(from));
        let after = self.in_zone_of(to, Some(from));
        let why = match is_drained(from) {
            true => Reason::Drained { node: from.id },
            false if after < before && !to.site.zone.is_empty() => Reason::Zones,
            false => return None,
        };
        Some((Some(from.id), Some(to.id), why))
    }

    /// Takes the vote from a member that is leaving or being demoted, preferring unreachable
    /// members. The vote goes to a standby if one is available.
    fn of_vacating(&self) -> Option<VoteMove> {
        let vacating = self.voters.iter().filter(|it| it.is_vacating());
        let from =
            *vacating.min_by_key(|it| (self.view.is_reachable(it.id), it.id == self.log.me))?;
        let to = self.successor(Some(from)).map(|it| it.id);
        let is_safe = to.is_some() || self.is_possible(members::Change::Remove(from.id));
        is_safe.then_some((Some(from.id), to, Reason::Drained { node: from.id }))
    }

    /// Takes the vote from a member with a full disk, which cannot acknowledge writes. The standby
    /// must have reported enough space for the `default` group, or its disk would simply fill up
    /// too.
    fn of_full(&self) -> Option<VoteMove> {
        let from = self.full?;
        let host = self.view.host;
        let needed = copy_size(host.groups.get(base::GroupId::DEFAULT)?);
        let has_space = |it: &Member| {
            host.disk
                .headroom(it.id)
                .is_some_and(|capacity| needed.shortfall(it.id, capacity.spare).is_none())
        };
        let to = self.successor_among(Some(from), has_space)?;
        Some((Some(from.id), Some(to.id), Reason::Full { node: from.id }))
    }

    fn successor(&self, from: Option<&Member>) -> Option<&Member> {
        self.successor_among(from, |_| true)
    }

    /// Returns the best standby to receive a vote. It must be able to vote right away. Standbys in
    /// zones with fewer voters are preferred.
    fn successor_among(
        &self,
        from: Option<&Member>,
        is_eligible: impl Fn(&Member) -> bool,
    ) -> Option<&Member> {
        let PlannerView { host, members, .. } = self.view;
        // `from` may have died before the group promoted it, in which case its predecessor still
        // has the vote.
        let is_leaving = |node: &NodeId| {
            from.is_some_and(|it| it.id == *node) || !members.has_role(*node, Role::Voter)
        };
        let old = self.log.members().voters().into_iter().find(is_leaving);
        let is_fit = |it: &&Member| {
            let new = it.id;
            let change = old
                .map_or(members::Change::Promote(new), |old| members::Change::Replace { old, new });
            let is_kept = from.is_none() && self.has_missing_voter && members.is_newcomer(new);
            it.presence == Presence::Up
                && is_eligible(it)
                && !is_kept
                && it.has_started()
                && !it.is_vacating()
                && self.view.is_reachable(new)
                && !host.disk.is_full(new)
                && !host.disk.has_rejected_copy(new, base::GroupId::DEFAULT)
                && !host.disk.stall.has(host.own.me, new)
                && (old == Some(new) || self.is_possible(change))
        };
        let mut standbys: Vec<&Member> = members.with_role(Role::Standby).collect();
        standbys.sort_by_cached_key(|it| (members.is_drained(it.id), self.in_zone_of(it, from)));
        standbys.into_iter().find(is_fit)
    }

    /// Returns the number of voters in a member's zone, not counting `except`.
    fn in_zone_of(&self, member: &Member, except: Option<&Member>) -> usize {
        let zone = &member.site.zone;
        let others = self.voters.iter().filter(|it| except.is_none_or(|except| except.id != it.id));
        others.filter(|it| !zone.is_empty() && it.site.zone == *zone).count()
    }

    /// Returns true if the metadata group would currently accept this configuration change.
    fn is_possible(&self, change: members::Change) -> bool {
        let replica = self.view.host.groups.get(base::GroupId::METADATA);
        replica.is_some_and(|it| {
            self.log.protocol().would(it.quiescence.group_time(self.view.now), change).is_ok()
        })
    }
}
