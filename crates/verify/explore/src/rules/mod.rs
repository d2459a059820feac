//! Checks the safety properties that are common to all protocols, and dispatches to the
//! protocol-specific checks.
//!
//! May use `model`.

pub mod paxos;
pub mod raft;
pub mod zab;

use crate::model::class::MessageClass;
use crate::model::disk::DurableState;
use crate::model::ghost::Ghost;
use crate::model::messages;
use crate::model::net::SentMessage;
use crate::model::node::{ModelNode, TurnEffects};
use crate::model::quorums::QUORUMS;
use base::{Ballot, Index, NodeId};
use consensus::contract::{InputResponse, Write};
use consensus::entry::Entry;
use consensus::message::ProtocolMessage;
use consensus::protocol::ProtocolKind;
use std::rc::Rc;

/// Descriptions of the properties that are checked for every protocol.
pub const RULES: &[&str] = &[
    "committed entries are durable on a quorum",
    "a pre-vote request never changes a promise",
    "a read reflects all writes that were acknowledged before it started",
    "a node can always restart from its durable state",
    "all invariants in docs/internals/invariants.md hold",
];

/// Returns descriptions of the protocol-specific properties, starting with those from the
/// protocol's paper.
#[must_use]
pub const fn of(kind: ProtocolKind) -> &'static [&'static str] {
    match kind {
        ProtocolKind::Raft => raft::RULES,
        ProtocolKind::Paxos => paxos::RULES,
        ProtocolKind::Zab => zab::RULES,
    }
}

/// Checks the properties of a single step that do not depend on the state of other nodes. Returns a
/// description of the violation, if any.
#[must_use]
pub fn of_step(
    before: &ModelNode,
    after: &ModelNode,
    requested: Option<&SentMessage>,
    turn: &TurnEffects,
) -> Option<String> {
    led(before, after).or_else(|| check_pre_vote(after.id, requested, turn))
}

fn led(before: &ModelNode, after: &ModelNode) -> Option<String> {
    let old = before.replica.status();
    let new = after.replica.status();
    if !after.leads() {
        return None;
    }
    if !before.leads() || old.ballot != new.ballot {
        let vote = after.disk.vote.as_ref().map(|(ballot, _)| *ballot);
        let counted = vote == Some(new.ballot);
        let describe = || {
            format!("{} became leader of {} before persisting its own vote", after.id, new.ballot)
        };
        return (!counted).then(describe);
    }
    let kept = before.log().filter(|entry| entry.index >= new.first);
    let kept = kept.eq(after.log().take_while(|entry| entry.index <= old.last));
    (!kept).then(|| format!("leader {} modified existing entries in its log", after.id))
}

fn check_pre_vote(
    id: NodeId,
    requested: Option<&SentMessage>,
    turn: &TurnEffects,
) -> Option<String> {
    let question = messages::class(&requested?.message) == MessageClass::PreVote;
    let promised = turn.writes.iter().any(|write| matches!(write, Write::Vote { .. }));
    let broken = question && promised;
    broken.then(|| format!("{id} wrote a promise in response to a pre-vote request"))
}

/// Checks that no other message in the network contradicts this one.
#[must_use]
pub fn contradicted<'a>(
    sent: &SentMessage,
    mut others: impl Iterator<Item = &'a SentMessage>,
) -> Option<String> {
    let contradict = match &sent.message {
        ProtocolMessage::Raft(_) => raft::contradict,
        ProtocolMessage::Paxos(_) => {
            |a: &SentMessage, b: &SentMessage| propose_two(paxos::proposed(a), paxos::proposed(b))
        }
        ProtocolMessage::Zab(_) => {
            |a: &SentMessage, b: &SentMessage| propose_two(zab::proposed(a), zab::proposed(b))
        }
    };
    let other = others.find(|other| contradict(sent, other))?;
    let from = sent.from;
    let to = sent.to;
    Some(format!("{from} sent {to} a message that contradicts an earlier message to {}", other.to))
}

/// Returns true if the two proposals have different entries for the same index and ballot.
fn propose_two(one: Option<(Ballot, &Vec<Entry>)>, other: Option<(Ballot, &Vec<Entry>)>) -> bool {
    let (Some((under, left)), Some((other, right))) = (one, other) else { return false };
    let differ = |entry: &Entry| right.iter().any(|it| it.index == entry.index && it != entry);
    under == other && left.iter().any(differ)
}

/// Records a node's turn in the ghost state. Returns a violation if the turn contradicts the
/// recorded history.
pub fn note(
    kind: ProtocolKind,
    ghost: &mut Ghost,
    nodes: [&ModelNode; 3],
    node: &ModelNode,
    turn: &TurnEffects,
) -> Option<String> {
    commits(ghost, nodes, node, turn)
        .or_else(|| restores(ghost, node, turn))
        .or_else(|| leads(ghost, node))
        .or_else(|| responds(ghost, node, turn))
        .or_else(|| complete(node, ghost))
        .or_else(|| match kind {
            ProtocolKind::Raft => None,
            ProtocolKind::Paxos => paxos::late(ghost),
            ProtocolKind::Zab => zab::disorder(ghost, &node.replica.status()),
        })
}

fn commits(
    ghost: &mut Ghost,
    nodes: [&ModelNode; 3],
    node: &ModelNode,
    turn: &TurnEffects,
) -> Option<String> {
    for entry in &turn.committed {
        let at = usize::try_from(entry.index.prev().0).unwrap_or(usize::MAX);
        match ghost.committed.get(at) {
            Some(committed) if committed == entry => {}
            Some(committed) => {
                let id = node.id;
                let index = entry.index;
                let new = entry.ballot;
                let old = committed.ballot;
                return Some(format!(
                    "{id} committed {index}={new}, but {index}={old} was already committed"
                ));
            }
            None => {
                let held = nodes.map(|node| has(node, entry));
                let all = |set: &[usize; 2]| set.iter().all(|at| held.get(*at) == Some(&true));
                let id = node.id;
                let index = entry.index;
                if !QUORUMS.iter().any(all) {
                    let copies = held.iter().filter(|held| **held).count();
                    return Some(format!(
                        "{id} committed index {index}, which is only durable on {copies} of 3 \
                         nodes"
                    ));
                }
                ghost.committed.push(entry.clone());
                // The leader is always the first to report a commit, so this is the term in which
                // the entry was committed.
                ghost.committed_in.push(node.replica.status().ballot.round);
            }
        }
    }
    None
}

/// Returns true if the entry is on the node's disk. After a disk loss, this checks the lost disk
/// instead, since that is the one that counted towards the quorum.
fn has(node: &ModelNode, entry: &Entry) -> bool {
    node.lost.as_ref().unwrap_or(&node.disk).holds(entry)
}

fn restores(ghost: &Ghost, node: &ModelNode, turn: &TurnEffects) -> Option<String> {
    let place = turn.restored?;
    let mut before = Ballot::ZERO;
    let committed = ghost.committed.iter().any(|entry| {
        let elections = entry.place(before);
        before = elections.ballot;
        elections == place
    });
    (!committed)
        .then(|| format!("{} installed a checkpoint that contains uncommitted entries", node.id))
}

fn leads(ghost: &mut Ghost, node: &ModelNode) -> Option<String> {
    let status = node.replica.status();
    if !node.leads() {
        return None;
    }
    let term = status.ballot.round;
    match ghost.leaders.iter().find(|(led, _)| *led == term) {
        Some((_, leader)) if *leader == node.id => None,
        Some((_, leader)) => {
            Some(format!("{} and {leader} are both leaders in term {term}", node.id))
        }
        None => {
            ghost.leaders.push((term, node.id));
            ghost.leaders.sort_unstable();
            None
        }
    }
}

fn responds(ghost: &mut Ghost, node: &ModelNode, turn: &TurnEffects) -> Option<String> {
    for response in &turn.responses {
        let (id, index) = match response {
            InputResponse::ReadAt { id, index } => (id.0, Some(*index)),
            InputResponse::Error { id, .. } => (id.0, None),
            InputResponse::Accepted { .. } => continue,
        };
        let Some(at) = ghost.reads.iter().position(|(read, _)| *read == id) else { continue };
        let (_, least) = ghost.reads.remove(at);
        if index.is_some_and(|index| index.0 < least) {
            let id = node.id;
            let index = index.unwrap_or(Index::ZERO);
            return Some(format!(
                "{id} served a stale read at index {index}, but index {least} was committed \
                 before the read started"
            ));
        }
    }
    None
}

/// Checks that the logs of two nodes are consistent.
#[must_use]
pub fn matching(kind: ProtocolKind, a: &ModelNode, b: &ModelNode) -> Option<String> {
    if kind.has_gaps() {
        let conflict = paxos::conflict(&a.disk, &b.disk)?;
        let a = a.id;
        let b = b.id;
        let index = conflict.entry.index;
        let ballot = conflict.accepted;
        return Some(format!(
            "{a} and {b} accepted different entries for slot {index} in ballot {ballot}"
        ));
    }
    agreeing(a, b)
}

/// Checks the Log Matching property: if two logs have an entry with the same index and ballot, they
/// are identical up to that index.
fn agreeing(a: &ModelNode, b: &ModelNode) -> Option<String> {
    let mut agreed = true;
    let left: Vec<&Entry> = a.log().collect();
    let right: Vec<&Entry> = b.log().collect();
    for entry in &left {
        let Some(other) = right.iter().find(|other| other.index == entry.index) else { continue };
        if other.ballot != entry.ballot {
            agreed = false;
        } else if !agreed || other != entry {
            let a = a.id;
            let b = b.id;
            let index = entry.index;
            return Some(format!(
                "the logs of {a} and {b} have the same ballot at index {index}, but differ at \
                 or before that index"
            ));
        }
    }
    None
}

/// Checks that a leader has every entry that was committed in an earlier term. Later terms are
/// excluded, because a leader whose votes were delayed can be elected after a later term has
/// committed more entries.
fn complete(node: &ModelNode, ghost: &Ghost) -> Option<String> {
    let status = node.replica.status();
    if !node.leads() {
        return None;
    }
    let committed = ghost.committed.iter().zip(&ghost.committed_in);
    let mut old = committed.filter(|(_, term)| **term < status.ballot.round);
    let (missing, _) = old.find(|(entry, _)| {
        entry.index >= status.first && node.replica.entry(entry.index) != Some(*entry)
    })?;
    let id = node.id;
    let index = missing.index;
    let ballot = missing.ballot;
    Some(format!(
        "{id} is the leader of {}, but is missing committed entry {index}={ballot}",
        status.ballot
    ))
}

/// Checks that a new leader has every entry that is already decided by the disks of a quorum, even
/// if no node knows yet that the entry is committed.
///
/// This check does not apply to Raft, where commitment depends on the leader counting
/// acknowledgements and cannot be inferred from the disks alone.
#[must_use]
pub fn inherits(
    kind: ProtocolKind,
    nodes: &[Rc<ModelNode>; 3],
    leader: &ModelNode,
) -> Option<String> {
    let settled = match kind {
        ProtocolKind::Raft => return None,
        ProtocolKind::Paxos => paxos::settled,
        ProtocolKind::Zab => zab::settled,
    };
    let status = leader.replica.status();
    let disks = nodes.each_ref().map(|node| node.lost.as_ref().unwrap_or(&node.disk));
    let quorums = QUORUMS.iter().map(|set| select(set, &disks));
    let mut all = quorums.flat_map(|disks| settled(&disks, status.ballot));
    let missing = all.find(|entry| {
        entry.index >= status.first && leader.replica.entry(entry.index) != Some(*entry)
    })?;
    let id = leader.id;
    let index = missing.index;
    let ballot = missing.ballot;
    Some(format!(
        "{id} is the leader of {}, but is missing entry {index}={ballot}, which a quorum has \
         accepted",
        status.ballot
    ))
}

fn select<T: Copy>(set: &[usize], all: &[T; 3]) -> Vec<T> {
    set.iter().filter_map(|at| all.get(*at).copied()).collect()
}

/// Checks that every committed entry would survive an election by any quorum, based only on the
/// quorum's durable state.
#[must_use]
pub fn survives(kind: ProtocolKind, nodes: [&ModelNode; 3], ghost: &Ghost) -> Option<String> {
    let survives = match kind {
        ProtocolKind::Raft => raft::survives,
        ProtocolKind::Paxos => paxos::survives,
        ProtocolKind::Zab => zab::survives,
    };
    for nodes in QUORUMS.iter().map(|set| select(set, &nodes)) {
        if nodes.iter().any(|node| node.non_voting()) {
            continue;
        }
        let disks: Vec<&DurableState> = nodes.iter().map(|node| &node.disk).collect();
        if let Some(entry) = ghost.committed.iter().find(|entry| !survives(entry, &disks)) {
            let who: Vec<String> = nodes.iter().map(|node| node.id.to_string()).collect();
            let who = who.join(" and ");
            let index = entry.index;
            let ballot = entry.ballot;
            return Some(format!(
                "{index}={ballot} is committed, but {who} could elect a leader without it based \
                 on their durable state"
            ));
        }
    }
    None
}
