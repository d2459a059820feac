//! Iterates over the versions that can still be read or watched, regardless of sweep progress.

use super::Store;
use super::kept::{Kept, Spot};
use super::line::Line;
use crate::tree::Tree;
use base::Revision;

impl Store {
    /// A clone for iteration only. It omits the history, which iteration does not need and which would pin versions
    /// that are compacted meanwhile.
    pub(crate) fn at_rest(&self) -> Self {
        Self { history: Tree::default(), ..self.clone() }
    }

    /// Releases the keys below `key` from a clone whose iteration has passed them.
    pub(crate) fn forget_below(&mut self, key: &[u8]) {
        self.lines.forget_below(key);
    }

    /// The retained versions in order of key and revision, starting at `spot`. Sweep progress does not affect the
    /// result.
    pub(crate) fn kept_from<'a>(&'a self, spot: &Spot) -> impl Iterator<Item = Kept<'a>> + use<'a> {
        let compacted = self.compacted;
        let lines = self.lines.iter_from(&spot.key);
        let mut from = spot.revision;
        lines.flat_map(move |line| {
            // The start revision applies only to the first key.
            kept_of(line, core::mem::take(&mut from), compacted)
        })
    }
}

/// The retained versions of one key from `from` on.
fn kept_of(
    line: &Line,
    from: Revision,
    compacted: Option<Revision>,
) -> impl Iterator<Item = Kept<'_>> {
    let compacted = compacted.unwrap_or_default();
    let reach = reach(line, compacted);
    let from = from.max(reach);
    let older = line.older.iter().flat_map(move |older| older.iter_from(&from));
    let last = Some(&line.last).filter(|last| last.modified() >= from);
    let first = first_at(line, reach);
    older.map(|older| &older.pair).chain(last).map(move |version| Kept {
        first: version.modified() == first,
        place: if version.modified() >= compacted { version.place() } else { 0 },
        version,
    })
}

/// The revision from which a key's versions are retained: that of the version visible at the compacted revision, or
/// the next if that version is an older tombstone.
fn reach(line: &Line, compacted: Revision) -> Revision {
    match line.version_at(compacted) {
        Some(version) if !version.is_deleted() || version.modified() == compacted => {
            version.modified()
        }
        _ => compacted.next(),
    }
}

fn first_at(line: &Line, reach: Revision) -> Revision {
    let older = line.older.as_ref().and_then(|older| older.iter_from(&reach).next());
    older.map_or_else(|| line.last.modified(), |older| older.pair.modified())
}
