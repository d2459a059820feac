//! Generates random commands and queries. They use only a few keys, so that they often conflict.

use crate::world::World;
use base::prng::Prng;
use base::{GroupId, KeyspaceId, Revision};
use bytes::Bytes;
use etcd::{
    Command, Compare, CompareHow, CompareWith, DeleteRange, KeyRange, Put, Query, RangeQuery,
    RangeResult, Sort, SortTarget, Txn, TxnOp,
};
use metadata::keyspace::{Keyspace, KeyspaceChange, NewKeyspace, Partition, ServiceKind};
use node::event::{Body, Caller, Request, StateQuery};

/// Returns the range of all keys.
pub(crate) fn everything() -> KeyRange {
    KeyRange::From(Bytes::from_static(b"\0"))
}

/// Builds an anonymous request to a keyspace.
pub(crate) const fn request(keyspace: KeyspaceId, body: Body) -> Request {
    Request::new(Caller::Anonymous, keyspace, body)
}

/// Builds an anonymous cluster-level request.
pub(crate) const fn of_cluster(body: Body) -> Request {
    request(KeyspaceId::DEFAULT, body)
}

/// A single-shard keyspace that belongs to one workload. An operator creates it at the start of the
/// run, and may raise its quota at the end.
#[derive(Debug)]
pub(crate) struct OwnKeyspace {
    name: &'static str,
    service: ServiceKind,
    /// The keyspace's only shard, once it exists.
    pub(crate) group: Option<GroupId>,
    /// Whether the operator still has to raise the quota, because the keyspace may be too full for
    /// the final requests.
    pub(crate) needs_quota: bool,
}

impl OwnKeyspace {
    pub(crate) const fn new(name: &'static str, service: ServiceKind) -> Self {
        Self { name, service, group: None, needs_quota: false }
    }

    /// Returns the operator's next request, or `None` if there is nothing left to do.
    pub(crate) fn next_request(&self, prng: &mut Prng, world: &World) -> Option<Request> {
        if self.group.is_some() {
            let keyspace = KeyspaceId::named(self.name);
            let change = KeyspaceChange::SetQuota { keyspace, quota: Some(u64::MAX) };
            return self.needs_quota.then(|| of_cluster(Body::ChangeKeyspaces(change)));
        }
        // The keyspace may already exist if a response was lost.
        if prng.chance(1, 3) {
            return Some(of_cluster(Body::Read(StateQuery::Keyspaces)));
        }
        // If members can leave, the remaining nodes must be able to hold all replicas.
        let replicas = (world.size() - usize::from(world.params.changes_members())).clamp(1, 3);
        Some(of_cluster(Body::ChangeKeyspaces(KeyspaceChange::Create(NewKeyspace {
            name: self.name.into(),
            service: self.service,
            shards: 1,
            replicas: (world.params.theme != crate::params::Theme::Large).then_some(replicas),
            partition: Partition::default(),
            protocol: Some(world.params.protocol),
        }))))
    }

    /// Handles the response to [`Self::next_request`]. Returns true the first time that the
    /// keyspace is listed.
    pub(crate) fn on_listed(&mut self, all: &[Keyspace]) -> bool {
        let Some(own) = all.iter().find(|it| it.name == self.name) else { return false };
        if self.group.is_some() {
            self.needs_quota &= own.quota.is_none();
            return false;
        }
        self.group = own.shards.first().map(|it| it.group);
        self.group.is_some()
    }
}

/// Builds a read of all numeric keys, across all shards.
pub(crate) fn keys_of(keyspace: KeyspaceId) -> Request {
    let query =
        RangeQuery { keys_only: true, ..RangeQuery::of(KeyRange::From(Bytes::from_static(b"0"))) };
    request(keyspace, Body::Read(Query::Range(query).into()))
}

/// Parses the numeric keys in a range result.
pub(crate) fn numbers(found: &RangeResult) -> Vec<u64> {
    let number = |key: &Bytes| core::str::from_utf8(key).ok()?.parse().ok();
    found.kvs.iter().filter_map(|kv| number(&kv.key)).collect()
}

/// Generates a random write. `value` is unique, so that a read can identify the write it observed.
/// Some keys are attached to one of the `leases`, which may have expired.
pub(crate) fn command(prng: &mut Prng, keys: u64, value: &str, leases: &[i64]) -> Command {
    let one = key(prng, keys);
    match prng.below(10) {
        0..=4 => {
            let put = put(prng, one, value);
            Command::Put(vary(prng, put, leases))
        }
        5 | 6 => Command::DeleteRange(delete(prng, keys)),
        7 => Command::Txn(maybe_amplify(&mut prng.clone().fork(), nested(prng, keys, value))),
        _ => Command::Txn(txn(prng, keys, value)),
    }
}

/// Sometimes makes a put keep the existing value or lease, or attaches a lease to it.
fn vary(prng: &mut Prng, put: Put, leases: &[i64]) -> Put {
    match prng.below(16) {
        0 => Put { value: None, ..put },
        1 | 2 => Put { lease: None, ..put },
        3..=5 => Put { lease: prng.pick(leases).copied().or(put.lease), ..put },
        _ => put,
    }
}

/// Generates a random range query, sometimes at an old revision.
pub(crate) fn range(prng: &mut Prng, keys: u64, known: Revision) -> RangeQuery {
    // Use a separate random stream, so that existing seeds are not affected.
    let mut beside = prng.clone().fork();
    let revision = prng.chance(1, 5).then(|| Revision(prng.between(1, known.0.max(1))));
    let query = RangeQuery {
        range: key_range(prng, keys),
        revision,
        limit: if prng.chance(1, 4) { prng.between(1, 3) } else { 0 },
        keys_only: prng.chance(1, 10),
        count_only: prng.chance(1, 10),
        sort: beside.chance(1, 3).then(|| sort(&mut beside)),
        modified: bounds(&mut beside, known),
        create: bounds(&mut beside, known),
        delivery: etcd::Delivery::Whole,
    };
    in_order(query)
}

/// Defaults to ascending order if the query has revision filters, because etcd then sorts before it
/// applies the limit.
fn in_order(query: RangeQuery) -> RangeQuery {
    let bounded = query.modified != (0, 0) || query.create != (0, 0);
    let sort = query.sort.map(|(target, sort)| {
        (target, sort.or_else(|| bounded.then_some(Sort { target, descending: false })))
    });
    RangeQuery { sort, ..query }
}

/// Generates a random sort target, usually with a direction.
fn sort(prng: &mut Prng) -> (SortTarget, Option<Sort>) {
    let target = match prng.below(5) {
        0 => SortTarget::Key,
        1 => SortTarget::Version,
        2 => SortTarget::Create,
        3 => SortTarget::Modified,
        _ => SortTarget::Value,
    };
    let descending = prng.chance(1, 2);
    (target, prng.chance(3, 4).then_some(Sort { target, descending }))
}

/// Generates a minimum and maximum revision filter. Usually there is none.
fn bounds(prng: &mut Prng, known: Revision) -> (u64, u64) {
    let bound = |prng: &mut Prng| {
        let newest = prng.between(known.0.saturating_sub(10), known.0 + 1);
        if prng.chance(1, 12) { newest } else { 0 }
    };
    (bound(prng), bound(prng))
}

/// Generates a random range query or read-only transaction.
pub(crate) fn query(prng: &mut Prng, keys: u64, known: Revision) -> Query {
    if prng.chance(1, 8) {
        let ranges = |prng: &mut Prng| vec![TxnOp::Range(RangeQuery::of(key_range(prng, keys)))];
        let one = key(prng, keys);
        let compare = vec![compare(prng, one, "v")];
        return Query::Txn(Txn { compare, success: ranges(prng), failure: ranges(prng) });
    }
    Query::Range(range(prng, keys, known))
}

/// Generates a single key, a span of keys, or the range of all keys.
pub(crate) fn key_range(prng: &mut Prng, keys: u64) -> KeyRange {
    match prng.below(6) {
        0 => everything(),
        1 => KeyRange::Span { start: key(prng, keys), end: key(prng, keys) },
        _ => KeyRange::One(key(prng, keys)),
    }
}

fn key(prng: &mut Prng, keys: u64) -> Bytes {
    format!("k{}", prng.below(keys)).into()
}

/// Generates a put of one key. Some values are long, so that log records cross sector boundaries
/// and segments fill up.
pub(crate) fn put(prng: &mut Prng, key: Bytes, value: &str) -> Put {
    let filler = if prng.chance(1, 4) { prng.below(3_000) } else { 0 };
    let value = format!("{value}{}", ".".repeat(filler as usize));
    Put { key, value: Some(value.into()), lease: Some(0), want_previous: prng.chance(1, 4) }
}

fn delete(prng: &mut Prng, keys: u64) -> DeleteRange {
    DeleteRange { range: key_range(prng, keys), want_previous: prng.chance(1, 4) }
}

/// Generates a compare-and-swap transaction, in the forms that common client recipes use.
fn txn(prng: &mut Prng, keys: u64, value: &str) -> Txn {
    let one = key(prng, keys);
    let two = key(prng, keys);
    let compare = vec![compare(prng, one.clone(), value)];
    let mut success = vec![TxnOp::Put(put(prng, one.clone(), value))];
    if two != one {
        success.push(TxnOp::Put(put(prng, two.clone(), &format!("{value}+"))));
    }
    success.push(TxnOp::Range(RangeQuery::of(everything())));
    let otherwise = put(&mut prng.clone().fork(), one.clone(), &format!("{value}-else"));
    let puts = prng.clone().fork().chance(1, 4);
    let failure = match prng.below(3) {
        _ if puts => vec![TxnOp::Put(otherwise)],
        0 => Vec::new(),
        1 => vec![TxnOp::Range(RangeQuery::of(KeyRange::One(one)))],
        _ => {
            vec![TxnOp::DeleteRange(DeleteRange { range: KeyRange::One(two), want_previous: true })]
        }
    };
    Txn { compare, success, failure }
}

/// Sometimes swaps a transaction's branches, so that only the failure branch needs space. It uses a
/// separate random stream, and is only called when the quota is small.
pub(crate) fn maybe_swap_branches(prng: &Prng, command: Command) -> Command {
    match command {
        Command::Txn(txn) if prng.clone().fork().chance(1, 8) => {
            Command::Txn(Txn { success: txn.failure, failure: txn.success, ..txn })
        }
        command => command,
    }
}

/// Generates a nested transaction. Its compares see the state from before the outermost
/// transaction.
fn nested(prng: &mut Prng, keys: u64, value: &str) -> Txn {
    let one = key(prng, keys);
    let inner = txn(prng, keys, value);
    let beside = Bytes::from_static(b"k-beside");
    let beside = put(prng, beside, &format!("{value}-"));
    let compare = vec![compare(prng, one, value)];
    let success = vec![TxnOp::Put(beside), TxnOp::Txn(inner.clone())];
    let failure = vec![];
    let deeper = Txn { compare, success, failure };
    Txn { compare: inner.compare, success: vec![TxnOp::Txn(deeper)], failure: inner.failure }
}

/// Sometimes adds hundreds of ranges to a transaction. This either makes the response too large to
/// build on replicas where no client is waiting for it, or exceeds the transaction's read limit.
fn maybe_amplify(prng: &mut Prng, mut txn: Txn) -> Txn {
    if !prng.chance(1, 6) {
        return txn;
    }
    let revision = prng.chance(1, 2).then_some(Revision(1));
    let range =
        TxnOp::Range(RangeQuery { revision, keys_only: true, ..RangeQuery::of(everything()) });
    let many = |op, count| {
        TxnOp::Txn(Txn { compare: Vec::new(), success: vec![op; count], failure: Vec::new() })
    };
    let ranges = many(many(range, 16), prng.between(12, 20) as usize);
    txn.success.push(ranges.clone());
    txn.failure.push(ranges);
    txn
}

fn compare(prng: &mut Prng, key: Bytes, value: &str) -> Compare {
    let how = [CompareHow::Equal, CompareHow::Greater, CompareHow::Less, CompareHow::NotEqual];
    let how = prng.pick(&how).copied().unwrap_or(CompareHow::Equal);
    let with = match prng.below(5) {
        4 => CompareWith::Lease(0),
        0 => CompareWith::Version(prng.below(4).cast_signed()),
        1 => CompareWith::Create(0),
        2 => CompareWith::Modified(prng.below(50).cast_signed()),
        _ => CompareWith::Value(value.to_owned().into()),
    };
    Compare { range: KeyRange::One(key), how, with }
}
