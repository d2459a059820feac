//! Detects a data directory that was rolled back to an older copy, for example by restoring a VM
//! snapshot.
//!
//! Such a directory looks intact to its own node, but the node has forgotten votes and entries that
//! quorums relied on. Only its peers can notice, in one of two ways:
//!
//! - The leader tracks what each follower has acknowledged. If a heartbeat shows a shorter log, the
//!   leader notifies the follower. The follower then stops voting until it is repaired, provided
//!   that the group has a quorum without it.
//! - Replicas exchange [timelines](crate::state::timeline). If two replicas have already committed
//!   different entries, they ignore each other. A replica that conflicts with a quorum has
//!   diverged, and its node stops serving.
//!
//! See docs/design/repair.md.

use super::Replica;
use crate::event::{Action, Class, Note};
use crate::peer::wire::{Acknowledged, PeerMessage};
use crate::replica::turn::TurnContext;
use crate::state::describe_group;
use crate::state::timeline::Timeline;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::{Ballot, GroupId, Index, NodeId, mutant};
use consensus::contract::Input;
use consensus::entry::Place;
use consensus::repair::{LogRepair, LogReport};

/// A problem that one replica detected but that affects the whole node. Each variant holds a
/// description for operators.
#[derive(Debug)]
pub(crate) enum Rollback {
    /// This node is missing entries that it acknowledged.
    Own(String),
    /// Other replicas have committed conflicting entries, so this node must stop serving.
    Diverged(String),
}

/// A poll of the other voters, taken by a replica before it gives up its vote.
///
/// A replica reports itself as non-voting while it is polling. If two replicas poll at the same
/// time, at least one of them therefore notices the other.
#[derive(Debug)]
pub(crate) struct VoterPoll {
    /// The ID of this poll's queries. Responses to earlier queries are ignored.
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
    /// Returns true if the other voters form a quorum, and so could repair this replica.
    pub(crate) fn can_be_repaired(&self) -> bool {
        self.can_repair(self.log.me)
    }

    /// Reminds a follower of what it has acknowledged, if its heartbeat shows a shorter log. The
    /// heartbeat may simply predate the acknowledgement, so only the follower can tell whether
    /// entries are missing.
    pub(super) fn remind_follower(&self, turn: &mut TurnContext<'_>, peer: NodeId, last: Place) {
        let log = &self.log;
        if let Some(place) = log.protocol().acknowledged(peer).filter(|it| is_missing(last, *it)) {
            let ballot = log.lead.ballot;
            let incarnation = log.members().incarnation(peer);
            let acknowledged =
                Acknowledged { ballot, place, incarnation, is_repairable: self.can_repair(peer) };
            log.send(turn, peer, PeerMessage::Acknowledged(acknowledged));
        }
    }

    /// Checks the local log against a leader's reminder. Only a later leader can legitimately
    /// remove acknowledged entries. If they are missing and the ballot has not advanced, the log
    /// was rolled back.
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
        let is_lost = log.protocol().status().ballot <= ballot && is_missing(last, place);
        let is_news = is_about_me && is_lost && !self.non_voting;
        let is_news = mutant!(RollbackIgnored, is_news, false);
        if is_news && !is_repairable {
            log.send(turn, from, PeerMessage::RolledBack { ballot });
        }
        (is_news && is_repairable).then(|| {
            Rollback::Own(format!(
                "the data directory was rolled back and is missing acknowledged writes: member \
                 {from} has an acknowledgement for {} up to index {}, but the local log ends at \
                 index {}",
                describe_group(log.sender.group),
                place.index.0,
                last.index.0
            ))
        })
    }

    /// Handles a rollback report from a follower that cannot be repaired. The leader steps down,
    /// because a new leadership makes no assumptions about that follower's log. It only does so if
    /// no leader can be elected without its own vote.
    pub(super) fn on_rolled_back(&mut self, turn: &mut TurnContext<'_>, ballot: Ballot) {
        let log = &self.log;
        let leads = log.leader() == Some(log.me) && log.lead.ballot == ballot;
        if leads && !log.members().is_quorum(|id| id != log.me) {
            self.end_campaign(turn);
        }
    }

    /// Ends this replica's campaign or leadership, discarding the votes that it has collected.
    pub(crate) fn end_campaign(&mut self, turn: &mut TurnContext<'_>) {
        if !self.non_voting {
            self.step(turn, Input::LoseVote);
            self.step(turn, Input::RegainVote);
        }
    }

    /// Returns true if the group can elect a leader and commit without `node`, which is required to
    /// repair that node.
    fn can_repair(&self, node: NodeId) -> bool {
        let members = self.log.members();
        members.voters().is_empty() || members.is_quorum(|id| id != node)
    }

    /// Stops voting and starts a repair from peers. The log is kept, because it is a valid earlier
    /// state of this replica.
    ///
    /// `reminded` is a group for which the leader or the metadata has already established that a
    /// repair is possible. That overrides the local configuration, which may be out of date.
    pub(crate) fn lose_vote(&mut self, turn: &mut TurnContext<'_>, ctx: u64, reminded: GroupId) {
        let is_repairable = self.log.sender.group == reminded || self.can_repair(self.log.me);
        if self.repairing.is_none() && is_repairable {
            self.non_voting = true;
            self.repairing = Some(LogRepair::new(ctx, self.log.me, self.log.members().clone()));
            self.step(turn, Input::LoseVote);
        }
    }

    /// Sends the timeline to all other replicas. Called after applying the first entry of a new
    /// leader.
    pub(super) fn broadcast_timeline(&self, turn: &mut TurnContext<'_>) {
        for peer in self.log.participants().into_iter().filter(|peer| *peer != self.log.me) {
            self.send_timeline(turn, peer, Class::Urgent);
            self.send_timeline(turn, peer, Class::Bulk);
        }
    }

    /// Sends the timeline to a peer. Connections deliver messages in order, so the peer compares
    /// timelines before it handles any later message on the same connection.
    pub(crate) fn send_timeline(&self, turn: &mut TurnContext<'_>, peer: NodeId, class: Class) {
        let message = PeerMessage::Timeline(self.timeline());
        turn.outgoing.send_over(class, self.log.sender, peer, message);
    }

    /// Returns true if this replica is the only voter. Always returns false during a repair, when
    /// the configuration may be out of date.
    pub(crate) fn is_sole_voter(&self) -> bool {
        self.repairing.is_none() && self.log.members().voters() == [self.log.me]
    }

    /// Returns true if this replica has applied an entry from the current leader, and therefore
    /// everything that earlier leaders committed.
    pub(crate) fn is_current(&self) -> bool {
        self.log.leader().is_some() && self.log.lead.ballot == self.state.place.ballot
    }

    fn timeline(&self) -> Timeline {
        let log = &self.log;
        let mut timeline = self.state.timeline.clone();
        timeline.is_ordered = self.is_current() || !log.protocol().kind().has_gaps();
        timeline
    }

    /// Compares a peer's timeline with the local one. If they conflict, the two replicas ignore
    /// each other.
    ///
    /// A replica has diverged if it conflicts with a quorum. A sole voter has diverged if it
    /// conflicts with any peer, because it may have been rolled back to before the others joined,
    /// and could then never be outvoted.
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
            && members.is_quorum(|id| self.contradicted.contains_key(&id));
        (is_outvoted || self.is_sole_voter()).then(|| {
            let from = self.contradicted.values().copied().min().unwrap_or(Index::ZERO);
            let peers: Vec<String> = self.contradicted.keys().map(ToString::to_string).collect();
            Rollback::Diverged(format!(
                "this member has committed entries in {} up to index {}, but other members ({}) \
                 have committed conflicting entries starting at index {}",
                describe_group(group),
                self.state.place.index.0,
                peers.join(", "),
                from.0
            ))
        })
    }
}

/// Returns true if a log that ends at `last` cannot contain `place`.
fn is_missing(last: Place, place: Place) -> bool {
    last.index < place.index || last.ballot < place.ballot
}
