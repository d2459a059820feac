//! A persistent ordered tree with constant-time clones and logarithmic range counts.
//!
//! This is a copy-on-write B+tree (Comer, "The ubiquitous B-tree", 1979). Clones share the root. A
//! write copies any shared nodes on its path, and modifies unshared nodes in place. Each branch
//! stores the weight of its subtree, so the weight of a range can be computed as the difference of
//! two prefix sums.
//!
//! If the key type provides [`KeyBytes`], a search reads only one key per node, regardless of how
//! long the common prefixes are.

mod build;
mod item;
mod iter;
mod key_bytes;
mod leaf;
mod node;
mod sorted;
#[cfg(test)]
mod tests;
mod visits;

use alloc::sync::Arc;
pub use build::Builder;
use core::borrow::Borrow;
use core::ops::Bound;
pub use item::{Edit, Item, Visit};
pub use iter::Iter;
pub use key_bytes::KeyBytes;
use node::TreeNode;
pub use visits::{count_searches, count_visits};

/// A persistent set of items, ordered by their unique keys.
#[derive(Clone, Debug)]
pub struct Tree<T: Item> {
    root: Arc<TreeNode<T>>,
}

impl<T: Item> Default for Tree<T> {
    fn default() -> Self {
        Self { root: Arc::default() }
    }
}

impl<T: Item> From<Builder<T>> for Tree<T> {
    fn from(built: Builder<T>) -> Self {
        Self { root: built.root() }
    }
}

impl<T: Item> Tree<T> {
    /// Returns the item with the given key.
    pub fn get(&self, key: &T::Key) -> Option<&T> {
        visits::on_visit();
        visits::on_search();
        self.root.get(key)
    }

    /// Returns the last item whose key is less than or equal to `key`.
    pub fn floor(&self, key: &T::Key) -> Option<&T> {
        visits::on_visit();
        visits::on_search();
        self.root.floor(key)
    }

    /// Returns the first item.
    pub fn first(&self) -> Option<&T> {
        visits::on_visit();
        self.root.first()
    }

    /// Looks up `key` and calls `change` to keep, set or remove its item, using a single traversal.
    pub fn alter<R>(
        &mut self,
        key: &T::Key,
        change: impl FnOnce(Option<&mut T>) -> (Edit<T>, R),
    ) -> R {
        visits::on_visit();
        visits::on_search();
        let root = Arc::make_mut(&mut self.root);
        let done = root.edit_leaf(key, None, |items, _| leaf::alter(items, key, change));
        root.adjust_height(done.split);
        done.output
    }

    /// Calls `visit` on each item in order, starting at `key`, until it stops the walk. It can
    /// modify or remove the items.
    pub fn edit_from(&mut self, key: &T::Key, mut visit: impl FnMut(&mut T) -> Visit) {
        visits::on_search();
        let root = Arc::make_mut(&mut self.root);
        let mut walk_leaf = |key: &T::Key| {
            let done =
                root.edit_leaf(key, None, |items, end| leaf::walk(items, key, end, &mut visit));
            root.adjust_height(done.split);
            done.output
        };
        let mut next = walk_leaf(key);
        while let Some(fence) = next {
            next = walk_leaf(fence.borrow());
        }
    }

    /// Inserts an item, replacing any item with the same key.
    pub fn insert(&mut self, item: T) {
        let fence = item.fence();
        self.alter(fence.borrow(), |_| (Edit::Set(item), ()));
    }

    /// Removes the item with the given key. Returns true if it existed.
    pub fn remove(&mut self, key: &T::Key) -> bool {
        self.alter(key, |item| (Edit::Remove, item.is_some()))
    }

    /// Removes all items with keys less than `key`, dropping entire nodes at a time. Freeing the
    /// nodes that are not shared with a clone can still be slow.
    pub fn forget_below(&mut self, key: &T::Key) {
        visits::on_search();
        let root = Arc::make_mut(&mut self.root);
        root.forget_below(key);
        root.adjust_height(None);
    }

    /// Iterates over all items in order.
    pub fn iter(&self) -> Iter<'_, T> {
        Iter::from_start(&self.root)
    }

    /// Iterates over the items in order, starting at `key`.
    pub fn iter_from(&self, key: &T::Key) -> Iter<'_, T> {
        visits::on_search();
        Iter::from(&self.root, key)
    }

    /// Returns the total weight of all items.
    pub fn weight(&self) -> u64 {
        self.root.weight()
    }

    /// Returns the total weight of the items in a range, or zero if the bounds are inverted.
    pub fn weight_of(&self, range: (Bound<&T::Key>, Bound<&T::Key>)) -> u64 {
        let (from, to) = range;
        let start = match from {
            Bound::Unbounded => 0,
            Bound::Included(key) => self.weight_before(key, false),
            Bound::Excluded(key) => self.weight_before(key, true),
        };
        let end = match to {
            Bound::Unbounded => self.weight(),
            Bound::Included(key) => self.weight_before(key, true),
            Bound::Excluded(key) => self.weight_before(key, false),
        };
        end.saturating_sub(start)
    }

    fn weight_before(&self, key: &T::Key, with: bool) -> u64 {
        visits::on_search();
        self.root.weight_before(key, with)
    }

    /// Stops the process if a tree invariant is violated.
    pub fn validate(&self) {
        self.root.validate(None, None);
    }
}
