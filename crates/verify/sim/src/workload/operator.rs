//! Simulates an operator who transfers leadership, stops nodes gracefully and takes backups during
//! the run.

use super::{Signal, Workload};
use crate::check::etcd::backup::{self, SavedBackup};
use crate::hardware::disk::{Crash, Moment};
use crate::workload::etcd::wire::KEYSPACE;
use crate::workload::generate;
use crate::world::script::{Intervention, ScriptAction};
use crate::world::{Message, Observed, World};
use base::prng::Prng;
use base::{GroupId, RequestId, Revision};
use core::time::Duration;
use node::event::{Body, Event, Request, Response, StateQuery};
use std::collections::BTreeMap;

/// The timer for the next action.
struct ActionDue;

/// The operator workload.
#[derive(Debug)]
pub(crate) struct Operator {
    prng: Prng,
    stopped: bool,
    /// The node that most recently reported that it is the leader.
    leader: Option<usize>,
    /// The newest revision in any client response.
    newest: Revision,
    /// The pending requests, each with its node and the newest revision at the time it was sent.
    waiting: BTreeMap<RequestId, (usize, Revision)>,
    /// The backups that are waiting for large values, each with its node.
    backups: BTreeMap<RequestId, (usize, SavedBackup)>,
}

impl Workload for Operator {
    fn on_message(&mut self, message: &Message, world: &mut World) {
        if let Some(ActionDue) = message.get() {
            self.on_timer(world);
        }
        match message.get() {
            Some(Signal::Perform(ScriptAction::Intervention(it))) => self.act(it, world),
            Some(Signal::Revision(revision)) => self.newest = *revision,
            _ => {}
        }
    }

    fn on_observed(&mut self, observed: &Observed, world: &mut World) {
        match observed {
            Observed::Response { id, response, .. } => self.on_response(*id, response, world),
            Observed::Leads { node } => self.leader = Some(*node),
            Observed::Left { node } if !self.stopped => {
                world.counts.stops += 1;
                world.faults().crash(*node, Crash::Kill, Moment::Now);
            }
            _ => {}
        }
    }

    fn stop(&mut self, _world: &mut World) {
        self.stopped = true;
    }
}

impl Operator {
    /// Creates the operator and schedules its first action. A `scripted` operator only acts on
    /// signals.
    pub(crate) fn new(prng: Prng, scripted: bool, world: &mut World) -> Self {
        let leader = None;
        let newest = Revision::ZERO;
        let waiting = BTreeMap::new();
        let mut operator =
            Self { prng, stopped: scripted, leader, newest, waiting, backups: BTreeMap::new() };
        operator.schedule_next(world);
        operator
    }

    /// Performs a random action.
    fn on_timer(&mut self, world: &mut World) {
        if self.stopped {
            return;
        }
        match self.prng.below(4) {
            0 | 1 => self.move_leader(world),
            2 => self.back_up(world),
            _ => self.request_leave(world),
        }
        self.schedule_next(world);
    }

    fn on_response(&mut self, id: RequestId, response: &Response, world: &mut World) {
        match (response, self.waiting.remove(&id), self.backups.remove(&id)) {
            (Response::Snapshot(snapshot), Some((node, acknowledged)), _) => {
                world.violations.extend(backup::is_missing(snapshot, acknowledged));
                self.continue_backup(node, SavedBackup::new(snapshot.clone(), KEYSPACE), world);
            }
            (Response::Values(_), _, Some((node, backup))) => {
                self.continue_backup(node, backup, world)
            }
            _ => {}
        }
    }

    fn continue_backup(&mut self, node: usize, mut backup: SavedBackup, world: &mut World) {
        if let Some(needs) = backup.advance() {
            let id = RequestId(world.number());
            self.backups.insert(id, (node, backup));
            return world.deliver(node, Event::LoadValues { id, needs: needs.into() });
        }
        match backup::finish(backup) {
            Ok((index, hash)) => {
                world.counts.backups += 1;
                let agreement = &mut world.invariants.agreement;
                world.violations.extend(agreement.state(node, GroupId::DEFAULT, index, hash));
            }
            Err(violation) => world.violations.push(violation),
        }
    }

    /// Requests a leadership transfer, usually at the leader.
    fn move_leader(&mut self, world: &mut World) {
        let any = self.prng.pick(&world.up()).copied();
        let requested = self.leader.filter(|_| self.prng.chance(7, 8)).or(any);
        let to = self.prng.below(world.size() as u64) as usize;
        if let Some(node) = requested {
            self.act(&Intervention::Move { node, to }, world);
        }
    }

    /// Performs a scripted action, if it is an operator action.
    fn act(&mut self, intervention: &Intervention, world: &mut World) {
        match *intervention {
            Intervention::Move { node, to } => {
                world.counts.moves += 1;
                let to = world.hosts.at(to).id;
                world.record_step(|| ScriptAction::Intervention(intervention.clone()));
                self.send(node, generate::of_cluster(Body::MoveLeader(to)), world);
            }
            Intervention::Backup { node } => {
                world.record_step(|| ScriptAction::Intervention(intervention.clone()));
                self.send(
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

    /// Stops a node gracefully, provided that enough other nodes are up.
    fn request_leave(&mut self, world: &mut World) {
        let up = world.up();
        if let Some(node) = self.prng.pick(&up).filter(|_| up.len() * 2 > world.size() + 1) {
            world.faults().leave(*node);
        }
    }

    fn send(&mut self, node: usize, request: Request, world: &mut World) {
        if let Some(id) = world.request(node, request) {
            self.waiting.insert(id, (node, self.newest));
        }
    }

    fn schedule_next(&mut self, world: &mut World) {
        if world.params.faults.operator > Duration::ZERO {
            let wait = self.prng.span(Duration::ZERO, world.params.faults.operator * 2);
            world.set_timer(wait, ActionDue);
        }
    }
}
