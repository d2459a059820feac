//! Writes a bbolt database sequentially. Each tree is built bottom-up, so only one node per level
//! is held in memory.

use super::page::{
    BRANCH, ELEMENT_BYTES, FREE_LIST, HEAD_BYTES, IS_BUCKET, LEAF, MAGIC, META, VERSION, checksum,
};
use alloc::vec::Vec;
use base::codec::Writer;
use core::mem::take;

const PAGE_BYTES: usize = 4096;

/// The maximum size of a leaf, unless a single value is larger. Larger leaves waste proportionally
/// less space at the end of their last page.
const LEAF_BYTES: usize = 4 * PAGE_BYTES;

/// The number of children per branch. With etcd revision keys, this many children fill one page.
const CHILDREN: usize = 120;

/// The page number of the empty freelist, which follows the two meta pages.
const FREE_LIST_PAGE: u64 = 2;

/// A key and its value.
pub(super) type Element = (Vec<u8>, Vec<u8>);

/// A reference to a tree node, consisting of its first key and its page number.
#[derive(Debug)]
struct Child {
    key: Vec<u8>,
    page: u64,
}

/// A writer for the pages that follow the freelist.
#[derive(Debug)]
pub(super) struct PageWriter {
    /// The finished pages that the caller has not consumed yet.
    pub(super) out: Vec<u8>,
    next_page: u64,
    leaf: Vec<Element>,
    leaf_bytes: usize,
    /// The nodes that do not have a parent yet, for each level of the current bucket.
    levels: Vec<Vec<Child>>,
    buckets: Vec<Element>,
}

impl PageWriter {
    pub(super) fn new() -> Self {
        Self {
            out: Vec::new(),
            next_page: FREE_LIST_PAGE + 1,
            leaf: Vec::new(),
            leaf_bytes: HEAD_BYTES,
            levels: Vec::new(),
            buckets: Vec::new(),
        }
    }

    /// Adds an element to the current bucket. Keys must be added in ascending order.
    pub(super) fn add(&mut self, key: Vec<u8>, value: Vec<u8>) {
        let bytes = ELEMENT_BYTES + key.len() + value.len();
        if self.leaf_bytes + bytes > LEAF_BYTES && !self.leaf.is_empty() {
            self.end_leaf();
        }
        self.leaf_bytes += bytes;
        self.leaf.push((key, value));
    }

    /// Finishes the current bucket. Buckets must be added in ascending order of name.
    pub(super) fn end_bucket(&mut self, name: &str) {
        self.end_leaf();
        let mut level = 0;
        let root = loop {
            let children = self.levels.get_mut(level).map(take).unwrap_or_default();
            level += 1;
            match children[..] {
                [Child { page, .. }] => break page,
                _ => self.add_branch(level, &children),
            }
        };
        self.levels.clear();
        self.buckets.push((name.into(), [root.to_le_bytes(), [0; 8]].concat()));
    }

    /// Writes the last page. Returns the meta and freelist pages that belong at the start of the
    /// file, and the total file size.
    pub(super) fn finish(&mut self) -> (Vec<u8>, u64) {
        let buckets = take(&mut self.buckets);
        let root = self.write_leaf(IS_BUCKET, &buckets);
        let mut first = Self { next_page: 0, ..Self::new() };
        for transaction in 0..2 {
            let mut meta = Vec::new();
            [MAGIC, VERSION, PAGE_BYTES as u32, 0].into_iter().for_each(|it| meta.put_u32(it));
            [root, 0, FREE_LIST_PAGE, self.next_page, transaction]
                .into_iter()
                .for_each(|it| meta.put_u64(it));
            meta.put_u64(checksum(&meta));
            first.write_node(META, 0, &meta);
        }
        first.write_node(FREE_LIST, 0, &[]);
        (first.out, self.next_page * PAGE_BYTES as u64)
    }

    fn end_leaf(&mut self) {
        let leaf = take(&mut self.leaf);
        self.leaf_bytes = HEAD_BYTES;
        let page = self.write_leaf(0, &leaf);
        let key = leaf.into_iter().next().unwrap_or_default().0;
        self.add_child(0, Child { key, page });
    }

    /// Adds a child to a level, and writes a branch once there are enough children. Two children
    /// are always held back for the last branch, because bbolt cannot delete keys under a branch
    /// that has only one child.
    fn add_child(&mut self, level: usize, child: Child) {
        self.levels.resize_with(self.levels.len().max(level + 1), Vec::new);
        let Some(children) = self.levels.get_mut(level) else { return };
        children.push(child);
        if children.len() == CHILDREN + 2 {
            let full: Vec<_> = children.drain(..CHILDREN).collect();
            self.add_branch(level + 1, &full);
        }
    }

    fn add_branch(&mut self, level: usize, children: &[Child]) {
        let mut body = Vec::new();
        let mut offset = children.len() * ELEMENT_BYTES;
        for Child { key, page } in children {
            body.put_u32((offset - body.len()) as u32);
            body.put_u32(key.len() as u32);
            body.put_u64(*page);
            offset += key.len();
        }
        children.iter().for_each(|child| body.extend_from_slice(&child.key));
        let page = self.write_node(BRANCH, children.len(), &body);
        let key = children.first().map(|it| it.key.clone()).unwrap_or_default();
        self.add_child(level, Child { key, page });
    }

    fn write_leaf(&mut self, flags: u32, elements: &[Element]) -> u64 {
        let mut body = Vec::with_capacity(LEAF_BYTES);
        let mut offset = elements.len() * ELEMENT_BYTES;
        for (key, value) in elements {
            let fields =
                [flags, (offset - body.len()) as u32, key.len() as u32, value.len() as u32];
            fields.into_iter().for_each(|it| body.put_u32(it));
            offset += key.len() + value.len();
        }
        for (key, value) in elements {
            body.extend_from_slice(key);
            body.extend_from_slice(value);
        }
        self.write_node(LEAF, elements.len(), &body)
    }

    /// Writes a node, and returns the number of its first page.
    fn write_node(&mut self, kind: u16, count: usize, body: &[u8]) -> u64 {
        let id = self.next_page;
        let pages = (HEAD_BYTES + body.len()).div_ceil(PAGE_BYTES);
        let end = self.out.len() + pages * PAGE_BYTES;
        self.out.put_u64(id);
        self.out.put_u16(kind);
        self.out.put_u16(count as u16);
        self.out.put_u32(pages as u32 - 1);
        self.out.extend_from_slice(body);
        self.out.resize(end, 0);
        self.next_page += pages as u64;
        id
    }
}
