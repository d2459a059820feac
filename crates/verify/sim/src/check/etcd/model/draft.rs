//! Executes a command or query on a working copy of the model's state.

use super::select::{Pairs, holds, inside, range};
use super::unversioned::Unversioned;
use base::Revision;
use base::limits::TXN_OLD_RANGES_MAX;
use bytes::Bytes;
use etcd::{
    Change, Command, DeleteRange, KeyValue, KvError, OpResult, Put, RangeQuery, RangeResult, Txn,
    TxnOp, TxnResult,
};
use std::sync::Arc;

/// A view of the keyspace at one revision.
#[derive(Clone, Copy)]
pub(super) struct ModelView<'a> {
    /// The states at revision 1, 2, 3 and so on.
    pub(super) states: &'a [Pairs],
    pub(super) at: Revision,
    pub(super) unversioned: &'a Unversioned,
}

/// A working copy of the state, with the changes made so far.
pub(super) struct WorkingCopy<'a> {
    view: ModelView<'a>,
    pairs: Pairs,
    revision: Revision,
    pub(super) changes: Vec<Change>,
}

impl<'a> ModelView<'a> {
    pub(super) fn state(self, at: Revision) -> Option<&'a Pairs> {
        self.states.get(usize::try_from(at.0.checked_sub(1)?).ok()?)
    }

    pub(super) fn draft(self) -> WorkingCopy<'a> {
        let pairs = self.state(self.at).cloned().unwrap_or_default();
        WorkingCopy { view: self, pairs, revision: self.at.next(), changes: Vec::new() }
    }

    pub(super) fn run(self, command: &Command) -> Result<(Vec<Change>, OpResult), KvError> {
        let op = match command {
            Command::Put(it) => TxnOp::Put(it.clone()),
            Command::DeleteRange(it) => TxnOp::DeleteRange(it.clone()),
            Command::Txn(it) => TxnOp::Txn(it.clone()),
            other => unreachable!("not a key-value command: {other:?}"),
        };
        if let Some(why) = self.rejection(&op, &mut 0) {
            return Err(why);
        }
        let mut draft = self.draft();
        let reply = draft.op(&op);
        Ok((draft.changes, reply))
    }

    /// Returns the error with which an operation fails, if any. Simulated keyspaces are small, so
    /// the only transaction limit that they can reach is the number of historical ranges, which
    /// `old_ranges` counts.
    fn rejection(self, op: &TxnOp, old_ranges: &mut u64) -> Option<KvError> {
        match op {
            TxnOp::Range(query) => {
                *old_ranges += u64::from(query.revision.is_some() && !query.range.is_one());
                let too_many = *old_ranges > TXN_OLD_RANGES_MAX;
                self.outside(query).or(too_many.then_some(KvError::TxnTooExpensive))
            }
            TxnOp::Put(put) => {
                let pairs = self.state(self.at);
                let keeps = put.value.is_none() || put.lease.is_none();
                let there = pairs.is_some_and(|pairs| pairs.contains_key(&put.key));
                let lease = put.lease.unwrap_or(0);
                let no_lease = lease != 0 && !self.unversioned.leases.contains_key(&lease);
                (keeps && !there)
                    .then_some(KvError::KeyNotFound)
                    .or_else(|| no_lease.then_some(KvError::LeaseNotFound))
            }
            TxnOp::DeleteRange(_) => None,
            TxnOp::Txn(txn) => {
                self.taken(txn).1.iter().find_map(|op| self.rejection(op, old_ranges))
            }
        }
    }

    pub(super) fn outside(self, query: &RangeQuery) -> Option<KvError> {
        let wanted = query.revision?;
        let oldest = self.unversioned.oldest();
        if wanted > self.at {
            return Some(KvError::FutureRevision);
        }
        (wanted < oldest).then_some(KvError::Compacted { oldest })
    }

    fn taken(self, txn: &Txn) -> (bool, &[TxnOp]) {
        let none = Pairs::new();
        let pairs = self.state(self.at).unwrap_or(&none);
        let succeeded = txn.compare.iter().all(|it| holds(pairs, it));
        (succeeded, if succeeded { &txn.success } else { &txn.failure })
    }
}

impl WorkingCopy<'_> {
    fn op(&mut self, op: &TxnOp) -> OpResult {
        match op {
            TxnOp::Range(it) => OpResult::Range(self.range(it)),
            TxnOp::Put(it) => self.put(it),
            TxnOp::DeleteRange(it) => self.delete(it),
            TxnOp::Txn(txn) => {
                let (succeeded, taken) = self.view.taken(txn);
                let results = taken.iter().map(|op| self.op(op)).collect();
                OpResult::Txn(TxnResult { succeeded, results })
            }
        }
    }

    pub(super) fn range(&self, query: &RangeQuery) -> RangeResult {
        let old = query.revision.and_then(|at| self.view.state(at));
        range(old.unwrap_or(&self.pairs), query)
    }

    fn put(&mut self, put: &Put) -> OpResult {
        let old = self.pairs.get(&put.key).cloned();
        let kept = old.as_deref();
        let kv = Arc::new(KeyValue {
            key: put.key.clone(),
            create: kept.map_or(self.revision, |kv| kv.create),
            modified: self.revision,
            version: kept.map_or(1, |kv| kv.version + 1),
            lease: put.lease.or(kept.map(|kv| kv.lease)).unwrap_or(0),
            value: put.value.clone().or(kept.map(|kv| kv.value.clone())).unwrap_or_default(),
            extension: Bytes::new(),
        });
        self.pairs.insert(put.key.clone(), Arc::clone(&kv));
        let previous = old.as_deref().map(Into::into);
        self.changes.push(Change { kv: (&*kv).into(), deleted: false, previous });
        let previous = old.filter(|_| put.want_previous);
        OpResult::Put { previous: previous.map(Arc::unwrap_or_clone) }
    }

    fn delete(&mut self, delete: &DeleteRange) -> OpResult {
        let gone: Vec<KeyValue> = self
            .pairs
            .values()
            .filter(|kv| inside(&delete.range, &kv.key))
            .map(|kv| KeyValue::clone(kv))
            .collect();
        gone.iter().for_each(|old| self.remove(&old.key));
        let deleted = gone.len() as u64;
        let previous = if delete.want_previous { gone } else { Vec::new() };
        OpResult::DeleteRange { deleted, previous }
    }

    pub(super) fn remove(&mut self, key: &Bytes) {
        let Some(old) = self.pairs.remove(key) else { return };
        let kv = KeyValue {
            key: key.clone(),
            create: Revision::ZERO,
            modified: self.revision,
            version: 0,
            lease: 0,
            value: Bytes::new(),
            extension: Bytes::new(),
        };
        let previous = Some((&*old).into());
        self.changes.push(Change { kv: kv.into(), deleted: true, previous });
    }
}
