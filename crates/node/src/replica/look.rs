//! What can be seen of a replica from outside. Nothing here changes it.

use super::Replica;
use crate::directory::{Change, Own};
use crate::event::{Queues, Response, Status};
use crate::machine::Machine;
use crate::outgoing::Sender;
use crate::request::StateQuery;
use alloc::vec::Vec;
use base::{Incarnation, Index, NodeId, Time};
use consensus::contract;
use consensus::entry::{Entry, EntryKind};
use consensus::protocol::ProtocolKind;
use core::time::Duration;
use service::state::State;

impl Replica {
    /// What the state says right now; `None` if this is not the machine to ask.
    pub(crate) fn query(&self, query: &StateQuery) -> Option<Response> {
        self.machine.query(query)
    }

    /// The least revision of the users against which callers must have been checked.
    pub(crate) fn fence(&self) -> u64 {
        let fence = self.machine.service().map_or(0, State::fence);
        base::mutant!(OldRightsApplied, fence, 0)
    }

    /// How this replica is.
    pub(crate) fn status(&self) -> Status {
        let (protocol, state) = (self.protocol.status(), self.machine.service());
        let (writes_parked, writes_forwarded, writes_placed) = self.writes.waiting();
        let queues =
            Queues { writes_parked, writes_forwarded, writes_placed, ..self.watches.queues() };
        Status {
            protocol: self.protocol.kind(),
            leader: self.lead.leader,
            term: self.term(),
            commit: protocol.commit,
            applied: self.machine.applied(),
            state: state.map_or_else(Default::default, State::summary),
            quota: self.limits.service.quota,
            learner: self.members().learns(self.me),
            no_room: false,
            full_disks: Vec::new(),
            disk_wait: Duration::ZERO,
            lagging: 0,
            disk_stalled: None,
            stalled_disks: Vec::new(),
            healing: None,
            queues,
        }
    }

    /// Whether this node leads, as far as it knows.
    pub(crate) fn leads(&self) -> bool {
        self.lead.leader == Some(self.me)
    }

    /// Since when this node leads, if it does, by the node's clock.
    pub(crate) fn leads_since(&self) -> Option<Time> {
        self.leads().then_some(self.lead_since)
    }

    /// Who has a vote and lacks what was written a while ago, as far as this node leads and knows.
    pub(crate) fn behind(&self, clock: Time) -> Vec<NodeId> {
        let mut behind = self.protocol.behind(self.time(clock));
        behind.retain(|node| self.members().votes(*node));
        behind
    }

    /// Whether it hears of what is chosen as soon as others do: it takes part, and lacks nothing
    /// that only a checkpoint has.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.leads() || self.fetch.is_none() && self.members().votes(self.me)
    }

    /// Whether a leader is known, and of this node all that others must know.
    pub(crate) fn serves(&self, own: &Own) -> bool {
        self.lead.leader.is_some() && self.machine.knows(own)
    }

    /// Whether nothing on the disk is being done for it.
    pub(crate) const fn is_idle(&self) -> bool {
        !self.keep.is_writing() && self.fetch.is_none()
    }

    /// The term that clients see: never 0.
    pub(crate) fn term(&self) -> u64 {
        self.lead.ballot.round.max(1)
    }

    /// Who speaks when this replica does.
    pub(crate) const fn sender(&self) -> Sender {
        self.sender
    }

    /// The life of a node's disk, as the directory or what is to become of it
    /// has it; none if this is another group.
    pub(crate) fn incarnation_of(&self, node: NodeId) -> Option<Incarnation> {
        let Machine::Directory(directory) = &self.machine else { return None };
        let announced = |index| {
            let entry = self.protocol.entry(index).filter(|it| it.kind == EntryKind::Command)?;
            match Change::decode(&entry.body) {
                Ok(Change::Incarnation { node: who, incarnation }) if who == node => {
                    Some(incarnation)
                }
                _ => None,
            }
        };
        let (applied, last) = (self.machine.applied().0, self.protocol.status().last.0);
        directory.incarnation(node).or_else(|| (applied + 1..=last).map(Index).find_map(announced))
    }

    /// An entry of the log that was applied here.
    pub(crate) fn entry(&self, index: Index) -> Option<&Entry> {
        self.protocol.entry(index).filter(|entry| entry.index <= self.machine.applied())
    }

    /// How its protocol is.
    pub(crate) const fn protocol(&self) -> ProtocolKind {
        self.protocol.kind()
    }

    pub(crate) fn protocol_status(&self) -> contract::Status {
        self.protocol.status()
    }

    /// The state machine.
    pub(crate) const fn machine(&self) -> &Machine {
        &self.machine
    }
}
