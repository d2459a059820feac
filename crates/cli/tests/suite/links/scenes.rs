//! What is done to three members, and what their clients see of it.

use super::load::{self, Done, Load, Operation, Plan, Results};
use super::members::{MEMBERS, Members};
use crate::harness::network::Shape;
use crate::harness::wait_until;
use std::time::{Duration, Instant};

/// What etcdctl waits for an answer.
pub(crate) const USUAL: Duration = Duration::from_secs(5);
/// 100 Mbit/s.
pub(crate) const FAST: u64 = 12_500_000;
/// Long enough for a disk that hangs.
const FOR_EVER: Duration = Duration::from_secs(3600);

/// A link with this round trip and as many bytes a second.
pub(crate) fn link(round_trip_ms: u64, rate: u64) -> Shape {
    Shape { delay: Duration::from_micros(round_trip_ms * 500), rate, ..Shape::default() }
}

/// Writes of 10 kB to all members, whose links stall in the middle for a while.
pub(crate) fn writes(
    members: &Members,
    rate: u32,
    seconds: usize,
    stall: Duration,
    patience: Duration,
) -> Results {
    let count = rate as usize * seconds;
    let plan = Plan { ask: Operation::Put(10_000), count, rate, members: all(), patience };
    let load = Load::start(&members.runtime, &plan);
    wait_until("half of the writes have begun", || load.begun() >= count / 2);
    if !stall.is_zero() {
        members.network.stall(members.network.members(), stall);
    }
    load.join(&members.runtime)
}

/// The leader is killed, and both others have slow disks: how long until one takes a write.
pub(crate) fn leader_lost_on_slow_disks(members: &mut Members, sync: Duration) -> Option<Duration> {
    // A cluster that has just been created still records its members, and the last one to start has no vote yet.
    let all = (1..=MEMBERS).collect();
    let warm_up =
        Plan { ask: Operation::Put(100), count: 60, rate: 20, members: all, patience: USUAL };
    Load::start(&members.runtime, &warm_up).join(&members.runtime);
    let leader = members.leader();
    let others = Members::others(leader);
    others.iter().for_each(|member| members.disk(*member).delay(sync));
    members.kill(leader);
    first_write(members, others.to_vec())
}

/// From now until a member takes a write, if one does in a minute.
fn first_write(members: &Members, asked: Vec<usize>) -> Option<Duration> {
    const RATE: u32 = 20;
    let count = RATE as usize * 60;
    let patience = Duration::from_secs(30);
    let plan = Plan { ask: Operation::Put(100), count, rate: RATE, members: asked, patience };
    let load = Load::start(&members.runtime, &plan);
    let mut first = None;
    while first.is_none() && load.begun() < count {
        let done = load.so_far();
        first = done.iter().filter(|done| done.failed.is_none()).map(|done| done.ended).min();
        std::thread::sleep(Duration::from_millis(5));
    }
    first
}

/// Writes of 1,000 bytes at the leader: their latencies, and the bytes on the links to its followers for each.
pub(crate) fn bytes_for_a_put(members: &Members) -> (Results, u64) {
    const COUNT: usize = 1000;
    let leader = members.leader();
    let to_followers = || -> u64 {
        let links = Members::others(leader).into_iter().map(|follower| (leader, follower));
        links.map(|pair| members.network.bytes(pair)).sum()
    };
    let before = to_followers();
    let plan = Plan {
        ask: Operation::Put(1000),
        count: COUNT,
        rate: 100,
        members: vec![leader],
        patience: USUAL,
    };
    let results = Load::start(&members.runtime, &plan).join(&members.runtime);
    let each = (to_followers() - before) / (COUNT * (MEMBERS - 1)) as u64;
    (results, each)
}

/// Linearizable reads at a follower by some clients, each of which begins when its last one has ended.
pub(crate) fn reads(members: &Members, clients: usize, each: usize, patience: Duration) -> Results {
    let [follower, _] = Members::others(members.leader());
    let start = Instant::now();
    let one = || async move {
        let client = Members::client(follower, patience);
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

/// How a follower got what it lacked.
pub(crate) struct CaughtUp {
    pub(crate) took: Duration,
    /// What it lacked, and what was written meanwhile, in bytes.
    pub(crate) lacked: u64,
    /// What came over its links.
    pub(crate) received: u64,
}

/// A follower is away while much is written, and comes back over a link of 1 MB/s. Clients may go on writing 10 kB
/// so many times a second.
pub(crate) fn catch_up(members: &mut Members, megabytes: usize, rate: u32) -> CaughtUp {
    let leader = members.leader();
    let [follower, _] = Members::others(leader);
    members.kill(follower);
    let mut plan = Plan {
        ask: Operation::Put(100_000),
        count: megabytes * 10,
        rate: 40,
        members: vec![leader],
        patience: Duration::from_secs(60),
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
    plan.ask = Operation::Put(10_000);
    plan.count = rate as usize * 600;
    plan.rate = rate.max(1);
    let load = Load::start(&members.runtime, &plan);
    // The leader is asked first, so that what is written after that is not demanded of the follower.
    while members.revision(leader).is_none_or(|all| members.revision(follower) < Some(all)) {
        assert!(start.elapsed() < Duration::from_secs(600), "the follower does not catch up");
        std::thread::sleep(Duration::from_millis(50));
    }
    let lacked = (megabytes * 1_000_000 + load.begun() * 10_000) as u64;
    load.cancel();
    CaughtUp { took: start.elapsed(), lacked, received: received(members) - before }
}

/// The connections between the leader and a follower are forgotten on the way. Both are asked for writes and reads
/// for so many seconds; what comes back is when all of these were answered within a second again.
pub(crate) fn forgotten(members: &Members, seconds: usize) -> (Duration, Results) {
    let leader = members.leader();
    let [follower, _] = Members::others(leader);
    members.network.forget(vec![(leader, follower), (follower, leader)]);
    let plan = |ask| Plan {
        ask,
        count: seconds * 10,
        rate: 10,
        members: vec![leader, follower],
        patience: USUAL,
    };
    let loads =
        [Operation::Put(100), Operation::Get].map(|ask| Load::start(&members.runtime, &plan(ask)));
    let all = loads.into_iter().flat_map(|load| load.join(&members.runtime).all).collect();
    let results = Results { all };
    (results.whole_from(Duration::from_secs(1)), results)
}

/// No member hears another one for so long. What comes back is how long writes are out after that.
pub(crate) fn cut(members: &Members, long: Duration) -> Option<Duration> {
    let pairs = || members.network.members();
    members.network.shape(pairs(), Shape { cut: true, ..Shape::default() });
    let until = Instant::now() + long;
    wait_until("the cut is over", || Instant::now() >= until);
    members.network.shape(pairs(), Shape::default());
    first_write(members, all())
}

/// The disk of the leader hangs while the other members are asked for writes.
pub(crate) fn leader_with_a_hung_disk(members: &Members, seconds: usize) -> Results {
    let leader = members.leader();
    members.disk(leader).delay(FOR_EVER);
    let plan = Plan {
        ask: Operation::Put(100),
        count: seconds * 20,
        rate: 20,
        members: Members::others(leader).to_vec(),
        patience: USUAL,
    };
    let results = Load::start(&members.runtime, &plan).join(&members.runtime);
    members.disk(leader).delay(Duration::ZERO);
    results
}

fn all() -> Vec<usize> {
    (1..=MEMBERS).collect()
}
