//! Tests membership changes in a running group, for all protocols.

use crate::world::{World, choose_mutant};
use base::{Index, NodeId};
use consensus::contract::{Input, InputResponse, Rejection};
use consensus::members::{Change, ChangeError};
use consensus::protocol::ProtocolKind;
use std::time::Duration;

/// Runs `scenario` once per protocol, on a group of `count` nodes that has a leader.
fn each(count: u64, scenario: impl Fn(World)) {
    choose_mutant();
    for kind in ProtocolKind::ALL {
        let mut world = World::new(*kind, count, 7);
        world.now += Duration::from_secs(1);
        world.turn(1, Input::Campaign);
        world.settle();
        assert!(world.replica(1).status().leads, "{kind:?}");
        world.propose(1, "first");
        world.settle();
        scenario(world);
    }
}

fn id(node: u64) -> NodeId {
    NodeId(node)
}

/// Ticks the replicas and delivers messages until the group is stable.
fn calm(world: &mut World) {
    for _ in 0..6 {
        world.now += Duration::from_millis(100);
        for id in world.nodes.keys().map(|id| id.0).collect::<Vec<_>>() {
            world.turn(id, Input::Tick);
        }
        world.settle();
    }
}

fn commits(world: &World) -> Vec<u64> {
    world.nodes.values().filter(|node| node.replica.is_some()).map(|node| node.commit.0).collect()
}

fn voters(world: &mut World, of: u64) -> Vec<u64> {
    world.replica(of).roster().newest().voters().into_iter().map(|id| id.0).collect()
}

fn rejected(response: InputResponse) -> Option<Rejection> {
    match response {
        InputResponse::Error { why, .. } => Some(why),
        _ => None,
    }
}

#[test]
fn new_node_catches_up_as_learner_and_is_promoted_to_voter() {
    each(3, |mut world| {
        world.join(4);
        assert_eq!(rejected(world.change(1, Change::Add(id(4), 0))), None);
        let early = rejected(world.change(1, Change::Promote(id(4))));
        assert_eq!(early, Some(Rejection::Members(ChangeError::UnderWay)), "{:?}", world.kind);
        calm(&mut world);
        let kind = world.kind;
        assert!(world.replica(4).roster().newest().learns(id(4)), "{kind:?}");
        let all = commits(&world);
        assert!(all.iter().all(|commit| *commit == all[0]), "{kind:?}: {all:?}");
        assert_eq!(rejected(world.change(1, Change::Promote(id(4)))), None);
        calm(&mut world);
        for node in 1..=4 {
            assert_eq!(voters(&mut world, node), [1, 2, 3, 4], "{kind:?}, n{node}");
            assert!(!world.replica(node).roster().newest().is_joint(), "{kind:?}, n{node}");
        }
        // The quorum is now three out of four.
        let before = world.node(1).commit;
        world.propose(1, "with four");
        world.settle_without(&[3, 4]);
        assert_eq!(world.node(1).commit, before, "{kind:?}");
        calm(&mut world);
        assert!(world.node(4).commit > before, "{kind:?}");
    });
}

#[test]
fn removed_voter_no_longer_counts_for_the_quorum() {
    each(3, |mut world| {
        let kind = world.kind;
        assert_eq!(rejected(world.change(1, Change::Remove(id(3)))), None);
        calm(&mut world);
        assert_eq!(voters(&mut world, 2), [1, 2], "{kind:?}");
        world.crash(3, 0);
        let before = world.node(1).commit;
        world.propose(1, "two are enough");
        calm(&mut world);
        assert_eq!(commits(&world), [before.0 + 1, before.0 + 1], "{kind:?}");
        world.crash(2, 0);
        world.now += Duration::from_millis(1_100);
        let why = rejected(world.change(1, Change::Remove(id(2))));
        assert!(why.is_some(), "{kind:?}: a change that loses the quorum should be rejected");
    });
}

#[test]
fn leader_that_removes_itself_transfers_leadership() {
    each(3, |mut world| {
        let kind = world.kind;
        assert_eq!(rejected(world.change(1, Change::Remove(id(1)))), None);
        calm(&mut world);
        let leader = world.leader().unwrap_or_default();
        assert!([2, 3].contains(&leader), "{kind:?}: {leader}");
        assert_eq!(voters(&mut world, leader), [2, 3], "{kind:?}");
        let before = world.node(leader).commit;
        world.propose(leader, "without n1");
        world.settle_without(&[1]);
        assert!(world.node(leader).commit > before, "{kind:?}");
    });
}

#[test]
fn unsafe_or_invalid_membership_change_is_rejected_with_a_reason() {
    each(3, |mut world| {
        let kind = world.kind;
        let why = |response| rejected(response);
        world.join(4);
        world.change(1, Change::Add(id(4), 0));
        world.settle_without(&[4]);
        calm(&mut world);
        world.crash(4, 0);
        world.now += Duration::from_millis(1_100);
        for node in [2, 3] {
            world.turn(1, Input::Tick);
            world.settle();
            assert!(world.replica(node).status().leader.is_some(), "{kind:?}");
        }
        let behind = Some(Rejection::Members(ChangeError::Behind(id(4))));
        assert_eq!(why(world.change(1, Change::Promote(id(4)))), behind, "{kind:?}");
        let unknown = Some(Rejection::Members(ChangeError::Unknown(id(9))));
        assert_eq!(why(world.change(1, Change::Remove(id(9)))), unknown, "{kind:?}");
        assert!(matches!(
            why(world.change(2, Change::Remove(id(3)))),
            Some(Rejection::NotLeader(_))
        ));
    });
}

/// The leader crashes during a membership change, either before or after replicating it. The next
/// leader must either complete the change or discard it entirely.
#[test]
fn membership_change_completes_or_is_discarded_after_leader_crash() {
    for informed in [&[][..], &[2], &[2, 3], &[2, 3, 4]] {
        each(3, |mut world| {
            let kind = world.kind;
            world.join(4);
            world.change(1, Change::Add(id(4), 0));
            calm(&mut world);
            world.change(1, Change::Promote(id(4)));
            let uninformed: Vec<u64> = (2..=4).filter(|id| !informed.contains(id)).collect();
            world.settle_without(&uninformed);
            world.crash(1, 0);
            for _ in 0..40 {
                world.pass(Duration::from_millis(100));
                for id in 2..=4 {
                    world.turn(id, Input::Tick);
                }
                world.settle();
            }
            let leader = world.leader().unwrap_or_default();
            assert!(leader > 1, "{kind:?}, replicated to {informed:?}: no new leader was elected");
            let now = voters(&mut world, leader);
            assert!(!world.replica(leader).roster().newest().is_joint(), "{kind:?}, {informed:?}");
            assert!(
                now == [1, 2, 3] || now == [1, 2, 3, 4],
                "{kind:?}, replicated to {informed:?}: voters are {now:?}"
            );
            let before = world.node(leader).commit;
            world.propose(leader, "goes on");
            calm(&mut world);
            assert!(world.node(leader).commit > before, "{kind:?}, replicated to {informed:?}");
            assert!(world.node(2).commit > Index(1));
        });
    }
}

/// A Multi-Paxos proposer only learns about the fourth voter from a promise, after it has already
/// sent its `Prepare` requests.
#[test]
fn candidate_with_stale_membership_cannot_win_without_the_new_quorum() {
    each(3, |mut world| {
        let kind = world.kind;
        world.join(4);
        for change in [Change::Add(id(4), 0), Change::Promote(id(4))] {
            assert_eq!(rejected(world.change(1, change)), None, "{kind:?}");
            for _ in 0..3 {
                world.turn(1, Input::Tick);
                world.settle_without(&[3]);
            }
        }
        assert_eq!((voters(&mut world, 2).len(), voters(&mut world, 3).len()), (4, 3), "{kind:?}");
        world.crash(1, 0);
        // Restart n2 so that it loses its commit index and has no reason to reject n3.
        world.crash(2, 0);
        world.restart(2);
        world.now += Duration::from_secs(1);
        world.turn(3, Input::Campaign);
        world.settle_without(&[4]);
        assert!(!world.replica(3).status().leads, "{kind:?}: two of four voters are not a quorum");
    });
}
