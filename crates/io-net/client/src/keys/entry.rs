//! Defines [`Entry`], and helpers for converting keys and response headers.

use bytes::Bytes;
use proto::etcdserverpb::ResponseHeader;
use proto::mvccpb::KeyValue;

/// A key-value pair and its revision metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Entry {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The revision at which the key was created.
    pub create_revision: i64,
    /// The revision at which the key was last modified.
    pub mod_revision: i64,
    /// The number of writes since the key was created, starting at 1.
    pub version: i64,
    /// The ID of the lease that the key is attached to, if any.
    pub lease: Option<i64>,
}

impl Entry {
    /// Returns the key as a string. Invalid UTF-8 is replaced with U+FFFD.
    #[must_use]
    pub fn key_text(&self) -> String {
        String::from_utf8_lossy(&self.key).into_owned()
    }

    /// Returns the value as a string. Invalid UTF-8 is replaced with U+FFFD.
    #[must_use]
    pub fn value_text(&self) -> String {
        String::from_utf8_lossy(&self.value).into_owned()
    }
}

impl From<KeyValue> for Entry {
    fn from(pair: KeyValue) -> Self {
        let KeyValue { key, value, create_revision, mod_revision, version, lease } = pair;
        let lease = (lease != 0).then_some(lease);
        Self { key, value, create_revision, mod_revision, version, lease }
    }
}

impl From<Entry> for KeyValue {
    fn from(entry: Entry) -> Self {
        let Entry { key, value, create_revision, mod_revision, version, lease } = entry;
        Self { key, value, create_revision, mod_revision, version, lease: lease.unwrap_or(0) }
    }
}

/// Returns the `range_end` that selects all keys starting with `prefix` in a [`wire`](crate::wire)
/// request.
///
/// The result is the prefix with any trailing 0xff bytes removed and the last remaining byte
/// incremented. If no bytes remain, the result is a single zero byte, which means that the range
/// has no upper bound.
#[must_use]
pub fn prefix_end(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if let Some(next) = last.checked_add(1) {
            end.push(next);
            return end;
        }
    }
    vec![0]
}

pub(crate) fn copy(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}

pub(crate) fn revision(header: Option<ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

#[cfg(test)]
mod tests {
    use super::prefix_end;

    #[test]
    fn prefix_end_increments_the_last_byte_below_0xff() {
        assert_eq!(prefix_end(b"ab"), b"ac");
        assert_eq!(prefix_end(&[1, 255]), [2]);
        assert_eq!((prefix_end(&[255, 255]), prefix_end(b"")), (vec![0], vec![0]));
    }
}
