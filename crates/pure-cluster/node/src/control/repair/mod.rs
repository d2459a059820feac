//! Gives a node its vote back after it has started with a new disk ([`crate::control::eligibility`]) or a damaged log
//! ([`consensus::repair`]), and takes it away when its peers show that data was lost ([`crate::replica::rollback`]).
//!
//! A node that has forgotten votes or acknowledged entries could help to elect a leader that lacks committed writes. So
//! its replicas follow their logs but count for no quorum, and a marker file keeps it so across restarts. The repair of
//! a log ends in this order: every replica catches up, each makes its vote durable, the marker is removed, and only
//! then the node votes.

pub(super) mod discard;

use super::shards::ShardReconciler;
use crate::control::eligibility::Eligibility;
use crate::event::{Action, Halt, Joining, Member, Note, ReplacementObstacle};
use crate::host::ReplicaHost;
use crate::host::groups::Groups;
use crate::host::network::Network;
use crate::job::JobKind;
use crate::peer::wire::PeerMessage;
use crate::replica::Replica;
use crate::replica::log::pending_changes::pending_changes;
use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;
use base::{GroupId, Incarnation, Lsn, NodeId, Time};
use consensus::contract::Input;
use journal::disk::DiskOp;
use journal::lost;
use metadata::member::Role;
use metadata::state::change::Change;

/// What keeps this node from voting.
#[derive(Debug)]
pub(crate) struct Repair {
    eligibility: Eligibility,
    /// Why the metadata leader has last refused to replace this node. Set only after the loss of a disk (I244).
    obstacle: Option<ReplacementObstacle>,
    /// If the log is damaged: a description for operators, and how far the repair is.
    damage: Option<(String, RepairStage)>,
    /// Why the node has stopped serving, if a quorum contradicts its committed entries.
    divergence: Option<String>,
    /// The writes of marker files that are not durable yet: at most one for each of the two above.
    markers: VecDeque<DiskOp>,
    /// The first of them is under way, so there is one (I244).
    is_marking: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RepairStage {
    /// Some replica still lacks entries.
    CatchingUp,
    /// Each replica writes the vote that it could otherwise contradict. This is the last of those writes.
    PersistingVotes(Lsn),
    /// The file that marks the log as damaged is being removed.
    RemovingMarker,
}

impl Repair {
    /// `damage` and `divergence` are what the marker files say.
    pub(crate) fn new(
        eligibility: Eligibility,
        damage: Option<String>,
        divergence: Option<String>,
    ) -> Self {
        let damage = damage.map(|what| (what, RepairStage::CatchingUp));
        Self {
            eligibility,
            obstacle: None,
            damage,
            divergence,
            markers: VecDeque::new(),
            is_marking: false,
        }
    }

    /// Stops the process on a violation.
    pub(super) fn validate(&self) {
        base::invariant!(I244, self.obstacle.is_none() || self.eligibility == Eligibility::Lost);
        base::invariant!(I244, !self.is_marking || !self.markers.is_empty());
        // A late write of the marker would mark a repaired log as damaged again.
        let is_catching_up = matches!(self.damage, Some((_, RepairStage::CatchingUp)));
        base::invariant!(
            I244,
            self.markers.is_empty() || is_catching_up || self.divergence.is_some()
        );
    }

    /// Why the node has stopped serving, if it has.
    pub(crate) fn divergence(&self) -> Option<&str> {
        self.divergence.as_deref()
    }

    /// The replica of `group` lacks what it has acknowledged, so all may have forgotten promises: they share a disk.
    pub(crate) fn on_rollback(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        group: GroupId,
        why: String,
        out: &mut Vec<Action>,
    ) {
        match &mut self.damage {
            // The leader reminds the replica again.
            Some((_, RepairStage::RemovingMarker)) => return,
            Some((_, stage)) => *stage = RepairStage::CatchingUp,
            None => {
                self.markers.push_back(lost::write_marker(lost::MARK_FILE, &why));
                self.damage = Some((why.clone(), RepairStage::CatchingUp));
                out.push(Action::Note(Note::RolledBack { group, why }));
                self.write_marker(out);
            }
        }
        let ctx = host.prng.next();
        host.for_all_replicas(now, out, |replica, turn| replica.lose_vote(turn, ctx, group));
    }

    /// Begins a repair for a replica that is about to be discarded, or extends the running one. Returns `false` if a repair is
    /// just ending.
    pub(super) fn begin_for_discard(&mut self, why: String, out: &mut Vec<Action>) -> bool {
        match &mut self.damage {
            Some((_, RepairStage::RemovingMarker)) => return false,
            Some((_, stage)) => *stage = RepairStage::CatchingUp,
            None => {
                self.markers.push_back(lost::write_marker(lost::MARK_FILE, &why));
                self.damage = Some((why, RepairStage::CatchingUp));
                self.write_marker(out);
            }
        }
        true
    }

    /// Whether the marker is durable, and stays until every replica has caught up.
    pub(super) fn is_marked(&self) -> bool {
        self.markers.is_empty() && matches!(self.damage, Some((_, RepairStage::CatchingUp)))
    }

    /// A replica that is created during a repair may replace one that an older copy of the directory lacks. It is then
    /// repaired too, if the shard's other holders can be a majority. During a move the group may have more voters
    /// than its founders or its assigned nodes, so neither of those decides.
    ///
    /// A shard that was created after this process started has had no replica here. It needs no repair, and must not
    /// wait for one: the shards that replace a lost one may lie on the same damaged nodes.
    pub(super) fn on_new_replica(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        group: GroupId,
        shards: &ShardReconciler,
        out: &mut Vec<Action>,
    ) {
        let shard = host.metadata().and_then(|it| it.keyspaces().shard(group));
        if matches!(self.damage, Some((_, RepairStage::CatchingUp)))
            && shard.is_some_and(|shard| shard.holders.len() >= 3 && shards.may_have_held(shard))
        {
            let ctx = host.prng.next();
            host.with_replica(now, out, group, |it, turn| it.lose_vote(turn, ctx, group));
        }
    }

    /// Records that the node has stopped serving, also for its later starts.
    pub(crate) fn on_diverged(&mut self, why: String, out: &mut Vec<Action>) {
        self.markers.push_back(lost::write_marker(lost::DIVERGED_FILE, &why));
        self.divergence = Some(why.clone());
        out.push(Action::Note(Note::Diverged { why }));
        self.write_marker(out);
    }

    /// Starts the write of the next marker file. Every tick retries one that found the disk full.
    pub(super) fn write_marker(&mut self, out: &mut Vec<Action>) {
        if let Some(op) = self.markers.front().filter(|_| !self.is_marking) {
            self.is_marking = true;
            out.push(Action::job(JobKind::Mark(Some(op.clone()))));
        }
    }

    /// Handles the end of the write of a marker file.
    pub(crate) fn on_marked(&mut self, is_written: bool) {
        self.is_marking = false;
        if is_written {
            self.markers.pop_front();
        }
    }

    /// Whether the node is known not to have lost a disk.
    pub(crate) fn may_vote(&self) -> bool {
        !self.eligibility.is_non_voting()
    }

    /// What the log has lost and not yet recovered.
    pub(crate) fn damage(&self) -> Option<&str> {
        self.damage.as_ref().map(|(what, _)| what.as_str())
    }

    /// Asks the peers that have not answered whether they know an earlier disk of this node. It asks at every
    /// tick, because the messages are tiny and the voters may have changed. If there was one, it asks for a new id.
    pub(super) fn check_eligibility(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        out: &mut Vec<Action>,
    ) {
        self.conclude_eligibility(host, now, out);
        let peers: Vec<_> = host
            .net
            .peers
            .ids()
            .filter(|peer| self.eligibility.awaits_answer_from(*peer))
            .collect();
        peers.into_iter().for_each(|peer| host.net.send(peer, PeerMessage::IncarnationQuery));
        if self.eligibility == Eligibility::Lost || self.is_stranded(host) {
            let peers: Vec<_> = host.net.peers.ids().collect();
            peers.into_iter().for_each(|peer| host.net.send(peer, PeerMessage::ReplacementRequest));
        }
    }

    /// Whether this node has joined under the ID of an initial member, and cannot find out who the voters are.
    ///
    /// Only the configuration of the initial members names them until the first membership change. Without them, the node
    /// cannot tell whose answers rule out an earlier disk, so it needs a new ID. If this holds only briefly while the node
    /// replays the log, nothing happens, because the leader waits for repeated requests.
    fn is_stranded(&self, host: &ReplicaHost) -> bool {
        let me = host.own.me;
        let replica = host.groups.get(GroupId::METADATA);
        let Some((replica, metadata)) = replica.zip(host.metadata()) else { return false };
        let members = metadata.members();
        matches!(self.eligibility, Eligibility::Asking { .. })
            && replica.log.members().voters().is_empty()
            && members.has_role(me, Role::Voter)
            && members.transition(me).is_none()
            && members.incarnation(me).is_none()
    }

    /// The metadata leader does not replace this node for now.
    pub(crate) fn on_refused(&mut self, obstacle: ReplacementObstacle, out: &mut Vec<Action>) {
        let is_lost = self.eligibility == Eligibility::Lost;
        if is_lost && self.obstacle.replace(obstacle) != Some(obstacle) {
            out.push(Action::Note(Note::NotReplaced(obstacle)));
        }
    }

    /// This node's id is retired, and the member `me` has its peer URL. A directory that has never voted holds no
    /// promises, so it can start again as that member. Any other waits for the notices of its removal.
    pub(crate) fn on_successor(&self, host: &mut ReplicaHost, me: NodeId, members: Vec<Member>) {
        let is_new = matches!(self.eligibility, Eligibility::Asking { .. } | Eligibility::Lost);
        let is_valid = members.iter().any(|member| member.id == me)
            && members.is_sorted_by(|one, next| one.id < next.id);
        if is_new && is_valid {
            let cluster = host.own.owner.cluster;
            let joining = Joining { cluster, me, protocol: host.factory.protocol, members };
            host.halt.get_or_insert(Halt::Rejoin(Box::new(joining)));
        }
    }

    /// Tells a peer which of its disks is registered, unless this node may have lost the answer. The metadata forgets
    /// the disks of retired ids, so only a member gets an answer.
    pub(crate) fn on_who_am_i(&self, host: &mut ReplicaHost, from: NodeId, asked: Incarnation) {
        let replica = host.groups.get(GroupId::METADATA);
        let may_answer = self.damage.is_none() && !host.start_status.is_listening;
        let Some(replica) = replica.filter(|_| may_answer) else { return };
        if host.metadata().is_some_and(|it| !it.members().is_empty() && !it.members().has(from)) {
            return;
        }
        let known = replica.machine().incarnation(from).or_else(|| {
            pending_changes(&replica.log, replica.machine().applied()).find_map(|it| match it {
                Change::Incarnation { node, incarnation } if node == from => Some(incarnation),
                _ => None,
            })
        });
        host.net.send(from, PeerMessage::IncarnationResponse { asked, known });
    }

    /// Handles a peer's answer.
    pub(crate) fn on_you_are(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        from: NodeId,
        asked: Incarnation,
        known: Option<Incarnation>,
        out: &mut Vec<Action>,
    ) {
        if self.eligibility.on_answer(from, asked, known) {
            return out.push(Action::Note(Note::NonVoting));
        }
        self.conclude_eligibility(host, now, out);
    }

    /// Two processes may start as one added member, and both may hear that it had no earlier disk. So a node that does
    /// not found the cluster first registers its disk, and only the one that the metadata names may vote.
    fn conclude_eligibility(&mut self, host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
        let Some(replica) = host.groups.get(GroupId::METADATA) else { return };
        if !self.eligibility.is_uncontested(replica.log.members()) {
            return;
        }
        let registered = replica.machine().incarnation(host.own.me);
        let founds = !host.start_status.knows_of_cluster
            && !host.start_status.is_listening
            && self.eligibility.may_found(host.own.me, &host.own.bootstrap.voters);
        if registered.is_none() && !founds {
            host.with_replica(now, out, GroupId::METADATA, Replica::register_disk);
        } else if self.eligibility.conclude(registered) {
            let is_own = registered.map_or(founds, |it| it == host.own.owner.incarnation);
            base::invariant!(I161, base::mutant!(EmptiedMemberKeepsId, is_own, true));
            out.push(Action::job(JobKind::regain_vote()));
        } else {
            out.push(Action::Note(Note::NonVoting));
        }
    }

    /// The disk now records that this node may vote.
    pub(crate) fn on_vote_regained(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        out: &mut Vec<Action>,
    ) {
        self.eligibility.on_written();
        if self.damage.is_none() {
            host.for_all_replicas(now, out, Replica::regain_vote);
        }
    }

    /// Moves the repair of a damaged log to its next stage if possible.
    pub(crate) fn advance(&mut self, host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
        let Some((_, stage)) = &mut self.damage else { return };
        if *stage == RepairStage::CatchingUp && self.markers.is_empty() {
            // No short circuit: each replica remembers the moment at which it was complete.
            let mut complete = true;
            for Replica { healing, log, .. } in host.groups.all_mut() {
                let Some(healing) = healing else { continue };
                // The log may have brought more voters since the last tick, and each must report.
                healing.on_members(log.members());
                complete &= healing.is_complete(&log.protocol().status());
            }
            // An older copy of the directory lacks the shards that the node has got since.
            if complete && ShardReconciler::has_all(host) {
                host.for_all_replicas(now, out, |it, turn| it.step(turn, Input::PersistVote));
                *stage = RepairStage::PersistingVotes(host.disk.wal.last_lsn());
            }
        }
        if matches!(*stage, RepairStage::PersistingVotes(lsn) if lsn <= host.disk.durable()) {
            *stage = RepairStage::RemovingMarker;
            out.push(Action::job(JobKind::Healed(None)));
        }
    }

    /// The disk no longer marks the log as damaged.
    pub(crate) fn on_repaired(&mut self, host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
        base::sometimes!(RepairedFromPeers);
        base::invariant!(I244, matches!(self.damage, Some((_, RepairStage::RemovingMarker))));
        self.damage = None;
        host.groups.quarantined.clear();
        discard::end_node_poll(host);
        out.push(Action::Note(Note::Healed));
        if self.may_vote() {
            host.for_all_replicas(now, out, Replica::regain_vote);
        }
    }
}

/// Asks all peers how far their logs are, for each replica under repair. The answer keeps changing, so it asks at
/// every tick.
pub(super) fn request_progress(groups: &mut Groups, net: &mut Network) {
    let under_repair = groups.awake().filter(|it| it.healing.is_some());
    for group in Vec::from_iter(under_repair.map(|it| it.log.sender.group)) {
        let Some(Replica { healing: Some(healing), log, .. }) = groups.get_mut(group) else {
            continue;
        };
        healing.on_poll();
        for peer in net.peers.ids() {
            net.outgoing.send(log.sender, peer, PeerMessage::PositionQuery { ctx: healing.ctx() });
        }
    }
}
