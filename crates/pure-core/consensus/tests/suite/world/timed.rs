//! A test cluster with a simulated clock, slow disks and message delays. Each sync covers all
//! writes that were pending when it started, and messages arrive in order.

use super::{Flight, Node, World};
use base::{Lsn, NodeId, Time};
use consensus::contract::{Input, InputResponse};
use consensus::entry::EntryKind;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

const TICK: Duration = super::TIMING.heartbeat;

pub struct Timed {
    pub world: World,
    /// The sync duration of each node's disk.
    pub syncs: BTreeMap<u64, Duration>,
    /// The one-way message delay.
    pub delay: Duration,
    /// The sync in progress on each node, with its completion time and the last LSN that it covers.
    syncing: BTreeMap<u64, (Time, Lsn)>,
    messages: VecDeque<(Time, Flight)>,
    tick: Time,
}

impl Timed {
    /// Continues from a cluster that was set up manually.
    pub fn new(mut world: World, syncs: &[Duration], delay: Duration) -> Self {
        world.nodes.values_mut().for_each(|node| node.slow_disk = true);
        let syncing = BTreeMap::new();
        let messages = VecDeque::new();
        let tick = world.now;
        let syncs = (1..).zip(syncs.iter().copied()).collect();
        let mut timed = Self { world, syncs, delay, syncing, messages, tick };
        timed.end_turn();
        timed
    }

    pub fn turn(&mut self, id: u64, input: Input) {
        self.world.turn(id, input);
        self.end_turn();
    }

    /// Sends the pending messages, and starts a sync on each idle disk that has pending writes.
    fn end_turn(&mut self) {
        let now = self.world.now;
        let delay = self.delay;
        self.messages.extend(self.world.net.drain(..).map(|flight| (now + delay, flight)));
        for (id, node) in &self.world.nodes {
            if node.waits() && !self.syncing.contains_key(&id.0) {
                let takes = self.syncs.get(&id.0).copied().unwrap_or_default();
                self.syncing.insert(id.0, (now + takes, node.lsn));
            }
        }
    }

    /// Kills a node's process. The other nodes see its connections close.
    pub fn kill(&mut self, id: u64) {
        self.world.crash(id, 0);
        self.syncing.remove(&id);
        self.messages.retain(|(_, message)| message.from != NodeId(id));
        let others: Vec<u64> = self.world.nodes.keys().map(|other| other.0).collect();
        for other in others {
            self.turn(other, Input::Link { peer: NodeId(id), up: false });
        }
    }

    /// Processes events until `done` returns true. Returns the elapsed time, or `None` if that did
    /// not happen within `span`.
    pub fn run(
        &mut self,
        span: Duration,
        mut done: impl FnMut(&mut Self) -> bool,
    ) -> Option<Duration> {
        let start = self.world.now;
        while !done(self) {
            let next = self.next();
            if next > start + span {
                self.world.now = start + span;
                return None;
            }
            self.world.now = next.max(self.world.now);
            self.happen();
        }
        Some(self.world.now.since(start))
    }

    fn next(&self) -> Time {
        let syncs = self.syncing.values().map(|(end, _)| *end);
        let messages = self.messages.front().map(|(at, _)| *at);
        let timers = self.world.next_deadline();
        syncs.chain(messages).chain(timers).chain([self.tick]).min().unwrap_or_default()
    }

    /// Processes the next event. Simultaneous events are processed one at a time.
    fn happen(&mut self) {
        let now = self.world.now;
        let arrives = self.messages.front().is_some_and(|(at, _)| *at <= now);
        if arrives && let Some((_, flight)) = self.messages.pop_front() {
            self.world.deliver(flight);
        } else if let Some((id, (_, upto))) =
            self.syncing.iter().find(|(_, (end, _))| *end <= now).map(|(id, it)| (*id, *it))
        {
            self.syncing.remove(&id);
            self.world.durable(id, upto);
        } else if self.tick <= now {
            self.tick = now + TICK;
            self.ticks();
        } else {
            for id in self.world.due() {
                self.world.turn(id, Input::Timeout);
            }
        }
        self.end_turn();
    }

    /// Ticks every node. A node without a leader also gets `Input::Claim`, which the real
    /// coordinator may send on any tick unless the node is a candidate that can still win.
    fn ticks(&mut self) {
        let runs = |id| self.world.nodes.get(&id).is_some_and(|node| node.replica.is_some());
        let leaderless = |node: &Node| {
            node.replica
                .as_ref()
                .is_some_and(|it| it.status().leader.is_none() && !it.is_candidate(runs))
        };
        let all: Vec<(u64, bool)> =
            self.world.nodes.values().map(|node| (node.id.0, leaderless(node))).collect();
        for (id, claims) in all {
            self.world.turn(id, Input::Tick);
            if claims {
                self.world.turn(id, Input::Claim);
            }
        }
    }

    /// Drives a client write, retrying whenever it is rejected. Returns true once the write is
    /// committed. `placed` tracks the proposal that is being waited for.
    pub fn write(&mut self, placed: &mut Option<(u64, base::Index)>) -> bool {
        if let Some((leader, index)) = *placed {
            return self.world.node(leader).commit >= index;
        }
        let Some(leader) = self.world.leader() else { return false };
        let id = self.world.submit();
        let body = b"after".to_vec().into();
        self.world.turn(leader, Input::Propose { id, kind: EntryKind::Command, body });
        if let Some(InputResponse::Accepted { index, .. }) =
            self.world.node(leader).responses.last()
        {
            *placed = Some((leader, *index));
        }
        self.end_turn();
        false
    }
}
