//! Tree nodes, and the operations that search, split and merge them.

use super::item::Item;
use super::key_bytes::KeyBytes;
use super::sorted::Sorted;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::borrow::Borrow;

/// The maximum number of items in a leaf, or branches in an inner node. A write to a node that is
/// shared with a snapshot copies all of them.
pub(super) const NODE_MAX: usize = 32;

/// A tree node. Only the root may be empty, in which case it is a leaf.
#[derive(Clone, Debug)]
pub(super) enum TreeNode<T: Item> {
    Leaf(Sorted<T>),
    Inner(Inner<T>),
}

/// An inner node, which holds an ordered list of subtrees.
#[derive(Clone, Debug)]
pub(super) struct Inner<T: Item> {
    /// The separator keys between adjacent branches. They rarely change, so copies of a node share
    /// them.
    fences: Arc<Sorted<Fence<T>>>,
    pub(super) branches: Vec<Branch<T>>,
}

/// A separator key. It is greater than all keys in the branch to its left, and less than or equal
/// to all keys in the branch to its right.
#[derive(Clone, Debug)]
struct Fence<T: Item>(T::Fence);

/// A subtree and its weight.
#[derive(Clone, Debug)]
pub(super) struct Branch<T: Item> {
    pub(super) weight: u64,
    pub(super) node: Arc<TreeNode<T>>,
}

/// The new right sibling created by splitting a node.
pub(super) struct Split<T: Item> {
    fence: Fence<T>,
    branch: Branch<T>,
}

/// The result of editing a subtree.
pub(super) struct EditResult<T: Item, R> {
    pub(super) output: R,
    /// The change in weight, modulo 2^64. This still includes the weight that moved to `split`.
    pub(super) grown: u64,
    pub(super) split: Option<Split<T>>,
}

impl<T: Item> Item for Fence<T> {
    type Key = T::Key;
    type Fence = T::Fence;

    fn key(&self) -> &T::Key {
        self.0.borrow()
    }

    fn fence(&self) -> T::Fence {
        self.0.clone()
    }

    fn key_bytes(key: &T::Key) -> Option<KeyBytes<'_>> {
        T::key_bytes(key)
    }
}

impl<T: Item> Branch<T> {
    fn to(node: TreeNode<T>) -> Self {
        Self { weight: node.weight(), node: Arc::new(node) }
    }
}

impl<T: Item> Split<T> {
    /// Creates a leaf with the given items, or returns `None` if there are no items.
    pub(super) fn leaf(items: Sorted<T>) -> Option<Self> {
        let fence = Fence(items.first()?.fence());
        Some(Self { fence, branch: Branch::to(TreeNode::Leaf(items)) })
    }
}

impl<T: Item> Default for TreeNode<T> {
    fn default() -> Self {
        Self::Leaf(Sorted::default())
    }
}

impl<T: Item> TreeNode<T> {
    /// Adds a level if the root was split, or removes top levels that have fewer than two branches.
    pub(super) fn adjust_height(&mut self, split: Option<Split<T>>) {
        if let Some(Split { fence, branch }) = split {
            let branches = Vec::from([Branch::to(core::mem::take(self)), branch]);
            *self = Self::Inner(Inner { fences: Arc::new(Vec::from([fence]).into()), branches });
        }
        while let Self::Inner(Inner { branches, .. }) = self
            && branches.len() < 2
        {
            *self = branches.pop().map(|it| Arc::unwrap_or_clone(it.node)).unwrap_or_default();
        }
    }

    pub(super) fn get(&self, key: &T::Key) -> Option<&T> {
        match self {
            Self::Leaf(items) => items.get(items.search(key).ok()?),
            Self::Inner(inner) => inner.branches.get(inner.index_of(key))?.node.get(key),
        }
    }

    pub(super) fn first(&self) -> Option<&T> {
        match self {
            Self::Leaf(items) => items.first(),
            Self::Inner(inner) => inner.branches.first()?.node.first(),
        }
    }

    pub(super) fn floor(&self, key: &T::Key) -> Option<&T> {
        match self {
            Self::Leaf(items) => items.get(items.count_before(key, true).checked_sub(1)?),
            // If the first items of the covering branch were removed, the result is the last item
            // of the previous branch.
            Self::Inner(inner) => {
                let near = inner.branches.get(..=inner.index_of(key))?;
                near.iter().rev().find_map(|branch| branch.node.floor(key))
            }
        }
    }

    pub(super) fn weight(&self) -> u64 {
        match self {
            Self::Leaf(items) => items.iter().map(Item::weight).sum(),
            Self::Inner(inner) => inner.branches.iter().map(|branch| branch.weight).sum(),
        }
    }

    /// Returns the weight of the items before `key`, including the item at `key` if `with` is true.
    pub(super) fn weight_before(&self, key: &T::Key, with: bool) -> u64 {
        match self {
            Self::Leaf(items) => {
                items.iter().take(items.count_before(key, with)).map(T::weight).sum()
            }
            Self::Inner(inner) => {
                let (before, rest) = inner.branches.split_at(inner.index_of(key));
                let within = rest.first().map_or(0, |it| it.node.weight_before(key, with));
                within + before.iter().map(|branch| branch.weight).sum::<u64>()
            }
        }
    }

    /// Calls `edit` with the leaf that covers `key` and the fence that follows that leaf. `end` is
    /// the fence that follows this node.
    pub(super) fn edit_leaf<R>(
        &mut self,
        key: &T::Key,
        end: Option<&T::Fence>,
        edit: impl FnOnce(&mut Sorted<T>, Option<&T::Fence>) -> EditResult<T, R>,
    ) -> EditResult<T, R> {
        let inner = match self {
            Self::Leaf(items) => return edit(items, end),
            Self::Inner(inner) => inner,
        };
        let at = inner.index_of(key);
        let end = inner.fences.get(at).map(|fence| &fence.0).or(end);
        let Some(branch) = inner.branches.get_mut(at) else {
            unreachable!("an inner node has a branch after each fence");
        };
        let length = branch.node.len();
        let mut done = Arc::make_mut(&mut branch.node).edit_leaf(key, end, edit);
        branch.weight = branch.weight.wrapping_add(done.grown);
        if let Some(right) = done.split.take() {
            branch.weight -= right.branch.weight;
            done.split = inner.insert_after(at, right);
        } else if branch.node.len() < length.min(NODE_MAX / 4) {
            inner.shrink(at);
        }
        done
    }

    /// Drops all items with keys less than `key`.
    pub(super) fn forget_below(&mut self, key: &T::Key) {
        match self {
            Self::Leaf(items) => *items = items.split_off(items.count_before(key, false)),
            Self::Inner(inner) => {
                for _ in 0..inner.index_of(key) {
                    inner.remove(0);
                }
                if let Some(first) = inner.branches.first_mut() {
                    Arc::make_mut(&mut first.node).forget_below(key);
                    first.weight = first.node.weight();
                }
                inner.shrink(0);
            }
        }
    }

    fn len(&self) -> usize {
        match self {
            Self::Leaf(items) => items.len(),
            Self::Inner(inner) => inner.branches.len(),
        }
    }

    /// Merges the right sibling into this node. `fence` is the separator between the two.
    fn join(&mut self, fence: Fence<T>, right: &Self) {
        match (self, right) {
            (Self::Leaf(items), Self::Leaf(more)) => items.extend(more),
            (Self::Inner(inner), Self::Inner(more)) => {
                let fences = Arc::make_mut(&mut inner.fences);
                fences.extend(&[fence]);
                fences.extend(&more.fences);
                inner.branches.extend_from_slice(&more.branches);
            }
            _ => base::invariant!(I68, false, "leaves are at different depths"),
        }
    }

    /// Checks order, weights and fences, and returns the depth, which must be equal for all leaves.
    pub(super) fn validate(&self, low: Option<&T::Key>, high: Option<&T::Key>) -> usize {
        base::invariant!(I68, self.len() <= NODE_MAX);
        match self {
            Self::Leaf(items) => {
                items.validate(low, high);
                0
            }
            Self::Inner(inner) => inner.validate(low, high) + 1,
        }
    }
}

impl<T: Item> Inner<T> {
    /// Returns the index of the branch that covers `key`.
    pub(super) fn index_of(&self, key: &T::Key) -> usize {
        self.fences.count_before(key, true)
    }

    /// Inserts the new sibling of the branch at `at`, and splits this node if it overflows.
    fn insert_after(&mut self, at: usize, new: Split<T>) -> Option<Split<T>> {
        Arc::make_mut(&mut self.fences).insert(at, new.fence);
        self.branches.insert(at + 1, new.branch);
        // Descending inserts after a full leaf all look like appends. Without this merge, each key
        // would get its own leaf.
        self.maybe_join(at + 1);
        if self.branches.len() <= NODE_MAX {
            return None;
        }
        // After an append, leave this node nearly full. Keep the two siblings in the same node so
        // that they can still be merged above.
        let middle = if at + 1 == NODE_MAX { at } else { NODE_MAX / 2 };
        let left = Arc::make_mut(&mut self.fences);
        let fences = Arc::new(left.split_off(middle));
        let right = TreeNode::Inner(Self { fences, branches: self.branches.split_off(middle) });
        self.branches.shrink_to_fit();
        Some(Split { fence: left.remove(middle - 1), branch: Branch::to(right) })
    }

    fn remove(&mut self, at: usize) {
        self.branches.remove(at);
        if !self.fences.is_empty() {
            Arc::make_mut(&mut self.fences).remove(at.saturating_sub(1));
        }
    }

    /// Drops the branch at `at` if it is empty, and otherwise tries to merge it with a sibling.
    fn shrink(&mut self, at: usize) {
        if self.branches.get(at).is_some_and(|branch| branch.node.len() == 0) {
            self.remove(at);
        } else if !self.maybe_join(at) && at > 0 {
            self.maybe_join(at - 1);
        }
    }

    /// Merges the branch at `at` with the next one if together they fill at most half a node.
    fn maybe_join(&mut self, at: usize) -> bool {
        let Some([left, right, ..]) = self.branches.get_mut(at..) else { return false };
        if left.node.len() + right.node.len() > NODE_MAX / 2 {
            return false;
        }
        let fence = Arc::make_mut(&mut self.fences).remove(at);
        Arc::make_mut(&mut left.node).join(fence, &right.node);
        left.weight += right.weight;
        self.branches.remove(at + 1);
        true
    }

    fn validate<'a>(&'a self, mut low: Option<&'a T::Key>, high: Option<&'a T::Key>) -> usize {
        base::invariant!(I68, self.branches.len() == self.fences.len() + 1);
        self.fences.validate(low, high);
        let mut depth = None;
        for (at, branch) in self.branches.iter().enumerate() {
            let end = self.fences.get(at).map(Fence::key).or(high);
            let below = branch.node.validate(low, end);
            base::invariant!(I68, depth.is_none_or(|depth| depth == below));
            base::invariant!(I68, branch.node.len() > 0);
            base::invariant!(I68, branch.weight == branch.node.weight());
            depth = Some(below);
            low = end;
        }
        depth.unwrap_or(0)
    }
}
