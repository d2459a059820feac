//! Measures round-trip times by piggybacking timestamps on heartbeats, as RTCP does (RFC 3550,
//! section 6.4.1).
//!
//! Each heartbeat carries its own send time, echoes the peer's last send time, and reports how long
//! ago that timestamp arrived. The clocks do not need to be synchronized, because a node only
//! compares readings of its own clock.
//!
//! ```text
//!   A sends at 500 ms    --- sent = 500 ---------------->  B
//!                                                          B waits 70 ms for its next tick
//!   A receives at 610 ms <-- echo = (500, held 70 ms) ---  B
//!
//!   round trip = 610 - 500 - 70 = 40 ms
//! ```

use alloc::collections::BTreeMap;
use base::{NodeId, Time};
use core::time::Duration;

/// The timestamps in a heartbeat. A node only interprets readings of its own clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Stamp {
    /// A random ID that the sender's process chose at startup.
    pub(crate) process: u64,
    /// The send time, on the sender's clock.
    pub(crate) sent: Time,
    /// The send time of the last stamp from the receiver (on the receiver's clock), and the time
    /// elapsed since that stamp arrived.
    pub(crate) echo: Option<(Time, Duration)>,
}

/// The stamps received from peers and the resulting measurements.
#[derive(Debug)]
pub(crate) struct RoundTrips {
    /// The random ID of this process.
    process: u64,
    /// The last stamp from each peer, and its arrival time.
    heard: BTreeMap<NodeId, (Stamp, Time)>,
    /// The measurements since the last `take`.
    measured: BTreeMap<NodeId, Duration>,
}

impl RoundTrips {
    pub(crate) const fn new(process: u64) -> Self {
        Self { process, heard: BTreeMap::new(), measured: BTreeMap::new() }
    }

    /// Returns the random ID of this process.
    pub(crate) const fn own_process(&self) -> u64 {
        self.process
    }

    /// Returns the stamp to include in the next heartbeat to a peer.
    pub(crate) fn stamp(&self, now: Time, peer: NodeId) -> Stamp {
        let echo = self.heard.get(&peer).map(|(stamp, came)| (stamp.sent, now.since(*came)));
        Stamp { process: self.process, sent: now, echo }
    }

    /// Returns the process ID from the peer's most recent stamp.
    pub(crate) fn process(&self, peer: NodeId) -> Option<u64> {
        self.heard.get(&peer).map(|(stamp, _)| stamp.process)
    }

    /// Records a peer's stamp, and returns the round-trip time if the stamp contains a valid echo.
    pub(crate) fn on_stamp(&mut self, now: Time, from: NodeId, stamp: Stamp) -> Option<Duration> {
        self.heard.insert(from, (stamp, now));
        // An echoed time in the future must have been taken before this node restarted.
        let (sent, held) = stamp.echo.filter(|(sent, _)| *sent <= now)?;
        let round_trip = now.since(sent).saturating_sub(held);
        self.measured.insert(from, round_trip);
        Some(round_trip)
    }

    /// Forgets a disconnected peer, which may come back with a different clock.
    pub(crate) fn forget(&mut self, peer: NodeId) {
        self.heard.remove(&peer);
        self.measured.remove(&peer);
    }

    /// Returns and clears the latest measurement for each peer.
    pub(crate) fn take(&mut self) -> BTreeMap<NodeId, Duration> {
        core::mem::take(&mut self.measured)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: NodeId = NodeId(1);
    const TWO: NodeId = NodeId(2);

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    #[test]
    fn a_round_trip_does_not_depend_on_clock_offsets_or_on_how_long_the_peer_waits() {
        let mut one = RoundTrips::new(1);
        let mut two = RoundTrips::new(2);
        // The second node's clock is a minute ahead. The delay is 30 ms one way and 10 ms back.
        let here = Time::ZERO + ms(500);
        let there = Time::ZERO + ms(60_500);
        let first = one.stamp(here, TWO);
        assert_eq!(first.echo, None);
        two.on_stamp(there + ms(30), ONE, first);
        assert!(two.take().is_empty());
        let back = two.stamp(there + ms(100), ONE);
        one.on_stamp(here + ms(110), TWO, back);
        assert_eq!(one.take(), BTreeMap::from([(TWO, ms(40))]));
        assert_eq!((one.process(TWO), two.process(ONE)), (Some(2), Some(1)));
        assert!(one.take().is_empty(), "each measurement is returned only once");
        one.forget(TWO);
        assert_eq!(one.process(TWO), None);
        assert_eq!(one.stamp(here + ms(200), TWO).echo, None);
    }

    #[test]
    fn an_echo_from_an_earlier_process_is_ignored() {
        let mut one = RoundTrips::new(1);
        let echo = Some((Time::ZERO + ms(900), ms(5)));
        one.on_stamp(Time::ZERO + ms(20), TWO, Stamp { process: 2, sent: Time::ZERO, echo });
        assert!(one.take().is_empty());
    }
}
