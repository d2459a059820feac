//! An entry of the key index: one key and its retained versions.

use super::key::{Key, Short};
use super::pair::Pair;
use base::Revision;
use model::tree::{Edit, Item, Tree};

/// A version that is not the newest any more.
#[derive(Clone, Debug)]
pub(super) struct Older {
    revision: Revision,
    pub(super) pair: Pair,
}

impl Item for Older {
    type Key = Revision;
    type Fence = Revision;

    fn key(&self) -> &Revision {
        &self.revision
    }

    fn fence(&self) -> Revision {
        self.revision
    }
}

/// The versions of one key. Most keys have one, which then needs no tree.
#[derive(Clone, Debug)]
pub(super) struct KeyVersions {
    /// The key, if it fits inline. A longer key is read from the newest version.
    short: Option<Short>,
    /// Whether the key exists: the newest version is no deletion.
    live: bool,
    pub(super) last: Pair,
    pub(super) older: Option<Tree<Older>>,
}

/// It weighs 1 if the key exists, so that the weight of a range is its count.
impl Item for KeyVersions {
    type Key = [u8];
    type Fence = Key;

    #[inline]
    fn key(&self) -> &[u8] {
        self.short.as_ref().map_or_else(|| self.last.key(), Short::bytes)
    }

    fn fence(&self) -> Key {
        Key::new(self.key())
    }

    fn weight(&self) -> u64 {
        u64::from(self.live)
    }
}

impl KeyVersions {
    pub(super) fn new(last: Pair) -> Self {
        let short = Short::new(last.key());
        let live = !last.is_deleted();
        Self { short, live, last, older: None }
    }

    /// The pair as it is now.
    pub(super) fn now(&self) -> Option<&Pair> {
        Some(&self.last).filter(|_| self.live)
    }

    /// The pair as it was at `at`.
    pub(super) fn at(&self, at: Revision) -> Option<&Pair> {
        self.version_at(at).filter(|version| !version.is_deleted())
    }

    pub(super) fn version_at(&self, at: Revision) -> Option<&Pair> {
        if self.last.modified() <= at {
            return Some(&self.last);
        }
        self.older.as_ref()?.floor(&at).map(|older| &older.pair)
    }

    /// Appends a newer version.
    pub(super) fn push(&mut self, version: Pair) {
        let revision = self.last.modified();
        base::invariant!(I56, version.modified() > revision, "{version:?} after {revision}");
        self.live = !version.is_deleted();
        let pair = core::mem::replace(&mut self.last, version);
        self.older.get_or_insert_default().insert(Older { revision, pair });
    }

    /// Drops the versions before `revision`, and with `drop_deletion` also the tombstone at it, which no watch can
    /// see any more. Returns whether any version remains.
    pub(super) fn trim(&mut self, revision: Revision, drop_deletion: bool) -> bool {
        if let Some(older) = &mut self.older {
            while let Some(first) = older.first().map(|first| first.revision)
                && (first < revision || (drop_deletion && first == revision))
            {
                older.remove(&first);
            }
            if older.first().is_none() {
                self.older = None;
            }
        }
        let gone = drop_deletion && self.last.modified() == revision && !self.live;
        !gone
    }

    /// The versions from revision `from` on, the oldest first.
    pub(super) fn versions_from(&self, from: Revision) -> impl Iterator<Item = &Pair> {
        let older = self.older.iter().flat_map(move |older| older.iter_from(&from));
        let last = Some(&self.last).filter(|last| last.modified() >= from);
        older.map(|older| &older.pair).chain(last)
    }

    /// Every version, the oldest first.
    pub(super) fn versions(&self) -> impl Iterator<Item = &Pair> {
        let older = self.older.iter().flat_map(Tree::iter);
        older.map(|older| &older.pair).chain([&self.last])
    }
}

/// Keeps a trimmed entry if it still has versions.
pub(super) const fn keep_if(left: bool) -> Edit<KeyVersions> {
    if left { Edit::Keep } else { Edit::Remove }
}
