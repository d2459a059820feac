//! Authenticated encryption of files (docs/decisions/0084-encryption-at-rest.md). The primitives are a [`Cipher`], which the
//! caller provides as it provides the disk.
//!
//! No nonce is derived from a position in a file: a torn write or a copied directory would repeat it. Each sealed text has
//! a key of its own, derived from a random salt.

use crate::checksum::crc32c;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Range;

/// Bytes of a key.
pub const KEY_BYTES: usize = 32;
/// Bytes of a nonce.
pub const NONCE_BYTES: usize = 12;
/// Bytes of an authentication tag.
pub const TAG_BYTES: usize = 16;
/// Bytes of the salt with which a sealed text begins.
pub const SALT_BYTES: usize = 32;
/// A sealed text is encrypted in blocks of this size, so that a part of it can be read alone.
const BLOCK_BYTES: usize = 16 << 10;
/// The start of a file that is sealed under a master key. Its last byte is the format.
const MAGIC: &[u8] = b"TRIMSEAL\x01";

/// The cryptographic primitives.
pub trait Cipher: Send + Sync + fmt::Debug {
    /// Fills `bytes` with values that nobody can predict, and that no other process or start repeats.
    fn random(&self, bytes: &mut [u8]);
    /// A pseudorandom function of a key and a message.
    fn derive(&self, key: &[u8; KEY_BYTES], message: &[u8]) -> [u8; KEY_BYTES];
    /// Prepares a key for use.
    fn aead(&self, key: &[u8; KEY_BYTES]) -> Box<dyn Aead>;
}

/// Authenticated encryption with associated data under one key (RFC 5116). A nonce must not be used twice.
pub trait Aead: Send + Sync {
    /// Encrypts `text` in place, and returns its tag.
    fn seal(&self, nonce: [u8; NONCE_BYTES], associated: &[u8], text: &mut [u8])
    -> [u8; TAG_BYTES];
    /// Decrypts `text` in place. Returns whether it is authentic; if not, `text` must be discarded.
    fn open(
        &self,
        nonce: [u8; NONCE_BYTES],
        associated: &[u8],
        text: &mut [u8],
        tag: &[u8],
    ) -> bool;
}

/// The fingerprint of a key, which reveals nothing about it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct KeyId(pub u64);

impl KeyId {
    /// Stands for no encryption.
    pub const PLAIN: Self = Self(0);
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A secret key with its cipher. Only its id is ever printed.
#[derive(Clone)]
pub struct Key {
    cipher: Arc<dyn Cipher>,
    bytes: [u8; KEY_BYTES],
    id: KeyId,
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.id)
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id
    }
}

impl Eq for Key {}

/// The size of so many bytes after [`Key::seal`].
#[must_use]
pub const fn sealed_bytes(plain: usize) -> usize {
    SALT_BYTES + plain + (plain / BLOCK_BYTES + 1) * TAG_BYTES
}

/// The bytes of a sealed text that [`Key::open_part`] needs for these bytes of the plain one. They may end beyond the text.
#[must_use]
pub const fn sealed_part(plain: &Range<usize>) -> Range<usize> {
    let first = plain.start / BLOCK_BYTES;
    let end = plain.end.div_ceil(BLOCK_BYTES);
    SALT_BYTES + first * (BLOCK_BYTES + TAG_BYTES)..SALT_BYTES + end * (BLOCK_BYTES + TAG_BYTES)
}

/// Each block has its own nonce. The last one is shorter than the others, so a text cannot be cut unnoticed.
fn block_nonce(number: usize) -> [u8; NONCE_BYTES] {
    let [nonce @ .., _, _, _, _] = (number as u128).to_le_bytes();
    nonce
}

impl Key {
    /// The key with these bytes.
    #[must_use]
    pub fn new(cipher: Arc<dyn Cipher>, bytes: [u8; KEY_BYTES]) -> Self {
        let id =
            cipher.derive(&bytes, b"id\0").first_chunk().map_or(0, |it| u64::from_le_bytes(*it));
        Self { cipher, bytes, id: KeyId(id.max(1)) }
    }

    /// Another key of the same cipher.
    #[must_use]
    pub fn with_bytes(&self, bytes: [u8; KEY_BYTES]) -> Self {
        Self::new(Arc::clone(&self.cipher), bytes)
    }

    /// Its fingerprint, which is never [`KeyId::PLAIN`].
    #[must_use]
    pub const fn id(&self) -> KeyId {
        self.id
    }

    /// The secret itself, to be sealed under another key.
    #[must_use]
    pub const fn expose(&self) -> &[u8; KEY_BYTES] {
        &self.bytes
    }

    /// See [`Cipher::random`].
    #[must_use]
    pub fn random<const N: usize>(&self) -> [u8; N] {
        let mut bytes = [0; N];
        self.cipher.random(&mut bytes);
        bytes
    }

    /// A value that only the holder of this key can compute. Those of different purposes are unrelated.
    #[must_use]
    pub fn derive(&self, purpose: &str, context: &[u8]) -> [u8; KEY_BYTES] {
        self.cipher.derive(&self.bytes, &[purpose.as_bytes(), &[0], context].concat())
    }

    /// The key that [`Self::derive`] gives, ready for use.
    #[must_use]
    pub fn aead(&self, purpose: &str, context: &[u8]) -> Box<dyn Aead> {
        self.cipher.aead(&self.derive(purpose, context))
    }

    /// Appends the encryption of `plain` to `out`: a salt, and then each block with its tag. It can be opened only with the
    /// same `associated` bytes.
    pub fn seal(&self, associated: &[u8], plain: &[u8], out: &mut Vec<u8>) {
        let salt: [u8; SALT_BYTES] = self.random();
        let aead = self.aead("file", &salt);
        out.reserve(sealed_bytes(plain.len()));
        out.extend_from_slice(&salt);
        let blocks = plain.chunks_exact(BLOCK_BYTES);
        let last = blocks.remainder();
        for (number, block) in blocks.chain([last]).enumerate() {
            let start = out.len();
            out.extend_from_slice(block);
            let tag = aead.seal(
                block_nonce(number),
                associated,
                out.get_mut(start..).unwrap_or_default(),
            );
            out.extend_from_slice(&tag);
        }
    }

    /// Decrypts what [`Self::seal`] has written. `None` if anything differs. Never panics.
    #[must_use]
    pub fn open(&self, associated: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (salt, blocks) = sealed.split_at_checked(SALT_BYTES)?;
        let whole = blocks.chunks_exact(BLOCK_BYTES + TAG_BYTES);
        let last = whole.remainder();
        self.open_blocks(associated, salt, whole.chain([last]).enumerate(), blocks.len())
    }

    /// Decrypts the bytes `part` of a plain text, from its salt and the [`sealed_part`]. `None` if anything differs.
    #[must_use]
    pub fn open_part(
        &self,
        associated: &[u8],
        salt: &[u8],
        part: &Range<usize>,
        sealed: &[u8],
    ) -> Option<Vec<u8>> {
        let blocks = (part.start / BLOCK_BYTES..).zip(sealed.chunks(BLOCK_BYTES + TAG_BYTES));
        let mut plain = self.open_blocks(associated, salt, blocks, sealed.len())?;
        let start = part.start % BLOCK_BYTES;
        plain.get(start..start + part.len())?;
        plain.truncate(start + part.len());
        plain.drain(..start);
        Some(plain)
    }

    /// Decrypts numbered blocks that have `bytes` in all.
    fn open_blocks<'a>(
        &self,
        associated: &[u8],
        salt: &[u8],
        blocks: impl Iterator<Item = (usize, &'a [u8])>,
        bytes: usize,
    ) -> Option<Vec<u8>> {
        let aead = self.aead("file", salt);
        let mut plain = Vec::with_capacity(bytes);
        for (number, block) in blocks {
            let (text, tag) = block.split_last_chunk::<TAG_BYTES>()?;
            let start = plain.len();
            plain.extend_from_slice(text);
            aead.open(block_nonce(number), associated, plain.get_mut(start..)?, tag)
                .then_some(())?;
        }
        Some(plain)
    }
}

/// The keys that an operator supplies.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MasterKeys {
    /// It seals.
    pub current: Key,
    /// They only open what was sealed before a rotation.
    pub former: Vec<Key>,
}

/// A small file that was sealed under a master key.
#[derive(Clone, PartialEq, Eq)]
pub struct Unsealed {
    /// Its content.
    pub plain: Vec<u8>,
    /// The key that has opened it.
    pub key: Key,
}

impl fmt::Debug for Unsealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Unsealed").field("key", &self.key).finish_non_exhaustive()
    }
}

/// Why a sealed file cannot be opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UnsealError {
    /// Its checksum does not match.
    Damaged,
    /// It is intact, and its tag is wrong.
    Forged,
    /// No key was given.
    NoKey(KeyId),
    /// None of the given keys is the right one.
    WrongKey {
        /// The key of the file.
        needed: KeyId,
        /// The first of those that were given.
        given: KeyId,
    },
}

impl fmt::Display for UnsealError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Damaged => f.write_str("it is damaged"),
            Self::Forged => f.write_str("it was changed by somebody without the key"),
            Self::NoKey(needed) => write!(
                f,
                "it is encrypted under the key {needed}, and no key was given\n  \
                 try: --encryption-key-file or --encryption-key-command"
            ),
            Self::WrongKey { needed, given } => write!(
                f,
                "it is encrypted under the key {needed}, and the given key is {given}\n  \
                 try: the right key; to change it, give the new one in the first line and the old one in the second"
            ),
        }
    }
}

impl core::error::Error for UnsealError {}

/// Whether this begins like the result of [`seal_file`].
#[must_use]
pub fn is_sealed(file: &[u8]) -> bool {
    file.starts_with(MAGIC)
}

/// Seals a small file: magic number, key id, sealed text, CRC-32C. The checksum and the id tell damage from a wrong key.
#[must_use]
pub fn seal_file(master: &Key, name: &str, plain: &[u8]) -> Vec<u8> {
    let mut out = [MAGIC, &master.id.0.to_le_bytes()].concat();
    master.seal(name.as_bytes(), plain, &mut out);
    out.extend(crc32c(&out).to_le_bytes());
    out
}

/// Opens the result of [`seal_file`] for the same name. Never panics.
pub fn unseal_file(
    keys: Option<&MasterKeys>,
    name: &str,
    file: &[u8],
) -> Result<Unsealed, UnsealError> {
    let intact =
        file.split_last_chunk().filter(|(fields, crc)| crc32c(fields).to_le_bytes() == **crc);
    let fields = intact.and_then(|(fields, _)| fields.strip_prefix(MAGIC)?.split_first_chunk());
    let (needed, sealed) = fields.ok_or(UnsealError::Damaged)?;
    let needed = KeyId(u64::from_le_bytes(*needed));
    let MasterKeys { current, former } = keys.ok_or(UnsealError::NoKey(needed))?;
    let key = [current].into_iter().chain(former).find(|it| it.id == needed);
    let key = key.ok_or(UnsealError::WrongKey { needed, given: current.id })?;
    let plain = key.open(name.as_bytes(), sealed).ok_or(UnsealError::Forged)?;
    Ok(Unsealed { plain, key: key.clone() })
}
