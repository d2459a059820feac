//! Tests that the same script gives the same result under Raft, Multi-Paxos and Zab, regardless of
//! crashes.
//!
//! Each client owns its keys and uses idempotent writes, so the result does not depend on timing. A
//! write without a response is retried on any node and takes effect once.

use crate::harness::{Cluster, KEYSPACE, about};
use base::RequestId;
use base::prng::Prng;
use bytes::Bytes;
use consensus::kind::ProtocolKind;
use etcd::{
    Command, Compare, CompareHow, CompareWith, DeleteRange, KeyRange, OpResult, Put, Query,
    RangeQuery, Txn, TxnOp,
};
use node::event::{Body, Consistency, Request, Response, ServiceResponse};
use node::lane::boot::BootOptions;
use std::time::Duration;

const SEEDS: u64 = 16;
const CLIENTS: u64 = 4;
const WRITES: u64 = 24;
const KEYS: u64 = 3;

/// A response to a client, without the revisions, which depend on other clients.
#[derive(Clone, PartialEq, Eq, Debug)]
enum RemoteResponse {
    Put,
    Deleted(u64),
    Succeeded(bool),
}

/// The result of a script.
#[derive(PartialEq, Eq, Debug)]
struct End {
    /// The responses to each client's writes, in order.
    told: Vec<Vec<RemoteResponse>>,
    /// The key, value and version of each pair.
    pairs: Vec<(Bytes, Bytes, u64)>,
}

struct Client {
    number: u64,
    script: Vec<Command>,
    told: Vec<RemoteResponse>,
    /// The pending request and the node that it was sent to.
    requested: Option<(RequestId, usize)>,
}

#[test]
#[ignore = "long"]
fn a_script_with_crashes_has_the_same_result_under_all_protocols() {
    let mut crashes = 0;
    let mut again = 0;
    for seed in 0..SEEDS {
        let mut ends = Vec::new();
        for (kind, options) in [
            (ProtocolKind::Raft, raft as fn(&str, u64) -> BootOptions),
            (ProtocolKind::Paxos, paxos),
            (ProtocolKind::Zab, zab),
        ] {
            let mut run = Run::new(seed, options);
            ends.push((kind, run.go()));
            crashes += run.crashes;
            again += run.again;
        }
        let (_, first) = ends.first().unwrap();
        for (kind, end) in &ends {
            assert_eq!(end, first, "seed {seed}: {kind:?} and Raft");
        }
    }
    assert!(crashes > SEEDS && again > SEEDS, "{crashes} crashes, {again} writes sent again");
}

fn raft(name: &str, seed: u64) -> BootOptions {
    BootOptions { protocol: Some(ProtocolKind::Raft), ..crate::harness::options(name, seed) }
}

fn paxos(name: &str, seed: u64) -> BootOptions {
    BootOptions { protocol: Some(ProtocolKind::Paxos), ..crate::harness::options(name, seed) }
}

fn zab(name: &str, seed: u64) -> BootOptions {
    BootOptions { protocol: Some(ProtocolKind::Zab), ..crate::harness::options(name, seed) }
}

struct Run {
    cluster: Cluster,
    /// Chooses which node receives a request and which node crashes. It does not affect the
    /// requests themselves.
    prng: Prng,
    clients: Vec<Client>,
    off: Option<usize>,
    crashes: u64,
    again: u64,
}

impl Run {
    fn new(seed: u64, options: fn(&str, u64) -> BootOptions) -> Self {
        let mut script = Prng::new(seed);
        let clients = (1..=CLIENTS).map(|number| Client::new(number, &mut script)).collect();
        let cluster = Cluster::started(options);
        let prng = Prng::new(seed + 1000);
        Self { cluster, prng, clients, off: None, crashes: 0, again: 0 }
    }

    fn go(&mut self) -> End {
        while self.clients.iter().any(|client| client.told.len() < client.script.len()) {
            self.submit();
            let until = self.cluster.now + Duration::from_millis(self.prng.below(400));
            let requested: Vec<RequestId> =
                self.clients.iter().filter_map(|it| Some(it.requested?.0)).collect();
            self.cluster.run(|it| {
                it.now >= until || requested.iter().any(|id| it.responses.contains_key(id))
            });
            self.hear();
            match self.prng.below(24) {
                0 => self.crash(),
                1..=4 => self.start(),
                _ => {}
            }
        }
        self.start();
        let told = self.clients.iter().map(|client| client.told.clone()).collect();
        End { told, pairs: self.pairs() }
    }

    fn submit(&mut self) {
        let up: Vec<usize> = (0..3).filter(|at| self.off != Some(*at)).collect();
        for client in self.clients.iter_mut().filter(|client| client.requested.is_none()) {
            if let Some(command) = client.script.get(client.told.len()) {
                let at = *self.prng.pick(&up).unwrap();
                let number = client.told.len() as u64 + 1;
                let sequence = Some((client.number, number));
                let write = about(KEYSPACE, Body::Write(command.clone().into()));
                let request = Request { sequence, ..write };
                client.requested = Some((self.cluster.submit(at, request), at));
            }
        }
    }

    fn hear(&mut self) {
        for client in &mut self.clients {
            let Some(response) =
                client.requested.and_then(|(id, _)| self.cluster.responses.get(&id))
            else {
                continue;
            };
            client.requested = None;
            match response {
                Response::Service(ServiceResponse::Etcd(reply)) => {
                    client.told.push(told(reply.result.as_ref().unwrap()))
                }
                Response::Error(_) => self.again += 1,
                other => panic!("{other:?}"),
            }
        }
    }

    /// Crashes a node. Its clients get no response and retry on another node.
    fn crash(&mut self) {
        if self.off.is_some() {
            return;
        }
        let at = self.prng.below(3) as usize;
        self.cluster.kill(at);
        self.off = Some(at);
        self.crashes += 1;
        for client in &mut self.clients {
            if client.requested.is_some_and(|(_, to)| to == at) {
                client.requested = None;
                self.again += 1;
            }
        }
    }

    fn start(&mut self) {
        if let Some(at) = self.off.take() {
            self.cluster.start(at);
        }
    }

    fn pairs(&mut self) -> Vec<(Bytes, Bytes, u64)> {
        let all = RangeQuery::of(KeyRange::From(Bytes::from_static(b"\0")));
        let query = Query::Range(all);
        let read = about(KEYSPACE, Body::Read(query.into())).with(Consistency::LINEARIZABLE);
        let Response::Service(ServiceResponse::Etcd(reply)) = self.cluster.execute(0, read) else {
            panic!("no answer")
        };
        let Ok(OpResult::Range(range)) = reply.result else { panic!("{:?}", reply.result) };
        range.kvs.into_iter().map(|kv| (kv.key, kv.value, kv.version)).collect()
    }
}

impl Client {
    fn new(number: u64, prng: &mut Prng) -> Self {
        let mut value = 0;
        let script = (0..WRITES).map(|_| {
            let key: Bytes = format!("{number}/{}", prng.below(KEYS)).into();
            value += prng.below(2);
            match prng.below(6) {
                0 => Command::DeleteRange(delete(key)),
                1 | 2 => Command::Txn(swap(key, value)),
                _ => Command::Put(put(key, value)),
            }
        });
        Self { number, script: script.collect(), told: Vec::new(), requested: None }
    }
}

fn put(key: Bytes, value: u64) -> Put {
    Put { key, value: Some(value.to_string().into()), lease: Some(0), want_previous: false }
}

fn delete(key: Bytes) -> DeleteRange {
    DeleteRange { range: KeyRange::One(key), want_previous: false }
}

/// Returns a transaction that increments the key if it has this value, and deletes it otherwise.
fn swap(key: Bytes, value: u64) -> Txn {
    let is = Compare {
        range: KeyRange::One(key.clone()),
        how: CompareHow::Equal,
        with: CompareWith::Value(value.to_string().into()),
    };
    Txn {
        compare: vec![is],
        success: vec![TxnOp::Put(put(key.clone(), value + 1))],
        failure: vec![TxnOp::DeleteRange(delete(key))],
    }
}

fn told(reply: &OpResult) -> RemoteResponse {
    match reply {
        OpResult::Put { .. } => RemoteResponse::Put,
        OpResult::DeleteRange { deleted, .. } => RemoteResponse::Deleted(*deleted),
        OpResult::Txn(txn) => RemoteResponse::Succeeded(txn.succeeded),
        other => panic!("{other:?}"),
    }
}
