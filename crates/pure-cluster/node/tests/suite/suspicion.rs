//! Tests adaptive failure detection. With fast, steady links and disks, a paused leader is replaced
//! well before the election timeout. Otherwise, the full timeout applies.

use crate::harness::{Cluster, options, put, revision};
use base::prng::Prng;
use base::{GroupId, NodeId, Time};
use node::event::{Event, FailoverCause, Note};
use node::lane::boot::{BootOptions, Booted, Timing};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// The default timing of a server.
const TIMING: Timing = Timing { heartbeat: ms(100), election: ms(1000) };

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Three nodes with simulated link and disk latency, whose processes can be paused.
struct Timed {
    cluster: Cluster,
    /// The range of frame delays. Frames are never reordered.
    delay: Range<Duration>,
    sync: Duration,
    prng: Prng,
    /// The events in flight, ordered by arrival time and then by send order.
    events: BTreeMap<(Time, u64), (usize, Event)>,
    departures: u64,
    last_arrival: BTreeMap<(NodeId, usize), Time>,
    frozen_until: [Time; 3],
    /// The initial leader.
    leader: usize,
}

impl Timed {
    /// Creates a cluster and runs writes for five seconds under these conditions.
    fn new(delay: Range<Duration>, sync: Duration) -> Self {
        let mut cluster =
            Cluster::started(|name, seed| BootOptions { timing: TIMING, ..options(name, seed) });
        cluster.run(Cluster::led);
        cluster.put(0, "a", "first");
        let leader = cluster.leader();
        let prng = Prng::new(1);
        let departures = 0;
        let mut timed = Self {
            cluster,
            delay,
            sync,
            prng,
            events: Default::default(),
            departures,
            last_arrival: Default::default(),
            frozen_until: Default::default(),
            leader,
        };
        timed.keep_writing(ms(5000));
        timed.cluster.notes.clear();
        timed
    }

    fn near() -> Self {
        Self::new(ms(1) / 10..ms(1), ms(2))
    }

    fn node(&self, at: usize) -> &Booted {
        self.cluster.nodes[at].as_ref().unwrap()
    }

    const fn followers(&self) -> [usize; 2] {
        [(self.leader + 1) % 3, (self.leader + 2) % 3]
    }

    fn freeze(&mut self, at: usize, span: Duration) {
        self.frozen_until[at] = self.cluster.now + span;
    }

    /// Schedules the delivery of the nodes' pending output.
    fn depart(&mut self) {
        let now = self.cluster.now;
        while let Some((at, event)) = self.cluster.outgoing.pop_front() {
            let arrival = match &event {
                Event::Frame { from, .. } => {
                    let last = self.last_arrival.entry((*from, at)).or_default();
                    *last = (now + self.prng.span(self.delay.start, self.delay.end)).max(*last);
                    *last
                }
                Event::Disk(_) => now + self.sync,
                _ => now,
            };
            self.departures += 1;
            self.events.insert((arrival, self.departures), (at, event));
        }
    }

    /// Runs the next timer or event, unless `end` comes first. A resumed node processes its timers
    /// before its frames.
    fn step(&mut self, end: Time) {
        self.depart();
        let timer = |at| (self.node(at).lane.deadline().unwrap().max(self.frozen_until[at]), at);
        let (due, timed_out) = (0..3).map(timer).min().unwrap();
        let arrivals =
            self.events.iter().map(|(key, (at, _))| (key.0.max(self.frozen_until[*at]), *key));
        let arrival = arrivals.min().filter(|(time, _)| *time < due);
        let next = arrival.map_or(due, |(time, _)| time);
        self.cluster.now = next.min(end).max(self.cluster.now + Duration::from_nanos(1));
        if next <= end {
            let event = arrival.and_then(|(_, key)| self.events.remove(&key));
            let (at, event) = event.unwrap_or((timed_out, Event::Timeout));
            self.cluster.step(at, event);
        }
    }

    fn wait(&mut self, span: Duration) {
        let end = self.cluster.now + span;
        while self.cluster.now < end {
            self.step(end);
        }
    }

    /// Writes to a node and returns the latency.
    fn write(&mut self, at: usize) -> Duration {
        let began = self.cluster.now;
        let id = self.cluster.submit(at, put("a", &began.0.to_string()));
        while !self.cluster.responses.contains_key(&id) {
            self.step(Time(u64::MAX));
        }
        revision(&self.cluster.responses[&id]);
        self.cluster.now.since(began)
    }

    fn keep_writing(&mut self, span: Duration) {
        let end = self.cluster.now + span;
        while self.cluster.now < end {
            self.wait(ms(230));
            self.write(self.leader);
        }
    }

    fn count(&self, matches: impl Fn(&Note) -> bool) -> usize {
        self.cluster.notes.iter().filter(|(_, note)| matches(note)).count()
    }

    #[track_caller]
    fn assert_undisturbed(&self) {
        let disturbs = |it: &Note| matches!(it, Note::Lead { .. } | Note::Suspected { .. });
        assert_eq!(self.count(disturbs), 0, "{:?}", self.cluster.notes);
    }

    /// Returns each follower's failure timeout for the initial leader.
    fn timeouts(&self) -> [Duration; 2] {
        let leader = self.node(self.leader).me;
        self.followers().map(|at| self.node(at).lane.failure_timeout(self.cluster.now, leader))
    }
}

#[test]
fn a_paused_leader_is_replaced_in_about_a_third_of_the_election_timeout() {
    // The longest idle time lets the groups quiesce.
    for idle in [0, 20, 50, 90, 5000].map(ms) {
        let mut timed = Timed::near();
        timed.wait(idle);
        timed.freeze(timed.leader, ms(3000));
        let outage = timed.write(timed.followers()[0]);
        assert!(ms(200) < outage && outage < ms(350), "{outage:?} after {idle:?}");
        timed.wait(ms(4000));
        let is_reported = |note: &Note| {
            matches!(note, Note::Failover(it) if it.group == GroupId::DEFAULT
                && it.cause == FailoverCause::Unresponsive && it.outage < ms(500))
        };
        assert_eq!(timed.count(is_reported), 2);
        assert_eq!(timed.count(|it| matches!(it, Note::FalseAlarm { .. })), 0);
    }
}

/// In the worst case, the leader resumes between the pre-vote and the vote. One follower has
/// already abandoned it, and the other rejects the vote until the leader announces that it is
/// stepping down.
#[test]
#[ignore = "long"]
fn a_leader_pause_causes_an_outage_only_slightly_longer_than_the_pause() {
    let mut expensive = Vec::new();
    for pause in (280..350).step_by(2).chain([500, 900]).map(ms) {
        let mut timed = Timed::near();
        timed.freeze(timed.leader, pause);
        let outage = timed.write(timed.followers()[0]);
        assert!(outage < pause + TIMING.heartbeat * 3, "{outage:?} for {pause:?}");
        expensive.extend((outage > ms(350)).then_some((pause, outage)));
        timed.wait(ms(1000));
        assert!((0..3).all(|at| timed.write(at) < ms(20)));
    }
    assert!(expensive.len() <= 3, "{expensive:?}");
}

#[test]
fn after_a_false_alarm_the_same_pause_is_tolerated_for_a_while() {
    let mut timed = Timed::near();
    assert_eq!(timed.timeouts(), [ms(300); 2]);
    timed.freeze(timed.leader, ms(500));
    timed.wait(ms(2000));
    assert_eq!(timed.count(|it| matches!(it, Note::FalseAlarm { .. })), 2);
    assert_eq!(timed.timeouts(), [TIMING.election; 2]);
    timed.cluster.notes.clear();
    for _ in 0..5 {
        timed.freeze(timed.leader, ms(500));
        timed.wait(ms(10_000));
    }
    assert_eq!(timed.count(|it| matches!(it, Note::Suspected { .. })), 0);
    timed.wait(ms(150_000));
    assert_eq!(timed.timeouts(), [ms(300); 2]);
}

#[test]
fn high_latency_links_and_slow_disks_use_the_full_election_timeout() {
    for (delay, sync) in [(ms(50), ms(2)), (ms(1), ms(100)), (ms(150), ms(400))] {
        let mut timed = Timed::new(delay..delay + ms(1), sync);
        timed.freeze(timed.leader, ms(500));
        timed.wait(ms(3000));
        timed.assert_undisturbed();
    }
}

#[test]
#[ignore = "long"]
fn links_with_jitter_cause_no_suspicion() {
    for most in [20, 100, 250, 400].map(ms) {
        let mut timed = Timed::new(ms(1)..most, ms(2));
        timed.keep_writing(ms(60_000));
        timed.assert_undisturbed();
    }
}

#[test]
fn a_leader_whose_pauses_grow_is_not_suspected() {
    let mut timed = Timed::near();
    for pause in [180, 280, 400, 700].map(ms) {
        timed.freeze(timed.leader, pause);
        timed.wait(pause);
        timed.keep_writing(ms(2000));
    }
    timed.assert_undisturbed();
}

#[test]
fn nodes_that_pause_together_do_not_suspect_each_other() {
    for pause in [140, 250, 400, 700].map(ms) {
        let mut timed = Timed::near();
        timed.freeze(timed.leader, pause + ms(50));
        timed.followers().into_iter().for_each(|at| timed.freeze(at, pause));
        timed.wait(ms(3000));
        timed.assert_undisturbed();
    }
}

#[test]
fn one_follower_cannot_depose_a_leader_that_the_other_follower_can_reach() {
    let mut timed = Timed::near();
    let leader = timed.node(timed.leader).me;
    let deaf = timed.followers()[0];
    let term = timed.node(deaf).lane.term();
    timed.last_arrival.insert((leader, deaf), timed.cluster.now + ms(700));
    timed.keep_writing(ms(3000));
    assert_eq!(timed.count(|it| matches!(it, Note::Suspected { .. })), 1);
    assert!((0..3).all(|at| timed.node(at).lane.term() == term));
    assert!(timed.write(deaf) < ms(20));
}
