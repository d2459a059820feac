//! Derives keyspace ids from names.

use crate::checksum::hash64;
use crate::id::KeyspaceId;

impl KeyspaceId {
    /// Stands for the metadata group where a keyspace is expected.
    pub const METADATA: Self = Self(0);

    /// The keyspace that every cluster has.
    pub const DEFAULT: Self = Self(1);

    /// The id of the keyspace with this name. It is a hash, so no lookup is needed. No hashed id equals a group id.
    #[must_use]
    pub fn named(name: &str) -> Self {
        match name {
            "default" => Self::DEFAULT,
            name => Self(hash64(name.as_bytes()) | 1 << 63),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Clients compute it too.
    #[test]
    fn the_ids_of_known_keyspace_names_are_unchanged() {
        assert_eq!(KeyspaceId::named("default"), KeyspaceId(1));
        assert_eq!(KeyspaceId::named("orders"), KeyspaceId(12_145_308_562_482_623_739));
    }
}
