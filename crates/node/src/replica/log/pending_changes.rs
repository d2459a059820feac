//! Changes that are in the log of the metadata group but not applied yet.

use super::ReplicatedLog;
use crate::peer::wire::NotProposed;
use crate::replica::turn::TurnContext;
use base::Index;
use bytes::Bytes;
use consensus::entry::EntryKind;
use consensus::members::{self, ChangeError};
use metadata::state::Metadata;
use metadata::state::change::Change;

/// The changes after the applied index, oldest first.
pub(crate) fn pending_changes(log: &ReplicatedLog, applied: Index) -> impl Iterator<Item = Change> {
    let protocol = log.protocol();
    let indexes = applied.0 + 1..=protocol.status().last.0;
    let entries = indexes.filter_map(|index| protocol.entry(Index(index)));
    let commands = entries.filter(|entry| entry.kind == EntryKind::Command);
    commands.filter_map(|entry| Change::decode(&entry.body).ok())
}

/// Why the leader must not propose this membership change now: a group could not carry it out. Groups carry out
/// one change at a time, so their members never differ from the metadata by more than one change.
pub(crate) fn reason_to_reject(
    turn: &TurnContext<'_>,
    log: &ReplicatedLog,
    metadata: &Metadata,
    body: &Bytes,
) -> Option<NotProposed> {
    let is_heard = |node| turn.connectivity.hears(turn.now, node);
    let change = match Change::decode(body).ok()? {
        Change::Join(member) => members::Change::Add(member.id, 0),
        Change::Promote(node) => members::Change::Promote(node),
        // The node that reports it dead may be the only one that is cut off from it.
        Change::Remove { node, dead: true }
            if metadata.keyspaces().has_holder(node)
                && base::mutant!(MemberRemovedBeforeDrain, is_heard(node), false) =>
        {
            return Some(NotProposed::AtRisk);
        }
        Change::Remove { node, .. } => members::Change::Remove(node),
        _ => return None,
    };
    if turn.reconciled < metadata.changed()
        || pending_changes(log, metadata.applied()).any(|change| change.is_of_members())
    {
        return Some(NotProposed::NotLeader);
    }
    let is_promotion = matches!(change, members::Change::Promote(_));
    match log.protocol().would(turn.group_time, change).err()? {
        // It was added a moment ago.
        ChangeError::Unknown(node) if metadata.learns(node) && is_promotion => {
            Some(NotProposed::LearnerBehind)
        }
        ChangeError::UnderWay => Some(NotProposed::NotLeader),
        ChangeError::Quorum => Some(NotProposed::AtRisk),
        ChangeError::Behind(_) => Some(NotProposed::LearnerBehind),
        ChangeError::Fixed => Some(NotProposed::Fixed),
        // Applying the change reports these, or the group does not know the node yet.
        ChangeError::Old
        | ChangeError::Known(_)
        | ChangeError::Unknown(_)
        | ChangeError::TooMany
        | ChangeError::Last => None,
    }
}
