//! Runs the checkers that do not depend on clients. After every turn, they compare what the nodes
//! have applied and reported.

use crate::check::online::agree::AgreementChecker;
use crate::check::online::memory::MemoryChecker;
use crate::check::online::replicas::{ReplicaCountChecker, VoterCountChecker};
use crate::check::online::retransmission::RetransmissionChecker;
use crate::hardware::host::Host;
use crate::params::Params;
use crate::record::applied_log::AppliedLogs;
use crate::record::counts::Counts;
use crate::record::history::Timestamp;
use crate::record::{Violation, name};
use base::{GroupId, NodeId};
use consensus::kind::ProtocolKind;
use metadata::member::Role;
use metadata::state::Metadata;
use node::event::{AutomaticStep, Note};
use node::lane::Lane;
use std::collections::{BTreeMap, BTreeSet};

/// The checkers that are active in every run, regardless of its workloads.
#[derive(Debug)]
pub(crate) struct Invariants {
    pub(crate) logs: AppliedLogs,
    pub(crate) agreement: AgreementChecker,
    pub(crate) memory: MemoryChecker,
    /// Only enabled in high-latency runs.
    pub(crate) retransmission: Option<RetransmissionChecker>,
    /// Checks the replica counts of shards whose replication factor is fixed.
    pub(crate) replicas: ReplicaCountChecker,
    pub(crate) voters: VoterCountChecker,
    voters_wanted: usize,
    /// Whether the run changes the cluster membership. Otherwise only shard moves change a group's
    /// members.
    changes_members: bool,
    /// Whether the membership has changed because a disk was lost.
    has_replacements: bool,
    /// Whether `default` started from a restored state.
    is_restored: bool,
    /// The metadata indexes of the role changes after which a surplus vote was removed. The set
    /// ensures that a repeated proposal counts only once.
    surplus_votes: BTreeSet<base::Index>,
}

impl Invariants {
    pub(super) fn new(params: &Params) -> Self {
        Self {
            logs: AppliedLogs::default(),
            agreement: AgreementChecker::default(),
            memory: MemoryChecker::new(params.memory),
            retransmission: params.is_far().then(RetransmissionChecker::default),
            replicas: ReplicaCountChecker::default(),
            voters: VoterCountChecker::default(),
            voters_wanted: match params.repair.voters.map_or(usize::MAX, usize::from) {
                // With four voters in three zones, one zone would hold half of the votes.
                4 if params.zones == 3 => 3,
                wanted => wanted,
            },
            changes_members: params.changes_members(),
            has_replacements: false,
            is_restored: params.impatient.is_some_and(|it| it.is_restored),
            surplus_votes: BTreeSet::new(),
        }
    }

    /// Records that a member has lost its disk, so the cluster will retire its ID.
    pub(super) fn on_disk_lost(&mut self, node: NodeId) {
        self.has_replacements = true;
        self.replicas.on_given_up(node);
        self.voters.on_removal_requested();
    }

    /// Compares the entries and states that a turn produced with those of other nodes.
    pub(super) fn after_turn(
        &mut self,
        node: usize,
        host: &mut Host,
        at: Timestamp,
    ) -> Vec<Violation> {
        let mut found = Vec::new();
        let mut has_new_metadata = false;
        host.applied_entries(|group, entry| {
            has_new_metadata |= group == base::GroupId::METADATA;
            found.extend(self.logs.record(node, group, entry, at));
        });
        // Validate only the control state here. The whole lane is validated later, when no move or
        // transition is in progress.
        if let Some(lane) = &host.lane {
            lane.validate_control();
            if has_new_metadata && let Some(metadata) = lane.metadata() {
                metadata.validate();
            }
        }
        host.new_states(|group, index, hash| {
            found.extend(self.agreement.state(node, group, index, hash))
        });
        found
    }

    /// Returns true if a shard was created after the host's process started, in which case the host
    /// cannot have lost any of its data.
    fn is_newer_than_process(&self, group: GroupId, host: &Host) -> bool {
        let metadata = host.lane.as_ref().and_then(|lane| lane.metadata());
        let Some(shard) = metadata.and_then(|it| it.keyspaces().shard(group)) else { return false };
        let mut entries = self.logs.of(GroupId::METADATA).iter();
        entries
            .rfind(|it| it.entry.index == shard.made)
            .is_some_and(|it| it.at.time > host.started_at)
    }

    /// Allows the removal of a surplus vote. When members die or are drained, the zone constraints
    /// may allow fewer voters, and each such change may remove one vote.
    fn on_surplus_vote(&mut self, metadata: &Metadata) {
        let voters = metadata.members().with_role(Role::Voter).count();
        if (3..metadata.members().voters_limit()).contains(&metadata.members().voters_max())
            && (4..=self.voters_wanted).contains(&voters)
            && self.surplus_votes.insert(metadata.members().roles_changed())
        {
            self.voters.on_removal_requested();
        }
    }

    /// Checks a note emitted by a node. `nodes` maps node IDs to node indexes.
    pub(super) fn on_note(
        &mut self,
        node: usize,
        host: &Host,
        note: &Note,
        nodes: &BTreeMap<NodeId, usize>,
    ) -> Option<Violation> {
        let lane = host.lane.as_ref()?;
        let wrong = |checker, what| Some(Violation::new(checker, format!("{} {what}", name(node))));
        match note {
            Note::Lead { group, leader, .. }
                if *leader == Some(host.id)
                    && host.checkpoints.lost_data
                    && !self.is_newer_than_process(*group, host) =>
            {
                wrong("repair", format!("became leader of {group} before its log was repaired"))
            }
            Note::Lead { group, term, leader: Some(leader) } => {
                // In Multi-Paxos, two proposers with different views of the membership may use
                // ballots with the same round.
                let moves =
                    self.changes_members || self.has_replacements || *group > GroupId::DEFAULT;
                let shared = moves && lane.protocol(*group) == Some(ProtocolKind::Paxos);
                self.agreement.leader(node, *group, *term, *nodes.get(leader).filter(|_| !shared)?)
            }
            // A restored checkpoint has no membership, so it differs from the checkpoint that a
            // node later writes for the same state.
            Note::Installed { group: GroupId::DEFAULT, index: base::Index(1), .. }
                if self.is_restored =>
            {
                None
            }
            Note::Checkpoint { group, .. } | Note::Installed { group, .. } => {
                lane.validate_jobs();
                lane.validate_values(*group);
                let (index, whole) = lane.checkpoint_hash(*group)?;
                let hash = host.disk.canonical_hash(*group, whole).unwrap_or(whole);
                self.agreement.checkpoint(node, *group, index, hash)
            }
            Note::Ready if host.lost_as.is_some() => {
                wrong("replacement", premature_ready(host, lane)?.into())
            }
            Note::Assigned { group, .. } => {
                let keyspace = lane.metadata()?.keyspaces().of_shard(*group)?;
                if keyspace.has_automatic_replicas {
                    self.replicas.on_automatic(*group, keyspace.replicas);
                }
                None
            }
            Note::Repair(AutomaticStep::Vote { from: Some(_), to: None, .. }) => {
                self.on_surplus_vote(lane.metadata()?);
                None
            }
            Note::RemovedWithoutDrain { node } => {
                self.replicas.on_given_up(*node);
                None
            }
            Note::Members { group, members } if self.changes_members && lane.leads(*group) => {
                // A new leader may report a membership that is older than an uncommitted one, so
                // only count its voters once its whole log is committed.
                let is_current = lane
                    .protocol_status(*group)
                    .is_some_and(|it| it.serves && it.commit == it.last);
                let voters =
                    is_current.then(|| self.voters.on_members(*group, members, self.voters_wanted));
                voters.flatten().or(self.replicas.on_members(*group, members))
            }
            Note::RolledBack { group, why } if !host.checkpoints.may_be_older(*group) => {
                wrong("corruption", format!("reported a disk rollback that did not happen: {why}"))
            }
            Note::Contradicted { group, index, .. } => wrong(
                "agree",
                format!("detected that the replicas of {group} diverged at entry {index}"),
            ),
            Note::Unreadable { group, why } => {
                wrong("checkpoint", format!("failed to read a checkpoint of {group}: {why}"))
            }
            _ => None,
        }
    }

    /// Stores the number of comparisons in `counts`.
    pub(crate) fn count(&self, counts: &mut Counts) {
        counts.elections = self.agreement.elections() as u64;
        counts.states = self.agreement.states() as u64;
        counts.checkpoints = self.agreement.checkpoints();
        counts.other_entries = self.logs.entries_outside_default();
    }
}

/// Checks a node that reports ready after losing its disk. It must have a new ID by then and,
/// unless it is a standby, be a voter again. Returns a description of what is wrong, if anything.
fn premature_ready(host: &Host, lane: &Lane) -> Option<&'static str> {
    let votes = |group| lane.members(group).is_some_and(|it| it.votes(host.id));
    if host.lost_as == Some(host.id) {
        Some("reported ready under the same ID after losing its disk")
    } else if host.is_standby() || votes(GroupId::METADATA) && votes(GroupId::DEFAULT) {
        None
    } else {
        Some("reported ready after losing its disk, but is not a voter")
    }
}
