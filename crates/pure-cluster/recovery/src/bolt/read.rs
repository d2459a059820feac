//! Reads the buckets of an untrusted bbolt database. The reader never visits a page twice and
//! rejects overlapping elements, so time and memory are bounded by the size of the file.

use super::error::{BoltError, check};
use super::page::{
    BRANCH, BUCKET_BYTES, ELEMENT_BYTES, HEAD_BYTES, IS_BUCKET, LEAF, MAGIC, META_BYTES, VERSION,
    checksum,
};
use alloc::vec;
use alloc::vec::Vec;
use base::codec::{CodecError, Reader};
use bytes::Bytes;

/// A function that reads the given number of bytes at an offset in a file. It returns `None` if
/// they cannot be read.
pub type ReadAt<'a> = &'a mut dyn FnMut(u64, usize) -> Option<Bytes>;

/// The maximum database size. A limit is needed because a sparse file can be arbitrarily large.
/// etcd recommends at most 8 GiB.
const FILE_BYTES_MAX: u64 = 256 << 30;
const NODE_BYTES_MAX: u64 = 1 << 30;

/// An open database.
pub(super) struct Database<'a> {
    read_at: ReadAt<'a>,
    meta: Meta,
    is_visited: Vec<bool>,
}

#[derive(Clone, Copy)]
struct Meta {
    page_bytes: u64,
    root: u64,
    pages: u64,
    transaction: u64,
}

/// A B+tree node that has not been read yet.
pub(super) enum Subtree {
    Page(u64),
    Inline(Bytes),
}

impl From<CodecError> for BoltError {
    fn from(_: CodecError) -> Self {
        Self::Damaged("a page")
    }
}

impl<'a> Database<'a> {
    /// Opens a database, using the newer of its two meta pages. Fails if either one is damaged,
    /// because it might have been the newer one.
    pub(super) fn open(read_at: ReadAt<'a>, file_bytes: u64) -> Result<Self, BoltError> {
        let first = Meta::read(read_at, 0)?;
        let second = Meta::read(read_at, first.page_bytes)?;
        let meta = if second.transaction > first.transaction { second } else { first };
        if meta.pages > file_bytes / meta.page_bytes {
            return Err(BoltError::Short);
        }
        check(meta.pages * meta.page_bytes <= FILE_BYTES_MAX, "the database size")?;
        let is_visited = vec![false; usize::try_from(meta.pages).map_err(|_| BoltError::Short)?];
        Ok(Self { read_at, meta, is_visited })
    }

    /// Returns the total size of all pages, in bytes.
    pub(super) const fn bytes(&self) -> u64 {
        self.meta.pages * self.meta.page_bytes
    }

    /// Returns the top-level buckets, sorted by name.
    pub(super) fn buckets(&mut self) -> Result<Vec<(Bytes, Subtree)>, BoltError> {
        let mut buckets = Vec::new();
        self.each(Subtree::Page(self.meta.root), IS_BUCKET, &mut |name, value| {
            let mut reader = Reader::new(value);
            let root = reader.u64()?;
            reader.take(BUCKET_BYTES - 8)?;
            buckets.push((
                name,
                if root == 0 { Subtree::Inline(reader.rest()) } else { Subtree::Page(root) },
            ));
            Ok(())
        })?;
        Ok(buckets)
    }

    /// Visits the keys and values of a tree in order. Every element must have the given `flags`.
    pub(super) fn each(
        &mut self,
        root: Subtree,
        flags: u32,
        visit: &mut dyn FnMut(Bytes, Bytes) -> Result<(), BoltError>,
    ) -> Result<(), BoltError> {
        let mut waiting = Vec::from([root]);
        let mut last = None;
        while let Some(subtree) = waiting.pop() {
            let node = match subtree {
                Subtree::Page(id) => self.node(id)?,
                Subtree::Inline(node) => node,
            };
            let mut reader = Reader::new(node.clone());
            let _ = reader.u64()?;
            let kind = reader.u16()?;
            let count = reader.u16()?;
            let _ = reader.u32()?;
            check(kind == LEAF || kind == BRANCH, "a page type")?;
            let siblings = waiting.len();
            let mut used = HEAD_BYTES + usize::from(count) * ELEMENT_BYTES;
            for at in (HEAD_BYTES..).step_by(ELEMENT_BYTES).take(count.into()) {
                if kind == BRANCH {
                    reader.take(8)?;
                    waiting.push(Subtree::Page(reader.u64()?));
                    continue;
                }
                if reader.u32()? != flags {
                    return Err(BoltError::NotEtcd);
                }
                let start = at + reader.u32()? as usize;
                let middle = start + reader.u32()? as usize;
                let end = middle + reader.u32()? as usize;
                check(used <= start && end <= node.len(), "a key offset")?;
                let key = node.slice(start..middle);
                check(last.as_ref().is_none_or(|last| *last < key), "the key order")?;
                used = end;
                last = Some(key.clone());
                visit(key, node.slice(middle..end))?;
            }
            waiting.split_at_mut(siblings).1.reverse();
        }
        Ok(())
    }

    /// Reads a page along with its overflow pages.
    fn node(&mut self, id: u64) -> Result<Bytes, BoltError> {
        let Meta { page_bytes, pages, .. } = self.meta;
        check((2..pages).contains(&id), "a page number")?;
        let first = (self.read_at)(id * page_bytes, page_bytes as usize).ok_or(BoltError::Short)?;
        let mut head = Reader::new(first.clone());
        let own = head.u64()?;
        let _ = head.u32()?;
        let further = head.u32()? as usize;
        check(further as u64 * page_bytes < NODE_BYTES_MAX, "a page size")?;
        let visited = self.is_visited.get_mut(id as usize..=id as usize + further);
        let visited = visited.filter(|all| own == id && !all.contains(&true));
        visited.ok_or(BoltError::Damaged("a page reference"))?.fill(true);
        if further == 0 {
            return Ok(first);
        }
        (self.read_at)(id * page_bytes, (further + 1) * page_bytes as usize).ok_or(BoltError::Short)
    }
}

impl Meta {
    fn read(read_at: ReadAt<'_>, page: u64) -> Result<Self, BoltError> {
        let bytes = read_at(page + HEAD_BYTES as u64, META_BYTES + 8).ok_or(BoltError::Short)?;
        let mut reader = Reader::new(bytes);
        let fields = reader.take(META_BYTES)?;
        let sum = reader.u64()?;
        let is_intact = checksum(&fields) == sum;
        let mut reader = Reader::new(fields);
        let magic = reader.u32()?;
        let version = reader.u32()?;
        let page_bytes = reader.u32()?;
        let _ = reader.u32()?;
        let root = reader.u64()?;
        let _ = reader.u64()?;
        let _ = reader.u64()?;
        let is_known =
            (magic, version) == (MAGIC, VERSION) && (512..=1 << 20).contains(&page_bytes);
        check(is_intact && is_known, "a meta page")?;
        Ok(Self {
            page_bytes: page_bytes.into(),
            root,
            pages: reader.u64()?,
            transaction: reader.u64()?,
        })
    }
}
