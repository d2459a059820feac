//! Connections as TCP makes them: ordered streams with a delay and a width, of each class one
//! between each two nodes.

use base::{NodeId, Time};
use node::event::{Class, Event};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// Unsent bytes from which on a connection takes no more, and those from which on it does again.
const ROOM: [usize; 2] = [1 << 20, 256 << 10];

/// Who sends, where it arrives, and what for.
type Name = (usize, usize, Class);

/// What all connections are like, and what is on its way.
#[derive(Debug)]
pub(crate) struct Links {
    /// One way.
    pub(crate) delay: Duration,
    /// Bytes in a second.
    pub(crate) rate: u64,
    /// From where to where nothing arrives, and nobody was told.
    pub(crate) dead: BTreeSet<(usize, usize)>,
    /// How often nodes wanted connections dialled beside others, and to take their place.
    pub(crate) dialled: usize,
    pub(crate) replaced: usize,
    lines: BTreeMap<Name, Line>,
}

#[derive(Debug, Default)]
struct Line {
    to: Option<NodeId>,
    frames: VecDeque<(Time, Event)>,
    /// When the last byte leaves.
    busy: Time,
    bytes: usize,
    full: bool,
}

impl Links {
    pub(crate) fn new(delay: Duration, rate: u64) -> Self {
        Self { delay, rate, dead: BTreeSet::new(), replaced: 0, dialled: 0, lines: BTreeMap::new() }
    }

    /// The bytes that went from one node to another one.
    pub(crate) fn bytes(&self, from: usize, to: usize, class: Class) -> usize {
        self.lines.get(&(from, to, class)).map_or(0, |line| line.bytes)
    }

    /// A frame enters a connection. Says whether that can take no more now.
    pub(crate) fn send(&mut self, now: Time, name: Name, to: NodeId, frame: Event) -> bool {
        let Event::Frame { frame: body, .. } = &frame else { unreachable!("frames are sent") };
        let leaves = self.takes(body.len());
        let most = self.takes(ROOM[0]);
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

    /// A connection is busy with other data until then.
    pub(crate) fn occupy(&mut self, name: Name, until: Time) {
        self.lines.entry(name).or_default().busy = until;
    }

    /// What is on its way from one node to another one is lost.
    pub(crate) fn cut(&mut self, now: Time, from: usize, to: usize) {
        for ((a, b, _), line) in &mut self.lines {
            if (*a, *b) == (from, to) {
                line.busy = now;
                line.full = false;
                line.frames.clear();
            }
        }
    }

    /// New connections take the place of those from one node to another one.
    pub(crate) fn replace(&mut self, now: Time, from: usize, to: usize) {
        self.cut(now, from, to);
        self.dead.remove(&(from, to));
        self.replaced += 1;
    }

    /// When something happens next.
    pub(crate) fn next(&self) -> Option<Time> {
        let frames = self.lines.values().filter_map(|line| Some(line.frames.front()?.0));
        let drained = self.lines.values().filter(|line| line.full).map(|line| self.drained(line));
        frames.chain(drained).min()
    }

    /// What has happened by now, and to whom.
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

    /// When so little waits that the connection takes more.
    fn drained(&self, line: &Line) -> Time {
        let least = u64::try_from(self.takes(ROOM[1]).as_nanos()).expect("it is short");
        Time(line.busy.0.saturating_sub(least))
    }

    fn takes(&self, bytes: usize) -> Duration {
        Duration::from_nanos(bytes as u64 * 1_000_000_000 / self.rate)
    }
}
