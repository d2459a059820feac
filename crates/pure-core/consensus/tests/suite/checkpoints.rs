//! Tests for checkpoints: log eviction, lagging followers, restoring a checkpoint, and crashes
//! during a restore.

use crate::world::{Checkpoint, Flight, Output, World};
use base::{Ballot, Index, Lsn, NodeId};
use consensus::contract::{Input, Retention, Status, Write};
use consensus::entry::{ENTRY_COST, Entry, EntryKind, Place};
use consensus::message::ProtocolMessage;
use consensus::message::raft::{Content, Message};
use consensus::protocol::ProtocolKind;
use std::time::Duration;

/// The memory cost of an entry with a one-byte body.
const SMALL: usize = ENTRY_COST + 1;

/// Returns a three-node cluster led by n1, in which each log retains `entries` entries below a
/// checkpoint.
fn led(entries: usize) -> World {
    let mut world = World::new(ProtocolKind::Raft, 3, 3);
    world.retain(Retention { entries, ..Retention::default() });
    world.elect(1);
    world
}

fn write(world: &mut World, count: usize) {
    for _ in 0..count {
        world.propose(1, "x");
        world.settle();
    }
}

fn tick(world: &mut World) {
    world.now += Duration::from_millis(100);
    world.turn(1, Input::Tick);
    world.settle();
}

fn status(world: &mut World, id: u64) -> Status {
    world.replica(id).status()
}

fn inject(world: &mut World, to: u64, content: Content) -> Vec<Output> {
    let message = ProtocolMessage::Raft(Message { term: 1, non_voting: false, content });
    world.deliver(Flight { from: NodeId(1), to: NodeId(to), message })
}

fn place(index: u64, term: u64) -> Place {
    Place { ballot: Ballot::new(term, NodeId(1)), index: Index(index) }
}

fn entry(index: u64, term: u64) -> Entry {
    let ballot = Ballot::new(term, NodeId(1));
    Entry { index: Index(index), ballot, kind: EntryKind::Command, log_time: 0, body: "y".into() }
}

fn sent(seen: &[Output]) -> Vec<Content> {
    let content = |output: &Output| match output {
        Output::ProtocolMessage { message: ProtocolMessage::Raft(message), .. } => {
            Some(message.content.clone())
        }
        _ => None,
    };
    seen.iter().filter_map(content).collect()
}

fn dropped(seen: &[Output]) -> Vec<&'static str> {
    let why = |output: &Output| if let Output::Dropped(why) = output { Some(*why) } else { None };
    seen.iter().filter_map(why).collect()
}

fn restores(seen: &[Output]) -> Vec<(Place, bool)> {
    let restore = |output: &Output| match output {
        Output::Write(_, Write::Restore { place, keep }) => Some((*place, *keep)),
        _ => None,
    };
    seen.iter().filter_map(restore).collect()
}

/// Returns a cluster in which n3 was down while the others wrote entries and took checkpoints, and
/// has just restarted.
fn one_behind() -> World {
    let mut world = led(0);
    world.settle();
    world.crash(3, 0);
    write(&mut world, 5);
    world.checkpoint(1);
    world.checkpoint(2);
    world.restart(3);
    (0..3).for_each(|_| tick(&mut world));
    world
}

// Log eviction.

#[test]
fn log_retained_below_a_checkpoint_is_limited_by_count_and_bytes() {
    for (entries, bytes, first) in
        [(3, 1 << 20, 8), (99, 2 * SMALL, 9), (0, 1 << 20, 11), (99, 0, 11)]
    {
        let mut world = World::new(ProtocolKind::Raft, 3, 3);
        world.retain(Retention { entries, bytes, ..Retention::default() });
        world.elect(1);
        write(&mut world, 11);
        world.turn(1, Input::Trim { upto: Index(10) });
        assert_eq!(status(&mut world, 1).first, Index(first), "{entries} entries, {bytes} bytes");
    }
}

/// A follower stays within the memory limit. The leader also keeps the entries that a follower is
/// known to be missing.
#[test]
fn log_over_the_memory_limit_is_trimmed_but_the_leader_keeps_unreplicated_entries() {
    let mut world = World::new(ProtocolKind::Raft, 3, 3);
    world.retain(Retention { held_bytes: 3 * SMALL, ..Retention::default() });
    world.elect(1);
    write(&mut world, 10);
    tick(&mut world);
    world.turn(2, Input::Tick);
    assert_eq!([1, 2].map(|id| status(&mut world, id).first), [Index(9); 2]);
    world.crash(3, 99);
    write(&mut world, 5);
    tick(&mut world);
    world.turn(2, Input::Tick);
    assert_eq!([1, 2].map(|id| status(&mut world, id).first), [Index(12), Index(14)]);
    world.restart(3);
    (0..3).for_each(|_| tick(&mut world));
    assert!(world.node(1).behind.is_empty());
    assert_eq!(status(&mut world, 3).commit, Index(16));
    tick(&mut world);
    assert_eq!(status(&mut world, 1).first, Index(14));
}

/// Regression test: under load, a peer's last heartbeat is always slightly behind, so every entry
/// was copied into the backlog just before it was evicted.
#[test]
fn log_keeps_a_few_mebibytes_and_copies_no_entry_that_it_evicts() {
    const ENTRY_BYTES: usize = 1_000_000;
    let mut world = led(0);
    for _ in 0..10 {
        world.propose(1, &"x".repeat(ENTRY_BYTES));
        world.settle();
    }
    let commit = status(&mut world, 1).commit;
    world.replica(1).keep_backlog(Some(commit.prev()));
    let allocated = allocation_counter::measure(|| tick(&mut world)).bytes_total;
    assert_eq!(commit.next().0 - status(&mut world, 1).first.0, 8);
    assert!(allocated < ENTRY_BYTES as u64, "{allocated} bytes");
}

#[test]
fn trim_keeps_entries_above_the_checkpoint() {
    let mut world = led(0);
    write(&mut world, 9);
    world.turn(1, Input::Trim { upto: Index(4) });
    assert_eq!(status(&mut world, 1).first, Index(5));
    world.turn(1, Input::Trim { upto: Index(3) });
    assert_eq!(status(&mut world, 1).first, Index(5), "an older checkpoint should have no effect");
}

#[test]
fn trim_keeps_uncommitted_and_unsynced_entries() {
    let mut world = led(0);
    world.propose(1, "not chosen");
    world.turn(1, Input::Trim { upto: Index(2) });
    assert_eq!(status(&mut world, 1).first, Index(2));
    world.slow_disk(1, true);
    world.propose(1, "not on disk");
    world.settle();
    assert_eq!(status(&mut world, 1).commit, Index(3));
    world.turn(1, Input::Trim { upto: Index(3) });
    assert_eq!(status(&mut world, 1).first, Index(3));
}

#[test]
fn follower_within_the_retained_log_needs_no_checkpoint() {
    let mut world = led(4);
    world.settle();
    world.crash(3, 0);
    write(&mut world, 4);
    world.checkpoint(1);
    world.restart(3);
    (0..3).for_each(|_| tick(&mut world));
    assert_eq!(status(&mut world, 3).commit, Index(5));
    assert!(world.node(1).behind.is_empty());
}

// Lagging followers.

#[test]
fn lagging_follower_is_reported_on_every_tick_while_it_responds() {
    let mut world = one_behind();
    let named = (NodeId(3), Index(1));
    assert_eq!(world.node(1).behind.first(), Some(&named));
    world.node(1).behind.clear();
    tick(&mut world);
    assert_eq!(world.node(1).behind, [named]);
    world.crash(3, 0);
    (0..15).for_each(|_| tick(&mut world));
    world.node(1).behind.clear();
    tick(&mut world);
    assert!(
        world.node(1).behind.is_empty(),
        "a follower that is down should not be offered a checkpoint"
    );
    world.restart(3);
    (0..2).for_each(|_| tick(&mut world));
    assert_eq!(world.node(1).behind, [named]);
}

/// A follower does not need a checkpoint just because the leader's next index for it has been
/// evicted. A new leader knows nothing about its followers, and a closed connection can lose
/// acknowledgements.
#[test]
fn up_to_date_follower_is_never_reported_as_lagging() {
    let mut world = led(0);
    write(&mut world, 5);
    (1..=3).for_each(|id| drop(world.checkpoint(id)));
    world.now += Duration::from_secs(2);
    world.elect(2);
    for peer in [1, 3] {
        world.turn(2, Input::Link { peer: NodeId(peer), up: false });
    }
    world.propose(2, "more");
    world.settle();
    assert_eq!(status(&mut world, 2).commit, Index(8));
    assert!(world.node(2).behind.is_empty());
}

#[test]
fn lagging_follower_catches_up_after_installing_a_checkpoint() {
    let mut world = one_behind();
    write(&mut world, 2);
    let checkpoint = world.node(1).checkpoint.clone();
    let seen = world.install(3, checkpoint);
    assert_eq!(restores(&seen), [(place(6, 1), false)]);
    assert!(
        !seen.iter().any(|output| matches!(output, Output::Commit(_))),
        "restored entries should not be reported as committed"
    );
    world.settle();
    assert_eq!(world.node(3).log(), world.node(1).log());
    assert_eq!((status(&mut world, 3).first, status(&mut world, 3).commit), (Index(7), Index(8)));
    world.node(1).behind.clear();
    tick(&mut world);
    assert!(world.node(1).behind.is_empty());
}

#[test]
fn follower_acknowledges_a_checkpoint_only_after_the_restore_is_durable() {
    let mut world = one_behind();
    write(&mut world, 1);
    world.slow_disk(3, true);
    let checkpoint = world.node(1).checkpoint.clone();
    let seen = world.install(3, checkpoint);
    assert_eq!(sent(&seen), [Content::AppendResponse { matched: Index(6) }]);
    assert!(world.net.is_empty());
    world.durable(3, Lsn(u64::MAX));
    world.settle();
    assert_eq!(status(&mut world, 3).last, Index(7));
}

/// The leader takes more checkpoints while a follower is receiving the one at index 6, but still
/// retains the log after index 6.
#[test]
fn leader_retains_its_log_for_a_follower_receiving_a_checkpoint() {
    let mut world = one_behind();
    let offered = world.node(1).checkpoint.clone();
    for _ in 0..3 {
        write(&mut world, 2);
        world.checkpoint(1);
    }
    assert_eq!(status(&mut world, 1).first, Index(7));
    world.install(3, offered);
    world.settle();
    assert_eq!(status(&mut world, 3).last, Index(12));
    world.node(1).behind.clear();
    tick(&mut world);
    assert_eq!(status(&mut world, 1).first, Index(13), "the entries are no longer needed");
    assert!(world.node(1).behind.is_empty());
}

#[test]
fn leader_does_not_retain_its_log_for_an_unresponsive_follower() {
    let mut world = one_behind();
    world.crash(3, 0);
    (0..15).for_each(|_| tick(&mut world));
    write(&mut world, 2);
    world.checkpoint(1);
    assert_eq!(status(&mut world, 1).first, Index(9));
}

/// The leader retains only a limited amount of log. A follower whose transfer takes too long needs
/// a newer checkpoint.
#[test]
fn log_retained_for_a_checkpoint_transfer_is_bounded() {
    let mut world = World::new(ProtocolKind::Raft, 3, 3);
    world.retain(Retention { entries: 0, pinned_bytes: 3 * SMALL, ..Retention::default() });
    world.elect(1);
    world.settle();
    world.crash(3, 0);
    write(&mut world, 5);
    world.checkpoint(1);
    world.restart(3);
    (0..3).for_each(|_| tick(&mut world));
    let old = world.node(1).checkpoint.clone();
    write(&mut world, 3);
    world.checkpoint(1);
    assert_eq!(status(&mut world, 1).first, Index(7));
    write(&mut world, 1);
    world.checkpoint(1);
    assert_eq!(status(&mut world, 1).first, Index(11));
    world.install(3, old);
    (0..3).for_each(|_| tick(&mut world));
    assert_eq!(world.node(1).behind.last(), Some(&(NodeId(3), Index(6))));
    let new = world.node(1).checkpoint.clone();
    world.install(3, new);
    write(&mut world, 1);
    assert_eq!(status(&mut world, 3).commit, Index(11));
}

// Restoring a checkpoint.

/// Returns a follower in term 2 that has three uncommitted entries from term 1.
fn follower() -> World {
    let mut world = World::new(ProtocolKind::Raft, 3, 3);
    let entries = (1..=3).map(|index| entry(index, 1)).collect();
    let commit = Index(0);
    inject(&mut world, 2, Content::Append { prev: Place::default(), commit, entries });
    let message = ProtocolMessage::Raft(Message {
        term: 2,
        non_voting: false,
        content: Content::VoteForced { last: place(9, 1) },
    });
    world.deliver(Flight { from: NodeId(3), to: NodeId(2), message });
    world.net.clear();
    world
}

fn restore(world: &mut World, place: Place) -> Vec<Output> {
    world.install(2, Checkpoint { place, ..Checkpoint::default() })
}

#[test]
fn restore_keeps_later_entries_if_the_log_matches_the_checkpoint() {
    let mut world = follower();
    assert_eq!(restores(&restore(&mut world, place(2, 1))), [(place(2, 1), true)]);
    assert_eq!(world.node(2).log(), [entry(3, 1)]);
    let now = status(&mut world, 2);
    assert_eq!((now.first, now.last, now.commit), (Index(3), Index(3), Index(2)));
    world.crash(2, 0);
    world.restart(2);
    assert_eq!(world.node(2).log(), [entry(3, 1)]);
}

#[test]
fn restore_discards_the_log_if_it_does_not_match_the_checkpoint() {
    for at in [place(2, 2), place(3, 2), place(9, 1), place(9, 2)] {
        let mut world = follower();
        assert_eq!(restores(&restore(&mut world, at)), [(at, false)]);
        assert_eq!(world.node(2).log(), []);
        let now = status(&mut world, 2);
        assert_eq!((now.first, now.last, now.commit), (at.index.next(), at.index, at.index));
        world.crash(2, 0);
        world.restart(2);
        let next = entry(at.index.0 + 1, 2);
        let message = ProtocolMessage::Raft(Message {
            term: 2,
            non_voting: false,
            content: Content::Append { prev: at, commit: at.index, entries: vec![next.clone()] },
        });
        world.deliver(Flight { from: NodeId(3), to: NodeId(2), message });
        assert_eq!(world.node(2).log(), [next], "the log should continue after the checkpoint");
    }
}

#[test]
fn stale_or_conflicting_checkpoint_is_dropped_with_a_reason() {
    let mut world = follower();
    restore(&mut world, place(2, 1));
    let members = world.node(2).setup.members.clone();
    // The checkpoint is below the commit index, at the commit index, older than the log, or from a
    // term that was never promised.
    for at in [place(1, 1), place(2, 1), place(3, 0), place(9, 3)] {
        assert!(!world.replica(2).takes(at));
        let seen =
            world.turn(2, Input::Restore { place: at, log_time: 0, members: members.clone() });
        assert_eq!(dropped(&seen), ["checkpoint is stale or conflicts with the log"]);
        assert_eq!(seen.len(), 1);
    }
}

/// Otherwise, a crash could leave the replica with a checkpoint from a term that it never promised.
#[test]
fn checkpoint_is_accepted_only_after_its_term_is_durable() {
    let mut world = follower();
    world.slow_disk(2, true);
    let content = Content::Heartbeat { commit: Index(0), round: 0 };
    let message = ProtocolMessage::Raft(Message { term: 4, non_voting: false, content });
    world.deliver(Flight { from: NodeId(3), to: NodeId(2), message });
    assert!(world.replica(2).takes(place(9, 2)) && !world.replica(2).takes(place(9, 4)));
    world.durable(2, Lsn(u64::MAX));
    assert!(world.replica(2).takes(place(9, 4)));
}

/// The node crashes after storing a checkpoint but before writing the restore record. Entries 1 to
/// 3 must be discarded, and must not reappear after later entries have been written.
#[test]
fn restart_discards_stale_entries_left_by_an_interrupted_restore() {
    let mut world = follower();
    assert!(world.flip(2, Checkpoint { place: place(9, 2), ..Checkpoint::default() }));
    world.crash(2, 0);
    assert!(world.node(2).stable().restore_unwritten);
    world.restart(2);
    assert_eq!(restores(&world.turn(2, Input::Timeout)), [(place(9, 2), false)]);
    let content =
        Content::Append { prev: place(9, 2), commit: Index(9), entries: vec![entry(10, 2)] };
    let message = ProtocolMessage::Raft(Message { term: 2, non_voting: false, content });
    world.deliver(Flight { from: NodeId(1), to: NodeId(2), message });
    world.crash(2, 0);
    assert!(!world.node(2).stable().restore_unwritten);
    world.restart(2);
    assert_eq!(world.node(2).log(), [entry(10, 2)], "the acknowledged entry should survive");
    assert_eq!(status(&mut world, 2).commit, Index(9));
}

/// The node crashes before writing the restore record, but the log contains the checkpoint's
/// position, so no entries are discarded.
#[test]
fn restart_after_an_interrupted_restore_keeps_a_matching_log() {
    let mut world = follower();
    assert!(world.flip(2, Checkpoint { place: place(2, 1), ..Checkpoint::default() }));
    world.crash(2, 0);
    world.restart(2);
    assert!(restores(&world.turn(2, Input::Timeout)).is_empty());
    assert_eq!(world.node(2).log(), [entry(3, 1)]);
}

// Replicas that have a checkpoint and an empty log.

#[test]
fn replica_with_only_a_checkpoint_can_campaign_vote_and_lead() {
    let mut world = led(0);
    write(&mut world, 5);
    for id in 1..=3 {
        world.checkpoint(id);
        world.crash(id, 0);
        let node = world.node(id);
        node.disk.retain(|(_, write)| !matches!(write, Write::Entry { .. }));
        world.restart(id);
        let now = status(&mut world, id);
        assert_eq!((now.first, now.last, now.commit), (Index(7), Index(6), Index(6)));
    }
    let last = Content::Vote { last: place(5, 1) };
    let message = ProtocolMessage::Raft(Message { term: 2, non_voting: false, content: last });
    let seen = world.deliver(Flight { from: NodeId(2), to: NodeId(3), message });
    let no = Content::VoteResponse { granted: false, last: place(6, 1) };
    assert_eq!(sent(&seen), [no], "the log should end at the checkpoint");
    world.net.clear();
    world.elect(1);
    world.propose(1, "more");
    world.settle();
    for id in 1..=3 {
        assert_eq!(status(&mut world, id).commit, Index(8));
    }
}

/// Entries below a checkpoint are committed, so they must match the leader's log.
#[test]
fn append_below_the_checkpoint_is_acknowledged_unless_it_conflicts() {
    let mut world = follower();
    restore(&mut world, place(9, 1));
    let mut append = |prev: u64, more: std::ops::Range<u64>| {
        let entries = more.map(|index| entry(index, 1)).collect();
        let content = Content::Append { prev: place(prev, 1), commit: Index(9), entries };
        let message = ProtocolMessage::Raft(Message { term: 2, non_voting: false, content });
        sent(&world.deliver(Flight { from: NodeId(1), to: NodeId(2), message }))
    };
    assert_eq!(append(3, 4..6), [Content::AppendResponse { matched: Index(9) }]);
    assert_eq!(append(3, 4..10), [Content::AppendResponse { matched: Index(9) }]);
    assert_eq!(append(3, 4..12), [Content::AppendResponse { matched: Index(11) }]);
    assert_eq!(
        append(3, 4..4),
        [Content::AppendResponse { matched: Index(9) }],
        "an empty probe should be acknowledged"
    );
    let seen = {
        let entries = (8..=12).map(|index| entry(index, 2)).collect();
        let content = Content::Append { prev: place(7, 2), commit: Index(9), entries };
        let message = ProtocolMessage::Raft(Message { term: 2, non_voting: false, content });
        world.deliver(Flight { from: NodeId(1), to: NodeId(2), message })
    };
    assert_eq!(dropped(&seen), ["entry conflicts with the checkpoint"]);
    assert_eq!(status(&mut world, 2).last, Index(11));
}
