//! Checks that a backup is complete and restores to the original state.

use crate::record::Violation;
use base::{Index, KeyspaceId, Revision};
use model::machine::snapshot::Restore;
use node::request::snapshot::Snapshot;

/// Checks that a backup not marked as partial contains every write acknowledged before it was requested.
#[must_use]
pub fn lacks(snapshot: &Snapshot, acknowledged: Revision) -> Option<Violation> {
    let revision = snapshot.revision();
    let lacks = !snapshot.is_partial() && revision < acknowledged;
    lacks.then(|| {
        let what = format!(
            "ends at {revision:?}, and {acknowledged:?} was acknowledged before it was requested"
        );
        Violation::new("backup", what)
    })
}

/// Restores a backup. Returns its log index and state hash, for comparison with the replicas.
pub fn restore(mut snapshot: Snapshot, keyspace: KeyspaceId) -> Result<(Index, u64), Violation> {
    let mut restore = Restore::<etcd::Data>::new(keyspace);
    let wrong = |what: String| Violation::new("backup", what);
    while let Some(chunk) = snapshot.next_chunk() {
        restore.add(&chunk).map_err(|why| wrong(why.to_string()))?;
    }
    let machine = restore.finish().map_err(|why| wrong(why.to_string()))?;
    machine.validate();
    let got = machine.applied();
    let place = snapshot.place().index;
    if got == place {
        Ok((got, machine.hash()))
    } else {
        Err(wrong(format!("a backup of {place} holds the state of {got}")))
    }
}
