//! An entry in the key index, which holds one key and its retained versions.

use super::pair::Pair;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use model::tree::{Item, KeyBytes, Tree};

/// The maximum number of older versions to store in an array before switching to a tree. A write to
/// a leaf that is shared with a snapshot copies all of its arrays, whereas trees remain shared.
const FEW_MAX: usize = 8;

/// A version that has been superseded.
#[derive(Clone, Debug)]
struct Older {
    revision: Revision,
    pair: Pair,
}

impl Older {
    fn new(pair: Pair) -> Self {
        Self { revision: pair.modified(), pair }
    }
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

/// All versions of a key except the newest, ordered from oldest to newest.
#[derive(Clone, Debug)]
enum OlderVersions {
    Few(Vec<Pair>),
    Many(Tree<Older>),
}

impl OlderVersions {
    const NONE: Self = Self::Few(Vec::new());

    fn push(&mut self, pair: Pair) {
        match self {
            Self::Few(few) if few.len() < FEW_MAX => {
                // Reserve explicitly, since a vector would otherwise start with a capacity of four.
                few.reserve_exact(if few.len().is_multiple_of(2) { 2 } else { 1 });
                few.push(pair);
            }
            Self::Few(few) => {
                let mut many = Tree::default();
                for pair in few.drain(..).chain([pair]) {
                    many.insert(Older::new(pair));
                }
                *self = Self::Many(many);
            }
            Self::Many(many) => many.insert(Older::new(pair)),
        }
    }
}

/// The versions of one key.
#[derive(Clone, Debug)]
pub(super) struct KeyVersions {
    /// Whether the key currently exists, meaning that its newest version is not a tombstone.
    live: bool,
    pub(super) last: Pair,
    older: OlderVersions,
}

/// An entry has weight 1 if the key exists and 0 otherwise, so the weight of a range is its key
/// count.
impl Item for KeyVersions {
    type Key = [u8];
    type Fence = Arc<[u8]>;

    #[inline]
    fn key(&self) -> &[u8] {
        self.last.key()
    }

    #[inline]
    fn key_bytes(key: &[u8]) -> Option<KeyBytes<'_>> {
        Some(KeyBytes::new(key))
    }

    fn fence(&self) -> Arc<[u8]> {
        self.key().into()
    }

    fn weight(&self) -> u64 {
        u64::from(self.live)
    }
}

impl KeyVersions {
    pub(super) fn new(last: Pair) -> Self {
        Self { live: !last.is_deleted(), last, older: OlderVersions::NONE }
    }

    /// Returns the current pair, unless the key has been deleted.
    pub(super) fn now(&self) -> Option<&Pair> {
        self.live.then_some(&self.last)
    }

    /// Returns the pair as of revision `at`.
    pub(super) fn at(&self, at: Revision) -> Option<&Pair> {
        self.version_at(at).filter(|version| !version.is_deleted())
    }

    pub(super) fn version_at(&self, at: Revision) -> Option<&Pair> {
        if self.last.modified() <= at {
            return Some(&self.last);
        }
        match &self.older {
            OlderVersions::Few(few) => few.iter().rfind(|pair| pair.modified() <= at),
            OlderVersions::Many(many) => many.floor(&at).map(|older| &older.pair),
        }
    }

    /// Appends a newer version.
    pub(super) fn push(&mut self, version: Pair) {
        let revision = self.last.modified();
        base::invariant!(I56, version.modified() > revision, "{version:?} after {revision}");
        self.live = !version.is_deleted();
        self.older.push(core::mem::replace(&mut self.last, version));
    }

    /// Returns the first revision whose versions must be retained. This is the revision of the
    /// version visible at `compacted`, or the revision after `compacted` if that version is an
    /// older tombstone.
    pub(super) fn retained_from(&self, compacted: Revision) -> Revision {
        match self.version_at(compacted) {
            Some(version) if !version.is_deleted() || version.modified() == compacted => {
                version.modified()
            }
            _ => compacted.next(),
        }
    }

    /// Drops versions that are no longer retained, oldest first, consuming one of `steps` for each.
    /// Returns true if any versions remain.
    pub(super) fn trim(&mut self, compacted: Revision, steps: &mut usize) -> bool {
        // This fast path avoids a cache miss from reading the pair.
        if self.live && matches!(&self.older, OlderVersions::Few(few) if few.is_empty()) {
            return true;
        }
        let retained_from = base::mutant!(
            CompactionDropsTombstone,
            self.retained_from(compacted),
            self.at(compacted).map_or(compacted.next(), Pair::modified)
        );
        let mut first_kept = None;
        for version in self.versions_from(Revision::ZERO) {
            if *steps == 0 || version.modified() >= retained_from {
                first_kept = Some(version.modified());
                break;
            }
            *steps -= 1;
        }
        let Some(revision) = first_kept else { return false };
        match &mut self.older {
            _ if self.last.modified() == revision => self.older = OlderVersions::NONE,
            OlderVersions::Few(few) => drop(few.drain(..count_below(few, revision))),
            OlderVersions::Many(many) => many.forget_below(&revision),
        }
        true
    }

    /// Iterates over the versions starting at revision `from`, oldest first.
    pub(super) fn versions_from(&self, from: Revision) -> impl Iterator<Item = &Pair> {
        let (few, many) = match &self.older {
            OlderVersions::Few(few) => (few.get(count_below(few, from)..), None),
            OlderVersions::Many(many) => (None, Some(many.iter_from(&from))),
        };
        let many = many.into_iter().flatten().map(|older| &older.pair);
        let last = Some(&self.last).filter(|last| last.modified() >= from);
        few.unwrap_or_default().iter().chain(many).chain(last)
    }
}

/// Counts the versions before `revision`. A linear search is best here, because it usually stops at
/// the first pair and every additional pair is a cache miss.
fn count_below(few: &[Pair], revision: Revision) -> usize {
    few.iter().take_while(|pair| pair.modified() < revision).count()
}
