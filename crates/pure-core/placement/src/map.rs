//! The shard map, which finds the nodes that store a key in constant time.
//!
//! A lookup hashes the key to a slot, and then reads the slot's shard and the shard's nodes from
//! two tables. The hash function and the number of slots are part of the storage format: changing
//! either would make existing keys unreachable.

use crate::place::Placed;
use alloc::vec::Vec;
use base::checksum::hash64;
use core::fmt;

/// The number of slots in a keyspace. It is a power of two, so that a slot can be selected by
/// masking a hash.
pub const SLOTS: usize = 1 << 14;

/// The maximum number of shards in a keyspace.
pub const SHARDS_MAX: usize = 1 << 12;

/// Returns the slot for a key. The result is the same on all platforms and in all versions.
#[must_use]
pub fn slot(key: &[u8]) -> usize {
    // All bits of the hash are equally well mixed, so the low ones will do.
    hash64(key) as usize & (SLOTS - 1)
}

/// Maps slots to shards and shards to nodes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardMap {
    /// The version of the map, which increases with every change. A higher version supersedes a
    /// lower one.
    pub version: u64,
    /// The shard number for each slot.
    slots: Vec<u16>,
    /// The placement of each shard, indexed by shard number.
    shards: Vec<Placed>,
}

/// The error for a shard count that is out of range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShardsError(pub usize);

impl fmt::Display for ShardsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "invalid shard count {}: a keyspace must have 1 to {SHARDS_MAX} shards", self.0)
    }
}

impl core::error::Error for ShardsError {}

impl ShardMap {
    /// Creates the initial map, which divides the slots evenly among the shards.
    pub fn new(shards: Vec<Placed>) -> Result<Self, ShardsError> {
        let count = shards.len();
        if !(1..=SHARDS_MAX).contains(&count) {
            return Err(ShardsError(count));
        }
        let shard = |slot: usize| u16::try_from(slot * count / SLOTS).unwrap_or(u16::MAX);
        Ok(Self { version: 1, slots: (0..SLOTS).map(shard).collect(), shards })
    }

    /// Returns the number of the shard that stores `key`.
    #[must_use]
    pub fn shard(&self, key: &[u8]) -> usize {
        self.slots.get(slot(key)).copied().unwrap_or_default().into()
    }

    /// Returns the placement of each shard, indexed by shard number.
    #[must_use]
    pub fn shards(&self) -> &[Placed] {
        &self.shards
    }

    /// Returns the number of slots in each shard, indexed by shard number.
    #[must_use]
    pub fn sizes(&self) -> Vec<usize> {
        let mut sizes = alloc::vec![0; self.shards.len()];
        for shard in &self.slots {
            if let Some(size) = sizes.get_mut(usize::from(*shard)) {
                *size += 1;
            }
        }
        sizes
    }

    /// Returns the next version of the map, with the same slot assignment and new placements.
    ///
    /// # Panics
    ///
    /// Panics if the number of shards changes (I146).
    #[must_use]
    pub fn moved(&self, shards: Vec<Placed>) -> Self {
        base::invariant!(
            I146,
            shards.len() == self.shards.len(),
            "shard count changed to {}",
            shards.len()
        );
        Self { version: self.version + 1, slots: self.slots.clone(), shards }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_assigned_to_shards_evenly_and_in_order() {
        for count in [1, 3, 12, 100, SHARDS_MAX] {
            let map = ShardMap::new(vec![Placed::default(); count]).unwrap();
            let sizes = map.sizes();
            assert_eq!(sizes.iter().sum::<usize>(), SLOTS);
            let least = sizes.iter().min().unwrap();
            let most = sizes.iter().max().unwrap();
            assert!(most - least <= 1, "{count}: {least} to {most}");
            assert!(map.slots.is_sorted());
        }
        for count in [0, SHARDS_MAX + 1] {
            let why = ShardMap::new(vec![Placed::default(); count]).unwrap_err();
            assert_eq!(why, ShardsError(count));
        }
    }

    #[test]
    fn moving_replicas_does_not_change_the_shard_of_a_slot() {
        let map = ShardMap::new(vec![Placed::default(); 12]).unwrap();
        let there = Placed { replicas: vec![base::NodeId(7)], leader: None };
        let moved = map.moved(vec![there.clone(); 12]);
        assert_eq!((moved.version, &moved.slots), (2, &map.slots));
        assert_eq!(moved.shards()[moved.shard(b"greeting")], there);
        assert_eq!(moved.shard(b"greeting"), map.shard(b"greeting"));
    }

    /// Stored data depends on these values. A key whose slot changed would become unreachable.
    #[test]
    fn the_slots_of_known_keys_are_unchanged() {
        assert_eq!(
            [slot(b""), slot(b"greeting"), slot(b"/registry/pods/a")],
            [5_314, 1_857, 2_160]
        );
    }
}
