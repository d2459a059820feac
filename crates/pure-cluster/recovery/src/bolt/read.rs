//! Reads the buckets of an untrusted bbolt database. No page is visited twice and no byte belongs to two elements, so
//! time and memory are bounded by the size of the file.

use super::error::{BoltError, check};
use super::page::{
    BRANCH, BUCKET_BYTES, ELEMENT_BYTES, HEAD_BYTES, IS_BUCKET, LEAF, MAGIC, META_BYTES, VERSION,
    checksum,
};
use alloc::vec;
use alloc::vec::Vec;
use base::codec::{CodecError, Reader};
use bytes::Bytes;

/// Reads so many bytes at an offset of a file; `None` if they cannot be read.
pub type ReadAt<'a> = &'a mut dyn FnMut(u64, usize) -> Option<Bytes>;

/// A sparse file can be of any size. etcd advises against databases of more than 8 GiB.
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

/// A node of a tree that is not read yet.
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
    /// Reads both meta pages and takes the newer. One that is damaged may have been the newer, so it is an error.
    pub(super) fn open(read_at: ReadAt<'a>, file_bytes: u64) -> Result<Self, BoltError> {
        let first = Meta::read(read_at, 0)?;
        let second = Meta::read(read_at, first.page_bytes)?;
        let meta = if second.transaction > first.transaction { second } else { first };
        if meta.pages > file_bytes / meta.page_bytes {
            return Err(BoltError::Short);
        }
        check(meta.pages * meta.page_bytes <= FILE_BYTES_MAX, "its size")?;
        let is_visited = vec![false; usize::try_from(meta.pages).map_err(|_| BoltError::Short)?];
        Ok(Self { read_at, meta, is_visited })
    }

    /// The size of its pages together.
    pub(super) const fn bytes(&self) -> u64 {
        self.meta.pages * self.meta.page_bytes
    }

    /// The top-level buckets, in the order of their names.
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

    /// Visits the keys and values of a tree in order. All its elements must have these flags.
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
            check(kind == LEAF || kind == BRANCH, "the kind of a page")?;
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
                check(used <= start && end <= node.len(), "the position of a key")?;
                let key = node.slice(start..middle);
                check(last.as_ref().is_none_or(|last| *last < key), "the order of keys")?;
                used = end;
                last = Some(key.clone());
                visit(key, node.slice(middle..end))?;
            }
            waiting.split_at_mut(siblings).1.reverse();
        }
        Ok(())
    }

    /// A page with those that continue it.
    fn node(&mut self, id: u64) -> Result<Bytes, BoltError> {
        let Meta { page_bytes, pages, .. } = self.meta;
        check((2..pages).contains(&id), "the number of a page")?;
        let first = (self.read_at)(id * page_bytes, page_bytes as usize).ok_or(BoltError::Short)?;
        let mut head = Reader::new(first.clone());
        let own = head.u64()?;
        let _ = head.u32()?;
        let further = head.u32()? as usize;
        check(further as u64 * page_bytes < NODE_BYTES_MAX, "the size of a page")?;
        let visited = self.is_visited.get_mut(id as usize..=id as usize + further);
        let visited = visited.filter(|all| own == id && !all.contains(&true));
        visited.ok_or(BoltError::Damaged("a reference to a page"))?.fill(true);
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
