//! The data keys of a node, and the file `node.keys` that holds them under a master key.
//!
//! A key is in that file before anything is written with it, and leaves it only when no file names it. No encryption counts
//! as a key, so encrypting a plain directory is a rotation like any other.

use alloc::sync::Arc;
use alloc::vec::Vec;
use base::cipher::{
    KEY_BYTES, Key, KeyId, MasterKeys, UnsealError, Unsealed, seal_file, unseal_file,
};
use bytes::Bytes;

/// The name of the file.
pub const FILE: &str = "node.keys";
/// The most data keys that are in use at a time.
pub const KEYS_MAX: usize = 16;
/// The file has two equal copies of this size, so that one bad sector loses nothing.
const COPY_BYTES: usize = 4096;
pub(crate) const FILE_BYTES: usize = 2 * COPY_BYTES;

/// The key of a segment or a checkpoint. The default is no encryption.
///
/// Whatever may still write under a key holds a clone of it, and [`Keyring::is_former_in_use`] counts those.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct DataKey(Arc<Option<Key>>);

impl DataKey {
    fn of(key: Key) -> Self {
        Self(Arc::new(Some(key)))
    }

    /// The id that its files name.
    #[must_use]
    pub fn id(&self) -> KeyId {
        self.secret().map_or(KeyId::PLAIN, Key::id)
    }

    pub(crate) fn secret(&self) -> Option<&Key> {
        Option::as_ref(&self.0)
    }
}

/// The keys of a data directory. The default is that of a plain one.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Keyring {
    master: Option<Key>,
    current: DataKey,
    former: Vec<DataKey>,
}

/// What a key file holds.
pub(crate) struct Decoded {
    pub(crate) keys: Keyring,
    /// Whether both copies are intact.
    pub(crate) is_whole: bool,
}

impl Keyring {
    /// The keys of a new encrypted directory.
    #[must_use]
    pub fn new(master: &Key) -> Self {
        Self::default().with_master(master).rotated().without_former()
    }

    /// The key of everything that is written from now on.
    #[must_use]
    pub const fn current(&self) -> &DataKey {
        &self.current
    }

    /// The id of the master key; `None` if the directory is plain.
    #[must_use]
    pub fn master(&self) -> Option<KeyId> {
        self.master.as_ref().map(Key::id)
    }

    /// The keys that files may still have. [`KeyId::PLAIN`] among them means that plaintext may be left.
    pub fn former(&self) -> impl ExactSizeIterator<Item = KeyId> {
        self.former.iter().map(DataKey::id)
    }

    /// Whether files may have another key than the current one.
    #[must_use]
    pub const fn is_rotating(&self) -> bool {
        !self.former.is_empty()
    }

    /// Whether anything but this keyring holds a former key, and so could write a file with it.
    #[must_use]
    pub fn is_former_in_use(&self) -> bool {
        self.former.iter().any(|it| Arc::strong_count(&it.0) > 1)
    }

    /// All keys, the current one first. [`Self::is_former_in_use`] does not count the others.
    pub(crate) fn for_reading(&self) -> impl Iterator<Item = DataKey> {
        let former = self.former.iter().map(|it| DataKey(Arc::new(it.secret().cloned())));
        [self.current.clone()].into_iter().chain(former)
    }

    pub(crate) fn find(&self, id: KeyId) -> Option<&DataKey> {
        [&self.current].into_iter().chain(&self.former).find(|it| it.id() == id)
    }

    /// The same data keys under another master key.
    #[must_use]
    pub fn with_master(&self, master: &Key) -> Self {
        Self { master: Some(master.clone()), ..self.clone() }
    }

    /// With a new current key, unless there is no master key or [`KEYS_MAX`] are in use.
    #[must_use]
    pub fn rotated(mut self) -> Self {
        if let Some(master) = self.master.as_ref().filter(|_| self.former.len() + 1 < KEYS_MAX) {
            let new = DataKey::of(master.with_bytes(master.random()));
            self.former.push(core::mem::replace(&mut self.current, new));
        }
        self
    }

    /// With only the current key.
    #[must_use]
    pub fn without_former(&self) -> Self {
        Self { master: self.master.clone(), current: self.current.clone(), former: Vec::new() }
    }

    /// The content of the file; `None` for a plain directory. Each copy is a length and a sealed file, which has a flag for
    /// plaintext and then the keys, the current one first.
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

    /// Opens the first intact copy. Never panics.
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
