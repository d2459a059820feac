//! Decides when a leader probes a follower for lost messages.
//!
//! A healthy connection does not lose messages and the node reports reconnections, so probes only
//! cover losses that go unreported. They cost almost nothing if the responses are merely late.
//!
//! The timer counts heartbeats, and only runs while the follower is responding to them, because a
//! partitioned or stalled follower could not respond to a probe either. The interval doubles after
//! each unanswered probe.

/// The number of heartbeats before the first probe.
const FIRST: u8 = 4;

/// The maximum number of heartbeats between probes.
const LONGEST: u8 = 64;

/// Counts the heartbeats spent waiting for a response.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ProbeTimer {
    ticks: u8,
    length: u8,
}

impl Default for ProbeTimer {
    fn default() -> Self {
        Self { ticks: 0, length: FIRST }
    }
}

impl ProbeTimer {
    /// Counts a heartbeat during which the follower was responsive but the expected response did
    /// not arrive.
    pub(crate) const fn on_tick(&mut self) {
        self.ticks = self.ticks.saturating_add(1);
    }

    /// Returns true if a probe is due, and starts the next interval in that case.
    pub(crate) fn take_due(&mut self) -> bool {
        let over = self.ticks >= self.length;
        if over {
            *self = Self { ticks: 0, length: LONGEST.min(self.length * 2) };
        }
        over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probe_interval_doubles_up_to_a_limit() {
        let mut probe_timer = ProbeTimer::default();
        let mut next = || {
            (1_u32..).find(|_| {
                probe_timer.on_tick();
                probe_timer.take_due()
            })
        };
        let pauses: Vec<_> = (0..7).filter_map(|_| next()).collect();
        assert_eq!(pauses, [4, 8, 16, 32, 64, 64, 64]);
    }
}
