//! Makes the members of each group and the peers of this node match the metadata, and stops a removed node.
//!
//! The metadata only says who should vote; each group must get there through its own log without losing its quorum. So
//! the leader of a group proposes one change at a time. It adds a node as a learner, and promotes it when it has caught
//! up. It removes a live voter only after it has heard a quorum of the others. A group first logs the index of the
//! metadata that it follows, so that a later leader with an older copy does not undo the change.
//!
//! A removed node may never get the entry that removes it, and a group may still need its vote. So it runs until its
//! groups have notified it. It believes a notice only if its own metadata agrees, or a member that it knows confirms
//! it.
//!
//! The submodules decide what clients see during a change, and in which order a member gets its votes.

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

/// How many election timeouts a removed node that does not vote in `default` waits for that group's notice.
const NOTICE_ELECTIONS: u32 = 20;

/// A removed member that is heard in so many ticks is reported. One that cooperates stops after a few.
const IGNORED_NOTICES_MAX: u32 = 100;

/// After so many election timeouts without a step, a move is reported as stalled.
const STALLED_MOVE_ELECTIONS: u32 = 20;
/// After a move has waited so many election timeouts, a retired voter leaves the shard before its successor votes.
const RETIRED_VOTER_ELECTIONS: u32 = 5;
/// For so many election timeouts after its last query, a standby that repairs its log follows `default`.
const REPAIR_ELECTIONS: u32 = 5;

/// How far this node has carried out the membership that the metadata describes.
#[derive(Debug, Default)]
pub(crate) struct MembershipReconciler {
    /// The applied index of the metadata at which all local groups last matched it.
    reconciled: Index,
    /// Removed members that were heard since the last tick, with the nonce of their question.
    former_members: BTreeMap<NodeId, u64>,
    /// For each of those that no group needs, in how many ticks it was heard. Only members that the metadata remembers as
    /// removed are kept.
    ticks_after_removal: BTreeMap<NodeId, u32>,
    /// The nodes that repair their replica of `default`, and when each last asked for its position.
    repairing: BTreeMap<NodeId, Time>,
    /// An unverified message has claimed since the last tick that this node was removed.
    removal_claimed: bool,
    /// Sent only to known members, so a notice that repeats it comes from one. Never 0, which unasked notices have (I242).
    nonce: Option<u64>,
    /// The groups that have verifiably removed this node.
    removed_from: BTreeSet<GroupId>,
    /// When this node learned that the metadata group has removed it. Set exactly if `removed_from` has that (I242).
    removed_at: Option<Time>,
    /// False at the first tick. The changes that it finds are from before this process, and are not logged again.
    reports_changes: bool,
}

impl MembershipReconciler {
    /// Updates the peers, and takes one step in each group whose members differ from the metadata.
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
        // A dormant replica never matches, and must act on that only while it leads.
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

    /// A node repairs its replica of `default`. It says so at every tick.
    pub(crate) fn on_position_query(&mut self, now: Time, from: NodeId) {
        self.repairing.insert(from, now);
    }

    /// Has the leader of `default` reconcile it when a standby's repair begins or ends, which changes no metadata. It
    /// looks at the learners, because an earlier leader may have added one whose queries this node has never got.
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

    /// What the metadata wants, except that a standby gets the log for its repair: it may have been a voter.
    fn wanted(&self, metadata: &Metadata, group: GroupId) -> DesiredMembers {
        let mut wanted = metadata.wanted(group);
        for (node, role) in &mut wanted.roles {
            if let MemberRole::Standby { follows } = role {
                *follows |= self.repairing.contains_key(node);
            }
        }
        wanted
    }

    /// Stops the process on a violation.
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

    /// The peers are the members, and former members as long as a group may need them or they are heard.
    fn update_peers(&self, host: &mut ReplicaHost, out: &mut Vec<Action>) {
        if host.groups.get(GroupId::METADATA).is_some_and(|it| it.reads.has_recovered()) {
            host.net.peers.remembered.clear();
        }
        let Some((metadata, replica)) = host.metadata().zip(host.groups.get(GroupId::METADATA))
        else {
            return;
        };
        // After a restart the node may need a new member to learn that its addition is committed.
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
        if metadata.members().all_gone().next().is_some() {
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

    /// Reports once that a removed member keeps sending, because its certificate should then be revoked.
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

    /// Remembers the sender of a frame if it was removed, so that the next tick notifies it.
    pub(crate) fn on_frame(&mut self, host: &ReplicaHost, from: NodeId) {
        if host.metadata().is_some_and(|it| it.members().gone(from).is_some()) {
            self.former_members.entry(from).or_default();
        }
    }

    /// A node asks whether a group has removed it. The next tick answers. For a shard that was deleted or has
    /// moved, the metadata answers at once: the node may know none of its replicas.
    pub(crate) fn on_verify_removal(
        &mut self,
        host: &mut ReplicaHost,
        from: NodeId,
        group: GroupId,
        nonce: u64,
    ) {
        let Some(asked) = self.former_members.get_mut(&from) else { return };
        *asked = nonce;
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

    /// Notifies former members of the groups that have removed them. A follower that cannot tell sends its leader's
    /// address instead.
    pub(super) fn send_removal_notices(&mut self, host: &mut ReplicaHost) {
        for (node, nonce) in core::mem::take(&mut self.former_members) {
            // The successor precedes the notices, so that a node on an empty disk starts again, and does not stop for
            // good.
            if let Some(metadata) = host.metadata()
                && let Some(successor) = metadata.members().successor(node)
            {
                let members = metadata.members().all().cloned().collect();
                host.net.send(node, PeerMessage::Successor { node: successor.id, members });
            }
            for (group, Replica { log, .. }) in host.groups.iter() {
                let leader = log.leader().and_then(|leader| host.net.peers.get(leader));
                // The node believes only members that it knows, and all leaders may have joined after it.
                let is_current = |it: &Metadata| {
                    group == GroupId::METADATA
                        || group == GroupId::DEFAULT
                            && host.groups.holds(group)
                            && is_settled(log)
                            && log.members().by() >= it.members().roles_changed().0
                };
                let knows =
                    log.protocol().status().serves || host.metadata().is_some_and(is_current);
                // The last notice stops the node, and a script takes that for the end of its removal.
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

    /// A group has removed this node. After the metadata group has, the node hands over its leaderships, because
    /// its metadata is no longer updated. After all groups have, it stops.
    pub(crate) fn on_removal_notice(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        group: GroupId,
        nonce: u64,
        out: &mut Vec<Action>,
    ) {
        let known = host.metadata().is_some_and(|it| it.members().gone(host.own.me).is_some());
        // The node asks again even after a verified notice, because the remaining groups may not hear this node.
        self.removal_claimed |= self.nonce != Some(nonce);
        if !known && self.nonce != Some(nonce) {
            return;
        }
        self.removed_from.insert(group);
        let removed_at = (group == GroupId::METADATA).then_some(now);
        self.removed_at = self.removed_at.or(removed_at);
        // All voters of `default` may have joined after this node, which believes only members that it knows. A leader
        // that still needed its vote would have brought its log up to date meanwhile.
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
                // The next voter by id: two removed nodes that chose the most up-to-date follower could pass the
                // leadership back and forth for ever.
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

    /// After an unverified notice, asks the known members at their known addresses whether it is true.
    pub(super) fn verify_own_removal(&mut self, host: &mut ReplicaHost) {
        if !core::mem::take(&mut self.removal_claimed) {
            return;
        }
        let nonce = *self.nonce.get_or_insert_with(|| host.prng.next().max(1));
        let Some(replica) = host.groups.get(GroupId::METADATA) else { return };
        let Some(metadata) = replica.machine().metadata() else { return };
        // A node that has just started may know only the configuration in its log, or its initial cluster.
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

/// Compares the voters of the metadata group and of `default` with the metadata, if both have committed theirs and a
/// comparison can find something new.
fn vote_progress(host: &ReplicaHost, now: Time) -> Option<VoteProgress> {
    let metadata = host.metadata()?;
    if host.votes.compared == metadata.applied() && host.votes.moving.is_empty() {
        return None;
    }
    let wanted: BTreeSet<NodeId> =
        metadata.members().with_role(Role::Voter).map(|it| it.id).collect();
    // A leader that is losing its vote must go on planning, although its replica of `default` is dormant.
    let is_leaving_leader =
        host.groups.get(GroupId::METADATA)?.log.leads() && !wanted.contains(&host.own.me);
    let mut moving = Vec::new();
    for group in [GroupId::METADATA, GroupId::DEFAULT] {
        // A replica that `default` has dropped may never learn that this is committed.
        if group == GroupId::DEFAULT && is_leaving_leader && is_excluded_from_default(host, now) {
            continue;
        }
        let is_current = host.groups.holds(group) || is_leaving_leader;
        let log = &host.groups.get(group).filter(|it| is_current && is_settled(&it.log))?.log;
        moving.extend(wanted.symmetric_difference(&log.members().voters().into_iter().collect()));
    }
    Some(VoteProgress { compared: metadata.applied(), moving })
}

/// Whether the leader of `default` says that this node is not in that group.
pub(crate) fn is_excluded_from_default(host: &ReplicaHost, now: Time) -> bool {
    host.net.links.default_lead(now).is_some_and(|(_, lead)| !lead.includes)
}

/// Marks the replica of `default` as dormant while the group does not keep it current. Once the leader confirms that,
/// its timers stop: it may have missed the loss of its vote, and would campaign for ever.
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

/// Passes a changed configuration to the election coordinator and, if it `reports`, the node's log.
fn publish_members(replica: &mut Replica, turn: &mut TurnContext<'_>, reports: bool) {
    let group = replica.log.sender.group;
    let members = replica.log.members();
    let is_new = replica.leadership.coordinator.on_members(members);
    // Each join changes the metadata group, and the voters are enough to tell of it.
    if is_new && reports && (group != GroupId::METADATA || members.votes(replica.log.me)) {
        turn.out.push(Action::Note(Note::Members { group, members: members.clone() }));
    }
}

/// Whether a group has committed its newest configuration, and that is not joint.
pub(super) fn is_settled(log: &ReplicatedLog) -> bool {
    let protocol = log.protocol();
    let members = log.members();
    protocol.roster().since() <= protocol.status().commit
        && !members.is_joint()
        && !members.voters().is_empty()
}

/// Whether a group has committed the configuration that the metadata wants.
pub(super) fn has_members(log: &ReplicatedLog, wanted: &DesiredMembers) -> bool {
    let members = log.members();
    is_settled(log)
        && base::mutant!(LeaderFollowsStalePlacement, members.by() == wanted.by, true)
        && wanted.roles.iter().all(|(node, role)| next_change(members, *node, *role).is_none())
}

/// A voter of the group that is no member of the cluster any more, and does not answer.
fn retired_voter(host: &ReplicaHost, now: Time, group: GroupId) -> Option<NodeId> {
    let members = host.metadata()?.members();
    let voters = host.groups.get(group)?.log.members().voters();
    voters.into_iter().find(|id| !members.has(*id) && !host.net.reaches(now, *id))
}

/// If the replica leads, proposes one change towards the wanted configuration. It promotes none of `waiting`.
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
        // A leader that is cut off from the metadata cannot know that it should report anything.
        match replica.log.leader().filter(|_| is_shard && replica.log.members().by() < wanted.by) {
            Some(leader) => note_obstacle(replica, turn, MoveObstacle::LeaderUninformed(leader)),
            None => replica.move_wait = None,
        }
        return;
    }
    let members = replica.log.members();
    if members.by() < wanted.by {
        // The group first logs the metadata index that it acts on, so that a later leader with older metadata
        // does not undo the move.
        replica.change_members(turn, members::Change::Follow(wanted.by));
        return;
    }
    if base::mutant!(LeaderFollowsStalePlacement, members.by() > wanted.by, false) {
        base::sometimes!(StaleMetadataIgnored);
        return;
    }
    let changes = wanted.roles.iter().filter_map(|(node, role)| next_change(members, *node, *role));
    let mut changes: Vec<_> = changes.collect();
    // In the groups of all members a removal is urgent: a member that is gone still counts in their quorums.
    if is_shard {
        order_move(&mut changes, turn, members, wanted);
    }
    replace_instead_of_removing(&mut changes, members, wanted);
    if !is_shard && let Some(old) = leaving_voter(&changes, members) {
        promote_in_place_of(old, &mut changes);
    }
    // The new replica may be repairing its log, which needs a report from every voter. A retired one never reports.
    let patience = replica.log.election_timeout * RETIRED_VOTER_ELECTIONS;
    if replica.move_wait.is_some_and(|it| turn.now.since(it.since) >= patience) {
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

/// Whether a group is known to commit without this node. A voter that has just begun to hang counts as live for a
/// while, so only those count that were heard after `since`.
fn can_spare(log: &ReplicatedLog, turn: &TurnContext<'_>, node: NodeId, since: Time) -> bool {
    let links = &turn.connectivity;
    let is_live = |id| id == log.me || links.reaches(turn.now, id);
    if !log.members().votes(node) || !is_live(node) {
        return true;
    }
    let is_confirmed = |id| id == log.me || is_live(id) && links.heard(id) > Some(since);
    let next = log.members().changed(members::Change::Remove(node));
    next.is_ok_and(|next| next.settled().are_enough(is_confirmed))
}

/// A shard gets each new replica before it loses an old one, and loses those that do not answer first. Once it has as
/// many voters as it should, a new one takes the vote of an old one, so that a move never needs more than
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

/// The first voter that these changes remove.
fn leaving_voter(changes: &[members::Change], members: &Members) -> Option<NodeId> {
    changes.iter().find_map(|change| match *change {
        members::Change::Remove(node) if members.votes(node) => Some(node),
        _ => None,
    })
}

/// Lets each promotion take the vote of `old`. Beside a voter that is gone, a new one would be needed for every quorum.
fn promote_in_place_of(old: NodeId, changes: &mut [members::Change]) {
    for change in changes {
        if let members::Change::Promote(new) = *change {
            *change = members::Change::Replace { old, new };
        }
    }
}

/// Why a shard's leader cannot take the next step of a move.
fn obstacle_to(
    next: Option<members::Change>,
    replica: &Replica,
    turn: &TurnContext<'_>,
) -> MoveObstacle {
    let refusal = next.and_then(|it| replica.log.protocol().would(turn.group_time, it).err());
    match refusal {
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

/// Records what a move waits for, and logs that once it has lasted.
fn note_obstacle(replica: &mut Replica, turn: &mut TurnContext<'_>, obstacle: MoveObstacle) {
    let since = replica.move_wait.map_or(turn.now, |it| it.since);
    let is_stalled = turn.now.since(since) >= replica.log.election_timeout * STALLED_MOVE_ELECTIONS;
    let wait = MoveWait { since, obstacle, is_stalled };
    if replica.move_wait.replace(wait) != Some(wait) && is_stalled {
        let group = replica.log.sender.group;
        turn.out.push(Action::Note(Note::MoveStalled { group, obstacle }));
    }
}

/// A voter that is now a standby keeps its vote until its successor has caught up. Then one change moves the vote, so
/// the number of voters never falls, and no quorum needs the successor before it votes.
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

/// The change that brings a node closer to its role.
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
