//! Discards the token signing secret once a removed member knows it.
//!
//! The secret is part of the metadata, so it is on every member's disk, and whoever has it can sign a token for `root`. It is
//! discarded only when the removed member can no longer receive metadata entries, because it would otherwise learn the
//! replacement too. The next login then creates a new secret, as it does after a restore.

use super::Metadata;
use crate::version::Version;
use alloc::collections::BTreeSet;
use base::NodeId;

impl Metadata {
    /// The nodes that may know the secret without it being exposed. Empty if there is no secret.
    ///
    /// Release 0.2 never discards it, so below version 3 the removed members are included.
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
            nodes.extend(self.members.all_gone());
        }
        nodes
    }

    /// `before` is what [`Self::secret_holders`] returned before the entry was applied.
    pub(super) fn discard_exposed_secret(&mut self, before: BTreeSet<NodeId>) {
        if self.version() >= Version::V3 && !before.is_subset(&self.secret_holders()) {
            self.access.users.discard_secret();
        }
    }
}
