//! Tests trees and their clones against `BTreeMap`, and checks how many items searches and copies
//! touch.

use super::node::{NODE_MAX, TreeNode};
use super::{Builder, Edit, Item, KeyBytes, Tree, Visit};
use base::prng::Prng;
use std::cell::Cell;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::rc::Rc;

thread_local! {
    static ITEMS_READ: Cell<usize> = const { Cell::new(0) };
    static KEYS_CLONED: Cell<usize> = const { Cell::new(0) };
}

/// A key that sorts by directory and then by name.
#[derive(PartialEq, Eq, Debug)]
struct Key {
    bytes: Rc<[u8]>,
    name_at: usize,
    /// Whether `key_bytes` exposes the bytes to the tree.
    has_bytes: bool,
}

impl Clone for Key {
    fn clone(&self) -> Self {
        KEYS_CLONED.set(KEYS_CLONED.get() + 1);
        Self { bytes: Rc::clone(&self.bytes), ..*self }
    }
}

impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        self.bytes.split_at(self.name_at).cmp(&other.bytes.split_at(other.name_at))
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[derive(Clone, Debug)]
struct Pair {
    key: Key,
    weight: u64,
}

impl Item for Pair {
    type Key = Key;
    type Fence = Key;

    fn key(&self) -> &Key {
        ITEMS_READ.set(ITEMS_READ.get() + 1);
        &self.key
    }

    fn fence(&self) -> Key {
        self.key.clone()
    }

    fn key_bytes(key: &Key) -> Option<KeyBytes<'_>> {
        key.has_bytes.then(|| KeyBytes::in_directory(&key.bytes, key.name_at))
    }

    fn weight(&self) -> u64 {
        self.weight
    }
}

fn flat(bytes: &[u8]) -> Key {
    Key { bytes: bytes.into(), name_at: 0, has_bytes: true }
}

fn number(number: usize) -> Key {
    flat(&number.to_be_bytes())
}

/// Generates a Kubernetes pod key. Few keys share a namespace, so the keys in a leaf differ at
/// widely separated offsets.
fn pod(prng: &mut Prng) -> Key {
    let namespace = prng.below(400);
    let name = prng.below(100_000);
    flat(
        format!("/registry/pods/namespace-{namespace:04}/frontend-deployment-7d9f8b6c5-{name:05}")
            .as_bytes(),
    )
}

/// Generates adversarial keys, which are often empty or prefixes of each other, and contain the
/// lowest and highest byte values.
fn hostile(prng: &mut Prng) -> Key {
    let mut bytes = vec![0; 7 * prng.below(3) as usize];
    for _ in 0..prng.below(9) {
        bytes.push([0, 1, b'/', 0xff][prng.below(4) as usize]);
    }
    flat(&bytes)
}

fn hostile_path(prng: &mut Prng) -> Key {
    let key = hostile(prng);
    Key { name_at: prng.below(key.bytes.len() as u64 + 1) as usize, ..key }
}

fn without_bytes(prng: &mut Prng) -> Key {
    Key { has_bytes: false, ..hostile(prng) }
}

fn sorted_keys(prng: &mut Prng, count: u64, draw: fn(&mut Prng) -> Key) -> Vec<Key> {
    let mut keys: Vec<_> = (0..count).map(|_| draw(prng)).collect();
    keys.sort();
    keys.dedup();
    keys
}

fn leaves(node: &TreeNode<Pair>) -> usize {
    match node {
        TreeNode::Leaf(_) => 1,
        TreeNode::Inner(inner) => inner.branches.iter().map(|it| leaves(&it.node)).sum(),
    }
}

/// A tree, and a reference map that must have the same contents.
#[derive(Clone, Default)]
struct Both {
    tree: Tree<Pair>,
    map: BTreeMap<Key, u64>,
}

impl Both {
    fn built(keys: impl Iterator<Item = Key>) -> Self {
        let mut builder = Builder::default();
        let mut map = BTreeMap::new();
        for key in keys {
            map.insert(key.clone(), 1);
            builder.push(Pair { key, weight: 1 });
        }
        Self { tree: builder.into(), map }
    }

    fn insert(&mut self, key: &Key, weight: u64) {
        self.tree.insert(Pair { key: key.clone(), weight });
        self.map.insert(key.clone(), weight);
    }

    fn remove(&mut self, key: &Key) {
        assert_eq!(self.tree.remove(key), self.map.remove(key).is_some());
    }

    fn change(&mut self, key: &Key, weight: u64) {
        let replace = |old: &mut u64| std::mem::replace(old, weight);
        let old = self.tree.alter(key, |it| (Edit::Keep, it.map(|it| replace(&mut it.weight))));
        assert_eq!(old, self.map.get_mut(key).map(replace));
    }

    fn forget_below(&mut self, key: &Key) {
        self.tree.forget_below(key);
        self.map = self.map.split_off(key);
    }

    /// Modifies `count` items, removing all but one in every `period`.
    fn walk(&mut self, from: &Key, count: usize, period: usize) {
        let expected: Vec<_> = self.map.range(from..).take(count).map(|it| it.0.clone()).collect();
        let mut seen = Vec::new();
        self.tree.edit_from(from, |pair| {
            seen.push(pair.key.clone());
            pair.weight ^= 1;
            self.map.insert(pair.key.clone(), pair.weight);
            if seen.len() == count {
                return Visit::Stop;
            }
            if seen.len() % period == 0 {
                return Visit::Keep;
            }
            self.map.remove(&pair.key);
            Visit::Remove
        });
        assert_eq!(seen, expected);
    }

    /// Applies a random operation to a run of adjacent keys, causing nodes to split and merge.
    fn act(&mut self, prng: &mut Prng, keys: &[Key]) {
        let rest = &keys[prng.below(keys.len() as u64) as usize..];
        let count = 1 << prng.below(12);
        let run = rest.iter().step_by(1 + prng.below(3) as usize).take(count);
        let weight = prng.below(3);
        match prng.below(16) {
            0..3 => run.for_each(|key| self.insert(key, weight)),
            3..6 => run.rev().for_each(|key| self.insert(key, weight)),
            6..8 => {
                for _ in run {
                    self.insert(&keys[prng.below(keys.len() as u64) as usize], weight);
                }
            }
            8..10 => run.for_each(|key| self.remove(key)),
            10 => run.rev().for_each(|key| self.remove(key)),
            11 => run.for_each(|key| self.change(key, weight)),
            12 => self.forget_below(&rest[0]),
            _ => self.walk(&rest[0], count, 1 << prng.below(10)),
        }
        self.tree.validate();
    }

    fn check(&self, probes: &[Key]) {
        let Self { tree, map } = self;
        tree.validate();
        assert!(tree.iter().map(|it| (&it.key, &it.weight)).eq(map));
        let heavy = tree.iter().skip_weightless(true).filter(|it| it.weight > 0);
        assert_eq!(heavy.count(), map.values().filter(|it| **it > 0).count());
        assert_eq!(tree.first().map(Item::key), map.keys().next());
        assert_eq!(tree.weight_of((Unbounded, Unbounded)), map.values().sum());
        for key in probes {
            assert_eq!(tree.get(key).map(|it| &it.weight), map.get(key));
            assert_eq!(
                tree.floor(key).map(Item::key),
                map.range(..=key).next_back().map(|it| it.0)
            );
            let expected = map.range(key..).map(|it| it.0).take(NODE_MAX + 1);
            assert!(tree.iter_from(key).map(Item::key).take(NODE_MAX + 1).eq(expected));
        }
        for (low, high) in probes.iter().zip(probes.iter().skip(1)) {
            for range in [(Included(low), Excluded(high)), (Excluded(low), Included(high))] {
                assert_eq!(tree.weight_of(range), map.range(range).map(|it| it.1).sum());
            }
            assert_eq!(tree.weight_of((Included(high), Excluded(low))), 0);
        }
    }
}

#[test]
fn the_tree_and_its_clones_behave_like_btree_map() {
    for seed in 0..48 {
        println!("seed {seed}");
        let prng = &mut Prng::new(seed);
        let draw = [pod, hostile, hostile_path, without_bytes][seed as usize % 4];
        let keys = sorted_keys(prng, [60, 1_500, 6_000][seed as usize % 3], draw);
        let mut both = Both::built(keys.iter().step_by(1 << prng.below(4)).cloned());
        let mut clones = Vec::new();
        for _ in 0..30 {
            if prng.chance(1, 6) {
                clones.push(both.clone());
            }
            both.act(prng, &keys);
        }
        for both in clones.iter().chain([&both]) {
            both.check(&sorted_keys(prng, 40, draw));
        }
    }
}

#[test]
fn keys_that_differ_around_the_largest_offset_are_found() {
    let mut keys = Vec::new();
    for length in 65_532..65_538 {
        for end in [&[][..], &[0], &[9]] {
            keys.push(flat(&[&vec![7; length], end].concat()));
        }
    }
    keys.sort();
    let mut both = Both::built(keys.iter().cloned());
    for first in 0..3 {
        both.check(&keys);
        keys.iter().skip(first).step_by(3).for_each(|key| both.remove(key));
    }
}

#[test]
fn a_bulk_built_tree_has_full_leaves_and_forgets_exactly_the_items_below_a_key() {
    let full = NODE_MAX * NODE_MAX;
    for count in [0, 1, 2, 31, 32, 33, 64, 65, full - 1, full, full + 1, full * 2 + 40] {
        let whole = Both::built((0..count).map(number));
        assert_eq!(leaves(&whole.tree.root), count.div_ceil(NODE_MAX).max(1));
        let probes = [0, 1, 31, 32, 33, full - NODE_MAX, full, full + 1, 3 * full].map(number);
        let mut rest = whole.clone();
        for key in &probes {
            rest.forget_below(key);
            rest.check(&probes);
        }
        whole.check(&probes);
    }
}

#[test]
fn a_search_reads_one_item() {
    for draw in [pod, hostile, hostile_path] {
        let keys = sorted_keys(&mut Prng::new(1), 4_000, draw);
        let mut both = Both::built(keys.iter().step_by(2).cloned());
        for key in &keys {
            ITEMS_READ.set(0);
            both.tree.get(key);
            assert_eq!(ITEMS_READ.take(), 1);
            both.change(key, 2);
            assert_eq!(ITEMS_READ.take(), 1);
        }
    }
}

#[test]
fn a_write_under_a_snapshot_clones_one_leaf_and_no_fence() {
    let mut both = Both::built((0..5_000).map(number));
    let _snapshot = both.tree.clone();
    KEYS_CLONED.set(0);
    both.change(&number(2_000), 2);
    assert_eq!(KEYS_CLONED.get(), NODE_MAX);
}

#[test]
fn sequential_inserts_produce_full_leaves() {
    let mut both = Both::default();
    (0..100 * NODE_MAX).for_each(|it| both.insert(&number(it), 1));
    assert_eq!(leaves(&both.tree.root), 100);
}

/// Regression test: each of these keys used to get its own leaf, allocated at full capacity.
#[test]
fn descending_inserts_after_a_full_leaf_share_leaves() {
    for full in [1, NODE_MAX] {
        let mut both = Both::built((0..full * NODE_MAX).map(number));
        (10_000..13_000).rev().for_each(|it| both.insert(&number(it), 1));
        both.check(&[]);
        assert!(leaves(&both.tree.root) <= full + 3_000 / (NODE_MAX / 3));
    }
}

#[test]
fn walk_merges_sparse_leaves() {
    let mut both = Both::built((0..200 * NODE_MAX).map(number));
    both.walk(&number(0), usize::MAX, NODE_MAX);
    both.check(&[]);
    assert!(leaves(&both.tree.root) <= 200 / (NODE_MAX / 4));
}
