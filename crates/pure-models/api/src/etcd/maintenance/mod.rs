//! Translates requests and responses for the Maintenance service: status, hashes, defragmentation
//! and leadership transfer.

pub mod alarm;
pub mod downgrade;
pub mod snapshot;

use crate::etcd::error::Status;
use crate::etcd::header::{Header, signed};
use crate::etcd::kv::range;
use crate::etcd::kv::range::RangeContext;
use crate::etcd::{STORAGE_VERSION, VERSION};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::{Index, NodeId, Revision};
use core::time::Duration;
use etcd::Alarm;
use proto::cause::condition::{
    DISK_FULL, DISK_STALLED, DISK_TOO_SMALL, DIVERGED, LOG_DAMAGED, NO_VOTE,
};
use proto::etcdserverpb as wire;

const MISSING_VALUE: &str =
    "a shard has stopped on this member because a write needs a large value that cannot be read";

const VALUES_UNREADABLE: &str = "this member cannot read some large values";

/// The compaction revision that `HashKV` reports if the store has never been compacted.
const NEVER_COMPACTED: i64 = -1;

/// The status of a member, based on its local state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeStatus {
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The term reported to clients.
    pub term: u64,
    /// The commit index.
    pub commit: Index,
    /// The applied index.
    pub applied: Index,
    /// The number of bytes allocated for the data.
    pub bytes: u64,
    /// The number of those bytes that are actually in use.
    pub bytes_in_use: u64,
    /// The quota in bytes, or 0 if there is no limit.
    pub bytes_quota: u64,
    /// Whether the member is a learner, which receives the log but does not vote.
    pub learner: bool,
    /// Whether the member is excluded from quorums because it may have voted using a previous data
    /// directory.
    pub non_voting: bool,
    /// The active alarms of all members.
    pub alarms: Vec<Alarm>,
    /// Whether the disk is full. This is not reported as an alarm while other members have space,
    /// since it only affects this member and clears once space is freed.
    pub disk_full: bool,
    /// The additional disk space in bytes needed to store the checkpoint that this member requires
    /// to catch up.
    pub disk_missing: u64,
    /// How long the disk has been stalled, or `None` if it is responsive.
    pub disk_stalled: Option<Duration>,
    /// Whether one of the member's replicas is blocked because an entry needs a large value that
    /// cannot be read.
    pub is_missing_value: bool,
    /// Whether the member is waiting for large values that could not be read from its disk.
    pub has_unreadable_values: bool,
    /// A description of the part of the log that this member lost. Until the log is repaired, the
    /// member does not vote or count towards a quorum.
    pub repairing: Option<String>,
    /// The reason why this member has stopped serving, if its entries differ from those committed
    /// by a majority.
    pub diverged: Option<String>,
}

/// The hash of a keyspace's pairs at a revision, which is the same on all members.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HashOfKv {
    /// The hash.
    pub hash: u32,
    /// The revision of the last compaction, if any.
    pub compacted: Option<Revision>,
    /// The revision that was hashed.
    pub revision: Revision,
}

/// Builds the response to `Status`.
#[must_use]
pub fn status(status: &NodeStatus, header: Header) -> wire::StatusResponse {
    wire::StatusResponse {
        header: Some(header.wire()),
        version: VERSION.into(),
        db_size: size(status.bytes),
        leader: status.leader.map_or(0, |leader| leader.0),
        raft_index: status.commit.0,
        raft_term: status.term,
        raft_applied_index: status.applied.0,
        errors: errors(status),
        db_size_in_use: size(status.bytes_in_use),
        is_learner: status.learner,
        storage_version: STORAGE_VERSION.into(),
        db_size_quota: signed(status.bytes_quota),
        downgrade_info: Some(wire::DowngradeInfo::default()),
    }
}

/// Builds the response to `Defragment`, which has no header.
#[must_use]
pub const fn defragment() -> wire::DefragmentResponse {
    wire::DefragmentResponse { header: None }
}

/// Builds the response to `Hash`. The hash is never zero, because clients treat zero as missing.
#[must_use]
pub fn hash(hash: u32, header: Header) -> wire::HashResponse {
    wire::HashResponse { header: Some(header.wire()), hash: hash.max(1) }
}

/// Returns the revision requested by `HashKV`, or `None` for the current revision.
#[must_use]
pub fn hash_kv(request: wire::HashKvRequest) -> Option<Revision> {
    range::revision(request.revision, RangeContext::Alone)
}

/// Builds the response to `HashKV`. The header has the current revision regardless of which
/// revision was hashed, and the compaction revision is never reported as zero.
#[must_use]
pub fn hashed_kv(of: HashOfKv, header: Header) -> wire::HashKvResponse {
    let compacted = of.compacted.map_or(0, |revision| signed(revision.0));
    wire::HashKvResponse {
        header: Some(header.at(header.revision.max(of.revision)).wire()),
        hash: of.hash,
        compact_revision: if compacted == 0 { NEVER_COMPACTED } else { compacted },
        hash_revision: signed(of.revision.0),
    }
}

/// Returns the transferee of a `MoveLeader` request.
#[must_use]
pub const fn move_leader(request: wire::MoveLeaderRequest) -> NodeId {
    NodeId(request.target_id)
}

/// Builds the response to `MoveLeader`, which has no header.
#[must_use]
pub const fn moved_leader() -> wire::MoveLeaderResponse {
    wire::MoveLeaderResponse { header: None }
}

/// Converts a size, reporting at least 1. Clients take a size of zero to mean that the member did
/// not respond.
fn size(bytes: u64) -> i64 {
    signed(bytes.max(1))
}

fn errors(status: &NodeStatus) -> Vec<String> {
    if let Some(why) = &status.diverged {
        return Vec::from([format!(
            "{DIVERGED}, because it has writes that the other members do not have: {why}"
        )]);
    }
    let leaderless = status.leader.is_none().then(|| Status::NO_LEADER.text.to_string());
    let disk_full = status.disk_full.then(|| DISK_FULL.to_string());
    let megabytes = status.disk_missing.div_ceil(1_000_000);
    let too_small = (megabytes > 0).then(|| {
        format!("{DISK_TOO_SMALL}: at least {megabytes} MB of additional space is needed")
    });
    let stalled = status.disk_stalled.map(|it| format!("{DISK_STALLED} {} s", it.as_secs()));
    let alarms = status.alarms.iter().map(alarm::text);
    let repairing = status.repairing.as_ref().map(|what| {
        format!("{LOG_DAMAGED} and is excluded from quorums until the log is repaired: {what}")
    });
    // Only report a missing vote if it is not already explained by a log repair or by being a
    // learner.
    let non_voting = (status.non_voting && !status.learner)
        .then(|| format!("{NO_VOTE}: its data directory is new"));
    let repairing = repairing.or(non_voting);
    let unreadable = status.has_unreadable_values.then_some(VALUES_UNREADABLE);
    let is_missing_value =
        status.is_missing_value.then_some(MISSING_VALUE).or(unreadable).map(String::from);
    leaderless
        .into_iter()
        .chain(disk_full)
        .chain(too_small)
        .chain(stalled)
        .chain(is_missing_value)
        .chain(repairing)
        .chain(alarms)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::ClusterId;
    use etcd::AlarmKind;

    const HEADER: Header = Header {
        cluster_id: ClusterId(7),
        member_id: NodeId(1),
        revision: Revision(9),
        raft_term: 4,
    };

    fn led() -> NodeStatus {
        NodeStatus {
            leader: Some(NodeId(3)),
            term: 4,
            commit: Index(12),
            applied: Index(11),
            bytes: 500,
            bytes_in_use: 400,
            bytes_quota: 2000,
            alarms: Vec::new(),
            disk_full: false,
            disk_missing: 0,
            disk_stalled: None,
            is_missing_value: false,
            has_unreadable_values: false,
            learner: true,
            non_voting: false,
            repairing: None,
            diverged: None,
        }
    }

    #[test]
    fn status_with_a_leader_has_all_fields_and_no_errors() {
        let response = status(&led(), HEADER);
        assert_eq!(response.header.unwrap().revision, 9);
        assert_eq!((response.leader, response.raft_term), (3, 4));
        assert_eq!((response.raft_index, response.raft_applied_index), (12, 11));
        assert_eq!((response.db_size, response.db_size_in_use), (500, 400));
        assert_eq!((response.db_size_quota, response.is_learner), (2000, true));
        assert_eq!(response.downgrade_info, Some(wire::DowngradeInfo::default()));
        assert!(response.errors.is_empty());
    }

    #[test]
    fn status_without_a_leader_reports_the_no_leader_error() {
        let response = status(&NodeStatus { leader: None, ..led() }, HEADER);
        assert_eq!(response.leader, 0);
        assert_eq!(response.errors, ["etcdserver: no leader"]);
    }

    #[test]
    fn status_errors_list_no_leader_then_disk_problems_then_alarms() {
        let alarms = vec![
            Alarm { member: 5, kind: AlarmKind::NoSpace },
            Alarm { member: u64::MAX, kind: AlarmKind::Corrupt },
        ];
        let disk_stalled = Some(Duration::from_millis(12_900));
        let ill = NodeStatus { leader: None, alarms, disk_full: true, disk_stalled, ..led() };
        let response = status(&ill, HEADER);
        let expected = [
            "etcdserver: no leader",
            DISK_FULL,
            "the disk has not answered for 12 s",
            "memberID:5 alarm:NOSPACE",
            "memberID:18446744073709551615 alarm:CORRUPT",
        ];
        assert_eq!(response.errors, expected);
    }

    /// Regression test: `trimaran status` reported "healthy" while every read of a large value
    /// failed.
    #[test]
    fn unreadable_values_are_an_error() {
        let ill = NodeStatus { has_unreadable_values: true, ..led() };
        assert_eq!(status(&ill, HEADER).errors, [VALUES_UNREADABLE]);
    }

    #[test]
    fn hash_response_is_never_zero() {
        assert_eq!((hash(0, HEADER).hash, hash(9, HEADER).hash), (1, 9));
        assert_eq!(hash(0, HEADER).header.unwrap().revision, 9);
    }

    #[test]
    fn hash_kv_with_a_non_positive_revision_uses_the_latest() {
        let requested = |revision| hash_kv(wire::HashKvRequest { revision });
        assert_eq!((requested(0), requested(-3), requested(7)), (None, None, Some(Revision(7))));
    }

    #[test]
    fn hash_kv_reports_the_hashed_revision_under_the_current_header() {
        let of = HashOfKv { hash: 0, compacted: Some(Revision(3)), revision: Revision(7) };
        let response = hashed_kv(of, HEADER);
        assert_eq!(response.header.unwrap().revision, 9);
        let shown = (response.hash, response.compact_revision, response.hash_revision);
        assert_eq!(shown, (0, 3, 7));
        let newer = hashed_kv(HashOfKv { revision: Revision(12), ..of }, HEADER);
        assert_eq!(newer.header.unwrap().revision, 12);
    }

    #[test]
    fn hash_kv_reports_no_compaction_as_minus_one() {
        for compacted in [None, Some(Revision::ZERO)] {
            let of = HashOfKv { hash: 5, compacted, revision: Revision(7) };
            assert_eq!(hashed_kv(of, HEADER).compact_revision, -1);
        }
    }

    #[test]
    fn defragment_and_move_leader_responses_have_no_header() {
        assert_eq!(defragment().header, None);
        assert_eq!(moved_leader().header, None);
        assert_eq!(move_leader(wire::MoveLeaderRequest { target_id: 4 }), NodeId(4));
    }

    #[test]
    fn empty_store_reports_a_nonzero_db_size() {
        let response = status(&NodeStatus { bytes: 0, bytes_in_use: 0, ..led() }, HEADER);
        assert_eq!((response.db_size, response.db_size_in_use), (1, 1));
    }

    #[test]
    fn reported_version_is_at_least_3_5_13_for_kubernetes() {
        let numbers: Vec<u32> = VERSION.split('.').map(|part| part.parse().unwrap()).collect();
        assert!(numbers >= vec![3, 5, 13], "{VERSION}");
    }
}
