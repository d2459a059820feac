//! Derives keyspace IDs from keyspace names.

use crate::checksum::hash64;
use crate::id::KeyspaceId;

impl KeyspaceId {
    /// A placeholder that represents the metadata group where a keyspace ID is required.
    pub const METADATA: Self = Self(0);

    /// The `default` keyspace, which exists in every cluster.
    pub const DEFAULT: Self = Self(1);

    /// Returns the ID of the keyspace with this name, without any lookup. `default` has a fixed ID.
    /// Any other ID is a hash of the name with the top bit set, so it never collides with a group
    /// ID.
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

    /// Clients compute these IDs too, so they must never change.
    #[test]
    fn the_ids_of_known_keyspace_names_are_unchanged() {
        assert_eq!(KeyspaceId::named("default"), KeyspaceId(1));
        assert_eq!(KeyspaceId::named("orders"), KeyspaceId(12_145_308_562_482_623_739));
    }
}
