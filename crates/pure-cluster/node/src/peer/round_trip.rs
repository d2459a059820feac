//! Measures round-trip times without extra requests. Each heartbeat carries its send time, the peer's last send time,
//! and the delay since that arrived (as in RTCP, RFC 3550, 6.4.1).

use alloc::collections::BTreeMap;
use base::{NodeId, Time};
use core::time::Duration;

/// The timestamps in a heartbeat. Each node interprets only the values of its own clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Stamp {
    /// Names the sender's process: drawn at random when it started.
    pub(crate) process: u64,
    /// The send time, on the sender's clock.
    pub(crate) sent: Time,
    /// The send time of the receiver's last stamp, on the receiver's clock, and how long the sender has held it.
    pub(crate) echo: Option<(Time, Duration)>,
}

/// The stamps received from peers and the resulting measurements.
#[derive(Debug)]
pub(crate) struct RoundTrips {
    /// This process.
    process: u64,
    /// The last stamp of each peer, and when it came.
    heard: BTreeMap<NodeId, (Stamp, Time)>,
    /// The measurements since the last `take`.
    measured: BTreeMap<NodeId, Duration>,
}

impl RoundTrips {
    pub(crate) const fn new(process: u64) -> Self {
        Self { process, heard: BTreeMap::new(), measured: BTreeMap::new() }
    }

    /// The random number that identifies this process.
    pub(crate) const fn own_process(&self) -> u64 {
        self.process
    }

    /// The stamp to send to a peer now.
    pub(crate) fn stamp(&self, now: Time, peer: NodeId) -> Stamp {
        let echo = self.heard.get(&peer).map(|(stamp, came)| (stamp.sent, now.since(*came)));
        Stamp { process: self.process, sent: now, echo }
    }

    /// Which process of a peer was heard last.
    pub(crate) fn process(&self, peer: NodeId) -> Option<u64> {
        self.heard.get(&peer).map(|(stamp, _)| stamp.process)
    }

    /// Records a peer's stamp. Returns the round trip that it measures, if any.
    pub(crate) fn on_stamp(&mut self, now: Time, from: NodeId, stamp: Stamp) -> Option<Duration> {
        self.heard.insert(from, (stamp, now));
        // A time in the future comes from this node's clock before a restart.
        let (sent, held) = stamp.echo.filter(|(sent, _)| *sent <= now)?;
        let round_trip = now.since(sent).saturating_sub(held);
        self.measured.insert(from, round_trip);
        Some(round_trip)
    }

    /// A node has gone, and may come back with another clock.
    pub(crate) fn forget(&mut self, peer: NodeId) {
        self.heard.remove(&peer);
        self.measured.remove(&peer);
    }

    /// Takes the newest measurement per peer since the last call.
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
        // The clock of the second is a minute ahead; 30 ms there, 10 ms back.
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
        assert!(one.take().is_empty(), "it is told once");
        one.forget(TWO);
        assert_eq!(one.process(TWO), None);
        assert_eq!(one.stamp(here + ms(200), TWO).echo, None);
    }

    #[test]
    fn an_echo_from_an_earlier_process_measures_nothing() {
        let mut one = RoundTrips::new(1);
        let echo = Some((Time::ZERO + ms(900), ms(5)));
        one.on_stamp(Time::ZERO + ms(20), TWO, Stamp { process: 2, sent: Time::ZERO, echo });
        assert!(one.take().is_empty());
    }
}
