//! Simulates the network between nodes: delay, loss and temporary partitions.
//!
//! Each traffic class between two nodes is a separate connection. Frames on a connection arrive in
//! order, unless one is randomly selected for reordering.

use crate::params::NetParams;
use crate::record::Link;
use crate::record::counts::Counts;
use base::Time;
use base::prng::Prng;
use bytes::Bytes;
use core::time::Duration;
use node::event::Class;
use std::collections::BTreeMap;

/// A network fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cut {
    /// Drops all frames to and from this node.
    Isolate(usize),
    /// Drops all frames from the first node to the second.
    OneWay(usize, usize),
    /// Drops all frames on these links.
    Links(Links),
    /// Takes the link between two nodes down and up again, switching at the given interval.
    Flap(usize, usize, Duration),
    /// Delays all frames between two nodes by up to the given duration.
    Slow(usize, usize, Duration),
}

/// A set of directed links.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Links([u16; Self::NODES_MAX]);

impl Links {
    /// The number of nodes that the set can represent. Links of any further nodes are ignored.
    const NODES_MAX: usize = u16::BITS as usize;

    /// Returns the set with the given link added.
    #[must_use]
    pub fn and(mut self, from: usize, to: usize) -> Self {
        if let Some(receivers) = self.0.get_mut(from).filter(|_| to < Self::NODES_MAX) {
            *receivers |= 1 << to;
        }
        self
    }

    /// Returns true if the set contains the given link.
    #[must_use]
    pub fn has(self, from: usize, to: usize) -> bool {
        to < Self::NODES_MAX && self.0.get(from).is_some_and(|receivers| receivers & 1 << to != 0)
    }

    /// Iterates over the links in the set.
    pub fn all(self) -> impl Iterator<Item = (usize, usize)> {
        let pairs =
            (0..Self::NODES_MAX).flat_map(|from| (0..Self::NODES_MAX).map(move |to| (from, to)));
        pairs.filter(move |(from, to)| self.has(*from, *to))
    }
}

impl Cut {
    fn stops(self, now: Time, from: usize, to: usize) -> bool {
        match self {
            Self::Isolate(node) => node == from || node == to,
            Self::OneWay(a, b) => a == from && b == to,
            Self::Links(links) => links.has(from, to),
            Self::Flap(a, b, turn) => {
                let turns = u128::from(now.0) / turn.as_nanos().max(1);
                joins(a, b, Link { from, to }) && turns % 2 == 1
            }
            Self::Slow(..) => false,
        }
    }

    fn delays(self, from: usize, to: usize) -> Option<Duration> {
        match self {
            Self::Slow(a, b, late) if joins(a, b, Link { from, to }) => Some(late),
            _ => None,
        }
    }

    /// Returns the nodes that the fault affects.
    #[must_use]
    pub fn nodes(self) -> Vec<usize> {
        match self {
            Self::Isolate(node) => vec![node],
            Self::OneWay(a, b) | Self::Flap(a, b, _) | Self::Slow(a, b, _) => vec![a, b],
            Self::Links(links) => links.all().flat_map(|(from, to)| [from, to]).collect(),
        }
    }
}

fn joins(a: usize, b: usize, Link { from, to }: Link) -> bool {
    (a, b) == (from, to) || (b, a) == (from, to)
}

/// The metadata of a frame in flight.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FrameRoute {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) class: Class,
    pub(crate) sent: Time,
    /// The connection number, if the run simulates TCP.
    pub(crate) connection: u64,
    /// The original checksum, if the frame was corrupted.
    pub(crate) sum: Option<u32>,
}

/// The simulated network, including its active faults.
#[derive(Debug)]
pub struct SimNetwork {
    params: NetParams,
    prng: Prng,
    /// The maximum time for which a partition may hold back a frame.
    hold: Duration,
    cuts: BTreeMap<u64, Cut>,
    last: BTreeMap<(Link, Class), Time>,
    /// The time when each connection last broke. Frames that were in flight at that time are lost.
    ended: BTreeMap<(usize, usize, Class), Time>,
}

impl SimNetwork {
    /// Creates a network without partitions.
    #[must_use]
    pub fn new(params: NetParams, hold: Duration, prng: Prng) -> Self {
        let cuts = BTreeMap::new();
        let last = BTreeMap::new();
        let ended = BTreeMap::new();
        Self { params, prng, hold, cuts, last, ended }
    }

    /// Returns the arrival times of a frame that is sent now: none if it is lost, and two if it is
    /// duplicated.
    pub fn send(&mut self, now: Time, link: Link, class: Class, counts: &mut Counts) -> Vec<Time> {
        counts.frames += 1;
        if !self.passes(now, link.from, link.to) {
            return self.stopped(now, counts);
        }
        if self.prng.chance(self.params.loss, 10_000) {
            counts.lost += 1;
            return Vec::new();
        }
        let mut arrivals = vec![self.arrival(now, link, class, counts)];
        if self.prng.chance(self.params.twice, 10_000) {
            counts.twice += 1;
            arrivals.push(self.arrival(now, link, class, counts));
        }
        arrivals
    }

    /// Returns true if a frame can currently travel from `from` to `to`.
    #[must_use]
    pub fn passes(&self, now: Time, from: usize, to: usize) -> bool {
        !self.cuts.values().any(|cut| cut.stops(now, from, to))
    }

    /// Sometimes returns a copy of the frame with a few bits flipped.
    pub(crate) fn corrupt(&mut self, frame: &Bytes) -> Option<Bytes> {
        if self.params.corrupt == 0 || !self.prng.chance(self.params.corrupt, 10_000) {
            return None;
        }
        let mut bytes = frame.to_vec();
        for _ in 0..self.prng.between(1, 3) {
            let at = self.prng.below(bytes.len().max(1) as u64);
            let bit = self.prng.below(8);
            bytes.get_mut(at as usize).into_iter().for_each(|byte| *byte ^= 1 << bit);
        }
        Some(bytes.into())
    }

    /// Breaks the connection that `route` uses.
    pub(crate) fn end(&mut self, now: Time, route: &FrameRoute) {
        self.ended.insert((route.from, route.to, route.class), now);
    }

    /// Returns true if the frame's connection has broken since the frame was sent.
    pub(crate) fn ended(&self, route: &FrameRoute) -> bool {
        let ended = self.ended.get(&(route.from, route.to, route.class));
        ended.is_some_and(|ended| *ended >= route.sent)
    }

    /// Starts a network fault, which lasts until [`SimNetwork::heal_one`] is called with the same
    /// name.
    pub fn cut(&mut self, name: u64, cut: Cut) {
        self.cuts.insert(name, cut);
    }

    /// Ends a network fault.
    pub fn heal_one(&mut self, name: u64) {
        self.cuts.remove(&name);
    }

    /// Ends all network faults. From now on every frame arrives exactly once and in order.
    pub fn heal(&mut self) {
        self.cuts.clear();
        self.params =
            NetParams { loss: 0, twice: 0, reorder: 0, corrupt: 0, ..self.params.clone() };
    }

    /// Handles a frame that is sent into a partition. It is usually lost, but may arrive late, as
    /// on a stalled connection.
    fn stopped(&mut self, now: Time, counts: &mut Counts) -> Vec<Time> {
        if self.prng.chance(1, 4) {
            counts.held += 1;
            return vec![now + self.prng.span(Duration::ZERO, self.hold)];
        }
        counts.lost += 1;
        Vec::new()
    }

    /// Returns a random extra delay for a frame if its link is currently slow.
    pub(crate) fn late(&mut self, from: usize, to: usize) -> Duration {
        self.late_max(from, to).map_or(Duration::ZERO, |late| self.prng.span(late / 2, late))
    }

    /// Returns the maximum extra delay on a link, or `None` if the link is not slow.
    pub(crate) fn late_max(&self, from: usize, to: usize) -> Option<Duration> {
        self.cuts.values().filter_map(|cut| cut.delays(from, to)).max()
    }

    fn arrival(&mut self, now: Time, link: Link, class: Class, counts: &mut Counts) -> Time {
        let late = self.late(link.from, link.to);
        let delay = late + self.prng.span(self.params.delay_min, self.params.delay_max);
        if self.prng.chance(self.params.reorder, 10_000) {
            counts.reordered += 1;
            return now + delay * u32::try_from(self.prng.below(8)).unwrap_or(1);
        }
        let last = self.last.entry((link, class)).or_default();
        *last = (*last + Duration::from_nanos(1)).max(now + delay);
        *last
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::checksum::crc32c;

    const MS: Duration = Duration::from_millis(1);

    fn net(corrupt: u64) -> SimNetwork {
        let params =
            NetParams { delay_min: MS, delay_max: MS, loss: 0, twice: 0, reorder: 0, corrupt };
        SimNetwork::new(params, MS, Prng::new(1))
    }

    #[test]
    fn partition_blocks_only_the_listed_directed_links() {
        let mut net = net(0);
        net.cut(1, Cut::Links(Links::default().and(0, 1).and(2, 0)));
        let passes = |net: &SimNetwork, from, to| net.passes(Time(5), from, to);
        assert!(!passes(&net, 0, 1) && passes(&net, 1, 0));
        assert!(!passes(&net, 2, 0) && passes(&net, 0, 2) && passes(&net, 1, 2));
        net.heal_one(1);
        assert!(passes(&net, 0, 1) && passes(&net, 2, 0));
    }

    #[test]
    fn flapping_link_alternates_and_slow_link_adds_delay() {
        let mut net = net(0);
        net.cut(1, Cut::Flap(0, 1, MS));
        let at = |net: &SimNetwork, ms: u32| net.passes(Time::ZERO + MS * ms, 1, 0);
        assert_eq!([0, 1, 2, 3].map(|ms| at(&net, ms)), [true, false, true, false]);
        assert!(net.passes(Time::ZERO + MS, 0, 2));
        net.heal_one(1);
        net.cut(2, Cut::Slow(0, 1, MS * 100));
        let mut counts = Counts::default();
        let mut arrives = |from, to| {
            net.send(Time::ZERO, Link { from, to }, Class::Urgent, &mut counts)
                .first()
                .copied()
                .expect("it arrives")
        };
        assert!(arrives(1, 0) >= Time::ZERO + MS * 51);
        assert_eq!(arrives(1, 2), Time::ZERO + MS);
    }

    #[test]
    fn corruption_changes_the_frame_checksum() {
        let frame = Bytes::from_static(b"any frame at all");
        let mut net = net(10_000);
        let corrupted = (0..200).map(|_| net.corrupt(&frame).expect("every frame is corrupted"));
        // Two flips of the same bit cancel each other.
        let changed: Vec<Bytes> = corrupted.filter(|corrupted| *corrupted != frame).collect();
        assert!(changed.len() > 190, "{} frames changed", changed.len());
        assert!(changed.iter().all(|changed| crc32c(changed) != crc32c(&frame)));
    }
}
