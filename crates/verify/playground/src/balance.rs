//! Sends the same requests through the production load balancer under each of its policies.
//!
//! The servers are a model: each one works on a few requests at a time, and queues the rest.

use base::Time;
use base::prng::Prng;
use client_core::{
    Attempt, AttemptError, Call, CallAction, CallEvent, CallPlan, Failure, Members, Placement,
    Policy, Profile, Repeat,
};
use core::time::Duration;
use proto::cause::Cause;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const REQUESTS: usize = 2_000;
/// The number of requests that a server works on at the same time.
const WORKERS: usize = 4;
const SERVERS_MAX: usize = 5;
const SERVICE_MS_MAX: u64 = 1_000;
const RATE_MAX: u32 = 10_000;

#[derive(Deserialize)]
pub(crate) struct Request {
    /// The mean time that each server needs for a request, in milliseconds. `None` if it is down.
    servers: Vec<Option<u64>>,
    /// The number of requests per second.
    rate: u32,
}

/// The error from a server that is down.
struct Unreachable(String);

impl AttemptError for Unreachable {
    fn cause(&self) -> Cause {
        Cause::Unreachable
    }

    fn code(&self) -> i32 {
        14
    }

    fn text(&self) -> &str {
        &self.0
    }

    fn silence(text: String) -> Self {
        Self(text)
    }
}

enum Event {
    Arrival,
    Tick,
    Served(Attempt<String>),
    Refused(Attempt<String>),
}

struct Server {
    service: Option<Duration>,
    /// The time at which each worker becomes idle.
    workers: [Time; WORKERS],
    served: usize,
}

struct Experiment {
    prng: Prng,
    members: Members<String>,
    servers: BTreeMap<String, Server>,
    /// The pending events by time and request. A request has at most one at a time.
    events: BTreeMap<(Time, usize), Event>,
    calls: BTreeMap<usize, (Time, Call<String, Unreachable>)>,
    latencies: Vec<Duration>,
}

impl Request {
    pub(crate) fn run(self) -> Result<Value, String> {
        let times = self.servers.iter().flatten();
        if self.servers.len() > SERVERS_MAX || times.clone().count() == 0 {
            return Err(format!("1 to {SERVERS_MAX} servers must be up"));
        }
        if times.clone().any(|ms| *ms > SERVICE_MS_MAX) || !(1..=RATE_MAX).contains(&self.rate) {
            return Err("a service time or the request rate is out of range".into());
        }
        let policies = Policy::ALL.map(|policy| Experiment::new(&self, policy).run(policy));
        Ok(json!({ "requests": REQUESTS, "policies": policies }))
    }
}

impl Experiment {
    fn new(request: &Request, policy: Policy) -> Self {
        let server = |(number, ms): (usize, &Option<u64>)| {
            let service = ms.map(Duration::from_millis);
            (format!("n{number}"), Server { service, workers: [Time::ZERO; WORKERS], served: 0 })
        };
        let servers: BTreeMap<_, _> = request.servers.iter().enumerate().map(server).collect();
        let endpoints = servers.keys().cloned().collect();
        let mut prng = Prng::new(1);
        let mut at = Time::ZERO;
        let mut events = BTreeMap::new();
        for number in 0..REQUESTS {
            at += prng.span(Duration::ZERO, Duration::from_secs(2) / request.rate);
            events.insert((at, number), Event::Arrival);
        }
        let members = Members::new(Time::ZERO, endpoints, Profile::Proxy, Some(policy), 1);
        Self { prng, members, servers, events, calls: BTreeMap::new(), latencies: Vec::new() }
    }

    fn run(mut self, policy: Policy) -> Value {
        while let Some(((now, number), event)) = self.events.pop_first() {
            self.step(now, number, event);
        }
        self.latencies.sort_unstable();
        let percentile = |percent: usize| {
            let latency = self.latencies.get(self.latencies.len() * percent / 100);
            latency.map(|it| it.as_secs_f64() * 1_000.0)
        };
        json!({
            "policy": policy.name(),
            "served": Vec::from_iter(self.servers.values().map(|it| it.served)),
            "p50": percentile(50),
            "p99": percentile(99),
        })
    }

    fn step(&mut self, now: Time, number: usize, event: Event) {
        if matches!(event, Event::Arrival) {
            // Hedging would hide the differences between the policies.
            let plan = CallPlan::new(Placement::Spread, Repeat::SlowRead);
            self.calls.insert(number, (now, Call::new(now, &plan, &mut self.members)));
        }
        let Some((begun, call)) = self.calls.get_mut(&number) else { return };
        let input = match &event {
            Event::Arrival | Event::Tick => CallEvent::Tick,
            Event::Served(attempt) => {
                self.latencies.push(now.since(*begun));
                CallEvent::Served(attempt)
            }
            Event::Refused(attempt) => {
                CallEvent::Failed(attempt, Failure::Unsent("refused".into()))
            }
        };
        match call.step(now, input, &mut self.members) {
            Some(CallAction::Send(attempt)) => self.send(now, number, attempt),
            _ => self.events.extend(call.deadline().map(|at| ((at, number), Event::Tick))),
        }
    }

    fn send(&mut self, now: Time, number: usize, attempt: Attempt<String>) {
        let server = self.servers.get_mut(&*attempt.target.link).expect("a configured server");
        let Some(mean) = server.service else {
            self.events.insert((now + Duration::from_millis(1), number), Event::Refused(attempt));
            return;
        };
        let worker = server.workers.iter_mut().min().expect("a server has workers");
        *worker = now.max(*worker) + self.prng.span(mean / 2, mean * 3 / 2);
        server.served += 1;
        self.events.insert((*worker, number), Event::Served(attempt));
    }
}
