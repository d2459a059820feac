//! The trait for tree items, and the edits that can be applied to them.

use super::key_bytes::KeyBytes;
use core::borrow::Borrow;
use core::fmt::Debug;

/// A value that contains its own key.
pub trait Item: Clone {
    /// The sort key.
    type Key: Ord + ?Sized;
    /// An owned separator key for inner nodes. It may outlive the item by a long time, so it must
    /// not keep anything but the key alive.
    type Fence: Borrow<Self::Key> + Clone + Debug;
    /// Returns the item's key, which must not change while the item is in a tree.
    fn key(&self) -> &Self::Key;
    /// Returns an owned copy of the key.
    fn fence(&self) -> Self::Fence;
    /// Returns a byte representation of the key that sorts in the same order as the key itself.
    /// This lets a search read only one key per node, so it should be implemented for keys that are
    /// behind a pointer. It must return `Some` for either all keys of a type or none of them.
    fn key_bytes(_key: &Self::Key) -> Option<KeyBytes<'_>> {
        None
    }
    /// Returns the item's contribution to the weight of a range.
    fn weight(&self) -> u64 {
        1
    }
}

/// The edit to apply to a slot after a lookup.
pub enum Edit<T> {
    /// Leave the slot empty, or keep its item, including any in-place changes.
    Keep,
    /// Insert or replace the item.
    Set(T),
    /// Remove the item.
    Remove,
}

/// The action to take after visiting an item during a walk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Visit {
    /// Keep the item and continue.
    Keep,
    /// Remove the item and continue.
    Remove,
    /// Keep the item and stop the walk.
    Stop,
}
