//! Tests for linearizable reads: how they are confirmed, when they are rejected, and that a late
//! response never completes a newer read.

use crate::world::delayed::Delayed;
use crate::world::{Flight, World};
use base::limits::READS_WAITING_MAX;
use base::prng::Prng;
use base::{Index, NodeId, RequestId, Time};
use consensus::contract::{Input, InputResponse, Rejection};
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
    let request = world.submit();
    world.turn(id, Input::Read { id: request });
    request
}

fn is_query(flight: &Flight) -> bool {
    let ProtocolMessage::Raft(message) = &flight.message else {
        unreachable!("expected a Raft message")
    };
    matches!(message.content, Content::ReadRequest { .. })
}

fn rejected(id: RequestId, leader: Option<u64>) -> InputResponse {
    InputResponse::Error { id, why: Rejection::NotLeader(leader.map(NodeId)) }
}

#[test]
fn read_is_not_confirmed_by_a_round_that_started_before_it() {
    let mut world = led(3);
    let first = read(&mut world, 1);
    let second = read(&mut world, 1);
    let round: Vec<Flight> = std::mem::take(&mut world.net);
    for flight in round {
        world.deliver(flight);
    }
    let responses: Vec<Flight> = std::mem::take(&mut world.net);
    for flight in responses {
        world.deliver(flight);
    }
    assert_eq!(world.node(1).responses, [InputResponse::ReadAt { id: first, index: Index(1) }]);
    world.settle();
    let last = world.node(1).responses.last().copied();
    assert_eq!(last, Some(InputResponse::ReadAt { id: second, index: Index(1) }));
}

/// A delayed duplicate of a response to one round must not confirm the next round.
#[test]
fn duplicate_response_does_not_confirm_a_later_read_round() {
    let mut world = led(3);
    read(&mut world, 1);
    let question = world.net.remove(0);
    world.deliver(question);
    let response = world.net.pop().unwrap();
    world.net.clear();
    world.deliver(response.clone());
    assert_eq!(world.node(1).responses.len(), 1);
    read(&mut world, 1);
    world.net.clear();
    world.deliver(response);
    assert_eq!(world.node(1).responses.len(), 1, "the second round should not be confirmed yet");
}

#[test]
fn leader_that_loses_its_quorum_fails_pending_reads() {
    let mut world = led(3);
    let request = read(&mut world, 1);
    world.now += Duration::from_secs(1);
    world.turn(1, Input::Timeout);
    assert_eq!(world.node(1).responses, [rejected(request, None)]);
}

#[test]
fn follower_batches_reads_of_one_turn_into_one_read_index_request() {
    let mut world = led(3);
    let ids: Vec<RequestId> = (0..3).map(|_| world.submit()).collect();
    let mut seen = Vec::new();
    for id in &ids {
        world.step(2, Input::Read { id: *id }, &mut seen);
    }
    world.end_turn(2, &mut seen);
    assert_eq!(world.net.iter().filter(|flight| is_query(flight)).count(), 1);
    world.settle();
    let expected: Vec<InputResponse> =
        ids.iter().map(|id| InputResponse::ReadAt { id: *id, index: Index(1) }).collect();
    assert_eq!(world.node(2).responses, expected);
}

/// Returns the IDs of the read index requests in flight.
fn requests(world: &World) -> Vec<u64> {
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

/// When the connection to the leader is replaced, earlier requests may be lost. The follower
/// resends only the latest request, with the same ID, and the response completes all of them.
#[test]
fn read_index_request_is_resent_unchanged_after_a_connection_loss() {
    for kind in ProtocolKind::ALL {
        let mut world = World::new(*kind, 3, 3);
        world.elect(1);
        let mut ids = vec![read(&mut world, 2)];
        world.now += Duration::from_millis(10);
        ids.push(read(&mut world, 2));
        let sent = requests(&world);
        assert_eq!(sent.len(), 2, "{kind:?}: the second request should not wait for the first");
        world.net.clear();
        for lost in [(NodeId(1), true), (NodeId(3), false)] {
            world.turn(2, Input::Lost { peer: lost.0, bulk: lost.1 });
            assert!(requests(&world).is_empty(), "{kind:?}: {lost:?} should not cause a resend");
        }
        world.turn(2, Input::Lost { peer: NodeId(1), bulk: false });
        assert_eq!(requests(&world), sent[1..], "{kind:?}");
        world.settle();
        let responded = |response: &InputResponse| matches!(response, InputResponse::ReadAt { id, .. } if ids.contains(id));
        let responses = &world.node(2).responses;
        assert!(responses.len() == 2 && responses.iter().all(responded), "{kind:?}: {responses:?}");
    }
}

/// On a slow link, a response can take many heartbeats to arrive. Resending is only needed in case
/// a message was dropped, so it uses exponential backoff.
#[test]
fn unanswered_read_index_request_is_resent_with_backoff() {
    for kind in ProtocolKind::ALL {
        let mut world = World::new(*kind, 3, 3);
        world.elect(1);
        let request = read(&mut world, 2);
        let first = requests(&world);
        let question = world.net.remove(0);
        let mut again = Vec::new();
        for tick in 1..=100 {
            world.turn(2, Input::Tick);
            if !requests(&world).is_empty() {
                assert_eq!(requests(&world), first, "{kind:?}: the same request should be resent");
                again.push(tick);
            }
            world.net.clear();
        }
        assert_eq!(again, [16, 32, 64], "{kind:?}");
        world.deliver(question);
        world.settle();
        let responses = &world.node(2).responses;
        assert!(
            matches!(responses[..], [InputResponse::ReadAt { id, .. }] if id == request),
            "{kind:?}: the response to the original request should count: {responses:?}"
        );
    }
}

/// Everything that earlier leaders committed is below a new leader's first entry. A read that waits
/// for that entry therefore needs no further round afterward.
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
        let request = read(&mut world, 1);
        while !world.replica(1).status().serves {
            let flight = world.net.remove(0);
            world.deliver(flight);
        }
        let index = world.replica(1).status().commit;
        let responses = &world.node(1).responses;
        assert_eq!(responses[..], [InputResponse::ReadAt { id: request, index }], "{kind:?}");
    }
}

#[test]
fn follower_fails_pending_reads_when_it_loses_the_leader() {
    let mut world = led(3);
    let request = read(&mut world, 2);
    world.turn(2, Input::Link { peer: NodeId(1), up: false });
    assert_eq!(world.node(2).responses, [rejected(request, None)]);
    let request = read(&mut world, 3);
    world.net.clear();
    world.crash(1, 0);
    world.now += Duration::from_secs(1);
    world.elect(2);
    assert_eq!(world.node(3).responses.first(), Some(&rejected(request, None)));
}

/// A follower restarts with the same term and seed. A response to a request from before the restart
/// is stale, and must be ignored.
#[test]
fn read_index_response_from_before_a_restart_is_ignored() {
    let mut world = led(3);
    read(&mut world, 2);
    let mut late = Vec::new();
    while let Some(flight) = world.net.pop() {
        let ProtocolMessage::Raft(message) = &flight.message else {
            unreachable!("expected a Raft message")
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
            let request = world.submit();
            world.step(id, Input::Read { id: request }, &mut seen);
        }
        let request = RequestId(world.requests);
        let busy = InputResponse::Error { id: request, why: Rejection::Busy };
        assert_eq!(world.node(id).responses, [busy]);
    }
}

/// The measurements from clients that each issue sequential reads on one node.
struct Seen {
    /// The latency of each read.
    took: Vec<Duration>,
    /// The number of messages between the nodes, excluding regular heartbeats and their responses.
    sent: usize,
}

/// Runs `clients` concurrent readers on `node` for ten seconds, or until they have completed enough
/// reads.
fn clients(world: Delayed, node: u64, clients: usize) -> Seen {
    let mut net = world;
    let mut prng = Prng::new(5);
    let end = net.world.now + Duration::from_secs(10);
    let mut began = BTreeMap::new();
    // Stagger the clients' start times.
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
        for response in std::mem::take(&mut net.world.node(node).responses) {
            let InputResponse::ReadAt { id, .. } = response else { panic!("{response:?}") };
            let start: Time = began.remove(&id).expect("the read should be pending");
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
    assert!(seen.took.len() > clients, "only {} reads completed", seen.took.len());
    seen.sent = net.sent - before;
    seen
}

fn far(kind: ProtocolKind, count: u64, delay: Duration, jitter: Duration) -> Delayed {
    let mut world = World::new(kind, count, 3);
    world.elect(1);
    Delayed::new(world, delay, jitter)
}

/// A read never waits for an earlier round to finish. A follower's request also confirms the
/// leader, so in a group of three, the third member is not needed.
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
                let worst = took.iter().max().expect("some reads should have completed");
                assert!(
                    *worst <= trip * trips * 11 / 10,
                    "{kind:?}, n{node} of {members}, {readers} readers at {trip:?}: {worst:?}"
                );
            }
        }
    }
}

/// A request from a non-voting follower does not count as confirming the leader.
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
        let request = read(&mut world, 2);
        world.settle_without(&[3]);
        assert!(world.node(2).responses.is_empty(), "{kind:?}: {:?}", world.node(2).responses);
        world.turn(1, Input::Tick);
        world.settle();
        let responses = &world.node(2).responses;
        assert!(
            matches!(responses[..], [InputResponse::ReadAt { id, .. }] if id == request),
            "{kind:?}"
        );
    }
}

/// Every read completes within the worst-case delay of its own messages.
#[test]
fn read_latency_is_bounded_on_a_slow_network_with_jitter() {
    for kind in ProtocolKind::ALL {
        let delay = Duration::from_millis(250);
        let jitter = Duration::from_millis(250);
        for readers in [1, 16] {
            let took = clients(far(*kind, 5, delay, jitter), 2, readers).took;
            let worst = took.iter().max().expect("some reads should have completed");
            assert!(*worst <= (delay + jitter) * 4 * 11 / 10, "{kind:?}, {readers}: {worst:?}");
        }
    }
}

/// On a fast network, the reads that arrive during one round share the next round. This sends no
/// more messages than running one round at a time.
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
