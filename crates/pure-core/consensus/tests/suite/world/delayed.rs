//! A test cluster with a simulated clock and slow, ordered connections. Heartbeats and deadlines
//! fire automatically.

use super::{Flight, TIMING, World};
use base::prng::Prng;
use base::{NodeId, Time};
use consensus::contract::Input;
use std::collections::BTreeMap;
use std::time::Duration;

pub struct Delayed {
    pub world: World,
    /// The minimum one-way delay between two nodes.
    pub delay: Duration,
    /// The maximum random delay that is added to `delay`.
    pub jitter: Duration,
    /// The number of messages sent so far.
    pub sent: usize,
    prng: Prng,
    /// The messages in flight, ordered by arrival time and then by send order.
    flights: BTreeMap<(Time, usize), Flight>,
    /// The arrival time of the last message on each connection, keyed by sender, receiver, and
    /// whether it is the bulk connection.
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

    /// Processes the next event if it occurs before `end`. Returns true if there was one.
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
            let (_, flight) = self.flights.pop_first().expect("a message should be in flight");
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
