//! Chooses the voters of the metadata group and of `default`, and moves one vote at a time.
//!
//! At most seven members vote in these groups. If votes stayed with dead members or gathered in one zone, the groups
//! could lose their quorum while healthy standbys are running. A standby gets a vote only if it answers and has a
//! working disk with space.
//!
//! The planner takes the first step that applies: it takes the vote of a dead voter, gives away a free vote, takes the
//! vote of a member that vacates, or that of one whose disk stays full. Only while all voters answer does it take a
//! surplus vote, move that of a drained voter, or even out the zones. The next vote moves when both groups have
//! followed ([`crate::control::membership`]), unless its own voter is what holds them up.

use super::{Planner, PlannerStep, PlannerView};
use crate::event::{Member, Note, Reason, RepairStep};
use crate::host::space::copy_size;
use crate::replica::log::ReplicatedLog;
use crate::replica::log::pending_changes::holds_up_votes;
use alloc::vec::Vec;
use base::NodeId;
use consensus::members;
use metadata::member::{Presence, Role};
use metadata::state::change::Change;

/// The voter that loses a vote, the standby that gets it, and the reason.
type VoteMove = (Option<NodeId>, Option<NodeId>, Reason);

/// After so many election timeouts with a full disk, a voter hands its vote to a standby that has the room.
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
        let lacks_room = |id| view.host.disk.space.is_full_for(log.me, id, base::GroupId::DEFAULT);
        let full = voters.iter().copied().find(|it| lacks_room(it.id));
        let since = |id| self.full_since.filter(|it| it.0 == id).unwrap_or((id, view.now));
        self.full_since = full.map(|it| since(it.id));
        let patience = view.host.election_timeout() * FULL_ELECTIONS;
        let full =
            full.filter(|_| self.full_since.is_some_and(|it| view.now.since(it.1) >= patience));
        let selection = VoterSelection { view, log, voters, full, has_missing_voter, has_surplus };
        if let Some((from, to, why)) = selection.next(moving, self.liveness.may_act()) {
            steps.push(PlannerStep::Note(Note::Repair(RepairStep::Vote { from, to, why })));
            let after = view.members.roles_changed();
            steps.push(PlannerStep::Announce(Vec::from([Change::Vote { from, to, after }])));
        }
    }
}

/// The facts from which the next move of a vote follows.
struct VoterSelection<'a> {
    view: &'a PlannerView<'a>,
    log: &'a ReplicatedLog,
    voters: Vec<&'a Member>,
    /// A voter whose disk stays full, or too small for the copy that it needs.
    full: Option<&'a Member>,
    /// Newcomers are kept for the place of a voter that does not answer.
    has_missing_voter: bool,
    /// A dead voter needs no successor.
    has_surplus: bool,
}

impl VoterSelection<'_> {
    fn next(&self, moving: &[NodeId], may_act: bool) -> Option<VoteMove> {
        let Self { view, voters, .. } = self;
        let may_move =
            |it: &Member| moving.is_empty() || holds_up_votes(view.metadata, moving, it.id);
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
            // A member that has stopped during its copy never gets its vote, so its removal cannot wait for that.
            let is_moving = |it: &VoteMove| it.0.is_some_and(|from| moving.contains(&from));
            // A member whose copy does not fit never gets its vote either.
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
        // The remaining moves are not urgent, and wait until they cost no fault tolerance.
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

    /// Takes the vote of a member that vacates, first of one that does not answer. A standby gets it if there is one.
    fn of_vacating(&self) -> Option<VoteMove> {
        let vacating = self.voters.iter().filter(|it| it.is_vacating());
        let from =
            *vacating.min_by_key(|it| (self.view.is_reachable(it.id), it.id == self.log.me))?;
        let to = self.successor(Some(from)).map(|it| it.id);
        let is_safe = to.is_some() || self.is_possible(members::Change::Remove(from.id));
        is_safe.then_some((Some(from.id), to, Reason::Drained { node: from.id }))
    }

    /// Takes the vote of a member with a full disk, which acknowledges no writes. The standby must have reported the room for
    /// `default`, or it would only be full next.
    fn of_full(&self) -> Option<VoteMove> {
        let from = self.full?;
        let host = self.view.host;
        let needed = copy_size(host.groups.get(base::GroupId::DEFAULT)?);
        let has_room = |it: &Member| {
            host.disk
                .headroom(it.id)
                .is_some_and(|room| needed.shortfall(it.id, room.spare).is_none())
        };
        let to = self.successor_among(Some(from), has_room)?;
        Some((Some(from.id), Some(to.id), Reason::Full { node: from.id }))
    }

    fn successor(&self, from: Option<&Member>) -> Option<&Member> {
        self.successor_among(from, |_| true)
    }

    /// The best standby for a vote: one that can use it at once, in the zone with the fewest voters.
    fn successor_among(
        &self,
        from: Option<&Member>,
        is_eligible: impl Fn(&Member) -> bool,
    ) -> Option<&Member> {
        let PlannerView { host, members, .. } = self.view;
        // `from` may have died before the group gave it the vote, which its predecessor then still has.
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
                && !host.disk.has_refused_copy(new, base::GroupId::DEFAULT)
                && !host.disk.stall.has(host.own.me, new)
                && (old == Some(new) || self.is_possible(change))
        };
        let mut standbys: Vec<&Member> = members.with_role(Role::Standby).collect();
        standbys.sort_by_cached_key(|it| (members.is_drained(it.id), self.in_zone_of(it, from)));
        standbys.into_iter().find(is_fit)
    }

    /// The voters in the zone of a member, except one.
    fn in_zone_of(&self, member: &Member, except: Option<&Member>) -> usize {
        let zone = &member.site.zone;
        let others = self.voters.iter().filter(|it| except.is_none_or(|except| except.id != it.id));
        others.filter(|it| !zone.is_empty() && it.site.zone == *zone).count()
    }

    /// Whether the metadata group would take this change now.
    fn is_possible(&self, change: members::Change) -> bool {
        let replica = self.view.host.groups.get(base::GroupId::METADATA);
        replica.is_some_and(|it| {
            self.log.protocol().would(it.quiescence.group_time(self.view.now), change).is_ok()
        })
    }
}
