//! Repeats a whole call through an outage.
//!
//! A [`Call`](crate::Call) ends at its timeout, and at once if it reaches nobody. That is too soon for a step of longer
//! work, such as a page of an upload. The caller must know that its call does no harm if it takes effect twice.

use base::Time;
use core::time::Duration;
use proto::cause::{Cause, RetryAdvice};

/// The pause before a call that has failed is made again.
pub const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// When to repeat a call that has failed with this cause; `None` if that is its result.
#[must_use]
pub fn repetition_time(now: Time, cause: Cause, gives_up_at: Time) -> Option<Time> {
    let is_transient = cause.retry() == RetryAdvice::Elsewhere
        || matches!(cause, Cause::Failed | Cause::TooManyRequests);
    (is_transient && now < gives_up_at).then_some(now + RETRY_PAUSE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_repeated_until_it_is_refused_or_its_time_is_up() {
        let end = Time::ZERO + RETRY_PAUSE;
        for cause in [Cause::Unreachable, Cause::OutcomeUnknown, Cause::TooManyRequests] {
            assert_eq!(repetition_time(Time::ZERO, cause, end), Some(end));
            assert_eq!(repetition_time(end, cause, end), None);
        }
        assert_eq!(repetition_time(Time::ZERO, Cause::PermissionDenied, end), None);
    }
}
