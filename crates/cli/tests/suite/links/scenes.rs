//! Fault scenarios for a three-member cluster, and their effect on clients.

use super::load::{self, Done, Load, Operation, Plan, Results};
use super::members::{MEMBERS, Members};
use crate::harness::network::Shape;
use crate::harness::wait_until;
use std::time::{Duration, Instant};

/// The default request timeout of etcdctl.
pub(crate) const USUAL: Duration = Duration::from_secs(5);
/// 100 Mbit/s.
pub(crate) const FAST: u64 = 12_500_000;
/// A delay that is long enough to simulate a hung disk.
const FOREVER: Duration = Duration::from_secs(3600);

/// Returns a link shape with this round-trip time and a bandwidth of `rate` bytes per second.
pub(crate) fn link(round_trip_ms: u64, rate: u64) -> Shape {
    Shape { delay: Duration::from_micros(round_trip_ms * 500), rate, ..Shape::default() }
}

/// Sends 10 kB writes to all members, and stalls their links halfway through.
pub(crate) fn writes(
    members: &Members,
    rate: u32,
    seconds: usize,
    stall: Duration,
    timeout: Duration,
) -> Results {
    let count = rate as usize * seconds;
    let plan = Plan { request: Operation::Put(10_000), count, rate, members: all(), timeout };
    let load = Load::start(&members.runtime, &plan);
    wait_until("half of the writes have started", || load.begun() >= count / 2);
    if !stall.is_zero() {
        members.network.stall(members.network.members(), stall);
    }
    load.join(&members.runtime)
}

/// Kills the leader while both followers have slow disks. Returns the time until one of them
/// accepts a write.
pub(crate) fn leader_lost_on_slow_disks(members: &mut Members, sync: Duration) -> Option<Duration> {
    // Warm up first. A new cluster is still recording its members, and the last member to start
    // cannot vote yet.
    let all = (1..=MEMBERS).collect();
    let warm_up =
        Plan { request: Operation::Put(100), count: 60, rate: 20, members: all, timeout: USUAL };
    Load::start(&members.runtime, &warm_up).join(&members.runtime);
    let leader = members.leader();
    let others = Members::others(leader);
    others.iter().for_each(|member| members.disk(*member).delay(sync));
    members.kill(leader);
    first_write(members, others.to_vec())
}

/// Returns the time until a member accepts a write, or `None` if that takes more than a minute.
fn first_write(members: &Members, requested: Vec<usize>) -> Option<Duration> {
    const RATE: u32 = 20;
    let count = RATE as usize * 60;
    let timeout = Duration::from_secs(30);
    let plan =
        Plan { request: Operation::Put(100), count, rate: RATE, members: requested, timeout };
    let load = Load::start(&members.runtime, &plan);
    let mut first = None;
    while first.is_none() && load.begun() < count {
        let done = load.so_far();
        first = done.iter().filter(|done| done.failed.is_none()).map(|done| done.ended).min();
        std::thread::sleep(Duration::from_millis(5));
    }
    first
}

/// Sends 1,000-byte writes to the leader. Returns their latencies, and the bytes sent to the
/// followers per write.
pub(crate) fn bytes_for_a_put(members: &Members) -> (Results, u64) {
    const COUNT: usize = 1000;
    let leader = members.leader();
    let to_followers = || -> u64 {
        let links = Members::others(leader).into_iter().map(|follower| (leader, follower));
        links.map(|pair| members.network.bytes(pair)).sum()
    };
    let before = to_followers();
    let plan = Plan {
        request: Operation::Put(1000),
        count: COUNT,
        rate: 100,
        members: vec![leader],
        timeout: USUAL,
    };
    let results = Load::start(&members.runtime, &plan).join(&members.runtime);
    let each = (to_followers() - before) / (COUNT * (MEMBERS - 1)) as u64;
    (results, each)
}

/// Sends linearizable reads to a follower from several clients, each with one request in flight.
pub(crate) fn reads(members: &Members, clients: usize, each: usize, timeout: Duration) -> Results {
    let [follower, _] = Members::others(members.leader());
    let start = Instant::now();
    let one = || async move {
        let client = Members::client(follower, timeout);
        let mut all = Vec::new();
        for number in 0..each {
            let begun = start.elapsed();
            let failed = load::request(&client, Operation::Get, number).await.err();
            all.push(Done { begun, ended: start.elapsed(), failed });
        }
        all
    };
    let tasks: Vec<_> = (0..clients).map(|_| members.runtime.spawn(one())).collect();
    let ended = tasks.into_iter().map(|task| members.runtime.block_on(task));
    Results { all: ended.flat_map(|all| all.expect("no request panics")).collect() }
}

/// Measurements of a follower's catch-up.
pub(crate) struct CaughtUp {
    pub(crate) took: Duration,
    /// The bytes that the follower had missed, including those written during the catch-up.
    pub(crate) lacked: u64,
    /// The bytes that the follower received over its links.
    pub(crate) received: u64,
}

/// Writes `megabytes` of data while a follower is down, and lets it catch up over a 1 MB/s link.
/// Meanwhile, clients send `rate` writes of 10 kB per second.
pub(crate) fn catch_up(members: &mut Members, megabytes: usize, rate: u32) -> CaughtUp {
    let leader = members.leader();
    let [follower, _] = Members::others(leader);
    members.kill(follower);
    let mut plan = Plan {
        request: Operation::Put(100_000),
        count: megabytes * 10,
        rate: 40,
        members: vec![leader],
        timeout: Duration::from_secs(60),
    };
    let results = Load::start(&members.runtime, &plan).join(&members.runtime);
    assert_eq!(results.failures().len(), 0, "{results}");

    members.network.shape(members.network.around(follower), link(30, 1_000_000));
    let received = |members: &Members| -> u64 {
        let links = Members::others(follower).into_iter().map(|other| (other, follower));
        links.map(|pair| members.network.bytes(pair)).sum()
    };
    let before = received(members);
    members.start(follower);
    let start = Instant::now();
    plan.request = Operation::Put(10_000);
    plan.count = rate as usize * 600;
    plan.rate = rate.max(1);
    let load = Load::start(&members.runtime, &plan);
    // Query the leader first, so that the follower is not required to have later writes.
    while members.revision(leader).is_none_or(|all| members.revision(follower) < Some(all)) {
        assert!(start.elapsed() < Duration::from_secs(600), "the follower does not catch up");
        std::thread::sleep(Duration::from_millis(50));
    }
    let lacked = (megabytes * 1_000_000 + load.begun() * 10_000) as u64;
    load.cancel();
    CaughtUp { took: start.elapsed(), lacked, received: received(members) - before }
}

/// Silently drops the connections between the leader and a follower, and sends reads and writes to
/// both for `seconds`. Returns the time after which all requests completed within a second again.
pub(crate) fn forgotten(members: &Members, seconds: usize) -> (Duration, Results) {
    let leader = members.leader();
    let [follower, _] = Members::others(leader);
    members.network.forget(vec![(leader, follower), (follower, leader)]);
    let plan = |request| Plan {
        request,
        count: seconds * 10,
        rate: 10,
        members: vec![leader, follower],
        timeout: USUAL,
    };
    let loads = [Operation::Put(100), Operation::Get]
        .map(|request| Load::start(&members.runtime, &plan(request)));
    let all = loads.into_iter().flat_map(|load| load.join(&members.runtime).all).collect();
    let results = Results { all };
    (results.whole_from(Duration::from_secs(1)), results)
}

/// Partitions all members from each other for `long`. Returns how long writes remain unavailable
/// after the partition heals.
pub(crate) fn cut(members: &Members, long: Duration) -> Option<Duration> {
    let pairs = || members.network.members();
    members.network.shape(pairs(), Shape { cut: true, ..Shape::default() });
    let until = Instant::now() + long;
    wait_until("the partition has lasted long enough", || Instant::now() >= until);
    members.network.shape(pairs(), Shape::default());
    first_write(members, all())
}

/// Hangs the leader's disk while sending writes to the other members.
pub(crate) fn leader_with_a_hung_disk(members: &Members, seconds: usize) -> Results {
    let leader = members.leader();
    members.disk(leader).delay(FOREVER);
    let plan = Plan {
        request: Operation::Put(100),
        count: seconds * 20,
        rate: 20,
        members: Members::others(leader).to_vec(),
        timeout: USUAL,
    };
    let results = Load::start(&members.runtime, &plan).join(&members.runtime);
    members.disk(leader).delay(Duration::ZERO);
    results
}

fn all() -> Vec<usize> {
    (1..=MEMBERS).collect()
}
