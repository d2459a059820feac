//! Reconfigures each group to match the metadata, maintains the node's peer list, and stops a node
//! that has been removed.
//!
//! # Reconfiguring a group
//!
//! The metadata only specifies who *should* vote. Each group has to get there through its own log
//! without ever losing its quorum, so its leader proposes one change at a time. For example, when
//! the metadata entry at index 90 moves a shard from node C to node D:
//!
//! ```text
//!   change                       voters    learners
//!                                A B C
//!   Follow(90)                   A B C
//!   Add(D)                       A B C     D          D copies the data
//!   Replace { old: C, new: D }   A B D                only after D has caught up
//! ```
//!
//! The `Follow` entry records which version of the metadata the group is acting on. Without it, a
//! later leader with an older copy of the metadata would undo the move.
//!
//! A live voter is removed only after a quorum of the remaining voters has proved to be responsive.
//!
//! # Stopping a removed node
//!
//! A removed node may never receive the entry that removes it, and some group may still need its
//! vote to commit the removal. The node therefore keeps running until each of its groups has sent
//! it a removal notice. To prevent a forged notice from stopping it, the node accepts a notice only
//! if its own metadata agrees, or if a known member confirms it by echoing a nonce.
//!
//! The submodules decide what clients see during a change, and in which order a new member is
//! promoted in its groups.

mod obstacles;
pub(super) mod promotion;
pub(crate) mod readiness;
pub(super) mod replies;
pub(crate) mod trust;

use crate::event::{Action, Halt, Member, Note, Peer, Trust};
use crate::host::ReplicaHost;
use crate::host::groups::Selection;
use crate::peer::addresses::PeerRef;
use crate::peer::outgoing::Sender;
use crate::peer::wire::PeerMessage;
use crate::replica::MoveWait;
use crate::replica::Replica;
use crate::replica::log::ReplicatedLog;
use crate::replica::log::pending_changes::pending_changes;
use crate::replica::turn::{TurnContext, VoteProgress};
use crate::request::response::MoveObstacle;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::{GroupId, Index, NodeId, Time};
use consensus::members::ChangeError;
use consensus::members::{self, Members};
use metadata::member::Role;
use metadata::state::change::Change;
use metadata::state::{DesiredMembers, MemberRole, Metadata};

/// How long a removed node waits for a removal notice from the `default` group if it is not a voter
/// there, in election timeouts.
const NOTICE_ELECTIONS: u32 = 20;

/// The number of ticks that a removed member may remain active before it is reported. A
/// well-behaved member stops within a few ticks.
const IGNORED_NOTICES_MAX: u32 = 100;

/// The number of election timeouts without progress after which a move is reported as stalled.
const STALLED_MOVE_ELECTIONS: u32 = 20;
/// The number of election timeouts that a move waits before it removes a retired voter without
/// first promoting its successor.
const RETIRED_VOTER_ELECTIONS: u32 = 5;
/// How long a standby that is repairing its log remains a learner in the `default` group after its
/// last position query, in election timeouts.
const REPAIR_ELECTIONS: u32 = 5;

/// Tracks this node's progress toward the membership that the metadata describes.
#[derive(Debug, Default)]
pub(crate) struct MembershipReconciler {
    /// The applied index of the metadata when all local groups last matched the metadata.
    reconciled: Index,
    /// Removed members that have sent messages since the last tick, each with the nonce from its
    /// `VerifyRemoval` request.
    former_members: BTreeMap<NodeId, u64>,
    /// For each removed member that no group still needs, the number of ticks in which it sent
    /// messages. An entry is dropped when the metadata no longer lists the member as removed.
    ticks_after_removal: BTreeMap<NodeId, u32>,
    /// The nodes that are repairing their replica of the `default` group, and the time of each
    /// node's last position query.
    repairing: BTreeMap<NodeId, Time>,
    /// Whether an unverified removal notice has arrived since the last tick.
    removal_claimed: bool,
    /// The nonce for verifying removal notices. It is only sent to known members, so a notice that
    /// echoes it must come from one of them. It is never 0, which marks an unsolicited notice
    /// (I242).
    nonce: Option<u64>,
    /// The groups that have confirmed this node's removal.
    removed_from: BTreeSet<GroupId>,
    /// When this node learned of its removal from the metadata group. Set if and only if
    /// `removed_from` contains that group (I242).
    removed_at: Option<Time>,
    /// Whether to log membership changes. This is false on the first tick, because any changes
    /// found then happened before this process started.
    reports_changes: bool,
}

impl MembershipReconciler {
    /// Updates the peer list, and takes one step in each group whose configuration differs from the
    /// metadata.
    pub(super) fn reconcile(&mut self, host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
        self.update_peers(host, out);
        self.report_active_removed(host, out);
        self.check_repairing_standbys(host, now);
        let reports = core::mem::replace(&mut self.reports_changes, true);
        let Some(metadata) = host.metadata() else { return };
        let applied = metadata.applied();
        let is_standby = metadata
            .members()
            .get(host.own.me)
            .map_or(host.own.bootstrap.joined.is_some(), |it| it.role == Role::Standby);
        // Skip dormant replicas unless they lead, because their configuration never matches the
        // metadata.
        let is_behind = |(group, it): &(GroupId, &Replica)| {
            it.reconciled < applied && host.groups.holds(*group)
        };
        let count = if self.reconciled < applied { usize::MAX } else { 2 };
        let behind = host.groups.iter().take(count).filter(is_behind);
        let behind: Vec<_> =
            behind.map(|(group, _)| (group, self.wanted(metadata, group))).collect();
        host.for_replicas(Selection::Awake, now, out, |it, turn| {
            publish_members(it, turn, reports)
        });
        let mut all_match = true;
        for (group, wanted) in behind {
            if let Some(replica) =
                host.groups.get_mut(group).filter(|it| has_members(&it.log, &wanted))
            {
                replica.reconciled = applied;
                replica.move_wait = None;
                replica.removal_due_since = None;
            } else {
                all_match = false;
                let retired = retired_voter(host, now, group);
                let waiting = promotion::waiting_learners(host, now, group, &wanted);
                host.with_replica(now, out, group, |it, turn| {
                    propose_next_change(it, turn, &wanted, retired, &waiting)
                });
            }
        }
        if all_match {
            self.reconciled = applied;
        }
        if let Some(progress) = vote_progress(host, now) {
            host.votes = progress;
        }
        update_dormancy(host, now, is_standby);
    }

    /// Records that a node is repairing its replica of the `default` group. Such a node sends a
    /// position query on every tick.
    pub(crate) fn on_position_query(&mut self, now: Time, from: NodeId) {
        self.repairing.insert(from, now);
    }

    /// Triggers reconciliation of the `default` group when a standby starts or finishes a repair,
    /// since neither event changes the metadata. This compares against the actual learners, because
    /// a previous leader may have added one whose queries never reached this node.
    fn check_repairing_standbys(&mut self, host: &mut ReplicaHost, now: Time) {
        self.repairing.retain(|_, at| now.since(*at) < host.election_timeout() * REPAIR_ELECTIONS);
        let leader = host.groups.get(GroupId::DEFAULT).filter(|it| it.log.leads());
        let Some((metadata, leader)) = host.metadata().zip(leader) else { return };
        let differs = |id| leader.log.members().learns(id) != self.repairing.contains_key(&id);
        let is_due = metadata.members().with_role(Role::Standby).any(|it| differs(it.id));
        if is_due && let Some(leader) = host.groups.get_mut(GroupId::DEFAULT) {
            leader.reconciled = Index::ZERO;
        }
    }

    /// Returns the desired configuration of a group. This follows the metadata, except that a
    /// standby under repair also receives the log, because it may have been a voter before.
    fn wanted(&self, metadata: &Metadata, group: GroupId) -> DesiredMembers {
        let mut wanted = metadata.wanted(group);
        for (node, role) in &mut wanted.roles {
            if let MemberRole::Standby { follows } = role {
                *follows |= self.repairing.contains_key(node);
            }
        }
        wanted
    }

    /// Panics if an invariant is violated.
    pub(super) fn validate(&self) {
        base::invariant!(I242, self.nonce != Some(0));
        base::invariant!(
            I242,
            self.removed_at.is_some() == self.removed_from.contains(&GroupId::METADATA)
        );
    }

    pub(super) const fn on_new_replica(&mut self) {
        self.reconciled = Index::ZERO;
    }

    /// Updates the peer list. It contains all members, plus removed members that a group may still
    /// need or that are still sending messages.
    fn update_peers(&self, host: &mut ReplicaHost, out: &mut Vec<Action>) {
        if host.groups.get(GroupId::METADATA).is_some_and(|it| it.reads.has_recovered()) {
            host.net.peers.remembered.clear();
        }
        let Some((metadata, replica)) = host.metadata().zip(host.groups.get(GroupId::METADATA))
        else {
            return;
        };
        // Include pending additions. After a restart, this node may need to talk to the new member
        // to learn that the addition was committed.
        let pending = pending_changes(&replica.log, metadata.applied());
        let joining: Vec<Member> = pending.flat_map(Change::new_members).collect();
        let mut known: BTreeMap<NodeId, PeerRef<'_>> = BTreeMap::new();
        if !metadata.members().has(host.own.me) && host.net.peers.remembered.is_empty() {
            // This node is about to join, or has not applied the metadata yet.
            known.extend(host.own.bootstrap.members.iter().map(|it| (it.id, it.into())));
        }
        for member in metadata.members().all() {
            let registered = metadata.members().incarnation(member.id);
            known.insert(member.id, PeerRef { registered, ..member.into() });
        }
        for peer in
            host.net.peers.remembered.iter().filter(|it| metadata.members().gone(it.id).is_none())
        {
            let registered = metadata.members().incarnation(peer.id).or(peer.registered);
            known.insert(peer.id, PeerRef { registered, ..peer.into() });
        }
        for member in &joining {
            known.entry(member.id).or_insert(member.into());
        }
        if metadata.members().all_removed().next().is_some() {
            let participants = host.groups.awake().flat_map(|it| it.log.participants());
            for id in participants.chain(self.former_members.keys().copied()) {
                if let Some(urls) = metadata.members().gone(id) {
                    let trust = Trust::Removed;
                    known.entry(id).or_insert(PeerRef {
                        id,
                        name: "",
                        urls,
                        registered: None,
                        trust,
                    });
                }
            }
            for peer in known.values_mut().filter(|it| metadata.members().gone(it.id).is_some()) {
                peer.trust = trust::of_former_member(host, peer.id);
            }
        }
        known.remove(&host.own.me);
        if !host.net.peers.are(&known) {
            let peers = host.net.peers.ids().filter_map(|id| host.net.peers.get(id));
            let removed =
                peers.filter(|it| !it.name.is_empty() && metadata.members().gone(it.id).is_some());
            out.extend(removed.filter(|_| self.reports_changes).map(|it| {
                Action::Note(Note::MemberRemoved { node: it.id, name: it.name.clone() })
            }));
            let known = known.into_iter().map(|(id, peer)| (id, peer.into())).collect();
            let of_announced = trust::of_announced(host);
            out.extend(host.net.peers.replace(known, of_announced).map(Action::Peers));
            let is_removed = |id: &NodeId| trust::trust_in(host, *id) == Trust::Removed;
            host.net.outgoing.removed = host.net.peers.ids().filter(is_removed).collect();
        }
    }

    /// Reports, once per member, that a removed member is still sending messages. The operator
    /// should then revoke its certificate.
    fn report_active_removed(&mut self, host: &ReplicaHost, out: &mut Vec<Action>) {
        let Some(members) = host.metadata().map(Metadata::members) else { return };
        self.ticks_after_removal.retain(|node, _| members.gone(*node).is_some());
        for node in self.former_members.keys().copied() {
            if trust::trust_in(host, node) == Trust::Removed
                && let Some(urls) = members.gone(node)
            {
                let ticks = self.ticks_after_removal.entry(node).or_default();
                *ticks = ticks.saturating_add(1);
                if *ticks == IGNORED_NOTICES_MAX {
                    out.push(Action::Note(Note::RemovedMemberActive { node, urls: urls.clone() }));
                }
            }
        }
    }

    /// Records the sender of a frame if it is a removed member, so that the next tick sends it a
    /// removal notice.
    pub(crate) fn on_frame(&mut self, host: &ReplicaHost, from: NodeId) {
        if host.metadata().is_some_and(|it| it.members().gone(from).is_some()) {
            self.former_members.entry(from).or_default();
        }
    }

    /// Handles a node's request to confirm its removal from a group. The response is normally sent
    /// on the next tick. If the shard has been deleted or has moved, this node responds immediately
    /// based on the metadata, because the sender may not know any of the shard's current replicas.
    pub(crate) fn on_verify_removal(
        &mut self,
        host: &mut ReplicaHost,
        from: NodeId,
        group: GroupId,
        nonce: u64,
    ) {
        let Some(requested) = self.former_members.get_mut(&from) else { return };
        *requested = nonce;
        let is_done = |it: &Metadata| {
            it.keyspaces().is_gone(group)
                || it.keyspaces().shard(group).is_some_and(|it| it.since(from).is_none())
        };
        if host.metadata().is_some_and(is_done)
            && let Some(replica) = host.groups.get(GroupId::METADATA)
        {
            let sender = Sender { group, ..replica.log.sender };
            host.net.outgoing.send(sender, from, PeerMessage::RemovalNotice { nonce });
        }
    }

    /// Sends each removed member a notice for every group that has removed it. A follower that
    /// cannot be sure of the removal sends its leader's address instead.
    pub(super) fn send_removal_notices(&mut self, host: &mut ReplicaHost) {
        for (node, nonce) in core::mem::take(&mut self.former_members) {
            // Send the successor before the notices, so that a wiped node rejoins under its new ID
            // instead of stopping permanently.
            if let Some(metadata) = host.metadata()
                && let Some(successor) = metadata.members().successor(node)
            {
                let members = metadata.members().all().cloned().collect();
                host.net.send(node, PeerMessage::Successor { node: successor.id, members });
            }
            for (group, Replica { log, .. }) in host.groups.iter() {
                let leader = log.leader().and_then(|leader| host.net.peers.get(leader));
                // Let followers confirm too. The removed node only trusts members that it knows,
                // and all current leaders may have joined since it left.
                let is_current = |it: &Metadata| {
                    group == GroupId::METADATA
                        || group == GroupId::DEFAULT
                            && host.groups.holds(group)
                            && is_settled(log)
                            && log.members().by() >= it.members().roles_changed().0
                };
                let knows =
                    log.protocol().status().serves || host.metadata().is_some_and(is_current);
                // The final notice stops the node, and scripts treat that as proof that the removal
                // is complete.
                let is_departing =
                    host.metadata().is_some_and(|it| it.members().is_departing(node));
                let is_early = group == GroupId::METADATA && is_departing;
                if knows && !is_early && !log.participants().contains(&node) {
                    host.net.outgoing.send(log.sender, node, PeerMessage::RemovalNotice { nonce });
                } else if let Some(Peer { id, urls, .. }) = leader.filter(|it| it.id != node) {
                    let address = PeerMessage::MemberAddress { node: *id, urls: urls.clone() };
                    host.net.outgoing.send(log.sender, node, address);
                }
            }
        }
    }

    /// Handles a notice that a group has removed this node. Once the metadata group has removed it,
    /// the node transfers its leaderships, because it no longer receives metadata updates. Once all
    /// groups have removed it, the node stops.
    pub(crate) fn on_removal_notice(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        group: GroupId,
        nonce: u64,
        out: &mut Vec<Action>,
    ) {
        let known = host.metadata().is_some_and(|it| it.members().gone(host.own.me).is_some());
        // Request verification even if an earlier notice was verified, because the remaining groups
        // may not be receiving this node's messages.
        self.removal_claimed |= self.nonce != Some(nonce);
        if !known && self.nonce != Some(nonce) {
            return;
        }
        self.removed_from.insert(group);
        let removed_at = (group == GroupId::METADATA).then_some(now);
        self.removed_at = self.removed_at.or(removed_at);
        // The node only trusts members that it knows, and all voters of the `default` group may
        // have joined since it left, so that notice may never come. It is safe to stop waiting,
        // because a leader that still needed this node's vote would have updated its log by now.
        let has_waited = self
            .removed_at
            .is_some_and(|at| now.since(at) >= host.election_timeout() * NOTICE_ELECTIONS);
        let is_done = |(group, it): (GroupId, &Replica)| {
            self.removed_from.contains(&group)
                || group == GroupId::DEFAULT && has_waited && !it.log.members().votes(it.log.me)
        };
        if host.groups.iter().all(is_done) {
            host.halt.get_or_insert(Halt::Removed);
        } else if self.removed_at.is_some() {
            let heard = host.net.peers.ids().filter(|peer| host.net.links.hears(now, *peer));
            let heard: Vec<NodeId> = heard.collect();
            host.for_all_replicas(now, out, |replica, turn| {
                // Pick the next voter in ID order. If two removed nodes each picked the most
                // up-to-date follower, they could pass leadership back and forth forever.
                let mut voters = replica.log.members().voters();
                voters.retain(|voter| heard.contains(voter));
                if let Some(next) =
                    voters.iter().find(|id| **id > replica.log.me).or(voters.first())
                {
                    replica.transfer_leadership(turn, Some(*next));
                }
            });
        }
    }

    /// After receiving an unverified removal notice, requests confirmation from the known members
    /// at their known addresses.
    pub(super) fn verify_own_removal(&mut self, host: &mut ReplicaHost) {
        if !core::mem::take(&mut self.removal_claimed) {
            return;
        }
        let nonce = *self.nonce.get_or_insert_with(|| host.prng.next().max(1));
        let Some(replica) = host.groups.get(GroupId::METADATA) else { return };
        let Some(metadata) = replica.machine().metadata() else { return };
        // A node that has just started may only know the configuration in its log or the initial
        // members.
        let participants = replica.log.participants();
        let initial = &host.own.bootstrap.members;
        let is_initial =
            |node| !metadata.members().has(host.own.me) && initial.iter().any(|it| it.id == node);
        let is_remembered = |node| host.net.peers.remembered.iter().any(|it| it.id == node);
        let knows = |node| {
            metadata.members().has(node)
                || is_remembered(node)
                || participants.contains(&node)
                || is_initial(node)
        };
        for node in host.net.peers.ids().filter(|node| knows(*node)) {
            for (_, replica) in host.groups.iter().filter(|it| !self.removed_from.contains(&it.0)) {
                host.net.outgoing.send(
                    replica.log.sender,
                    node,
                    PeerMessage::VerifyRemoval { nonce },
                );
            }
        }
    }
}

/// Compares the voters of the metadata group and the `default` group with those that the metadata
/// specifies. Returns `None` if either group has an uncommitted configuration, or if nothing can
/// have changed since the last comparison.
fn vote_progress(host: &ReplicaHost, now: Time) -> Option<VoteProgress> {
    let metadata = host.metadata()?;
    if host.votes.compared == metadata.applied() && host.votes.moving.is_empty() {
        return None;
    }
    let wanted: BTreeSet<NodeId> =
        metadata.members().with_role(Role::Voter).map(|it| it.id).collect();
    // A leader that is losing its vote must keep planning, even though its replica of the `default`
    // group is dormant.
    let is_leaving_leader =
        host.groups.get(GroupId::METADATA)?.log.leads() && !wanted.contains(&host.own.me);
    let mut moving = Vec::new();
    for group in [GroupId::METADATA, GroupId::DEFAULT] {
        // A replica that was removed from the `default` group may never learn that the removal was
        // committed.
        if group == GroupId::DEFAULT && is_leaving_leader && is_excluded_from_default(host, now) {
            continue;
        }
        let is_current = host.groups.holds(group) || is_leaving_leader;
        let log = &host.groups.get(group).filter(|it| is_current && is_settled(&it.log))?.log;
        moving.extend(wanted.symmetric_difference(&log.members().voters().into_iter().collect()));
    }
    Some(VoteProgress { compared: metadata.applied(), moving })
}

/// Returns true if the leader of the `default` group reports that this node is not a member of that
/// group.
pub(crate) fn is_excluded_from_default(host: &ReplicaHost, now: Time) -> bool {
    host.net.links.default_lead(now).is_some_and(|(_, lead)| !lead.includes)
}

/// Marks the replica of the `default` group as dormant while the group is not replicating to it.
/// Once the leader confirms this, the replica's timers are stopped. Otherwise a replica that missed
/// its own removal would campaign forever.
fn update_dormancy(host: &mut ReplicaHost, now: Time, is_standby: bool) {
    let is_excluded = is_excluded_from_default(host, now);
    let Some(replica) = host.groups.get_mut(GroupId::DEFAULT) else { return };
    let members = replica.log.members();
    let me = replica.log.me;
    replica.is_dormant = is_standby || is_excluded || !members.votes(me) && !members.learns(me);
    if is_standby
        && is_excluded
        && let Some(until) = replica.maybe_suspend(now)
    {
        host.groups.quiesce(GroupId::DEFAULT, until);
    }
}

/// Passes a changed configuration to the election coordinator, and logs it if `reports` is true.
fn publish_members(replica: &mut Replica, turn: &mut TurnContext<'_>, reports: bool) {
    let group = replica.log.sender.group;
    let members = replica.log.members();
    let is_new = replica.leadership.coordinator.on_members(members);
    // Every join changes the metadata group's configuration, so only its voters log the change.
    if is_new && reports && (group != GroupId::METADATA || members.votes(replica.log.me)) {
        turn.out.push(Action::Note(Note::Members { group, members: members.clone() }));
    }
}

/// Returns true if a group's latest configuration is committed and is not a joint configuration.
pub(super) fn is_settled(log: &ReplicatedLog) -> bool {
    let protocol = log.protocol();
    let members = log.members();
    protocol.roster().since() <= protocol.status().commit
        && !members.is_joint()
        && !members.voters().is_empty()
}

/// Returns true if a group has committed the desired configuration.
pub(super) fn has_members(log: &ReplicatedLog, wanted: &DesiredMembers) -> bool {
    let members = log.members();
    is_settled(log)
        && base::mutant!(LeaderFollowsStalePlacement, members.by() == wanted.by, true)
        && wanted.roles.iter().all(|(node, role)| next_change(members, *node, *role).is_none())
}

/// Returns a voter of the group that has been removed from the cluster and is unreachable, if there
/// is one.
fn retired_voter(host: &ReplicaHost, now: Time, group: GroupId) -> Option<NodeId> {
    let members = host.metadata()?.members();
    let voters = host.groups.get(group)?.log.members().voters();
    voters.into_iter().find(|id| !members.has(*id) && !host.net.reaches(now, *id))
}

/// If the replica is the leader, proposes one change toward the desired configuration. Learners in
/// `waiting` are not promoted.
fn propose_next_change(
    replica: &mut Replica,
    turn: &mut TurnContext<'_>,
    wanted: &DesiredMembers,
    retired: Option<NodeId>,
    waiting: &[NodeId],
) {
    let is_shard = replica.log.sender.group > GroupId::DEFAULT;
    let removal_due_since = replica.removal_due_since.take().unwrap_or(turn.now);
    if !replica.log.protocol().status().serves {
        // Followers report this obstacle, because a leader that is cut off from the metadata does
        // not know that a move is pending.
        match replica.log.leader().filter(|_| is_shard && replica.log.members().by() < wanted.by) {
            Some(leader) => note_obstacle(replica, turn, MoveObstacle::LeaderUninformed(leader)),
            None => replica.move_wait = None,
        }
        return;
    }
    let members = replica.log.members();
    if members.by() < wanted.by {
        // First record the metadata index in the group's log, so that a later leader with older
        // metadata does not undo the move.
        replica.change_members(turn, members::Change::Follow(wanted.by));
        return;
    }
    if base::mutant!(LeaderFollowsStalePlacement, members.by() > wanted.by, false) {
        base::sometimes!(StaleMetadataIgnored);
        return;
    }
    let changes = wanted.roles.iter().filter_map(|(node, role)| next_change(members, *node, *role));
    let mut changes: Vec<_> = changes.collect();
    // Only shards add before they remove. In the cluster-wide groups a removal is urgent, because a
    // member that is gone still counts toward the quorum size.
    if is_shard {
        order_move(&mut changes, turn, members, wanted);
    }
    replace_instead_of_removing(&mut changes, members, wanted);
    if !is_shard && let Some(old) = leaving_voter(&changes, members) {
        promote_in_place_of(old, &mut changes);
    }
    // The new replica may be repairing its log, which requires a response from every voter. A
    // retired voter will never respond, so eventually remove it first.
    let timeout = replica.log.election_timeout * RETIRED_VOTER_ELECTIONS;
    if replica.move_wait.is_some_and(|it| turn.now.since(it.since) >= timeout) {
        changes.extend(retired.map(members::Change::Remove));
    }
    for change in &changes {
        if let members::Change::Promote(new) | members::Change::Replace { new, .. } = change
            && waiting.contains(new)
        {
            continue;
        }
        if let members::Change::Remove(node) = *change
            && !can_spare(&replica.log, turn, node, removal_due_since)
        {
            replica.removal_due_since = Some(removal_due_since);
            continue;
        }
        if replica.change_members(turn, *change) {
            if matches!(change, members::Change::Replace { .. }) {
                base::sometimes!(VoterReplaced);
            }
            replica.move_wait = None;
            return;
        }
    }
    if is_shard {
        let obstacle = obstacle_to(changes.first().copied(), replica, turn);
        note_obstacle(replica, turn, obstacle);
    }
}

/// Returns true if the group is known to be able to commit without `node`. A voter that has just
/// hung still appears to be live for a while, so only voters that have sent a heartbeat after
/// `since` are counted.
fn can_spare(log: &ReplicatedLog, turn: &TurnContext<'_>, node: NodeId, since: Time) -> bool {
    let links = &turn.connectivity;
    let is_live = |id| id == log.me || links.reaches(turn.now, id);
    if !log.members().votes(node) || !is_live(node) {
        return true;
    }
    let is_confirmed = |id| id == log.me || is_live(id) && links.heard(id) > Some(since);
    let next = log.members().changed(members::Change::Remove(node));
    next.is_ok_and(|next| next.settled().is_quorum(is_confirmed))
}

/// Orders the changes of a shard move. New replicas are added before old ones are removed, and
/// unreachable replicas are removed first. Once the shard has its full number of voters, each new
/// voter replaces an old one in a single change, so a move never exceeds
/// [`base::limits::VOTERS_MAX`].
fn order_move(
    changes: &mut Vec<members::Change>,
    turn: &TurnContext<'_>,
    members: &Members,
    wanted: &DesiredMembers,
) {
    let removed = |change: &members::Change| match *change {
        members::Change::Remove(node) => Some(node),
        _ => None,
    };
    changes.sort_by_key(|change| {
        removed(change).map(|node| (node == turn.own.me, turn.connectivity.reaches(turn.now, node)))
    });
    let leaving = leaving_voter(changes, members);
    if changes.iter().any(|change| removed(change).is_none()) {
        changes.retain(|change| removed(change).is_none());
    }
    let replicas = wanted.roles.iter().filter(|(_, role)| *role != MemberRole::Gone).count();
    if let Some(old) = leaving.filter(|_| members.voters().len() >= replicas) {
        promote_in_place_of(old, changes);
    }
}

/// Returns the first voter that these changes remove.
fn leaving_voter(changes: &[members::Change], members: &Members) -> Option<NodeId> {
    changes.iter().find_map(|change| match *change {
        members::Change::Remove(node) if members.votes(node) => Some(node),
        _ => None,
    })
}

/// Turns each promotion into a replacement of `old`. If a new voter were added alongside a dead
/// one, every quorum would depend on the new voter.
fn promote_in_place_of(old: NodeId, changes: &mut [members::Change]) {
    for change in changes {
        if let members::Change::Promote(new) = *change {
            *change = members::Change::Replace { old, new };
        }
    }
}

/// Returns the reason that a shard's leader cannot take the next step of a move.
fn obstacle_to(
    next: Option<members::Change>,
    replica: &Replica,
    turn: &TurnContext<'_>,
) -> MoveObstacle {
    let rejection = next.and_then(|it| replica.log.protocol().would(turn.group_time, it).err());
    match rejection {
        Some(ChangeError::Behind(node)) if !turn.connectivity.reaches(turn.now, node) => {
            MoveObstacle::Unreachable(node)
        }
        Some(ChangeError::Behind(node))
            if turn.space.is_full_for(replica.log.me, node, replica.log.sender.group) =>
        {
            MoveObstacle::DiskFull(node)
        }
        Some(ChangeError::Behind(node)) => MoveObstacle::CatchingUp(node),
        Some(ChangeError::Quorum) => MoveObstacle::NoQuorum,
        _ => MoveObstacle::Uncommitted,
    }
}

/// Records what is blocking a move, and logs it once the move counts as stalled.
fn note_obstacle(replica: &mut Replica, turn: &mut TurnContext<'_>, obstacle: MoveObstacle) {
    let since = replica.move_wait.map_or(turn.now, |it| it.since);
    let is_stalled = turn.now.since(since) >= replica.log.election_timeout * STALLED_MOVE_ELECTIONS;
    let wait = MoveWait { since, obstacle, is_stalled };
    if replica.move_wait.replace(wait) != Some(wait) && is_stalled {
        let group = replica.log.sender.group;
        turn.out.push(Action::Note(Note::MoveStalled { group, obstacle }));
    }
}

/// Keeps a voter that is being demoted to standby until its successor has caught up, and then swaps
/// the two in a single change. This way the number of voters never drops, and no quorum depends on
/// the successor before it is ready.
fn replace_instead_of_removing(
    changes: &mut Vec<members::Change>,
    members: &Members,
    wanted: &DesiredMembers,
) {
    let find = |is: fn(MemberRole) -> bool, votes: bool| {
        let found =
            wanted.roles.iter().find(|(node, role)| is(*role) && members.votes(*node) == votes);
        found.map(|(node, _)| *node)
    };
    let old = find(|role| matches!(role, MemberRole::Standby { .. }), true);
    let new = find(|role| matches!(role, MemberRole::Voter { .. }), false);
    let Some((old, new)) = old.zip(new) else { return };
    let is_standby = |node| {
        wanted.roles.iter().any(|it| it.0 == node && matches!(it.1, MemberRole::Standby { .. }))
    };
    changes.retain(|change| match *change {
        members::Change::Remove(node) => !members.votes(node) || !is_standby(node),
        members::Change::Promote(node) => node != new,
        _ => true,
    });
    if members.learns(new) {
        changes.insert(0, members::Change::Replace { old, new });
    }
}

/// Returns the next change needed to bring a node to its desired role, if any.
fn next_change(members: &Members, node: NodeId, role: MemberRole) -> Option<members::Change> {
    let is_member = members.votes(node) || members.learns(node);
    match role {
        MemberRole::Gone | MemberRole::Standby { follows: false } => {
            is_member.then_some(members::Change::Remove(node))
        }
        // A voter becomes a learner by being removed and added again.
        MemberRole::Leaving | MemberRole::Standby { .. } if members.votes(node) => {
            Some(members::Change::Remove(node))
        }
        MemberRole::Learner | MemberRole::Leaving | MemberRole::Standby { .. } if !is_member => {
            Some(members::Change::Add(node, 0))
        }
        MemberRole::Voter { since, .. } if !is_member => Some(members::Change::Add(node, since)),
        MemberRole::Voter { started: true, .. } if members.learns(node) => {
            Some(members::Change::Promote(node))
        }
        _ => None,
    }
}
