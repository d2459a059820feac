//! Tests the etcd data model. There is only one kind of caller, because permissions are checked by
//! the node.

use crate::subject::{Subject, assert_every_kind, for_seeds, skewed, text};
use base::prng::Prng;
use base::{Index, KeyspaceId, Revision};
use etcd::{
    Alarm, AlarmChange, AlarmKind, Command, Compact, Compare, CompareHow, CompareWith, Data,
    DeleteRange, KeyRange, LeaseGrant, LeaseQuery, LeaseStatus, Put, Query, RangeQuery, Sort,
    SortTarget, Txn, TxnOp,
};
use model::Envelope;
use model::contract::DataModel;
use model::machine::entry::encode_rebuild;
use model::machine::rebuild::{RebuildAction, RebuildStep, ShardPhase};

#[test]
fn every_request_is_charged_for_its_resource_use() {
    for_seeds(0..1, 500, check);
}

#[test]
#[ignore = "long"]
fn every_request_to_a_large_state_is_charged_for_its_resource_use() {
    for_seeds(1..2, 5000, check);
}

/// Renewals never reach the log of a sealed shard, so its next leader would otherwise find the
/// leases expired.
#[test]
fn leases_have_their_full_ttl_when_a_sealed_shard_is_opened() {
    let mut subject = Subject::<Data>::new();
    subject.apply(&Command::LeaseGrant(LeaseGrant { id: 1, ttl_s: 10 }));
    let machine = &mut subject.machine;
    for phase in [ShardPhase::Sealed, ShardPhase::Open] {
        let step = RebuildStep { rebuild: Index(1), action: RebuildAction::Enter(phase) };
        let envelope = Envelope { keyspace: KeyspaceId(2), ..Envelope::default() };
        let body = encode_rebuild(&envelope, &step);
        drop(machine.apply(machine.applied().next(), 60_000, &body, &|| true).unwrap());
    }
    assert!(!machine.sessions().unwrap().is_over(1, 69_000));
}

fn put(key: String, value: Option<String>, lease: i64) -> Put {
    Put { key: key.into(), value: value.map(Into::into), lease: Some(lease), want_previous: true }
}

fn txn(success: Vec<TxnOp>) -> Txn {
    Txn { compare: Vec::new(), success, failure: Vec::new() }
}

fn all() -> KeyRange {
    KeyRange::From("k".into())
}

/// Generates a skewed state. Most keys belong to two leases, one key has many versions, and the
/// keys that start with `k2` are deleted.
fn state(prng: &mut Prng, rows: u64) -> Subject<Data> {
    let mut subject = Subject::new();
    for id in 1..=rows.cast_signed() / 2 {
        subject.apply(&Command::LeaseGrant(LeaseGrant { id, ttl_s: 10 }));
    }
    for number in 0..rows {
        let lease = 1 + skewed(prng, rows / 2).cast_signed();
        subject.apply(&Command::Put(put(format!("k{number}"), Some(text(prng, 1 << 18)), lease)));
        subject.apply(&Command::Put(put("k".into(), Some(String::new()), 0)));
    }
    subject.apply(&Command::Put(put("k".into(), Some("x".repeat(1 << 20)), 0)));
    let range = KeyRange::Span { start: "k2".into(), end: "k3".into() };
    subject.apply(&Command::DeleteRange(DeleteRange { range, want_previous: false }));
    subject
}

fn ranges(old: Revision) -> Vec<RangeQuery> {
    let sort =
        Some((SortTarget::Value, Some(Sort { target: SortTarget::Value, descending: true })));
    let plain = RangeQuery::of(all());
    let newest = [
        RangeQuery::of(KeyRange::One("k".into())),
        RangeQuery::of(KeyRange::Span { start: "k2".into(), end: "k3".into() }),
        RangeQuery { limit: 1, ..plain.clone() },
        RangeQuery { limit: 1, sort, ..plain.clone() },
        RangeQuery { limit: 1, modified: (1, 0), ..plain.clone() },
        RangeQuery { count_only: true, ..plain.clone() },
        RangeQuery { keys_only: true, ..plain.clone() },
        RangeQuery { in_parts: true, ..plain.clone() },
        plain,
    ];
    let older = newest.clone().map(|it| RangeQuery { revision: Some(old), ..it });
    [newest, older].concat()
}

fn check(prng: &mut Prng, rows: u64) {
    let subject = state(prng, rows);
    let newest = subject.machine.revision();
    let ids: Vec<i64> = (1..=500).collect();
    let compare = Compare { range: all(), how: CompareHow::Greater, with: CompareWith::Version(0) };
    let mut txns = vec![Txn { compare: vec![compare; 128], ..txn(Vec::new()) }];
    let mut queries = vec![
        Query::Lease(LeaseQuery { id: 1, renew: false }),
        Query::LeaseKeys(1, LeaseStatus::default()),
        Query::Leases,
        Query::EndedLeases(ids.clone()),
        Query::Alarms,
        Query::HashKv(None),
        Query::HashKv(Some(Revision(2))),
    ];
    for range in ranges(Revision(prng.between(2, newest.0))).into_iter().chain(ranges(Revision(2)))
    {
        txns.push(txn(vec![TxnOp::Range(range.clone()); 8]));
        queries.push(Query::Range(range));
    }
    txns.push(txn(vec![TxnOp::Txn(txn(vec![TxnOp::Range(RangeQuery::of(all())); 64])); 64]));
    queries.extend(txns.iter().cloned().map(Query::Txn));
    assert_every_kind(&queries);
    subject.check_queries(&queries);

    let delete = DeleteRange { range: all(), want_previous: true };
    let alarm = Alarm { member: 1, kind: AlarmKind::NoSpace };
    let mut commands = vec![
        Command::Put(put("k".into(), None, 1)),
        Command::Txn(txn(vec![TxnOp::DeleteRange(delete.clone()); 128])),
        Command::DeleteRange(delete),
        Command::Compact(Compact { revision: newest, physical: false }),
        Command::LeaseGrant(LeaseGrant { id: i64::MAX, ttl_s: 1 }),
        Command::LeaseRevoke { id: 1 },
        Command::LeaseExpire { ids: ids.clone() },
        Command::LeaseRenew { new_leader: true, ids },
        Command::Alarm(AlarmChange { alarm, raise: true }),
    ];
    commands.extend(txns.into_iter().map(Command::Txn));
    assert_every_kind(&commands);
    subject.check_commands(&Command::Put(put("a".into(), Some(String::new()), 0)), &commands);
}
