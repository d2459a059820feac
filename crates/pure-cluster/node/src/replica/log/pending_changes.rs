//! Finds the changes that are in the log of the metadata group but not applied yet, and checks a new change of members
//! against them.
//!
//! Two removals that are each safe in the applied state can together cost the quorum. So the leader holds back a
//! promotion or a removal while another change of the voters is pending. It also refuses to remove a voter if those
//! that remain and answer are no quorum. Only the proposer can check that: applying an entry must not depend on who is
//! heard.

use super::ReplicatedLog;
use crate::peer::wire::NotProposed;
use crate::replica::turn::{TurnContext, VoteProgress};
use base::{Index, NodeId};
use bytes::Bytes;
use consensus::entry::EntryKind;
use consensus::members::{self, ChangeError};
use metadata::member::Role;
use metadata::state::Metadata;
use metadata::state::change::Change;

/// The changes after the applied index, oldest first.
pub(crate) fn pending_changes(log: &ReplicatedLog, applied: Index) -> impl Iterator<Item = Change> {
    pending_changes_and_gaps(log, applied).flatten()
}

/// Like [`pending_changes`], with `None` for each index at which the log has no entry. Only Multi-Paxos leaves such gaps.
pub(crate) fn pending_changes_and_gaps(
    log: &ReplicatedLog,
    applied: Index,
) -> impl Iterator<Item = Option<Change>> {
    let protocol = log.protocol();
    let indexes = applied.0 + 1..=protocol.status().last.0;
    indexes.filter_map(|index| match protocol.entry(Index(index)) {
        None => Some(None),
        Some(entry) if entry.kind == EntryKind::Command => {
            Change::decode(&entry.body).ok().map(Some)
        }
        Some(_) => None,
    })
}

impl VoteProgress {
    /// The nodes whose votes are moving; `None` if that is unknown, because the voters have changed since or are about
    /// to. `log` is that of the metadata group.
    pub(crate) fn moving(&self, log: &ReplicatedLog, metadata: &Metadata) -> Option<&[NodeId]> {
        let is_known = self.compared >= metadata.members().roles_changed()
            && !pending_changes(log, metadata.applied()).any(|change| change.is_of_voters());
        is_known.then_some(&self.moving)
    }
}

/// Whether the votes that are `moving` cannot settle before this silent member has lost its own. It may have died while
/// it got its vote, or the groups may keep a leaving voter only because they have no quorum with the silent one.
pub(crate) fn holds_up_votes(metadata: &Metadata, moving: &[NodeId], silent: NodeId) -> bool {
    moving.contains(&silent)
        || moving.iter().all(|node| !metadata.members().has_role(*node, Role::Voter))
}

/// Why the leader must not propose this membership change now: a group could not carry it out. Votes move one at a
/// time, except for that of a member that [`holds_up_votes`].
pub(crate) fn reason_to_reject(
    turn: &TurnContext<'_>,
    log: &ReplicatedLog,
    metadata: &Metadata,
    body: &Bytes,
) -> Option<NotProposed> {
    let (node, change) = match Change::decode(body).ok()? {
        // A repeated request changes nothing, and waits for the first one.
        Change::Promote(node) if metadata.members().is_arriving(node) => return None,
        Change::Remove { node, .. } if metadata.members().is_departing(node) => return None,
        Change::Promote(node) => (node, members::Change::Promote(node)),
        // The node that reports it dead may be the only one that is cut off from it.
        Change::Remove { node, dead: true }
            if metadata.keyspaces().has_holder(node)
                && base::mutant!(
                    MemberRemovedBeforeDrain,
                    node != log.me && metadata.members().has(node),
                    false
                )
                && !turn.connectivity.is_silent(turn.now, node) =>
        {
            let is_heard = turn.connectivity.hears(turn.now, node);
            return Some(if is_heard { NotProposed::AtRisk } else { NotProposed::NotLeader });
        }
        Change::Remove { node, .. } => (node, members::Change::Remove(node)),
        _ => return None,
    };
    let is_silent = node != log.me && turn.connectivity.is_silent(turn.now, node);
    let may_go_now = |moving: &[NodeId]| {
        moving.is_empty()
            || moving.contains(&node)
            || metadata.members().has_role(node, Role::Standby)
            || is_silent && holds_up_votes(metadata, moving, node)
    };
    if !turn.votes.moving(log, metadata).is_some_and(may_go_now) {
        return Some(NotProposed::NotLeader);
    }
    let is_promotion = matches!(change, members::Change::Promote(_));
    // The group's own timers stand still while it is quiescent, so it notices a silent voter later than the node does.
    if !is_promotion
        && log.members().votes(node)
        && let Ok(next) = log.members().changed(change)
        && !next.are_enough(|id| !turn.connectivity.is_silent(turn.now, id))
    {
        return Some(NotProposed::AtRisk);
    }
    match log.protocol().would(turn.group_time, change).err()? {
        // The learner was added a moment ago, and the group does not know it yet.
        ChangeError::Unknown(node)
            if metadata.members().has_role(node, Role::Learner) && is_promotion =>
        {
            Some(NotProposed::LearnerBehind)
        }
        ChangeError::UnderWay => Some(NotProposed::NotLeader),
        ChangeError::Quorum => Some(NotProposed::AtRisk),
        ChangeError::Behind(_) => Some(NotProposed::LearnerBehind),
        // Applying the change reports these, or the group does not know the node yet.
        ChangeError::Old
        | ChangeError::Known(_)
        | ChangeError::Unknown(_)
        | ChangeError::TooMany
        | ChangeError::Last => None,
    }
}
