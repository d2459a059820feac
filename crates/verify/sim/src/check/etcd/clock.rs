//! Checks that log time is monotonic and advances no faster than the fastest node clock.

use super::replay::Replay;
use crate::record::Violation;
use base::Time;

/// Checks the log time of every entry. `fast` is the highest clock rate, in thousandths of the rate
/// of simulated time. Simulated time starts at zero.
#[must_use]
pub fn check(replay: &Replay, fast: u64) -> Option<Violation> {
    let mut before = 0;
    for (place, step) in replay.steps.iter().enumerate() {
        let passed = step.at.time.since(Time::ZERO).as_millis() * u128::from(fast) / 1_000;
        if step.log_time < before || u128::from(step.log_time) > passed + 1 {
            let what = format!(
                "entry {place} has log time {} ms, but expected a time between {before} ms and \
                 {passed} ms",
                step.log_time
            );
            return Some(Violation::new("clock", what));
        }
        before = step.log_time;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{line, put, replay};
    use super::*;

    fn good(clocks: [u64; 2], fast: u64) -> bool {
        let mut lines = [line(None, None, 100, &put("a")), line(None, None, 200, &put("b"))];
        lines.iter_mut().zip(clocks).for_each(|(line, clock)| line.entry.log_time = clock);
        check(&replay(&lines), fast).is_none()
    }

    #[test]
    fn log_time_that_decreases_or_outruns_the_fastest_clock_is_detected() {
        assert!(good([100, 200], 1_000));
        assert!(good([7, 7], 1_000), "log time may stay the same");
        assert!(!good([50, 49], 1_000));
        assert!(!good([100, 219], 1_000));
        assert!(good([100, 219], 1_100));
    }
}
