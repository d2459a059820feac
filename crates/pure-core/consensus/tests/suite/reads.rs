//! Reads: who is answered by what, who is refused, and that no late answer
//! fits a new question.

use crate::world::delayed::Delayed;
use crate::world::{Flight, World};
use base::limits::READS_WAITING_MAX;
use base::prng::Prng;
use base::{Index, NodeId, RequestId, Time};
use consensus::contract::{Input, InputResponse, Refusal};
use consensus::message::raft::Content;
use consensus::message::{ProtocolMessage, paxos, zab};
use consensus::protocol::ProtocolKind;
use std::collections::BTreeMap;
use std::time::Duration;

fn led(count: u64) -> World {
    let mut world = World::new(ProtocolKind::Raft, count, 3);
    world.elect(1);
    world
}

fn read(world: &mut World, id: u64) -> RequestId {
    let ask = world.ask();
    world.turn(id, Input::Read { id: ask });
    ask
}

fn is_ask(flight: &Flight) -> bool {
    let ProtocolMessage::Raft(message) = &flight.message else { unreachable!("Raft is spoken") };
    matches!(message.content, Content::ReadRequest { .. })
}

fn refused(id: RequestId, leader: Option<u64>) -> InputResponse {
    InputResponse::Error { id, why: Refusal::NotLeader(leader.map(NodeId)) }
}

#[test]
fn read_is_not_confirmed_by_a_round_that_started_before_it() {
    let mut world = led(3);
    let first = read(&mut world, 1);
    let second = read(&mut world, 1);
    let round: Vec<Flight> = world.net.drain(..).collect();
    for flight in round {
        world.deliver(flight);
    }
    let answers: Vec<Flight> = world.net.drain(..).collect();
    for flight in answers {
        world.deliver(flight);
    }
    assert_eq!(world.node(1).responses, [InputResponse::ReadAt { id: first, index: Index(1) }]);
    world.settle();
    let last = world.node(1).responses.last().copied();
    assert_eq!(last, Some(InputResponse::ReadAt { id: second, index: Index(1) }));
}

/// An answer to a round that is repeated late says nothing about the next one.
#[test]
fn duplicate_response_does_not_confirm_a_later_read_round() {
    let mut world = led(3);
    read(&mut world, 1);
    let question = world.net.remove(0);
    world.deliver(question);
    let answer = world.net.pop().unwrap();
    world.net.clear();
    world.deliver(answer.clone());
    assert_eq!(world.node(1).responses.len(), 1);
    read(&mut world, 1);
    world.net.clear();
    world.deliver(answer);
    assert_eq!(world.node(1).responses.len(), 1, "nobody has answered the second round");
}

#[test]
fn leader_that_loses_its_quorum_fails_pending_reads() {
    let mut world = led(3);
    let ask = read(&mut world, 1);
    world.now += Duration::from_secs(1);
    world.turn(1, Input::Timeout);
    assert_eq!(world.node(1).responses, [refused(ask, None)]);
}

#[test]
fn follower_batches_reads_of_one_turn_into_one_read_index_request() {
    let mut world = led(3);
    let ids: Vec<RequestId> = (0..3).map(|_| world.ask()).collect();
    let mut seen = Vec::new();
    for id in &ids {
        world.step(2, Input::Read { id: *id }, &mut seen);
    }
    world.end_turn(2, &mut seen);
    assert_eq!(world.net.iter().filter(|flight| is_ask(flight)).count(), 1);
    world.settle();
    let expected: Vec<InputResponse> =
        ids.iter().map(|id| InputResponse::ReadAt { id: *id, index: Index(1) }).collect();
    assert_eq!(world.node(2).responses, expected);
}

/// The names of the questions that are on their way.
fn asks(world: &World) -> Vec<u64> {
    let name = |flight: &Flight| match &flight.message {
        ProtocolMessage::Raft(message) => match message.content {
            Content::ReadRequest { ctx } => Some(ctx),
            _ => None,
        },
        ProtocolMessage::Paxos(message) => match message.content {
            paxos::Content::ReadRequest { ctx } => Some(ctx),
            _ => None,
        },
        ProtocolMessage::Zab(message) => match message.content {
            zab::Content::ReadRequest { ctx } => Some(ctx),
            _ => None,
        },
    };
    world.net.iter().filter_map(name).collect()
}

/// The connection to the leader is another one, and what was sent over the last may be lost:
/// the newest question goes again, under its name, and its answer is for all.
#[test]
fn read_index_request_is_resent_unchanged_after_a_connection_loss() {
    for kind in ProtocolKind::ALL {
        let mut world = World::new(*kind, 3, 3);
        world.elect(1);
        let mut ids = vec![read(&mut world, 2)];
        world.now += Duration::from_millis(10);
        ids.push(read(&mut world, 2));
        let sent = asks(&world);
        assert_eq!(sent.len(), 2, "{kind:?}: the second does not wait for the first");
        world.net.clear();
        for lost in [(NodeId(1), true), (NodeId(3), false)] {
            world.turn(2, Input::Lost { peer: lost.0, bulk: lost.1 });
            assert!(asks(&world).is_empty(), "{kind:?}: {lost:?} had no question");
        }
        world.turn(2, Input::Lost { peer: NodeId(1), bulk: false });
        assert_eq!(asks(&world), sent[1..], "{kind:?}");
        world.settle();
        let answered = |answer: &InputResponse| matches!(answer, InputResponse::ReadAt { id, .. } if ids.contains(id));
        let answers = &world.node(2).responses;
        assert!(answers.len() == 2 && answers.iter().all(answered), "{kind:?}: {answers:?}");
    }
}

/// On a slow link the answer is on its way for many heartbeats. Only where single messages can
/// be lost a question must go again, ever more seldom.
#[test]
fn unanswered_read_index_request_is_resent_with_backoff() {
    for kind in ProtocolKind::ALL {
        let mut world = World::new(*kind, 3, 3);
        world.elect(1);
        let ask = read(&mut world, 2);
        let first = asks(&world);
        let question = world.net.remove(0);
        let mut again = Vec::new();
        for tick in 1..=100 {
            world.turn(2, Input::Tick);
            if !asks(&world).is_empty() {
                assert_eq!(asks(&world), first, "{kind:?}: the same question");
                again.push(tick);
            }
            world.net.clear();
        }
        assert_eq!(again, [16, 32, 64], "{kind:?}");
        world.deliver(question);
        world.settle();
        let answers = &world.node(2).responses;
        assert!(
            matches!(answers[..], [InputResponse::ReadAt { id, .. }] if id == ask),
            "{kind:?}: the answer to the first asking counts: {answers:?}"
        );
    }
}

/// Nothing that was committed before a new leader is above its first entry: who waits for that
/// need not ask anything after it.
#[test]
fn reads_at_a_new_leader_complete_when_its_first_entry_commits() {
    for kind in [ProtocolKind::Raft, ProtocolKind::Paxos] {
        let mut world = World::new(kind, 3, 3);
        world.turn(1, Input::Campaign);
        let mut seen = Vec::new();
        while !world.replica(1).status().leads {
            world.end_turn(1, &mut seen);
            let Flight { from, to, message } = world.net.remove(0);
            if to == NodeId(1) {
                world.step(1, Input::ProtocolMessage { from, message }, &mut seen);
            } else {
                world.deliver(Flight { from, to, message });
            }
        }
        assert!(!world.replica(1).status().serves, "{kind:?}");
        let ask = read(&mut world, 1);
        while !world.replica(1).status().serves {
            let flight = world.net.remove(0);
            world.deliver(flight);
        }
        let index = world.replica(1).status().commit;
        let answers = &world.node(1).responses;
        assert_eq!(answers[..], [InputResponse::ReadAt { id: ask, index }], "{kind:?}");
    }
}

#[test]
fn follower_fails_pending_reads_when_it_loses_the_leader() {
    let mut world = led(3);
    let ask = read(&mut world, 2);
    world.turn(2, Input::Link { peer: NodeId(1), up: false });
    assert_eq!(world.node(2).responses, [refused(ask, None)]);
    let ask = read(&mut world, 3);
    world.net.clear();
    world.crash(1, 0);
    world.now += Duration::from_secs(1);
    world.elect(2);
    assert_eq!(world.node(3).responses.first(), Some(&refused(ask, None)));
}

/// A follower restarts in the same term, with the same seed: the answer to a
/// question of its earlier life may come now, and it is too old.
#[test]
fn read_index_response_from_before_a_restart_is_ignored() {
    let mut world = led(3);
    read(&mut world, 2);
    let mut late = Vec::new();
    while let Some(flight) = world.net.pop() {
        let ProtocolMessage::Raft(message) = &flight.message else {
            unreachable!("Raft is spoken")
        };
        if matches!(message.content, Content::ReadResponse { .. }) {
            late.push(flight);
        } else {
            world.deliver(flight);
        }
    }
    assert_eq!(late.len(), 1);
    world.crash(2, 0);
    world.now += Duration::from_millis(1);
    world.restart(2);
    world.turn(1, Input::Tick);
    world.settle();
    world.propose(1, "newer");
    world.settle();
    read(&mut world, 2);
    world.net.clear();
    world.deliver(late.remove(0));
    assert_eq!(world.node(2).responses.len(), 0);
}

#[test]
fn too_many_pending_reads_are_rejected_as_busy() {
    for id in [1, 2] {
        let mut world = led(3);
        let mut seen = Vec::new();
        for _ in 0..=READS_WAITING_MAX {
            let ask = world.ask();
            world.step(id, Input::Read { id: ask }, &mut seen);
        }
        let ask = RequestId(world.asks);
        let busy = InputResponse::Error { id: ask, why: Refusal::Busy };
        assert_eq!(world.node(id).responses, [busy]);
    }
}

/// What clients saw who read at one node, each one read after another.
struct Seen {
    /// How long each read took.
    took: Vec<Duration>,
    /// Messages between the nodes in that time, but for heartbeats and their answers.
    sent: usize,
}

/// `clients` read for ten seconds at `node`, or until they have read often enough.
fn clients(world: Delayed, node: u64, clients: usize) -> Seen {
    let mut net = world;
    let mut prng = Prng::new(5);
    let end = net.world.now + Duration::from_secs(10);
    let mut began = BTreeMap::new();
    // They do not begin at the same moment.
    let round = net.delay * 2;
    let mut starts: Vec<Time> =
        (0..clients).map(|_| net.world.now + prng.span(Duration::ZERO, round)).collect();
    starts.sort_unstable();
    let mut seen = Seen { took: Vec::new(), sent: 0 };
    let before = net.sent;
    let mut starts = starts.into_iter().peekable();
    loop {
        let next = starts.peek().copied().unwrap_or(end);
        let more = net.next(next);
        let now = net.world.now;
        let mut free = 0;
        for answer in std::mem::take(&mut net.world.node(node).responses) {
            let InputResponse::ReadAt { id, .. } = answer else { panic!("{answer:?}") };
            let start: Time = began.remove(&id).expect("it was asked and not answered yet");
            seen.took.push(now.since(start));
            free += 1;
        }
        if seen.took.len() > 2_000 || now >= end {
            break;
        }
        free += usize::from(!more && starts.next().is_some());
        for _ in 0..free {
            began.insert(read(&mut net.world, node), now);
        }
    }
    assert!(seen.took.len() > clients, "{} reads have ended", seen.took.len());
    seen.sent = net.sent - before;
    seen
}

fn far(kind: ProtocolKind, count: u64, delay: Duration, jitter: Duration) -> Delayed {
    let mut world = World::new(kind, count, 3);
    world.elect(1);
    Delayed::new(world, delay, jitter)
}

/// Nobody waits for the end of what others began. A follower that asks confirms that its leader
/// leads, so of three members no other is needed.
#[test]
#[ignore = "long"]
fn read_takes_one_round_trip_or_two_at_a_follower_of_five() {
    for kind in ProtocolKind::ALL {
        for (members, node, trips) in [(3, 1, 1), (3, 2, 1), (5, 1, 1), (5, 2, 2)] {
            for (ms, readers) in [30, 100, 300, 500].into_iter().flat_map(|ms| [(ms, 1), (ms, 16)])
            {
                let trip = Duration::from_millis(ms);
                let net = far(*kind, members, trip / 2, Duration::ZERO);
                let took = clients(net, node, readers).took;
                let worst = took.iter().max().expect("they have read");
                assert!(
                    *worst <= trip * trips * 11 / 10,
                    "{kind:?}, n{node} of {members}, {readers} readers at {trip:?}: {worst:?}"
                );
            }
        }
    }
}

/// What a follower confirms that has lost its promises counts for nothing, here as elsewhere.
#[test]
fn read_at_a_non_voting_follower_needs_confirmation_by_another_voter() {
    for kind in ProtocolKind::ALL {
        let mut world = World::new(*kind, 3, 3);
        world.elect(1);
        world.lose_disk(2);
        world.node(2).setup.non_voting = true;
        world.restart(2);
        world.turn(1, Input::Tick);
        world.settle();
        let ask = read(&mut world, 2);
        world.settle_without(&[3]);
        assert!(world.node(2).responses.is_empty(), "{kind:?}: {:?}", world.node(2).responses);
        world.turn(1, Input::Tick);
        world.settle();
        let answers = &world.node(2).responses;
        assert!(matches!(answers[..], [InputResponse::ReadAt { id, .. }] if id == ask), "{kind:?}");
    }
}

/// Every read ends, and not later than its own messages may be.
#[test]
fn read_latency_is_bounded_on_a_slow_network_with_jitter() {
    for kind in ProtocolKind::ALL {
        let delay = Duration::from_millis(250);
        let jitter = Duration::from_millis(250);
        for readers in [1, 16] {
            let took = clients(far(*kind, 5, delay, jitter), 2, readers).took;
            let worst = took.iter().max().expect("they have read");
            assert!(*worst <= (delay + jitter) * 4 * 11 / 10, "{kind:?}, {readers}: {worst:?}");
        }
    }
}

/// On a fast network what arrives while a round is on its way shares the next: no more messages
/// are sent than if only one ran at a time.
#[test]
fn many_reads_share_few_messages_on_a_fast_network() {
    for kind in ProtocolKind::ALL {
        for (members, node, most) in [(3, 1, 258), (3, 2, 129), (5, 1, 516), (5, 2, 641)] {
            let net = far(*kind, members, Duration::from_micros(50), Duration::ZERO);
            let Seen { took, sent } = clients(net, node, 64);
            assert_eq!(took.len(), 2048);
            assert!(sent <= most, "{kind:?}, n{node} of {members}: {sent} messages");
        }
    }
}
