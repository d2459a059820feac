//! Counts the work of a filter on one list. A unit is what a pattern needs for one byte: a few nanoseconds.

use alloc::string::String;
use serde_json::Value as Json;

/// The work that is allowed for any list, for each byte of its rows, and at most.
const WORK_MIN: u64 = 1 << 18;
const WORK_PER_BYTE: u64 = 32;
const WORK_MAX: u64 = 1 << 27;

/// What a JSON value takes beside its text.
const VALUE_BYTES: u64 = 32;

/// The work that was done, and its limit.
pub(super) struct Work {
    done: u64,
    allowed: u64,
}

/// More work was needed than is allowed.
pub(super) struct Exhausted;

impl Work {
    pub(super) const fn new() -> Self {
        Self { done: 0, allowed: WORK_MIN }
    }

    /// Raises the limit for rows of this size, unless it was already exceeded.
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

/// About the bytes of a value, and so the work of making it.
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
