//! The metadata group's record of a keyspace's Consul ACLs. ACLs are stored as keyspace data, so
//! they could otherwise be removed or replaced along with that data.
//!
//! Within one group, only authorized callers can change the ACLs, so the record simply follows
//! those changes. Removing, restoring or recovering a keyspace gives it a new group, whose ACLs
//! must start out at least as strict as the recorded ones.

use base::{GroupId, Index};
use base::{record, variants};

/// The ACL settings observed in a keyspace at a specific log index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SeenAcls {
    /// The group in which the ACLs were observed.
    pub group: GroupId,
    /// The group's applied index at the time.
    pub index: Index,
    /// Whether the default policy was `deny`.
    pub denies: bool,
}

record!(SeenAcls { group, index, denies });

/// The cluster's record of whether ACLs have been bootstrapped.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum AclRecord {
    /// ACLs have never been bootstrapped.
    #[default]
    Never,
    /// The data was copied from another cluster, which may have bootstrapped ACLs afterwards.
    Unknown,
    /// The data was copied from a cluster that had bootstrapped ACLs.
    Inherited {
        /// Whether that cluster's default policy was `deny`.
        denies: bool,
    },
    /// This cluster has had the given ACLs.
    Seen(SeenAcls),
}

variants!(AclRecord { 0 => Never, 1 => Unknown, 2 => Inherited { denies }, 3 => Seen(seen) });

impl AclRecord {
    /// Returns true if the keyspace must have ACLs.
    #[must_use]
    pub const fn requires_acls(self) -> bool {
        matches!(self, Self::Inherited { .. } | Self::Seen(_))
    }

    /// Returns true if `new` allows access by default even though the recorded policy is `deny` and
    /// was never explicitly changed.
    #[must_use]
    pub fn is_weakened_by(self, new: SeenAcls) -> bool {
        let must_deny = match self {
            Self::Never | Self::Unknown => false,
            Self::Inherited { denies } => denies,
            Self::Seen(old) => old.denies && (old.group != new.group || new.index <= old.index),
        };
        must_deny && !new.denies
    }

    /// Records the ACLs observed in the keyspace's current group. Reports may arrive in any order.
    pub fn note(&mut self, new: SeenAcls) {
        let is_late =
            matches!(self, Self::Seen(old) if old.group == new.group && new.index <= old.index);
        if !is_late && !self.is_weakened_by(new) {
            *self = Self::Seen(new);
        }
    }

    /// Returns the record for a new cluster created from this cluster's data. The new cluster's
    /// groups keep their IDs, but their states may be older.
    #[must_use]
    pub const fn inherited(self, has_keyspace: bool) -> Self {
        match self {
            Self::Never if has_keyspace => Self::Unknown,
            Self::Seen(SeenAcls { denies, .. }) => Self::Inherited { denies },
            other => other,
        }
    }
}
