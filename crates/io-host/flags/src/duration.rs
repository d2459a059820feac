//! Parses durations as etcd's tools write them: `500ms`, `5s`, `1m30s`.

use std::time::Duration;

/// Reads a duration as Go does.
pub fn parse(text: &str) -> Result<Duration, String> {
    let bad = || format!("{text:?} is not a duration; expected a value such as 500ms, 5s or 1m30s");
    base::time::parse_duration(text).ok_or_else(bad)
}
