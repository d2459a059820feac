//! The in-memory representation of one version of a key, as a single immutable, shared allocation.
//!
//! ```text
//! pair      flags u8 | modified u64 | digest u64 | key length v | sub-revision v?
//!           | age v?, version v? | lease u64? | extension length v?
//!           | key | extension | value
//! ```
//!
//! Large values are not stored in this allocation. Instead, the pair is a handle to the value, and
//! the remaining fields are encoded in the handle's name.
//!
//! A store holds millions of small pairs and reads only a few of them. Optional fields are
//! therefore omitted when they have their default value, and a [`KeyValue`] is only built on
//! demand, from slices of the same allocation.

use alloc::boxed::Box;
use alloc::sync::Arc;
use base::Revision;
use base::checksum::hash64;
use base::codec::flag;
use bytes::{Buf, Bytes};
use core::fmt;
use core::iter::repeat_n;
use model::digest::digest;
use model::value::{Checksum, ValueHandle, ValueNeeds};

/// The version is a tombstone.
const DELETED: u8 = 1;
const SUB_REVISION: u8 = 2;
/// The key has been modified since it was created.
const WRITTEN: u8 = 4;
const LEASE: u8 = 8;
const EXTENSION: u8 = 16;

/// The offsets of the fixed-size fields that follow the flags.
const MODIFIED_AT: usize = 1;
const DIGEST_AT: usize = 9;
/// The combined size of the flags, modification revision and digest.
const FIXED_BYTES: usize = 17;
/// The maximum header size: the fixed-size fields, five ten-byte varints and a lease ID.
const HEAD_BYTES_MAX: usize = FIXED_BYTES + 5 * 10 + 8;

/// A key with its value and metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// The revision at which the key was most recently created.
    pub create: Revision,
    /// The revision at which the key was last modified.
    pub modified: Revision,
    /// The number of writes since the key was created, starting at 1.
    pub version: u64,
    /// The attached lease, or 0 for none.
    pub lease: i64,
    /// The value.
    pub value: Bytes,
    /// Opaque data reserved for other APIs, such as flags or ACLs. It is preserved unchanged.
    pub extension: Bytes,
}

/// One version of a key. Clones share the same bytes.
#[derive(Clone)]
pub struct Pair(PairStorage);

#[derive(Clone)]
enum PairStorage {
    Inline(Arc<[u8]>),
    Large(ValueHandle),
}

/// A borrowed view of a pair's decoded fields.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Fields<'a> {
    /// The key.
    pub key: &'a [u8],
    /// The revision at which the key was most recently created.
    pub create: Revision,
    /// The revision at which the key was last modified.
    pub modified: Revision,
    /// The number of writes since the key was created, starting at 1.
    pub version: u64,
    /// The attached lease, or 0 for none.
    pub lease: i64,
    /// The value.
    pub value: &'a [u8],
    /// Opaque data reserved for other APIs. It is preserved unchanged.
    pub extension: &'a [u8],
}

/// Computes a version's contribution to the store's digest.
fn digest_of(kv: &Fields<'_>, value_hash: u64, deleted: bool) -> u64 {
    digest(&[
        u64::from(deleted),
        kv.modified.0,
        kv.create.0,
        kv.version,
        kv.lease.cast_unsigned(),
        hash64(kv.key),
        value_hash,
        hash64(kv.extension),
    ])
}

impl Pair {
    /// Creates a pair for the change at position `sub_revision` in its revision.
    pub(crate) fn new(fields: &Fields<'_>, sub_revision: u32) -> Self {
        Self::of(fields, sub_revision, 0)
    }

    /// Like [`Self::new`], but keeps the value on disk if it is at least `large_bytes` long.
    pub(crate) fn for_store(fields: &Fields<'_>, sub_revision: u32, large_bytes: usize) -> Self {
        if fields.value.len() < large_bytes.max(1) {
            return Self::new(fields, sub_revision);
        }
        let checksum = Checksum::of(fields.value);
        Self(PairStorage::Large(ValueHandle::new(
            name(fields, checksum, sub_revision),
            checksum,
            fields.value,
        )))
    }

    /// Like [`Self::new`], but for a large value that a restore will supply later. The value in
    /// `fields` is ignored.
    pub(crate) fn awaiting(fields: &Fields<'_>, checksum: Checksum, sub_revision: u32) -> Self {
        Self(PairStorage::Large(ValueHandle::awaited(
            name(fields, checksum, sub_revision),
            checksum,
        )))
    }

    /// Creates a pair without a value from the untrusted name of a large value.
    pub(crate) fn named(name: &[u8]) -> Self {
        Self(PairStorage::Inline(name.into()))
    }

    /// Creates a tombstone for the change at position `sub_revision` in its revision.
    pub(crate) fn deletion(key: &[u8], modified: Revision, sub_revision: u32) -> Self {
        Self::of(&Fields { key, modified, ..Fields::default() }, sub_revision, DELETED)
    }

    /// Creates a pair by copying the key and value. A slice would pin the entire entry body, so a
    /// single byte from a large transaction could keep all of it alive after log truncation without
    /// showing up in memory accounting.
    fn of(fields: &Fields<'_>, sub_revision: u32, deleted: u8) -> Self {
        let head = encode_head(fields, hash64(fields.value), sub_revision, deleted);
        Self(PairStorage::Inline(concatenate([
            head.written(),
            fields.key,
            fields.extension,
            fields.value,
        ])))
    }

    /// Returns the key.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        let head = self.head();
        head.rest.get(..head.key).unwrap_or_default()
    }

    /// Returns the revision at which this version was written.
    #[must_use]
    pub fn modified(&self) -> Revision {
        Revision(self.number(MODIFIED_AT))
    }

    /// Returns the attached lease, or 0 for none.
    #[must_use]
    pub fn lease(&self) -> i64 {
        if self.flags() & LEASE == 0 { 0 } else { self.head().lease }
    }

    /// Returns true if this is a tombstone. Only the key and revision of a tombstone are
    /// meaningful.
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        self.flags() & DELETED != 0
    }

    /// Returns the zero-based position of this change within its revision (I91). This is
    /// meaningless once the revision can no longer be watched.
    pub(crate) fn sub_revision(&self) -> u32 {
        if self.flags() & SUB_REVISION == 0 { 0 } else { self.head().sub_revision }
    }

    /// Returns this pair's contribution to the store's digest.
    pub(crate) fn digest(&self) -> u64 {
        self.number(DIGEST_AT)
    }

    /// Recomputes the digest from the fields.
    pub(crate) fn computed_digest(&self) -> u64 {
        digest_of(&self.metadata(), self.checksum().hash, self.is_deleted())
    }

    fn checksum(&self) -> Checksum {
        self.large().map_or_else(|| Checksum::of(self.metadata().value), ValueHandle::checksum)
    }

    /// Returns the value's handle if it is a large value.
    #[must_use]
    pub const fn large(&self) -> Option<&ValueHandle> {
        if let PairStorage::Large(value) = &self.0 { Some(value) } else { None }
    }

    /// Returns the size of the value if it is a large value, and 0 otherwise.
    pub(crate) fn large_bytes(&self) -> u64 {
        self.large().map_or(0, ValueHandle::bytes)
    }

    /// Registers the value in `needs` if it is a large value.
    pub(crate) fn need_value(&self, needs: &mut ValueNeeds) {
        self.large().into_iter().for_each(|value| _ = needs.get(value));
    }

    /// Returns the value, whether it is inline or large. A large value that is not in memory is
    /// recorded in `needs` and returned as empty.
    pub(crate) fn value(&self, needs: &mut ValueNeeds) -> Bytes {
        self.clone().into_key_value(|value| needs.bytes_of(value)).value
    }

    /// Pins a large value in memory for the lifetime of this pair. The value must already be
    /// loaded.
    pub(crate) fn fill_value(&mut self) {
        if let Some(pinned) = self.large().and_then(ValueHandle::pin) {
            self.0 = PairStorage::Large(pinned);
        }
    }

    /// Converts this pair for a response. For a small pair, the key and value share its allocation.
    /// For a large value, `bytes_of` supplies the bytes.
    pub(crate) fn into_key_value(self, bytes_of: impl FnOnce(&ValueHandle) -> Bytes) -> KeyValue {
        let modified = self.modified();
        let PairHeader { key, age, version, lease, extension, rest, .. } = self.head();
        let create = Revision(modified.0.wrapping_sub(age));
        // Do not hold on to the handle. A response may be cached for a long time, and must not
        // prevent a chunk from being deleted.
        let (mut rest, large) = if let Some(value) = self.large() {
            (Bytes::copy_from_slice(rest), Some(bytes_of(value)))
        } else {
            let skipped = self.as_ref().len() - rest.len();
            let mut all = Bytes::from_owner(self);
            all.advance(skipped);
            (all, None)
        };
        let key = rest.split_to(key);
        let extension = if extension == 0 { Bytes::new() } else { rest.split_to(extension) };
        KeyValue { key, create, modified, version, lease, value: large.unwrap_or(rest), extension }
    }

    /// Like [`Self::into_key_value`], but substitutes zeros for a large value. Used to measure the
    /// size of a response.
    pub(crate) fn into_blank(self) -> KeyValue {
        self.into_key_value(|value| alloc::vec![0; value.bytes() as usize].into())
    }

    /// Decodes all fields. A large value must already be pinned, as it is for pairs that have been
    /// handed out by the store.
    #[must_use]
    pub fn fields(&self) -> Fields<'_> {
        let Some(large) = self.large() else { return self.metadata() };
        base::invariant!(I197, large.pinned().is_some(), "{self:?} is read without its value");
        Fields { value: large.pinned().unwrap_or_default(), ..self.metadata() }
    }

    /// Decodes all fields, but leaves a large value empty.
    pub(crate) fn metadata(&self) -> Fields<'_> {
        let head = self.head();
        let modified = self.modified();
        let (key, rest) = head.rest.split_at_checked(head.key).unwrap_or_default();
        let (extension, value) = rest.split_at_checked(head.extension).unwrap_or_default();
        Fields {
            key,
            create: Revision(modified.0.wrapping_sub(head.age)),
            modified,
            version: head.version,
            lease: head.lease,
            value,
            extension,
        }
    }

    /// Returns the combined size of the key, value and extension in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.head().rest.len() as u64 + self.large_bytes()
    }

    /// Returns true if `self` and `other` share the same allocation.
    pub(crate) fn is_shared(&self, other: &Self) -> bool {
        core::ptr::eq(self.as_ref(), other.as_ref())
    }

    /// Returns the number of bytes that dropping this reference would free.
    #[must_use]
    pub fn unshared_bytes(&self) -> usize {
        match &self.0 {
            PairStorage::Inline(bytes) if Arc::strong_count(bytes) == 1 => bytes.len(),
            PairStorage::Inline(_) => 0,
            PairStorage::Large(value) => value.unshared_bytes(),
        }
    }

    fn flags(&self) -> u8 {
        self.as_ref().first().copied().unwrap_or_default()
    }

    fn number(&self, at: usize) -> u64 {
        TrustedReader(self.as_ref().get(at..).unwrap_or_default()).u64()
    }

    /// Decodes the header. Most callers only need one field, and inlining lets the compiler skip
    /// the others.
    #[inline(always)]
    fn head(&self) -> PairHeader<'_> {
        let flags = self.flags();
        let mut reader = TrustedReader(self.as_ref().get(FIXED_BYTES..).unwrap_or_default());
        let key = reader.length();
        let sub_revision = if flags & SUB_REVISION == 0 { 0 } else { reader.varint() as u32 };
        let (age, version) =
            if flags & WRITTEN == 0 { (0, 1) } else { (reader.varint(), reader.varint()) };
        let lease = if flags & LEASE == 0 { 0 } else { reader.u64().cast_signed() };
        let extension = if flags & EXTENSION == 0 { 0 } else { reader.length() };
        PairHeader { key, sub_revision, age, version, lease, extension, rest: reader.0 }
    }
}

fn encode_head(fields: &Fields<'_>, value_hash: u64, sub_revision: u32, deleted: u8) -> HeadWriter {
    let Fields { key, create, modified, version, lease, extension, .. } = *fields;
    let written = create != modified || version != 1;
    let flags = deleted
        | flag(sub_revision != 0, SUB_REVISION)
        | flag(written, WRITTEN)
        | flag(lease != 0, LEASE)
        | flag(!extension.is_empty(), EXTENSION);
    let mut head = HeadWriter { bytes: [0; HEAD_BYTES_MAX], len: 0 };
    head.put(&[flags]);
    head.put(&modified.0.to_le_bytes());
    head.put(&digest_of(fields, value_hash, deleted != 0).to_le_bytes());
    head.varint(key.len() as u64);
    if sub_revision != 0 {
        head.varint(u64::from(sub_revision));
    }
    if written {
        head.varint(modified.0.wrapping_sub(create.0));
        head.varint(version);
    }
    if lease != 0 {
        head.put(&lease.to_le_bytes());
    }
    if !extension.is_empty() {
        head.varint(extension.len() as u64);
    }
    head
}

/// Builds the name of a large value, which is the encoded pair without the value.
fn name(fields: &Fields<'_>, checksum: Checksum, sub_revision: u32) -> Box<[u8]> {
    let head = encode_head(fields, checksum.hash, sub_revision, 0);
    [head.written(), fields.key, fields.extension].concat().into()
}

/// The decoded header. `rest` holds the key, extension and value.
struct PairHeader<'a> {
    key: usize,
    sub_revision: u32,
    age: u64,
    version: u64,
    lease: i64,
    extension: usize,
    rest: &'a [u8],
}

/// Encodes a header on the stack.
struct HeadWriter {
    bytes: [u8; HEAD_BYTES_MAX],
    len: usize,
}

impl HeadWriter {
    fn put<const N: usize>(&mut self, field: &[u8; N]) {
        let capacity = self.bytes.get_mut(self.len..).and_then(<[u8]>::first_chunk_mut);
        capacity.into_iter().for_each(|capacity| *capacity = *field);
        self.len += N;
    }

    fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.put(&[value as u8 | 0x80]);
            value >>= 7;
        }
        self.put(&[value as u8]);
    }

    fn written(&self) -> &[u8] {
        self.bytes.get(..self.len).unwrap_or_default()
    }
}

/// Copies the parts into one allocation of the exact size. Converting a `Vec` would allocate and
/// copy twice.
fn concatenate(parts: [&[u8]; 4]) -> Arc<[u8]> {
    let mut all: Arc<[u8]> = repeat_n(0, parts.iter().map(|part| part.len()).sum()).collect();
    let mut rest = Arc::make_mut(&mut all);
    for part in parts {
        rest.split_off_mut(..part.len())
            .into_iter()
            .for_each(|capacity| capacity.copy_from_slice(part));
    }
    all
}

/// An infallible reader for bytes that this module encoded. They are trusted, so missing bytes read
/// as zero.
struct TrustedReader<'a>(&'a [u8]);

impl TrustedReader<'_> {
    fn u64(&mut self) -> u64 {
        let Some((first, rest)) = self.0.split_first_chunk() else { return 0 };
        self.0 = rest;
        u64::from_le_bytes(*first)
    }

    fn varint(&mut self) -> u64 {
        if let Some((byte @ 0..0x80, rest)) = self.0.split_first() {
            self.0 = rest;
            return u64::from(*byte);
        }
        let mut value = 0;
        let mut shift = 0;
        while let Some((byte, rest)) = self.0.split_first() {
            self.0 = rest;
            value |= u64::from(byte & 0x7f).wrapping_shl(shift);
            shift += 7;
            if byte & 0x80 == 0 {
                break;
            }
        }
        value
    }

    fn length(&mut self) -> usize {
        usize::try_from(self.varint()).unwrap_or(usize::MAX)
    }
}

impl AsRef<[u8]> for Pair {
    #[inline]
    fn as_ref(&self) -> &[u8] {
        match &self.0 {
            PairStorage::Inline(bytes) => bytes,
            PairStorage::Large(value) => value.name(),
        }
    }
}

/// Returns the bytes of a value, which the caller must be keeping in memory.
fn held(value: &ValueHandle) -> Bytes {
    let loaded = value.loaded();
    base::invariant!(I197, loaded.is_some(), "{value:?} is not in memory");
    loaded.map(Bytes::from).unwrap_or_default()
}

/// If the pair has a large value, it must be in memory.
impl From<Pair> for KeyValue {
    fn from(pair: Pair) -> Self {
        pair.into_key_value(held)
    }
}

impl From<&KeyValue> for Pair {
    fn from(kv: &KeyValue) -> Self {
        Self::new(&kv.fields(), 0)
    }
}

impl From<KeyValue> for Pair {
    fn from(kv: KeyValue) -> Self {
        Self::from(&kv)
    }
}

impl KeyValue {
    pub(crate) fn fields(&self) -> Fields<'_> {
        Fields {
            key: &self.key,
            create: self.create,
            modified: self.modified,
            version: self.version,
            lease: self.lease,
            value: &self.value,
            extension: &self.extension,
        }
    }
}

/// Compares all fields except the sub-revision. Large values are only compared by checksum, so this
/// should only be used in tests.
impl PartialEq for Pair {
    fn eq(&self, other: &Self) -> bool {
        let [one, two] = [self, other].map(Self::metadata);
        if self.large().or(other.large()).is_none() {
            return one == two;
        }
        Fields { value: &[], ..one } == Fields { value: &[], ..two }
            && self.checksum() == other.checksum()
    }
}

impl Eq for Pair {}

impl fmt::Debug for Pair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.clone().into_key_value(|value| alloc::format!("{value:?}").into()).fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    fn bytes(len: usize) -> impl Strategy<Value = Vec<u8>> {
        proptest::collection::vec(any::<u8>(), 0..len)
    }

    proptest! {
        #[test]
        fn pair_preserves_all_fields(
            (key, value, extension) in (bytes(200), bytes(600), bytes(200)),
            (create, modified, version) in (any::<u64>(), any::<u64>(), any::<u64>()),
            (lease, sub_revision) in (any::<i64>(), any::<u32>()),
            usual in any::<[bool; 4]>(),
        ) {
            let create = Revision(if usual[0] { modified } else { create });
            let version = if usual[1] { 1 } else { version };
            let lease = if usual[2] { 0 } else { lease };
            let sub_revision = if usual[3] { 0 } else { sub_revision };
            let key = &key[..];
            let value = &value[..];
            let extension = &extension[..];
            let modified = Revision(modified);
            let fields = Fields { key, create, modified, version, lease, value, extension };
            let pair = Pair::new(&fields, sub_revision);
            prop_assert_eq!(pair.fields(), fields);
            prop_assert_eq!((pair.key(), pair.modified(), pair.lease()), (key, modified, lease));
            prop_assert_eq!((pair.sub_revision(), pair.is_deleted()), (sub_revision, false));
            prop_assert_eq!(pair.digest(), digest_of(&fields, hash64(value), false));
            let kv = KeyValue::from(pair.clone());
            prop_assert_eq!(kv.fields(), fields);
            prop_assert_eq!(Pair::from(kv.clone()), pair.clone());
            let mut large = Pair::for_store(&fields, sub_revision, 1);
            prop_assert_eq!((large.digest(), large.computed_digest(), large.bytes()), (pair.digest(), pair.digest(), pair.bytes()));
            prop_assert_eq!(KeyValue::from(large.clone()), kv);
            large.fill_value();
            prop_assert_eq!(large.fields(), fields);

            prop_assert!(large.unshared_bytes() >= value.len());
        }
    }

    /// Versions that differ in any one field must have different digests.
    #[test]
    fn digest_depends_on_every_field() {
        let kv = Fields {
            key: b"",
            create: Revision(0),
            modified: Revision(0),
            version: 0,
            lease: 0,
            value: b"",
            extension: b"",
        };
        let kvs = [
            kv,
            Fields { key: b"x", ..kv },
            Fields { create: Revision(1), ..kv },
            Fields { modified: Revision(1), ..kv },
            Fields { version: 1, ..kv },
            Fields { lease: 1, ..kv },
            Fields { value: b"x", ..kv },
            Fields { extension: b"x", ..kv },
        ];
        let mut digests: BTreeSet<u64> =
            kvs.iter().map(|kv| digest_of(kv, hash64(kv.value), false)).collect();
        digests.insert(digest_of(&kv, hash64(b""), true));
        assert_eq!(digests.len(), kvs.len() + 1);
    }

    #[test]
    fn tombstone_keeps_its_key_revision_and_sub_revision() {
        let pair = Pair::deletion(b"k", Revision(9), 300);
        assert!(pair.is_deleted());
        assert_eq!(
            (pair.key(), pair.modified(), pair.sub_revision()),
            (&b"k"[..], Revision(9), 300)
        );
        assert_eq!(pair.digest(), digest_of(&pair.fields(), hash64(b""), true));
    }

    /// The overhead of a typical pair should be less than half a CPU cache line.
    #[test]
    fn typical_pair_has_at_most_22_bytes_of_overhead() {
        let fields = Fields {
            key: &[b'k'; 20],
            create: Revision(900_000),
            modified: Revision(2_000_000),
            version: 100,
            lease: 0,
            value: &[b'v'; 256],
            extension: &[],
        };
        assert_eq!(Pair::new(&fields, 0).as_ref().len() - 276, 22);
        let first = Fields { create: fields.modified, version: 1, ..fields };
        assert_eq!(Pair::new(&first, 0).as_ref().len() - 276, 18);
    }
}
