//! Decides when a leader probes for lost messages. A live connection loses nothing and the node reports reconnects,
//! so this covers only unreported losses. It costs almost nothing if responses are merely late.
//!
//! Time is counted in heartbeats, and only while the follower responds to them: a partitioned or stalled follower
//! could not respond to anything else either. The interval doubles after each unanswered probe.

/// Heartbeats before the first probe.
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
    /// Counts a heartbeat. The previous one was answered, but the awaited response is still missing.
    pub(crate) const fn on_tick(&mut self) {
        self.ticks = self.ticks.saturating_add(1);
    }

    /// Returns whether a probe is due, and if so starts the next interval.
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
