//! Records how each node's replica of the default keyspace changes, so that the playground can show
//! roles and logs at any point in a run.
//!
//! A snapshot contains only the log slots that have changed, because a run can have thousands of
//! entries.

use super::describe;
use super::history::Operation;
use base::{Ballot, Index, Time};
use consensus::contract::Write;
use consensus::entry::{Entry, EntryKind};
use consensus::protocol::Protocol;
use core::time::Duration;
use etcd::{Command, Put, TxnOp};
use model::machine::entry::{Payload, decode};
use std::collections::BTreeMap;

/// The role of a replica, as the replica itself sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ReplicaRole {
    /// The process is not running.
    #[default]
    Down,
    /// The replica may receive entries, but does not count towards any quorum.
    NonVoting,
    /// The replica follows a leader, or is waiting for one.
    Follower,
    /// The replica is campaigning under its own ballot.
    Candidate,
    /// The replica believes that it is the leader.
    Leader,
}

/// The state of a replica, apart from its log entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ReplicaState {
    /// The replica's role.
    pub role: ReplicaRole,
    /// The current term, ballot round or epoch.
    pub term: u64,
    /// The node that this replica considers the leader.
    pub leader: Option<usize>,
    /// The commit index.
    pub commit: Index,
    /// The applied index.
    pub applied: Index,
    /// The last index that the newest checkpoint covers, or 0 if there is none.
    pub checkpoint: Index,
    /// When a follower last received a heartbeat from its leader, and how long it waits before it
    /// suspects a failure. Only recorded in manual scenarios, because it changes constantly.
    pub heartbeat: Option<(Time, Duration)>,
}

/// The contents of one position in a replica's log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Slot {
    /// The entry.
    pub entry: Entry,
    /// The ballot under which the replica last accepted the entry. It only differs from the entry's
    /// own ballot in Multi-Paxos.
    pub accepted: Ballot,
    /// Whether the replica believes that the entry is on disk.
    pub is_durable: bool,
}

/// A change to a replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicaSnapshot {
    /// The time of the change.
    pub at: Time,
    /// The node that holds the replica.
    pub node: usize,
    /// The new state.
    pub state: ReplicaState,
    /// The slots that changed. `None` means that the slot is now empty.
    pub slots: Vec<(Index, Option<Slot>)>,
}

/// The last recorded view of a replica.
#[derive(Clone, Debug, Default)]
struct Replica {
    state: ReplicaState,
    slots: BTreeMap<Index, Slot>,
    /// The slots up to this index are committed and durable, so they only change by being evicted.
    settled: Index,
}

/// Turns the successive states of the replicas into snapshots.
#[derive(Clone, Debug, Default)]
pub struct ReplicaRecorder {
    replicas: BTreeMap<usize, Replica>,
    snapshots: Vec<ReplicaSnapshot>,
}

impl ReplicaRecorder {
    /// Records a running node. `log` is `None` if the node has no replica.
    pub(crate) fn observe(
        &mut self,
        at: Time,
        node: usize,
        state: ReplicaState,
        log: Option<&Protocol>,
    ) {
        let replica = self.replicas.entry(node).or_default();
        let slots = match log {
            Some(log) => replica.update(log),
            None => replica.clear(),
        };
        if state != replica.state || !slots.is_empty() {
            replica.state = state;
            self.snapshots.push(ReplicaSnapshot { at, node, state, slots });
        }
    }

    /// Records that a node's process has exited. Its log stays as it was last seen, because what
    /// survives on disk is only known once the node has restarted.
    pub(crate) fn on_down(&mut self, at: Time, node: usize) {
        let replica = self.replicas.entry(node).or_default();
        let role = ReplicaRole::Down;
        replica.state = ReplicaState { role, leader: None, heartbeat: None, ..replica.state };
        replica.settled = Index::ZERO;
        self.snapshots.push(ReplicaSnapshot { at, node, state: replica.state, slots: Vec::new() });
    }

    /// Records that a node's disk was wiped.
    pub(crate) fn on_wiped(&mut self, at: Time, node: usize) {
        self.observe(at, node, ReplicaState::default(), None);
    }

    /// Returns the snapshots in time order.
    #[must_use]
    pub fn into_snapshots(self) -> Vec<ReplicaSnapshot> {
        self.snapshots
    }
}

impl Replica {
    fn clear(&mut self) -> Vec<(Index, Option<Slot>)> {
        self.settled = Index::ZERO;
        core::mem::take(&mut self.slots).into_keys().map(|index| (index, None)).collect()
    }

    /// Compares the recorded slots with the log, and returns those that differ.
    fn update(&mut self, log: &Protocol) -> Vec<(Index, Option<Slot>)> {
        let status = log.status();
        let durable = log.durable().max(status.confirmed);
        let is_restart = self.state.role == ReplicaRole::Down;
        let mut current = BTreeMap::new();
        for (entry, accepted) in entries_from(log, self.settled.next().max(status.first)) {
            // Multi-Paxos forgets the accepted ballot once a slot is chosen, and its durable index
            // starts over with each new ballot. Neither changes what is on disk.
            let known = self.slots.get(&entry.index).filter(|it| it.entry == entry);
            let accepted = accepted.or(known.map(|it| it.accepted)).unwrap_or(entry.ballot);
            let is_durable =
                is_restart || entry.index <= durable || known.is_some_and(|it| it.is_durable);
            current.insert(entry.index, Slot { entry, accepted, is_durable });
        }

        let evicted = self.slots.range(..status.first);
        let unsettled = self.slots.range(self.settled.next().max(status.first)..);
        let removed = evicted.chain(unsettled).filter(|(index, _)| !current.contains_key(index));
        let mut changes: Vec<_> = removed.map(|(index, _)| (*index, None)).collect();
        for (index, _) in &changes {
            self.slots.remove(index);
        }
        for (index, slot) in current {
            if self.slots.insert(index, slot.clone()).as_ref() != Some(&slot) {
                changes.push((index, Some(slot)));
            }
        }
        self.settled = status.commit.min(log.durable());
        changes
    }
}

/// Returns the entries of a log from `first` onward, with their accepted ballots where known.
fn entries_from(log: &Protocol, first: Index) -> Vec<(Entry, Option<Ballot>)> {
    let committed = (first.0..=log.status().commit.0).filter_map(|it| log.entry(Index(it)));
    let mut entries: Vec<_> = committed.map(|entry| (entry.clone(), None)).collect();
    for write in log.uncommitted() {
        match write {
            Write::Entry { entry, .. } => entries.push((entry, None)),
            Write::Slot { entry, accepted, .. } => entries.push((entry, Some(accepted))),
            _ => {}
        }
    }
    entries
}

/// Returns a label that fits into a small box, and a full description of an entry.
#[must_use]
pub fn describe_entry(entry: &Entry) -> (String, String) {
    let (label, description) = match entry.kind {
        EntryKind::Open => ("lead", "the empty entry that starts a leadership"),
        EntryKind::Members => ("conf", "a membership change"),
        EntryKind::NoOp => ("no-op", "a no-op that fills a gap"),
        EntryKind::Command => match decode::<etcd::Data>(entry.body.clone()) {
            Ok((_, Payload::Command(command))) => {
                return describe_command(command);
            }
            _ => ("admin", "an administrative command"),
        },
    };
    (label.to_owned(), description.to_owned())
}

fn describe_command(command: Command) -> (String, String) {
    let pair = |put: &Put| {
        let value = describe::value(put.value.as_deref().unwrap_or_default());
        format!("{}={value}", String::from_utf8_lossy(&put.key))
    };
    let label = match &command {
        Command::Put(put) => pair(put),
        Command::Txn(txn) => match (txn.success.as_slice(), txn.failure.as_slice()) {
            ([TxnOp::Put(put)], []) => {
                let pair = pair(put);
                return (format!("{pair}?"), format!("put {pair}, but only if a condition holds"));
            }
            _ => "txn".into(),
        },
        Command::DeleteRange(_) => "del".into(),
        Command::Compact(_) => "compact".into(),
        Command::LeaseGrant(_) => "lease".into(),
        Command::LeaseRevoke { .. } => "revoke".into(),
        Command::LeaseExpire { .. } => "expire".into(),
        Command::LeaseRenew { .. } => "renew".into(),
        Command::Alarm(_) => "alarm".into(),
    };
    (label, Operation::Write(command, None).to_string())
}
