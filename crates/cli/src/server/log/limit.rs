//! Rate-limits each log call site, so that a remotely triggered event cannot fill a disk.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::{Duration, Instant};
use tracing::callsite::Identifier;

/// Each call site may log a burst of this many lines, and then one line per [`INTERVAL`].
const BURST: u64 = 100;
const INTERVAL: Duration = Duration::from_secs(10);

/// A token bucket for each call site. The map's size is bounded by the number of call sites.
#[derive(Debug, Default)]
pub(super) struct Limit {
    places: Mutex<HashMap<Identifier, CallSite>>,
}

#[derive(Debug)]
struct CallSite {
    /// The number of lines that may be logged immediately.
    credit: u64,
    /// The time of the last refill.
    credited: Instant,
    suppressed: u64,
}

impl Limit {
    /// Returns `None` if the line should be suppressed. Otherwise, returns the number of lines
    /// suppressed since the last one.
    pub(super) fn admit(&self, place: Identifier, now: Instant) -> Option<u64> {
        let mut places = self.places.lock();
        let place =
            places.entry(place).or_insert(CallSite { credit: BURST, credited: now, suppressed: 0 });
        let passed = now.saturating_duration_since(place.credited).as_secs() / INTERVAL.as_secs();
        place.credited += INTERVAL * u32::try_from(passed).unwrap_or(u32::MAX);
        place.credit = place.credit.saturating_add(passed).min(BURST);
        if place.credit == 0 {
            place.suppressed += 1;
            return None;
        }
        place.credit -= 1;
        Some(std::mem::take(&mut place.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing::Metadata;
    use tracing::callsite::Callsite;
    use tracing::subscriber::Interest;

    struct Here;

    impl Callsite for Here {
        fn set_interest(&self, _: Interest) {}
        fn metadata(&self) -> &Metadata<'_> {
            unreachable!("the test never reads the metadata")
        }
    }

    #[test]
    fn a_flood_is_limited_and_suppressed_lines_are_counted() {
        let limit = Limit::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let admit = |seconds| limit.admit(Identifier(&Here), at(seconds));
        for _ in 0..BURST {
            assert_eq!(admit(0), Some(0));
        }
        assert_eq!([admit(0), admit(9), admit(10), admit(19)], [None, None, Some(2), None]);
        assert_eq!([admit(3600), admit(3600)], [Some(1), Some(0)]);
    }
}
