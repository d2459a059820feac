//! Describes the notes that a node emits, for diagrams and for `sim replay`.

use crate::record::{describe, name};
use base::{GroupId, KeyspaceId, NodeId};
use node::event::{AutomaticStep, Note};
use std::collections::BTreeMap;

/// Maps node IDs to node indexes.
type Nodes = BTreeMap<NodeId, usize>;

/// Returns a phrase whose subject is the node `me`, which emitted the note. `word` is the
/// protocol's name for a term.
#[expect(clippy::too_many_lines, reason = "one arm for each kind of note")]
pub(super) fn text(note: &Note, me: NodeId, word: &str, nodes: &Nodes) -> String {
    let who = |id: &NodeId| node_name(*id, nodes);
    let all = |ids: &[NodeId]| describe::list(ids.iter().map(|id| node_name(*id, nodes)));
    let of = |group: &GroupId| describe::group(*group);
    match note {
        Note::Lead { term, leader: Some(leader), .. } if *leader == me => {
            format!("becomes leader in {word} {term}")
        }
        Note::Lead { term, leader: Some(leader), .. } => {
            format!("follows {} in {word} {term}", who(leader))
        }
        Note::Lead { term, leader: None, .. } => format!("has no leader in {word} {term}"),
        Note::Failover(failover) => format!("completed a failover in {}", of(&failover.group)),
        Note::AwaitsVoters { group, voters, .. } => {
            format!("cannot elect a leader for {} without {}", of(group), all(voters))
        }
        Note::DefaultLeader(Some(leader)) => {
            format!("reports {} as the leader to clients", who(leader))
        }
        Note::DefaultLeader(None) => "reports no leader to clients".to_owned(),
        Note::KeyspaceLeader { keyspace, has_leader } => {
            let subject = if *keyspace == KeyspaceId::METADATA {
                of(&GroupId::METADATA)
            } else {
                format!("keyspace {keyspace}")
            };
            format!("reports that {subject} has {} leader", if *has_leader { "a" } else { "no" })
        }
        Note::Members { group, members } => {
            format!("sees the voters of {} as {}", of(group), all(&members.voters()))
        }
        Note::Assigned { group, from, to, .. } => {
            format!("reassigns {} from [{}] to [{}]", of(group), all(from), all(to))
        }
        Note::MoveStalled { group, obstacle } => format!("cannot move {}: {obstacle}", of(group)),
        Note::Rebuild { keyspace, stage } => format!("reports that keyspace {keyspace} {stage}"),
        Note::Repair(step) => repair_step(step, nodes),
        Note::MemberRemoved { node, .. } => format!("sees that {} was removed", who(node)),
        Note::RemovedMemberActive { node, .. } => {
            format!("ignores messages from removed member {}", who(node))
        }
        Note::RemovedWithoutDrain { node } => {
            format!("removes dead member {} without draining it", who(node))
        }
        Note::VersionRaised(version) => format!("sees the cluster version rise to {version}"),
        Note::Link { peer, up: true } => format!("is connected to {}", who(peer)),
        Note::Link { peer, up: false } => format!("is disconnected from {}", who(peer)),
        Note::Suspected { peer, unresponsive_for } => {
            format!(
                "suspects {}, which has been unresponsive for {unresponsive_for:.1?}",
                who(peer)
            )
        }
        Note::FalseAlarm { peer, unresponsive_for } => {
            format!("stops suspecting {}, which responded after {unresponsive_for:.1?}", who(peer))
        }
        Note::Lagging { peer } => format!("reports that follower {} is lagging", who(peer)),
        Note::Dropped { from, why } => format!("drops a message from {}: {why}", who(from)),
        Note::Ready => "is ready to serve clients".to_owned(),
        Note::Left => "has transferred its leaderships, and can be stopped".to_owned(),
        Note::NonVoting => "cannot vote until it is replaced, because it lost its disk".to_owned(),
        Note::NotReplaced(_) => "is still waiting to be replaced".to_owned(),
        Note::RolledBack { group, why } => {
            format!("has lost acknowledged entries of {}: {why}", of(group))
        }
        Note::Contradicted { group, peer, index } => {
            format!("disagrees with {} about entry {} of {}", who(peer), index.0, of(group))
        }
        Note::Diverged { why } => format!("has diverged from the quorum: {why}"),
        Note::RepairFinished => "has repaired its log, and votes again".to_owned(),
        Note::Checkpoint { index, bytes, .. } => {
            format!("wrote a checkpoint at index {} ({bytes} bytes)", index.0)
        }
        Note::Behind { group, index, from, .. } => {
            format!("fetches a checkpoint of {} at index {} from {}", of(group), index.0, who(from))
        }
        Note::Installed { index, .. } => format!("installed a checkpoint at index {}", index.0),
        Note::Unreadable { group, why } => {
            format!("cannot read a peer's checkpoint of {}: {why}", of(group))
        }
        Note::CheckpointDamaged { file } => format!("found damaged checkpoint file {file}"),
        Note::ValuesDamaged { file, .. } => format!("found damaged value file {file}"),
        Note::ValueCopiesWritten { files } => format!("rewrote {files} missing value files"),
        Note::ValuesMissing { group } => {
            format!("requests missing values of {} from its peers", of(group))
        }
        Note::ValuesComplete { group } => format!("has all values of {} again", of(group)),
        Note::ValueUnreadable { group, value } => {
            format!("cannot read a value in {}: {value}", of(group))
        }
        Note::Encryption(status) if status.is_rotating => {
            "is rotating its encryption keys".to_owned()
        }
        Note::Encryption(_) => "updated its encryption keys".to_owned(),
        Note::DiskFull { .. } => "rejects writes, because its disk is full".to_owned(),
        Note::DiskHasSpace => "detects free space on its disk".to_owned(),
        Note::DiskStalled { unresponsive_for } => {
            format!("reports that its disk has been stalled for {unresponsive_for:.1?}")
        }
        Note::DiskStallEnded { lasted } => {
            format!("reports that its disk has recovered after {lasted:.1?}")
        }
        Note::CopyRejected { group, .. } => {
            format!("has too little space for a copy of {}", of(group))
        }
        Note::ReplicaDiscarded { group } => {
            format!("discards its replica of {} to free space", of(group))
        }
        Note::Alarm { keyspace, .. } => format!("has an active alarm in keyspace {keyspace}"),
        Note::AlarmEnded { group } => format!("no longer has an alarm in {}", of(group)),
    }
}

fn repair_step(step: &AutomaticStep, nodes: &Nodes) -> String {
    let who = |id: &NodeId| node_name(*id, nodes);
    match step {
        AutomaticStep::Dead { node, .. } => format!("declares {} dead", who(node)),
        AutomaticStep::Returned(node) => format!("declares {} alive again", who(node)),
        AutomaticStep::Replaced { old, new } => format!("replaces member {old} with {new}"),
        AutomaticStep::Vote { from: Some(from), to: Some(to), .. } => {
            format!("moves a vote from {} to {}", who(from), who(to))
        }
        AutomaticStep::Vote { from: Some(from), to: None, .. } => format!("demotes {}", who(from)),
        AutomaticStep::Vote { from: None, to, .. } => {
            format!("promotes {}", describe::optional(to.map(|id| node_name(id, nodes))))
        }
        AutomaticStep::Removed { node, .. } => format!("removes dead member {}", who(node)),
        AutomaticStep::Paused { unresponsive, members } => {
            format!("pauses repairs, because {unresponsive} of {members} members are unresponsive")
        }
        AutomaticStep::Resumed => "resumes repairs".to_owned(),
    }
}

/// Returns a node's display name, or its ID if no machine runs that member.
fn node_name(id: NodeId, nodes: &Nodes) -> String {
    nodes.get(&id).map_or_else(|| id.to_string(), |node| name(*node))
}
