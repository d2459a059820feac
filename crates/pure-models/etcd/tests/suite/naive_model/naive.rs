//! The simplest possible model of a keyspace. It keeps a list of all changes, and computes every
//! state from scratch.

use base::Revision;
use bytes::Bytes;
use etcd::{
    Alarm, AlarmKind, Change, Command, Compare, CompareHow, CompareWith, DeleteRange, KeyRange,
    KeyValue, KvError, LeaseGrant, OpResult, Put, RangeQuery, RangeResult, Response, SortTarget,
    Txn, TxnOp, TxnResult,
};
use model::session::SessionTime;
use model::{BadRequest, RequestError};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone)]
pub(crate) struct Naive {
    /// All changes, including compacted ones.
    pub(crate) changes: Vec<Change>,
    pub(crate) revision: Revision,
    pub(crate) compacted: Option<Revision>,
    pub(crate) leases: BTreeMap<i64, SessionTime>,
    pub(crate) alarms: BTreeSet<Alarm>,
    pub(crate) last_write: BTreeMap<u64, (u64, Response)>,
}

type State = BTreeMap<Bytes, KeyValue>;

impl Naive {
    pub(crate) fn new() -> Self {
        Self {
            changes: Vec::new(),
            revision: Revision(1),
            compacted: None,
            leases: BTreeMap::new(),
            alarms: BTreeSet::new(),
            last_write: BTreeMap::new(),
        }
    }

    pub(crate) fn oldest(&self) -> Revision {
        self.compacted.map_or(Revision(1), |compacted| compacted.max(Revision(1)))
    }

    /// Returns the keys attached to a lease.
    pub(crate) fn hanging(&self, id: i64) -> Vec<Bytes> {
        self.now().into_values().filter(|kv| kv.lease == id).map(|kv| kv.key).collect()
    }

    pub(crate) fn state(&self, at: Revision) -> State {
        let mut state = State::new();
        for change in self.changes.iter().filter(|change| change.kv.modified() <= at) {
            if change.deleted {
                state.remove(change.kv.key());
            } else {
                let kv = KeyValue::from(change.kv.clone());
                state.insert(kv.key.clone(), kv);
            }
        }
        state
    }

    /// Returns the latest state, including the changes of the transaction in progress.
    fn now(&self) -> State {
        self.state(Revision(u64::MAX))
    }

    pub(crate) fn apply_idempotent(
        &mut self,
        command: &Command,
        log_time: u64,
        client: u64,
        sequence: u64,
    ) -> Result<Response, RequestError> {
        let last = self.last_write.get(&client).map_or(0, |last_write| last_write.0);
        Ok(match sequence {
            0 => return Err(BadRequest::SequenceGap.into()),
            it if it == last + 1 => {
                let response = self.apply(command, log_time);
                self.last_write.insert(client, (sequence, response.clone()));
                response
            }
            it if it > last => return Err(BadRequest::SequenceGap.into()),
            it if it < last => return Err(BadRequest::SequenceOld.into()),
            _ => {
                let response =
                    self.last_write.get(&client).map(|last_write| last_write.1.clone()).unwrap();
                if let Ok(OpResult::LeaseGrant { id, .. }) = &response.result {
                    self.renew(*id, log_time);
                }
                response
            }
        })
    }

    pub(crate) fn apply(&mut self, command: &Command, log_time: u64) -> Response {
        let result = self.apply_other(command, log_time);
        match result {
            Some(result) => Response { revision: self.revision, result },
            None => self.apply_txn(command),
        }
    }

    fn is_over(&self, id: i64, log_time: u64) -> bool {
        self.leases.get(&id).is_some_and(|it| log_time >= it.since + it.ttl_ms)
    }

    fn renew(&mut self, id: i64, log_time: u64) {
        if let Some(lease) = self.leases.get_mut(&id).filter(|lease| lease.ttl_ms > 0) {
            lease.since = log_time;
            lease.fixed = false;
        }
    }

    /// Applies any command other than a put, delete or transaction.
    fn apply_other(
        &mut self,
        command: &Command,
        log_time: u64,
    ) -> Option<Result<OpResult, KvError>> {
        let corrupt = self.stands(AlarmKind::Corrupt);
        Some(match command {
            Command::Put(_) | Command::DeleteRange(_) | Command::Txn(_) => return None,
            Command::Alarm(change) => {
                if change.raise {
                    self.alarms.insert(change.alarm);
                    Ok(OpResult::Alarm(vec![change.alarm]))
                } else {
                    let fell = self.alarms.remove(&change.alarm);
                    Ok(OpResult::Alarm(vec![change.alarm; usize::from(fell)]))
                }
            }
            Command::LeaseGrant(grant) if grant.ttl_s > 9_000_000_000 => {
                Err(KvError::LeaseTtlTooLarge)
            }
            Command::LeaseGrant(grant) if grant.id == 0 => Err(KvError::LeaseExists),
            Command::LeaseRenew { new_leader, ids } => {
                let live = self.leases.values_mut().filter(|lease| lease.ttl_ms > 0);
                for lease in live.filter(|lease| *new_leader && !lease.fixed) {
                    lease.since = log_time;
                    lease.fixed = true;
                }
                ids.iter().for_each(|id| self.renew(*id, log_time));
                Ok(OpResult::LeaseRenew)
            }
            _ if corrupt => Err(KvError::Corrupt),
            Command::LeaseGrant(_) if self.stands(AlarmKind::NoSpace) => Err(KvError::NoSpace),
            Command::LeaseGrant(grant) if self.leases.contains_key(&grant.id) => {
                Err(KvError::LeaseExists)
            }
            Command::LeaseGrant(grant) => {
                let LeaseGrant { id, ttl_s } = *grant;
                self.leases.insert(
                    id,
                    SessionTime { id, ttl_ms: ttl_s * 1_000, since: log_time, fixed: false },
                );
                Ok(OpResult::LeaseGrant { id: grant.id, ttl_s: grant.ttl_s })
            }
            Command::LeaseRevoke { id } if self.end(*id) => Ok(OpResult::LeaseRevoke),
            Command::LeaseRevoke { .. } => Err(KvError::LeaseNotFound),
            Command::LeaseExpire { ids } => {
                let mut ended = ids.clone();
                ended.retain(|id| self.is_over(*id, log_time) && self.end(*id));
                Ok(OpResult::LeaseExpire { ended })
            }
            Command::Compact(compact) => {
                let again = self.compacted == Some(self.revision);
                let full = self.stands(AlarmKind::NoSpace);
                if again && full && compact.revision == self.revision {
                    Ok(OpResult::Compact)
                } else if self.compacted >= Some(compact.revision) {
                    Err(KvError::Compacted { oldest: self.oldest() })
                } else if compact.revision > self.revision {
                    Err(KvError::FutureRevision)
                } else {
                    self.compacted = Some(compact.revision);
                    Ok(OpResult::Compact)
                }
            }
        })
    }

    fn end(&mut self, id: i64) -> bool {
        if self.leases.remove(&id).is_none() {
            return false;
        }
        let keys = self.hanging(id);
        for key in &keys {
            let range = KeyRange::One(key.clone());
            self.run_op(&TxnOp::DeleteRange(DeleteRange { range, want_previous: false }));
        }
        if !keys.is_empty() {
            self.revision = self.revision.next();
        }
        true
    }

    fn stands(&self, kind: AlarmKind) -> bool {
        self.alarms.iter().any(|alarm| alarm.kind == kind)
    }

    /// Returns the error if an active alarm forbids the transaction.
    fn alarmed(&self, txn: &Txn) -> Option<KvError> {
        let all = || txn.success.iter().chain(&txn.failure);
        let only_reads = all().all(is_read);
        if self.stands(AlarmKind::Corrupt) && !only_reads {
            return Some(KvError::Corrupt);
        }
        (self.stands(AlarmKind::NoSpace) && all().any(has_put)).then_some(KvError::NoSpace)
    }

    fn apply_txn(&mut self, command: &Command) -> Response {
        let before = self.changes.len();
        let txn = alone(command);
        let rejection = self.rejection(&txn).or_else(|| self.alarmed(&txn));
        let rejection = rejection.or_else(|| self.rejection_by_state(&txn));
        let result = rejection.map_or_else(|| Ok(self.run(&txn)), Err);
        if self.changes.len() > before {
            self.revision = self.revision.next();
        }
        let result = result.map(|mut response| match command {
            Command::Txn(_) => OpResult::Txn(response),
            _ => response.results.remove(0),
        });
        Response { revision: self.revision, result }
    }

    pub(crate) fn query(&self, query: &RangeQuery) -> Response {
        let txn =
            Txn { compare: vec![], success: vec![TxnOp::Range(query.clone())], failure: vec![] };
        let rejection = self.rejection(&txn).or_else(|| self.rejection_by_state(&txn));
        let result = rejection.map_or_else(|| Ok(range(&self.now(), self, query)), Err);
        Response { revision: self.revision, result: result.map(OpResult::Range) }
    }

    fn rejection(&self, txn: &Txn) -> Option<KvError> {
        if has_empty_key(txn) {
            return Some(KvError::EmptyKey);
        }
        if worlds(txn).iter().any(|world| collides(world)) {
            return Some(KvError::DuplicateKey);
        }
        None
    }

    fn taken<'a>(&self, txn: &'a Txn) -> (bool, &'a [TxnOp]) {
        let state = self.state(self.revision);
        let holds = txn.compare.iter().all(|compare| holds(&state, compare));
        (holds, if holds { &txn.success } else { &txn.failure })
    }

    fn rejection_by_state(&self, txn: &Txn) -> Option<KvError> {
        self.taken(txn).1.iter().find_map(|op| match op {
            TxnOp::Txn(txn) => self.rejection_by_state(txn),
            TxnOp::DeleteRange(_) => None,
            TxnOp::Range(query) => match query.revision? {
                at if at > self.revision => Some(KvError::FutureRevision),
                at => (at < self.oldest()).then_some(KvError::Compacted { oldest: self.oldest() }),
            },
            TxnOp::Put(put) => {
                let keeps = put.value.is_none() || put.lease.is_none();
                if keeps && !self.state(self.revision).contains_key(&put.key) {
                    return Some(KvError::KeyNotFound);
                }
                let lease = put.lease.unwrap_or(0);
                (lease != 0 && !self.leases.contains_key(&lease)).then_some(KvError::LeaseNotFound)
            }
        })
    }

    fn run(&mut self, txn: &Txn) -> TxnResult {
        let (succeeded, ops) = self.taken(txn);
        TxnResult { succeeded, results: ops.iter().map(|op| self.run_op(op)).collect() }
    }

    fn run_op(&mut self, op: &TxnOp) -> OpResult {
        match op {
            TxnOp::Range(query) => OpResult::Range(range(&self.now(), self, query)),
            TxnOp::Txn(txn) => OpResult::Txn(self.run(txn)),
            TxnOp::Put(put) => {
                let previous = self.put(put);
                OpResult::Put { previous: if put.want_previous { previous } else { None } }
            }
            TxnOp::DeleteRange(delete) => {
                let doomed: Vec<_> = self.now().into_values().collect();
                let doomed: Vec<_> =
                    doomed.into_iter().filter(|kv| inside(&delete.range, &kv.key)).collect();
                for kv in &doomed {
                    let key = kv.key.clone();
                    let modified = self.revision.next();
                    let gone = KeyValue { key, modified, ..nothing() };
                    let previous = Some(kv.clone().into());
                    let change = Change { kv: gone.into(), deleted: true, previous };
                    self.changes.push(change);
                }
                let deleted = doomed.len() as u64;
                let previous = if delete.want_previous { doomed } else { vec![] };
                OpResult::DeleteRange { deleted, previous }
            }
        }
    }

    fn put(&mut self, put: &Put) -> Option<KeyValue> {
        let previous = self.now().remove(&put.key);
        let modified = self.revision.next();
        let old = previous.clone().unwrap_or(KeyValue { create: modified, ..nothing() });
        let kv = KeyValue {
            key: put.key.clone(),
            modified,
            version: old.version + 1,
            value: put.value.clone().unwrap_or(old.value),
            lease: put.lease.unwrap_or(old.lease),
            ..old
        };
        let before = previous.clone().map(Into::into);
        self.changes.push(Change { kv: kv.into(), deleted: false, previous: before });
        previous
    }
}

fn has_put(op: &TxnOp) -> bool {
    match op {
        TxnOp::Put(_) => true,
        TxnOp::Txn(txn) => txn.success.iter().chain(&txn.failure).any(has_put),
        TxnOp::Range(_) | TxnOp::DeleteRange(_) => false,
    }
}

fn is_read(op: &TxnOp) -> bool {
    match op {
        TxnOp::Range(_) => true,
        TxnOp::Txn(txn) => txn.success.iter().chain(&txn.failure).all(is_read),
        TxnOp::Put(_) | TxnOp::DeleteRange(_) => false,
    }
}

fn nothing() -> KeyValue {
    KeyValue {
        key: Bytes::new(),
        create: Revision(0),
        modified: Revision(0),
        version: 0,
        lease: 0,
        value: Bytes::new(),
        extension: Bytes::new(),
    }
}

pub(crate) fn inside(range: &KeyRange, key: &[u8]) -> bool {
    match range {
        KeyRange::One(one) => key == one,
        KeyRange::Span { start, end } => key >= start && key < end,
        KeyRange::From(start) => key >= start,
    }
}

fn range(now: &State, naive: &Naive, query: &RangeQuery) -> RangeResult {
    let state = query.revision.map_or_else(|| now.clone(), |at| naive.state(at));
    let mut kvs: Vec<_> = state.into_values().filter(|kv| inside(&query.range, &kv.key)).collect();
    let count = kvs.len() as u64;
    if query.count_only {
        return RangeResult { kvs: vec![], more: false, count };
    }
    let limit = if query.limit == 0 { usize::MAX } else { query.limit as usize };
    let filters = query.modified != (0, 0) || query.create != (0, 0);
    if matches!(query.sort, Some((_, None))) && !filters {
        kvs.truncate(limit.saturating_add(1));
    }
    let high = |bound: u64| if bound == 0 { u64::MAX } else { bound };
    kvs.retain(|kv| (query.modified.0..=high(query.modified.1)).contains(&kv.modified.0));
    kvs.retain(|kv| (query.create.0..=high(query.create.1)).contains(&kv.create.0));
    if let Some((target, order)) = query.sort {
        // Reversing both before and after the sort keeps equal items in key order.
        let descending = order.is_some_and(|order| order.descending);
        if descending {
            kvs.reverse();
        }
        kvs.sort_by_key(|kv| rank(target, kv));
        if descending {
            kvs.reverse();
        }
    }
    let more = kvs.len() > limit;
    kvs.truncate(limit);
    if query.keys_only {
        kvs.iter_mut().for_each(|kv| kv.value = Bytes::new());
    }
    RangeResult { kvs, more, count }
}

fn rank(target: SortTarget, kv: &KeyValue) -> (u64, Bytes) {
    match target {
        SortTarget::Key => (0, kv.key.clone()),
        SortTarget::Value => (0, kv.value.clone()),
        SortTarget::Version => (kv.version, Bytes::new()),
        SortTarget::Create => (kv.create.0, Bytes::new()),
        SortTarget::Modified => (kv.modified.0, Bytes::new()),
    }
}

fn holds(state: &State, compare: &Compare) -> bool {
    let mut kvs: Vec<_> =
        state.values().filter(|kv| inside(&compare.range, &kv.key)).cloned().collect();
    if kvs.is_empty() {
        if let CompareWith::Value(_) = compare.with {
            return false;
        }
        kvs.push(nothing());
    }
    kvs.iter().all(|kv| {
        let (less, equal) = match &compare.with {
            CompareWith::Version(x) => ((kv.version as i64) < *x, kv.version as i64 == *x),
            CompareWith::Create(x) => ((kv.create.0 as i64) < *x, kv.create.0 as i64 == *x),
            CompareWith::Modified(x) => ((kv.modified.0 as i64) < *x, kv.modified.0 as i64 == *x),
            CompareWith::Lease(x) => (kv.lease < *x, kv.lease == *x),
            CompareWith::Value(x) => (kv.value < *x, kv.value == *x),
        };
        match compare.how {
            CompareHow::Equal => equal,
            CompareHow::NotEqual => !equal,
            CompareHow::Less => less,
            CompareHow::Greater => !less && !equal,
        }
    })
}

/// Converts a command to a transaction with one operation.
fn alone(command: &Command) -> Txn {
    let op = match command {
        Command::Txn(txn) => return txn.clone(),
        Command::Put(put) => TxnOp::Put(put.clone()),
        Command::DeleteRange(delete) => TxnOp::DeleteRange(delete.clone()),
        other => panic!("{other:?}"),
    };
    Txn { compare: vec![], success: vec![op], failure: vec![] }
}

fn has_empty_key(txn: &Txn) -> bool {
    let empty = |range: &KeyRange| range.start().is_empty();
    txn.compare.iter().any(|compare| empty(&compare.range))
        || txn.success.iter().chain(&txn.failure).any(|op| match op {
            TxnOp::Range(query) => empty(&query.range),
            TxnOp::Put(put) => put.key.is_empty(),
            TxnOp::DeleteRange(delete) => empty(&delete.range),
            TxnOp::Txn(txn) => has_empty_key(txn),
        })
}

/// Returns the list of operations that would run for each possible outcome of the comparisons.
fn worlds(txn: &Txn) -> Vec<Vec<&TxnOp>> {
    [&txn.success, &txn.failure].into_iter().flat_map(|branch| worlds_of(branch)).collect()
}

fn worlds_of(ops: &[TxnOp]) -> Vec<Vec<&TxnOp>> {
    let mut all = vec![vec![]];
    for op in ops {
        let ways = if let TxnOp::Txn(txn) = op { worlds(txn) } else { vec![vec![op]] };
        all = all
            .iter()
            .flat_map(|world| ways.iter().map(|way| [&world[..], &way[..]].concat()))
            .collect();
    }
    all
}

fn collides(world: &[&TxnOp]) -> bool {
    world.iter().enumerate().any(|(at, op)| {
        let TxnOp::Put(put) = op else { return false };
        world.iter().enumerate().any(|(other, op)| match op {
            TxnOp::Put(second) => other != at && second.key == put.key,
            TxnOp::DeleteRange(delete) => inside(&delete.range, &put.key),
            _ => false,
        })
    })
}
