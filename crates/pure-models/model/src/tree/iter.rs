//! In-order iteration over a tree.

use super::item::Item;
use super::node::{Branch, TreeNode};
use alloc::vec::Vec;
use core::slice;

/// An in-order iterator over the items of a tree.
#[derive(Debug)]
pub struct Iter<'a, T: Item> {
    /// A stack of the branches that remain to be visited, with the deepest level last.
    above: Vec<slice::Iter<'a, Branch<T>>>,
    leaf: slice::Iter<'a, T>,
    /// Subtrees with a lower weight than this are skipped.
    weight_min: u64,
}

impl<'a, T: Item> Iter<'a, T> {
    pub(super) fn from_start(root: &'a TreeNode<T>) -> Self {
        let mut iter = Self { above: Vec::new(), leaf: [].iter(), weight_min: 0 };
        iter.descend(root);
        iter
    }

    pub(super) fn from(root: &'a TreeNode<T>, key: &T::Key) -> Self {
        let mut iter = Self { above: Vec::new(), leaf: [].iter(), weight_min: 0 };
        let mut node = root;
        loop {
            match node {
                TreeNode::Leaf(items) => {
                    let at = items.count_before(key, false);
                    iter.leaf = items.get(at..).unwrap_or_default().iter();
                    return iter;
                }
                TreeNode::Inner(inner) => {
                    let at = inner.index_of(key);
                    let mut rest = inner.branches.get(at..).unwrap_or_default().iter();
                    let Some(branch) = rest.next() else { return iter };
                    iter.above.push(rest);
                    node = &branch.node;
                }
            }
        }
    }

    /// If `skip` is true, skips all remaining subtrees with zero weight. Individual items with zero
    /// weight may still be returned.
    pub fn skip_weightless(self, skip: bool) -> Self {
        Self { weight_min: u64::from(skip), ..self }
    }

    fn descend(&mut self, mut node: &'a TreeNode<T>) {
        loop {
            match node {
                TreeNode::Leaf(items) => {
                    self.leaf = items.iter();
                    return;
                }
                TreeNode::Inner(inner) => {
                    let mut rest = inner.branches.iter();
                    let Some(branch) = rest.find(|it| it.weight >= self.weight_min) else { return };
                    self.above.push(rest);
                    node = &branch.node;
                }
            }
        }
    }

    fn next_leaf(&mut self) -> Option<()> {
        let branch = loop {
            match self.above.last_mut()?.find(|it| it.weight >= self.weight_min) {
                Some(branch) => break branch,
                None => self.above.pop(),
            };
        };
        self.descend(&branch.node);
        Some(())
    }
}

impl<'a, T: Item> Iterator for Iter<'a, T> {
    type Item = &'a T;

    fn next(&mut self) -> Option<&'a T> {
        super::visits::on_visit();
        loop {
            if let Some(item) = self.leaf.next() {
                return Some(item);
            }
            self.next_leaf()?;
        }
    }
}
