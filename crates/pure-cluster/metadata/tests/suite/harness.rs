//! Helpers that build metadata and changes for the tests.

use base::{GroupId, KeyspaceId, NodeId};
use consensus::kind::ProtocolKind;
use metadata::keyspace::{Keyspace, Partition, ServiceKind, Shard};
use metadata::member::Member;
use metadata::state::change::Change;
use metadata::state::{ChangeOutcome, Metadata};
use metadata::version::{Supported, Version};
use model::servers::{Leaving, Reconfiguration};

/// The group of the only shard of the keyspace `orders`.
pub(crate) const GROUP: GroupId = GroupId(2);

pub(crate) fn apply(metadata: &mut Metadata, change: Change) -> Option<ChangeOutcome> {
    metadata.apply(metadata.applied().next(), Some(change))
}

/// Builds a cluster of voters with IDs 1 to `members`. The first three hold the keyspace `orders`,
/// which has three replicas.
pub(crate) fn cluster(version: Version, members: u64, has_automatic_replicas: bool) -> Metadata {
    let mut metadata = Metadata::default();
    for id in 1..=members {
        apply(&mut metadata, join(id));
        let after = metadata.members().roles_changed();
        apply(&mut metadata, Change::Vote { from: None, to: Some(NodeId(id)), after });
    }
    let supported = Supported { oldest: version, newest: version };
    apply(&mut metadata, Change::Publish { node: NodeId(1), client_urls: Vec::new(), supported });
    assert_eq!(metadata.version(), version);
    let orders = Keyspace { has_automatic_replicas, ..keyspace("orders", &[1, 2, 3].map(NodeId)) };
    metadata.after(Change::CreateKeyspace(orders))
}

pub(crate) fn keyspace(name: &str, nodes: &[NodeId]) -> Keyspace {
    Keyspace {
        id: KeyspaceId::named(name),
        name: name.into(),
        partition: Partition::default(),
        service: ServiceKind::Etcd,
        protocol: ProtocolKind::Raft,
        replicas: nodes.len(),
        has_automatic_replicas: false,
        quota: None,
        shards: vec![Shard::new(nodes.to_vec(), nodes[0])],
    }
}

pub(crate) fn join(id: u64) -> Change {
    Change::Join(Member::new(NodeId(id), format!("n{id}"), vec![format!("http://{id}:1")]))
}

pub(crate) fn replicate(replicas: usize) -> Change {
    Change::Replicate { keyspace: KeyspaceId::named("orders"), replicas }
}

/// Returns a change that removes servers from the ZooKeeper server list.
pub(crate) fn unlist(numbers: &[u64]) -> Change {
    let leaving = Leaving::These(numbers.to_vec());
    let change = Reconfiguration { version: None, joining: Vec::new(), leaving };
    Change::Reconfigure { change, seed: 1 }
}
