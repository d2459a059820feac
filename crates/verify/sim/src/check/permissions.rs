//! Checks that a permission has no effect once its revocation is acknowledged, and that anonymous
//! requests are rejected once authentication is enabled.
//!
//! The checker looks at both responses and stored data. While the permission is revoked, the keys
//! must not change, no matter how long a write has been in flight.

use crate::record::describe;
use crate::record::{Violation, name};
use base::Time;
use core::time::Duration;
use node::event::{MemberError, Response};

/// How long serializable reads may still succeed after a permission is revoked.
const WEAK: Duration = Duration::from_secs(5);

/// Tracks the only permission that allows writes to a keyspace.
#[derive(Clone, Debug, Default)]
pub struct ExpectedPermission {
    /// The time when the revocation was acknowledged, or `None` while the permission may be
    /// granted.
    lost: Option<Time>,
    /// The keys that were first read after the revocation.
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

    /// Checks a successful request that needs the permission and was sent at `requested`. `weak` is
    /// true for a serializable read.
    #[must_use]
    pub fn on_served(&self, requested: Time, weak: bool) -> Option<Violation> {
        let lost = self.lost? + if weak { WEAK } else { Duration::ZERO };
        let what = || {
            format!(
                "the request succeeded, although the permission had been revoked {:.1?} earlier",
                requested - lost
            )
        };
        (requested > lost).then(|| Violation::new("permissions", what()))
    }

    /// Checks a read of all keys, which must not change while the permission is revoked.
    pub fn on_read(&mut self, requested: Time, found: &[u64]) -> Option<Violation> {
        self.lost.filter(|lost| requested > *lost)?;
        let held: &[u64] = self.held.get_or_insert_with(|| found.to_vec());
        let what = || {
            format!(
                "the keys changed while no user could write them: from [{}] to [{}]",
                describe::list(held),
                describe::list(found)
            )
        };
        (held != found).then(|| Violation::new("permissions", what()))
    }
}

/// Checks the response to an anonymous request that was sent after authentication was enabled.
#[must_use]
pub fn check_anonymous(node: usize, response: &Response) -> Option<Violation> {
    match response {
        // A lagging node may reject a member removal based on its outdated view of the shards.
        Response::Error(_)
        | Response::Blocked(_)
        | Response::Unchanged(
            MemberError::NoMajority | MemberError::HoldsShards | MemberError::TooFewHolders,
        ) => None,
        served => {
            let what = format!(
                "{} served an anonymous request while authentication was enabled: {}",
                name(node),
                describe::response(served)
            );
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
        let rejected =
            Response::Error(node::event::RequestError::Forbidden(Forbidden::Unauthenticated));
        assert!(
            check_anonymous(0, &rejected).is_none()
                && check_anonymous(0, &Response::Done).is_some()
        );
    }

    #[test]
    fn request_served_after_permission_revocation_is_detected() {
        let mut permission = ExpectedPermission::default();
        assert!(permission.on_served(at(9), false).is_none(), "the permission was never revoked");
        permission.on_lost(at(10));
        assert!(permission.on_served(at(9), false).is_none(), "sent before the revocation");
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
        assert!(permission.on_read(at(9), &[1]).is_none(), "read before the revocation");
        assert!(permission.on_read(at(11), &[1, 2]).is_none());
        assert!(permission.on_read(at(12), &[1, 2, 3]).is_some());
        permission.on_given();
        assert!(permission.on_read(at(13), &[1, 2, 3]).is_none());
    }
}
