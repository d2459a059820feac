//! The control plane: failure detection, membership, shard placement and repair.
//!
//! # Desired state and reconciliation
//!
//! The metadata group is a consensus group that every node replicates. It stores the *desired*
//! state of the cluster: who the members are, which of them vote, and which nodes hold each shard.
//! The *actual* configuration of each group is in that group's own log, and can only be changed by
//! that group's leader. Much like Kubernetes controllers, the control plane repeatedly compares the
//! two and takes one step to close the gap.
//!
//! ```text
//!   failure_detector
//!         | which nodes are up
//!         v
//!      planner --proposes--> metadata group --+--> membership: reconfigures each group
//!                                  ^          +--> shards: creates and removes replicas
//!                                  |                         |
//!                                  +---"move is complete"----+
//! ```
//!
//! [`ControlPlane::tick`] runs this loop on every node, once per heartbeat interval. Every decision
//! is committed to a log before it is acted on. There is no state to hand over when a leader fails:
//! its successor reads the same logs and continues. A proposal that gets lost is simply made again.
//!
//! # Where to look
//!
//! | situation | module |
//! |---|---|
//! | a node stops responding | [`failure_detector`] |
//! | votes or shards need to move, or a member is added or removed | [`planner`], then [`membership`] and [`shards`] |
//! | a node restarts with a damaged log | [`repair`] |
//! | a node restarts with an empty disk | [`eligibility`], then [`replacement`] |
//! | a keyspace is resharded, restored from a backup, or recovered after quorum loss | [`rebuild`] |
//! | checkpoints, scrubbing and key rotation | [`scheduler`], [`scrub`], [`rotation`] |
//!
//! The control plane is not on the data path, so no read or write of a keyspace passes through it.
//! Like the request pipeline, it accesses replicas through the [`ReplicaHost`].
//!
//! This module may use `pipeline`, `host` and the modules below them.

pub(crate) mod eligibility;
pub(crate) mod failure_detector;
pub(crate) mod membership;
mod planner;
mod rebuild;
mod repair;
pub(crate) mod replacement;
pub(crate) mod rotation;
pub(crate) mod scheduler;
mod scrub;
pub(crate) mod shards;

use crate::event::{Action, Member, MemberChange, MemberError, Note, Request, Response};
use crate::host::ReplicaHost;
use crate::host::groups::Selection;
use crate::job::{JobKind, StoredCheckpoint, Unplanned};
use crate::peer::wire::NotProposed;
use crate::pipeline::execute::{ExecuteResult, write_metadata};
use crate::pipeline::protection;
use crate::pipeline::watch_table::WatchTable;
use crate::replica::write::pending::WriteOrigin;
use crate::request::rights::check_change;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use base::{GroupId, NodeId, RequestId, Time};
use bytes::Bytes;
use membership::replies::Replies;
use membership::{MembershipReconciler, promotion};
use metadata::keyspace::KeyspaceChange;
use metadata::member::{Listing, ListingState, Role};
use metadata::state::Metadata;
use metadata::state::change::Change;
use metadata::users::Caller;
use metadata::version::Standing;
use model::Version;
use model::servers::Server;
pub use planner::ReplacementPolicy;
use planner::{DUTIES, Planner, PlannerStep, PlannerView};
pub(crate) use repair::Repair;
use replacement::{Replacements, evict};
use shards::ShardReconciler;

/// The control plane of one node.
#[derive(Debug)]
pub(crate) struct ControlPlane {
    pub(crate) planner: Planner,
    pub(crate) membership: MembershipReconciler,
    pub(crate) replies: Replies,
    pub(crate) shards: ShardReconciler,
    pub(crate) rebuilds: rebuild::RebuildControl,
    pub(crate) repair: Repair,
    pub(crate) replacements: Replacements,
    discard: repair::discard::Discard,
    /// During a graceful shutdown, the deadline for transferring this node's leaderships.
    leaving: Option<Time>,
}

impl ControlPlane {
    pub(crate) fn new(policy: ReplacementPolicy, shards: ShardReconciler, repair: Repair) -> Self {
        Self {
            planner: Planner::new(policy),
            membership: MembershipReconciler::default(),
            replies: Replies::default(),
            shards,
            rebuilds: Default::default(),
            repair,
            replacements: Replacements::default(),
            discard: Default::default(),
            leaving: None,
        }
    }

    /// Takes one step toward the desired state in the metadata. Runs once per heartbeat interval.
    pub(crate) fn tick(
        &mut self,
        host: &mut ReplicaHost,
        watches: &mut WatchTable,
        now: Time,
        out: &mut Vec<Action>,
    ) {
        self.repair.write_marker(out);
        self.repair.check_eligibility(host, now, out);
        self.membership.reconcile(host, now, out);
        move_leaders_off_full_disk(host, now, out);
        self.advance_discard(host, watches, now, out);
        self.shards.reconcile(host, watches, self.repair.damage().is_some(), out);
        for duty in DUTIES {
            self.plan(host, now, out, duty);
        }
        if let Some(change) = protection::inherit::tick(host, now) {
            announce(host, now, [change.encode()], out);
        }
        self.membership.send_removal_notices(host);
        self.membership.verify_own_removal(host);
        repair::request_progress(&mut host.groups, &mut host.net);
    }

    /// Proposes a membership change to the metadata group. Once it commits, the other groups
    /// reconfigure themselves, and [`Replies`] holds the client's response until they are done.
    pub(crate) fn change_members(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        id: RequestId,
        request: &Request,
        change: MemberChange,
        out: &mut Vec<Action>,
    ) -> ExecuteResult {
        let new_member = |host: &mut ReplicaHost, role, peer_urls| {
            let id = NodeId(host.prng.next().max(1));
            Member { role, ..Member::new(id, String::new(), peer_urls) }
        };
        let change = match change {
            MemberChange::Add { peer_urls, learner } => {
                let role = if learner { Role::Learner } else { Role::Standby };
                Change::Join(new_member(host, role, peer_urls))
            }
            MemberChange::Join { peer_urls } => {
                let member = new_member(host, Role::Standby, peer_urls);
                if host.version >= Version::V2 {
                    Change::Arrive(member)
                } else {
                    Change::Join(member)
                }
            }
            MemberChange::AddIfHealthy { peer_urls } => {
                match planner::strict_check::rejection(host, now) {
                    Some(response) => return Ok(Some(response)),
                    None => Change::Join(new_member(host, Role::Standby, peer_urls)),
                }
            }
            MemberChange::Admit(Server { number, peer_url, is_observer, details }) => {
                let listing = Some(Listing { number, state: ListingState::Listed, details });
                let role = if is_observer { Role::Learner } else { Role::Standby };
                let member = Member { listing, ..new_member(host, role, Vec::from([peer_url])) };
                // Reject invalid members before proposing. Nodes dial a new member as soon as its
                // entry is in the log, and a removed server keeps retrying this request.
                if let Some(Err(why)) =
                    host.metadata().map(|it| it.members().check_new_member(&member))
                {
                    return Ok(Some(Response::Unchanged(why)));
                }
                Change::Join(member)
            }
            MemberChange::Reconfigure(change) => {
                Change::Reconfigure { change, seed: host.prng.next() }
            }
            MemberChange::Drain(node) => Change::Drain { node, on: true },
            MemberChange::Promote(node) if promotion::is_learner_behind(&host.groups, node) => {
                return Err(NotProposed::LearnerBehind.into());
            }
            MemberChange::Promote(node) => Change::Promote(node),
            MemberChange::Retire { node, kept } => Change::Retire { node, kept },
            MemberChange::Readmit { former, peer_urls } => {
                // A node may only readmit a peer that left voluntarily. It must not undo a removal
                // by an administrator.
                let may_return = |it: &Metadata| {
                    it.members().gone(former) == Some(&peer_urls)
                        && (request.caller != Caller::Node || it.members().has_retired(former))
                };
                if !host.metadata().is_some_and(may_return) {
                    return Ok(Some(Response::Unchanged(MemberError::Unknown)));
                }
                let change = MemberChange::Join { peer_urls };
                return self.change_members(host, now, id, request, change, out);
            }
            MemberChange::Update { node, peer_urls } => Change::Move { node, peer_urls },
            MemberChange::RaiseVersion(version) => Change::RaiseVersion(version),
            MemberChange::Remove(node) => Change::Remove { node, dead: false },
            MemberChange::Evict(node) => return evict(host, now, id, request, node, out),
        };
        if let Change::Remove { .. } | Change::Reconfigure { .. } | Change::Retire { .. } = change {
            host.requests.admit(now, id, request, GroupId::METADATA, change.encode().len())?;
            let until = host.requests.reply_by(now, request);
            let check = planner::quorum_check::QuorumCheck { id, change, began: now, until };
            self.plan(host, now, out, |planner, view, steps| {
                planner.check_quorum(view, check, steps)
            });
            return Ok(None);
        }
        write_metadata(host, now, id, request, &change, out)
    }

    /// Starts a change to a keyspace or to shard placement.
    pub(crate) fn change_keyspaces(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        id: RequestId,
        request: &Request,
        change: KeyspaceChange,
        out: &mut Vec<Action>,
    ) -> ExecuteResult {
        let change = match change {
            KeyspaceChange::Remove(keyspace) => Change::DeleteKeyspace(keyspace),
            KeyspaceChange::Drain { node, on } => Change::Drain { node, on },
            KeyspaceChange::Offline { node, on } => Change::Offline { node, on },
            KeyspaceChange::Replicate { keyspace, replicas } => {
                Change::Replicate { keyspace, replicas }
            }
            KeyspaceChange::RememberAcls(seen) => Change::RememberAcls(seen),
            KeyspaceChange::SetQuota { keyspace, quota } => Change::SetQuota { keyspace, quota },
            KeyspaceChange::Place { group, mut nodes } => {
                nodes.sort_unstable();
                host.requests.admit(now, id, request, GroupId::METADATA, 0)?;
                self.plan(host, now, out, |planner, view, steps| {
                    planner.move_shard(view, (id, group, nodes), steps);
                });
                return Ok(None);
            }
            KeyspaceChange::UpdateRebuild(rebuild, update) => {
                Change::UpdateRebuild(rebuild, update)
            }
            KeyspaceChange::Create(keyspace) => {
                let wanted = Unplanned { keyspace, rebuild: None, check: Default::default() };
                return self.place(host, now, id, request, wanted, out);
            }
            KeyspaceChange::BeginRebuild(keyspace, plan, check) => {
                let wanted = Unplanned { keyspace, rebuild: Some(plan), check };
                return self.place(host, now, id, request, wanted, out);
            }
        };
        write_metadata(host, now, id, request, &change, out)
    }

    /// Passes a new or rebuilt keyspace to the planner, which places its shards.
    fn place(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        id: RequestId,
        request: &Request,
        wanted: Unplanned,
        out: &mut Vec<Action>,
    ) -> ExecuteResult {
        host.requests.admit(now, id, request, GroupId::METADATA, 0)?;
        self.plan(host, now, out, |planner, view, steps| {
            planner.create_keyspace(view, id, wanted, steps)
        });
        Ok(None)
    }

    /// Starts the new replicas whose initial checkpoints have been written.
    pub(crate) fn on_shards_created(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        all: Vec<StoredCheckpoint>,
        out: &mut Vec<Action>,
    ) {
        for kept in all {
            let group = kept.contents.group;
            host.disk.space.on_checkpoint(group);
            // A node that may have lost its disk cannot know how it voted before.
            let non_voting = !self.repair.may_vote();
            let is_damaged = self.repair.damage().is_some();
            self.shards.start_replica(host, now, kept, non_voting, is_damaged, out);
            self.repair.on_new_replica(host, now, group, &self.shards, out);
        }
        self.membership.on_new_replica();
        self.shards.write_first_checkpoints(host, out);
    }

    /// Runs one planner duty against a view of this node, then executes the steps that it produces.
    fn plan(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        out: &mut Vec<Action>,
        duty: impl FnOnce(&mut Planner, &PlannerView<'_>, &mut Vec<PlannerStep>),
    ) {
        let Some(metadata) = host.metadata() else { return };
        let changing = metadata.members().transitions().map(|(node, _)| node);
        let view = PlannerView {
            now,
            host,
            metadata,
            members: metadata.members(),
            keyspaces: metadata.keyspaces(),
            shards: &self.shards,
            undecided: changing.filter(|node| metadata.awaits_role(*node)).collect(),
            leaving: self.leaving.is_some(),
        };
        let mut steps = Vec::new();
        duty(&mut self.planner, &view, &mut steps);
        steps.into_iter().for_each(|step| run_step(host, now, step, out));
    }

    /// Starts a graceful shutdown by transferring all leaderships.
    pub(crate) fn begin_shutdown(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        out: &mut Vec<Action>,
    ) {
        self.leaving.get_or_insert(now + host.election_timeout() * 2);
        host.for_all_replicas(now, out, |replica, turn| replica.transfer_leadership(turn, None));
    }

    /// Reports that the node is ready to stop once it has transferred every leadership that it can,
    /// or the deadline has passed. A transfer in progress extends the deadline, because the
    /// transferee's disk may be slow.
    pub(crate) fn check_shutdown(&mut self, host: &ReplicaHost, now: Time, out: &mut Vec<Action>) {
        let Some(until) = self.leaving else { return };
        let logs = || host.groups.iter().map(|(_, replica)| &replica.log);
        let leads = logs().any(|log| log.leads() && !log.members().is_alone(log.me));
        if leads && now < until {
            return;
        }
        if leads && logs().any(|log| log.protocol().status().transfer.is_some()) {
            self.leaving = Some(now + host.election_timeout());
        } else {
            self.leaving = None;
            out.push(Action::Note(Note::Left));
        }
    }

    /// Panics if an invariant is violated. Called by tests and the simulator between lane steps.
    pub(crate) fn validate(&self, host: &ReplicaHost) {
        self.planner.validate();
        self.membership.validate();
        self.shards.validate(host);
        self.repair.validate();
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        [self.replies.deadline(), self.rebuilds.deadline()]
            .into_iter()
            .fold(self.leaving, base::time::earliest)
    }
}

fn run_step(host: &mut ReplicaHost, now: Time, step: PlannerStep, out: &mut Vec<Action>) {
    // Recheck permissions, because the node may have learned about users while the request was
    // waiting.
    if let PlannerStep::Prepare(id, _) | PlannerStep::Respond(id, _) = step
        && let Some(Err(why)) =
            host.groups.users().map(|it| check_change(it, host.requests.caller(id)))
    {
        return host.requests.fail(id, why);
    }
    match step {
        PlannerStep::Change(id, change) if host.requests.has(id) => {
            let body = change.encode_for(host.requests.caller(id));
            host.with_replica(now, out, GroupId::METADATA, |replica, turn| {
                replica.write(turn, WriteOrigin::Client(id), body);
            });
        }
        // The request has expired.
        PlannerStep::Change(..) => {}
        PlannerStep::Prepare(id, change) => {
            let body = change.encode_for(host.requests.caller(id));
            announce(host, now, [body], out);
        }
        PlannerStep::Announce(changes) => {
            announce(host, now, changes.iter().map(Change::encode), out)
        }
        PlannerStep::Plan(planning) => out.push(Action::job(JobKind::Plan(Box::new(planning)))),
        PlannerStep::TransferLeadership(group, to) => {
            host.with_replica(now, out, group, |it, turn| it.transfer_leadership(turn, Some(to)));
        }
        PlannerStep::Respond(id, response) => {
            host.requests.complete(id, host.groups.served_locally(GroupId::METADATA), response)
        }
        PlannerStep::Monitor(nodes) => nodes.into_iter().for_each(|node| host.monitor(now, node)),
        PlannerStep::Note(note) => out.push(Action::Note(note)),
    }
}

/// Proposes the migration, if one is pending and this node leads the metadata group.
pub(crate) fn maybe_migrate(host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
    if host.standing == Standing::Migrating && host.groups.leads(GroupId::METADATA) {
        let change = Change::Migrate { from: host.version, to: host.own.supported.newest };
        announce(host, now, [change.encode()], out);
    }
}

/// Proposes encoded changes to the metadata group without waiting for the outcome. Does nothing if
/// the group has no leader.
fn announce(
    host: &mut ReplicaHost,
    now: Time,
    bodies: impl IntoIterator<Item = Bytes>,
    out: &mut Vec<Action>,
) {
    host.with_replica(now, out, GroupId::METADATA, |replica, turn| {
        if replica.log.leader().is_some() {
            bodies.into_iter().for_each(|it| replica.write(turn, WriteOrigin::Housekeeping, it));
        }
    });
}

/// Transfers this node's leaderships to members with free space while its own disk is full. The
/// transferee is chosen at random, so that if a lagging member cannot take over, a later attempt
/// tries a different one.
fn move_leaders_off_full_disk(host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
    let reachable = host.net.links.neighbours().filter(|peer| host.net.links.reaches(now, *peer));
    host.disk.space.on_tick(reachable.collect());
    if !host.disk.space.should_transfer_leadership(now, host.election_timeout()) {
        return;
    }
    let random = host.prng.next();
    host.for_replicas(Selection::Awake, now, out, |replica, turn| {
        let members = replica.log.members();
        let mut targets = members.voters();
        targets.retain(|voter| turn.space.has_space(*voter));
        let target =
            random.checked_rem(targets.len() as u64).and_then(|at| targets.get(at as usize));
        if let Some(target) = target
            .filter(|_| turn.space.is_enough(replica.log.me, replica.log.sender.group, members))
        {
            replica.transfer_leadership(turn, Some(*target));
        }
    });
}
