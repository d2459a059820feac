//! Tests read latency when nodes are connected by high-latency links.

use crate::harness::{Cluster, get, options};
use base::Time;
use node::event::{Consistency, Event, Request, Response, ServiceResponse};
use node::lane::boot::{BootOptions, Timing};
use std::collections::VecDeque;
use std::time::Duration;

/// The default timing of a server.
const TIMING: Timing =
    Timing { heartbeat: Duration::from_millis(100), election: Duration::from_millis(1000) };

/// A cluster whose nodes are connected by ordered links with a fixed delay.
struct Far {
    cluster: Cluster,
    /// The one-way delay between any two nodes.
    delay: Duration,
    /// The events in flight, in order of arrival.
    flights: VecDeque<(Time, usize, Event)>,
}

impl Far {
    fn new(trip: Duration) -> Self {
        let mut cluster =
            Cluster::started(|name, seed| BootOptions { timing: TIMING, ..options(name, seed) });
        cluster.run(Cluster::led);
        cluster.put(0, "a", "first");
        Self { cluster, delay: trip / 2, flights: VecDeque::new() }
    }

    /// Processes the next event, or advances time if none is due.
    fn next(&mut self) {
        let Self { cluster, flights, .. } = self;
        if let Some((at, event)) = cluster.outgoing.pop_front() {
            if matches!(event, Event::Frame { .. }) {
                flights.push_back((cluster.now + self.delay, at, event));
            } else {
                cluster.step(at, event);
            }
            return;
        }
        let arrival = flights.front().map(|(time, ..)| *time);
        let deadlines = cluster.nodes.iter().flatten().filter_map(|it| it.lane.deadline());
        let next = deadlines.chain(arrival).min().unwrap();
        cluster.now = cluster.now.max(next);
        if arrival == Some(next) {
            let (_, at, event) = flights.pop_front().unwrap();
            return cluster.step(at, event);
        }
        cluster.now += Duration::from_nanos(1);
        (0..cluster.nodes.len()).for_each(|at| cluster.step(at, Event::Timeout));
    }

    /// Sends a request to a node, and returns the response and its latency.
    fn time(&mut self, at: usize, request: Request) -> (Response, Duration) {
        let began = self.cluster.now;
        let id = self.cluster.submit(at, request);
        while !self.cluster.responses.contains_key(&id) {
            self.next();
        }
        (self.cluster.responses[&id].clone(), self.cluster.now.since(began))
    }
}

/// A read index query must not be retried before its response has had time to arrive.
#[test]
fn a_linearizable_read_succeeds_at_any_latency() {
    for trip in [30, 100, 300, 500].map(Duration::from_millis) {
        let mut far = Far::new(trip);
        let leader = far.cluster.leader();
        for at in 0..3 {
            for _ in 0..5 {
                let (response, took) = far.time(at, get("a", Consistency::LINEARIZABLE));
                assert!(
                    matches!(response, Response::Service(ServiceResponse::Etcd(_))),
                    "{at}, {trip:?}: {response:?}"
                );
                assert!(took <= trip * 11 / 10, "{at} (leader {leader}), {trip:?}: {took:?}");
            }
        }
    }
}
