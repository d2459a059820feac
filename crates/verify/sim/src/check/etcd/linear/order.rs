//! Tracks the lowest log position that real-time order allows a new request to observe.

use crate::record::history::Timestamp;
use std::collections::BTreeSet;

/// Tracks responses by completion time, and the highest log position among those that have
/// completed.
#[derive(Clone, Debug, Default)]
pub struct RealTimeBound {
    ends: BTreeSet<(Timestamp, usize)>,
    floor: usize,
}

impl RealTimeBound {
    /// Records a response at time `at` that reflects at least this log position.
    pub fn add(&mut self, at: Timestamp, place: usize) {
        self.ends.insert((at, place));
    }

    /// Returns the lowest position that a request starting at `begin` may observe. Calls must be
    /// made in order of start time.
    pub fn at(&mut self, begin: Timestamp) -> usize {
        while let Some((_, place)) = self.ends.first().copied().filter(|(at, _)| *at < begin) {
            self.floor = self.floor.max(place);
            self.ends.pop_first();
        }
        self.floor
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Time;

    #[test]
    fn real_time_bound_counts_only_completed_operations() {
        let at = |order| Timestamp { time: Time(order), order };
        let mut floor = RealTimeBound::default();
        floor.add(at(5), 7);
        floor.add(at(3), 9);
        assert_eq!(floor.at(at(3)), 0);
        assert_eq!(floor.at(at(4)), 9);
        assert_eq!(floor.at(at(6)), 9);
    }
}
