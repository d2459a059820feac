//! Detects calls that require a leader. They are rejected when there has been none for longer than an election takes.

use http::{HeaderMap, HeaderName};

/// etcd's name of that header.
const HAS_LEADER: HeaderName = HeaderName::from_static("hasleader");

/// Whether the call requires a leader.
pub(super) fn is_wanted(headers: &HeaderMap) -> bool {
    headers.get(&HAS_LEADER).is_some_and(|value| value.as_bytes() == b"true")
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    #[test]
    fn only_true_wants_a_leader() {
        let wanted = |value| {
            let value = HeaderValue::from_static(value);
            is_wanted(&HeaderMap::from_iter([(HAS_LEADER, value)]))
        };
        assert!(wanted("true"));
        assert!(!wanted("false") && !wanted("") && !is_wanted(&HeaderMap::new()));
    }
}
