//! A workload that replaces members: it removes a node, waits for it to stop, and adds a new one on the same machine
//! with an empty disk and a new id.
//!
//! ```text
//!   all are members --> one is to go --> it was told, and stopped --> its machine is empty
//!          ^                                                                |
//!          +---------------- another one starts there <-- it is let in -----+
//! ```
//!
//! A third of the members leave and are succeeded by changes of the list of servers, as ZooKeeper's `reconfig` makes them.
//! The machine of a member that the cluster has removed by itself gets a new member in the same way.
//!
//! Each step is retried through all faults, and a replacement in progress is completed after healing. A request whose
//! response was lost may have succeeded; the member list then shows the new id.

use super::{Driver, Workload};
use crate::hardware::host::peer_url;
use crate::record::{Violation, name};
use crate::workload::generate;
use crate::world::{Message, Observed, World};
use base::limits::VOTERS_MAX;
use base::prng::Prng;
use base::{NodeId, RequestId};
use core::time::Duration;
use model::Consistency;
use model::servers::{Leaving, Reconfiguration, Server};
use node::event::{Body, Member, MemberChange, MemberError, Request, Response, StateQuery};

/// Within so many election timeouts the last change must be over when all is healed.
const ELECTIONS_MAX: u32 = 200;

/// What is being done.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ReplacementStage {
    /// Each machine has its member.
    Idle,
    /// This node is being removed.
    Removing { node: usize, id: NodeId },
    /// The removal was rejected, possibly by a node that does not know yet that it already happened.
    RemovalRejected { node: usize, id: NodeId },
    /// This machine is empty.
    Empty { node: usize },
}

/// The timer of the next request.
struct StepDue;

/// The member replacement workload.
#[derive(Debug)]
pub(crate) struct MembershipWorkload {
    prng: Prng,
    stopped: bool,
    stage: ReplacementStage,
    /// What was asked last, of which node.
    waiting: Option<(RequestId, usize)>,
    /// The machines whose members the cluster has removed by itself, and those beyond the initial cluster.
    emptied: Vec<usize>,
}

impl Workload for MembershipWorkload {
    fn on_message(&mut self, message: &Message, world: &mut World) {
        if let Some(StepDue) = message.get() {
            self.on_timer(world);
        }
    }

    fn on_observed(&mut self, observed: &Observed, world: &mut World) {
        match observed {
            Observed::Response { id, response, .. } => self.on_response(*id, response, world),
            Observed::Down { node } if self.waiting.is_some_and(|(_, at)| at == *node) => {
                self.waiting = None;
                self.schedule_next(world);
            }
            Observed::Removed { node } => self.on_removed(*node, world),
            _ => {}
        }
    }

    fn stop(&mut self, _world: &mut World) {
        self.stopped = true;
    }

    /// Completes a replacement in progress, so that each machine has a member, and awaits those of lost disks.
    fn drain(&mut self, driver: &mut Driver) {
        let end = driver.world.now() + driver.world.params.election_budget() * ELECTIONS_MAX;
        let is_done = |it: &Self, world: &World| {
            it.stage == ReplacementStage::Idle
                && world.unreplaced().is_none()
                && (!world.params.changes_members() || world.hosts.is_whole(&world.params))
        };
        while driver.world.violations.is_empty() {
            if !driver.run_until(self, end, is_done) {
                return driver.world.violations.push(self.late(&driver.world));
            }
            // A step that the cluster has decided before the healing may still be on its way.
            let repairs = driver.world.params.repair.replace_after.is_some();
            let calm = driver.world.now() + driver.world.params.election_budget() * 4;
            if !repairs || !driver.run_until(self, calm, |it, world| !is_done(it, world)) {
                return;
            }
        }
    }
}

impl MembershipWorkload {
    /// Creates the workload and schedules the first change, if the run has any.
    pub(crate) fn new(prng: Prng, world: &mut World) -> Self {
        let mut members = Self {
            prng,
            stopped: false,
            stage: ReplacementStage::Idle,
            waiting: None,
            emptied: (VOTERS_MAX..world.size()).collect(),
        };
        members.schedule_next(world);
        members
    }

    /// Reports the step that is unfinished at the deadline.
    fn late(&self, world: &World) -> Violation {
        let what = match self.stage {
            ReplacementStage::Idle => match world.unreplaced() {
                Some(node) => format!("{} has lost its disk, and does not vote again", name(node)),
                None => "the members have not found their roles".to_owned(),
            },
            ReplacementStage::RemovalRejected { node, .. } => {
                format!("it is unknown whether {} is being removed", name(node))
            }
            ReplacementStage::Removing { node, id } => {
                format!("{} ({id}) was not notified of its removal", name(node))
            }
            ReplacementStage::Empty { node } => format!("no member can be added on {}", name(node)),
        };
        let there = world.hosts.shards();
        let what = format!("{what} within {ELECTIONS_MAX} election timeouts{there}");
        Violation::new("members", what)
    }

    /// Sends the next request.
    fn on_timer(&mut self, world: &mut World) {
        if self.stage == ReplacementStage::Idle
            && let Some(node) = self.emptied.pop()
        {
            self.stage = ReplacementStage::Empty { node };
        }
        if self.waiting.is_some() || (self.stopped && self.stage == ReplacementStage::Idle) {
            return;
        }
        let up = world.up();
        if self.stage == ReplacementStage::Idle && up.len() == world.size() && up.len() > 2 {
            let node = self.prng.below(up.len() as u64) as usize;
            self.stage = ReplacementStage::Removing { node, id: world.hosts.at(node).id };
            world.invariants.voters.on_removal_requested();
        }
        let request = match self.stage {
            ReplacementStage::Idle => None,
            ReplacementStage::Removing { id, .. } if uses_list(id) => {
                Some(generate::of_cluster(Body::Read(StateQuery::Servers)))
            }
            ReplacementStage::Removing { id, .. } => {
                Some(generate::of_cluster(Body::ChangeMembers(MemberChange::Remove(id))))
            }
            ReplacementStage::RemovalRejected { .. } | ReplacementStage::Empty { .. } => Some(
                generate::of_cluster(Body::Read(StateQuery::Members))
                    .with(Consistency::LINEARIZABLE),
            ),
        };
        self.send(request, world);
    }

    /// Sends the request to a random node, or retries later if none is up.
    fn send(&mut self, request: Option<Request>, world: &mut World) {
        let node = self.prng.pick(&world.up()).copied();
        let asked = request
            .zip(node)
            .and_then(|(request, node)| Some((world.request(node, request)?, node)));
        self.waiting = asked;
        if asked.is_none() {
            self.schedule_next(world);
        }
    }

    fn on_response(&mut self, id: RequestId, answer: &Response, world: &mut World) {
        if self.waiting.take_if(|(asked, _)| *asked == id).is_none() {
            return;
        }
        match (self.stage, answer) {
            (ReplacementStage::Removing { node, .. }, Response::Servers(list)) => {
                // It is missing once it is leaving.
                if let Some(server) = list.servers.iter().find(|it| it.peer_url == peer_url(node)) {
                    let leaving = Leaving::These(vec![server.number]);
                    let change = Reconfiguration {
                        version: Some(list.version),
                        joining: Vec::new(),
                        leaving,
                    };
                    let body = Body::ChangeMembers(MemberChange::Reconfigure(change));
                    return self.send(Some(generate::of_cluster(body)), world);
                }
            }
            // It stays: the others could not do without it.
            (
                ReplacementStage::Removing { node, id },
                Response::Unchanged(
                    MemberError::LastVoter | MemberError::LastCopy | MemberError::TooFewHolders,
                ),
            ) => {
                self.stage = ReplacementStage::RemovalRejected { node, id };
            }
            (ReplacementStage::RemovalRejected { node, id }, Response::Members(members)) => {
                // The list shows a removed member until its groups have dropped it.
                let is_removed = world.hosts.metadata().is_none_or(|it| !it.members().has(id));
                let stays = !is_removed && members.iter().any(|member| member.id == id);
                self.stage = if stays {
                    ReplacementStage::Idle
                } else {
                    ReplacementStage::Removing { node, id }
                };
            }
            (ReplacementStage::Empty { node }, Response::Joined { node: id, members }) => {
                self.join(node, *id, members, world);
            }
            (ReplacementStage::Empty { node }, Response::Members(members)) => {
                let there = |it: &&Member| it.peer_urls.contains(&peer_url(node));
                if let Some(id) = members.iter().find(there).map(|it| it.id) {
                    self.join(node, id, members, world);
                } else {
                    let add = addition(node, world.hosts.at(node).id);
                    self.send(Some(generate::of_cluster(Body::ChangeMembers(add))), world);
                    return;
                }
            }
            _ => {}
        }
        self.schedule_next(world);
    }

    fn join(&mut self, node: usize, id: NodeId, members: &[Member], world: &mut World) {
        self.stage = ReplacementStage::Idle;
        world.join(node, id, members);
    }

    /// A node heard that it is no member any more, and stopped: its machine is empty.
    fn on_removed(&mut self, at: usize, world: &mut World) {
        let goes = |it| matches!(it, ReplacementStage::Removing { node, .. } | ReplacementStage::RemovalRejected { node, .. } if node == at);
        if !goes(self.stage) && world.params.repair.remove_after.is_some() {
            self.emptied.push(at);
            return world.set_timer(world.params.election, StepDue);
        }
        if !goes(self.stage) {
            let what = format!("{} stopped like one that was removed", name(at));
            world.violations.push(Violation::new("members", what));
        }
        self.stage = ReplacementStage::Empty { node: at };
    }

    fn schedule_next(&mut self, world: &mut World) {
        let every = if self.stage == ReplacementStage::Idle && self.emptied.is_empty() {
            world.params.faults.members
        } else {
            world.params.election / 2
        };
        if world.params.faults.members > Duration::ZERO {
            let wait = self.prng.span(Duration::ZERO, every * 2);
            world.set_timer(wait, StepDue);
        }
    }
}

fn uses_list(member: NodeId) -> bool {
    member.0 % 3 == 1
}

/// Adds a member on the machine on which `previous` has run.
fn addition(node: usize, previous: NodeId) -> MemberChange {
    let peer_url = peer_url(node);
    if !uses_list(previous) {
        return MemberChange::Add { peer_urls: vec![peer_url], learner: false };
    }
    // No member without a listing has such a number.
    let number = 10_000 + node as u64;
    let joining = vec![Server { number, peer_url, is_observer: false, details: String::new() }];
    MemberChange::Reconfigure(Reconfiguration {
        version: None,
        joining,
        leaving: Leaving::These(Vec::new()),
    })
}
