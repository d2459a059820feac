//! The control plane: membership, placement, shard moves and repair.
//!
//! ```text
//!   planner --changes--> metadata group --+--> membership: the members of each group, and the peers
//!                                         +--> shards: which replicas this node runs
//! ```
//!
//! It is a caller of the [`ReplicaHost`], like the request pipeline. No read or write of a keyspace passes through it.
//!
//! It also detects failed nodes and schedules background jobs. It may use `pipeline`, `host` and the folders below them.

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
use model::Version;
use model::servers::Server;
pub use planner::RepairPolicy;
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
    /// During a graceful shutdown: until when the node waits for others to take over its leaderships.
    leaving: Option<Time>,
}

impl ControlPlane {
    pub(crate) fn new(policy: RepairPolicy, shards: ShardReconciler, repair: Repair) -> Self {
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

    /// Takes one step towards the state that the metadata describes. Runs once per heartbeat interval.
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

    /// Has the metadata record a membership change. The groups follow, and [`Replies`] waits for them.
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
                match planner::strict_check::refusal(host, now) {
                    Some(response) => return Ok(Some(response)),
                    None => Change::Join(new_member(host, Role::Standby, peer_urls)),
                }
            }
            MemberChange::Admit(Server { number, peer_url, is_observer, details }) => {
                let listing = Some(Listing { number, state: ListingState::Listed, details });
                let role = if is_observer { Role::Learner } else { Role::Standby };
                let member = Member { listing, ..new_member(host, role, Vec::from([peer_url])) };
                // Nodes dial the member of an entry before they apply it, and a removed server asks again and again.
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
            MemberChange::Promote(node) if promotion::lacks_data(&host.groups, node) => {
                return Err(NotProposed::LearnerBehind.into());
            }
            MemberChange::Promote(node) => Change::Promote(node),
            MemberChange::Retire { node, kept } => Change::Retire { node, kept },
            MemberChange::Readmit { former, peer_urls } => {
                // A node vouches only for a peer that has left by itself. An administrator's removal must hold.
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

    /// Starts a change of the keyspaces or of their placement.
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

    /// Has the shards of a new or a rebuilt keyspace placed.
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

    /// The first checkpoints of new replicas are on disk.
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
            // A node that may have lost a disk does not know how it has voted.
            let non_voting = !self.repair.may_vote();
            let is_damaged = self.repair.damage().is_some();
            self.shards.start_replica(host, now, kept, non_voting, is_damaged, out);
            self.repair.on_new_replica(host, now, group, &self.shards, out);
        }
        self.membership.on_new_replica();
        self.shards.write_first_checkpoints(host, out);
    }

    /// Shows the node to the planner, and runs the steps that it returns.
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

    /// Begins a graceful shutdown: transfers all leaderships.
    pub(crate) fn begin_shutdown(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        out: &mut Vec<Action>,
    ) {
        self.leaving.get_or_insert(now + host.election_timeout() * 2);
        host.for_all_replicas(now, out, |replica, turn| replica.transfer_leadership(turn, None));
    }

    /// Reports that the node may stop once it leads no group that another node could lead, or the time is over.
    /// A running transfer extends the time, because the target's disk may be slow.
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

    /// Stops the process on a violation. For tests and the simulator, between two steps of the lane.
    pub(crate) fn validate(&self, host: &ReplicaHost) {
        self.planner.validate();
        self.membership.validate();
        self.shards.validate(host);
        self.repair.validate();
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        base::time::earliest(self.leaving, self.replies.deadline())
    }
}

fn run_step(host: &mut ReplicaHost, now: Time, step: PlannerStep, out: &mut Vec<Action>) {
    // The node may have learned of the users while the request waited.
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
        PlannerStep::HandOver(group, to) => {
            host.with_replica(now, out, group, |it, turn| it.transfer_leadership(turn, Some(to)));
        }
        PlannerStep::Respond(id, response) => {
            host.requests.complete(id, host.groups.served_locally(GroupId::METADATA), response)
        }
        PlannerStep::Monitor(nodes) => nodes.into_iter().for_each(|node| host.monitor(now, node)),
        PlannerStep::Note(note) => out.push(Action::Note(note)),
    }
}

/// Proposes encoded changes to the metadata group if it has a leader. Nothing waits for their outcome.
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

/// While this node's disk is full, transfers its leaderships to members that have space. The target is random:
/// one that is far behind cannot take over, and the next attempt should ask another.
fn move_leaders_off_full_disk(host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
    let reachable = host.net.links.neighbours().filter(|peer| host.net.links.reaches(now, *peer));
    host.disk.space.on_tick(reachable.collect());
    if !host.disk.space.should_hand_over(now, host.election_timeout()) {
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
