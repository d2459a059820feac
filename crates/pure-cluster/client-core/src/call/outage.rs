//! Retries an entire call until an outage is over.
//!
//! A [`Call`](crate::Call) fails when it times out, or immediately if no member is reachable. That
//! is too early for one step of a long-running operation, such as one page of an upload. The caller
//! must ensure that its call is safe to apply twice.

use base::Time;
use core::time::Duration;
use proto::cause::{Cause, RetryAdvice};

/// The delay before a failed call is retried.
pub const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Returns the time at which to retry a call that failed with `cause`, or `None` if the failure is
/// final.
#[must_use]
pub fn next_retry_at(now: Time, cause: Cause, gives_up_at: Time) -> Option<Time> {
    let is_transient = cause.retry() == RetryAdvice::Elsewhere
        || matches!(cause, Cause::Failed | Cause::TooManyRequests);
    (is_transient && now < gives_up_at).then_some(now + RETRY_PAUSE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_retried_until_it_is_rejected_or_times_out() {
        let end = Time::ZERO + RETRY_PAUSE;
        for cause in [Cause::Unreachable, Cause::OutcomeUnknown, Cause::TooManyRequests] {
            assert_eq!(next_retry_at(Time::ZERO, cause, end), Some(end));
            assert_eq!(next_retry_at(end, cause, end), None);
        }
        assert_eq!(next_retry_at(Time::ZERO, Cause::PermissionDenied, end), None);
    }
}
