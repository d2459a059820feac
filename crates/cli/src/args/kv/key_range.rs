//! Converts KEY, RANGE_END, `--prefix` and `--from-key` to an etcd key range.

use crate::failure::Failure;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

/// A key range in the etcd API's encoding.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct KeyRange {
    pub(crate) key: Vec<u8>,
    pub(crate) end: Vec<u8>,
}

/// Flags that expand a key into a range.
#[derive(clap::Args, Clone, Copy, Debug, Default)]
pub(crate) struct RangeFlags {
    /// Select all keys that begin with KEY
    #[arg(long)]
    pub(crate) prefix: bool,
    /// Select all keys that are greater than or equal to KEY
    #[arg(long)]
    pub(crate) from_key: bool,
}

impl KeyRange {
    /// Parses KEY and RANGE_END. Errors use etcdctl's wording.
    pub(crate) fn of(words: &[OsString], reach: RangeFlags, verb: &str) -> Result<Self, Failure> {
        let (key, end) = match words {
            [key] => (key.as_bytes().to_vec(), None),
            [key, end] => (key.as_bytes().to_vec(), Some(end.as_bytes().to_vec())),
            _ => return Err(Failure::arguments(count_text(verb))),
        };
        match (reach, end) {
            (RangeFlags { prefix: true, from_key: true }, _) => Err(Failure::arguments(
                "`--prefix` and `--from-key` cannot be set at the same time, choose one",
            )),
            (RangeFlags { prefix: false, from_key: false }, end) => {
                Ok(Self { key, end: end.unwrap_or_default() })
            }
            (_, Some(_)) if verb == "watch" => {
                Err(Failure::arguments("`range_end` and `--prefix` are mutually exclusive"))
            }
            (_, Some(_)) => Err(Failure::arguments(
                "too many arguments, only accept one argument when `--prefix` or `--from-key` is set",
            )),
            (RangeFlags { prefix: true, .. }, None) => Ok(Self::prefix(key)),
            (RangeFlags { .. }, None) => Ok(Self::from_key(key)),
        }
    }

    /// Returns the range of all keys that start with `key`.
    pub(crate) fn prefix(key: Vec<u8>) -> Self {
        Self { end: client::prefix_end(&key), ..Self::from_key(key) }
    }

    /// Returns the range of all keys from `key` onward. A single zero byte means "unbounded" at
    /// either end of a range.
    fn from_key(mut key: Vec<u8>) -> Self {
        if key.is_empty() {
            key.push(0);
        }
        Self { key, end: vec![0] }
    }
}

fn count_text(verb: &str) -> String {
    match verb {
        "watch" => "bad number of arguments".to_owned(),
        _ => format!(
            "{verb} command needs one argument as key and an optional argument as range_end"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(words: &[&str], prefix: bool, from_key: bool) -> Option<(Vec<u8>, Vec<u8>)> {
        let words: Vec<OsString> = words.iter().map(OsString::from).collect();
        let range = KeyRange::of(&words, RangeFlags { prefix, from_key }, "get").ok()?;
        Some((range.key, range.end))
    }

    #[test]
    fn prefix_range_end_increments_the_last_byte() {
        assert_eq!(range(&["ab"], true, false), Some((b"ab".to_vec(), b"ac".to_vec())));
        assert_eq!(range(&[""], true, false), Some((vec![0], vec![0])));
    }

    #[test]
    fn a_range_end_cannot_be_combined_with_a_prefix() {
        assert_eq!(range(&["a", "c"], false, false), Some((b"a".to_vec(), b"c".to_vec())));
        assert_eq!(range(&["a", "c"], true, false), None);
        assert_eq!(range(&["a"], true, true), None);
        assert_eq!(range(&[], false, false), None);
    }
}
