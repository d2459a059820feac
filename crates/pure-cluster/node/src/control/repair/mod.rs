//! Keeps a node from voting while it may have lost data, and restores its vote once that is safe.
//!
//! A node that has forgotten its votes or acknowledged entries could help elect a leader that is
//! missing committed writes. This can happen in three ways:
//!
//! - The node starts with a new disk ([`crate::control::eligibility`]).
//! - The node finds a damaged log at startup ([`consensus::repair`]).
//! - A peer proves that the node has lost entries, for example because its disk was restored from
//!   an old copy ([`crate::replica::rollback`]).
//!
//! In each case the node's replicas keep replicating their logs but do not count toward any quorum.
//! A marker file preserves this state across restarts.
//!
//! A log repair must finish in this order (I244), so that a crash at any point leaves the node
//! either non-voting or fully repaired:
//!
//! ```text
//!   CatchingUp --> PersistingVotes --> RemovingMarker --> the node votes again
//!
//!   every replica  every replica       the marker file
//!   catches up     syncs its vote      is deleted
//! ```

pub(super) mod discard;

use super::shards::ShardReconciler;
use crate::control::eligibility::{Eligibility, IncarnationResponse};
use crate::event::{Action, Halt, Joining, Member, Note, ReplacementObstacle};
use crate::host::ReplicaHost;
use crate::host::groups::Groups;
use crate::host::groups::quarantined::QuarantinedLogs;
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
use journal::initial_disks::InitialDisks;
use journal::quarantine;
use metadata::member::Role;
use metadata::state::change::Change;

/// Tracks the conditions that prevent this node from voting.
#[derive(Debug)]
pub(crate) struct Repair {
    eligibility: Eligibility,
    /// The disks of the other initial members, if this node bootstrapped the cluster.
    initial_disks: InitialDisks,
    /// The reason that the metadata leader last gave for not replacing this node. Only set after a
    /// disk loss (I244).
    obstacle: Option<ReplacementObstacle>,
    /// If the log is damaged, a description for operators and the current repair stage.
    damage: Option<(String, RepairStage)>,
    /// The reason that the node stopped serving, if its committed entries conflict with those of a
    /// quorum.
    divergence: Option<String>,
    /// Marker file writes that are not durable yet. There is at most one for `damage` and one for
    /// `divergence`.
    markers: VecDeque<DiskOp>,
    /// Whether the first write in `markers` is in progress. If so, `markers` is not empty (I244).
    is_marking: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RepairStage {
    /// At least one replica is still missing entries.
    CatchingUp,
    /// Each replica is persisting a vote that covers any vote it may have forgotten. Holds the LSN
    /// of the last of these writes.
    PersistingVotes(Lsn),
    /// The file that marks the log as damaged is being removed.
    RemovingMarker,
}

impl Repair {
    /// Creates the repair state. `damage` and `divergence` are the contents of the marker files.
    pub(crate) fn new(
        eligibility: Eligibility,
        initial_disks: InitialDisks,
        damage: Option<String>,
        divergence: Option<String>,
    ) -> Self {
        let damage = damage.map(|what| (what, RepairStage::CatchingUp));
        Self {
            eligibility,
            initial_disks,
            obstacle: None,
            damage,
            divergence,
            markers: VecDeque::new(),
            is_marking: false,
        }
    }

    /// Panics if an invariant is violated.
    pub(super) fn validate(&self) {
        base::invariant!(I244, self.obstacle.is_none() || self.eligibility == Eligibility::Wiped);
        base::invariant!(I244, !self.is_marking || !self.markers.is_empty());
        // A delayed marker write would mark a repaired log as damaged again.
        let is_catching_up = matches!(self.damage, Some((_, RepairStage::CatchingUp)));
        base::invariant!(
            I244,
            self.markers.is_empty() || is_catching_up || self.divergence.is_some()
        );
    }

    /// Returns the reason that the node has stopped serving, if it has.
    pub(crate) fn divergence(&self) -> Option<&str> {
        self.divergence.as_deref()
    }

    /// Handles the discovery that the replica of `group` has lost entries that it acknowledged. All
    /// replicas share one disk, so they may all have lost promises, and they all stop voting.
    pub(crate) fn on_rollback(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        group: GroupId,
        why: String,
        out: &mut Vec<Action>,
    ) {
        match &mut self.damage {
            // The leader will report the rollback again after this repair finishes.
            Some((_, RepairStage::RemovingMarker)) => return,
            Some((_, stage)) => *stage = RepairStage::CatchingUp,
            None => {
                self.markers.push_back(quarantine::write_marker(quarantine::MARK_FILE, &why));
                self.damage = Some((why.clone(), RepairStage::CatchingUp));
                out.push(Action::Note(Note::RolledBack { group, why }));
                self.write_marker(out);
            }
        }
        let ctx = host.prng.next();
        host.for_all_replicas(now, out, |replica, turn| replica.lose_vote(turn, ctx, group));
    }

    /// Starts a repair for a replica that is about to be discarded, or extends the current repair
    /// to cover it. Returns false if the current repair is already finishing.
    pub(super) fn begin_for_discard(&mut self, why: String, out: &mut Vec<Action>) -> bool {
        match &mut self.damage {
            Some((_, RepairStage::RemovingMarker)) => return false,
            Some((_, stage)) => *stage = RepairStage::CatchingUp,
            None => {
                self.markers.push_back(quarantine::write_marker(quarantine::MARK_FILE, &why));
                self.damage = Some((why, RepairStage::CatchingUp));
                self.write_marker(out);
            }
        }
        true
    }

    /// Returns true if the repair marker is durable and will remain until every replica has caught
    /// up.
    pub(super) fn is_marked(&self) -> bool {
        self.markers.is_empty() && matches!(self.damage, Some((_, RepairStage::CatchingUp)))
    }

    /// Includes a newly created replica in an ongoing repair. If the data directory was restored
    /// from an old copy, the new replica may be replacing one that the node has forgotten. It is
    /// repaired only if the shard's other holders can form a majority. This counts all holders,
    /// because during a move the group may have more voters than its initial members or its
    /// assigned nodes.
    ///
    /// A shard created after this process started cannot have had a replica here, so it needs no
    /// repair. It must not wait for one either, because the shards that replace a lost shard may be
    /// placed on the same damaged nodes.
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

    /// Records that the node has stopped serving, and writes a marker so that this persists across
    /// restarts.
    pub(crate) fn on_diverged(&mut self, why: String, out: &mut Vec<Action>) {
        self.markers.push_back(quarantine::write_marker(quarantine::DIVERGED_FILE, &why));
        self.divergence = Some(why.clone());
        out.push(Action::Note(Note::Diverged { why }));
        self.write_marker(out);
    }

    /// Starts writing the next marker file. If the disk is full, the write is retried on every
    /// tick.
    pub(super) fn write_marker(&mut self, out: &mut Vec<Action>) {
        if let Some(op) = self.markers.front().filter(|_| !self.is_marking) {
            self.is_marking = true;
            out.push(Action::job(JobKind::Mark(Some(op.clone()))));
        }
    }

    /// Handles the result of writing a marker file.
    pub(crate) fn on_marked(&mut self, is_written: bool) {
        base::invariant!(I244, self.is_marking && !self.markers.is_empty());
        self.is_marking = false;
        if is_written {
            self.markers.pop_front();
        }
    }

    /// Returns true if the node has confirmed that it did not lose a disk.
    pub(crate) fn may_vote(&self) -> bool {
        !self.eligibility.is_non_voting()
    }

    /// Returns a description of any log damage that has not been repaired yet.
    pub(crate) fn damage(&self) -> Option<&str> {
        self.damage.as_ref().map(|(what, _)| what.as_str())
    }

    /// Sends an incarnation query to each peer that has not responded yet. The query is repeated on
    /// every tick, because it is tiny and the voters may have changed. If the node turns out to
    /// have lost a disk, it requests a new ID instead.
    pub(super) fn check_eligibility(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        out: &mut Vec<Action>,
    ) {
        let own = host.own.owner.incarnation;
        let registered = host.metadata().and_then(|it| it.members().incarnation(host.own.me));
        if self.eligibility == Eligibility::Wiped && registered == Some(own) {
            // The earlier disk never took part in an election, or this one could not have registered.
            self.eligibility = Eligibility::non_voting(own);
            self.obstacle = None;
        }
        if !host.start_status.knows_of_cluster {
            // A node that bootstraps with disks that are gone would have their successors replaced,
            // which needs a quorum without them.
            self.eligibility.expire(now, host.election_timeout());
        }
        self.conclude_eligibility(host, now, out);
        let peers: Vec<_> = host
            .net
            .peers
            .ids()
            .filter(|peer| self.eligibility.awaits_response_from(*peer))
            .collect();
        peers.into_iter().for_each(|peer| host.net.send(peer, PeerMessage::IncarnationQuery));
        if self.eligibility == Eligibility::Wiped || self.is_stranded(host) {
            let peers: Vec<_> = host.net.peers.ids().collect();
            peers.into_iter().for_each(|peer| host.net.send(peer, PeerMessage::ReplacementRequest));
        }
    }

    /// Returns true if this node joined under the ID of an initial member and cannot determine who
    /// the voters are.
    ///
    /// Until the first membership change, the voters are listed only in the configuration of the
    /// initial members. Without that list, the node cannot tell whose responses would rule out an
    /// earlier disk, so it needs a new ID. It is harmless if this is briefly true while the node
    /// replays the log, because the leader only acts on repeated requests.
    fn is_stranded(&self, host: &ReplicaHost) -> bool {
        let me = host.own.me;
        let replica = host.groups.get(GroupId::METADATA);
        let Some((replica, metadata)) = replica.zip(host.metadata()) else { return false };
        let members = metadata.members();
        matches!(self.eligibility, Eligibility::Querying { .. })
            && replica.log.members().voters().is_empty()
            && members.has_role(me, Role::Voter)
            && members.transition(me).is_none()
            && members.incarnation(me).is_none()
    }

    /// Records that the metadata leader has rejected this node's replacement request for now.
    pub(crate) fn on_rejected(&mut self, obstacle: ReplacementObstacle, out: &mut Vec<Action>) {
        let is_lost = self.eligibility == Eligibility::Wiped;
        if is_lost && self.obstacle.replace(obstacle) != Some(obstacle) {
            out.push(Action::Note(Note::NotReplaced(obstacle)));
        }
    }

    /// Handles a notice that this node's ID has been retired and that member `me` now has its peer
    /// URL. A data directory that has never voted holds no promises, so the node can restart as the
    /// new member. Otherwise it waits for its removal notices.
    pub(crate) fn on_successor(&self, host: &mut ReplicaHost, me: NodeId, members: Vec<Member>) {
        let is_new = matches!(self.eligibility, Eligibility::Querying { .. } | Eligibility::Wiped);
        let is_valid = members.iter().any(|member| member.id == me)
            && members.is_sorted_by(|one, next| one.id < next.id);
        if is_new && is_valid {
            let cluster = host.own.owner.cluster;
            let joining = Joining { cluster, me, protocol: host.factory.protocol, members };
            host.halt.get_or_insert(Halt::Rejoin(Box::new(joining)));
        }
    }

    /// Responds to an incarnation query with the disk that is registered for the peer, unless this
    /// node may have lost that information itself. Only current members get a response, because the
    /// metadata does not keep the disks of retired IDs.
    pub(crate) fn on_incarnation_query(
        &self,
        host: &mut ReplicaHost,
        from: NodeId,
        requested: Incarnation,
    ) {
        let replica = host.groups.get(GroupId::METADATA);
        let may_respond = self.damage.is_none() && !host.start_status.is_listening;
        let Some(replica) = replica.filter(|_| may_respond) else { return };
        if host.metadata().is_some_and(|it| !it.members().is_empty() && !it.members().has(from)) {
            return;
        }
        let known = replica.machine().incarnation(from).or_else(|| {
            pending_changes(&replica.log, replica.machine().applied()).find_map(|it| match it {
                Change::Incarnation { node, incarnation } if node == from => Some(incarnation),
                _ => None,
            })
        });
        let known = known.or_else(|| self.initial_disks.get(&from).copied());
        host.net.send(from, PeerMessage::IncarnationResponse { requested, known });
    }

    /// Handles a peer's response to an incarnation query.
    pub(crate) fn on_incarnation_response(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        response: IncarnationResponse,
        out: &mut Vec<Action>,
    ) {
        if self.eligibility.on_response(now, response) {
            return out.push(Action::Note(Note::NonVoting));
        }
        self.conclude_eligibility(host, now, out);
    }

    /// Finishes the eligibility check once enough peers have responded.
    ///
    /// Two processes could start as the same new member, and both would find no earlier disk. So
    /// unless the node is bootstrapping the cluster, it first registers its disk in the metadata,
    /// and only the process whose disk was registered may vote.
    fn conclude_eligibility(&mut self, host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
        let Some(replica) = host.groups.get(GroupId::METADATA) else { return };
        if !self.eligibility.is_uncontested(replica.log.members()) {
            return;
        }
        let registered = replica.machine().incarnation(host.own.me);
        let bootstraps = !host.start_status.knows_of_cluster
            && !host.start_status.is_listening
            && self.eligibility.may_bootstrap(host.own.me, &host.own.bootstrap.voters);
        if registered.is_none() && bootstraps {
            self.initial_disks = self.eligibility.disks_heard();
        }
        if registered.is_none() && !bootstraps {
            host.with_replica(now, out, GroupId::METADATA, Replica::register_disk);
        } else if self.eligibility.conclude(registered) {
            let is_own = registered.map_or(bootstraps, |it| it == host.own.owner.incarnation);
            base::invariant!(I161, base::mutant!(WipedMemberKeepsId, is_own, true));
            out.push(Action::job(JobKind::regain_vote(&self.initial_disks)));
        } else {
            out.push(Action::Note(Note::NonVoting));
        }
    }

    /// Starts over, because the disk had no space for the result of the eligibility check.
    pub(crate) fn on_eligibility_unwritten(&mut self, host: &ReplicaHost) {
        base::invariant!(I244, self.eligibility == Eligibility::Proven);
        self.eligibility = Eligibility::non_voting(host.own.owner.incarnation);
    }

    /// Restores the node's votes once its eligibility has been persisted.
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

    /// Advances the repair of a damaged log to its next stage, if possible.
    pub(crate) fn advance(&mut self, host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
        let Some((_, stage)) = &mut self.damage else { return };
        if *stage == RepairStage::CatchingUp && self.markers.is_empty() {
            // Do not short-circuit, because each replica needs to record when it caught up.
            let mut complete = true;
            for Replica { repairing, log, .. } in host.groups.all_mut() {
                let Some(repairing) = repairing else { continue };
                // The log may have added voters since the last tick, and all of them must report
                // their position.
                repairing.on_members(log.members());
                complete &= repairing.is_complete(&log.protocol().status());
            }
            // An old copy of the data directory is missing any shards that were assigned to the
            // node later.
            if complete && ShardReconciler::has_all(host) {
                host.for_all_replicas(now, out, |it, turn| it.step(turn, Input::PersistVote));
                *stage = RepairStage::PersistingVotes(host.disk.wal.last_lsn());
            }
        }
        if matches!(*stage, RepairStage::PersistingVotes(lsn) if lsn <= host.disk.durable()) {
            *stage = RepairStage::RemovingMarker;
            out.push(Action::job(JobKind::RepairFinished(None)));
        }
    }

    /// Completes the repair after the marker file has been removed.
    pub(crate) fn on_repaired(&mut self, host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
        base::sometimes!(RepairedFromPeers);
        base::invariant!(I244, matches!(self.damage, Some((_, RepairStage::RemovingMarker))));
        self.damage = None;
        host.groups.quarantined = QuarantinedLogs::default();
        discard::end_node_poll(host);
        out.push(Action::Note(Note::RepairFinished));
        if self.may_vote() {
            host.for_all_replicas(now, out, Replica::regain_vote);
        }
    }
}

/// Queries all peers for their log position, for each replica under repair. The positions keep
/// changing, so the query is repeated on every tick.
pub(super) fn request_progress(groups: &mut Groups, net: &mut Network) {
    let under_repair = groups.awake().filter(|it| it.repairing.is_some());
    for group in Vec::from_iter(under_repair.map(|it| it.log.sender.group)) {
        let Some(Replica { repairing: Some(repairing), log, .. }) = groups.get_mut(group) else {
            continue;
        };
        repairing.on_poll();
        for peer in net.peers.ids() {
            net.outgoing.send(
                log.sender,
                peer,
                PeerMessage::PositionQuery { ctx: repairing.ctx() },
            );
        }
    }
}
