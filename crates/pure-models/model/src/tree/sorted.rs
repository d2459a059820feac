//! The items of a leaf or the fences of an inner node, with the differences by which they are searched.

use super::item::Item;
use super::key_bytes::Difference;
use alloc::vec::Vec;
use core::ops::Deref;

/// The room grows by this many items at a time. After a split a node is half full, and may stay so for ever.
const GROWTH: usize = 8;

/// A few items in order.
#[derive(Clone, Debug)]
pub(super) struct Sorted<T> {
    items: Vec<T>,
    /// One between each item and the next, or none if the keys have no bytes (I68).
    differences: Vec<Difference>,
}

impl<T> Default for Sorted<T> {
    fn default() -> Self {
        Self { items: Vec::new(), differences: Vec::new() }
    }
}

impl<T> Deref for Sorted<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        &self.items
    }
}

impl<T: Item> From<Vec<T>> for Sorted<T> {
    fn from(items: Vec<T>) -> Self {
        Self { differences: differences(&items).collect(), items }
    }
}

impl<T: Item> Sorted<T> {
    /// The index of `key`, or where it belongs.
    pub(super) fn search(&self, key: &T::Key) -> Result<usize, usize> {
        if let Some(bytes) = T::key_bytes(key)
            && bytes.is_short()
        {
            let at = bytes.nearest(&self.differences);
            if let Some(nearest) = self.items.get(at).and_then(|it| T::key_bytes(it.key())) {
                return bytes.place(&self.differences, at, nearest);
            }
        }
        // Revisions, ids and times mostly ascend.
        if self.items.last().is_some_and(|last| last.key() < key) {
            return Err(self.items.len());
        }
        self.items.binary_search_by(|item| item.key().cmp(key))
    }

    /// The number of items below `key`, including the item at `key` if `with` is set.
    pub(super) fn count_before(&self, key: &T::Key, with: bool) -> usize {
        match self.search(key) {
            Ok(at) => at + usize::from(with),
            Err(at) => at,
        }
    }

    /// The caller must not change the item's key.
    pub(super) fn get_mut(&mut self, at: usize) -> Option<&mut T> {
        self.items.get_mut(at)
    }

    pub(super) fn insert(&mut self, at: usize, item: T) {
        insert_sparingly(&mut self.items, at, item);
        let from = at.saturating_sub(1);
        let mut new = differences(self.items.split_at(from).1);
        let Some(first) = new.next() else { return };
        insert_sparingly(&mut self.differences, from, first);
        if at > 0
            && let Some(second) = new.next()
            && let Some(old) = self.differences.get_mut(at)
        {
            *old = second;
        }
    }

    pub(super) fn remove(&mut self, at: usize) -> T {
        if at < self.differences.len() {
            let after = self.differences.remove(at);
            if let Some(before) = self.differences.split_at_mut(at).0.last_mut() {
                *before = before.join(after);
            }
        } else {
            self.differences.pop();
        }
        self.items.remove(at)
    }

    /// Removes the items from `at` on and returns them.
    pub(super) fn split_off(&mut self, at: usize) -> Self {
        let items = self.items.split_off(at);
        let differences = self.differences.split_off(at.min(self.differences.len()));
        self.differences.truncate(at.saturating_sub(1));
        self.items.shrink_to_fit();
        self.differences.shrink_to(at);
        Self { items, differences }
    }

    /// Appends items whose keys are above all others.
    pub(super) fn extend(&mut self, more: &[T]) {
        for item in more {
            self.insert(self.len(), item.clone());
        }
    }

    /// Checks the differences, and that the keys ascend from `low` to below `high`.
    pub(super) fn validate(&self, low: Option<&T::Key>, high: Option<&T::Key>) {
        base::invariant!(I68, self.is_sorted_by(|one, next| one.key() < next.key()));
        base::invariant!(I68, self.first().zip(low).is_none_or(|(it, low)| low <= it.key()));
        base::invariant!(I68, self.last().zip(high).is_none_or(|(it, high)| it.key() < high));
        base::invariant!(I68, differences(self).eq(self.differences.iter().copied()));
    }
}

fn differences<T: Item>(items: &[T]) -> impl Iterator<Item = Difference> {
    items.iter().zip(items.iter().skip(1)).map_while(|(lower, upper)| {
        Some(Difference::between(T::key_bytes(lower.key())?, T::key_bytes(upper.key())?))
    })
}

fn insert_sparingly<E>(all: &mut Vec<E>, at: usize, new: E) {
    if all.len() == all.capacity() {
        // A million small trees have one item each.
        all.reserve_exact(all.len().clamp(1, GROWTH - all.len() % GROWTH));
    }
    all.insert(at, new);
}
