//! Simulates an operator that transfers leadership, stops nodes gracefully and takes backups during the run.

use crate::check::etcd::backup;
use crate::hardware::disk::{Crash, Moment};
use crate::workload::etcd::wire::KEYSPACE;
use crate::workload::generate;
use crate::world::script::{Intervention, ScriptAction};
use crate::world::{Timer, World};
use base::prng::Prng;
use base::{RequestId, Revision};
use core::time::Duration;
use node::event::{Answer, Body, Request, Response, StateQuery};
use std::collections::BTreeMap;

/// The operator.
#[derive(Debug)]
pub struct Operator {
    prng: Prng,
    /// The mean time between actions; zero disables them.
    every: Duration,
    stopped: bool,
    /// The node that most recently reported itself leader.
    leader: Option<usize>,
    /// The newest revision in any client response.
    newest: Revision,
    /// What was asked: which node, and the newest revision at that moment.
    waiting: BTreeMap<RequestId, (usize, Revision)>,
}

impl Operator {
    /// Creates the operator and schedules its first action.
    pub fn new(every: Duration, prng: Prng, world: &mut World) -> Self {
        let (leader, newest, waiting) = (None, Revision::ZERO, BTreeMap::new());
        let mut operator = Self { prng, every, stopped: false, leader, newest, waiting };
        operator.schedule_next(world);
        operator
    }

    /// Nothing more is done.
    pub const fn stop(&mut self) {
        self.stopped = true;
    }

    /// Records a new leader.
    pub const fn on_leader(&mut self, node: usize) {
        self.leader = Some(node);
    }

    /// Records the revision of a client response.
    pub fn on_response(&mut self, answer: &Response) {
        if let Response::Service(Answer::Kv(reply)) = answer {
            self.newest = self.newest.max(reply.revision);
        }
    }

    /// Performs a random action.
    pub fn on_timer(&mut self, world: &mut World) {
        if self.stopped {
            return;
        }
        match self.prng.below(4) {
            0 | 1 => self.move_leader(world),
            2 => self.back_up(world),
            _ => self.ask_to_leave(world),
        }
        self.schedule_next(world);
    }

    /// Handles a response and returns whether it belongs to the operator.
    pub fn on_answer(&mut self, id: RequestId, answer: &Response, world: &mut World) -> bool {
        let Some((node, acknowledged)) = self.waiting.remove(&id) else { return false };
        if let Response::Snapshot(snapshot) = answer {
            world.violations.extend(backup::lacks(snapshot, acknowledged));
            match backup::restore(snapshot.clone(), KEYSPACE) {
                Ok(state) => {
                    world.counts.backups += 1;
                    world.compare(node, state);
                }
                Err(violation) => world.violations.push(violation),
            }
        }
        true
    }

    /// A node has handed over what it led, or waited long enough for that.
    pub fn on_left(&mut self, node: usize, world: &mut World) {
        if !self.stopped {
            world.counts.stops += 1;
            world.crash(node, Crash::Kill, Moment::Now);
        }
    }

    /// Requests a leadership transfer, usually at the leader.
    fn move_leader(&mut self, world: &mut World) {
        let any = self.prng.pick(&world.up()).copied();
        let asked = self.leader.filter(|_| self.prng.chance(7, 8)).or(any);
        let to = self.prng.below(world.size() as u64) as usize;
        if let Some(node) = asked {
            self.act(&Intervention::Move { node, to }, world);
        }
    }

    /// Performs a scripted action, if it is an operator action.
    pub fn act(&mut self, intervention: &Intervention, world: &mut World) {
        match *intervention {
            Intervention::Move { node, to } => {
                world.counts.moves += 1;
                let to = world.id(to);
                world.done(|| ScriptAction::Intervention(intervention.clone()));
                self.ask(node, generate::of_cluster(Body::MoveLeader(to)), world);
            }
            Intervention::Backup { node } => {
                world.done(|| ScriptAction::Intervention(intervention.clone()));
                self.ask(
                    node,
                    generate::request(KEYSPACE, Body::Read(StateQuery::Snapshot { partial: true })),
                    world,
                );
            }
            _ => {}
        }
    }

    fn back_up(&mut self, world: &mut World) {
        if let Some(node) = self.prng.pick(&world.up()).copied() {
            self.act(&Intervention::Backup { node }, world);
        }
    }

    /// Stops a node gracefully, if enough others are up.
    fn ask_to_leave(&mut self, world: &mut World) {
        let up = world.up();
        if let Some(node) = self.prng.pick(&up).filter(|_| up.len() * 2 > world.size() + 1) {
            world.leave(*node);
        }
    }

    fn ask(&mut self, node: usize, request: Request, world: &mut World) {
        if let Some(id) = world.ask(node, request) {
            self.waiting.insert(id, (node, self.newest));
        }
    }

    fn schedule_next(&mut self, world: &mut World) {
        if self.every > Duration::ZERO {
            let wait = self.prng.span(Duration::ZERO, self.every * 2);
            world.set_timer(wait, Timer::Operator);
        }
    }
}
