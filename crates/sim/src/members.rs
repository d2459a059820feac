//! A workload that replaces members: it removes a node, waits for it to stop, and adds a new one on the same machine
//! with an empty disk and a new id.
//!
//! ```text
//!   all are members --> one is to go --> it was told, and stopped --> its machine is empty
//!          ^                                                                |
//!          +---------------- another one starts there <-- it is let in -----+
//! ```
//!
//! Each step is retried through all faults, and a replacement in progress is completed after healing. A request whose
//! response was lost may have succeeded; the member list then shows the new id.

use crate::ask;
use crate::check::Violation;
use crate::history::name;
use crate::host::peer_url;
use crate::world::{Alarm, World};
use base::prng::Prng;
use base::{NodeId, RequestId};
use core::time::Duration;
use kv::command::{Level, RequestError};
use node::event::{Body, Member, MemberChange, MemberError, Request, Response, StateQuery};

/// Within so many election timeouts the last change must be over when all is healed.
pub(crate) const ELECTIONS_MAX: u32 = 200;

/// What is being done.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// Each machine has its member.
    Whole,
    /// This node is being removed.
    Leaves { node: usize, id: NodeId },
    /// The removal was rejected, possibly by a node that does not know yet that it already happened.
    Stays { node: usize, id: NodeId },
    /// This machine is empty.
    Empty { node: usize },
}

/// The member replacement workload.
#[derive(Debug)]
pub struct Members {
    prng: Prng,
    /// The time between two changes, on average; zero: there are none.
    every: Duration,
    /// An election timeout.
    patience: Duration,
    over: bool,
    stage: Stage,
    /// What was asked last, of which node.
    waiting: Option<(RequestId, usize)>,
}

impl Members {
    /// Creates the workload and schedules the first change.
    pub fn new(every: Duration, patience: Duration, prng: Prng, world: &mut World) -> Self {
        let (over, stage, waiting) = (false, Stage::Whole, None);
        let mut members = Self { prng, every, patience, over, stage, waiting };
        members.again(world);
        members
    }

    /// No new change begins.
    pub const fn stop(&mut self) {
        self.over = true;
    }

    /// Whether each machine has its member.
    #[must_use]
    pub fn are_whole(&self) -> bool {
        self.stage == Stage::Whole
    }

    /// Reports the step that is unfinished at the deadline.
    #[must_use]
    pub fn late(&self, world: &World) -> Option<Violation> {
        let what = match self.stage {
            Stage::Whole => return None,
            Stage::Stays { node, .. } => format!("nobody knows whether {} is to go", name(node)),
            Stage::Leaves { node, id } => {
                format!("{} ({id}) was not told that it may go", name(node))
            }
            Stage::Empty { node } => format!("nobody is let in on {}", name(node)),
        };
        let there = world.shards();
        let what = format!("{what} within {ELECTIONS_MAX} election timeouts{there}");
        Some(Violation::new("members", what))
    }

    /// Sends the next request.
    pub fn on_alarm(&mut self, world: &mut World) {
        if self.waiting.is_some() || (self.over && self.stage == Stage::Whole) {
            return;
        }
        let up = world.up();
        if self.stage == Stage::Whole && up.len() == world.size() && up.len() > 2 {
            let node = self.prng.below(up.len() as u64) as usize;
            self.stage = Stage::Leaves { node, id: world.id(node) };
        }
        let ask = match self.stage {
            Stage::Whole => None,
            Stage::Leaves { id, .. } => {
                Some(ask::of_cluster(Body::ChangeMembers(MemberChange::Remove(id))))
            }
            Stage::Stays { .. } | Stage::Empty { .. } => {
                Some(ask::of_cluster(Body::Read(StateQuery::Members)).with(Level::Linearizable))
            }
        };
        self.ask(ask, world);
    }

    /// Sends the request to a random node, or retries later if none is up.
    fn ask(&mut self, ask: Option<Request>, world: &mut World) {
        let node = self.prng.pick(&world.up()).copied();
        let asked = ask.zip(node).and_then(|(ask, node)| Some((world.ask(node, ask)?, node)));
        self.waiting = asked;
        if asked.is_none() {
            self.again(world);
        }
    }

    /// Handles a response and returns whether it belongs to this workload.
    pub fn on_answer(&mut self, id: RequestId, answer: &Response, world: &mut World) -> bool {
        if self.waiting.take_if(|(asked, _)| *asked == id).is_none() {
            return false;
        }
        match (self.stage, answer) {
            // It stays: the others could not do without it.
            (
                Stage::Leaves { node, id },
                Response::Unchanged(
                    MemberError::LastVoter | MemberError::LastCopy | MemberError::TooFewHolders,
                ),
            ) => {
                self.stage = Stage::Stays { node, id };
            }
            (Stage::Stays { node, id }, Response::Members(members)) => {
                let stays = members.iter().any(|member| member.id == id);
                self.stage = if stays { Stage::Whole } else { Stage::Leaves { node, id } };
            }
            // A cluster with weighted votes has fixed membership.
            (Stage::Leaves { .. }, Response::Error(RequestError::Fixed)) => {
                (self.stage, self.over) = (Stage::Whole, true);
            }
            (Stage::Empty { node }, Response::Joined { node: id, members }) => {
                self.let_in(node, *id, members, world);
            }
            (Stage::Empty { node }, Response::Members(members)) => {
                let there = |it: &&Member| it.peer_urls.contains(&peer_url(node));
                if let Some(id) = members.iter().find(there).map(|it| it.id) {
                    self.let_in(node, id, members, world);
                } else {
                    let add = MemberChange::Add { peer_urls: vec![peer_url(node)], learner: false };
                    self.ask(Some(ask::of_cluster(Body::ChangeMembers(add))), world);
                    return true;
                }
            }
            _ => {}
        }
        self.again(world);
        true
    }

    fn let_in(&mut self, node: usize, id: NodeId, members: &[Member], world: &mut World) {
        self.stage = Stage::Whole;
        world.let_in(node, id, members);
    }

    /// A node heard that it is no member any more, and stopped: its machine is empty.
    pub fn on_removed(&mut self, at: usize, world: &mut World) {
        let goes =
            |it| matches!(it, Stage::Leaves { node, .. } | Stage::Stays { node, .. } if node == at);
        if !goes(self.stage) {
            let what = format!("{} stopped like one that was removed", name(at));
            world.found.push(Violation::new("members", what));
        }
        self.stage = Stage::Empty { node: at };
    }

    /// Schedules a retry if the crashed node had the pending request.
    pub fn on_gone(&mut self, node: usize, world: &mut World) {
        if self.waiting.take_if(|(_, asked)| *asked == node).is_some() {
            self.again(world);
        }
    }

    fn again(&mut self, world: &mut World) {
        let every = if self.stage == Stage::Whole { self.every } else { self.patience / 2 };
        if self.every > Duration::ZERO {
            let wait = self.prng.span(Duration::ZERO, every * 2);
            world.remind(wait, Alarm::Members);
        }
    }
}
