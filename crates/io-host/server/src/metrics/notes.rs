//! Writes the lane's notes to the log.

use super::events::{
    describe_alarm, describe_obstacle, describe_reason, describe_repair, list, name_cause,
};
use base::GroupId;
use metadata::state::Metadata;
use node::event::{Failover, Note};
use std::fmt::Display;
use tracing::{debug, error, info, warn};

/// The message that is logged when a quorum contradicts this node's committed entries, and again on
/// every later start.
pub(crate) const DIVERGED: &str = "this member has stopped serving because it has committed writes that the other members do \
     not have; keep its data directory and run `trimaran doctor`";

/// Translates IDs into the names that operators know. An ID is kept if this node's copy of the
/// metadata has no name for it, as happens while the node is joining.
#[derive(Clone, Copy)]
pub(crate) struct Names<'a>(pub(crate) Option<&'a Metadata>);

impl Names<'_> {
    /// Returns `metadata`, `default`, or a keyspace and a shard number, such as `orders/2`.
    fn group(self, group: GroupId) -> String {
        match group {
            GroupId::METADATA => "metadata".to_owned(),
            GroupId::DEFAULT => "default".to_owned(),
            _ => self.shard(group).unwrap_or_else(|| group.to_string()),
        }
    }

    fn shard(self, group: GroupId) -> Option<String> {
        let keyspace = self.0?.keyspaces().of_shard(group)?;
        let number = keyspace.shards.iter().position(|it| it.group == group)?;
        Some(format!("{}/{number}", keyspace.name))
    }

    /// Formats a member ID or a list of them, and replaces each ID with the member's name.
    fn members(self, ids: impl Display) -> String {
        let mut text = ids.to_string();
        for member in self.0.into_iter().flat_map(|it| it.members().all()) {
            if !member.name.is_empty() {
                text = text.replace(&member.id.to_string(), &member.name);
            }
        }
        text
    }
}

/// Logs a note, unless it only updates internal state.
#[expect(clippy::too_many_lines, reason = "one arm for each kind of note")]
pub(crate) fn log(note: &Note, names: Names<'_>) {
    match note {
        Note::Lead { group, term, leader: Some(leader) } => {
            info!(
                group = names.group(*group),
                term,
                leader = names.members(leader),
                "leader changed"
            );
        }
        Note::Lead { group, term, leader: None } => {
            info!(group = names.group(*group), term, "no known leader")
        }
        Note::AwaitsVoters { group, voters, names: voter_names } => {
            let voters = list(voters);
            warn!(
                group = names.group(*group),
                voters,
                names = voter_names.join(","),
                "group has no leader; waiting for voters"
            );
        }
        Note::Failover(Failover { group, term, from, cause, outage, .. }) => {
            info!(
                group = names.group(*group),
                term,
                from = names.members(from),
                cause = name_cause(*cause),
                ?outage,
                "leader failover completed"
            );
        }
        Note::DefaultLeader(_) | Note::KeyspaceLeader { .. } | Note::Encryption(_) => {}
        Note::MoveStalled { group, obstacle } => {
            warn!(group = names.group(*group), %obstacle, "shard move is blocked")
        }
        Note::VersionRaised(version) => info!(%version, "cluster version upgraded"),
        Note::MemberRemoved { node, name } => info!(%node, name, "member removed"),
        Note::RemovedMemberActive { node, urls } => warn!(
            %node,
            urls = urls.join(","),
            "ignoring messages from a removed member; stop it and revoke its certificate"
        ),
        Note::Repair(step) => {
            let (code, step) = describe_repair(*step);
            info!(code, step, "automatic cluster repair");
        }
        Note::RemovedWithoutDrain { node } => {
            warn!(
                node = names.members(node),
                "removing unreachable member without moving its replicas first"
            );
        }
        Note::Members { group, members } => info!(
            group = names.group(*group),
            members = names.members(members),
            "membership changed"
        ),
        Note::Link { peer, up } => debug!(peer = names.members(peer), up, "peer link changed"),
        Note::Suspected { peer, unresponsive_for } => {
            info!(peer = names.members(peer), silent_for = ?unresponsive_for, "peer is suspected to have failed");
        }
        Note::FalseAlarm { peer, unresponsive_for } => {
            info!(peer = names.members(peer), silent_for = ?unresponsive_for, "suspected peer is alive; increasing its failure timeout");
        }
        Note::Assigned { group, from, to, leader, why } => {
            let from = names.members(list(from));
            let to = names.members(list(to));
            let why = describe_reason(*why);
            info!(
                group = names.group(*group),
                from,
                to,
                leader = names.members(leader),
                why,
                "reassigned shard"
            );
        }
        Note::Dropped { from, why } => debug!(from = names.members(from), why, "dropped message"),
        Note::Checkpoint { group, index, chunks, bytes } => {
            info!(group = names.group(*group), %index, chunks, bytes, "wrote checkpoint");
        }
        Note::Behind { group, index, bytes, from } => {
            info!(group = names.group(*group), %index, bytes, from = names.members(from), "too far behind the leader's log; fetching a checkpoint");
        }
        Note::Installed { group, index, bytes } => {
            info!(group = names.group(*group), %index, bytes, "installed checkpoint");
        }
        Note::Unreadable { group, why } => {
            warn!(
                group = names.group(*group),
                why, "failed to install checkpoint; it may have been written by a newer release"
            );
        }
        Note::DiskFull { why } => {
            warn!(%why, "disk is full; this member cannot store new entries until space is freed");
        }
        Note::Alarm { group, keyspace, kind, out_of_memory } => {
            let why = describe_alarm(*kind, *out_of_memory);
            warn!(
                group = names.group(*group),
                keyspace,
                why,
                "shard is rejecting writes; run `trimaran doctor` for a suggested fix"
            );
        }
        Note::AlarmEnded { group } => {
            info!(group = names.group(*group), "shard is accepting writes again")
        }
        Note::CopyRejected { group, is_reserved: true, .. } => {
            warn!(
                group = names.group(*group),
                "shard copy is waiting for space that is reserved for a rebuild"
            );
        }
        Note::CopyRejected { group, shortfall, .. } => {
            warn!(
                group = names.group(*group),
                "shard copy needs {}",
                shortfall.describe("this member")
            );
        }
        Note::ReplicaDiscarded { group } => warn!(
            group = names.group(*group),
            "discarded an outdated replica to free space for a new copy; the replica cannot \
             vote until it has caught up"
        ),
        Note::DiskHasSpace => info!("disk has free space again"),
        Note::DiskStalled { unresponsive_for } => {
            warn!(
                silent_for = ?unresponsive_for,
                "disk is unresponsive; this member cannot persist writes until it recovers"
            );
        }
        Note::DiskStallEnded { lasted } => info!(?lasted, "disk is responding again"),
        Note::Lagging { peer } => {
            warn!(
                peer = names.members(peer),
                "follower is more than 5 s behind; check its network and disk"
            )
        }
        Note::NonVoting => warn!(
            "this member lost its previous disk and cannot vote; waiting for a quorum of \
             the other members to replace it under a new ID"
        ),
        Note::NotReplaced(obstacle) => {
            warn!(why = describe_obstacle(*obstacle), "this member cannot be replaced yet");
        }
        Note::RolledBack { why, .. } => warn!(
            why,
            "this member lost part of its log; it cannot vote or count towards a quorum \
             until the log is repaired from peers"
        ),
        Note::Contradicted { group, peer, index } => {
            warn!(group = names.group(*group), peer = names.members(peer), %index, "peer has committed entries that conflict with this member's log");
        }
        Note::Diverged { why } => error!(why, "{DIVERGED}"),
        Note::CheckpointDamaged { file } => {
            warn!(file, "checkpoint is damaged; writing a new one")
        }
        Note::ValuesMissing { group } => {
            error!(
                group = names.group(*group),
                "large values are missing from disk; fetching them from peers"
            )
        }
        Note::ValuesComplete { group } => {
            warn!(group = names.group(*group), "large values are no longer missing; check the disk")
        }
        Note::ValueUnreadable { group, value } => {
            error!(
                group = names.group(*group),
                value,
                "failed to read a large value from disk or from any peer; run `trimaran \
                 doctor --lost-keys` to list the affected keys"
            )
        }
        Note::ValuesDamaged { file, is_repaired: true } => {
            warn!(file, "repaired a damaged value chunk from its second copy")
        }
        Note::ValuesDamaged { file, is_repaired: false } => {
            error!(
                file,
                "all copies of a value chunk are damaged; relocating its values and \
                 fetching the damaged ones from peers"
            );
        }
        Note::ValueCopiesWritten { files } => {
            info!(files, "wrote missing copies of large values")
        }
        Note::Rebuild { keyspace, stage } => info!(keyspace, "keyspace {stage}"),
        Note::RepairFinished => {
            info!("repaired the log from peers; this member can vote again")
        }
        Note::Left => info!("this member no longer leads any group"),
        // Test containers for etcd wait for this message or this field.
        Note::Ready => info!(status = "SERVING", "ready to serve client requests"),
    }
}
