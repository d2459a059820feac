//! Checks that a backup is complete and restores to the original state.

use crate::record::Violation;
use base::{Index, KeyspaceId, Revision};
use model::machine::snapshot::Restore;
use model::value::ValueNeeds;
use node::request::snapshot::Snapshot;

/// Checks that a backup contains every write that was acknowledged before the backup was requested.
/// Backups that are marked as partial are exempt.
#[must_use]
pub fn is_missing(snapshot: &Snapshot, acknowledged: Revision) -> Option<Violation> {
    let revision = snapshot.revision();
    let is_missing = !snapshot.is_partial && revision < acknowledged;
    is_missing.then(|| {
        let what = format!(
            "the backup ends at revision {revision}, but revision {acknowledged} was \
             acknowledged before it was requested"
        );
        Violation::new("backup", what)
    })
}

/// A backup that is being restored.
#[derive(Debug)]
pub struct SavedBackup {
    snapshot: Snapshot,
    restore: Restore<etcd::Data>,
}

fn wrong(what: String) -> Violation {
    Violation::new("backup", what)
}

impl SavedBackup {
    /// Starts restoring a snapshot.
    #[must_use]
    pub const fn new(snapshot: Snapshot, keyspace: KeyspaceId) -> Self {
        Self { snapshot, restore: Restore::new(keyspace) }
    }

    /// Restores chunks until the snapshot ends, or until a chunk needs large values that the node
    /// must first read from disk. Returns those values.
    pub fn advance(&mut self) -> Option<ValueNeeds> {
        loop {
            let needs = self.snapshot.needs();
            if !needs.is_met() {
                return Some(needs);
            }
            // If this fails, `finish` reports the error.
            self.restore.add(&self.snapshot.next_chunk()?).ok()?;
        }
    }
}

/// Returns the log index and state hash of a restored backup, for comparison with the replicas.
pub fn finish(SavedBackup { snapshot, restore }: SavedBackup) -> Result<(Index, u64), Violation> {
    let machine = restore.finish().map_err(|why| wrong(why.to_string()))?;
    machine.validate();
    let got = machine.applied();
    let place = snapshot.place.index;
    if got == place {
        Ok((got, machine.hash()))
    } else {
        Err(wrong(format!("a backup taken at entry {place} contains the state at entry {got}")))
    }
}
