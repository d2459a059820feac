//! Authenticated encryption for files (see `docs/design/security.md`).
//!
//! This module defines the format. The caller supplies the cryptographic primitives by implementing
//! [`Cipher`]. To *seal* data is to encrypt and authenticate it, and to *open* it is to verify and
//! decrypt it.
//!
//! Every sealed text is encrypted with its own key, which is derived from a random salt. Deriving
//! nonces from file offsets would be unsafe, because a torn write or a copied data directory would
//! reuse them.

use crate::checksum::crc32c;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Range;

/// The length of a key, in bytes.
pub const KEY_BYTES: usize = 32;
/// The length of a nonce, in bytes.
pub const NONCE_BYTES: usize = 12;
/// The length of an authentication tag, in bytes.
pub const TAG_BYTES: usize = 16;
/// The length of the salt at the start of a sealed text, in bytes.
pub const SALT_BYTES: usize = 32;
/// The size of an encryption block. Data is encrypted in blocks so that part of it can be read
/// without decrypting the rest.
const BLOCK_BYTES: usize = 16 << 10;
/// The magic number at the start of a file that is sealed with a master key. The last byte is the
/// format version.
const MAGIC: &[u8] = b"TRIMSEAL\x01";

/// The cryptographic primitives that encryption is built on.
pub trait Cipher: Send + Sync + fmt::Debug {
    /// Fills `bytes` with cryptographically secure random data. The data must not repeat across
    /// processes or restarts.
    fn random(&self, bytes: &mut [u8]);
    /// Derives a new key from `key` and `message`, using a pseudorandom function.
    fn derive(&self, key: &[u8; KEY_BYTES], message: &[u8]) -> [u8; KEY_BYTES];
    /// Creates an authenticated cipher for `key`.
    fn aead(&self, key: &[u8; KEY_BYTES]) -> Box<dyn Aead>;
}

/// Authenticated encryption with associated data under a single key (RFC 5116). A nonce must never
/// be reused.
pub trait Aead: Send + Sync {
    /// Encrypts `text` in place and returns its authentication tag.
    fn seal(&self, nonce: [u8; NONCE_BYTES], associated: &[u8], text: &mut [u8])
    -> [u8; TAG_BYTES];
    /// Decrypts `text` in place. Returns false if authentication fails, in which case `text` must
    /// be discarded.
    fn open(
        &self,
        nonce: [u8; NONCE_BYTES],
        associated: &[u8],
        text: &mut [u8],
        tag: &[u8],
    ) -> bool;
}

/// A fingerprint that identifies a key without revealing anything about it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct KeyId(pub u64);

impl KeyId {
    /// The ID that marks data as unencrypted.
    pub const PLAIN: Self = Self(0);
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A secret key and the cipher to use it with. Its debug output shows only the key ID.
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

/// Returns the size of the output of [`Key::seal`] for `plain` bytes of plaintext.
#[must_use]
pub const fn sealed_bytes(plain: usize) -> usize {
    SALT_BYTES + plain + (plain / BLOCK_BYTES + 1) * TAG_BYTES
}

/// Returns the range of a sealed text that [`Key::open_part`] needs in order to decrypt the
/// plaintext range `plain`. The range may extend past the end of the sealed text.
#[must_use]
pub const fn sealed_part(plain: &Range<usize>) -> Range<usize> {
    let first = plain.start / BLOCK_BYTES;
    let end = plain.end.div_ceil(BLOCK_BYTES);
    SALT_BYTES + first * (BLOCK_BYTES + TAG_BYTES)..SALT_BYTES + end * (BLOCK_BYTES + TAG_BYTES)
}

/// Splits `bytes` into blocks of `N` bytes, followed by a shorter block that may be empty.
fn blocks<const N: usize>(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    let (whole, last) = bytes.as_chunks::<N>();
    whole.iter().map(|block| &block[..]).chain([last])
}

/// Returns the nonce for a block, which is its block number. Truncation is detected because only
/// the last block of a text is shorter than a full block.
fn block_nonce(number: usize) -> [u8; NONCE_BYTES] {
    let [nonce @ .., _, _, _, _] = (number as u128).to_le_bytes();
    nonce
}

impl Key {
    /// Creates a key from its raw bytes.
    #[must_use]
    pub fn new(cipher: Arc<dyn Cipher>, bytes: [u8; KEY_BYTES]) -> Self {
        let id =
            cipher.derive(&bytes, b"id\0").first_chunk().map_or(0, |it| u64::from_le_bytes(*it));
        Self { cipher, bytes, id: KeyId(id.max(1)) }
    }

    /// Creates another key that uses the same cipher.
    #[must_use]
    pub fn with_bytes(&self, bytes: [u8; KEY_BYTES]) -> Self {
        Self::new(Arc::clone(&self.cipher), bytes)
    }

    /// Returns the key's fingerprint, which is never [`KeyId::PLAIN`].
    #[must_use]
    pub const fn id(&self) -> KeyId {
        self.id
    }

    /// Returns the raw key, so that it can be sealed with another key.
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

    /// Derives a secret value from this key. Values derived for different purposes are independent
    /// of each other.
    #[must_use]
    pub fn derive(&self, purpose: &str, context: &[u8]) -> [u8; KEY_BYTES] {
        self.cipher.derive(&self.bytes, &[purpose.as_bytes(), &[0], context].concat())
    }

    /// Returns an authenticated cipher that uses the key from [`Self::derive`].
    #[must_use]
    pub fn aead(&self, purpose: &str, context: &[u8]) -> Box<dyn Aead> {
        self.cipher.aead(&self.derive(purpose, context))
    }

    /// Encrypts `plain` and appends the result to `out`. The result consists of a salt, followed by
    /// each block and its tag. Opening it requires the same `associated` data.
    pub fn seal(&self, associated: &[u8], plain: &[u8], out: &mut Vec<u8>) {
        let salt: [u8; SALT_BYTES] = self.random();
        let aead = self.aead("file", &salt);
        out.reserve(sealed_bytes(plain.len()));
        out.extend_from_slice(&salt);
        for (number, block) in blocks::<BLOCK_BYTES>(plain).enumerate() {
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

    /// Decrypts the output of [`Self::seal`]. Returns `None` if authentication fails. Never panics.
    #[must_use]
    pub fn open(&self, associated: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (salt, body) = sealed.split_at_checked(SALT_BYTES)?;
        let numbered = blocks::<{ BLOCK_BYTES + TAG_BYTES }>(body).enumerate();
        self.open_blocks(associated, salt, numbered, body.len())
    }

    /// Decrypts the plaintext range `part`, given the text's salt and the range of the sealed text
    /// from [`sealed_part`]. Returns `None` if authentication fails.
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

    /// Decrypts a sequence of numbered blocks whose total size is `bytes`.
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

/// The master keys supplied by the operator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MasterKeys {
    /// The key with which new data is sealed.
    pub current: Key,
    /// The keys from before a rotation, which are only used to open existing data.
    pub former: Vec<Key>,
}

/// A small file that has been decrypted with a master key.
#[derive(Clone, PartialEq, Eq)]
pub struct Unsealed {
    /// The decrypted contents.
    pub plain: Vec<u8>,
    /// The master key that the file was sealed with.
    pub key: Key,
}

impl fmt::Debug for Unsealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Unsealed").field("key", &self.key).finish_non_exhaustive()
    }
}

/// The reason why a sealed file could not be opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UnsealError {
    /// The file's checksum does not match.
    Damaged,
    /// The checksum matches but authentication failed, which indicates tampering.
    Forged,
    /// No master key was supplied. Contains the ID of the required key.
    NoKey(KeyId),
    /// None of the supplied keys matches the file's key.
    WrongKey {
        /// The ID of the key that the file was sealed with.
        needed: KeyId,
        /// The ID of the first key that was supplied.
        given: KeyId,
    },
}

impl fmt::Display for UnsealError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Damaged => f.write_str("the file is damaged (checksum mismatch)"),
            Self::Forged => {
                f.write_str("the file failed authentication and may have been tampered with")
            }
            Self::NoKey(needed) => write!(
                f,
                "it is encrypted under the key {needed}, but no key was given\n  \
                 try: --encryption-key-file or --encryption-key-command"
            ),
            Self::WrongKey { needed, given } => write!(
                f,
                "it is encrypted under the key {needed}, but the given key is {given}\n  \
                 try: supply the matching key; to rotate keys, put the new key on the first \
                 line and the old key on the second"
            ),
        }
    }
}

impl core::error::Error for UnsealError {}

/// Returns true if `file` starts with the magic number that [`seal_file`] writes.
#[must_use]
pub fn is_sealed(file: &[u8]) -> bool {
    file.starts_with(MAGIC)
}

/// Encrypts a small file with a master key.
///
/// The output consists of a magic number, the key ID, the sealed text and a CRC-32C. The checksum
/// and the key ID make it possible to distinguish a damaged file from a wrong key.
#[must_use]
pub fn seal_file(master: &Key, name: &str, plain: &[u8]) -> Vec<u8> {
    let mut out = [MAGIC, &master.id.0.to_le_bytes()].concat();
    master.seal(name.as_bytes(), plain, &mut out);
    out.extend(crc32c(&out).to_le_bytes());
    out
}

/// Decrypts the output of [`seal_file`], which must have been sealed with the same `name`. Never
/// panics.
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
