//! What the metadata remembers of Consul's ACLs, which are data and so can be removed or replaced.
//!
//! Within one group, only a caller with the right changes the ACLs, so the memory follows them. A removal, a restore and a
//! recovery each give the keyspace a new group, whose ACLs must first be as strict as the remembered ones.

use base::{GroupId, Index};
use base::{record, variants};

/// The ACLs that a state of the keyspace had.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SeenAcls {
    /// The group of that state.
    pub group: GroupId,
    /// The last entry that it had applied.
    pub index: Index,
    /// Whether the default policy was `deny`.
    pub denies: bool,
}

record!(SeenAcls { group, index, denies });

/// What a cluster knows about the bootstrap of the ACLs.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum AclMemory {
    /// There has been none.
    #[default]
    Never,
    /// The data comes from another cluster, which may have had one later.
    Unknown,
    /// The cluster from which the data comes had one.
    Inherited {
        /// Whether its default policy was `deny`.
        denies: bool,
    },
    /// This cluster has had these ACLs.
    Seen(SeenAcls),
}

variants!(AclMemory { 0 => Never, 1 => Unknown, 2 => Inherited { denies }, 3 => Seen(seen) });

impl AclMemory {
    /// Whether the keyspace must have ACLs.
    #[must_use]
    pub const fn requires_acls(self) -> bool {
        matches!(self, Self::Inherited { .. } | Self::Seen(_))
    }

    /// Whether these ACLs allow by default, although nobody has changed the remembered `deny`.
    #[must_use]
    pub fn is_weakened_by(self, new: SeenAcls) -> bool {
        let must_deny = match self {
            Self::Never | Self::Unknown => false,
            Self::Inherited { denies } => denies,
            Self::Seen(old) => old.denies && (old.group != new.group || new.index <= old.index),
        };
        must_deny && !new.denies
    }

    /// Takes note of ACLs in the present group of the keyspace. Reports may come in any order.
    pub fn note(&mut self, new: SeenAcls) {
        let is_late =
            matches!(self, Self::Seen(old) if old.group == new.group && new.index <= old.index);
        if !is_late && !self.is_weakened_by(new) {
            *self = Self::Seen(new);
        }
    }

    /// The memory of a cluster that is made from this one's data. Its groups keep their ids, but may have older states.
    #[must_use]
    pub const fn inherited(self, has_keyspace: bool) -> Self {
        match self {
            Self::Never if has_keyspace => Self::Unknown,
            Self::Seen(SeenAcls { denies, .. }) => Self::Inherited { denies },
            other => other,
        }
    }
}
