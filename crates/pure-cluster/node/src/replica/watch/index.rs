//! Finds all key ranges that contain a given key, without scanning the others.
//!
//! This is an interval tree (Cormen et al., "Introduction to Algorithms", 3rd edition, section
//! 14.3). It is an AVL tree ordered by the start of each range, in which every node also stores the
//! maximum range end in its subtree.

use alloc::boxed::Box;
use bytes::Bytes;
use core::cmp::Ordering;
use model::KeyRange;

/// A set of key ranges, each with a unique ID.
#[derive(Debug)]
pub(super) struct RangeIndex<Id> {
    root: Link<Id>,
}

type Link<Id> = Option<Box<IndexNode<Id>>>;

#[derive(Debug)]
struct IndexNode<Id> {
    start: Bytes,
    id: Id,
    end: RangeEnd,
    /// The maximum range end in this subtree.
    end_max: RangeEnd,
    height: u8,
    left: Link<Id>,
    right: Link<Id>,
}

/// The upper bound of a range. A greater bound includes more keys.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum RangeEnd {
    Key { key: Bytes, inclusive: bool },
    Unbounded,
}

impl RangeEnd {
    fn of(range: &KeyRange) -> Self {
        match range {
            KeyRange::One(key) => Self::Key { key: key.clone(), inclusive: true },
            KeyRange::Span { end, .. } => Self::Key { key: end.clone(), inclusive: false },
            KeyRange::From(_) => Self::Unbounded,
        }
    }

    fn admits(&self, other: &[u8]) -> bool {
        match self {
            Self::Key { key, inclusive } => other < &key[..] || *inclusive && other == &key[..],
            Self::Unbounded => true,
        }
    }
}

impl<Id> Default for RangeIndex<Id> {
    fn default() -> Self {
        Self { root: None }
    }
}

impl<Id: Copy + Ord> RangeIndex<Id> {
    pub(super) const fn is_empty(&self) -> bool {
        self.root.is_none()
    }

    pub(super) fn insert(&mut self, range: &KeyRange, id: Id) {
        let start = range.start().clone();
        let end = RangeEnd::of(range);
        let end_max = end.clone();
        let node = IndexNode { start, id, end, end_max, height: 1, left: None, right: None };
        insert(&mut self.root, Box::new(node));
    }

    pub(super) fn remove(&mut self, range: &KeyRange, id: Id) {
        remove(&mut self.root, (range.start(), id));
    }

    /// Calls `found` with the ID of each range that contains `key`. Returns the number of tree
    /// nodes visited.
    pub(super) fn find(&self, key: &[u8], found: &mut impl FnMut(Id)) -> usize {
        find(&self.root, key, found)
    }
}

fn find<Id: Copy>(link: &Link<Id>, key: &[u8], found: &mut impl FnMut(Id)) -> usize {
    let Some(node) = link.as_deref().filter(|node| node.end_max.admits(key)) else { return 0 };
    let visited = 1 + find(&node.left, key, found);
    if key < &node.start[..] {
        return visited;
    }
    if node.end.admits(key) {
        found(node.id);
    }
    visited + find(&node.right, key, found)
}

fn insert<Id: Copy + Ord>(link: &mut Link<Id>, new: Box<IndexNode<Id>>) {
    let Some(node) = link else { return *link = Some(new) };
    let side = if new.order() < node.order() { &mut node.left } else { &mut node.right };
    insert(side, new);
    node.rebalance();
}

fn remove<Id: Copy + Ord>(link: &mut Link<Id>, order: (&Bytes, Id)) {
    let Some(node) = link else { return };
    match order.cmp(&node.order()) {
        Ordering::Less => remove(&mut node.left, order),
        Ordering::Greater => remove(&mut node.right, order),
        Ordering::Equal => match pop_first(&mut node.right) {
            Some(next) => (node.start, node.id, node.end) = (next.start, next.id, next.end),
            None => return *link = node.left.take(),
        },
    }
    node.rebalance();
}

fn pop_first<Id: Copy + Ord>(link: &mut Link<Id>) -> Link<Id> {
    let node = link.as_mut()?;
    if node.left.is_none() {
        let right = node.right.take();
        return core::mem::replace(link, right);
    }
    let first = pop_first(&mut node.left);
    node.rebalance();
    first
}

fn height<Id>(link: &Link<Id>) -> u8 {
    link.as_ref().map_or(0, |node| node.height)
}

impl<Id: Copy + Ord> IndexNode<Id> {
    const fn order(&self) -> (&Bytes, Id) {
        (&self.start, self.id)
    }

    /// Returns the balance factor: the height of the left subtree minus the height of the right
    /// subtree.
    fn balance_factor(&self) -> i16 {
        i16::from(height(&self.left)) - i16::from(height(&self.right))
    }

    /// Restores the balance after a subtree has grown or shrunk by one level.
    fn rebalance(&mut self) {
        match self.balance_factor() {
            2.. => {
                self.left
                    .iter_mut()
                    .filter(|it| it.balance_factor() < 0)
                    .for_each(|it| it.rotate_left());
                self.rotate_right();
            }
            ..=-2 => {
                self.right
                    .iter_mut()
                    .filter(|it| it.balance_factor() > 0)
                    .for_each(|it| it.rotate_right());
                self.rotate_left();
            }
            _ => self.update(),
        }
    }

    fn rotate_left(&mut self) {
        let Some(mut other) = self.right.take() else { return };
        self.right = other.left.take();
        core::mem::swap(self, &mut other);
        other.update();
        self.left = Some(other);
        self.update();
    }

    fn rotate_right(&mut self) {
        let Some(mut other) = self.left.take() else { return };
        self.left = other.right.take();
        core::mem::swap(self, &mut other);
        other.update();
        self.right = Some(other);
        self.update();
    }

    fn update(&mut self) {
        self.height = 1 + height(&self.left).max(height(&self.right));
        let children = self.left.iter().chain(&self.right);
        let end_max = children.map(|child| &child.end_max).fold(&self.end, Ord::max);
        if *end_max != self.end_max {
            self.end_max = end_max.clone();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeMap;
    use alloc::format;
    use alloc::vec::Vec;
    use base::prng::Prng;

    fn key(number: u64) -> Bytes {
        format!("{number:06}").into()
    }

    #[test]
    fn the_index_finds_the_same_ranges_as_a_linear_scan() {
        let mut prng = Prng::new(3);
        let mut index = RangeIndex::default();
        let mut all = BTreeMap::<u64, KeyRange>::new();
        for _ in 0..4000 {
            let id = prng.below(300);
            let start = key(prng.below(60));
            let end = key(prng.below(60));
            if let Some(range) = all.remove(&id) {
                index.remove(&range, id);
            } else {
                let range = match prng.below(8) {
                    0 => KeyRange::From(start),
                    1..=3 => KeyRange::One(start),
                    _ => KeyRange::Span { start, end },
                };
                index.insert(&range, id);
                all.insert(id, range);
            }
            let probe = key(prng.below(62));
            let mut found = Vec::new();
            index.find(&probe, &mut |id| found.push(id));
            found.sort_unstable();
            let wanted = all.iter().filter(|(_, range)| range.contains(&probe));
            assert_eq!(found, wanted.map(|(id, _)| *id).collect::<Vec<_>>());
        }
    }

    #[test]
    fn a_lookup_visits_a_logarithmic_number_of_nodes() {
        let range = |id: u64| match id % 2 {
            0 => KeyRange::One(key(id)),
            _ => KeyRange::Span { start: key(id), end: key(id + 1) },
        };
        let mut index = RangeIndex::default();
        (0..100_000).for_each(|id| index.insert(&range(id), id));
        (0..100_000).step_by(3).for_each(|id| index.remove(&range(id), id));
        for probe in (0..100_000).step_by(997) {
            let mut found = 0;
            let visited = index.find(&key(probe), &mut |_| found += 1);
            assert_eq!(found, usize::from(probe % 3 != 0));
            assert!(visited <= 2 * 18, "{visited} nodes for {probe}");
        }
    }
}
