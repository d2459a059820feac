//! Simulates TCP connections as ordered streams with a delay and a bandwidth. Each pair of nodes
//! has one connection per traffic class.

use base::{NodeId, Time};
use node::event::{Class, Event};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The high and low watermarks for unsent bytes. A connection stops accepting data at the first,
/// and resumes at the second.
const CAPACITY: [usize; 2] = [1 << 20, 256 << 10];

/// Identifies a connection by its sender, receiver and traffic class.
type Name = (usize, usize, Class);

/// The properties of all connections, and the frames in flight.
#[derive(Debug)]
pub(crate) struct Links {
    /// The one-way delay.
    pub(crate) delay: Duration,
    /// The bandwidth in bytes per second.
    pub(crate) rate: u64,
    /// The (sender, receiver) pairs whose frames are silently dropped.
    pub(crate) dead: BTreeSet<(usize, usize)>,
    /// How often nodes dialled spare connections. `replaced` counts how often they switched to
    /// them.
    pub(crate) dialled: usize,
    pub(crate) replaced: usize,
    lines: BTreeMap<Name, Line>,
}

#[derive(Debug, Default)]
struct Line {
    to: Option<NodeId>,
    frames: VecDeque<(Time, Event)>,
    /// The time at which the last queued byte is sent.
    busy: Time,
    bytes: usize,
    full: bool,
}

impl Links {
    pub(crate) fn new(delay: Duration, rate: u64) -> Self {
        Self { delay, rate, dead: BTreeSet::new(), replaced: 0, dialled: 0, lines: BTreeMap::new() }
    }

    /// Returns the number of bytes sent from one node to another in this class.
    pub(crate) fn bytes(&self, from: usize, to: usize, class: Class) -> usize {
        self.lines.get(&(from, to, class)).map_or(0, |line| line.bytes)
    }

    /// Queues a frame on a connection. Returns true if the connection is now full.
    pub(crate) fn send(&mut self, now: Time, name: Name, to: NodeId, frame: Event) -> bool {
        let Event::Frame { frame: body, .. } = &frame else { unreachable!("frames are sent") };
        let leaves = self.takes(body.len());
        let most = self.takes(CAPACITY[0]);
        let line = self.lines.entry(name).or_default();
        line.to = Some(to);
        line.busy = line.busy.max(now) + leaves;
        line.bytes += body.len();
        if !self.dead.contains(&(name.0, name.1)) {
            line.frames.push_back((line.busy + self.delay, frame));
        }
        let fills = !line.full && line.busy > now + most;
        line.full |= fills;
        fills
    }

    /// Keeps a connection busy with other data until `until`.
    pub(crate) fn occupy(&mut self, name: Name, until: Time) {
        self.lines.entry(name).or_default().busy = until;
    }

    /// Drops all frames in flight from one node to another.
    pub(crate) fn cut(&mut self, now: Time, from: usize, to: usize) {
        for ((a, b, _), line) in &mut self.lines {
            if (*a, *b) == (from, to) {
                line.busy = now;
                line.full = false;
                line.frames.clear();
            }
        }
    }

    /// Replaces the connections from one node to another.
    pub(crate) fn replace(&mut self, now: Time, from: usize, to: usize) {
        self.cut(now, from, to);
        self.dead.remove(&(from, to));
        self.replaced += 1;
    }

    /// Returns the time of the next event.
    pub(crate) fn next(&self) -> Option<Time> {
        let frames = self.lines.values().filter_map(|line| Some(line.frames.front()?.0));
        let drained = self.lines.values().filter(|line| line.full).map(|line| self.drained(line));
        frames.chain(drained).min()
    }

    /// Returns the events that are due by `now`, each with its receiving node.
    pub(crate) fn due(&mut self, now: Time) -> Vec<(usize, Event)> {
        let mut due = Vec::new();
        let drained: Vec<Name> = { self.lines.iter() }
            .filter(|(_, line)| line.full && self.drained(line) <= now)
            .map(|(name, _)| *name)
            .collect();
        for ((from, to, class), line) in &mut self.lines {
            while line.frames.front().is_some_and(|(at, _)| *at <= now) {
                due.extend(line.frames.pop_front().map(|(_, frame)| (*to, frame)));
            }
            if drained.contains(&(*from, *to, *class)) {
                line.full = false;
                let peer = line.to.expect("something was sent");
                due.push((*from, Event::Capacity { peer, class: *class, free: true }));
            }
        }
        due
    }

    /// Returns the time at which a connection has drained enough to accept more data.
    fn drained(&self, line: &Line) -> Time {
        let least = u64::try_from(self.takes(CAPACITY[1]).as_nanos()).expect("it is short");
        Time(line.busy.0.saturating_sub(least))
    }

    fn takes(&self, bytes: usize) -> Duration {
        Duration::from_nanos(bytes as u64 * 1_000_000_000 / self.rate)
    }
}
