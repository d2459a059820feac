//! Tests the behavior that is specific to Multi-Paxos (Lamport, "Paxos made simple"). Where it
//! helps, a test notes what Raft would do instead.

use crate::world::{Flight, TIMING, World, choose_mutant};
use base::{Ballot, Index, NodeId};
use consensus::contract::{Input, InputResponse, Rejection, Write};
use consensus::coordinator::{ElectionCoordinator, Heartbeat, LocalStatus};
use consensus::entry::{Entry, EntryKind};
use consensus::message::ProtocolMessage;
use consensus::message::paxos::{Content, Message};
use consensus::protocol::ProtocolKind;
use std::time::Duration;

/// Returns a cluster with an elected leader, whose opening entry is in slot 1 on every node.
fn led_by(leader: u64, count: u64) -> World {
    let mut world = World::new(ProtocolKind::Paxos, count, 7);
    world.elect(leader);
    world
}

/// Advances time without delivering any messages, until the leader steps down and its followers
/// forget it.
fn expire_leadership(world: &mut World) {
    world.now += Duration::from_secs(3);
    let leads =
        |node: &crate::world::Node| node.replica.as_ref().is_some_and(|it| it.status().leads);
    let leaders = world.nodes.values().filter(|node| leads(node)).map(|node| node.id.0);
    for id in leaders.collect::<Vec<_>>() {
        world.turn(id, Input::Timeout);
    }
}

/// Elects node `id`, but delivers none of its messages after phase 1.
fn lead_alone(world: &mut World, id: u64, without: &[u64]) {
    expire_leadership(world);
    world.turn(id, Input::Campaign);
    while !world.replica(id).status().leads {
        let flight = world.net.remove(0);
        if !without.contains(&flight.from.0) && !without.contains(&flight.to.0) {
            world.deliver(flight);
        }
    }
    world.net.clear();
}

fn at(world: &mut World, id: u64, index: u64) -> Entry {
    world.replica(id).entry(Index(index)).unwrap().clone()
}

fn ballot(world: &mut World, id: u64) -> Ballot {
    world.replica(id).status().ballot
}

fn accepts(flight: &Flight) -> Option<u64> {
    match &flight.message {
        ProtocolMessage::Paxos(Message { content: Content::Accept { entries, .. }, .. }) => {
            entries.first().map(|entry| entry.index.0)
        }
        _ => None,
    }
}

/// Delivers the `Accept` for slot `index` to node `to`.
fn deliver_accept(world: &mut World, to: u64, index: u64) {
    let wanted = |it: &Flight| it.to == NodeId(to) && accepts(it) == Some(index);
    let at = world.net.iter().position(wanted).unwrap();
    let flight = world.net.remove(at);
    world.deliver(flight);
}

/// Regression test: proposers that disagree about the voters can pick the same round, and both
/// could win it. Log repair compares only rounds, so it could then miss a forgotten promise.
#[test]
fn an_acceptor_promises_each_round_to_only_one_proposer() {
    let mut world = World::new(ProtocolKind::Paxos, 3, 7);
    let mut prepare = |round, from| {
        let ballot = Ballot::new(round, NodeId(from));
        let content = Content::Prepare { from: Index(1), forced: true };
        let message = ProtocolMessage::Paxos(Message { ballot, non_voting: false, content });
        world.deliver(Flight { from: NodeId(from), to: NodeId(2), message });
        world.replica(2).status().ballot == ballot
    };
    assert!(prepare(24, 1));
    assert!(!prepare(24, 3), "the ballot is higher, but its round is already promised");
    assert!(prepare(25, 3));
}

/// A proposer otherwise repeats its ballot forever, although a needed acceptor will never promise
/// it.
#[test]
fn a_proposer_whose_round_is_taken_wins_a_later_one() {
    let mut world = World::new(ProtocolKind::Paxos, 3, 7);
    world.turn(3, Input::Campaign);
    let is_prepare = |flight: &Flight| matches!(&flight.message, ProtocolMessage::Paxos(it) if matches!(it.content, Content::Prepare { .. }));
    while !world.net.iter().any(is_prepare) {
        let flight = world.net.remove(0);
        world.deliver(flight);
    }
    let round = ballot(&mut world, 3).round;
    let content = Content::Prepare { from: Index(1), forced: true };
    let rival = Message { ballot: Ballot::new(round, NodeId(1)), non_voting: false, content };
    world.deliver(Flight {
        from: NodeId(1),
        to: NodeId(2),
        message: ProtocolMessage::Paxos(rival),
    });
    world.crash(1, 0);
    for _ in 0..10 {
        world.settle_without(&[1]);
        if world.replica(3).status().leads {
            return assert!(ballot(&mut world, 3).round > round);
        }
        world.now += Duration::from_secs(3);
        world.turn(3, Input::Timeout);
    }
    panic!("n3 was never elected");
}

/// In Raft, n2 would not vote for a candidate with a shorter log, so n3 could not lead until it had
/// caught up.
#[test]
fn replica_with_the_shortest_log_can_lead_and_reproposes_missing_entries() {
    let mut world = led_by(1, 3);
    let first = ballot(&mut world, 1);
    for body in ["a", "b", "c"] {
        world.propose(1, body);
    }
    world.settle_without(&[3]);
    assert_eq!(world.node(1).commit, Index(4));
    world.crash(1, 0);
    expire_leadership(&mut world);
    assert_eq!(world.replica(3).status().last, Index(1));
    world.turn(3, Input::Campaign);
    while !world.replica(3).status().leads {
        let flight = world.net.remove(0);
        let brought = accepts(&flight).is_some_and(|_| flight.to == NodeId(3));
        assert!(!brought, "n3 should not be caught up before the election");
        world.deliver(flight);
    }
    let own = ballot(&mut world, 3);
    world.settle();
    let bodies = [2, 3, 4].map(|index| at(&mut world, 3, index).body);
    assert_eq!(bodies, ["a", "b", "c"]);
    assert!([2, 3, 4].iter().all(|index| at(&mut world, 3, *index).ballot == first));
    let under = |(_, write): &(_, Write)| match write {
        Write::Slot { entry, accepted, .. } => Some((entry.index.0, *accepted)),
        _ => None,
    };
    let under: Vec<_> = world.node(3).disk.iter().filter_map(under).collect();
    assert_eq!(under[1..], [(2, own), (3, own), (4, own), (5, own)]);
    assert_eq!((world.node(2).commit, world.node(3).commit), (Index(5), Index(5)));
}

/// In Raft, n3 could not lead without the log of n2, and the entry on n1 would be truncated.
#[test]
fn new_leader_adopts_the_value_accepted_under_the_highest_ballot() {
    let mut world = led_by(1, 5);
    world.propose(1, "older");
    world.net.clear();
    lead_alone(&mut world, 2, &[1]);
    world.propose(2, "newer");
    world.net.clear();
    let second = ballot(&mut world, 2);
    let older = at(&mut world, 1, 2);
    let newer = at(&mut world, 2, 2);
    assert!(older.ballot < newer.ballot && newer.ballot == second);
    lead_alone(&mut world, 3, &[4, 5]);
    assert_eq!(
        at(&mut world, 3, 2),
        newer,
        "the newer entry from n2 should win over the older one from n1"
    );
    assert_eq!(at(&mut world, 3, 3).body, "newer");
    world.propose(3, "own");
    [1, 2, 4, 5].into_iter().for_each(|id| world.reconnect(id));
    world.settle();
    world.turn(3, Input::Tick);
    world.settle();
    for id in 1..=5 {
        assert_eq!((world.node(id).commit, at(&mut world, id, 2).ballot), (Index(5), second));
    }
}

/// In Raft, n2 would reject an entry whose predecessor it does not have, so logs never have gaps.
#[test]
fn new_leader_fills_a_gap_with_a_no_op() {
    let mut world = led_by(1, 3);
    let first = ballot(&mut world, 1);
    world.propose(1, "nobody gets it");
    world.propose(1, "n2 gets it");
    deliver_accept(&mut world, 2, 3);
    world.crash(1, 0);
    world.net.clear();
    expire_leadership(&mut world);
    world.turn(3, Input::Campaign);
    world.settle();
    let own = ballot(&mut world, 3);
    let hole = at(&mut world, 3, 2);
    let kept = at(&mut world, 3, 3);
    assert_eq!((hole.kind, hole.ballot, hole.body.len()), (EntryKind::NoOp, own, 0));
    assert_eq!((kept.ballot, &kept.body[..]), (first, &b"n2 gets it"[..]));
    assert!(
        hole.log_time <= kept.log_time && hole.ballot > kept.ballot,
        "ballots may decrease along the log, but log time may not"
    );
    assert_eq!((world.node(2).commit, world.node(3).commit), (Index(4), Index(4)));
}

/// A paused leader expires a lease, unaware that another leader has since renewed it. In Raft, the
/// next leader would truncate that entry. In Multi-Paxos each slot is decided separately, so the
/// entry could be revived in a slot that appears to be free (decisions/0032).
#[test]
fn proposal_of_a_deposed_leader_is_replaced_by_a_no_op() {
    choose_mutant();
    let mut world = led_by(1, 3);
    world.propose(1, "in the way of the opening of n2");
    world.propose(1, "too late");
    world.net.clear();
    lead_alone(&mut world, 2, &[1]);
    let second = ballot(&mut world, 2);
    for _ in 0..4 {
        world.turn(2, Input::Tick);
        world.settle_without(&[1]);
    }
    assert_eq!(world.node(2).commit, Index(2), "n2 should have committed its opening entry");
    expire_leadership(&mut world);
    world.turn(3, Input::Campaign);
    world.settle_without(&[2]);
    let opening = at(&mut world, 3, 2);
    let late = at(&mut world, 3, 3);
    assert_eq!((opening.kind, opening.ballot), (EntryKind::Open, second));
    assert_eq!((late.kind, &late.body[..]), (EntryKind::NoOp, &b""[..]));
    assert_eq!(world.node(1).commit, Index(4));
    assert_eq!(at(&mut world, 1, 3), late);
}

/// Each new leader re-proposes the undecided slots. If that rewrote the entries every time, a slow
/// disk would still be busy when the next election started.
#[test]
fn reaccepting_stored_slots_takes_one_small_write() {
    choose_mutant();
    let mut world = led_by(1, 3);
    let first = ballot(&mut world, 1);
    for index in 2..=9 {
        world.propose(1, &"long ".repeat(index));
    }
    let slots = |world: &mut World, id| {
        let writes = world.node(id).disk.iter().map(|(_, write)| write);
        writes.filter(|write| matches!(write, Write::Slot { .. })).count()
    };
    for index in 2..=9 {
        deliver_accept(&mut world, 2, index);
    }
    world.net.clear();
    let before = slots(&mut world, 2);
    lead_alone(&mut world, 2, &[1]);
    let second = ballot(&mut world, 2);
    let again = |it: &&(base::Lsn, Write)| matches!(it.1, Write::Again { .. });
    let written = world.node(2).disk.iter().find(again).map(|(_, write)| write.clone());
    let first_place = Index(2);
    let last = Index(9);
    let committed = Index(1);
    let expected = Write::Again { first: first_place, last, accepted: second, committed };
    assert_eq!(written, Some(expected));
    assert_eq!(
        slots(&mut world, 2),
        before + 1,
        "only the opening entry should be written in full"
    );
    // The re-accepted ballots survive a crash.
    world.crash(2, 0);
    world.restart(2);
    let stable = world.node(2).stable();
    let named = stable.entries.iter().map(|entry| entry.ballot).zip(stable.accepted);
    let inherited = std::iter::repeat_n((first, second), 8);
    let all = std::iter::once((first, first)).chain(inherited).chain([(second, second)]);
    assert!(named.eq(all), "the original and accepted ballots should be recovered");
}

/// In Raft, n2 would reject the three later entries until it had the first.
#[test]
fn slots_are_accepted_out_of_order_and_committed_in_order() {
    let mut world = led_by(1, 3);
    for body in ["i", "i+1", "i+2", "i+3"] {
        world.propose(1, body);
    }
    for index in [5, 4, 3] {
        deliver_accept(&mut world, 2, index);
    }
    let held = world.replica(2).entry(Index(5)).map(|entry| entry.body.clone());
    assert_eq!(held.as_deref(), Some(&b"i+3"[..]));
    let responses = |flight: &Flight| flight.to == NodeId(1);
    let (back, rest): (Vec<_>, Vec<_>) = world.net.drain(..).partition(responses);
    world.net = rest;
    back.into_iter().for_each(|flight| drop(world.deliver(flight)));
    assert_eq!(world.node(1).commit, Index(1), "the commit index should stop at the gap");
    deliver_accept(&mut world, 2, 2);
    world.settle_without(&[3]);
    assert_eq!((world.node(1).commit, world.node(2).commit), (Index(5), Index(5)));
}

/// In Raft, the commit index applies to a log prefix that is known to match. In Multi-Paxos, each
/// slot has to be checked separately.
#[test]
fn commit_notice_does_not_commit_a_value_accepted_under_another_ballot() {
    let mut world = led_by(3, 3);
    world.propose(3, "never chosen");
    world.net.clear();
    expire_leadership(&mut world);
    world.turn(2, Input::Campaign);
    world.settle_without(&[3]);
    world.propose(2, "chosen");
    world.settle_without(&[3]);
    assert_eq!(world.node(2).commit, Index(3));
    world.turn(2, Input::Tick);
    let is_learn = |flight: &Flight| {
        let ProtocolMessage::Paxos(message) = &flight.message else { return false };
        flight.to == NodeId(3) && matches!(message.content, Content::Learn { .. })
    };
    let learn = world.net.iter().find(|flight| is_learn(flight)).unwrap().clone();
    world.net.clear();
    world.deliver(learn);
    assert_eq!(at(&mut world, 3, 2).body, "never chosen");
    assert_eq!(world.node(3).commit, Index(1));
    for _ in 0..4 {
        world.turn(2, Input::Tick);
        world.settle();
    }
    assert_eq!((world.node(3).commit, at(&mut world, 3, 3).body), (Index(3), "chosen".into()));
}

/// In Raft, uncommitted entries are only limited by their total size.
#[test]
fn leader_rejects_proposals_as_busy_when_the_slot_window_is_full() {
    let mut world = led_by(1, 3);
    let mut seen = Vec::new();
    let id = world.submit();
    let kind = EntryKind::Command;
    let body = bytes::Bytes::new();
    for _ in 0..base::limits::WINDOW_SLOTS_MAX {
        world.step(1, Input::Propose { id, kind, body: body.clone() }, &mut seen);
    }
    let busy = |response: &InputResponse| {
        matches!(response, InputResponse::Error { why: Rejection::Busy, .. })
    };
    assert!(!world.node(1).responses.iter().any(busy));
    world.step(1, Input::Propose { id, kind, body: body.clone() }, &mut seen);
    assert!(world.node(1).responses.last().is_some_and(busy));
    world.end_turn(1, &mut seen);
    world.settle();
    world.step(1, Input::Propose { id, kind, body }, &mut seen);
    assert!(
        !world.node(1).responses.last().is_some_and(busy),
        "choosing slots should free up the window"
    );
}

/// Returns a cluster in which the proposer n3 is missing a long log that n2 has. `reaches`
/// determines whether n2 can reach a quorum.
fn behind_a_long_log(reaches: bool) -> World {
    let mut world = led_by(1, 3);
    let mut seen = Vec::new();
    let id = world.submit();
    let kind = EntryKind::Command;
    let body = bytes::Bytes::from_static(b"x");
    for _ in 0..10_000 {
        world.step(1, Input::Propose { id, kind, body: body.clone() }, &mut seen);
    }
    world.end_turn(1, &mut seen);
    world.settle_without(&[3]);
    assert_eq!(world.node(1).commit, Index(10_001));
    world.crash(1, 0);
    expire_leadership(&mut world);
    world.turn(2, Input::Reach { quorum: reaches });
    world.turn(3, Input::Campaign);
    world
}

/// On a slow link, the log would be transferred twice: once in the promise, and again after n2
/// timed out and became the leader.
#[test]
fn replica_that_can_lead_does_not_support_a_far_lagging_candidate() {
    let mut world = behind_a_long_log(true);
    world.settle();
    assert!(!world.replica(3).status().leads);
    world.turn(2, Input::Campaign);
    world.settle();
    assert!(world.replica(2).status().leads);
}

/// n2 may be able to reach a majority and still fail to win, for example if a voter has a hung
/// disk.
#[test]
fn lagging_candidate_wins_eventually_if_no_better_replica_leads() {
    let mut world = behind_a_long_log(true);
    for _ in 0..20 {
        world.settle();
        world.turn(3, Input::Campaign);
    }
    assert!(world.replica(3).status().leads);
}

/// Each request for another part of the promise shows that the election is making progress.
#[test]
fn acceptor_does_not_campaign_while_its_promise_is_being_fetched() {
    choose_mutant();
    let mut world = behind_a_long_log(false);
    let begun = world.now;
    while !world.replica(3).status().leads {
        let flight = world.net.remove(0);
        if let ProtocolMessage::Paxos(Message { content: Content::Promise { .. }, .. }) =
            &flight.message
        {
            let waits = world.replica(2).deadline().is_some_and(|it| it > world.now);
            assert!(waits, "n2 campaigned after {:?}", world.now - begun);
            world.now += TIMING.election * 9 / 10;
        }
        world.deliver(flight);
    }
    assert!(
        world.now - begun > TIMING.election * 2,
        "the transfer should outlast the initial grace period"
    );
}

/// Regression test: a 1.5 MB promise took longer than an election timeout to transfer. The acceptor
/// gave up and started its own ballot, and the two candidates preempted each other for a second
/// (simulator seed `flexible/18756`).
#[test]
fn an_acceptor_waits_for_a_live_proposer_to_receive_a_large_promise() {
    for (bytes, waits) in [(10, false), (200_000, true)] {
        let mut world = led_by(1, 3);
        world.propose(1, "v".repeat(bytes).leak());
        while !world.net.is_empty() {
            let flight = world.net.remove(0);
            if flight.to == NodeId(2) {
                world.deliver(flight);
            }
        }
        world.crash(1, 0);
        world.now += TIMING.election * 2;
        world.turn(3, Input::Campaign);
        world.settle();
        let now = world.now;
        let acceptor = world.replica(2);
        let ballot = acceptor.status().ballot;
        let last = acceptor.last();
        assert_eq!(ballot.node, NodeId(3));
        let is_promise_large = acceptor.is_promise_large();
        let own = LocalStatus {
            ballot,
            leader: None,
            candidate: false,
            is_promise_large,
            heard: None,
            last,
        };
        let heartbeat =
            Heartbeat { ballot, leads: false, candidate: true, quorum: true, silence: None, last };
        let mut coordinator =
            ElectionCoordinator::new(NodeId(2), acceptor.roster().newest().clone(), TIMING);
        let mut change_after = |timeouts: u32| {
            let now = now + TIMING.election * timeouts;
            coordinator.on_heartbeat(now, NodeId(3), true, heartbeat, &own);
            coordinator.update_deferral(now, &own, Duration::ZERO)
        };
        let expected = [waits.then_some(true), None, waits.then_some(false)];
        assert_eq!([0, 3, 9].map(&mut change_after), expected);
    }
}

/// A long log is transferred in several parts, each of which fits into one message.
#[test]
fn large_promise_is_split_and_a_lost_part_is_requested_again() {
    let mut world = behind_a_long_log(false);
    let mut parts = 0;
    let mut lost = false;
    while !world.replica(3).status().leads {
        if world.net.is_empty() {
            world.now = world.replica(3).deadline().unwrap();
            world.turn(3, Input::Timeout);
        }
        let flight = world.net.remove(0);
        if let ProtocolMessage::Paxos(Message { content: Content::Promise { slots, .. }, .. }) =
            &flight.message
        {
            assert!(slots.len() <= base::limits::MESSAGE_ENTRIES_MAX);
            parts += 1;
            if parts == 2 {
                lost = true;
                continue;
            }
        }
        world.deliver(flight);
    }
    assert!(lost && parts == 4, "got {parts} parts, expected 4 including one retransmission");
    world.settle();
    assert_eq!(world.node(3).commit, Index(10_002));
}

/// A restarted replica recovers its commit index and reports it in its first step, so a full
/// cluster restart does not re-propose the whole log.
#[test]
fn restarted_replica_recovers_its_commit_index_from_the_log() {
    let mut world = led_by(1, 3);
    for body in ["a", "b", "c"] {
        world.propose(1, body);
        world.settle();
    }
    world.crash(2, 0);
    world.restart(2);
    assert_eq!(world.node(2).commit, Index::ZERO);
    world.turn(2, Input::Timeout);
    assert_eq!(
        world.node(2).commit,
        Index(3),
        "the commit index should come from the last slot record"
    );
    assert_eq!(
        world.replica(2).status().last,
        Index(4),
        "the last entry should be recovered as accepted"
    );
}

/// Each round has a single owner, so a term that clients see has a single leader.
#[test]
fn ballot_rounds_are_assigned_to_nodes_round_robin() {
    let mut world = World::new(ProtocolKind::Paxos, 3, 7);
    for id in [2, 3, 1, 2, 1] {
        expire_leadership(&mut world);
        world.turn(id, Input::Campaign);
        world.settle();
        let Ballot { round, node } = ballot(&mut world, id);
        assert_eq!((node, round % 3), (NodeId(id), (id - 1) % 3));
    }
}

/// A ballot must identify a single leadership. If its owner could forget it in a crash, it could
/// reuse the ballot and propose two different values for the same slot.
#[test]
fn prepare_is_sent_only_after_the_ballot_is_durable() {
    choose_mutant();
    let mut world = World::new(ProtocolKind::Paxos, 3, 7);
    let requests = |flight: &Flight| {
        matches!(
            &flight.message,
            ProtocolMessage::Paxos(Message { content: Content::Prepare { .. }, .. })
        )
    };
    world.slow_disk(1, true);
    world.turn(1, Input::Campaign);
    while let Some(other) = world.net.iter().position(|flight| !requests(flight)) {
        let flight = world.net.remove(other);
        world.deliver(flight);
    }
    assert!(world.net.is_empty(), "no messages should be sent before the promise is durable");
    let all = world.node(1).lsn;
    world.durable(1, all);
    assert_eq!(world.net.iter().filter(|flight| requests(flight)).count(), 2);
}

/// An acceptor that forgot its promise in a crash could accept a lower ballot afterward, although
/// the proposer is relying on the promise.
#[test]
fn promise_is_sent_only_after_it_is_durable() {
    choose_mutant();
    let mut world = World::new(ProtocolKind::Paxos, 3, 7);
    world.slow_disk(2, true);
    world.turn(1, Input::Campaign);
    world.settle_without(&[3]);
    assert!(!world.replica(1).status().leads, "only the promise of n1 is durable");
    let all = world.node(2).lsn;
    world.durable(2, all);
    world.settle_without(&[3]);
    assert!(world.replica(1).status().leads);
}
