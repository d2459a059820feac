//! A torture test for real processes. It kills and pauses nodes while clients write, read, watch,
//! compact and hold leases, and then checks the watches, leases and reads against the writes.
//!
//! `cargo xtask test` runs a few rounds. `cargo xtask soak torture` and `soak stop` run many. The
//! seed, which is printed first, determines the faults and their targets. Timing depends on the
//! machine, so a seed reproduces the faults but not the exact run.

mod check;
#[cfg(test)]
mod check_tests;
mod clients;
mod history;
mod nodes;
mod proof;

use crate::harness::wait_until;
use base::prng::Prng;
use client::wire::HashKvRequest;
use clients::{PREFIX, Shared, World};
use nodes::{NODES, Nodes};
use proof::Coverage;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

/// The number of rounds in `cargo xtask test`.
const FEW: u64 = 4;
/// The number of clients that write the shared keys.
const WRITERS: usize = 8;
/// The number of writes that must be acknowledged between two faults.
const PROGRESS: u64 = 60;
/// The number of large values written during a long absence. They span several segments, and far
/// exceed what the in-memory log retains for lagging followers.
const BALLAST: u64 = 160;
/// The interval, in rounds, between long absences, regardless of the seed. The first one is in the
/// second round, so that short runs also cover it.
const LONG_EVERY: u64 = 20;
/// The interval, in rounds, between progress reports in a long run.
const REPORT_EVERY: u64 = 5;
/// The longest outage that `soak stop` allows after the leader is paused.
const STOP_GAP_MAX: Duration = Duration::from_millis(2500);

#[test]
#[ignore = "long"]
fn client_history_stays_consistent_under_random_faults() {
    let rounds = requested("TRIMARAN_SOAK_TORTURE");
    let seed = requested("TRIMARAN_SOAK_SEED").unwrap_or(1);
    torture("torture", rounds.unwrap_or(FEW), seed, rounds.is_some());
}

/// A paused leader keeps its sockets open, so its failure can only be detected by a timeout.
#[test]
fn writes_resume_while_the_old_leader_is_paused() {
    let rounds = requested("TRIMARAN_SOAK_STOP");
    let runtime = Runtime::new().expect("a runtime");
    let mut nodes = Nodes::up("torture-stop");
    let world = World::new(nodes.endpoints());
    let write = |at: usize| runtime.spawn(clients::write(world.clone(), at, Prng::new(at as u64)));
    let tasks: Vec<_> = (0..4).map(write).collect();
    let mut late = 0;
    for round in 1..=rounds.unwrap_or(1) {
        progress(&world, &mut nodes);
        let leader = nodes.wait_for_a_leader(&runtime);
        let gap = froze(&world, &nodes, leader);
        println!(
            "round {round}: n{leader} paused, writes were unavailable for {} ms",
            gap.as_millis()
        );
        late += u64::from(gap > STOP_GAP_MAX);
        nodes.resume(leader);
    }
    world.stop.store(true, Ordering::Relaxed);
    tasks.into_iter().for_each(|task| runtime.block_on(task).expect("no client panics"));
    assert!(rounds.is_none() || late == 0, "{late} gaps were longer than {STOP_GAP_MAX:?}");
}

/// Pauses the leader, and returns the time until the first write that started after the pause
/// completes.
fn froze(world: &Shared, nodes: &Nodes, leader: usize) -> Duration {
    nodes.pause(leader);
    let at = world.notes.now();
    let mut first = None;
    wait_until("writes are accepted again", || {
        first = world.notes.with(|history| {
            let after = history.writes.iter().rev().take_while(|write| write.ended > at);
            let done = after.filter(|write| {
                write.begun > at && matches!(write.outcome, history::Outcome::Done(_))
            });
            done.map(|write| write.ended).min()
        });
        first.is_some()
    });
    let ended = first.expect("a completed write");
    Duration::from_micros(ended - at)
}

fn requested(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().expect("a number"))
}

fn torture(name: &str, rounds: u64, seed: u64, long: bool) {
    println!("torture: {rounds} rounds, seed {seed}");
    let runtime = Runtime::new().expect("a runtime");
    let mut nodes = Nodes::up(name);
    println!("torture: frequent checkpoints: {:?}", nodes.often());
    let world = World::new(nodes.endpoints());
    let tasks = start(&world, &runtime, seed);
    let mut faults = BTreeMap::<String, u64>::new();
    let mut prng = Prng::new(seed);
    for round in 1..=rounds {
        progress(&world, &mut nodes);
        let long_for_sure = round % LONG_EVERY == 2;
        let what = one_round(&mut nodes, &runtime, &mut prng, &world, long_for_sure);
        *faults.entry(what).or_default() += 1;
        if long && round % REPORT_EVERY == 0 {
            let so_far = Coverage::of(&world, &nodes).so_far();
            println!("round {round} of {rounds}: {faults:?}\n  {so_far}");
        }
    }
    progress(&world, &mut nodes);
    world.stop.store(true, Ordering::Relaxed);
    tasks.into_iter().for_each(|task| runtime.block_on(task).expect("no client panics"));
    // All faults are over and no lease is being renewed, so all leases must expire.
    wait_until("the keys of expired leases are deleted", || {
        runtime.block_on(no_leased_key(&world))
    });
    for at in 0..NODES {
        runtime.block_on(clients::look_at_the_end(world.clone(), at));
    }
    let hashes = runtime.block_on(hashes(&nodes));
    let proof = Coverage::of(&world, &nodes);
    report(&world, rounds, &faults, &proof);
    let found = world.notes.with(|history| check::faults(history));
    assert!(found.is_empty(), "seed {seed}:\n{}", found.join("\n"));
    assert!(hashes.iter().all(|hash| Some(hash) == hashes.first()), "{hashes:?}");
    let missing = proof.missing(rounds);
    assert!(missing.is_empty(), "no faults were found, but {}: {proof}", missing.join(", "));
}

fn start(world: &Shared, runtime: &Runtime, seed: u64) -> Vec<JoinHandle<()>> {
    let prng = |number: u64| Prng::new(seed.wrapping_mul(1000) + number);
    let mut tasks = Vec::new();
    for at in 0..WRITERS {
        tasks.push(runtime.spawn(clients::write(world.clone(), at, prng(at as u64))));
    }
    for at in 0..NODES {
        tasks.push(runtime.spawn(clients::read(world.clone(), at, prng(10 + at as u64))));
    }
    let prefixes = [("", false), ("", false), ("shared/", false), ("", true), ("lease/", true)];
    for (number, (prefix, lag)) in prefixes.into_iter().enumerate() {
        let prefix = format!("{PREFIX}{prefix}");
        let watch = clients::watch(world.clone(), number, prefix, lag, prng(20 + number as u64));
        tasks.push(runtime.spawn(watch));
    }
    for number in 0..4 {
        tasks.push(runtime.spawn(clients::hold(world.clone(), number, number % 2 == 0)));
    }
    tasks.push(runtime.spawn(clients::load(world.clone())));
    tasks.push(runtime.spawn(clients::compact(world.clone(), prng(40))));
    tasks
}

/// Waits until the clients have completed enough writes.
fn progress(world: &Shared, nodes: &mut Nodes) {
    let enough = world.acknowledged.load(Ordering::Relaxed) + PROGRESS;
    wait_until("writes are acknowledged", || {
        let ended = nodes.unexpected_exit();
        assert!(ended.is_none(), "{}", ended.unwrap_or_default());
        world.acknowledged.load(Ordering::Relaxed) >= enough
    });
}

/// Injects one fault, which hits the leader half of the time. Writes must continue without the
/// victim, which is then brought back.
fn one_round(
    nodes: &mut Nodes,
    runtime: &Runtime,
    prng: &mut Prng,
    world: &Shared,
    long_for_sure: bool,
) -> String {
    let leader = nodes.wait_for_a_leader(runtime);
    let other = 1 + usize::try_from(prng.below(2)).expect("fits in integer");
    let victim = if prng.chance(1, 2) { leader } else { (leader + other) % NODES };
    let who = if victim == leader { "the leader" } else { "a follower" };
    // Sometimes the victim returns before the other nodes react.
    let brief = prng.chance(1, 4).then(|| Duration::from_millis(prng.below(600)));
    let brief = brief.filter(|_| !long_for_sure);
    let kill = prng.chance(1, 2);
    let long = long_for_sure || (brief.is_none() && prng.chance(1, 6));
    if kill {
        nodes.kill(victim)
    } else {
        nodes.pause(victim)
    }
    match brief {
        Some(brief) => std::thread::sleep(brief),
        None => {
            let enough = world.acknowledged.load(Ordering::Relaxed) + PROGRESS;
            let filled = world.ballast.load(Ordering::Relaxed) + if long { BALLAST } else { 0 };
            world.flood.store(long, Ordering::Relaxed);
            wait_until("writes continue without the node", || {
                world.acknowledged.load(Ordering::Relaxed) >= enough
                    && world.ballast.load(Ordering::Relaxed) >= filled
            });
            world.flood.store(false, Ordering::Relaxed);
        }
    }
    if kill {
        nodes.start(victim)
    } else {
        nodes.resume(victim)
    }
    let how = if kill { "killed" } else { "frozen" };
    let span = if long { " for long" } else { "" };
    format!("{who} {how}{}", if brief.is_some() { " briefly" } else { span })
}

async fn no_leased_key(world: &Shared) -> bool {
    let client = client::Client::new(&world.endpoints);
    let request = client::wire::RangeRequest {
        key: format!("{PREFIX}lease/").into(),
        range_end: format!("{PREFIX}lease0").into(),
        count_only: true,
        ..Default::default()
    };
    let response = client.expect("valid endpoints").send(request).await;
    response.is_ok_and(|response| response.count == 0)
}

/// Waits until all nodes have applied the same entries, and returns the hash of each node's
/// history.
async fn hashes(nodes: &Nodes) -> Vec<(u32, i64, i64)> {
    let client = client::Client::builder(nodes.endpoints()).timeout(clients::LONG_TIMEOUT).build();
    let request = client::wire::RangeRequest { key: "x".into(), ..Default::default() };
    let client = client.expect("valid endpoints");
    let newest = client.send(request.clone()).await.expect("read after recovery");
    let revision = newest.header.map_or(0, |header| header.revision);
    let mut hashes = Vec::new();
    for endpoint in nodes.endpoints() {
        let one = client::Client::builder([endpoint]).timeout(clients::LONG_TIMEOUT).build();
        let one = one.expect("valid endpoint").plain();
        // A linearizable read ensures that this node has caught up.
        one.send(request.clone()).await.expect("each node serves again");
        let hash = one.send(HashKvRequest { revision }).await.expect("each node has a hash");
        hashes.push((hash.hash, hash.compact_revision, revision));
    }
    hashes
}

fn report(world: &Shared, rounds: u64, faults: &BTreeMap<String, u64>, proof: &Coverage) {
    println!("{rounds} rounds, faults: {faults:?}");
    println!("{proof}");
    world.notes.with(|history| {
        let steps: usize = history.watches.iter().map(|watch| watch.steps.len()).sum();
        println!(
            "{} serializable reads, {steps} steps of watches, {} leases lapsed while kept",
            history.reads.len() - proof.reads,
            world.lapsed.load(Ordering::Relaxed)
        );
    });
    println!(
        "not tested here: power loss, disk faults, partitions, clocks, transactions over many keys"
    );
}
