//! A sorted list of leaf items or fences, along with the key differences used to search it.

use super::item::Item;
use super::key_bytes::Difference;
use alloc::vec::Vec;
use core::ops::Deref;

/// The number of items by which capacity grows. The step is small because a node is half full after
/// a split, and may stay that way forever.
const GROWTH: usize = 8;

/// A short, sorted list of items.
#[derive(Clone, Debug)]
pub(super) struct Sorted<T> {
    items: Vec<T>,
    /// The differences between adjacent items, or empty if the key type has no byte representation
    /// (I68).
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
    /// Returns the index of `key`, or its insertion point if it is not present.
    pub(super) fn search(&self, key: &T::Key) -> Result<usize, usize> {
        if let Some(bytes) = T::key_bytes(key)
            && bytes.is_short()
        {
            let at = bytes.nearest(&self.differences);
            if let Some(nearest) = self.items.get(at).and_then(|it| T::key_bytes(it.key())) {
                return bytes.place(&self.differences, at, nearest);
            }
        }
        // Fast path for appends, since revisions, IDs and timestamps are mostly ascending.
        if self.items.last().is_some_and(|last| last.key() < key) {
            return Err(self.items.len());
        }
        self.items.binary_search_by(|item| item.key().cmp(key))
    }

    /// Returns the number of items before `key`, including the item at `key` if `with` is true.
    pub(super) fn count_before(&self, key: &T::Key, with: bool) -> usize {
        match self.search(key) {
            Ok(at) => at + usize::from(with),
            Err(at) => at,
        }
    }

    /// Returns the item at `at`. The caller must not change its key.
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

    /// Removes and returns the items starting at index `at`.
    pub(super) fn split_off(&mut self, at: usize) -> Self {
        let items = self.items.split_off(at);
        let differences = self.differences.split_off(at.min(self.differences.len()));
        self.differences.truncate(at.saturating_sub(1));
        self.items.shrink_to_fit();
        self.differences.shrink_to(at);
        Self { items, differences }
    }

    /// Appends items whose keys are greater than all existing keys.
    pub(super) fn extend(&mut self, more: &[T]) {
        for item in more {
            self.insert(self.len(), item.clone());
        }
    }

    /// Checks that the differences are correct, and that the keys are sorted and within
    /// `low..high`.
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
        // Start small, since there can be a million trees with a single item each.
        all.reserve_exact(all.len().clamp(1, GROWTH - all.len() % GROWTH));
    }
    all.insert(at, new);
}
