//! Tests failover when disk syncs take longer than an election timeout. Every protocol must still
//! replace a failed leader, using no more syncs than its promises require.

use crate::world::timed::Timed;
use crate::world::{TIMING, World, protocols};
use base::NodeId;
use base::prng::Prng;
use consensus::contract::Input;
use consensus::protocol::ProtocolKind;
use std::time::Duration;

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Returns a cluster led by n1, whose last entry is still being synced on every node.
fn led(kind: ProtocolKind, count: u64, seed: u64, syncs: &[Duration], delay: Duration) -> Timed {
    let mut world = World::new(kind, count, seed);
    world.elect(1);
    world.turn(1, Input::Tick);
    world.settle();
    let mut timed = Timed::new(world, syncs, delay);
    timed.world.propose(1, "before");
    timed.run(delay * 2 + ms(1), |_| false);
    timed
}

/// Returns how long the next client write takes, or `None` if it does not complete within `within`.
fn write(timed: &mut Timed, within: Duration) -> Option<Duration> {
    let mut placed = None;
    timed.run(within, |timed| timed.write(&mut placed))
}

fn round(timed: &mut Timed) -> (Option<u64>, u64) {
    let leader = timed.world.leader();
    let round = leader.map(|id| timed.world.replica(id).status().ballot.round);
    (leader, round.unwrap_or_default())
}

/// Five syncs are needed: the one in progress when the leader dies, the candidate's promise, the
/// voter's promise, the new leader's first write, and the client's write. The sixth allows for
/// unlucky timing with syncs that are already in progress.
#[test]
fn a_killed_leader_is_replaced_within_six_syncs() {
    for kind in protocols() {
        for (a, b) in
            [(200, 200), (500, 500), (1_000, 1_000), (1_500, 1_500), (1, 1_000), (1_500, 1)]
        {
            for seed in 0..20 {
                let mut timed = led(kind, 3, seed, &[ms(1), ms(a), ms(b)], ms(1));
                timed.kill(1);
                let took = write(&mut timed, ms(60_000));
                let most = ms(a.max(b)) * 6;
                let what = format!("{} with syncs of {a} and {b} ms, seed {seed}", kind.name());
                assert!(took.is_some_and(|took| took <= most), "{what}: {took:?}");
            }
        }
    }
}

/// A new leader stays in office, whether or not there are writes, even though its followers are
/// still syncing its first messages.
#[test]
fn new_leader_keeps_leadership_with_slow_disks() {
    for kind in protocols() {
        for seed in 0..10 {
            let mut timed = led(kind, 3, seed, &[ms(1), ms(1_500), ms(1_500)], ms(1));
            timed.kill(1);
            assert!(
                write(&mut timed, ms(60_000)).is_some(),
                "{} should elect a new leader",
                kind.name()
            );
            let before = round(&mut timed);
            for _ in 0..10 {
                assert!(
                    write(&mut timed, ms(5_000)).is_some(),
                    "{} should accept writes",
                    kind.name()
                );
            }
            timed.run(ms(10_000), |_| false);
            assert_eq!(round(&mut timed), before, "{} seed {seed}", kind.name());
        }
    }
}

/// n3 has not heard from the new leader yet when the only other follower dies. It must respond to
/// the leader right away, long before its promise is synced.
#[test]
fn follower_syncing_its_first_promise_counts_for_check_quorum() {
    for kind in protocols() {
        let mut world = World::new(kind, 3, 3);
        world.turn(1, Input::Campaign);
        world.settle_without(&[3]);
        assert!(world.replica(1).status().leads);
        let mut timed = Timed::new(world, &[ms(1), ms(1), ms(1_500)], ms(1));
        timed.kill(2);
        let before = round(&mut timed);
        assert_eq!(before.0, Some(1));
        assert!(write(&mut timed, ms(9_000)).is_some(), "{} should stay available", kind.name());
        assert_eq!(round(&mut timed), before, "{}", kind.name());
    }
}

/// In a leadership transfer, the transferee wins with its first ballot and no other replica
/// campaigns.
#[test]
fn leadership_transfer_completes_within_six_syncs() {
    for kind in protocols() {
        for sync in [1, 200, 500, 1_000, 1_500] {
            for to in [None, Some(NodeId(3))] {
                let mut timed = led(kind, 3, 5, &[ms(sync); 3], ms(1));
                // Complete a write first, so that the leader has measured its followers' lag.
                assert!(write(&mut timed, ms(9_000)).is_some());
                timed.world.propose(1, "under way");
                let (_, before) = round(&mut timed);
                timed.turn(1, Input::Transfer { to });
                let moved = |timed: &mut Timed| timed.world.leader().is_some_and(|id| id != 1);
                let took = timed.run(ms(60_000), moved);
                let what = format!("{} with syncs of {sync} ms to {to:?}", kind.name());
                assert!(took.is_some_and(|took| took <= ms(sync) * 6 + ms(10)), "{what}: {took:?}");
                let (leader, after) = round(&mut timed);
                assert!(to.is_none() || to == leader.map(NodeId), "{what}: {leader:?}");
                let next = if kind.has_gaps() { 3 } else { 1 };
                assert!(after <= before + next, "{what}: the round went from {before} to {after}");
                assert!(write(&mut timed, ms(60_000)).is_some(), "{what}");
            }
        }
    }
}

/// Kills a minority of three or five nodes, with sync times from 0.1 ms to 2 s and round trips of
/// up to 500 ms. The time until writes resume must be bounded in terms of the slowest surviving
/// node.
#[test]
#[ignore = "long"]
fn failover_time_is_bounded_by_disk_and_link_latency() {
    for kind in protocols() {
        for seed in 0..300 {
            let mut prng = Prng::new(seed);
            let count = *prng.pick(&[3, 3, 5]).unwrap_or(&3);
            let slow =
                |prng: &mut Prng| ms(1) * u32::try_from(prng.between(1, 20_000)).unwrap_or(1) / 10;
            let syncs: Vec<Duration> = (0..count).map(|_| slow(&mut prng)).collect();
            let delay = ms(prng.between(0, 250));
            let mut timed = led(kind, count, seed, &syncs, delay);
            let dead = if count == 5 && prng.chance(1, 2) { vec![1, 2] } else { vec![1] };
            dead.iter().for_each(|id| timed.kill(*id));
            let slowest = syncs.iter().max().copied().unwrap_or_default();
            // With more survivors than a bare quorum, two candidates may collide, and one of them
            // has to campaign again.
            let syncs_most = if count == 3 || dead.len() == 2 { 6 } else { 10 };
            let most = slowest * syncs_most + delay * 16 + TIMING.election * 2;
            let took = write(&mut timed, ms(120_000));
            let what = format!("{} seed {seed}: {syncs:?}, {delay:?}, {dead:?}", kind.name());
            assert!(took.is_some_and(|took| took <= most), "{what}: took {took:?}, limit {most:?}");
        }
    }
}

/// Regression test for Multi-Paxos seed 118555 of the `wan` theme. On a high-latency link, a single
/// retransmission briefly makes a peer appear unreachable. This caused a candidate to give up three
/// times in a row while its vote was being synced.
#[test]
fn candidate_syncing_its_vote_survives_a_gap_in_heartbeats() {
    for kind in protocols() {
        let mut timed = Timed::new(World::new(kind, 3, 1), &[ms(2_500), ms(1), ms(1)], ms(1));
        timed.turn(2, Input::Defer(true));
        timed.turn(3, Input::Defer(true));
        timed.turn(1, Input::Campaign);
        timed.run(ms(10), |_| false);
        let ballot = timed.world.replica(1).status().ballot;
        timed.turn(1, Input::Reach { quorum: false });
        timed.run(ms(1_500), |_| false);
        timed.turn(1, Input::Reach { quorum: true });
        timed.run(ms(60_000), |timed| timed.world.leader().is_some());
        assert_eq!(round(&mut timed), (Some(1), ballot.round), "{}", kind.name());
    }
}
