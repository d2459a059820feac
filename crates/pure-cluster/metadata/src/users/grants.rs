//! Remembers the order of the latest grants, from which a user's earlier permissions can be derived.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::checksum::hash64;
use base::codec::{Fixed, List};
use model::digest::digest;

/// The number of grants that are remembered.
pub(crate) const GRANTS_MAX: usize = 1024;

/// Identifies the grant of a role to a user, or of a permission to a role.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Grant(pub(super) u64);

impl Grant {
    /// Returns the grant of `role` to `user`.
    #[must_use]
    pub fn of_role(user: &[u8], role: &[u8]) -> Self {
        Self(digest(&[hash64(user), hash64(role)]))
    }
}

/// The latest grants, oldest first. Requires cluster version 4.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RecentGrants {
    all: Vec<u64>,
}

base::record!(RecentGrants { all: List<Fixed, GRANTS_MAX> });

impl RecentGrants {
    pub(crate) fn push(&mut self, grant: Grant) {
        self.all.retain(|it| *it != grant.0);
        self.all.push(grant.0);
        self.all.drain(..self.all.len().saturating_sub(GRANTS_MAX));
    }

    /// Returns the position of each grant. Any other grant is older than all of these.
    #[must_use]
    pub fn positions(&self) -> BTreeMap<Grant, usize> {
        self.all.iter().enumerate().map(|(position, it)| (Grant(*it), position)).collect()
    }
}
