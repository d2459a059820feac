//! The layout of bbolt's pages, format version 2. Numbers are little-endian.
//!
//! ```text
//! page     id u64 | kind u16 | count u16 | further pages u32 | count elements
//!          | their keys and values
//! branch   offset from the element u32 | key bytes u32 | child u64
//! leaf     flags u32 | offset from the element u32 | key bytes u32 | value bytes u32
//! meta     magic u32 | version u32 | page bytes u32 | 0 u32 | root bucket | free list u64
//!          | pages u64 | transaction u64 | FNV-1a of all that u64
//! bucket   root page u64 | sequence u64 | if the root is 0, a leaf page
//! ```

pub(super) const MAGIC: u32 = 0xed0c_daed;
pub(super) const VERSION: u32 = 2;

/// The size of a page header, in bytes. Elements and bucket headers have the same size.
pub(super) const HEAD_BYTES: usize = 16;
pub(super) const ELEMENT_BYTES: usize = 16;
pub(super) const BUCKET_BYTES: usize = 16;

/// The number of bytes in a meta page that its checksum covers.
pub(super) const META_BYTES: usize = 56;

/// The page type of a branch. The other page types follow.
pub(super) const BRANCH: u16 = 1;
pub(super) const LEAF: u16 = 2;
pub(super) const META: u16 = 4;
pub(super) const FREE_LIST: u16 = 16;

/// The flag that marks a leaf element whose value is a bucket.
pub(super) const IS_BUCKET: u32 = 1;

/// Returns true if a file that starts with these bytes is a bbolt database.
#[must_use]
pub fn is_bolt(start: &[u8]) -> bool {
    start.get(HEAD_BYTES..).is_some_and(|meta| meta.starts_with(&MAGIC.to_le_bytes()))
}

/// Computes the 64-bit FNV-1a hash of a meta page.
pub(super) fn checksum(meta: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    meta.iter().fold(0xcbf2_9ce4_8422_2325, step)
}
