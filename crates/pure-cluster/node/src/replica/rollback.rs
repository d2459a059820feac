//! Detects a data directory that went back in time, which looks intact to its own node. A leader knows what a
//! follower has acknowledged, and every replica knows what it has committed. See docs/decisions/0015-healing.md.
//!
//! A node that starts from an old copy of its disk has forgotten votes and entries on which quorums relied. If a leader
//! shows it that, it stops voting until it is repaired, provided that the group can do without it. If replicas have
//! already committed different entries, they ignore each other, and one that a quorum contradicts stops serving.

use super::Replica;
use crate::event::{Action, Class, Note};
use crate::peer::wire::{Acknowledged, PeerMessage};
use crate::replica::turn::TurnContext;
use crate::state::timeline::Timeline;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::{Ballot, GroupId, Index, NodeId, mutant};
use consensus::contract::Input;
use consensus::entry::Place;
use consensus::repair::{LogRepair, LogReport};

/// What a replica has learned that concerns its whole node, with a description for operators.
#[derive(Debug)]
pub(crate) enum Rollback {
    /// This node lacks entries that it has acknowledged.
    Own(String),
    /// Other replicas have committed other entries, and this one must stop.
    Diverged(String),
}

/// The answers of the other voters to a replica that is about to give up its vote.
///
/// While a replica polls, it tells others that it is non-voting. Of two replicas that poll at the same time, at least one therefore
/// sees the other.
#[derive(Debug)]
pub(crate) struct VoterPoll {
    /// Identifies the queries, so that an answer from before the poll does not count.
    ctx: u64,
    pub(crate) reports: BTreeMap<NodeId, LogReport>,
}

impl VoterPoll {
    pub(crate) const fn new(ctx: u64) -> Self {
        Self { ctx, reports: BTreeMap::new() }
    }

    pub(super) fn on_report(&mut self, from: NodeId, report: LogReport) {
        if report.ctx == self.ctx {
            self.reports.insert(from, report);
        }
    }
}

impl Replica {
    /// Whether the other voters could repair this replica.
    pub(crate) fn can_be_repaired(&self) -> bool {
        self.can_repair(self.log.me)
    }

    /// Reminds a follower of its acknowledgements if its heartbeat shows a shorter log. The heartbeat may merely be
    /// older than they are, so only the follower can judge.
    pub(super) fn remind_follower(&self, turn: &mut TurnContext<'_>, peer: NodeId, last: Place) {
        let log = &self.log;
        if let Some(place) = log.protocol().acknowledged(peer).filter(|it| lacks(last, *it)) {
            let ballot = log.lead.ballot;
            let incarnation = log.members().incarnation(peer);
            let acknowledged =
                Acknowledged { ballot, place, incarnation, is_repairable: self.can_repair(peer) };
            log.send(turn, peer, PeerMessage::Acknowledged(acknowledged));
        }
    }

    /// Judges such a reminder. Only a later leadership can take acknowledged entries out of a log.
    pub(super) fn on_acknowledged(
        &self,
        turn: &mut TurnContext<'_>,
        from: NodeId,
        it: Acknowledged,
    ) -> Option<Rollback> {
        let log = &self.log;
        let Acknowledged { ballot, place, incarnation, is_repairable } = it;
        let last = log.protocol().last();
        let is_about_me = incarnation == 0 || incarnation == log.sender.incarnation.0;
        let is_lost = log.protocol().status().ballot <= ballot && lacks(last, place);
        let is_news = is_about_me && is_lost && !self.non_voting;
        let is_news = mutant!(RollbackIgnored, is_news, false);
        if is_news && !is_repairable {
            log.send(turn, from, PeerMessage::RolledBack { ballot });
        }
        (is_news && is_repairable).then(|| {
            Rollback::Own(format!(
                "the data directory is older than what this node has acknowledged: node {from} has \
                 its acknowledgement of {} up to {}, and its log ends at {}",
                log.sender.group, place.index, last.index
            ))
        })
    }

    /// A follower that cannot be repaired has confirmed its loss. The leader steps down, because the next leadership
    /// assumes nothing about that log. It does so only if no leader can be elected without its own vote.
    pub(super) fn on_rolled_back(&mut self, turn: &mut TurnContext<'_>, ballot: Ballot) {
        let log = &self.log;
        let leads = log.leader() == Some(log.me) && log.lead.ballot == ballot;
        if leads && !log.members().are_enough(|id| id != log.me) {
            self.end_campaign(turn);
        }
    }

    /// Ends this replica's campaign or leadership, and so forgets the votes that it has collected.
    pub(crate) fn end_campaign(&mut self, turn: &mut TurnContext<'_>) {
        if !self.non_voting {
            self.step(turn, Input::LoseVote);
            self.step(turn, Input::RegainVote);
        }
    }

    /// Whether the group can elect and commit without this node, which a repair of it needs.
    fn can_repair(&self, node: NodeId) -> bool {
        let members = self.log.members();
        members.voters().is_empty() || members.are_enough(|id| id != node)
    }

    /// Begins a repair from peers. The log is kept: it is a state that this replica was once in. In the group
    /// `reminded` the leader or the metadata shows that a repair is possible; this replica's own membership may be outdated.
    pub(crate) fn lose_vote(&mut self, turn: &mut TurnContext<'_>, ctx: u64, reminded: GroupId) {
        let is_repairable = self.log.sender.group == reminded || self.can_repair(self.log.me);
        if self.healing.is_none() && is_repairable {
            self.non_voting = true;
            self.healing = Some(LogRepair::new(ctx, self.log.me, self.log.members().clone()));
            self.step(turn, Input::LoseVote);
        }
    }

    /// Sends the timeline to all other replicas, after a leadership has committed its first entry.
    pub(super) fn broadcast_timeline(&self, turn: &mut TurnContext<'_>) {
        for peer in self.log.participants().into_iter().filter(|peer| *peer != self.log.me) {
            self.send_timeline(turn, peer, Class::Urgent);
            self.send_timeline(turn, peer, Class::Bulk);
        }
    }

    /// A connection delivers in order, so the peer compares timelines before it handles what follows on this one.
    pub(crate) fn send_timeline(&self, turn: &mut TurnContext<'_>, peer: NodeId, class: Class) {
        let message = PeerMessage::Timeline(self.timeline());
        turn.outgoing.send_over(class, self.log.sender, peer, message);
    }

    /// A replica under repair knows that its configuration may be an old one.
    pub(crate) fn is_sole_voter(&self) -> bool {
        self.healing.is_none() && self.log.members().voters() == [self.log.me]
    }

    /// Whether it has applied an entry of its present leader, and so all that earlier ones have committed.
    pub(crate) fn is_current(&self) -> bool {
        self.log.leader().is_some() && self.log.lead.ballot == self.state.place.ballot
    }

    fn timeline(&self) -> Timeline {
        let log = &self.log;
        let mut timeline = self.state.timeline.clone();
        timeline.is_ordered = self.is_current() || !log.protocol().kind().has_gaps();
        timeline
    }

    /// Compares a peer's timeline with this one. Two replicas that contradict each other ignore each other, and one
    /// that a quorum contradicts stops. So does a sole voter that anybody contradicts: it may have gone back to the time
    /// before the others joined, and would never be outvoted.
    pub(super) fn on_timeline(
        &mut self,
        turn: &mut TurnContext<'_>,
        peer: NodeId,
        timeline: &Timeline,
    ) -> Option<Rollback> {
        let found = mutant!(DivergenceIgnored, self.timeline().contradiction(timeline), None);
        let Some(index) = found else {
            self.contradicted.remove(&peer);
            return None;
        };
        let group = self.log.sender.group;
        if self.contradicted.insert(peer, index).is_none() {
            turn.out.push(Action::Note(Note::Contradicted { group, peer, index }));
            self.send_timeline(turn, peer, Class::Urgent);
            self.on_link(turn, peer, false);
        }
        let members = self.log.members();
        let is_outvoted = !members.voters().is_empty()
            && members.are_enough(|id| self.contradicted.contains_key(&id));
        (is_outvoted || self.is_sole_voter()).then(|| {
            let from = self.contradicted.values().copied().min().unwrap_or(Index::ZERO);
            let peers: Vec<String> = self.contradicted.keys().map(ToString::to_string).collect();
            Rollback::Diverged(format!(
                "it has committed {group} up to {}, and nodes {} have committed other entries from \
                 {from} on",
                self.state.place.index,
                peers.join(", ")
            ))
        })
    }
}

/// Whether a log that ends at `last` cannot contain `place`.
fn lacks(last: Place, place: Place) -> bool {
    last.index < place.index || last.ballot < place.ballot
}
