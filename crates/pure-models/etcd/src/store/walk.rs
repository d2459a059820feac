//! Iterates over the versions that can still be read or watched, regardless of sweep progress.

use super::Store;
use super::kept::{KeptVersion, VersionCursor};
use super::key_versions::KeyVersions;
use super::pair::Pair;
use super::record::SampledSums;
use base::Revision;
use model::tree::Tree;

impl Store {
    /// Returns a clone without the history, for iteration only. The history is not needed for that,
    /// and would pin versions that are compacted in the meantime.
    pub(crate) fn without_history(&self) -> Self {
        Self { history: Tree::default(), sampled: SampledSums::default(), ..self.clone() }
    }

    /// Releases the keys before `key`. Used on a clone once iteration has moved past them.
    pub(crate) fn forget_below(&mut self, key: &[u8]) {
        self.index.forget_below(key);
    }

    /// Returns the version of `key` written at `revision`, if it is retained. The result does not
    /// depend on sweep progress.
    pub(crate) fn kept(&self, key: &[u8], revision: Revision) -> Option<&Pair> {
        let entry = self.index.get(key)?;
        let is_retained = revision >= entry.retained_from(self.compacted.unwrap_or_default());
        entry.version_at(revision).filter(|it| is_retained && it.modified() == revision)
    }

    /// Iterates over the retained versions in key and revision order, starting at `cursor`. The
    /// result does not depend on sweep progress.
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

/// Iterates over the retained versions of one key, starting at revision `from`.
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
