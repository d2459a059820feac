//! Tests the errors for rejected changes, and the cases that the enumeration in `stale_changes`
//! does not reach.

use crate::harness::{GROUP, apply, cluster, keyspace, replicate, unlist};
use base::{KeyspaceId, NodeId};
use metadata::keyspace::{Keyspace, KeyspaceError, ServiceKind};
use metadata::member::MemberError;
use metadata::state::change::Change;
use metadata::state::{ChangeOutcome, Metadata};
use metadata::version::Version;

fn rejection(metadata: &Metadata, change: Change) -> Option<MemberError> {
    match apply(&mut metadata.clone(), change) {
        Some(ChangeOutcome::Members(result)) => result.err(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn member_needed_by_a_drain_is_removed_only_if_unresponsive() {
    let draining = |version| cluster(version, 4, false).after(Change::Leave(NodeId(1)));
    let node = NodeId(4);
    let remove = Change::Remove { node, dead: false };
    assert_eq!(rejection(&draining(Version::V1), remove.clone()), None);
    assert_eq!(rejection(&draining(Version::V2), remove.clone()), Some(MemberError::TooFewHolders));
    let unresponsive = draining(Version::V2).after(Change::Unresponsive { node, on: true });
    assert_eq!(rejection(&unresponsive, remove), None);
}

#[test]
fn a_risk_may_shrink_but_not_grow() {
    let mut metadata = cluster(Version::V2, 5, false).after(replicate(5));
    for node in [4, 5].map(NodeId) {
        apply(&mut metadata, Change::Remove { node, dead: true });
    }
    assert!(matches!(apply(&mut metadata, replicate(4)), Some(ChangeOutcome::Keyspaces(Ok(_)))));
    assert!(matches!(apply(&mut metadata, replicate(5)), Some(ChangeOutcome::Keyspaces(Err(_)))));
}

#[test]
fn automatic_replicas_fall_below_three_for_a_removal_but_not_for_a_drain() {
    for service in [ServiceKind::Etcd, ServiceKind::ZooKeeper] {
        let only = Keyspace {
            service,
            has_automatic_replicas: true,
            ..keyspace("only", &[1, 2, 3].map(NodeId))
        };
        let mut metadata = cluster(Version::V2, 3, true).after(Change::CreateKeyspace(only));
        apply(&mut metadata, Change::DeleteKeyspace(KeyspaceId::named("orders")));
        let node = NodeId(1);
        let rejected = ChangeOutcome::Keyspaces(Err(KeyspaceError::TooFewHolders { replicas: 3 }));
        assert_eq!(apply(&mut metadata, Change::Drain { node, on: true }), Some(rejected));
        assert!(metadata.after(Change::Leave(node)).members().is_drained(node));
    }
}

#[test]
fn the_only_target_of_a_move_stays_because_it_may_be_the_only_voter() {
    for version in [Version::V1, Version::V2] {
        let node = NodeId(4);
        let place = Change::Place { group: GROUP, nodes: vec![node] };
        let metadata = cluster(version, 4, false).after(replicate(1)).after(place);
        let remove = Change::Remove { node, dead: true };
        assert_eq!(rejection(&metadata, remove), Some(MemberError::LastCopy));
    }
}

#[test]
fn server_list_change_counts_only_responsive_members() {
    let unresponsive = |id| Change::Unresponsive { node: NodeId(id), on: true };
    for version in [Version::V1, Version::V2] {
        let three = cluster(version, 3, true).after(unresponsive(3));
        assert_eq!(rejection(&three, unlist(&[3])), None);
        assert_eq!(rejection(&three, unlist(&[2])), Some(MemberError::ListWithoutQuorum));
        assert_eq!(rejection(&three, unlist(&[1, 2, 3])), Some(MemberError::LastVoter));
        let lost_shard = cluster(version, 5, true).after(unresponsive(2)).after(unresponsive(3));
        assert_eq!(rejection(&lost_shard, unlist(&[3])), Some(MemberError::ListWithoutQuorum));
    }
}
