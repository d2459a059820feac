//! A run that chance decides: leaders that come and go, messages that are lost and
//! overtaken; and what was broadcast and delivered in it, for whoever asks a paper's
//! questions.

use super::World;
use base::prng::Prng;
use base::{Ballot, Index};
use consensus::contract::{Input, InputResponse};
use consensus::entry::{Entry, EntryKind};
use consensus::protocol::ProtocolKind;
use std::time::Duration;

const NODES: u64 = 3;
const STEPS: usize = 400;

/// What a leader gave to the others.
#[derive(Clone, Debug)]
pub struct Broadcast {
    /// Under which ballot.
    pub ballot: Ballot,
    pub body: String,
    /// What it had delivered itself before that.
    pub delivered: Vec<Entry>,
}

/// What happened.
#[derive(Debug, Default)]
pub struct Run {
    /// In the order in which it was given out.
    pub broadcast: Vec<Broadcast>,
    /// What a node had delivered when it had delivered something new.
    pub delivered: Vec<Vec<Entry>>,
    /// The disks at the end.
    pub disks: Vec<Vec<consensus::contract::Write>>,
}

impl Run {
    /// What chance makes of three nodes.
    pub fn new(kind: ProtocolKind, seed: u64) -> Self {
        let mut world = World::new(kind, NODES, seed);
        let mut prng = Prng::new(seed);
        let mut run = Self::default();
        for step in 0..STEPS {
            match prng.below(20) {
                // Silence for so long that a leader is given up, most of the time.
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
            let ask = world.ask();
            let delivered = committed_entries(world, id);
            let bytes = body.clone().into_bytes().into();
            world.turn(id, Input::Propose { id: ask, kind: EntryKind::Command, body: bytes });
            let accepted = world.node(id).responses.iter().find_map(|answer| match answer {
                InputResponse::Accepted { id, ballot, .. } if *id == ask => Some(*ballot),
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

/// The commands that a node has delivered.
fn committed_entries(world: &mut World, id: u64) -> Vec<Entry> {
    let commit = world.node(id).commit.0;
    let replica = world.replica(id);
    let entries = (1..=commit).filter_map(|index| replica.entry(Index(index)).cloned());
    entries.filter(|entry| entry.kind == EntryKind::Command).collect()
}
