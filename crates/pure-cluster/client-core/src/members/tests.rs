//! Tests the load-balancing policies against simulated members, in simulated time.

use super::balancer::{Balancer, Candidate};
use super::load::{Load, RAMP};
use super::policy::Policy;
use base::Time;
use core::time::Duration;

const MS: Duration = Duration::from_millis(1);
const FAST: Option<Duration> = Some(Duration::from_micros(300));
const LATE: Option<Duration> = Some(Duration::from_micros(10_300));

struct Cluster {
    balancer: Balancer,
    members: [Load; 3],
    now: Time,
}

impl Cluster {
    fn new(seed: u64) -> Self {
        Self { balancer: Balancer::new(seed), members: Default::default(), now: Time::ZERO }
    }

    fn order(&mut self, policy: Policy) -> Vec<usize> {
        let candidates = (0..3).map(|at| Candidate::new(at, self.members[at].consider(self.now)));
        self.balancer.order(policy, candidates.collect())
    }

    /// Starts one call per millisecond, and returns the number of calls sent to each member. A
    /// member whose latency is `None` is paused, and always loses to the hedged attempt.
    fn run(&mut self, policy: Policy, latencies: [Option<Duration>; 3], calls: u32) -> [u32; 3] {
        let mut counts = [0; 3];
        let mut in_flight: Vec<(Time, usize)> = Vec::new();
        for _ in 0..calls {
            self.now += MS;
            for (end, at) in in_flight.extract_if(.., |(end, ..)| *end <= self.now) {
                self.members[at].end();
                match latencies[at] {
                    None => self.members[at].fail(end),
                    latency => self.members[at].succeed(latency, end),
                }
            }
            let order = self.order(policy);
            let at = order[0];
            let latency =
                self.members[order[1]].report().latency.or(self.members[at].report().latency);
            let time = latencies[at].unwrap_or_else(|| Balancer::hedge_delay(latency));
            self.members[at].begin();
            in_flight.push((self.now + time, at));
            counts[at] += 1;
        }
        for (_, at) in in_flight {
            self.members[at].end();
        }
        counts
    }
}

#[test]
fn policy_name_round_trips() {
    for policy in Policy::ALL {
        assert_eq!(policy.to_string().parse(), Ok(policy));
    }
    assert!("fastest".parse::<Policy>().unwrap_err().to_string().contains("use random, "));
}

#[test]
fn similar_members_get_equal_shares() {
    let latencies = [200, 300, 700].map(|us| Some(Duration::from_micros(us)));
    for policy in Policy::ALL.into_iter().filter(|it| *it != Policy::Nearest) {
        let counts = Cluster::new(1).run(policy, latencies, 9_000);
        assert!(counts.iter().all(|it| (2_800..3_200).contains(it)), "{policy}: {counts:?}");
    }
    assert!(Cluster::new(1).run(Policy::Nearest, latencies, 9_000)[0] > 8_800);
}

#[test]
fn slow_member_gets_the_share_that_its_policy_implies() {
    for (policy, share) in [
        (Policy::Random, 2_800..3_200),
        (Policy::RoundRobin, 3_000..3_001),
        (Policy::LeastOutstanding, 450..900),
        (Policy::TwoChoices, 1..90),
        (Policy::Nearest, 1..90),
    ] {
        let counts = Cluster::new(2).run(policy, [FAST, LATE, FAST], 9_000);
        assert!(share.contains(&counts[1]), "{policy}: {counts:?}");
    }
}

#[test]
fn slow_member_regains_its_share_after_it_recovers() {
    let mut cluster = Cluster::new(3);
    cluster.run(Policy::TwoChoices, [FAST, LATE, FAST], 1_000);
    assert!(cluster.run(Policy::TwoChoices, [FAST; 3], 3_000)[1] > 800);
}

#[test]
fn a_paused_member_delays_few_reads_and_comes_back_gradually() {
    for policy in Policy::ALL {
        let mut cluster = Cluster::new(4);
        cluster.run(policy, [FAST; 3], 1_000);
        let delayed = cluster.run(policy, [None, FAST, FAST], 10_000)[0];
        assert!(delayed < 50, "{policy}: {delayed}");
        let seconds: Vec<u32> = (0..15).map(|_| cluster.run(policy, [FAST; 3], 1_000)[0]).collect();
        let first =
            seconds.iter().find(|calls| **calls > 0).expect("the member receives calls again");
        assert!(*first < 120 && seconds[14] > 250, "{policy}: {seconds:?}");
    }
}

#[test]
fn a_failover_spreads_over_the_survivors() {
    let after_first = |seed| {
        let order = Cluster::new(seed).order(Policy::RoundRobin);
        (order[0] == 0).then_some(order[1])
    };
    let survivors: Vec<usize> = (0..900).filter_map(after_first).collect();
    let second = survivors.iter().filter(|it| **it == 1).count();
    assert!((40..60).contains(&(100 * second / survivors.len())), "{second}");
}

#[test]
fn ejected_members_are_the_last_resort() {
    let mut cluster = Cluster::new(5);
    let load = &mut cluster.members[0];
    (0..2).for_each(|_| load.fail(cluster.now));
    assert!(load.is_healthy());
    (0..50).for_each(|_| load.fail(cluster.now));
    assert_eq!(load.report().ejections, 1, "simultaneous failures cause only one ejection");
    assert!(Policy::ALL.into_iter().all(|policy| cluster.order(policy)[2] == 0));
    cluster.now += RAMP;
    let load = &mut cluster.members[0];
    load.begin();
    assert!(!load.is_available(cluster.now), "one trial at a time");
    load.end();
    assert!(load.is_available(cluster.now) && !load.is_healthy());
}

#[test]
fn retries_beyond_the_ten_percent_budget_back_off() {
    let mut balancer = Balancer::new(6);
    assert_eq!((0..1_000).filter(|_| balancer.try_spend()).count(), 256);
    assert_eq!(balancer.backoff(1), None, "the first retry is free");
    assert!(balancer.backoff(2).is_some_and(|pause| pause >= 100 * MS));
    (0..100).for_each(|_| balancer.begin_call());
    assert_eq!((0..100).filter(|_| balancer.backoff(2).is_none()).count(), 10);
}
