//! Handles calls that require a leader. They are rejected once there has been no leader for longer
//! than an election takes.

use super::deadline;
use crate::auth::dispatcher::Dispatcher;
use api::etcd::error::Status;
use base::KeyspaceId;
use http::{HeaderMap, HeaderName};
use tokio::time::Instant;

/// The header with which etcd clients require a leader.
const HAS_LEADER: HeaderName = HeaderName::from_static("hasleader");

/// Returns true if the call requires a leader.
pub(crate) fn is_wanted(headers: &HeaderMap) -> bool {
    headers.get(&HAS_LEADER).is_some_and(|value| value.as_bytes() == b"true")
}

/// Waits until a leader is known. Fails if the call's deadline or the leaderless timeout expires
/// first.
pub(crate) async fn wait(
    dispatcher: &Dispatcher,
    keyspace: KeyspaceId,
    deadline: Option<Instant>,
) -> Result<(), Status> {
    tokio::select! {
        () = dispatcher.leaders.leader_known(keyspace) => Ok(()),
        () = dispatcher.leaders.leader_lost(keyspace, None) => Err(Status::NO_LEADER),
        () = deadline::until(deadline) => Err(deadline::exceeded()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    #[test]
    fn only_hasleader_true_requires_a_leader() {
        let wanted = |value| {
            let value = HeaderValue::from_static(value);
            is_wanted(&HeaderMap::from_iter([(HAS_LEADER, value)]))
        };
        assert!(wanted("true"));
        assert!(!wanted("false") && !wanted("") && !is_wanted(&HeaderMap::new()));
    }
}
