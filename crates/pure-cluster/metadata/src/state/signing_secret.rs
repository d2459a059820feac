//! Discards the token signing key when a member that knows it has been removed.
//!
//! The key is part of the metadata, so it is on every member's disk, and anyone who has it can sign
//! a token for `root`. It is discarded once no group needs the removed member. The next login
//! creates a new key, just as it does after a restore, and the leader holds that entry back until it
//! has stopped replicating to the removed member.

use super::Metadata;
use crate::version::Version;
use alloc::collections::BTreeSet;
use base::NodeId;

impl Metadata {
    /// Returns the nodes that are allowed to know the signing key. Empty if there is no key.
    ///
    /// Release 0.2 never discards the key, so removed members are included below cluster version 3.
    pub(super) fn secret_holders(&self) -> BTreeSet<NodeId> {
        let mut nodes = BTreeSet::new();
        if !self.users().has_secret() {
            return nodes;
        }
        nodes.extend(self.members.all().chain(self.members.departing()).map(|it| it.id));
        for shard in self.keyspaces.shards() {
            nodes.extend(shard.holders.iter().map(|it| it.node));
        }
        if self.version() < Version::V3 {
            nodes.extend(self.members.all_removed());
        }
        nodes
    }

    /// Discards the signing key if a node is no longer allowed to know it. `before` is the result
    /// of [`Self::secret_holders`] before the entry was applied.
    pub(super) fn discard_exposed_secret(&mut self, before: BTreeSet<NodeId>) {
        if self.version() >= Version::V3 && !before.is_subset(&self.secret_holders()) {
            self.access.users.discard_secret();
        }
    }
}
