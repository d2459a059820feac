//! Tests multi-level trees with snapshots against a standard map.

use crate::build::{all, at, delete, query};
use crate::shortcuts::Shortcuts;
use crate::shortcuts::encode;
use base::codec::Codec;
use base::prng::Prng;
use base::{Index, KeyspaceId, Revision};
use bytes::Bytes;
use etcd::sharding::{Missing, RangeStream, ShardRange};
use etcd::{Command, KeyRange, Machine, OpResult, Put, RangeQuery, RangeResult, ScanEncoder};
use model::Envelope;
use model::contract::DataModel;
use std::collections::{BTreeMap, VecDeque};

type Plain = BTreeMap<Bytes, Bytes>;

fn key(number: u64) -> Bytes {
    Bytes::from(format!("key/{number:05}"))
}

fn command(prng: &mut Prng, plain: &mut Plain) -> Command {
    // Half of the writes go to a few keys, which get hundreds of versions.
    let keys = if prng.chance(1, 2) { 5000 } else { 20 };
    let number = prng.below(keys);
    let start = key(number);
    if prng.chance(1, 200) {
        let end = key(number + prng.below(100));
        plain.retain(|key, _| *key < start || *key >= end);
        return Command::DeleteRange(delete(KeyRange::Span { start, end }));
    }
    let value = Bytes::from(prng.next().to_string());
    plain.insert(start.clone(), value.clone());
    Command::Put(Put { key: start, value: Some(value), lease: Some(0), want_previous: false })
}

fn read(machine: &Machine, query: &RangeQuery) -> RangeResult {
    match machine.range(query).result {
        Ok(OpResult::Range(response)) => response,
        other => panic!("{other:?}"),
    }
}

fn is_same(machine: &Machine, query: &RangeQuery, plain: &Plain) {
    let response = read(machine, query);
    let wanted: Vec<_> = plain.range::<[u8], _>(query.range.bounds()).collect();
    let got: Vec<_> = response.kvs.iter().map(|kv| (&kv.key, &kv.value)).collect();
    assert!(got == wanted, "{query:?}: {} pairs, {} wanted", got.len(), wanted.len());
    assert_eq!(response.count, wanted.len() as u64);
}

/// Asserts that a chunked read gives the same result as a whole one, regardless of the chunk size
/// and of concurrent writes.
fn is_the_same_in_parts(machine: &Machine, query: &RangeQuery, bytes: u64) {
    let whole = read(machine, query);
    let in_parts = RangeQuery { delivery: etcd::Delivery::Scan, ..query.clone() };
    let (parts, more, count) = match machine.range(&in_parts) {
        response if !matches!(response.result, Ok(OpResult::Scan(_))) => {
            assert!(whole.kvs.len() <= 128, "{query:?} is answered at once");
            assert_eq!(response, machine.range(query));
            return;
        }
        response => {
            let Ok(OpResult::Scan(mut scan)) = response.result else { unreachable!() };
            let more = scan.more();
            let count = scan.count();
            let part = || Some(scan.next_part(bytes).unwrap()).filter(|part| !part.is_empty());
            (std::iter::from_fn(part).collect::<Vec<_>>(), more, count)
        }
    };
    assert_eq!((parts.concat(), more, count), (whole.kvs, whole.more, whole.count), "{query:?}");
}

#[test]
fn current_and_historical_reads_of_many_keys_match_a_reference_map() {
    let mut prng = Prng::new(50);
    let mut machine = Machine::new(KeyspaceId(0));
    let mut plain = Plain::new();
    let mut kept: Vec<(Machine, Plain)> = Vec::new();
    for index in 1..=20_000 {
        let body = encode(&Envelope::default(), &command(&mut prng, &mut plain));
        machine.apply(Index(index), 0, &body, &|| true).unwrap().unwrap();
        if index % 2000 == 0 {
            kept.push((machine.clone(), plain.clone()));
        }
    }
    machine.validate();
    assert!(machine.store.keys() > 1000, "{} keys", machine.store.keys());
    for (then, plain) in &kept {
        let Revision(revision) = then.revision();
        for limit in [0, 1, 128, 129, 1000, 9999] {
            let old = RangeQuery { limit, ..at(revision, all()) };
            is_the_same_in_parts(&machine, &old, 1 + prng.below(5000));
        }
        let start = key(prng.below(5000));
        let end = key(5000);
        is_same(then, &query(all()), plain);
        is_same(&machine, &at(revision, all()), plain);
        is_same(&machine, &at(revision, KeyRange::Span { start, end }), plain);
    }
    assert_eq!(kept.len(), 10);
}

/// Returns a shard's response as another node sends it: the first part, and the others cut at
/// random.
fn sent_in_parts(prng: &mut Prng, response: etcd::Response) -> (Bytes, VecDeque<Bytes>) {
    let mut whole = Vec::new();
    response.put(&mut whole);
    let Ok(OpResult::Scan(scan)) = response.result else { panic!("{response:?}") };
    let mut bytes = Vec::new();
    let mut encoder = ScanEncoder::new(scan, &mut bytes);
    let head = bytes.len();
    while encoder.put_part(500, &mut bytes).unwrap().is_continue() {}
    assert!(bytes == whole, "the parts must add up to the usual encoding");
    let mut bytes = Bytes::from(bytes);
    let first = bytes.split_to(head);
    let mut parts = VecDeque::new();
    while !bytes.is_empty() {
        parts.push_back(bytes.split_to(bytes.len().min(1 + prng.below(90) as usize)));
    }
    (first, parts)
}

#[test]
fn a_stream_over_local_and_remote_shards_matches_the_range_of_a_single_shard() {
    let mut prng = Prng::new(51);
    let mut machines = [(); 4].map(|()| Machine::new(KeyspaceId(0)));
    for number in 0..900 {
        let value = Some(prng.next().to_string().into());
        let put = Put { key: key(number), value, lease: Some(0), want_previous: false };
        let body = encode(&Envelope::default(), &Command::Put(put));
        // The first machine has all keys, and each of the others is a shard.
        for at in [0, 1 + prng.below(3) as usize] {
            machines[at].apply(Index(number + 1), 0, &body, &|| true).unwrap().unwrap();
        }
    }
    let pairs =
        |kvs: Vec<etcd::KeyValue>| kvs.into_iter().map(|it| (it.key, it.value)).collect::<Vec<_>>();
    for (limit, keys_only) in
        [(0, false), (0, true), (1, false), (400, false), (899, true), (900, false)]
    {
        let query = RangeQuery { limit, keys_only, ..query(all()) };
        let whole = read(&machines[0], &query);
        let streamed = RangeQuery { delivery: etcd::Delivery::Stream, ..query.clone() };
        let (first, mut parts) = sent_in_parts(&mut prng, machines[1].range(&streamed));
        let shards = vec![
            ShardRange::Remote { first, rest: () },
            ShardRange::Local(machines[2].range(&streamed)),
            ShardRange::Local(machines[3].range(&query)),
        ];
        let mut stream = RangeStream::new(&streamed, shards).unwrap();
        let mut kvs = Vec::new();
        while stream.totals().is_none() {
            match stream.next_part(700) {
                Ok(part) => kvs.extend(part),
                Err(Missing::Part(())) => stream.on_part(parts.pop_front().unwrap()),
                Err(other) => panic!("{other:?}"),
            }
        }
        assert_eq!(stream.totals(), Some((whole.more, whole.count)), "{query:?}");
        assert!(pairs(kvs) == pairs(whole.kvs), "{query:?}");
    }
}
