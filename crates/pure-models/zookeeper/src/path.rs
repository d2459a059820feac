//! Znode paths.

use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;
use core::cmp::Ordering;
use core::fmt;

/// The znode that lists the members of the cluster.
pub const CONFIG: &str = "/zookeeper/config";

/// The znode under which clients set quotas.
pub(crate) const QUOTAS: &str = "/zookeeper/quota";
/// The path suffix of the znode that holds a quota's limits.
pub(crate) const LIMITS: &[u8] = b"/zookeeper_limits";
/// The path suffix of the znode that reports a quota's usage.
pub(crate) const USAGE: &[u8] = b"/zookeeper_stats";

/// A znode path, which is not necessarily valid. Paths sort by their directory first, so the
/// children of a znode are adjacent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Path {
    bytes: Bytes,
    /// The offset just past the last slash.
    name_at: usize,
}

impl<T: Into<Bytes>> From<T> for Path {
    fn from(bytes: T) -> Self {
        let bytes = bytes.into();
        let name_at = bytes.iter().rposition(|byte| *byte == b'/').map_or(0, |at| at + 1);
        Self { bytes, name_at }
    }
}

impl Path {
    /// Returns the full path.
    pub const fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Returns the final path component.
    pub(crate) fn name(&self) -> Bytes {
        self.bytes.slice(self.name_at..)
    }

    /// Splits the path after the last slash.
    pub(crate) fn parts(&self) -> (&[u8], &[u8]) {
        self.bytes.split_at(self.name_at)
    }

    /// Returns the parent path. The root is its own parent.
    #[must_use]
    pub fn parent(&self) -> Self {
        self.bytes.slice(..self.name_at.saturating_sub(1).max(self.name_at.min(1))).into()
    }

    pub(crate) fn is_root(&self) -> bool {
        self.bytes == "/"
    }

    /// Iterates over this path and its ancestors, ending with the root.
    pub(crate) fn ancestors(&self) -> impl Iterator<Item = Self> + use<> {
        let next = |it: &Self| Some(it.parent()).filter(|up| up.bytes.len() < it.bytes.len());
        core::iter::successors(Some(self.clone()), next)
    }

    /// Returns exclusive lower and upper bounds for all descendants of this path. Within that
    /// range, direct children come first.
    pub(crate) fn descendants(&self) -> (Self, Self) {
        let stem = self.bytes.strip_suffix(b"/").unwrap_or(&self.bytes);
        let with =
            |last: &[u8]| Self { bytes: [stem, last].concat().into(), name_at: stem.len() + 1 };
        (with(b"/"), with(b"0"))
    }

    /// For a path under [`QUOTAS`], returns the root of the subtree that the quota applies to. For
    /// example, `/zookeeper/quota/a`, its `zookeeper_limits` child and anything under that all map
    /// to `/a`.
    pub(crate) fn quota_subtree(&self) -> Option<Self> {
        let rest = self.bytes.strip_prefix(QUOTAS.as_bytes())?.strip_prefix(b"/")?;
        let is_reserved = |name: &[u8]| [LIMITS, USAGE].iter().any(|it| it.get(1..) == Some(name));
        let names = rest.split(|byte| *byte == b'/').take_while(|it| !is_reserved(it));
        let length: usize = names.map(|it| 1 + it.len()).sum();
        Some(self.bytes.slice(QUOTAS.len()..QUOTAS.len() + length.max(1)).into())
    }

    /// Returns a deep copy, which does not keep a larger buffer alive.
    pub(crate) fn detached(&self) -> Self {
        Self { bytes: Bytes::copy_from_slice(&self.bytes), name_at: self.name_at }
    }

    /// Returns true if this is a valid znode path (ZooKeeper Programmer's Guide, "The ZooKeeper
    /// Data Model").
    pub fn is_legal(&self) -> bool {
        let is_forbidden = |it| matches!(it, '\0'..='\u{1f}' | '\u{7f}'..='\u{9f}' | '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..);
        let Some(rest) = str::from_utf8(&self.bytes).ok().and_then(|it| it.strip_prefix('/'))
        else {
            return false;
        };
        rest.is_empty()
            || !rest.contains(is_forbidden)
                && rest.split('/').all(|it| !matches!(it, "" | "." | ".."))
    }
}

impl Ord for Path {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        // If the directories have the same length, as they do for siblings, a single comparison is
        // enough.
        if self.name_at == other.name_at {
            self.bytes[..].cmp(&other.bytes[..])
        } else {
            self.parts().0.cmp(other.parts().0)
        }
    }
}

impl PartialOrd for Path {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Counts paths while keeping only the first few, for use in reports of bounded size.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct PathSample {
    count: usize,
    first: Vec<String>,
}

impl PathSample {
    const PATHS_MAX: usize = 5;
    const PATH_CHARS_MAX: usize = 200;

    /// Adds a path.
    pub fn add(&mut self, path: &Path) {
        self.count += 1;
        if self.first.len() < Self::PATHS_MAX {
            let text = String::from_utf8_lossy(path.bytes());
            let mut chars = text.chars();
            let mut shown: String = chars.by_ref().take(Self::PATH_CHARS_MAX).collect();
            shown.extend(chars.next().map(|_| '…'));
            self.first.push(shown);
        }
    }
}

/// Formats the sample like `"/a", "/b" and 7 more`.
impl fmt::Display for PathSample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, path) in self.first.iter().enumerate() {
            write!(f, "{}{path:?}", if number > 0 { ", " } else { "" })?;
        }
        match self.count - self.first.len() {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_sort_by_directory_and_then_by_name() {
        let paths = ["", "a", "/", "/a", "/a-", "/b", "/a/", "/a/b", "/a/b/c", "/a-/a", "/b/a"];
        let paths = paths.map(Path::from);
        for (one, other) in paths.iter().flat_map(|one| paths.iter().map(move |it| (one, it))) {
            assert_eq!(one.cmp(other), one.parts().cmp(&other.parts()), "{one:?} {other:?}");
        }
    }
}
