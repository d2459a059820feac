//! Checks that a permission has no effect once its revocation is acknowledged, and that a caller without a user
//! gets nothing once authentication is enabled.
//!
//! Both responses and contents are checked: while the permission is revoked, the keys must not change, however long a
//! write was in flight.

use crate::record::{Violation, name};
use base::Time;
use core::time::Duration;
use node::event::{MemberError, Response};

/// How long a revoked permission may still allow serializable reads.
const WEAK: Duration = Duration::from_secs(5);

/// Tracks the only write permission of a keyspace.
#[derive(Clone, Debug, Default)]
pub struct ExpectedPermission {
    /// When its revocation was acknowledged; `None` while it may be granted.
    lost: Option<Time>,
    /// What the keyspace held after that.
    held: Option<Vec<u64>>,
}

impl ExpectedPermission {
    /// Records that the revocation was acknowledged.
    pub const fn on_lost(&mut self, now: Time) {
        self.lost = Some(now);
    }

    /// Records that the permission is about to be granted again.
    pub fn on_given(&mut self) {
        *self = Self::default();
    }

    /// Checks a served request that needs the permission. `weak` marks a serializable read.
    #[must_use]
    pub fn on_served(&self, asked: Time, weak: bool) -> Option<Violation> {
        let lost = self.lost? + if weak { WEAK } else { Duration::ZERO };
        let what =
            || format!("served, though the right to it was lost {:.1?} before", asked - lost);
        (asked > lost).then(|| Violation::new("permissions", what()))
    }

    /// All keys of the keyspace were read.
    pub fn on_read(&mut self, asked: Time, found: &[u64]) -> Option<Violation> {
        self.lost.filter(|lost| asked > *lost)?;
        let held = self.held.get_or_insert_with(|| found.to_vec());
        let what =
            || format!("it holds {found:?}, and held {held:?} when nobody could write any more");
        (held != found).then(|| Violation::new("permissions", what()))
    }
}

/// Checks the response to a request without a user that was sent after authentication was enabled.
#[must_use]
pub fn check_anonymous(node: usize, response: &Response) -> Option<Violation> {
    match response {
        // A node that is behind may refuse a removal for what it knows of the shards.
        Response::Error(_)
        | Response::Blocked(_)
        | Response::Unchanged(
            MemberError::NoMajority | MemberError::HoldsShards | MemberError::TooFewHolders,
        ) => None,
        served => {
            let what = format!("{} served a caller without a user: {served:?}", name(node));
            Some(Violation::new("permissions", what))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Forbidden;

    fn at(seconds: u64) -> Time {
        Time::ZERO + Duration::from_secs(seconds)
    }

    #[test]
    fn request_served_without_authentication_is_detected() {
        let refused =
            Response::Error(node::event::RequestError::Forbidden(Forbidden::Unauthenticated));
        assert!(
            check_anonymous(0, &refused).is_none() && check_anonymous(0, &Response::Done).is_some()
        );
    }

    #[test]
    fn request_served_after_permission_revocation_is_detected() {
        let mut permission = ExpectedPermission::default();
        assert!(permission.on_served(at(9), false).is_none(), "it was never lost");
        permission.on_lost(at(10));
        assert!(permission.on_served(at(9), false).is_none(), "it was asked for before");
        assert!(permission.on_served(at(11), false).is_some());
        assert!(
            permission.on_served(at(14), true).is_none()
                && permission.on_served(at(16), true).is_some()
        );
        permission.on_given();
        assert!(permission.on_served(at(17), false).is_none());
    }

    #[test]
    fn write_applied_after_permission_revocation_is_detected() {
        let mut permission = ExpectedPermission::default();
        assert!(
            permission.on_read(at(1), &[1]).is_none()
                && permission.on_read(at(2), &[1, 2]).is_none()
        );
        permission.on_lost(at(10));
        assert!(permission.on_read(at(9), &[1]).is_none(), "it was read before");
        assert!(permission.on_read(at(11), &[1, 2]).is_none());
        assert!(permission.on_read(at(12), &[1, 2, 3]).is_some());
        permission.on_given();
        assert!(permission.on_read(at(13), &[1, 2, 3]).is_none());
    }
}
