//! Measures the work done by a filter on one list. One unit is the cost of matching one byte
//! against a pattern, which takes a few nanoseconds.

use alloc::string::String;
use serde_json::Value as Json;

/// The base work allowance, the additional allowance per byte of rows, and the overall maximum.
const WORK_MIN: u64 = 1 << 18;
const WORK_PER_BYTE: u64 = 32;
const WORK_MAX: u64 = 1 << 27;

/// The size of a JSON value in bytes, excluding its text.
const VALUE_BYTES: u64 = 32;

/// The work done so far, and its limit.
pub(super) struct Work {
    done: u64,
    allowed: u64,
}

/// An error indicating that the work limit was exceeded.
pub(super) struct Exhausted;

impl Work {
    pub(super) const fn new() -> Self {
        Self { done: 0, allowed: WORK_MIN }
    }

    /// Raises the limit to account for `bytes` bytes of rows, unless it has already been exceeded.
    pub(super) fn allow(&mut self, bytes: u64) {
        if !self.is_exhausted() {
            let more = bytes.saturating_mul(WORK_PER_BYTE);
            self.allowed = self.allowed.saturating_add(more).min(WORK_MAX);
        }
    }

    pub(super) fn charge(&mut self, units: impl TryInto<u64>) -> Result<(), Exhausted> {
        self.done = self.done.saturating_add(units.try_into().unwrap_or(u64::MAX));
        if self.is_exhausted() { Err(Exhausted) } else { Ok(()) }
    }

    pub(super) const fn is_exhausted(&self) -> bool {
        self.done > self.allowed
    }
}

/// Returns the approximate size of a JSON value in bytes, which is also used as the cost of
/// building it.
pub(super) fn size_of_json(value: &Json) -> u64 {
    let bytes = |text: &String| u64::try_from(text.len()).unwrap_or_default();
    VALUE_BYTES
        + match value {
            Json::String(text) => bytes(text),
            Json::Array(items) => items.iter().map(size_of_json).sum(),
            Json::Object(fields) => fields.iter().map(|it| bytes(it.0) + size_of_json(it.1)).sum(),
            Json::Null | Json::Bool(_) | Json::Number(_) => 0,
        }
}
