//! Bulk-loads a tree from sorted items, one full leaf at a time.

use super::item::Item;
use super::leaf;
use super::node::{NODE_MAX, TreeNode};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::borrow::Borrow;

/// An append-only tree under construction.
#[derive(Debug)]
pub struct Builder<T: Item> {
    leaf: Vec<T>,
    /// The completed leaves, which precede `leaf`.
    root: TreeNode<T>,
}

impl<T: Item> Default for Builder<T> {
    fn default() -> Self {
        Self { leaf: Vec::new(), root: TreeNode::default() }
    }
}

impl<T: Item> Builder<T> {
    /// Returns the most recently added item.
    pub fn last(&self) -> Option<&T> {
        self.leaf.last()
    }

    /// Appends an item. Its key must be greater than all previous keys.
    pub fn push(&mut self, item: T) {
        base::invariant!(I68, self.last().is_none_or(|last| last.key() < item.key()));
        if self.leaf.len() == NODE_MAX {
            self.end_leaf();
        }
        if self.leaf.capacity() == 0 {
            self.leaf.reserve_exact(NODE_MAX);
        }
        self.leaf.push(item);
    }

    /// Finishes the tree and returns its root.
    pub(super) fn root(mut self) -> Arc<TreeNode<T>> {
        self.end_leaf();
        Arc::new(self.root)
    }

    fn end_leaf(&mut self) {
        let Some(key) = self.leaf.first().map(T::fence) else { return };
        let items = core::mem::take(&mut self.leaf);
        let done = self.root.edit_leaf(key.borrow(), None, |last, _| leaf::append(last, items));
        self.root.adjust_height(done.split);
    }
}
