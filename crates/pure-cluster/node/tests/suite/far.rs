//! Nodes that are far from each other: how long their clients wait for reads.

use crate::harness::{Cluster, get, options};
use base::Time;
use node::event::{Consistency, Event, Request, Response, ServiceResponse};
use node::lane::boot::{BootOptions, Timing};
use std::collections::VecDeque;
use std::time::Duration;

/// What a server has unless it is told otherwise.
const TIMING: Timing =
    Timing { heartbeat: Duration::from_millis(100), election: Duration::from_millis(1000) };

/// A cluster whose nodes have connections that keep their order and take their time.
struct Far {
    cluster: Cluster,
    /// From any node to any other.
    delay: Duration,
    /// What is on its way, in the order of arrival.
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

    /// Does one thing; time passes if there is nothing to do now.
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

    /// How long a client of a node waits for its answer.
    fn time(&mut self, at: usize, ask: Request) -> (Response, Duration) {
        let began = self.cluster.now;
        let id = self.cluster.ask(at, ask);
        while !self.cluster.responses.contains_key(&id) {
            self.next();
        }
        (self.cluster.responses[&id].clone(), self.cluster.now.since(began))
    }
}

/// A question is not asked anew before its answer can be here.
#[test]
fn a_linearizable_read_is_answered_on_any_link() {
    for trip in [30, 100, 300, 500].map(Duration::from_millis) {
        let mut far = Far::new(trip);
        let leader = far.cluster.leader();
        for at in 0..3 {
            for _ in 0..5 {
                let (answer, took) = far.time(at, get("a", Consistency::LINEARIZABLE));
                assert!(
                    matches!(answer, Response::Service(ServiceResponse::Etcd(_))),
                    "{at}, {trip:?}: {answer:?}"
                );
                assert!(took <= trip * 11 / 10, "{at} (leader {leader}), {trip:?}: {took:?}");
            }
        }
    }
}
