//! Parses a call's deadline from its `grpc-timeout` header.

use api::etcd::error::{Code, Status};
use http::{HeaderMap, HeaderName};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

const GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// The maximum number of digits that gRPC allows in a timeout.
const DIGITS_MAX: usize = 8;

/// Upper bound on timeouts, because an eight-digit number of hours could overflow the clock.
const LONGEST: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// Returns the call's deadline, if it has one.
pub(crate) fn deadline(headers: &HeaderMap) -> Result<Option<Instant>, Status> {
    let Some(timeout) = headers.get(GRPC_TIMEOUT) else { return Ok(None) };
    let wait = timeout.to_str().ok().and_then(wait).ok_or_else(|| {
        let why = format!("malformed grpc-timeout: {timeout:?}");
        Status::new(Code::Internal, why)
    })?;
    Ok(Instant::now().checked_add(wait.min(LONGEST)))
}

/// Waits until the deadline. Never completes if there is no deadline.
pub(crate) async fn until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// Returns true if the deadline is set and has passed.
pub(crate) fn has_passed(deadline: Option<Instant>) -> bool {
    deadline.is_some_and(|deadline| deadline <= Instant::now())
}

/// Returns the error for an expired deadline.
pub(crate) fn exceeded() -> Status {
    Status::new(Code::DeadlineExceeded, "context deadline exceeded")
}

fn wait(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > DIGITS_MAX || !digits.bytes().all(|b| b.is_ascii_digit())
    {
        return None;
    }
    let count: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(count * 60 * 60),
        "M" => Duration::from_secs(count * 60),
        "S" => Duration::from_secs(count),
        "m" => Duration::from_millis(count),
        "u" => Duration::from_micros(count),
        "n" => Duration::from_nanos(count),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grpc_timeout_accepts_every_unit_and_rejects_malformed_values() {
        let table = [
            ("1H", Some(Duration::from_secs(3600))),
            ("2M", Some(Duration::from_secs(120))),
            ("3S", Some(Duration::from_secs(3))),
            ("4m", Some(Duration::from_millis(4))),
            ("5u", Some(Duration::from_micros(5))),
            ("00000006n", Some(Duration::from_nanos(6))),
            ("", None),
            ("S", None),
            ("1", None),
            ("-1S", None),
            ("1s", None),
            ("123456789S", None),
            ("1\u{e9}", None),
        ];
        for (text, expected) in table {
            assert_eq!(wait(text), expected, "{text}");
        }
    }

    #[test]
    fn largest_grpc_timeout_does_not_overflow_the_deadline() {
        let mut headers = HeaderMap::new();
        headers.insert(GRPC_TIMEOUT, http::HeaderValue::from_static("99999999H"));
        assert!(deadline(&headers).unwrap().is_some());
        headers.insert(GRPC_TIMEOUT, http::HeaderValue::from_static("soon"));
        assert_eq!(deadline(&headers).unwrap_err().code, Code::Internal);
        assert_eq!(deadline(&HeaderMap::new()), Ok(None));
    }
}
