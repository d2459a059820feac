//! Parses durations in the Go syntax that the etcd tools use: `500ms`, `5s`, `1m30s`.

use std::time::Duration;

/// Parses a Go-style duration.
pub fn parse(text: &str) -> Result<Duration, String> {
    let bad = || format!("{text:?} is not a duration; expected a value such as 500ms, 5s or 1m30s");
    base::time::parse_duration(text).ok_or_else(bad)
}
