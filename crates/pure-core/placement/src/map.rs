//! The shard map: finds the nodes that hold a key in constant time.

use crate::place::Placed;
use alloc::vec::Vec;
use base::checksum::hash64;
use core::fmt;

/// The number of slots in a keyspace. It is a power of two, so that masking a hash selects a slot.
pub const SLOTS: usize = 1 << 14;

/// How many shards a keyspace may have.
pub const SHARDS_MAX: usize = 1 << 12;

/// The slot of a key. Stable across versions and platforms.
#[must_use]
pub fn slot(key: &[u8]) -> usize {
    // Any bits of the hash are as good as the others.
    hash64(key) as usize & (SLOTS - 1)
}

/// Maps slots to shards and shards to nodes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardMap {
    /// Increases with every change. The higher version wins.
    pub version: u64,
    /// The shard number of each of the `SLOTS` slots.
    slots: Vec<u16>,
    /// In order of their numbers.
    shards: Vec<Placed>,
}

/// The shard count is out of range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShardsError(pub usize);

impl fmt::Display for ShardsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} shards: a keyspace has 1 to {SHARDS_MAX}", self.0)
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

    /// The number of a key's shard.
    #[must_use]
    pub fn shard(&self, key: &[u8]) -> usize {
        self.slots.get(slot(key)).copied().unwrap_or_default().into()
    }

    /// The shards in order of their numbers.
    #[must_use]
    pub fn shards(&self) -> &[Placed] {
        &self.shards
    }

    /// How many slots each shard has, in order.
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

    /// The next version of the map, with the same slots and new placements.
    #[must_use]
    pub fn moved(&self, shards: Vec<Placed>) -> Self {
        base::invariant!(I146, shards.len() == self.shards.len(), "{} shards", shards.len());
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

    /// What is stored depends on this: a key that changed its slot would be lost.
    #[test]
    fn the_slots_of_known_keys_are_unchanged() {
        assert_eq!(
            [slot(b""), slot(b"greeting"), slot(b"/registry/pods/a")],
            [5_314, 1_857, 2_160]
        );
    }
}
