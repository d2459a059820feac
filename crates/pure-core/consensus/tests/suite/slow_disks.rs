//! Disks whose syncs take longer than an election timeout: a lost leader is replaced all the same,
//! whatever the protocol, by no more syncs than the paper's promises need.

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

/// n1 leads, and its last entry is being written everywhere.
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

/// How long a client's next write takes from now on.
fn write(timed: &mut Timed, within: Duration) -> Option<Duration> {
    let mut placed = None;
    timed.run(within, |timed| timed.write(&mut placed))
}

fn round(timed: &mut Timed) -> (Option<u64>, u64) {
    let leader = timed.world.leader();
    let round = leader.map(|id| timed.world.replica(id).status().ballot.round);
    (leader, round.unwrap_or_default())
}

/// Under way when the leader dies, the candidate's promise, its voter's, what the new leader begins
/// with, and the write. The sixth is for whoever has the worst luck with what runs already.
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

/// Whoever was elected leads on, with writes and without, though its followers' disks are busy
/// with the first that they hear of it.
#[test]
fn new_leader_keeps_leadership_with_slow_disks() {
    for kind in protocols() {
        for seed in 0..10 {
            let mut timed = led(kind, 3, seed, &[ms(1), ms(1_500), ms(1_500)], ms(1));
            timed.kill(1);
            assert!(write(&mut timed, ms(60_000)).is_some(), "{} is led again", kind.name());
            let before = round(&mut timed);
            for _ in 0..10 {
                assert!(write(&mut timed, ms(5_000)).is_some(), "{} takes writes", kind.name());
            }
            timed.run(ms(10_000), |_| false);
            assert_eq!(round(&mut timed), before, "{} seed {seed}", kind.name());
        }
    }
}

/// n3 knows nothing of the new leader when the only one who does dies: it is there, and says so
/// long before its disk has written down whom it follows.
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
        assert!(write(&mut timed, ms(9_000)).is_some(), "{} goes on", kind.name());
        assert_eq!(round(&mut timed), before, "{}", kind.name());
    }
}

/// A leader hands over: the next one is elected by its first promise, and nobody else stands.
#[test]
fn leadership_transfer_completes_within_six_syncs() {
    for kind in protocols() {
        for sync in [1, 200, 500, 1_000, 1_500] {
            for to in [None, Some(NodeId(3))] {
                let mut timed = led(kind, 3, 5, &[ms(sync); 3], ms(1));
                // Its followers are known by what they have answered.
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
                assert!(after <= before + next, "{what}: from round {before} to {after}");
                assert!(write(&mut timed, ms(60_000)).is_some(), "{what}");
            }
        }
    }
}

/// Any disks between 0.1 ms and 2 s, any links up to half a second there and back, three nodes or
/// five, and a minority that dies: by the slowest of the rest it is known when writes are back.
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
            // Where three are left to choose from two may stand at once, and one of them again.
            let syncs_most = if count == 3 || dead.len() == 2 { 6 } else { 10 };
            let most = slowest * syncs_most + delay * 16 + TIMING.election * 2;
            let took = write(&mut timed, ms(120_000));
            let what = format!("{} seed {seed}: {syncs:?}, {delay:?}, {dead:?}", kind.name());
            assert!(took.is_some_and(|took| took <= most), "{what}: {took:?}, {most:?} at most");
        }
    }
}

/// Multi-Paxos seed 118555 of the theme `wan`: on a far link one retransmission makes a peer seem unreachable
/// for a moment. A candidate gave up for that while its vote was being written, three times in a row.
#[test]
fn a_candidate_that_writes_its_vote_outlasts_a_gap_in_heartbeats() {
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
