//! Time passes by itself: messages travel over connections that are slow and keep their order,
//! every replica has its heartbeats, and deadlines are kept.

use super::{Flight, TIMING, World};
use base::prng::Prng;
use base::{NodeId, Time};
use consensus::contract::Input;
use std::collections::BTreeMap;
use std::time::Duration;

pub struct Delayed {
    pub world: World,
    /// From one node to another, at least.
    pub delay: Duration,
    /// What may be added to that.
    pub jitter: Duration,
    /// Messages that were sent.
    pub sent: usize,
    prng: Prng,
    /// By the time of their arrival, then in the order in which they were sent.
    flights: BTreeMap<(Time, usize), Flight>,
    /// When the last message arrives over a connection: from, to, and whether it is for entries.
    last: BTreeMap<(NodeId, NodeId, bool), Time>,
    tick: Time,
}

impl Delayed {
    pub fn new(world: World, delay: Duration, jitter: Duration) -> Self {
        let tick = world.now + TIMING.heartbeat;
        let prng = Prng::new(7);
        let flights = BTreeMap::new();
        let last = BTreeMap::new();
        Self { world, delay, jitter, sent: 0, prng, flights, last, tick }
    }

    /// What happens next, if that is before `end`.
    pub fn next(&mut self, end: Time) -> bool {
        self.depart();
        let arrival = self.flights.first_key_value().map(|((at, _), _)| *at);
        let timer = self.world.next_deadline();
        let next = [arrival, timer].into_iter().flatten().fold(self.tick, Time::min);
        if next > end {
            self.world.now = end;
            return false;
        }
        self.world.now = self.world.now.max(next);
        if arrival == Some(next) {
            let (_, flight) = self.flights.pop_first().expect("it arrives");
            self.world.deliver(flight);
        } else if timer == Some(next) {
            for id in self.world.due() {
                self.world.turn(id, Input::Timeout);
            }
        } else {
            self.tick += TIMING.heartbeat;
            let ids: Vec<u64> = self.world.nodes.keys().map(|id| id.0).collect();
            for id in ids {
                self.world.turn(id, Input::Tick);
            }
        }
        self.depart();
        true
    }

    fn depart(&mut self) {
        for flight in std::mem::take(&mut self.world.net) {
            let jitter = self.prng.span(Duration::ZERO, self.jitter);
            let connection = (flight.from, flight.to, flight.message.is_bulk());
            let last = self.last.entry(connection).or_default();
            *last = (*last).max(self.world.now + self.delay + jitter);
            self.sent += 1;
            self.flights.insert((*last, self.sent), flight);
        }
    }
}
