//! Bootstraps or restores the cluster and fills its keyspaces. At the end of the run, it reads them
//! back.

use super::console::{Console, Outcome};
use super::inventory::MemberState;
use super::signals::Probe;
use super::stores::{Store, is_acknowledgement, keys_in};
use super::writers::Writer;
use crate::record::{Violation, name};
use crate::workload::generate;
use base::{Index, KeyspaceId, NodeId, Revision};
use bytes::Bytes;
use etcd::{Data, KeyValue, Machine, StoredVersion};
use metadata::keyspace::{KeyspaceChange, KeyspaceError, NewKeyspace, Partition, ServiceKind};
use model::session::Sessions;
use node::event::{Body, Response};

/// The size of the values used to fill a keyspace, in bytes.
const VALUE_BYTES: usize = 16_000;

/// Starts the initial members, and creates the keyspaces and their writers.
pub(super) fn bootstrap(console: &mut Console<'_>) -> Outcome {
    let params = console.params;
    let keys = params.filled_bytes().div_ceil(VALUE_BYTES as u64);
    for node in 0..console.world.params.initial_members() {
        if params.is_restored {
            console.world.restore(node, restored_state(keys));
        }
        console.world.start(node, None);
        console.inventory.members.insert(node, MemberState::Voter);
    }
    for node in console.voters() {
        console.await_ready(node)?;
    }
    let mut stores = vec![Store::Metadata, Store::Default];
    if params.has_consul {
        create(console, Store::Consul, ServiceKind::Consul, 1)?;
        stores.push(Store::Consul);
    }
    if params.has_shards {
        create(console, Store::Sharded, ServiceKind::Etcd, 3)?;
        stores.push(Store::Sharded);
    }
    if !params.is_restored {
        fill(console, Store::Default, keys)?;
    }
    console.inventory.filled.push(Store::Default);
    if params.fills_consul {
        fill(console, Store::Consul, keys)?;
        console.inventory.filled.push(Store::Consul);
    }
    for store in stores {
        let next_key = if console.inventory.filled.contains(&store) { keys } else { 0 };
        console.writers.push(Writer::new(store, next_key, console.world.now()));
    }
    console.await_writes()
}

/// Returns a distinct value for each key, so that values cannot be deduplicated during a copy.
fn value(key: u64) -> Bytes {
    key.to_le_bytes().repeat(VALUE_BYTES / size_of::<u64>()).into()
}

/// Builds a state as if it were read from an etcd snapshot. It is at index 1, regardless of its
/// size.
fn restored_state(keys: u64) -> Machine {
    let revision = Revision(2);
    let version = |key: u64| StoredVersion {
        kv: KeyValue {
            key: key.to_string().into(),
            create: revision,
            modified: revision,
            version: 1,
            lease: 0,
            value: value(key),
            extension: Bytes::new(),
        },
        deleted: false,
    };
    let versions: Vec<_> = (0..keys).map(version).collect();
    let (data, _) = Data::from_versions(&versions, revision, Some(revision), Sessions::default())
        .expect("the keys are distinct");
    let mut machine = Machine::with(KeyspaceId::DEFAULT, data);
    machine.skip(Index(1));
    machine
}

fn create(console: &mut Console<'_>, store: Store, service: ServiceKind, shards: usize) -> Outcome {
    let new = NewKeyspace {
        name: store.name().into(),
        service,
        shards,
        replicas: None,
        partition: Partition::default(),
        protocol: None,
    };
    let request = generate::of_cluster(Body::ChangeKeyspaces(KeyspaceChange::Create(new)));
    let exists = |it: &Response| {
        matches!(it, Response::Keyspaces(_) | Response::KeyspaceUnchanged(KeyspaceError::Exists))
    };
    console.poll(vec![Probe::new("the keyspace exists", request, exists)]).map(drop)
}

fn fill(console: &mut Console<'_>, store: Store, keys: u64) -> Outcome {
    for key in 0..keys {
        let request = store.write(NodeId::ZERO, key, value(key));
        console.poll(vec![Probe::new("the write is acknowledged", request, is_acknowledgement)])?;
    }
    Ok(())
}

/// Checks that every voter returns every acknowledged key.
pub(super) fn read_back(console: &mut Console<'_>) -> Outcome {
    for Writer { store, next_key, .. } in core::mem::take(&mut console.writers) {
        let Some(request) = store.read() else { continue };
        for node in console.voters() {
            let probe =
                Probe::new("the read succeeds", request.clone(), |it| keys_in(it).is_some());
            let found = keys_in(&console.poll(vec![probe.at(node)])?.response).unwrap_or_default();
            if let Some(key) = (0..next_key).find(|key| !found.contains(key)) {
                let what = format!(
                    "acknowledged key {key} is missing from {} at {}",
                    store.name(),
                    name(node)
                );
                return Err(Violation::new("impatient/lost", what));
            }
        }
    }
    Ok(())
}
