//! The trait for tree items, and the edits that can be applied to one.

use super::key_bytes::KeyBytes;
use core::borrow::Borrow;
use core::fmt::Debug;

/// A value that contains its own key.
pub trait Item: Clone {
    /// The sort key.
    type Key: Ord + ?Sized;
    /// An owned separator key for branches. It may long outlive the item, so it must keep only the key alive.
    type Fence: Borrow<Self::Key> + Clone + Debug;
    /// Its key; it never changes while the item is in a tree.
    fn key(&self) -> &Self::Key;
    /// An owned copy of the key.
    fn fence(&self) -> Self::Fence;
    /// The bytes of a key, which must sort as the keys do. With them a search reads one key in each node, so keys
    /// behind a pointer should have them. Either all keys of a type have them, or none.
    fn key_bytes(_key: &Self::Key) -> Option<KeyBytes<'_>> {
        None
    }
    /// How much it counts in the weight of a range.
    fn weight(&self) -> u64 {
        1
    }
}

/// The edit to apply to a slot after a lookup.
pub enum Edit<T> {
    /// Leave the slot as it is: empty, or modified in place.
    Keep,
    /// Insert or replace the item.
    Set(T),
    /// Remove the item.
    Remove,
}

/// What a walk does with the item that it has visited.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Visit {
    /// Keep the item, and continue.
    Keep,
    /// Remove the item, and continue.
    Remove,
    /// Keep the item, and end the walk.
    Stop,
}
