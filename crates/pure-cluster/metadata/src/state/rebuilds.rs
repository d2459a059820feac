//! Starts, switches and cancels keyspace rebuilds. Until the switch, the new shards form a separate
//! keyspace, so they are placed, repaired and fenced like any other shards.
//!
//! If both the old and the new shards accepted writes, the keyspace would have two histories. A
//! single entry therefore switches all shards at once, and if a switch races with a cancellation,
//! only the first takes effect.
//!
//! A shard without a quorum cannot be told to stop accepting writes. A recovery may therefore
//! abandon such a shard only if the remaining members cannot form a majority of it.

use super::keyspaces::Keyspaces;
use super::keyspaces::replaced::{Replaced, ReplacedShards};
use super::members::Membership;
use crate::codec::Trailing;
use crate::keyspace::{Keyspace, KeyspaceError};
use crate::rebuild::{
    CURSOR_BYTES_MAX, CancelReason, CopyProgress, OnlineCopy, Rebuild, RebuildKind, RebuildPlan,
    RebuildStage, RebuildUpdate, SpaceCheck,
};
use crate::version::Version;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::codec::{Codec, CodecError, Fixed, Format, List, Reader};
use base::limits::{KEYSPACES_MAX, MEMBERS_MAX};
use base::{GroupId, Index, KeyspaceId, NodeId, invariant};
use bytes::Bytes;
use model::transfer::{Fingerprint, TransferCursor};

/// The state of keyspace rebuilds. See [`crate::rebuild`] for an overview.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Rebuilds {
    /// The most recent rebuild. Until it switches or is cancelled, its new shards exist as a
    /// separate keyspace (I239).
    newest: Option<Rebuild>,
    /// The keyspaces whose shards were filled by a rebuild. All of them exist (I239).
    filled: BTreeSet<KeyspaceId>,
    /// The sizes of the most recent rebuild, if it was started at cluster version 2 or later.
    sizes: Option<SpaceCheck>,
    /// The shards that the latest rebuilds have replaced. Their keyspaces exist (I239).
    pub(super) replaced: Replaced,
}

impl Rebuilds {
    /// Encodes the state. Writes nothing if there has never been a rebuild.
    pub(super) fn put(&self, bytes: &mut Vec<u8>) {
        if let Some(newest) = &self.newest {
            newest.put(bytes);
            List::<Fixed, KEYSPACES_MAX>::put(&self.filled, bytes);
            Trailing::put(&self.sizes, bytes);
        }
    }

    /// Decodes the state from the end of a checkpoint.
    pub(super) fn take(reader: &mut Reader, replaced: Replaced) -> Result<Self, CodecError> {
        if reader.left() == 0 {
            return Ok(Self::default());
        }
        let newest = Some(Rebuild::take(reader)?);
        let filled = List::<Fixed, KEYSPACES_MAX>::take(reader)?;
        Ok(Self { newest, filled, sizes: Trailing::take(reader)?, replaced })
    }

    /// Returns the running rebuild, or the last one if none is running.
    pub const fn newest(&self) -> Option<&Rebuild> {
        self.newest.as_ref()
    }

    /// Returns the size of the data that the most recent rebuild copies, if it was recorded.
    pub const fn sizes(&self) -> Option<SpaceCheck> {
        self.sizes
    }

    /// Returns the shards that the latest rebuilds have replaced, newest first.
    pub fn replaced(&self) -> impl Iterator<Item = &ReplacedShards> {
        self.replaced.newest_first()
    }

    /// Returns each keyspace whose replaced shards must be kept, because no quorum has checkpoints of
    /// its new shards yet, and the nodes that have.
    pub fn unreleased(&self) -> impl Iterator<Item = (KeyspaceId, &[NodeId])> {
        self.replaced.unreleased()
    }

    pub(super) fn on_stored(&mut self, keyspaces: &Keyspaces, node: NodeId, first_group: GroupId) {
        if let Some(keyspace) = keyspaces.of_shard(first_group) {
            self.replaced.on_stored(keyspace, node);
        }
    }

    /// Returns true if the keyspace is the temporary one that holds the new shards of a rebuild.
    pub fn is_staging(&self, id: KeyspaceId) -> bool {
        self.newest().is_some_and(|it| it.can_be_cancelled() && it.target() == id)
    }

    /// Returns true if the group is being filled, or was filled, by a rebuild. A replica of such a
    /// group has no usable data until its log says that it is complete.
    pub fn fills(&self, keyspaces: &Keyspaces, group: GroupId) -> bool {
        let filled = &self.filled;
        !filled.is_empty() && keyspaces.of_shard(group).is_some_and(|it| filled.contains(&it.id))
    }

    /// Creates the new shards with the placement in `new`. The plan must have passed
    /// [`Self::check_plan`].
    pub(super) fn begin(
        &mut self,
        keyspaces: &mut Keyspaces,
        assignable: &BTreeSet<NodeId>,
        index: Index,
        mut new: Keyspace,
        plan: RebuildPlan,
        sizes: Option<SpaceCheck>,
    ) -> Result<(), KeyspaceError> {
        let name = core::mem::take(&mut new.name);
        new.quota = keyspaces.get(new.id).map_or(plan.quota, |old| old.quota);
        new.name = Rebuild::staging_name(&name);
        new.id = KeyspaceId::named(&new.name);
        let id = new.id;
        let holds = |node| assignable.contains(&node) && !plan.removed.contains(&node);
        let first_group = keyspaces.insert(index, new, holds)?;
        let stage =
            if plan.upload.is_some() { RebuildStage::Uploading } else { RebuildStage::Copying };
        let uploaded = Fingerprint::default();
        let progress = CopyProgress::default();
        let highest_revision = self.newest().map_or(0, |it| it.highest_revision);
        self.newest = Some(Rebuild {
            id: index,
            name,
            plan,
            first_group,
            stage,
            uploaded,
            progress,
            highest_revision,
            online: None,
        });
        self.sizes = sizes;
        self.filled.insert(id);
        Ok(())
    }

    /// Makes the rebuild that has just begun copy its data before it pauses writes.
    pub(super) fn start_online(&mut self) {
        if let Some(rebuild) = &mut self.newest {
            rebuild.stage = RebuildStage::Syncing;
            rebuild.online = Some(OnlineCopy::default());
        }
    }

    pub(super) fn check_plan(
        &self,
        members: &Membership,
        keyspaces: &Keyspaces,
        new: &Keyspace,
        plan: &RebuildPlan,
    ) -> Result<(), KeyspaceError> {
        if self.newest().is_some_and(Rebuild::can_be_cancelled) {
            return Err(KeyspaceError::Rebuilding);
        }
        if new.id == KeyspaceId::DEFAULT {
            return Err(KeyspaceError::Default);
        }
        let is_recovery = plan.kind == RebuildKind::Recover;
        let names_holders = !plan.removed.is_empty() || !plan.non_voting.is_empty();
        if is_recovery == plan.lost.is_empty() || !is_recovery && names_holders {
            return Err(KeyspaceError::NotLost);
        }
        let Some(old) = keyspaces.get(new.id) else {
            let is_new = plan.kind == RebuildKind::Restore && plan.replaces.is_none();
            return if is_new {
                keyspaces.free_id(&new.name).map(drop)
            } else {
                Err(KeyspaceError::Unknown)
            };
        };
        match plan.replaces {
            None => return Err(KeyspaceError::Exists),
            replaces if replaces != old.group(0) => return Err(KeyspaceError::Replaced),
            _ if new.service != old.service => return Err(KeyspaceError::OtherService),
            _ => {}
        }
        // A lost shard cannot be sealed, so make sure that it can never commit again.
        let remains = |node| members.has(node) && !plan.removed.contains(&node);
        let votes = |node| remains(node) && !plan.non_voting.contains(&node);
        let is_lost =
            |group| old.shards.iter().any(|it| it.group == group && !it.has_majority(votes));
        let is_bounded = plan.lost.len() <= old.shards.len()
            && plan.removed.len() <= MEMBERS_MAX
            && plan.non_voting.len() <= MEMBERS_MAX;
        if is_bounded
            && plan.lost.iter().all(|it| is_lost(it.group) && it.survivor.is_none_or(remains))
        {
            Ok(())
        } else {
            Err(KeyspaceError::NotLost)
        }
    }

    /// Applies an update to the rebuild, and returns true if it performed the switch. Switching and
    /// cancelling are mutually exclusive: whichever is applied first makes the other fail.
    pub(super) fn update(
        &mut self,
        keyspaces: &mut Keyspaces,
        version: Version,
        id: Index,
        update: RebuildUpdate,
    ) -> Result<bool, KeyspaceError> {
        let rebuild =
            self.newest.as_mut().filter(|it| it.id == id).ok_or(KeyspaceError::NoRebuild)?;
        match (rebuild.stage, update) {
            (RebuildStage::Uploading, RebuildUpdate::Uploaded(fingerprint)) => {
                rebuild.uploaded = fingerprint;
                rebuild.stage = RebuildStage::Copying;
            }
            (_, RebuildUpdate::Uploaded(fingerprint)) if fingerprint == rebuild.uploaded => {}
            (RebuildStage::Syncing | RebuildStage::Copying, RebuildUpdate::Progress(progress)) => {
                record_progress(&mut rebuild.progress, progress)
            }
            (RebuildStage::Syncing, RebuildUpdate::Round { round, backlog }) => {
                // A report from a former leader can arrive late.
                if let Some(online) = rebuild.online.as_mut().filter(|it| it.round <= round) {
                    online.round = round;
                    online.backlog = backlog;
                }
            }
            (RebuildStage::Syncing | RebuildStage::Copying, RebuildUpdate::Pause) => {
                rebuild.stage = RebuildStage::Copying;
            }
            (RebuildStage::Copying, RebuildUpdate::Sealed(last_revisions)) => {
                if let Some(online) = &mut rebuild.online {
                    online.last_revisions = last_revisions;
                }
            }
            (RebuildStage::Copying, RebuildUpdate::Switch(revision)) => {
                rebuild.highest_revision = rebuild.highest_revision.max(revision);
                self.filled.remove(&rebuild.target());
                let were_filled = !self.filled.insert(rebuild.keyspace());
                let old = keyspaces.get(rebuild.keyspace()).filter(|_| version >= Version::V4);
                old.into_iter().for_each(|it| self.replaced.add(it, were_filled));
                // The old shards have stopped serving or have no quorum, so no tombstone is needed.
                keyspaces.replace(&rebuild.name, rebuild.target());
                rebuild.stage = RebuildStage::Switched;
                return Ok(true);
            }
            (RebuildStage::Switched, RebuildUpdate::Finish) => rebuild.stage = RebuildStage::Done,
            (RebuildStage::Switched, RebuildUpdate::FinishAfterPause(pause_ms)) => {
                rebuild.stage = RebuildStage::Done;
                if let Some(online) = &mut rebuild.online {
                    online.pause_ms = Some(pause_ms);
                }
            }
            (_, RebuildUpdate::Cancel(reason)) if rebuild.can_be_cancelled() => {
                self.cancel(keyspaces, reason)
            }
            // The update was retried because its response was lost.
            (RebuildStage::Cancelled(_), RebuildUpdate::Cancel(_))
            | (RebuildStage::Switched | RebuildStage::Done, RebuildUpdate::Switch(_)) => {}
            _ => return Err(KeyspaceError::NoRebuild),
        }
        Ok(false)
    }

    fn cancel(&mut self, keyspaces: &mut Keyspaces, reason: CancelReason) {
        if let Some(rebuild) = self.newest.as_mut().filter(|it| it.can_be_cancelled()) {
            self.filled.remove(&rebuild.target());
            let _ = keyspaces.remove(rebuild.target());
            rebuild.stage = RebuildStage::Cancelled(reason);
        }
    }

    /// Returns an error if the keyspace is being created by a rebuild, in which case it cannot be
    /// created or deleted directly.
    pub(super) fn check_not_rebuilt(&self, id: KeyspaceId) -> Result<(), KeyspaceError> {
        let is_made = |it: &Rebuild| {
            it.can_be_cancelled() && it.plan.replaces.is_none() && it.keyspace() == id
        };
        if self.is_staging(id) || self.newest().is_some_and(is_made) {
            Err(KeyspaceError::Rebuilding)
        } else {
            Ok(())
        }
    }

    /// Ends the rebuild of a keyspace that was deleted.
    pub(super) fn on_keyspace_deleted(&mut self, keyspaces: &mut Keyspaces, id: KeyspaceId) {
        self.filled.remove(&id);
        self.replaced.forget(id);
        match self.newest.as_mut().filter(|it| it.keyspace() == id) {
            Some(Rebuild { stage: stage @ RebuildStage::Switched, .. }) => {
                *stage = RebuildStage::Done
            }
            Some(_) => self.cancel(keyspaces, CancelReason::Deleted),
            None => {}
        }
    }

    /// Switches a running rebuild to its new shards, whichever stage it has reached.
    pub(super) fn force_switch(&mut self, keyspaces: &mut Keyspaces, version: Version) {
        let Some(rebuild) = self.newest.as_mut().filter(|it| it.can_be_cancelled()) else { return };
        rebuild.stage = RebuildStage::Copying;
        let id = rebuild.id;
        let outcome = self.update(keyspaces, version, id, RebuildUpdate::Switch(0));
        invariant!(I239, outcome == Ok(true));
    }

    /// Cancels any running rebuild and clears the state, which a backup or a new cluster cannot
    /// use.
    pub(super) fn forget(&mut self, keyspaces: &mut Keyspaces) {
        self.cancel(keyspaces, CancelReason::Operator);
        *self = Self::default();
    }

    /// Checks the invariants, and panics if one is violated.
    pub(super) fn validate(&self, keyspaces: &Keyspaces, applied: Index) {
        invariant!(I236, self.newest().is_none_or(|it| it.id <= applied));
        invariant!(I239, self.filled.iter().all(|id| keyspaces.get(*id).is_some()));
        invariant!(I239, self.replaced().all(|it| keyspaces.get(it.keyspace).is_some()));
        if let Some(rebuild) = self.newest().filter(|it| it.is_running()) {
            let first_group = |id| keyspaces.get(id)?.group(0);
            invariant!(I239, self.filled.contains(&rebuild.target()), "{rebuild:?}");
            invariant!(I239, first_group(rebuild.target()) == Some(rebuild.first_group));
            invariant!(
                I239,
                !rebuild.can_be_cancelled()
                    || first_group(rebuild.keyspace()) == rebuild.plan.replaces
            );
        }
    }
}

/// Records the progress of a copy, unless it would move backwards. A report from a former leader
/// can arrive late.
fn record_progress(recorded: &mut CopyProgress, mut new: CopyProgress) {
    if let TransferCursor::Key(key) = &mut new.cursor {
        if key.len() > CURSOR_BYTES_MAX {
            return;
        }
        *key = Bytes::copy_from_slice(key);
    }
    if new.items >= recorded.items {
        *recorded = new;
    }
}
