//! Randomized runs with leader changes and lost or reordered messages. Each run records what was
//! broadcast and delivered, so that tests can check the properties from the papers.

use super::World;
use base::prng::Prng;
use base::{Ballot, Index};
use consensus::contract::{Input, InputResponse};
use consensus::entry::{Entry, EntryKind};
use consensus::protocol::ProtocolKind;
use std::time::Duration;

const NODES: u64 = 3;
const STEPS: usize = 400;

/// An entry that a leader proposed.
#[derive(Clone, Debug)]
pub struct Broadcast {
    /// The leader's ballot.
    pub ballot: Ballot,
    pub body: String,
    /// The entries that the leader had delivered before this proposal.
    pub delivered: Vec<Entry>,
}

/// The history of a run.
#[derive(Debug, Default)]
pub struct Run {
    /// All proposals, in the order in which they were made.
    pub broadcast: Vec<Broadcast>,
    /// A snapshot of a node's delivered entries, taken each time that it delivered a new one.
    pub delivered: Vec<Vec<Entry>>,
    /// The contents of each disk at the end of the run.
    pub disks: Vec<Vec<consensus::contract::Write>>,
}

impl Run {
    /// Performs a randomized run on three nodes.
    pub fn new(kind: ProtocolKind, seed: u64) -> Self {
        let mut world = World::new(kind, NODES, seed);
        let mut prng = Prng::new(seed);
        let mut run = Self::default();
        for step in 0..STEPS {
            match prng.below(20) {
                // Let enough time pass that the followers usually give up on the leader.
                0 if prng.chance(1, 2) => {
                    world.now += Duration::from_millis(prng.between(900, 1_500));
                    (1..=NODES).for_each(|id| drop(world.turn(id, Input::Timeout)));
                    world.turn(prng.between(1, NODES), Input::Campaign);
                }
                1 => _ = world.turn(prng.between(1, NODES), Input::Tick),
                2 if !world.net.is_empty() => {
                    let lost = prng.below(world.net.len() as u64) as usize;
                    world.net.swap_remove(lost);
                }
                3..=5 => run.propose(&mut world, step),
                _ if !world.net.is_empty() => {
                    let next = prng.below(world.net.len().min(4) as u64) as usize;
                    let flight = world.net.remove(next);
                    world.deliver(flight);
                }
                _ => {}
            }
            run.look(&mut world);
        }
        let disk = |node: &super::Node| node.disk.iter().map(|(_, write)| write.clone()).collect();
        run.disks = world.nodes.values().map(disk).collect();
        run
    }

    fn propose(&mut self, world: &mut World, step: usize) {
        for id in 1..=NODES {
            let body = format!("{id} at {step}");
            let request = world.submit();
            let delivered = committed_entries(world, id);
            let bytes = body.clone().into_bytes().into();
            world.turn(id, Input::Propose { id: request, kind: EntryKind::Command, body: bytes });
            let accepted = world.node(id).responses.iter().find_map(|response| match response {
                InputResponse::Accepted { id, ballot, .. } if *id == request => Some(*ballot),
                _ => None,
            });
            if let Some(ballot) = accepted {
                self.broadcast.push(Broadcast { ballot, body, delivered });
            }
        }
    }

    fn look(&mut self, world: &mut World) {
        for id in 1..=NODES {
            let delivered = committed_entries(world, id);
            if !delivered.is_empty() && !self.delivered.contains(&delivered) {
                self.delivered.push(delivered);
            }
        }
    }
}

/// Returns the commands that a node has delivered.
fn committed_entries(world: &mut World, id: u64) -> Vec<Entry> {
    let commit = world.node(id).commit.0;
    let replica = world.replica(id);
    let entries = (1..=commit).filter_map(|index| replica.entry(Index(index)).cloned());
    entries.filter(|entry| entry.kind == EntryKind::Command).collect()
}
