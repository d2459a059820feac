//! Tests the behavior that is specific to Zab (DSN 2011). Where it helps, a test notes what Raft
//! would do instead.

use crate::world::{Flight, Output, TIMING, World, choose_mutant};
use base::limits::PROTOCOL_MESSAGE_BYTES_MAX;
use base::{Ballot, Index, Lsn, NodeId};
use consensus::contract::{Input, InputResponse, Rejection, Write};
use consensus::entry::Entry;
use consensus::members::Members;
use consensus::message::ProtocolMessage;
use consensus::message::zab::{Content, Message};
use consensus::protocol::ProtocolKind;
use consensus::quorum::Voters;
use consensus::repair::{LogRepair, LogReport};
use std::time::Duration;

fn cluster(count: u64) -> World {
    choose_mutant();
    World::new(ProtocolKind::Zab, count, 7)
}

/// Lets every node forget the leader, and then elects `id` while the nodes in `cut` are partitioned
/// away.
fn elect(world: &mut World, id: u64, cut: &[u64]) {
    world.now += Duration::from_secs(1);
    world.turn(id, Input::Campaign);
    world.settle_without(cut);
    assert!(world.replica(id).status().leads, "n{id} leads");
}

fn content(flight: &Flight) -> &Content {
    let ProtocolMessage::Zab(message) = &flight.message else { panic!("expected a Zab message") };
    &message.content
}

fn commands(world: &mut World, id: u64) -> Vec<String> {
    let text = |entry: &Entry| String::from_utf8_lossy(&entry.body).into_owned();
    world.node(id).log().iter().map(text).collect()
}

fn writes(seen: &[Output]) -> Vec<&Write> {
    let mut writes = Vec::new();
    for output in seen {
        if let Output::Write(_, write) = output {
            writes.push(write);
        }
    }
    writes
}

fn inject(world: &mut World, from: u64, to: u64, ballot: Ballot, content: Content) -> Vec<Output> {
    let message = ProtocolMessage::Zab(Message { ballot, non_voting: false, content });
    world.deliver(Flight { from: NodeId(from), to: NodeId(to), message })
}

fn responded(seen: &[Output]) -> Vec<&Content> {
    let mut sent = Vec::new();
    for output in seen {
        if let Output::ProtocolMessage { message: ProtocolMessage::Zab(message), .. } = output {
            sent.push(&message.content);
        }
    }
    sent
}

/// Makes n1 propose entries that reach no other node, and then takes it down.
fn dead_tail(world: &mut World, bodies: &[&str]) {
    elect(world, 1, &[]);
    for body in bodies {
        world.propose(1, body);
    }
    world.net.clear();
    world.crash(1, 0);
}

/// A lagging candidate fetches the missing suffix of the best history in its quorum. In Raft, the
/// voters would reject it (5.4.1) and another replica would have to campaign.
#[test]
fn lagging_candidate_pulls_the_missing_history_and_leads() {
    let mut world = cluster(3);
    elect(&mut world, 1, &[]);
    world.propose(1, "a");
    world.propose(1, "b");
    world.settle_without(&[3]);
    world.crash(1, 0);
    assert_eq!(commands(&mut world, 3), [""; 0]);
    elect(&mut world, 3, &[]);
    assert_eq!(commands(&mut world, 3), ["a", "b"]);
    assert_eq!((world.node(3).commit, world.node(2).commit), (Index(2), Index(2)));
}

/// If the candidate would have to fetch a lot of data, a replica that already has the data
/// campaigns instead.
#[test]
fn far_lagging_candidate_yields_to_an_up_to_date_replica() {
    let mut world = cluster(3);
    elect(&mut world, 1, &[]);
    let large = "x".repeat(PROTOCOL_MESSAGE_BYTES_MAX / 2 + 1);
    for _ in 0..3 {
        world.propose(1, &large);
    }
    world.settle_without(&[3]);
    world.crash(1, 0);
    world.now += Duration::from_secs(1);
    world.turn(3, Input::Campaign);
    world.settle();
    assert!(world.replica(2).status().leads);
    assert_eq!(commands(&mut world, 3).len(), 3);
}

/// On a slow link, fetching the history takes longer than an election timeout, but still succeeds.
#[test]
fn candidate_accepts_pulled_history_after_an_election_timeout() {
    let mut world = cluster(3);
    elect(&mut world, 1, &[]);
    world.propose(1, "a");
    world.settle_without(&[3]);
    world.crash(1, 0);
    world.now += Duration::from_secs(1);
    world.turn(3, Input::Campaign);
    let history = loop {
        let flight = world.net.remove(0);
        if matches!(content(&flight), Content::Pulled { .. }) {
            break flight;
        }
        world.deliver(flight);
    };
    world.now += TIMING.election;
    world.turn(3, Input::Timeout);
    world.deliver(history);
    world.settle();
    assert!(world.replica(3).status().leads);
    assert_eq!(commands(&mut world, 3), ["a"]);
}

/// A leader's inherited entries are committed all at once when a quorum accepts its history,
/// without any entry from the new epoch. A Raft leader has to append an entry in its own term first
/// (5.4.2).
#[test]
fn inherited_history_commits_as_a_whole_on_acknowledgements_of_newleader() {
    let mut world = cluster(5);
    elect(&mut world, 1, &[]);
    for body in ["a", "b", "c"] {
        world.propose(1, body);
    }
    world.settle_without(&[3, 4, 5]);
    world.crash(1, 0);
    assert_eq!(world.node(2).commit, Index(0));
    world.now += Duration::from_secs(1);
    world.turn(2, Input::Campaign);
    let mut held = Vec::new();
    while !world.net.is_empty() {
        let flight = world.net.remove(0);
        match content(&flight) {
            Content::AckNewLeader { .. } => held.push(flight),
            _ if flight.to == NodeId(5) => {}
            _ => _ = world.deliver(flight),
        }
    }
    // All three entries are already on a majority of disks, but that is not enough to commit them.
    assert_eq!(commands(&mut world, 3), ["a", "b", "c"]);
    assert_eq!(commands(&mut world, 4), ["a", "b", "c"]);
    assert_eq!((held.len(), world.node(2).commit), (2, Index(0)));
    assert!(!world.replica(2).status().leads, "the leader should not be established yet");
    let request = world.submit();
    let body = bytes::Bytes::from_static(b"early");
    let kind = consensus::entry::EntryKind::Command;
    world.turn(2, Input::Propose { id: request, kind, body });
    let rejected = InputResponse::Error { id: request, why: Rejection::NotLeader(None) };
    assert_eq!(world.node(2).responses.last(), Some(&rejected));
    world.deliver(held.remove(0));
    assert_eq!(world.node(2).commit, Index(0), "two of five replicas should not commit");
    let seen = world.deliver(held.remove(0));
    let commits = |it: &&Output| matches!(it, Output::Commit(_));
    let commits: Vec<&Output> = seen.iter().filter(commits).collect();
    assert!(matches!(commits[..], [Output::Commit(Index(3))]), "{commits:?}");
    assert_eq!(
        commands(&mut world, 2),
        ["a", "b", "c"],
        "the leader should not append an entry of its own"
    );
}

/// ACKEPOCH is a promise to reject earlier epochs, so it must survive a crash.
#[test]
fn an_epoch_is_acknowledged_only_after_the_promise_is_durable() {
    let mut world = cluster(3);
    let ballot = Ballot::new(1, NodeId(1));
    world.now += Duration::from_secs(1);
    world.turn(1, Input::Campaign);
    world.slow_disk(2, true);
    let acknowledges = |flight: &Flight| matches!(content(flight), Content::AckEpoch { .. });
    while let Some(flight) = world.net.pop() {
        assert!(!acknowledges(&flight), "ACKEPOCH was sent before the promise was durable");
        if flight.to != NodeId(3) {
            world.deliver(flight);
        }
    }
    assert_eq!(world.replica(2).status().ballot, ballot);
    let promise = world.node(2).lsn;
    assert!(world.node(2).durable < promise);
    world.durable(2, promise);
    assert!(world.net.iter().any(acknowledges));
}

/// Elections compare accepted epochs first. If a replica resumed voting with only the entries, it
/// could let an older history win.
#[test]
fn a_repair_is_complete_only_when_the_leaders_history_is_accepted() {
    let mut world = cluster(3);
    elect(&mut world, 1, &[3]);
    let mut repair =
        LogRepair::new(0, NodeId(3), Members::new(Voters::majority([1, 2, 3].map(NodeId))));
    for id in [1, 2] {
        repair.on_report(NodeId(id), LogReport::new(0, &world.replica(id).status()));
    }
    // The replica's log matches the leader's throughout, because both are empty.
    world.turn(1, Input::Tick);
    while !matches!(content(&world.net[0]), Content::NewLeader { .. }) {
        let flight = world.net.remove(0);
        world.deliver(flight);
    }
    let status = world.replica(3).status();
    assert!(status.leader == Some(NodeId(1)) && !repair.is_complete(&status));
    world.settle();
    assert!(repair.is_complete(&world.replica(3).status()));
}

/// TRUNC: a follower truncates uncommitted entries from a failed epoch, even if no entries replace
/// them. In Raft, they would remain until the leader's next entry conflicted with them.
#[test]
fn uncommitted_tail_of_an_old_epoch_is_truncated_durably() {
    let mut world = cluster(3);
    dead_tail(&mut world, &["x", "y"]);
    elect(&mut world, 2, &[]);
    world.restart(1);
    assert_eq!(commands(&mut world, 1), ["x", "y"]);
    world.turn(2, Input::Tick);
    world.settle();
    assert_eq!(commands(&mut world, 1), [""; 0]);
    let cut = |(_, write): &&(Lsn, Write)| matches!(write, Write::Cut { from: Index(1) });
    assert_eq!(world.node(1).disk.iter().filter(cut).count(), 1);
    world.crash(1, 0);
    world.restart(1);
    assert_eq!(commands(&mut world, 1), [""; 0], "the truncation should survive a crash");
}

/// The best history is the one with the latest accepted epoch, not the one with the latest entry.
/// The second epoch started without x, so x must never reappear. Raft compares the terms of the
/// last entries (5.4.1), so it could elect n1 and commit x after all.
#[test]
fn entries_omitted_by_a_later_epoch_never_reappear() {
    let mut world = cluster(3);
    dead_tail(&mut world, &["x"]);
    elect(&mut world, 2, &[]);
    world.crash(2, 0);
    world.restart(1);
    elect(&mut world, 1, &[2]);
    assert_eq!(commands(&mut world, 1), [""; 0]);
    world.propose(1, "z");
    world.settle();
    assert_eq!((commands(&mut world, 3), world.node(3).commit), (vec!["z".to_owned()], Index(1)));
}

/// After ACKEPOCH, a replica rejects earlier epochs, and rejects other candidates for the same
/// epoch. A Raft voter would respond with its term, and would follow any leader in that term
/// regardless of its own vote.
#[test]
fn lower_epoch_or_equal_epoch_of_another_leader_is_rejected() {
    let mut world = cluster(3);
    let claimed = Ballot::new(5, NodeId(2));
    let seen = inject(&mut world, 2, 1, claimed, Content::NewEpoch { forced: false });
    assert!(matches!(responded(&seen)[..], [Content::AckEpoch { .. }]), "{seen:?}");
    for (ballot, from) in [(Ballot::new(4, NodeId(3)), 3), (Ballot::new(5, NodeId(3)), 3)] {
        let seen = inject(&mut world, from, 1, ballot, Content::NewEpoch { forced: false });
        assert!(matches!(responded(&seen)[..], [Content::EpochOver]), "{seen:?}");
        assert!(writes(&seen).is_empty(), "the promise should not change");
    }
    let history = consensus::entry::Place::default();
    let seen = inject(&mut world, 3, 1, Ballot::new(4, NodeId(3)), Content::NewLeader { history });
    assert!(matches!(responded(&seen)[..], [Content::EpochOver]), "{seen:?}");
    world.crash(1, 0);
    world.restart(1);
    let seen =
        inject(&mut world, 3, 1, Ballot::new(5, NodeId(3)), Content::NewEpoch { forced: false });
    assert!(
        matches!(responded(&seen)[..], [Content::EpochOver]),
        "the promise should survive a crash: {seen:?}"
    );
}

/// A candidate that loses the race for an epoch follows the winner. A quorum has promised the epoch
/// to the winner, so no other node can lead it.
#[test]
fn losing_candidate_follows_the_winner_of_the_same_epoch() {
    let mut world = cluster(3);
    world.turn(1, Input::Campaign);
    world.turn(2, Input::Campaign);
    let responses = |flight: &Flight| flight.to == NodeId(3) || flight.from == NodeId(3);
    for _ in 0..4 {
        let (now, later): (Vec<Flight>, Vec<Flight>) =
            std::mem::take(&mut world.net).into_iter().partition(responses);
        world.net = later;
        for flight in now {
            world.deliver(flight);
        }
    }
    let promised = |world: &mut World, id: u64| world.replica(id).status().ballot;
    let one = promised(&mut world, 1);
    let two = promised(&mut world, 2);
    let three = promised(&mut world, 3);
    assert_eq!((one, two), (Ballot::new(1, NodeId(1)), Ballot::new(1, NodeId(2))));
    assert_eq!(three, one, "the first candidate should get the promise");
    world.net.retain(|flight| !matches!(content(flight), Content::Claim { .. }));
    world.settle();
    assert!(world.replica(1).status().leads);
    assert_eq!(promised(&mut world, 2), one);
    world.propose(1, "a");
    world.settle();
    assert_eq!(commands(&mut world, 2), ["a"]);
}

/// The follower writes the history, then its accepted epoch (f.a), and acknowledges only once both
/// are durable. Raft has no equivalent record, and acknowledges only entries.
#[test]
fn follower_persists_history_then_current_epoch_then_acks_newleader() {
    let mut world = cluster(3);
    elect(&mut world, 1, &[]);
    world.propose(1, "a");
    world.settle_without(&[3]);
    world.crash(1, 0);
    world.now += Duration::from_secs(1);
    world.turn(2, Input::Campaign);
    let mut seen = Vec::new();
    while !world.net.is_empty() {
        let flight = world.net.remove(0);
        world.slow_disk(
            3,
            matches!(content(&flight), Content::Diff { .. } | Content::NewLeader { .. }),
        );
        let to = flight.to;
        let sent = world.deliver(flight);
        if to == NodeId(3) {
            seen.extend(sent);
        }
    }
    let entry = seen.iter().position(|it| matches!(it, Output::Write(_, Write::Entry { .. })));
    let vote = seen.iter().rposition(|it| matches!(it, Output::Write(_, Write::Vote { .. })));
    assert!(entry.is_some() && entry < vote, "{seen:?}");
    let ack = |it: &&Output| {
        let Output::ProtocolMessage { message: ProtocolMessage::Zab(message), .. } = it else {
            return false;
        };
        matches!(message.content, Content::AckNewLeader { .. })
    };
    let gate = seen.iter().find(ack);
    let last = world.node(3).lsn;
    assert!(
        matches!(gate, Some(Output::ProtocolMessage { after, gated: true, .. }) if *after == last)
    );
    assert!(!world.replica(2).status().leads);
    world.durable(3, last);
    world.settle();
    assert!(world.replica(2).status().leads);
}

/// Primary order: a follower only accepts a prefix of the leader's proposals, even if messages are
/// reordered. A gap is reported and then filled. Raft achieves the same by checking `prev`, while
/// `ZooKeeper` relies on its connections (see issue 4925).
#[test]
fn follower_accepts_proposals_only_in_the_leaders_order() {
    let mut world = cluster(3);
    elect(&mut world, 1, &[]);
    world.propose(1, "a");
    world.propose(1, "b");
    let mut later: Vec<Flight> = world.net.drain(..).filter(|it| it.to == NodeId(2)).collect();
    assert_eq!(later.len(), 2);
    let seen = world.deliver(later.remove(1));
    assert!(matches!(responded(&seen)[..], [Content::Reject { .. }]), "{seen:?}");
    assert_eq!(commands(&mut world, 2), [""; 0]);
    world.deliver(later.remove(0));
    world.settle();
    assert_eq!(commands(&mut world, 2), ["a", "b"]);
}

/// A replica that has lost its disk acts as an observer. It only receives committed entries
/// (INFORM), and its acknowledgements do not count. Raft would send it all entries.
#[test]
fn observer_receives_only_committed_entries() {
    let mut world = cluster(3);
    elect(&mut world, 1, &[]);
    world.lose_disk(3);
    world.node(3).setup.non_voting = true;
    world.restart(3);
    world.turn(1, Input::Tick);
    world.settle();
    world.propose(1, "a");
    assert!(world.net.iter().all(|flight| flight.to == NodeId(2)), "{:?}", world.net);
    world.settle_without(&[2]);
    assert_eq!(world.node(1).commit, Index(0));
    world.now += Duration::from_millis(100);
    for _ in 0..4 {
        world.turn(1, Input::Tick);
        let informs = world.net.iter().any(|it| matches!(content(it), Content::Inform { .. }));
        assert!(!informs || world.node(1).commit == Index(1));
        world.settle();
    }
    assert_eq!((commands(&mut world, 3), world.node(3).commit), (vec!["a".to_owned()], Index(1)));
}

/// SNAP: a follower's log from a failed epoch extends beyond the leader's log, and a checkpoint
/// replaces all of it. Raft rejects a checkpoint that is less up to date than the log that it would
/// replace.
#[test]
fn checkpoint_replaces_a_longer_log_of_an_old_epoch() {
    let mut world = cluster(3);
    dead_tail(&mut world, &["x", "y", "z"]);
    elect(&mut world, 2, &[1]);
    world.propose(2, "a");
    world.settle_without(&[1]);
    world.turn(2, Input::Tick);
    world.settle_without(&[1]);
    let retention =
        consensus::contract::Retention { entries: 0, bytes: 0, pinned_bytes: 0, held_bytes: 0 };
    world.node(2).setup.retention = retention;
    world.restart(1);
    let checkpoint = {
        world.take_checkpoint(2);
        world.node(2).checkpoint.clone()
    };
    assert_eq!(checkpoint.place.index, Index(1));
    world.turn(2, Input::Tick);
    let ping = world.net.iter().position(|it| it.to == NodeId(1)).unwrap();
    let ping = world.net.remove(ping);
    world.deliver(ping);
    let seen = world.install(1, checkpoint);
    let voids = |it: &&Write| matches!(it, Write::Restore { keep: false, .. });
    assert_eq!(writes(&seen).into_iter().filter(voids).count(), 1, "{seen:?}");
    world.settle();
    world.propose(2, "b");
    world.settle();
    assert_eq!(commands(&mut world, 1), ["b"]);
    assert_eq!(world.node(1).commit, Index(2));
}
