//! A node's data keys, and the `node.keys` file that stores them encrypted with a master key.
//!
//! A key is added to the file before any data is written with it, and is removed only when no file
//! refers to it any more. "No encryption" is treated as a key of its own, so encrypting an existing
//! directory is an ordinary key rotation.

use alloc::sync::Arc;
use alloc::vec::Vec;
use base::cipher::{
    KEY_BYTES, Key, KeyId, MasterKeys, UnsealError, Unsealed, seal_file, unseal_file,
};
use bytes::Bytes;

/// The name of the key file.
pub const FILE: &str = "node.keys";
/// The maximum number of data keys that can be in use at the same time.
pub const KEYS_MAX: usize = 16;
/// The size of one copy of the keys. The file holds two identical copies, so that it survives a bad
/// sector.
const COPY_BYTES: usize = 4096;
pub(crate) const FILE_BYTES: usize = 2 * COPY_BYTES;

/// The key that a segment or checkpoint is encrypted with. The default value means no encryption.
///
/// Any task that may still write with a key holds a clone of it. [`Keyring::is_former_in_use`]
/// relies on this reference count.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct DataKey(Arc<Option<Key>>);

impl DataKey {
    fn of(key: Key) -> Self {
        Self(Arc::new(Some(key)))
    }

    /// Returns the key ID that is recorded in the headers of files that use this key.
    #[must_use]
    pub fn id(&self) -> KeyId {
        self.secret().map_or(KeyId::PLAIN, Key::id)
    }

    pub(crate) fn secret(&self) -> Option<&Key> {
        Option::as_ref(&self.0)
    }
}

/// The keys of a data directory. The default value represents an unencrypted directory.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Keyring {
    master: Option<Key>,
    current: DataKey,
    former: Vec<DataKey>,
}

/// The decoded contents of a key file.
pub(crate) struct Decoded {
    pub(crate) keys: Keyring,
    /// True if both copies are intact.
    pub(crate) is_whole: bool,
}

impl Keyring {
    /// Generates the keys for a new encrypted directory.
    #[must_use]
    pub fn new(master: &Key) -> Self {
        Self::default().with_master(master).rotated().without_former()
    }

    /// Returns the key that new data is written with.
    #[must_use]
    pub const fn current(&self) -> &DataKey {
        &self.current
    }

    /// Returns the ID of the master key, or `None` if the directory is not encrypted.
    #[must_use]
    pub fn master(&self) -> Option<KeyId> {
        self.master.as_ref().map(Key::id)
    }

    /// Returns the IDs of the former keys that some files may still use. If they include
    /// [`KeyId::PLAIN`], unencrypted files may remain.
    pub fn former(&self) -> impl ExactSizeIterator<Item = KeyId> {
        self.former.iter().map(DataKey::id)
    }

    /// Returns true if some files may still use a former key.
    #[must_use]
    pub const fn is_rotating(&self) -> bool {
        !self.former.is_empty()
    }

    /// Returns true if a former key is referenced outside this keyring, which means that a file
    /// could still be written with it.
    #[must_use]
    pub fn is_former_in_use(&self) -> bool {
        self.former.iter().any(|it| Arc::strong_count(&it.0) > 1)
    }

    /// Returns all keys, starting with the current key. The former keys are independent copies,
    /// which [`Self::is_former_in_use`] does not count.
    pub(crate) fn for_reading(&self) -> impl Iterator<Item = DataKey> {
        let former = self.former.iter().map(|it| DataKey(Arc::new(it.secret().cloned())));
        [self.current.clone()].into_iter().chain(former)
    }

    pub(crate) fn find(&self, id: KeyId) -> Option<&DataKey> {
        [&self.current].into_iter().chain(&self.former).find(|it| it.id() == id)
    }

    /// Returns a keyring with the same data keys and a different master key.
    #[must_use]
    pub fn with_master(&self, master: &Key) -> Self {
        Self { master: Some(master.clone()), ..self.clone() }
    }

    /// Generates a new current key. Does nothing if there is no master key, or if [`KEYS_MAX`] keys
    /// are already in use.
    #[must_use]
    pub fn rotated(mut self) -> Self {
        if let Some(master) = self.master.as_ref().filter(|_| self.former.len() + 1 < KEYS_MAX) {
            let new = DataKey::of(master.with_bytes(master.random()));
            self.former.push(core::mem::replace(&mut self.current, new));
        }
        self
    }

    /// Returns a keyring that has only the current key.
    #[must_use]
    pub fn without_former(&self) -> Self {
        Self { master: self.master.clone(), current: self.current.clone(), former: Vec::new() }
    }

    /// Encodes the key file. Returns `None` if the directory is not encrypted.
    ///
    /// Each of the two copies consists of a length and an encrypted payload. The payload starts
    /// with a flag that is set if unencrypted files may remain, followed by the current key and the
    /// former keys.
    #[must_use]
    pub fn encode(&self) -> Option<Bytes> {
        let mut plain = Vec::from([u8::from(self.find(KeyId::PLAIN).is_some())]);
        let keys = [&self.current].into_iter().chain(&self.former).filter_map(DataKey::secret);
        plain.extend(keys.flat_map(Key::expose));
        let sealed = seal_file(self.master.as_ref()?, FILE, &plain);
        let mut copy = [&(sealed.len() as u16).to_le_bytes(), sealed.as_slice()].concat();
        copy.resize(COPY_BYTES, 0);
        Some(copy.repeat(2).into())
    }

    /// Decrypts the first intact copy in a key file. Never panics.
    pub(crate) fn decode(file: &[u8], keys: Option<&MasterKeys>) -> Result<Decoded, UnsealError> {
        let open = |copy: &[u8]| {
            let sealed = copy
                .split_first_chunk()
                .and_then(|(length, rest)| rest.get(..u16::from_le_bytes(*length).into()));
            unseal_file(keys, FILE, sealed.unwrap_or_default())
        };
        let mut copies = file.chunks(COPY_BYTES).map(open);
        let found = copies.find(|it| *it != Err(UnsealError::Damaged));
        let Unsealed { plain, key: master } = found.ok_or(UnsealError::Damaged)??;
        let (has_plain, secrets) = plain.split_first().ok_or(UnsealError::Damaged)?;
        let mut all =
            secrets.as_chunks::<KEY_BYTES>().0.iter().map(|it| DataKey::of(master.with_bytes(*it)));
        let current = all.next().ok_or(UnsealError::Damaged)?;
        let former = all.chain((*has_plain != 0).then(DataKey::default)).collect();
        let is_whole =
            file.split_at_checked(COPY_BYTES).is_some_and(|(first, second)| first == second);
        Ok(Decoded { keys: Self { master: Some(master), current, former }, is_whole })
    }
}
