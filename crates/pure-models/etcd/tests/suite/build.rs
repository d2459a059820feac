//! Helpers for building commands and applying them to a state machine.

use crate::shortcuts::{Shortcuts, encode};
use base::mutant::Mutant;
use base::{KeyspaceId, Revision};
use bytes::Bytes;
use etcd::{
    Change, Changes, Command, Compare, CompareHow, CompareWith, DeleteRange, KeyRange, KeyValue,
    KvError, Machine, OpResult, Put, RangeQuery, RangeResult, Response, Txn, TxnOp, TxnResult,
};
use model::Envelope;

pub(crate) fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(crate) fn one(key: &str) -> KeyRange {
    KeyRange::One(bytes(key))
}

pub(crate) fn span(start: &str, end: &str) -> KeyRange {
    KeyRange::Span { start: bytes(start), end: bytes(end) }
}

pub(crate) fn all() -> KeyRange {
    KeyRange::From(bytes("\0"))
}

pub(crate) fn put(key: &str, value: &str) -> Put {
    Put { key: bytes(key), value: Some(bytes(value)), lease: Some(0), want_previous: false }
}

pub(crate) fn delete(range: KeyRange) -> DeleteRange {
    DeleteRange { range, want_previous: false }
}

pub(crate) fn query(range: KeyRange) -> RangeQuery {
    RangeQuery::of(range)
}

pub(crate) fn at(revision: u64, range: KeyRange) -> RangeQuery {
    RangeQuery { revision: Some(Revision(revision)), ..query(range) }
}

pub(crate) fn compare(range: KeyRange, how: CompareHow, with: CompareWith) -> Compare {
    Compare { range, how, with }
}

/// Returns a transaction without conditions.
pub(crate) fn txn(ops: impl Into<Vec<TxnOp>>) -> Txn {
    Txn { compare: vec![], success: ops.into(), failure: vec![] }
}

pub(crate) fn when(compare: Compare, success: Vec<TxnOp>, failure: Vec<TxnOp>) -> Txn {
    Txn { compare: vec![compare], success, failure }
}

pub(crate) fn op_put(key: &str, value: &str) -> TxnOp {
    TxnOp::Put(put(key, value))
}

pub(crate) fn op_delete(range: KeyRange) -> TxnOp {
    TxnOp::DeleteRange(delete(range))
}

/// Enables the mutant named by `TRIMARAN_MUTANT`, to show which test catches it. This requires the
/// `mutants` feature of `base`.
fn choose_mutant() {
    let name = std::env::var("TRIMARAN_MUTANT").unwrap_or_default();
    let wanted = Mutant::ALL.iter().find(|mutant| format!("{mutant:?}") == name);
    wanted.copied().unwrap_or(Mutant::None).choose();
}

pub(crate) struct Keyspace(pub(crate) Machine);

impl Keyspace {
    pub(crate) fn new() -> Self {
        choose_mutant();
        Self(Machine::new(KeyspaceId(0)))
    }

    /// Returns a keyspace in which each `(key, value)` was written separately, starting at
    /// revision 2.
    pub(crate) fn with(pairs: &[(&str, &str)]) -> Self {
        let mut keyspace = Self::new();
        for (key, value) in pairs {
            keyspace.put(put(key, value));
        }
        keyspace
    }

    pub(crate) fn apply(&mut self, command: &Command) -> Response {
        self.apply_at(0, command)
    }

    /// Applies a command at this log time, in milliseconds.
    pub(crate) fn apply_at(&mut self, log_time: u64, command: &Command) -> Response {
        let response = self.0.run(log_time, &encode(&Envelope::default(), command)).unwrap();
        self.0.validate();
        response
    }

    pub(crate) fn put(&mut self, put: Put) -> Response {
        self.apply(&Command::Put(put))
    }

    pub(crate) fn delete(&mut self, delete: DeleteRange) -> Response {
        self.apply(&Command::DeleteRange(delete))
    }

    pub(crate) fn txn(&mut self, txn: Txn) -> Response {
        self.apply(&Command::Txn(txn))
    }

    pub(crate) fn txn_ok(&mut self, txn: Txn) -> TxnResult {
        match self.txn(txn).result {
            Ok(OpResult::Txn(response)) => response,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn range(&self, query: &RangeQuery) -> RangeResult {
        match self.0.range(query).result {
            Ok(OpResult::Range(response)) => response,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn rejected(&self, query: &RangeQuery) -> KvError {
        self.0.range(query).result.unwrap_err()
    }

    pub(crate) fn get(&self, key: &str) -> Option<KeyValue> {
        self.range(&query(one(key))).kvs.pop()
    }
}

/// Formats pairs as `key=value`, separated by spaces.
pub(crate) fn text(kvs: &[KeyValue]) -> String {
    let word = |bytes: &Bytes| String::from_utf8(bytes.to_vec()).unwrap();
    let pairs = kvs.iter().map(|kv| format!("{}={}", word(&kv.key), word(&kv.value)));
    pairs.collect::<Vec<_>>().join(" ")
}

/// Formats each revision as `revision: key=value -key …`.
pub(crate) fn story(batches: &[Changes]) -> Vec<String> {
    let word = |change: &Change| {
        let pair = text(&[change.kv.clone().into()]);
        if change.deleted { format!("-{}", pair.trim_end_matches('=')) } else { pair }
    };
    let words = |batch: &Changes| batch.changes.iter().map(word).collect::<Vec<_>>().join(" ");
    batches.iter().map(|batch| format!("{}: {}", batch.revision.0, words(batch))).collect()
}
