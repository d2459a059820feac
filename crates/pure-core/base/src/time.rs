//! Time as a plain value. The pure crates never read a clock, so callers pass the current time in.

use core::fmt;
use core::ops::{Add, AddAssign, Sub};
use core::time::Duration;

/// A point in time on a monotonic clock, in nanoseconds. The clock starts at system boot in
/// production, and at zero in the simulator.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Time(pub u64);

impl Time {
    /// The clock's origin.
    pub const ZERO: Self = Self(0);

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is in the future.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// Like [`Self::since`], but in whole milliseconds.
    #[must_use]
    pub const fn millis_since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0) / 1_000_000
    }
}

impl Add<Duration> for Time {
    type Output = Self;
    fn add(self, span: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl AddAssign<Duration> for Time {
    fn add_assign(&mut self, span: Duration) {
        *self = *self + span;
    }
}

impl Sub for Time {
    type Output = Duration;
    fn sub(self, earlier: Self) -> Duration {
        self.since(earlier)
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:06}ms", self.0 / 1_000_000, self.0 % 1_000_000)
    }
}

impl fmt::Debug for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Returns the earlier of two deadlines. `None` means that there is no deadline.
#[must_use]
pub fn earliest(a: Option<Time>, b: Option<Time>) -> Option<Time> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (one, other) => one.or(other),
    }
}

/// Parses a duration in the syntax of Go's `time.ParseDuration`, such as `1m30s`, `0.5s` or `0`.
/// Returns `None` if the text is malformed or the duration is negative or too large.
#[must_use]
pub fn parse_duration(text: &str) -> Option<Duration> {
    let is_number = |sign: char| sign.is_ascii_digit() || sign == '.';
    let mut rest = text.strip_prefix(['+', '-']).unwrap_or(text);
    if rest == "0" {
        return Some(Duration::ZERO);
    }
    let mut sum = 0u128;
    loop {
        let (number, tail) = rest.split_at(rest.find(|sign| !is_number(sign))?);
        let (unit, tail) = tail.split_at(tail.find(is_number).unwrap_or(tail.len()));
        sum = sum.checked_add(nanoseconds(number, unit)?)?;
        rest = tail;
        if rest.is_empty() {
            let sum = i64::try_from(sum).ok().filter(|sum| *sum == 0 || !text.starts_with('-'))?;
            return Some(Duration::from_nanos(sum.cast_unsigned()));
        }
    }
}

fn nanoseconds(number: &str, unit: &str) -> Option<u128> {
    let unit = match unit {
        "ns" => 1,
        // Accept both the micro sign and the Greek letter mu.
        "us" | "\u{b5}s" | "\u{3bc}s" => 1_000,
        "ms" => 1_000_000,
        "s" => 1_000_000_000,
        "m" => 60_000_000_000,
        "h" => 3_600_000_000_000,
        _ => return None,
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let fraction = (!fraction.contains('.')).then_some(fraction.get(..18).unwrap_or(fraction))?;
    let digits: u128 = [whole, fraction].concat().parse().ok()?;
    Some(digits.checked_mul(unit)? / 10u128.pow(fraction.len() as u32))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed_as_in_go() {
        for (text, ns) in [
            ("0", 0),
            ("-0s", 0),
            ("500ms", 500_000_000),
            ("+1m30s", 90_000_000_000),
            ("1.5s250000us1ns", 1_750_000_001),
            ("1\u{b5}s1\u{3bc}s", 2_000),
            (".5s5.s", 5_500_000_000),
            ("0.3333333333333333333333333333333333333333s", 333_333_333),
            ("2562047h47m16.854775807s", i64::MAX as u64),
        ] {
            assert_eq!(parse_duration(text), Some(Duration::from_nanos(ns)), "{text}");
        }
        let malformed = ["", "+", "5", "00", "s", "5 s", "5s3", "1.2.3s", ".s", "1d", "1s-1s"];
        let out_of_range = ["-5s", "2562047h47m16.854775808s", "99999999999999999999s"];
        for text in malformed.into_iter().chain(out_of_range) {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }
}
