//! Decides when the watches of a keyspace move to its new shards after an online rebuild.
//!
//! The new shards have no history, so a watch can only continue if it has received every event of
//! its old shard. The metadata records the revision at which each old shard was sealed, and a watch
//! whose cursor is beyond that revision has provably missed nothing.
//!
//! Events can still be on their way when the keyspace switches. The node therefore keeps the old
//! replicas and relays for a short grace period. Watches that have not caught up by the end of it
//! are told that their revision has been compacted.

use crate::host::ReplicaHost;
use crate::host::groups::Groups;
use alloc::collections::BTreeMap;
use base::{GroupId, Index, KeyspaceId, Revision, Time};
use metadata::rebuild::RebuildStage;

/// The shards that an online rebuild has just replaced.
#[derive(Debug)]
pub(super) struct Handover {
    pub(super) keyspace: KeyspaceId,
    /// The revision at which each old shard was sealed.
    pub(super) last_revisions: BTreeMap<GroupId, Revision>,
    /// The revision at which the new shards start.
    pub(super) first_revision: Revision,
    /// The end of the grace period.
    pub(super) until: Time,
    rebuild: Index,
    first_group: GroupId,
}

impl Handover {
    /// Returns the handover for the most recent rebuild, if it is an online rebuild that has
    /// switched and is newer than `handled`. Advances `handled` in that case.
    pub(super) fn begin(host: &ReplicaHost, handled: &mut Index, now: Time) -> Option<Self> {
        let rebuild = host.metadata()?.rebuilds().newest().filter(|it| it.id > *handled)?;
        let has_switched = matches!(rebuild.stage, RebuildStage::Switched | RebuildStage::Done);
        let online = rebuild.online.as_ref().filter(|_| has_switched)?;
        *handled = rebuild.id;
        Some(Self {
            keyspace: rebuild.keyspace(),
            last_revisions: online
                .last_revisions
                .iter()
                .map(|it| (it.group, it.revision))
                .collect(),
            first_revision: online.first_revision(),
            until: now + host.election_timeout() / 2,
            rebuild: rebuild.id,
            first_group: rebuild.first_group,
        })
    }

    /// Returns false if the new shards have themselves been replaced or deleted. The recorded
    /// revisions prove nothing about any later shards.
    pub(super) fn is_current(&self, groups: &Groups) -> bool {
        groups.keyspace(self.keyspace).and_then(|it| it.group(0)) == Some(self.first_group)
    }

    /// Returns true if the new shards are open, including their replicas on this node. A watch that
    /// moved earlier would be relayed from another node for no reason.
    pub(super) fn is_ready(&self, groups: &Groups) -> bool {
        let newest = groups.metadata().and_then(|it| it.rebuilds().newest());
        let is_opening = newest.is_some_and(|it| it.id == self.rebuild && it.is_running());
        let shards = groups.keyspace(self.keyspace).into_iter().flat_map(|it| &it.shards);
        let mut local = shards.filter_map(|it| groups.get(it.group));
        !is_opening && local.all(|it| groups.is_filled(it))
    }
}
