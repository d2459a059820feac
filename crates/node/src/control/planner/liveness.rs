//! Declares silent members dead, and removes those that stay dead.
//!
//! ```text
//!   up --silent for `replace_after`--> dead --`remove_after`, and its vote and shards are elsewhere--> removed
//!    ^                                   |
//!    +-------------- answers ------------+
//! ```
//!
//! Only the metadata leader judges, and only while it hears more than half of the members. If it hears fewer, the
//! network is the likely cause, and copying everything to the remaining nodes would overload them for nothing.

use super::{Planner, PlannerStep, PlannerView};
use crate::event::{Member, Note, RepairStep};
use crate::replica::log::pending_changes::pending_changes;
use alloc::vec::Vec;
use base::Time;
use metadata::member::{Presence, Role};
use metadata::state::change::Change;

/// Whether the metadata leader may judge other members.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) enum Liveness {
    /// This node does not lead.
    #[default]
    Following,
    /// It has heard at most half of the members since this time.
    Outage { since: Time, is_reported: bool },
    /// It has heard more than half since this time. Earlier silence does not count.
    Judging { since: Time },
}

impl Liveness {
    /// Whether the cluster may change anything by itself.
    pub(super) const fn may_act(self) -> bool {
        matches!(self, Self::Judging { .. })
    }
}

impl Planner {
    pub(super) fn track_liveness(&mut self, view: &PlannerView<'_>, steps: &mut Vec<PlannerStep>) {
        let Some(log) = view.led_log() else { return self.liveness = Liveness::Following };
        let started = || view.metadata.all().filter(|member| member.has_started());
        let (members, silent) =
            (started().count(), started().filter(|it| !view.is_reachable(it.id)).count());
        let mut report = |step| steps.push(PlannerStep::Note(Note::Repair(step)));
        self.liveness = match (self.liveness, 2 * silent >= members) {
            // A new leader needs a moment to hear the members that it did not monitor before.
            (Liveness::Outage { since, is_reported: false }, true)
                if since + view.host.election_timeout() <= view.now =>
            {
                report(RepairStep::Paused { silent, members });
                Liveness::Outage { since, is_reported: true }
            }
            (Liveness::Outage { is_reported: true, .. }, false) => {
                report(RepairStep::Resumed);
                Liveness::Judging { since: view.now }
            }
            (Liveness::Outage { .. }, true) | (Liveness::Judging { .. }, false) => self.liveness,
            (_, true) => Liveness::Outage { since: view.now, is_reported: false },
            (_, false) => Liveness::Judging { since: view.now },
        };
        let Liveness::Judging { since } = self.liveness else { return };
        if pending_changes(log, view.metadata.applied())
            .any(|it| matches!(it, Change::Dead { .. } | Change::Remove { .. }))
        {
            return;
        }
        for (change, step) in started().filter_map(|member| self.judge(view, since, member)) {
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

    /// The next step for a member, if one is due.
    fn judge(
        &self,
        view: &PlannerView<'_>,
        since: Time,
        member: &Member,
    ) -> Option<(Change, RepairStep)> {
        let node = member.id;
        let silent_for = view.host.connectivity.silence(view.now, node).min(view.now.since(since));
        match member.presence {
            Presence::Offline => None,
            Presence::Up => (silent_for >= self.policy.replace_after?).then_some((
                Change::Dead { node, on: true },
                RepairStep::Dead { node, silent_for },
            )),
            Presence::Dead if view.host.reaches(view.now, node) => {
                Some((Change::Dead { node, on: false }, RepairStep::Returned(node)))
            }
            Presence::Dead => {
                let is_due = silent_for
                    >= self.policy.replace_after?.saturating_add(self.policy.remove_after?);
                let log = view.led_log().filter(|_| is_due && member.role != Role::Voter)?;
                let is_spare = view.host.votes.moving(log, view.metadata)?.is_empty()
                    && !view.metadata.keyspaces().has_holder(node)
                    && log.protocol().roster().since() <= log.protocol().status().commit;
                is_spare.then_some((
                    Change::Remove { node, dead: false },
                    RepairStep::Removed { node, silent_for },
                ))
            }
        }
    }
}
