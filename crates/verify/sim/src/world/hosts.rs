//! The machines of the cluster: delivers their events, schedules their turns and inspects their
//! state.

use super::scheduler::{Scheduler, WorldEvent};
use crate::check::live::States;
use crate::hardware::host::{Host, to_world_time};
use crate::params::Params;
use crate::record::describe;
use crate::record::name;
use base::limits::VOTERS_MAX;
use base::prng::Prng;
use base::{GroupId, Index, NodeId};
use core::ops::Deref;
use core::time::Duration;
use metadata::keyspace::Keyspace;
use metadata::member::{Presence, Role};
use metadata::state::Metadata;
use node::event::Event;
use std::collections::BTreeMap;

/// All machines, whether up or down. The simulator identifies a node by its index in this list.
#[derive(Debug)]
pub(crate) struct Hosts {
    all: Vec<Host>,
    /// Maps the ID of each started node to its index.
    pub(super) nodes: BTreeMap<NodeId, usize>,
    /// The longest delay before a turn.
    turn: Duration,
}

impl Deref for Hosts {
    type Target = [Host];

    fn deref(&self) -> &[Host] {
        &self.all
    }
}

impl Hosts {
    pub(super) fn new(params: &Params, prng: &mut Prng) -> Self {
        let all = (0..params.nodes).map(|node| Host::new(params, node, prng)).collect();
        Self { all, nodes: BTreeMap::new(), turn: params.turn }
    }

    pub(crate) fn at(&self, node: usize) -> &Host {
        self.all.get(node).expect("the node exists")
    }

    pub(crate) fn at_mut(&mut self, node: usize) -> &mut Host {
        self.all.get_mut(node).expect("the node exists")
    }

    /// Queues an event for the node's next turn.
    pub(super) fn deliver(&mut self, scheduler: &mut Scheduler, node: usize, event: Event) {
        if self.at(node).lane.is_some() {
            self.at_mut(node).inbox.push(event);
            self.wake(scheduler, node);
        }
    }

    /// Schedules a turn after a short delay, so that events are batched.
    pub(super) fn wake(&mut self, scheduler: &mut Scheduler, node: usize) {
        let wait = scheduler.prng.span(Duration::ZERO, self.turn);
        let host = self.at_mut(node);
        if host.lane.is_some() && !host.awake {
            host.awake = true;
            let process = host.process;
            scheduler.queue(wait, WorldEvent::Turn { node, process });
        }
    }

    /// Schedules the node's next deadline, unless a pending turn will do that.
    pub(super) fn arm(&mut self, scheduler: &mut Scheduler, node: usize) {
        let now = scheduler.now();
        let host = self.at_mut(node);
        if host.awake {
            return;
        }
        let Some(due) = host.deadline().map(|due| to_world_time(due, host).max(now)) else {
            return;
        };
        if host.armed.is_none_or(|armed| due < armed) {
            host.armed = Some(due);
            let process = host.process;
            scheduler.queue_at(due, WorldEvent::Deadline { node, process });
        }
    }

    /// Returns the host whose replica of `default` represents `node`. That is the node itself, or
    /// another member if `node` is a standby.
    fn holder_for(&self, node: usize) -> &Host {
        let own = self.at(node);
        self.iter().find(|it| own.is_standby() && !it.is_standby()).unwrap_or(own)
    }

    /// Returns each node's applied index in `default`.
    pub(crate) fn applied_indexes(&self) -> impl Iterator<Item = Index> {
        (0..self.len()).map(|node| self.holder_for(node).applied(GroupId::DEFAULT))
    }

    /// Returns a node's applied index and state hash for the metadata group and for `default`.
    pub(crate) fn states(&self, node: usize) -> States {
        let state = |host: &Host, group| {
            (group, host.lane.as_ref().and_then(|lane| lane.state_hash(group)))
        };
        vec![
            state(self.at(node), GroupId::METADATA),
            state(self.holder_for(node), GroupId::DEFAULT),
        ]
    }

    /// Checks the invariants of all replicas and connections on the running nodes. Panics on a
    /// violation.
    pub(crate) fn validate(&self) {
        self.iter().filter_map(|host| host.lane.as_ref()).for_each(|lane| lane.validate());
        self.iter().for_each(Host::check_encryption);
    }

    /// Returns true if the membership is stable: every machine runs a live member, the cluster has
    /// as many voters as it should, and every node's metadata and groups agree on those voters.
    pub(crate) fn is_whole(&self, params: &Params) -> bool {
        self.iter().all(|host| {
            let Some((lane, metadata)) =
                host.lane.as_ref().and_then(|it| Some((it, it.metadata()?)))
            else {
                return false;
            };
            let voters: Vec<NodeId> =
                metadata.members().with_role(Role::Voter).map(|it| it.id).collect();
            let agrees = |group| {
                !lane.holds(group) || lane.members(group).is_some_and(|it| it.voters() == voters)
            };
            let wanted = params.repair.voters.map_or(VOTERS_MAX, usize::from);
            let wanted = wanted.min(metadata.members().voters_max()).min(self.len());
            self.iter().all(|it| {
                metadata.members().get(it.id).is_some_and(|it| it.presence == Presence::Up)
            }) && voters.len() == wanted
                && lane.holds(GroupId::DEFAULT) != host.is_standby()
                && agrees(GroupId::METADATA)
                && agrees(GroupId::DEFAULT)
        })
    }

    /// Returns the most recent metadata on any node.
    pub(crate) fn metadata(&self) -> Option<&Metadata> {
        self.iter().filter_map(|host| host.lane.as_ref()?.metadata()).max_by_key(|it| it.applied())
    }

    /// Returns the named keyspaces in the most recent metadata.
    pub(crate) fn keyspaces(&self) -> impl Iterator<Item = &Keyspace> {
        self.metadata().into_iter().flat_map(|it| it.keyspaces().all())
    }

    /// Describes each node's view of its groups and of the membership, for failure reports.
    pub(crate) fn shards(&self) -> String {
        let mut text = String::new();
        for (node, host) in self.iter().enumerate() {
            let Some(lane) = &host.lane else { continue };
            for group in
                [GroupId::METADATA, GroupId::DEFAULT].into_iter().chain(lane.local_shards())
            {
                let members = lane.members(group).map(ToString::to_string).unwrap_or_default();
                text += &format!("\n  {} {group}: {members}", name(node));
                if let Some(it) = lane.protocol_status(group) {
                    let leader = describe::optional(it.leader);
                    text += &format!("; ballot {}, leader {leader}", it.ballot);
                    text += &format!(", commit index {}, last index {}", it.commit.0, it.last.0);
                }
            }
            for it in lane.metadata().into_iter().flat_map(|it| it.members().all()) {
                let role = match it.role {
                    Role::Voter => "voter",
                    Role::Standby => "standby",
                    Role::Learner => "learner",
                };
                let presence = match it.presence {
                    Presence::Up => "up",
                    Presence::Offline => "offline",
                    Presence::Dead => "dead",
                };
                let state = format!("{role}, {presence}");
                let started = if it.has_started() { "" } else { ", not started" };
                text += &format!("\n  {} lists member {}: {state}{started}", name(node), it.id);
            }
        }
        text
    }
}
