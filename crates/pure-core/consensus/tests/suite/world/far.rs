//! A test cluster on a wide-area network with slow disks.
//!
//! Connections behave like TCP streams with a fixed delay and bandwidth. Each pair of nodes has one
//! connection for bulk messages and one for all other messages.

use super::{Flight, TIMING, World};
use base::{Lsn, NodeId, Time};
use consensus::contract::Input;
use consensus::message::ProtocolMessage;
use consensus::protocol::ProtocolKind;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The per-message overhead of the frame and the group header, in bytes.
const OVERHEAD: usize = 30;

/// The high and low watermarks for unsent bytes. A connection stops accepting entries at the first,
/// and resumes at the second.
const CAPACITY: [usize; 2] = [1 << 20, 256 << 10];

/// The properties shared by all connections.
#[derive(Clone, Copy, Debug)]
pub struct Links {
    /// The one-way delay.
    pub delay: Duration,
    /// The bandwidth, in bytes per second.
    pub rate: u64,
}

/// Identifies a connection by its sender, its receiver, and whether it is the bulk connection.
type Name = (NodeId, NodeId, bool);

#[derive(Debug, Default)]
struct Line {
    /// The messages in flight, with their arrival times.
    messages: VecDeque<(Time, ProtocolMessage)>,
    /// The time at which the last queued byte will have been sent.
    busy: Time,
    bytes: usize,
    full: bool,
    /// The number of upcoming messages to drop silently, which a real connection would never do.
    loses: usize,
}

pub struct Far {
    pub world: World,
    pub links: Links,
    /// The duration of a disk sync.
    pub sync: Duration,
    lines: BTreeMap<Name, Line>,
    /// The sync in progress on each node, with its completion time and the last LSN that it covers.
    syncs: BTreeMap<NodeId, (Time, Lsn)>,
    tick: Time,
}

impl Far {
    pub fn new(kind: ProtocolKind, links: Links, sync: Duration) -> Self {
        super::choose_mutant();
        let mut world = World::new(kind, 3, 3);
        world.elect(1);
        (1..=3).for_each(|id| world.slow_disk(id, true));
        let tick = world.now;
        let lines = BTreeMap::new();
        let syncs = BTreeMap::new();
        Self { world, links, sync, lines, syncs, tick }
    }

    /// Returns the number of bytes sent from node `from` to node `to`.
    pub fn bytes(&self, from: u64, to: u64) -> usize {
        let lines = self.lines.iter().filter(|((a, b, _), _)| (a.0, b.0) == (from, to));
        lines.map(|(_, line)| line.bytes).sum()
    }

    /// Replaces both connections from `from` to `to`. Messages in flight are lost, and the sender
    /// is notified.
    pub fn reconnect(&mut self, from: u64, to: u64) {
        for bulk in [false, true] {
            let from = NodeId(from);
            let peer = NodeId(to);
            let line = self.lines.entry((from, peer, bulk)).or_default();
            line.messages = VecDeque::new();
            line.busy = self.world.now;
            line.full = false;
            self.world.node(from.0).full.retain(|full| *full != peer);
            self.turn(from.0, Input::Lost { peer, bulk });
        }
    }

    /// Silently drops the next `count` bulk messages from `from` to `to`.
    pub fn lose(&mut self, from: u64, to: u64, count: usize) {
        self.lines.entry((NodeId(from), NodeId(to), true)).or_default().loses = count;
    }

    pub fn turn(&mut self, id: u64, input: Input) {
        self.world.turn(id, input);
        self.carry();
    }

    /// Runs the simulation for `span`.
    pub fn run(&mut self, span: Duration) {
        let end = self.world.now + span;
        while let Some(next) = self.next().filter(|next| *next <= end) {
            self.world.now = self.world.now.max(next);
            self.arrive();
            self.end_syncs();
            if self.tick <= self.world.now {
                self.tick = self.world.now + TIMING.heartbeat;
                (1..=3).for_each(|id| self.turn(id, Input::Tick));
            }
            for id in self.world.due() {
                self.turn(id, Input::Timeout);
            }
        }
        self.world.now = end;
    }

    fn next(&self) -> Option<Time> {
        let messages = self.lines.values().filter_map(|line| Some(line.messages.front()?.0));
        let syncs = self.syncs.values().map(|(end, _)| *end);
        let drained = self.lines.values().filter(|line| line.full).map(|line| self.drained(line));
        let own = [self.tick].into_iter().chain(self.world.next_deadline());
        messages.chain(syncs).chain(drained).chain(own).min()
    }

    fn arrive(&mut self) {
        let now = self.world.now;
        let names: Vec<Name> = self.lines.keys().copied().collect();
        for (from, to, bulk) in names {
            while let Some(line) = self.lines.get_mut(&(from, to, bulk))
                && line.messages.front().is_some_and(|(at, _)| *at <= now)
                && let Some((_, message)) = line.messages.pop_front()
            {
                self.turn(to.0, Input::ProtocolMessage { from, message });
            }
            let Some(line) = self.lines.get(&(from, to, bulk)) else { continue };
            if line.full && self.drained(line) <= now {
                self.lines.entry((from, to, bulk)).or_default().full = false;
                self.world.node(from.0).full.retain(|peer| *peer != to);
                self.turn(from.0, Input::Flush);
            }
        }
    }

    /// Returns the time at which the connection will have drained enough to accept more entries.
    fn drained(&self, line: &Line) -> Time {
        let least = self.takes(CAPACITY[1]);
        Time(line.busy.0.saturating_sub(
            u64::try_from(least.as_nanos()).expect("the duration should fit in a u64"),
        ))
    }

    fn takes(&self, bytes: usize) -> Duration {
        Duration::from_nanos(bytes as u64 * 1_000_000_000 / self.links.rate)
    }

    /// Queues the replicas' outgoing messages on their connections, and starts a sync on each idle
    /// disk that has pending writes.
    fn carry(&mut self) {
        let now = self.world.now;
        for Flight { from, to, message } in std::mem::take(&mut self.world.net) {
            let mut bytes = Vec::new();
            message.encode(&mut bytes);
            let bytes = bytes.len() + OVERHEAD;
            let leaves = self.takes(bytes);
            let most = self.takes(CAPACITY[0]);
            let bulk = message.is_bulk();
            let line = self.lines.entry((from, to, bulk)).or_default();
            if bulk && line.loses > 0 {
                line.loses -= 1;
                continue;
            }
            line.busy = line.busy.max(now) + leaves;
            line.bytes += bytes;
            line.messages.push_back((line.busy + self.links.delay, message));
            if bulk && !line.full && line.busy > now + most {
                line.full = true;
                self.world.node(from.0).full.push(to);
            }
        }
        for node in self.world.nodes.values() {
            if node.durable < node.lsn && !self.syncs.contains_key(&node.id) {
                self.syncs.insert(node.id, (now + self.sync, node.lsn));
            }
        }
    }

    fn end_syncs(&mut self) {
        let now = self.world.now;
        let done: Vec<(NodeId, Lsn)> =
            self.syncs.iter().filter(|(_, it)| it.0 <= now).map(|(id, it)| (*id, it.1)).collect();
        for (id, lsn) in done {
            self.syncs.remove(&id);
            self.world.durable(id.0, lsn);
            self.carry();
        }
    }
}
