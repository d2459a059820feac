//! Finds metadata changes that are in the log but not yet applied, and checks new membership
//! changes against them.
//!
//! Two removals that are each safe in the applied state can lose the quorum when combined. The
//! leader therefore delays a promotion or removal while another voter change is pending. It also
//! rejects the removal of a voter if the remaining responsive voters would not form a quorum. That
//! check has to happen when the change is proposed, because applying an entry must be deterministic
//! and cannot depend on which nodes are reachable.
//!
//! The leader also delays a change to the users while a removed member could still receive it.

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
use metadata::users::UsersChange;

/// Returns the changes after the applied index, oldest first.
pub(crate) fn pending_changes(log: &ReplicatedLog, applied: Index) -> impl Iterator<Item = Change> {
    pending_changes_and_gaps(log, applied).flatten()
}

/// Like [`pending_changes`], but yields `None` for each index that has no entry. Only Multi-Paxos
/// has such gaps.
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
    /// Returns the nodes that are being promoted or demoted. Returns `None` if that is unknown,
    /// because the voters have changed since the last comparison or are about to change. `log` must
    /// be the metadata group's log.
    pub(crate) fn moving(&self, log: &ReplicatedLog, metadata: &Metadata) -> Option<&[NodeId]> {
        let is_known = self.compared >= metadata.members().roles_changed()
            && !pending_changes(log, metadata.applied()).any(|change| change.changes_voters());
        is_known.then_some(&self.moving)
    }
}

/// Returns true if the voter changes in `moving` cannot finish until the unresponsive member has
/// been demoted. Either the member died during its own promotion, or the groups are keeping a
/// departing voter because they would have no quorum with the unresponsive one.
pub(crate) fn blocks_voter_changes(
    metadata: &Metadata,
    moving: &[NodeId],
    unresponsive: NodeId,
) -> bool {
    moving.contains(&unresponsive)
        || moving.iter().all(|node| !metadata.members().has_role(*node, Role::Voter))
}

/// Returns true if a member whose removal is complete could receive this change, which may contain
/// a new signing key or password hash.
///
/// The metadata discards the signing key as soon as a removal is complete, but the node only stops
/// sending to that member on its next tick.
fn could_reach_removed_member(
    turn: &TurnContext<'_>,
    log: &ReplicatedLog,
    metadata: &Metadata,
    change: &UsersChange,
) -> bool {
    let still_receives = |node| metadata.has_left(node) && !turn.outgoing.removed.contains(&node);
    // A pending change may complete a removal. A key that follows it would never be discarded.
    let is_key = matches!(
        change,
        UsersChange::SetSecret(_) | UsersChange::Enable { .. } | UsersChange::Begin { .. }
    );
    let mut pending = pending_changes_and_gaps(log, metadata.applied());
    log.participants().into_iter().any(still_receives)
        || is_key && pending.any(|it| !matches!(it, Some(Change::Users(_))))
}

/// Returns the reason to reject this metadata change, if some group could not carry it out now.
/// Voters change one at a time, except for a member that is blocking the current change (see
/// [`blocks_voter_changes`]).
pub(crate) fn reason_to_reject(
    turn: &TurnContext<'_>,
    log: &ReplicatedLog,
    metadata: &Metadata,
    body: &Bytes,
) -> Option<NotProposed> {
    let (node, change) = match Change::decode(body).ok()? {
        Change::Users(change) if could_reach_removed_member(turn, log, metadata, &change) => {
            return Some(NotProposed::NotLeader);
        }
        // A repeated request is a no-op that waits for the original change.
        Change::Promote(node) if metadata.members().is_arriving(node) => return None,
        Change::Remove { node, .. } if metadata.members().is_departing(node) => return None,
        Change::Promote(node) => (node, members::Change::Promote(node)),
        // Confirm that the member is dead, because the node that reported it may be the only one
        // that cannot reach it.
        Change::Remove { node, dead: true }
            if metadata.keyspaces().has_holder(node)
                && base::mutant!(
                    MemberRemovedBeforeDrain,
                    node != log.me && metadata.members().has(node),
                    false
                )
                && !turn.connectivity.is_unresponsive(turn.now, node) =>
        {
            let is_heard = turn.connectivity.hears(turn.now, node);
            return Some(if is_heard { NotProposed::AtRisk } else { NotProposed::NotLeader });
        }
        Change::Remove { node, .. } => (node, members::Change::Remove(node)),
        _ => return None,
    };
    let is_unresponsive = node != log.me && turn.connectivity.is_unresponsive(turn.now, node);
    let may_go_now = |moving: &[NodeId]| {
        moving.is_empty()
            || moving.contains(&node)
            || metadata.members().has_role(node, Role::Standby)
            || is_unresponsive && blocks_voter_changes(metadata, moving, node)
    };
    if !turn.votes.moving(log, metadata).is_some_and(may_go_now) {
        return Some(NotProposed::NotLeader);
    }
    let is_promotion = matches!(change, members::Change::Promote(_));
    // Use the node's view of connectivity. A quiescent group's timers are paused, so the group
    // would notice an unresponsive voter later.
    if !is_promotion
        && log.members().votes(node)
        && let Ok(next) = log.members().changed(change)
        && !next.is_quorum(|id| !turn.connectivity.is_unresponsive(turn.now, id))
    {
        return Some(NotProposed::AtRisk);
    }
    match log.protocol().would(turn.group_time, change).err()? {
        // The learner was added to the metadata so recently that it is not in the group's
        // configuration yet.
        ChangeError::Unknown(node)
            if metadata.members().has_role(node, Role::Learner) && is_promotion =>
        {
            Some(NotProposed::LearnerBehind)
        }
        ChangeError::UnderWay => Some(NotProposed::NotLeader),
        ChangeError::Quorum => Some(NotProposed::AtRisk),
        ChangeError::Behind(_) => Some(NotProposed::LearnerBehind),
        // These errors are reported when the change is applied, or mean that the node is not in the
        // group's configuration yet.
        ChangeError::Old
        | ChangeError::Known(_)
        | ChangeError::Unknown(_)
        | ChangeError::TooMany
        | ChangeError::Last => None,
    }
}
