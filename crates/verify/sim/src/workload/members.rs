//! A workload that replaces members. It removes a node, waits for it to stop, and adds a new member
//! on the same machine, with an empty disk and a new ID.
//!
//! ```text
//!   stable --> removal requested --> node notified and stopped --> machine wiped
//!      ^                                                                |
//!      +--------- new member started <-- new member added <-------------+
//! ```
//!
//! A third of the members are removed and replaced by changing the server list, as ZooKeeper's
//! `reconfig` command does. If the cluster removes a member automatically, its machine gets a new
//! member in the same way.
//!
//! Each step is retried through all faults, and a replacement in progress is completed after the
//! faults end. A request whose response was lost may still have succeeded, in which case the member
//! list shows the new ID.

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

/// The number of election timeouts within which the last change must finish after the faults end.
const ELECTIONS_MAX: u32 = 200;

/// The stage of the current replacement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ReplacementStage {
    /// Every machine has a member.
    Idle,
    /// This node is being removed.
    Removing { node: usize, id: NodeId },
    /// The removal was rejected, possibly by a node that does not know yet that an earlier attempt
    /// succeeded.
    RemovalRejected { node: usize, id: NodeId },
    /// This machine has been wiped and needs a new member.
    Empty { node: usize },
}

/// The timer for the next request.
struct StepDue;

/// The member replacement workload.
#[derive(Debug)]
pub(crate) struct MembershipWorkload {
    prng: Prng,
    stopped: bool,
    stage: ReplacementStage,
    /// The pending request, and the node that it was sent to.
    waiting: Option<(RequestId, usize)>,
    /// The machines that need a member: those whose members were removed automatically, and those
    /// beyond the initial cluster.
    wiped: Vec<usize>,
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

    /// Completes any replacement in progress, so that every machine has a member. Also waits for
    /// members that lost their disk to rejoin.
    fn drain(&mut self, driver: &mut Driver) {
        let end = driver.world.now() + driver.world.params.election_budget() * ELECTIONS_MAX;
        let is_done = |it: &Self, world: &World| {
            it.stage == ReplacementStage::Idle
                && world.awaiting_replacement().is_none()
                && (!world.params.changes_members() || world.hosts.is_whole(&world.params))
        };
        while driver.world.violations.is_empty() {
            if !driver.run_until(self, end, is_done) {
                return driver.world.violations.push(self.late(&driver.world));
            }
            // A repair step that the cluster decided on during the fault phase may still be in
            // progress.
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
            wiped: (VOTERS_MAX..world.size()).collect(),
        };
        members.schedule_next(world);
        members
    }

    /// Returns a violation that describes the step that did not finish in time.
    fn late(&self, world: &World) -> Violation {
        let what = match self.stage {
            ReplacementStage::Idle => match world.awaiting_replacement() {
                Some(node) => {
                    format!("{} lost its disk and did not become a voter again", name(node))
                }
                None => "the membership did not stabilize".to_owned(),
            },
            ReplacementStage::RemovalRejected { node, .. } => {
                format!("the removal of {} was neither confirmed nor ruled out", name(node))
            }
            ReplacementStage::Removing { node, id } => {
                format!("{} ({id}) was not notified of its removal", name(node))
            }
            ReplacementStage::Empty { node } => {
                format!("no new member could be added on {}", name(node))
            }
        };
        let there = world.hosts.shards();
        let what = format!("{what} within {ELECTIONS_MAX} election timeouts{there}");
        Violation::new("members", what)
    }

    /// Sends the next request.
    fn on_timer(&mut self, world: &mut World) {
        if self.stage == ReplacementStage::Idle
            && let Some(node) = self.wiped.pop()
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
        let requested = request
            .zip(node)
            .and_then(|(request, node)| Some((world.request(node, request)?, node)));
        self.waiting = requested;
        if requested.is_none() {
            self.schedule_next(world);
        }
    }

    fn on_response(&mut self, id: RequestId, response: &Response, world: &mut World) {
        if self.waiting.take_if(|(requested, _)| *requested == id).is_none() {
            return;
        }
        match (self.stage, response) {
            (ReplacementStage::Removing { node, .. }, Response::Servers(list)) => {
                // The server is no longer listed once its removal has started.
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
            // The member stays, because the cluster cannot tolerate its removal.
            (
                ReplacementStage::Removing { node, id },
                Response::Unchanged(
                    MemberError::LastVoter | MemberError::LastCopy | MemberError::TooFewHolders,
                ),
            ) => {
                self.stage = ReplacementStage::RemovalRejected { node, id };
            }
            (ReplacementStage::RemovalRejected { node, id }, Response::Members(members)) => {
                // A removed member stays in the list until all its groups have dropped it.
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

    /// Handles a node that stopped because it was removed. Its machine has been wiped.
    fn on_removed(&mut self, at: usize, world: &mut World) {
        let goes = |it| matches!(it, ReplacementStage::Removing { node, .. } | ReplacementStage::RemovalRejected { node, .. } if node == at);
        if !goes(self.stage) && world.params.repair.remove_after.is_some() {
            self.wiped.push(at);
            return world.set_timer(world.params.election, StepDue);
        }
        if !goes(self.stage) {
            let what = format!(
                "{} stopped as if it had been removed, but its removal was not requested",
                name(at)
            );
            world.violations.push(Violation::new("members", what));
        }
        self.stage = ReplacementStage::Empty { node: at };
    }

    fn schedule_next(&mut self, world: &mut World) {
        let every = if self.stage == ReplacementStage::Idle && self.wiped.is_empty() {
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

/// Returns a change that adds a member on the machine where `previous` used to run.
fn addition(node: usize, previous: NodeId) -> MemberChange {
    let peer_url = peer_url(node);
    if !uses_list(previous) {
        return MemberChange::Add { peer_urls: vec![peer_url], learner: false };
    }
    // Use a server ID that cannot collide with the default ID of any member.
    let number = 10_000 + node as u64;
    let joining = vec![Server { number, peer_url, is_observer: false, details: String::new() }];
    MemberChange::Reconfigure(Reconfiguration {
        version: None,
        joining,
        leaving: Leaving::These(Vec::new()),
    })
}
