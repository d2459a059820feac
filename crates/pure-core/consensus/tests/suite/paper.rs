//! Tests each safety rule in the Raft paper (extended version, sections 5.1 to 5.5). The tests are
//! named after the section that they cover.

use crate::world::{Flight, Output, World, choose_mutant};
use base::{Ballot, Index, Lsn, NodeId, Time};
use consensus::contract::{Input, Write};
use consensus::entry::{Entry, EntryKind, Place};
use consensus::message::ProtocolMessage;
use consensus::message::raft::{Content, Message};
use consensus::protocol::ProtocolKind;
use std::time::Duration;

fn cluster(count: u64) -> World {
    choose_mutant();
    World::new(ProtocolKind::Raft, count, 7)
}

/// Returns entries with the given terms. The leader of term N is node N.
fn entries(terms: &[u64]) -> Vec<Entry> {
    let entry = |(index, term): (u64, &u64)| Entry {
        index: Index(index),
        ballot: Ballot::new(*term, NodeId(*term)),
        kind: EntryKind::Command,
        log_time: 0,
        body: format!("{index} of {term}").into(),
    };
    (1..).zip(terms).map(entry).collect()
}

fn place(terms: &[u64]) -> Place {
    entries(terms).last().map_or(Place::default(), |e| Place { ballot: e.ballot, index: e.index })
}

/// Restarts node `id` with the given term and vote, and a log whose entries have the given terms.
fn wake(world: &mut World, id: u64, term: u64, vote: u64, terms: &[u64]) {
    world.crash(id, 0);
    let mut body = vec![1];
    body.extend(term.to_le_bytes());
    body.extend(vote.to_le_bytes());
    let vote = Write::Vote { ballot: Ballot::new(term, NodeId(vote)), body: body.into() };
    let cut = false;
    let committed = Index::ZERO;
    let entries = entries(terms).into_iter().map(|entry| Write::Entry { entry, cut, committed });
    let node = world.node(id);
    node.disk = (1..).map(Lsn).zip(std::iter::once(vote).chain(entries)).collect();
    node.lsn = node.disk.last().unwrap().0;
    node.durable = node.lsn;
    world.restart(id);
}

fn inject(world: &mut World, from: u64, to: u64, term: u64, content: Content) -> Vec<Output> {
    let message = ProtocolMessage::Raft(Message { term, non_voting: false, content });
    world.deliver(Flight { from: NodeId(from), to: NodeId(to), message })
}

/// Returns the messages that the node sends once its writes are durable.
fn messages(seen: &[Output]) -> Vec<(NodeId, u64, Content)> {
    let message = |output: &Output| match output {
        Output::ProtocolMessage { to, message: ProtocolMessage::Raft(message), .. } => {
            Some((*to, message.term, message.content.clone()))
        }
        _ => None,
    };
    seen.iter().filter_map(message).collect()
}

fn votes(seen: &[Output]) -> Vec<bool> {
    let vote = |(_, _, content): (_, _, Content)| match content {
        Content::VoteResponse { granted, .. } => Some(granted),
        _ => None,
    };
    messages(seen).into_iter().filter_map(vote).collect()
}

fn terms(world: &mut World, id: u64) -> Vec<u64> {
    world.node(id).log().iter().map(|entry| entry.ballot.round).collect()
}

fn term(world: &mut World, id: u64) -> u64 {
    world.replica(id).status().ballot.round
}

fn append(prev: &[u64], more: &[u64], commit: u64) -> Content {
    let whole: Vec<u64> = prev.iter().chain(more).copied().collect();
    let entries = entries(&whole).split_off(prev.len());
    Content::Append { prev: place(prev), commit: Index(commit), entries }
}

// 5.1: terms.

#[test]
fn s5_1_server_adopts_a_higher_term() {
    let mut world = cluster(3);
    inject(&mut world, 2, 1, 5, append(&[], &[], 0));
    assert_eq!(term(&mut world, 1), 5);
}

#[test]
fn s5_1_leader_steps_down_on_a_higher_term() {
    let mut world = cluster(3);
    world.elect(1);
    inject(&mut world, 2, 1, 9, Content::TermOver);
    let status = world.replica(1).status();
    assert_eq!((status.leads, status.ballot.round), (false, 9));
}

#[test]
fn s5_1_candidate_becomes_follower_on_a_higher_term() {
    let mut world = cluster(3);
    world.turn(1, Input::Campaign);
    inject(&mut world, 2, 1, 1, Content::PreVoteResponse { granted: true, last: Place::default() });
    assert_eq!(term(&mut world, 1), 1);
    inject(&mut world, 2, 1, 2, append(&[], &[], 0));
    assert_eq!(world.replica(1).status().leader, Some(NodeId(2)));
}

#[test]
fn s5_1_request_with_a_stale_term_is_rejected_with_the_current_term() {
    let mut world = cluster(3);
    wake(&mut world, 1, 5, 0, &[1]);
    let seen = inject(&mut world, 2, 1, 4, append(&[1], &[4], 2));
    assert_eq!(messages(&seen), [(NodeId(2), 5, Content::TermOver)]);
    assert_eq!(terms(&mut world, 1), [1]);
}

// 5.2: elections.

#[test]
fn s5_2_a_server_starts_as_a_follower() {
    let status = cluster(3).replica(1).status();
    assert_eq!((status.leads, status.leader), (false, None));
}

#[test]
fn s5_2_follower_does_not_campaign_while_it_receives_heartbeats() {
    let mut world = cluster(3);
    world.elect(1);
    for _ in 0..50 {
        world.now += Duration::from_millis(900);
        world.turn(1, Input::Tick);
        world.settle();
        (1..=3).for_each(|id| drop(world.turn(id, Input::Timeout)));
        assert!(world.net.is_empty(), "no replica should request votes");
    }
    assert_eq!(world.leader(), Some(1));
}

#[test]
fn s5_2_election_timeout_increments_the_term_and_votes_for_self() {
    let mut world = cluster(3);
    wake(&mut world, 1, 4, 0, &[1]);
    world.turn(1, Input::Timeout);
    world.now = world.replica(1).deadline().unwrap();
    world.turn(1, Input::Timeout);
    let seen =
        inject(&mut world, 2, 1, 5, Content::PreVoteResponse { granted: true, last: place(&[]) });
    let own = Ballot::new(5, NodeId(1));
    assert!(matches!(&seen[0], Output::Write(_, Write::Vote { ballot, .. }) if *ballot == own));
    let request = Content::Vote { last: place(&[1]) };
    assert_eq!(messages(&seen), [(NodeId(2), 5, request.clone()), (NodeId(3), 5, request)]);
}

#[test]
fn s5_2_candidate_wins_only_with_a_majority() {
    let mut world = cluster(5);
    world.turn(1, Input::Campaign);
    let yes = |world: &mut World, from, content: fn(bool, Place) -> Content| {
        inject(world, from, 1, 1, content(true, Place::default()));
    };
    let pre = |granted, last| Content::PreVoteResponse { granted, last };
    yes(&mut world, 2, pre);
    yes(&mut world, 3, pre);
    let vote = |granted, last| Content::VoteResponse { granted, last };
    yes(&mut world, 2, vote);
    yes(&mut world, 2, vote);
    assert!(!world.replica(1).status().leads, "two of five votes should not win");
    yes(&mut world, 3, vote);
    assert!(world.replica(1).status().leads, "three of five votes should win");
}

#[test]
fn s5_2_a_server_votes_once_per_term_first_come_first_served_even_after_a_crash() {
    let mut world = cluster(3);
    let query = || Content::Vote { last: place(&[]) };
    assert_eq!(votes(&inject(&mut world, 2, 1, 1, query())), [true]);
    assert_eq!(votes(&inject(&mut world, 3, 1, 1, query())), [false]);
    world.crash(1, 0);
    world.restart(1);
    assert_eq!(votes(&inject(&mut world, 3, 1, 1, query())), [false]);
    assert_eq!(
        votes(&inject(&mut world, 2, 1, 1, query())),
        [true],
        "a repeated request should be granted"
    );
    assert_eq!(
        votes(&inject(&mut world, 3, 1, 2, query())),
        [true],
        "a request in a new term should be granted"
    );
}

#[test]
fn s5_2_vote_is_sent_only_after_it_is_durable() {
    let mut world = cluster(3);
    world.slow_disk(1, true);
    inject(&mut world, 2, 1, 1, Content::Vote { last: place(&[]) });
    assert!(world.net.is_empty());
    world.durable(1, Lsn(1));
    assert_eq!(world.net.len(), 1);
}

#[test]
fn s5_2_a_candidate_follows_the_leader_of_its_term_and_not_one_of_an_older_term() {
    for (term, expected) in [(4, None), (5, Some(NodeId(3)))] {
        let mut world = cluster(3);
        wake(&mut world, 1, 4, 0, &[1]);
        world.turn(1, Input::Campaign);
        inject(&mut world, 2, 1, 5, Content::PreVoteResponse { granted: true, last: place(&[]) });
        inject(&mut world, 3, 1, term, append(&[1], &[], 0));
        assert_eq!(
            world.replica(1).status().leader,
            expected,
            "message from a leader in term {term}"
        );
    }
}

#[test]
fn s5_2_split_vote_leads_to_a_new_election() {
    let mut world = cluster(3);
    let yes = |term| (term, Content::PreVoteResponse { granted: true, last: place(&[]) });
    for round in 1..=2 {
        world.now = world.replica(1).deadline().unwrap() + Duration::from_millis(2000);
        world.turn(1, Input::Timeout);
        world.turn(1, Input::Campaign);
        let (term_requested, content) = yes(round);
        inject(&mut world, 2, 1, term_requested, content);
        assert_eq!(term(&mut world, 1), round);
        inject(&mut world, 2, 1, round, Content::VoteResponse { granted: false, last: place(&[]) });
        assert!(!world.replica(1).status().leads);
        assert!(world.replica(1).deadline().is_some());
    }
}

#[test]
fn s5_2_election_timeouts_are_drawn_from_an_interval() {
    let draw = |seed| {
        let mut world = World::new(ProtocolKind::Raft, 3, seed);
        inject(&mut world, 2, 1, 1, append(&[], &[1], 0));
        world.replica(1).deadline().unwrap()
    };
    let times: std::collections::BTreeSet<Time> = (0..100).map(draw).collect();
    let low = Time::ZERO + crate::world::TIMING.election;
    assert!(times.len() > 90, "{} of 100 differ", times.len());
    assert!(times.iter().all(|time| (low..=low + crate::world::TIMING.election).contains(time)));
}

#[test]
fn s5_2_election_safety_two_candidates_cannot_both_win_a_term() {
    let mut world = cluster(3);
    world.turn(1, Input::Campaign);
    world.turn(2, Input::Campaign);
    world.settle();
    let leaders = (1..=3).filter(|id| world.replica(*id).status().leads).count();
    assert_eq!(leaders, 1);
}

// 5.3: replication.

#[test]
fn s5_3_leader_replicates_in_parallel_with_its_sync_and_commits_on_a_majority() {
    let mut world = cluster(3);
    world.elect(1);
    world.slow_disk(1, true);
    let seen = world.propose(1, "x");
    assert_eq!(messages(&seen).len(), 2, "appends should not wait for the leader's sync");
    let flight = world.net.remove(0);
    world.deliver(flight);
    let response = world.net.pop().unwrap();
    world.deliver(response);
    assert_eq!(world.node(1).commit, Index(1), "one of three copies should not commit");
    world.durable(1, Lsn(u64::MAX));
    assert_eq!(world.node(1).commit, Index(2), "two of three copies should commit");
}

#[test]
fn s5_3_committing_an_entry_commits_all_preceding_entries() {
    let mut world = cluster(3);
    wake(&mut world, 1, 2, 0, &[1, 1, 2]);
    world.elect(1);
    assert_eq!(world.node(1).commit, Index(4));
}

#[test]
fn s5_3_follower_commit_index_never_exceeds_its_verified_prefix() {
    let mut world = cluster(3);
    wake(&mut world, 1, 2, 0, &[1, 2, 2]);
    inject(&mut world, 3, 1, 3, append(&[1], &[], 3));
    assert_eq!(world.node(1).commit, Index(1), "the later entries may differ from the leader's");
    inject(&mut world, 3, 1, 3, append(&[1], &[3], 3));
    assert_eq!(world.node(1).commit, Index(2));
}

#[test]
fn s5_3_leader_retries_until_every_follower_has_all_entries() {
    let mut world = cluster(3);
    world.elect(1);
    world.crash(3, 0);
    for body in ["a", "b", "c"] {
        world.propose(1, body);
        world.settle();
    }
    world.restart(3);
    for _ in 0..3 {
        world.turn(1, Input::Tick);
        world.settle();
    }
    assert_eq!(world.node(3).log(), world.node(1).log());
    assert_eq!(world.node(3).commit, Index(4));
}

#[test]
fn s5_3_log_matching_follower_rejects_a_mismatched_previous_entry() {
    for (mine, prev) in [(&[1][..], &[1, 1][..]), (&[1, 1], &[1, 2])] {
        let mut world = cluster(3);
        wake(&mut world, 1, 2, 0, mine);
        let seen = inject(&mut world, 3, 1, 3, append(prev, &[3], 0));
        let near = place(&[1, 1][..mine.len()]);
        assert_eq!(messages(&seen), [(NodeId(3), 3, Content::Reject { tried: Index(2), near })]);
        assert_eq!(terms(&mut world, 1), mine);
    }
}

/// Figure 7: every follower's log converges to the leader's, regardless of its initial state.
#[test]
fn s5_3_every_follower_of_figure_7_ends_with_the_leaders_log() {
    let leader = [1, 1, 1, 4, 4, 5, 5, 6, 6, 6];
    let followers: [&[u64]; 6] = [
        &[1, 1, 1, 4, 4, 5, 5, 6, 6],
        &[1, 1, 1, 4],
        &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6],
        &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7],
        &[1, 1, 1, 4, 4, 4, 4],
        &[1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3],
    ];
    for follower in followers {
        let mut world = cluster(3);
        wake(&mut world, 1, 7, 0, &leader);
        wake(&mut world, 2, 7, 0, follower);
        world.turn(1, Input::Campaign);
        // n3 has an empty log, so its vote decides the election.
        world.settle_without(&[2]);
        world.reconnect(2);
        world.settle();
        assert_eq!(world.node(2).log(), world.node(1).log(), "initial follower log {follower:?}");
        assert_eq!(terms(&mut world, 2)[..10], leader);
    }
}

#[test]
fn s5_3_leader_append_only_leader_never_truncates_its_log() {
    let mut world = cluster(3);
    wake(&mut world, 1, 3, 0, &[1, 2, 3]);
    world.elect(1);
    let before = world.node(1).log();
    let near = place(&[1]);
    inject(&mut world, 2, 1, 4, Content::Reject { tried: Index(3), near });
    inject(&mut world, 2, 1, 4, append(&[1], &[4, 4], 3));
    inject(&mut world, 2, 1, 4, Content::AppendResponse { matched: Index(99) });
    assert_eq!(world.node(1).log(), before);
}

#[test]
fn s5_3_delayed_append_does_not_truncate_matching_entries() {
    let mut world = cluster(3);
    wake(&mut world, 1, 2, 0, &[1]);
    inject(&mut world, 2, 1, 2, append(&[1], &[2, 2, 2], 0));
    let seen = inject(&mut world, 2, 1, 2, append(&[1], &[2], 0));
    assert_eq!(terms(&mut world, 1), [1, 2, 2, 2]);
    assert_eq!(messages(&seen), [(NodeId(2), 2, Content::AppendResponse { matched: Index(2) })]);
}

#[test]
fn s5_3_conflicting_entry_and_all_later_entries_are_deleted() {
    let mut world = cluster(3);
    wake(&mut world, 1, 2, 0, &[1, 2, 2, 2]);
    inject(&mut world, 3, 1, 3, append(&[1, 2], &[3], 0));
    assert_eq!(terms(&mut world, 1), [1, 2, 3]);
}

/// An acknowledgement is only protected from leaders of earlier terms once the current term is on
/// disk. The response must wait for that even if the entries were synced long ago.
#[test]
fn s5_3_append_response_waits_until_the_term_is_durable() {
    let mut world = cluster(3);
    wake(&mut world, 1, 2, 0, &[1, 2]);
    world.slow_disk(1, true);
    inject(&mut world, 3, 1, 3, append(&[1], &[2], 0));
    assert!(world.net.is_empty());
    let all = world.node(1).lsn;
    world.durable(1, all);
    assert_eq!(world.net.len(), 1);
}

// 5.4: safety.

#[test]
fn s5_4_1_vote_is_granted_only_to_an_up_to_date_candidate() {
    let table: [(&[u64], &[u64], bool); 8] = [
        (&[1], &[1], true),
        (&[1], &[1, 1], true),
        (&[1, 1], &[1], false),
        (&[1, 1], &[2], true),
        (&[2], &[1, 1, 1], false),
        (&[1, 2], &[1, 1], false),
        (&[], &[1], true),
        (&[1], &[], false),
    ];
    for (mine, theirs, granted) in table {
        let mut world = cluster(3);
        wake(&mut world, 1, 2, 0, mine);
        let seen = inject(&mut world, 2, 1, 3, Content::Vote { last: place(theirs) });
        assert_eq!(votes(&seen), [granted], "candidate log {theirs:?}, voter log {mine:?}");
    }
}

#[test]
fn s5_4_1_leader_completeness_candidate_missing_a_committed_entry_cannot_win() {
    let mut world = cluster(3);
    world.elect(1);
    world.crash(3, 0);
    world.propose(1, "chosen");
    world.settle();
    world.crash(1, 0);
    world.restart(3);
    world.now += Duration::from_secs(2);
    for _ in 0..5 {
        world.turn(3, Input::Campaign);
        world.settle();
        assert_eq!(world.leader(), None);
    }
    world.elect(2);
    assert_eq!(world.node(2).log()[1].body, "chosen");
}

#[test]
fn s5_4_2_entry_of_an_earlier_term_is_not_committed_by_counting_replicas() {
    let mut world = cluster(3);
    wake(&mut world, 1, 2, 0, &[1, 2]);
    world.turn(1, Input::Campaign);
    for content in [
        Content::PreVoteResponse { granted: true, last: place(&[]) },
        Content::VoteResponse { granted: true, last: place(&[]) },
    ] {
        inject(&mut world, 2, 1, 3, content);
    }
    inject(&mut world, 2, 1, 3, Content::AppendResponse { matched: Index(2) });
    assert_eq!(
        world.node(1).commit,
        Index(0),
        "an entry from an earlier term should not commit on its own"
    );
    inject(&mut world, 2, 1, 3, Content::AppendResponse { matched: Index(3) });
    assert_eq!(world.node(1).commit, Index(3), "all preceding entries should commit too");
}

#[test]
fn s5_4_3_state_machine_safety_all_servers_commit_the_same_entries() {
    let mut world = cluster(5);
    world.elect(1);
    world.propose(1, "everywhere");
    world.settle();
    world.propose(1, "nowhere");
    world.net.clear();
    world.crash(1, 1);
    world.now += Duration::from_secs(2);
    world.elect(4);
    world.propose(4, "instead");
    world.settle();
    world.restart(1);
    for _ in 0..3 {
        world.turn(4, Input::Tick);
        world.settle();
    }
    let logs: Vec<_> = world.nodes.values().map(crate::world::Node::log).collect();
    assert!(logs.iter().all(|log| *log == logs[0] && log[3].body == "instead"));
    assert!(world.nodes.values().all(|node| node.commit == Index(4)));
}

// 5.5: follower and candidate crashes.

#[test]
fn s5_5_duplicate_append_is_idempotent() {
    let mut world = cluster(3);
    inject(&mut world, 2, 1, 2, append(&[], &[1, 2], 1));
    let before = world.node(1).disk.len();
    let seen = inject(&mut world, 2, 1, 2, append(&[], &[1, 2], 1));
    assert_eq!(world.node(1).disk.len(), before);
    assert_eq!(messages(&seen), [(NodeId(2), 2, Content::AppendResponse { matched: Index(2) })]);
}

// 6, last paragraphs: removed or partitioned servers must not disrupt the cluster.

#[test]
fn s6_vote_request_and_its_term_are_ignored_while_a_leader_is_active() {
    let mut world = cluster(3);
    world.elect(1);
    for id in [1, 3] {
        let seen = inject(&mut world, 2, id, 9, Content::Vote { last: place(&[9]) });
        assert!(messages(&seen).is_empty());
        assert_eq!(term(&mut world, id), 1);
    }
    world.now += crate::world::TIMING.election;
    let seen = inject(&mut world, 2, 3, 9, Content::Vote { last: place(&[9]) });
    assert_eq!(
        votes(&seen),
        [true],
        "the vote should be granted after an election timeout without the leader"
    );
}

#[test]
fn s6_pre_vote_is_granted_once_the_link_to_the_leader_closes() {
    let mut world = cluster(3);
    world.elect(1);
    let query = || Content::PreVote { last: place(&[9]) };
    let respond = |seen: &[Output]| match messages(seen)[..] {
        [(_, _, Content::PreVoteResponse { granted, .. })] => granted,
        _ => panic!("expected exactly one response"),
    };
    assert!(!respond(&inject(&mut world, 2, 3, 2, query())));
    world.turn(3, Input::Link { peer: NodeId(2), up: false });
    assert!(
        !respond(&inject(&mut world, 2, 3, 2, query())),
        "only the link to the leader should matter"
    );
    world.turn(3, Input::Link { peer: NodeId(1), up: false });
    let soon = world.replica(3).deadline().unwrap() - world.now;
    assert!((Duration::from_millis(10)..=Duration::from_millis(50)).contains(&soon));
    assert!(respond(&inject(&mut world, 2, 3, 2, query())));
}
