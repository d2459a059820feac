//! Checks the safety properties that all protocols share, and dispatches to those of each protocol.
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

/// The rules of every protocol, as they are printed.
pub const RULES: &[&str] = &[
    "what is reported as committed is on the disks of a quorum",
    "a question whether a claim would be supported changes no promise",
    "a read is answered with nothing older than what was acknowledged before it began",
    "a node starts again from what its disk holds",
    "no invariant of docs/internals/invariants.md breaks",
];

/// The rules of this protocol, as they are printed: first those of its paper.
#[must_use]
pub const fn of(kind: ProtocolKind) -> &'static [&'static str] {
    match kind {
        ProtocolKind::Raft => raft::RULES,
        ProtocolKind::Paxos => paxos::RULES,
        ProtocolKind::Zab => zab::RULES,
    }
}

/// What must be true of one step of one node, whatever the others do.
#[must_use]
pub fn of_step(
    before: &ModelNode,
    after: &ModelNode,
    asked: Option<&SentMessage>,
    turn: &TurnEffects,
) -> Option<String> {
    led(before, after).or_else(|| questioned(after.id, asked, turn))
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
        let describe =
            || format!("{} leads {}, its own vote not on its disk", after.id, new.ballot);
        return (!counted).then(describe);
    }
    let kept = before.log().filter(|entry| entry.index >= new.first);
    let kept = kept.eq(after.log().take_while(|entry| entry.index <= old.last));
    (!kept).then(|| format!("the leader {} changed its log", after.id))
}

fn questioned(id: NodeId, asked: Option<&SentMessage>, turn: &TurnEffects) -> Option<String> {
    let question = messages::class(&asked?.message) == MessageClass::PreVote;
    let promised = turn.writes.iter().any(|write| matches!(write, Write::Vote { .. }));
    let broken = question && promised;
    broken.then(|| format!("{id} writes a promise because of a question"))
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
    Some(format!("{from} sends {to} a message that contradicts the one to {}", other.to))
}

/// Whether two entries are proposed at one place under one ballot.
fn propose_two(one: Option<(Ballot, &Vec<Entry>)>, other: Option<(Ballot, &Vec<Entry>)>) -> bool {
    let (Some((under, left)), Some((other, right))) = (one, other) else { return false };
    let differ = |entry: &Entry| right.iter().any(|it| it.index == entry.index && it != entry);
    under == other && left.iter().any(differ)
}

/// Records a node's turn in the ghost state and reports any contradiction.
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
        .or_else(|| answers(ghost, node, turn))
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
                    "{id} commits {index}={new}, but {index}={old} was committed"
                ));
            }
            None => {
                let held = nodes.map(|node| has(node, entry));
                let all = |set: &[usize; 2]| set.iter().all(|at| held.get(*at) == Some(&true));
                let id = node.id;
                let index = entry.index;
                if !QUORUMS.iter().any(all) {
                    let copies = held.iter().filter(|held| **held).count();
                    return Some(format!("{id} commits {index}, which is on {copies} disks"));
                }
                ghost.committed.push(entry.clone());
                // The leader is the first to report a commit.
                ghost.committed_in.push(node.replica.status().ballot.round);
            }
        }
    }
    None
}

/// Whether a disk of the node holds it, or one that counted before it was lost.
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
    (!committed).then(|| format!("{} installs a checkpoint of uncommitted entries", node.id))
}

fn leads(ghost: &mut Ghost, node: &ModelNode) -> Option<String> {
    let status = node.replica.status();
    if !node.leads() {
        return None;
    }
    let term = status.ballot.round;
    match ghost.leaders.iter().find(|(led, _)| *led == term) {
        Some((_, leader)) if *leader == node.id => None,
        Some((_, leader)) => Some(format!("{} and {leader} both lead term {term}", node.id)),
        None => {
            ghost.leaders.push((term, node.id));
            ghost.leaders.sort_unstable();
            None
        }
    }
}

fn answers(ghost: &mut Ghost, node: &ModelNode, turn: &TurnEffects) -> Option<String> {
    for answer in &turn.responses {
        let (id, index) = match answer {
            InputResponse::ReadAt { id, index } => (id.0, Some(*index)),
            InputResponse::Error { id, .. } => (id.0, None),
            InputResponse::Accepted { .. } => continue,
        };
        let Some(at) = ghost.reads.iter().position(|(read, _)| *read == id) else { continue };
        let (_, least) = ghost.reads.remove(at);
        if index.is_some_and(|index| index.0 < least) {
            let id = node.id;
            let index = index.unwrap_or(Index::ZERO);
            return Some(format!("{id} reads at {index}, {least} were acknowledged before"));
        }
    }
    None
}

/// Checks that the logs of two nodes are consistent.
#[must_use]
pub fn matching(kind: ProtocolKind, a: &ModelNode, b: &ModelNode) -> Option<String> {
    if kind.has_gaps() {
        let parted = paxos::parted(&a.disk, &b.disk)?;
        let a = a.id;
        let b = b.id;
        let index = parted.entry.index;
        let ballot = parted.accepted;
        return Some(format!("{a} and {b} accepted two entries at {index} under {ballot}"));
    }
    agreeing(a, b)
}

/// Two logs that hold the same entry at an index agree in all before it.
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
            return Some(format!("the logs of {a} and {b} agree at {index} and not before it"));
        }
    }
    None
}

/// The leader has every entry committed before its term. If its votes arrive late, a later term may already have
/// committed more.
fn complete(node: &ModelNode, ghost: &Ghost) -> Option<String> {
    let status = node.replica.status();
    if !node.leads() {
        return None;
    }
    let committed = ghost.committed.iter().zip(&ghost.committed_in);
    let mut old = committed.filter(|(_, term)| **term < status.ballot.round);
    let (lacks, _) = old.find(|(entry, _)| {
        entry.index >= status.first && node.replica.entry(entry.index) != Some(*entry)
    })?;
    let id = node.id;
    let index = lacks.index;
    let ballot = lacks.ballot;
    Some(format!("{id} leads {} and lacks {index}={ballot}, which is committed", status.ballot))
}

/// A new leader has every entry that a quorum's disks had already decided, even if no node knows that it is
/// committed. In Raft the leader's count decides a commit, so the disks alone do not show it.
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
    let lacks = all.find(|entry| {
        entry.index >= status.first && leader.replica.entry(entry.index) != Some(*entry)
    })?;
    let id = leader.id;
    let index = lacks.index;
    let ballot = lacks.ballot;
    Some(format!("{id} leads {} and lacks {index}={ballot}, which a quorum has", status.ballot))
}

fn select<T: Copy>(set: &[usize], all: &[T; 3]) -> Vec<T> {
    set.iter().filter_map(|at| all.get(*at).copied()).collect()
}

/// Checks that a leader elected from the disks of any quorum has every committed entry.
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
                "{index}={ballot} is committed, but by the contents of their disks {who} could go on without it"
            ));
        }
    }
    None
}
