//! Tests large ranges at nodes that do not hold their shards.

use crate::harness::{Cluster, options, plain, put, result, revision};
use crate::scaling::{create, lane, wait};
use base::{KeyspaceId, RequestId, Revision};
use bytes::Bytes;
use etcd::sharding::{Missing, RangeStream};
use etcd::{Command, Compact, Delivery, KeyRange, OpResult, Query, RangeQuery};
use model::{BadRequest, RequestError, Unavailable, UnknownOutcome, Version};
use node::event::{Body, Event, RemoteParts, Request, Response, Supported};
use node::lane::boot::BootOptions;
use std::time::Duration;

const VALUE_BYTES: usize = 250_000;

/// The most that a node may hold for one stream, which is a part from each of two other nodes.
const STREAM_BYTES_MAX: usize = 5 << 20;

/// Returns options with 16 MiB of memory for data, and no cache for large values.
fn little_memory(name: &str, seed: u64) -> BootOptions {
    BootOptions {
        memory: crate::harness::small_node(),
        segment_bytes: 16 << 20,
        cache_bytes: 0,
        ..options(name, seed)
    }
}

fn key(number: usize) -> String {
    format!("k{number:03}")
}

fn value(number: usize) -> String {
    format!("value {number:04}").repeat(VALUE_BYTES / 10)
}

fn in_orders(request: Request) -> Request {
    Request { keyspace: KeyspaceId::named("orders"), ..request }
}

fn list(delivery: Delivery, limit: usize) -> Request {
    let all = RangeQuery::of(KeyRange::From("k".into()));
    let query = Query::Range(RangeQuery { delivery, limit: limit as u64, ..all });
    in_orders(plain(Body::Read(query.into())))
}

/// Three nodes, and a keyspace whose shards have one replica each.
struct Orders {
    cluster: Cluster,
    /// The node that holds the first shard.
    holder: usize,
    /// Another node, to which the client is connected.
    relay: usize,
    revision: Revision,
}

/// A client's progress through a stream.
struct Reader {
    stream: RangeStream<RemoteParts>,
    pairs: usize,
}

impl Orders {
    fn new(shards: usize, keys: usize) -> Self {
        Self::with(little_memory, shards, keys)
    }

    fn with(options: fn(&str, u64) -> BootOptions, shards: usize, keys: usize) -> Self {
        let mut cluster = Cluster::bootstrapped(3, options);
        cluster.run(Cluster::led);
        let Response::Keyspaces(created) = create(&mut cluster, 0, shards, 1) else { panic!() };
        let mut last = Revision::ZERO;
        for number in 0..keys {
            last = revision(&cluster.execute(0, in_orders(put(&key(number), &value(number)))));
            wait(&mut cluster, Duration::from_millis(50));
        }
        wait(&mut cluster, Duration::from_secs(1));
        let group = created[0].shards[0].group;
        let holder = (0..3).find(|at| lane(&cluster, *at).leads(group)).unwrap();
        Self { cluster, holder, relay: (holder + 1) % 3, revision: last }
    }

    /// Takes the response out of the harness, which would otherwise keep its memory in use.
    fn response(&mut self, id: RequestId) -> Response {
        self.cluster.run(|it| it.responses.contains_key(&id));
        self.cluster.responses.remove(&id).unwrap()
    }

    fn execute(&mut self, request: Request) -> Response {
        let id = self.cluster.submit(self.relay, request);
        self.response(id)
    }

    fn open(&mut self) -> Reader {
        match self.execute(list(Delivery::Stream, 0)) {
            Response::Streamed(it) => Reader { stream: it.into_range().unwrap(), pairs: 0 },
            other => panic!("{other:?}"),
        }
    }

    fn request_part(&mut self, parts: RemoteParts) -> RequestId {
        self.cluster.requests += 1;
        let id = RequestId(self.cluster.requests);
        self.cluster.step(self.relay, Event::NextPart { id, parts });
        id
    }

    fn part(&mut self, id: RequestId) -> Result<Bytes, RequestError> {
        match self.response(id) {
            Response::Part(part) => Ok(part),
            Response::Error(why) => Err(why),
            other => panic!("{other:?}"),
        }
    }

    /// Reads and checks the next pairs, as a client's connection does.
    fn read(&mut self, reader: &mut Reader) -> Result<(), RequestError> {
        let mut _loaded = None;
        let kvs = loop {
            match reader.stream.next_part(256 << 10) {
                Ok(kvs) => break kvs,
                Err(Missing::Values(needs)) => _loaded = Some(self.cluster.load(self.relay, needs)),
                Err(Missing::Part(parts)) => {
                    let id = self.request_part(parts);
                    reader.stream.on_part(self.part(id)?);
                }
                Err(Missing::Undecodable) => panic!("undecodable"),
            }
        };
        for kv in kvs {
            assert!(kv.key == key(reader.pairs) && kv.value == value(reader.pairs), "{:?}", kv.key);
            reader.pairs += 1;
        }
        Ok(())
    }

    /// Reads the rest of a stream, and returns the most memory that any node has held in transit.
    fn finish(&mut self, reader: &mut Reader) -> Result<usize, RequestError> {
        let mut peak = 0;
        while reader.stream.totals().is_none() {
            self.read(reader)?;
            peak = peak.max(self.bytes_in_transit());
        }
        assert_eq!(reader.stream.totals(), Some((false, reader.pairs as u64)));
        Ok(peak)
    }

    fn bytes_in_transit(&mut self) -> usize {
        let running: Vec<usize> = (0..3).filter(|at| self.cluster.nodes[*at].is_some()).collect();
        running.into_iter().map(|at| self.cluster.status(at).queues.part_bytes).max().unwrap()
    }
}

#[test]
fn a_range_that_exceeds_the_memory_of_both_nodes_is_streamed_but_not_sent_whole() {
    for shards in [1, 5] {
        let mut orders = Orders::new(shards, 200);
        let mut reader = orders.open();
        let peak = orders.finish(&mut reader).unwrap();
        assert!(reader.pairs == 200 && peak <= STREAM_BYTES_MAX, "{} pairs, {peak}", reader.pairs);
        drop(reader);
        wait(&mut orders.cluster, Duration::from_secs(1));
        if shards == 1 {
            let whole = orders.execute(list(Delivery::Scan, 0));
            assert_eq!(whole, Response::Error(BadRequest::TooLarge.into()));
            // This one exceeds the share for reads, but the unused share for data covers it.
            let whole = result(orders.execute(list(Delivery::Scan, 72)));
            assert!(matches!(whole, OpResult::Range(it) if it.kvs.len() == 72 && it.more));
        }
        wait(&mut orders.cluster, Duration::from_secs(6));
        assert_eq!(orders.bytes_in_transit(), 0);
    }
}

#[test]
fn a_slow_reader_keeps_its_revision_despite_writes_and_a_compaction() {
    let mut orders = Orders::new(1, 30);
    let mut reader = orders.open();
    orders.read(&mut reader).unwrap();
    let mut last = Revision::ZERO;
    for number in 0..31 {
        last = revision(&orders.execute(in_orders(put(&key(number), "new"))));
    }
    let compact = Command::Compact(Compact { revision: last, physical: true });
    result(orders.execute(in_orders(plain(Body::Write(compact.into())))));
    wait(&mut orders.cluster, Duration::from_secs(30));
    orders.finish(&mut reader).unwrap();
    assert_eq!((reader.pairs, reader.stream.revision()), (30, orders.revision));
}

#[test]
fn concurrent_streams_get_smaller_parts_and_abandoned_ones_are_freed() {
    let mut orders = Orders::new(1, 30);
    let mut readers: Vec<Reader> = (0..20).map(|_| orders.open()).collect();
    for reader in &mut readers {
        orders.read(reader).unwrap();
    }
    assert!(orders.bytes_in_transit() <= 20 * (VALUE_BYTES + 100));
    orders.finish(&mut readers[7]).unwrap();
    drop(readers);
    wait(&mut orders.cluster, Duration::from_secs(6));
    assert_eq!(orders.bytes_in_transit(), 0);
}

#[test]
fn a_stream_survives_duplicated_messages_and_a_replaced_connection() {
    let mut orders = Orders::new(1, 30);
    for repeats in [orders.relay, orders.holder] {
        orders.cluster.repeats = Some(repeats);
        let mut reader = orders.open();
        let Err(Missing::Part(parts)) = reader.stream.next_part(u64::MAX) else { panic!() };
        orders.cluster.sever(orders.relay, orders.holder);
        let id = orders.request_part(parts);
        orders.cluster.heal();
        reader.stream.on_part(orders.part(id).unwrap());
        orders.finish(&mut reader).unwrap();
        assert_eq!(reader.pairs, 30);
    }
}

#[test]
fn a_stream_fails_instead_of_ending_early_if_its_replica_stops() {
    for (restarts, why) in [(true, UnknownOutcome::OutcomeLost), (false, UnknownOutcome::TimedOut)]
    {
        let mut orders = Orders::new(1, 30);
        let mut reader = orders.open();
        orders.read(&mut reader).unwrap();
        orders.cluster.kill(orders.holder);
        if restarts {
            orders.cluster.start(orders.holder);
        }
        assert_eq!(orders.finish(&mut reader), Err(why.into()));
    }
}

#[test]
fn a_range_is_sent_whole_or_rejected_while_a_member_runs_release_0_3() {
    const OLD: Supported = Supported { oldest: Version::V2, newest: Version::V3 };
    const NEW: Supported = Supported { oldest: Version::V3, newest: Version(4) };
    let old = |name: &str, seed| BootOptions { supported: OLD, ..little_memory(name, seed) };
    let mut orders = Orders::with(old, 1, 80);
    for at in [orders.relay, orders.holder] {
        orders.cluster.kill(at);
        orders.cluster.releases.insert(at, NEW);
        orders.cluster.start(at);
        wait(&mut orders.cluster, Duration::from_secs(3));
    }
    let whole = result(orders.execute(list(Delivery::Stream, 20)));
    assert!(matches!(whole, OpResult::Range(it) if it.kvs.len() == 20));
    // The receiver has enough memory for this one, but the sender cannot load all of its values.
    let rejected = orders.execute(list(Delivery::Stream, 0));
    assert!(rejected == Response::Error(BadRequest::TooLarge.into()));
}

#[test]
fn an_expensive_read_that_gets_no_processor_time_is_rejected_as_overload() {
    let mut cluster =
        Cluster::started(|name, seed| BootOptions { read_work_inline: 1, ..options(name, seed) });
    revision(&cluster.put(0, "k", "v"));
    cluster.queries = Some([].into());
    let read = plain(Body::Read(Query::Range(RangeQuery::of(KeyRange::From("k".into()))).into()));
    // Some of these get a job, and the others wait for one.
    let ids: Vec<_> = (0..10).map(|_| cluster.submit(0, read.clone())).collect();
    cluster.run(|it| ids.iter().all(|id| it.responses.contains_key(id)));
    for id in ids {
        assert_eq!(cluster.responses[&id], Response::Error(Unavailable::TooManyRequests.into()));
    }
}
