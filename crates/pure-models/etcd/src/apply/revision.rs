//! Assigns revisions to changes. All changes made by a command share the next revision, and a
//! command that changes nothing does not create a revision.

use super::state::Data;
use crate::request::Put;
use crate::store::pair::{Fields, KeyValue, Pair};
use crate::store::{Change, Store};
use alloc::vec::Vec;
use base::Revision;
use model::KeyRange;

/// A revision that is being built by a command.
pub(crate) struct RevisionDraft<'a> {
    state: &'a mut Data,
    changes: Vec<Change>,
}

impl<'a> RevisionDraft<'a> {
    pub(crate) const fn begin(state: &'a mut Data) -> Self {
        Self { state, changes: Vec::new() }
    }

    pub(crate) const fn store(&self) -> &Store {
        &self.state.store
    }

    /// Returns the revision being built. A read at this revision sees the changes made so far,
    /// while a read at the previous revision sees the state before the command.
    pub(crate) const fn revision(&self) -> Revision {
        self.state.store.revision().next()
    }

    /// Writes a key and returns the previous pair.
    pub(crate) fn put(&mut self, put: &Put) -> Option<Pair> {
        let revision = self.revision();
        let large_bytes = self.state.store.large_value_bytes;
        let change = self
            .state
            .store
            .put(&put.key, |old, sub_revision| pair(put, old, revision, sub_revision, large_bytes));
        let previous = change.previous.clone();
        let lease = (previous.as_ref().map_or(0, Pair::lease), change.kv.lease());
        self.state.leases.move_key(&put.key, lease.0, lease.1);
        self.changes.push(change);
        previous
    }

    /// Deletes a range and returns the deleted pairs in key order.
    pub(crate) fn delete(&mut self, range: &KeyRange) -> Vec<Pair> {
        if let KeyRange::One(key) = range {
            return self.delete_key(key).into_iter().collect();
        }
        let page = self.state.store.range(range, self.revision(), usize::MAX);
        page.pairs.iter().filter_map(|kv| self.delete_key(kv.key())).collect()
    }

    /// Deletes a key and returns the previous pair.
    pub(crate) fn delete_key(&mut self, key: &[u8]) -> Option<Pair> {
        let change = self.state.store.delete(key)?;
        let previous = change.previous.clone();
        let lease = previous.as_ref().map_or(0, Pair::lease);
        self.state.leases.move_key(key, lease, 0);
        self.changes.push(change);
        previous
    }

    /// Appends the changes to the history, if there are any.
    pub(crate) fn seal(self) {
        if !self.changes.is_empty() {
            self.state.store.seal(self.changes);
        }
    }
}

/// Returns the pair that results from applying `put` to `old`.
fn pair(
    put: &Put,
    old: Option<&Pair>,
    revision: Revision,
    sub_revision: u32,
    large_bytes: usize,
) -> Pair {
    let kept_value =
        old.filter(|_| put.value.is_none()).map(|old| KeyValue::from(old.clone()).value);
    let value = put.value.as_deref().or(kept_value.as_deref());
    let old = old.map(Pair::metadata);
    let kept = old.map_or(0, |old| old.lease);
    let fields = Fields {
        key: &put.key,
        create: old.map_or(revision, |old| old.create),
        modified: revision,
        version: old.map_or(1, |old| old.version + 1),
        lease: put.lease.unwrap_or_else(|| base::mutant!(IgnoreLeaseDetachesKey, kept, 0)),
        value: value.unwrap_or_default(),
        extension: old.map_or(&[], |old| old.extension),
    };
    Pair::for_store(&fields, sub_revision, large_bytes)
}
