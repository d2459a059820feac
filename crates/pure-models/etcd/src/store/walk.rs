//! Iterates over the versions that can still be read or watched, regardless of sweep progress.

use super::Store;
use super::kept::{KeptVersion, VersionCursor};
use super::key_versions::KeyVersions;
use super::pair::Pair;
use super::record::SampledSums;
use base::Revision;
use model::tree::Tree;

impl Store {
    /// A clone for iteration only. It omits the history, which iteration does not need and which would pin versions
    /// that are compacted meanwhile.
    pub(crate) fn without_history(&self) -> Self {
        Self { history: Tree::default(), sampled: SampledSums::default(), ..self.clone() }
    }

    /// Releases the keys below `key` from a clone whose iteration has passed them.
    pub(crate) fn forget_below(&mut self, key: &[u8]) {
        self.index.forget_below(key);
    }

    /// The version of `key` that `revision` wrote, if it is retained. Sweep progress does not affect the result.
    pub(crate) fn kept(&self, key: &[u8], revision: Revision) -> Option<&Pair> {
        let entry = self.index.get(key)?;
        let is_retained = revision >= entry.retained_from(self.compacted.unwrap_or_default());
        entry.version_at(revision).filter(|it| is_retained && it.modified() == revision)
    }

    /// The retained versions in order of key and revision, starting at `cursor`. Sweep progress does not affect the
    /// result.
    pub(crate) fn kept_from<'a>(
        &'a self,
        cursor: &VersionCursor,
    ) -> impl Iterator<Item = KeptVersion<'a>> + use<'a> {
        let compacted = self.compacted;
        let index = self.index.iter_from(&cursor.key);
        let mut from = cursor.revision;
        index.flat_map(move |entry| {
            // The start revision applies only to the first key.
            kept_of(entry, core::mem::take(&mut from), compacted)
        })
    }
}

/// The retained versions of one key from `from` on.
fn kept_of(
    entry: &KeyVersions,
    from: Revision,
    compacted: Option<Revision>,
) -> impl Iterator<Item = KeptVersion<'_>> {
    let compacted = compacted.unwrap_or_default();
    let retained_from = entry.retained_from(compacted);
    let first = entry.versions_from(retained_from).next().map(Pair::modified);
    entry.versions_from(from.max(retained_from)).map(move |version| KeptVersion {
        first: Some(version.modified()) == first,
        sub_revision: if version.modified() >= compacted { version.sub_revision() } else { 0 },
        version,
    })
}
