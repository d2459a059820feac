//! Tests the etcd data model. There is only one kind of caller, because permissions are checked by
//! the node.

use crate::subject::{Subject, assert_every_kind, for_seeds, skewed, text};
use base::limits::SEQUENCES_MAX;
use base::prng::Prng;
use base::{Index, KeyspaceId, Revision};
use etcd::{
    Alarm, AlarmChange, AlarmKind, Command, Compact, Compare, CompareHow, CompareWith, Data,
    DeleteRange, KeyRange, LeaseGrant, LeaseQuery, LeaseStatus, Put, Query, RangeQuery, Sort,
    SortTarget, Txn, TxnOp,
};
use model::Envelope;
use model::contract::DataModel;
use model::machine::Machine;
use model::machine::entry::{encode, encode_rebuild};
use model::machine::rebuild::{RebuildAction, RebuildStep, ShardPhase};
use model::transfer::{ItemHome, TransferCursor};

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
    let _alone = crate::subject::ONE_AT_A_TIME.lock();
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

/// Regression test: a shard that evicted its outdated copy of a client's last write deleted the
/// client from all new shards, although the client was still writing to another shard.
#[test]
fn an_online_copy_only_deletes_the_evicted_clients_that_wrote_to_this_shard() {
    let _alone = crate::subject::ONE_AT_A_TIME.lock();
    let envelope = Envelope { keyspace: KeyspaceId(2), ..Envelope::default() };
    let apply = |machine: &mut Machine<Data>, body| {
        machine.apply(machine.applied().next(), 0, &body, &|| true).unwrap().unwrap();
    };
    let write = |client| {
        let envelope = Envelope { sequence: Some((client, 1)), ..envelope.clone() };
        encode::<Data>(&envelope, &Command::Put(put("k".into(), Some(String::new()), 0)))
    };
    let step = |rebuild, action| {
        encode_rebuild(&envelope, &RebuildStep { rebuild: Index(rebuild), action })
    };
    let start = &TransferCursor::default();

    // The shard inherits client 1 in an earlier rebuild, and then client 2 writes to it.
    let earlier = &mut Machine::new(KeyspaceId(2));
    apply(earlier, write(1));
    let shard = &mut Machine::new(KeyspaceId(2));
    apply(shard, step(1, RebuildAction::Fill(earlier.export(start, u64::MAX).unwrap())));
    apply(shard, step(1, RebuildAction::Enter(ShardPhase::Open)));
    apply(shard, write(2));

    apply(shard, step(2, RebuildAction::BeginRound(0)));
    for client in (3..).take(SEQUENCES_MAX) {
        apply(shard, write(client));
    }
    apply(shard, step(2, RebuildAction::BeginRound(1)));
    let mut deleted = Vec::new();
    for item in shard.export_changes(start, u64::MAX).unwrap().page.items {
        if let ItemHome::EveryShard { number, .. } = item.home
            && item.body.is_empty()
        {
            deleted.push(number.client.id);
        }
    }
    assert_eq!(deleted, [2]);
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
        RangeQuery { delivery: etcd::Delivery::Scan, ..plain.clone() },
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
        Query::LeaseTtl(1),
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
