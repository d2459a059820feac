//! Parses query parameters, and shortens the `wait` of a blocking query when it is retried.

use base::time::parse_duration;
use http::uri::PathAndQuery;
use std::time::Duration;

/// The default and maximum values of `wait` in Consul.
const WAIT_DEFAULT: Duration = Duration::from_secs(300);
const WAIT_MAX: Duration = Duration::from_secs(600);

/// A server adds jitter of up to `wait` divided by this number, so that the queries of many clients
/// do not all end at once.
const JITTER_DIVISOR: u32 = 16;

/// A query that a member holds until its result changes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Blocking {
    /// The wait time, or `None` if it could not be parsed. In that case, the query is forwarded
    /// unchanged.
    wait: Option<Duration>,
}

/// Returns the first value of a query parameter, still percent-encoded.
pub(super) fn parameter<'a>(path: &'a PathAndQuery, name: &str) -> Option<&'a str> {
    let mut pairs = path.query()?.split('&').map(|it| it.split_once('=').unwrap_or((it, "")));
    pairs.find(|(key, _)| *key == name).map(|(_, value)| value)
}

impl Blocking {
    /// Parses the blocking parameters of a query. Returns `None` if the query does not block.
    pub(super) fn of(path: &PathAndQuery) -> Option<Self> {
        let has = |name| parameter(path, name).is_some_and(|it| !matches!(it, "" | "0"));
        (has("index") || has("hash")).then(|| {
            let wait =
                parse_duration(parameter(path, "wait").filter(|it| !it.is_empty()).unwrap_or("0"));
            Self { wait: wait.map(|it| if it.is_zero() { WAIT_DEFAULT } else { it.min(WAIT_MAX) }) }
        })
    }

    /// Returns the path for an attempt that starts `elapsed` after the query arrived, and the
    /// maximum time that a member may hold that attempt.
    pub(super) fn after(self, elapsed: Duration, path: &PathAndQuery) -> (PathAndQuery, Duration) {
        let with_jitter = |wait: Duration| wait + wait / JITTER_DIVISOR;
        let Some(wait) = self.wait else { return (path.clone(), with_jitter(WAIT_MAX)) };
        let left = wait.saturating_sub(elapsed);
        let pairs = path.query().unwrap_or_default().split('&');
        let others: Vec<&str> = pairs.filter(|it| it.split('=').next() != Some("wait")).collect();
        // Round up, because the query must not end early, and 0 would select the default.
        let text = format!("{}?{}&wait={}ms", path.path(), others.join("&"), left.as_millis() + 1);
        (text.parse().unwrap_or_else(|_| path.clone()), with_jitter(left))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(seconds: u64, query: &str) -> Option<String> {
        let path: PathAndQuery = format!("/v1/kv/k?{query}").parse().unwrap();
        let (path, _) = Blocking::of(&path)?.after(Duration::from_secs(seconds), &path);
        path.query().map(str::to_owned)
    }

    #[test]
    fn a_retry_keeps_the_index_and_waits_for_the_time_that_is_left() {
        for (seconds, query, retried) in [
            (20, "wait=1m30s&index=7&stale", "index=7&stale&wait=70001ms"),
            (20, "index=7", "index=7&wait=280001ms"),
            (20, "index=7&wait=0", "index=7&wait=280001ms"),
            (20, "index=7&wait=5h", "index=7&wait=580001ms"),
            (20, "hash=a1&wait=1.5s", "hash=a1&wait=1ms"),
            (20, "index=7&wait=soon", "index=7&wait=soon"),
            (20, "index=7&wait=5", "index=7&wait=5"),
        ] {
            assert_eq!(after(seconds, query).as_deref(), Some(retried));
        }
        for query in ["", "wait=5s", "index=0&wait=5s", "index", "reindex=7"] {
            assert_eq!(after(0, query), None, "{query}");
        }
    }
}
