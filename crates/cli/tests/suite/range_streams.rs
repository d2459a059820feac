//! Tests ranges that are larger than the memory for data, at a standby. It has no replica of
//! `default`, and holds only some of the shards of the other keyspace.
#![cfg(target_os = "linux")]

use crate::harness::peak::peak_memory;
use crate::harness::proxy::proxy;
use crate::harness::{Running, command, directory, ports, run, text, wait_until};
use futures_util::future::join_all;
use proto::client::KvClient;
use proto::etcdserverpb::{PutRequest, RangeRequest};
use std::fs::File;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

const LIMIT_MIB: u64 = 600;
const KEYS: usize = 2400;
const VALUE_BYTES: usize = 100_000;

fn key(number: usize) -> String {
    format!("k{number:04}")
}

/// Starts a member of a cluster with one voter, and returns it with its client URL.
fn member(dir: &Path, name: &str, flags: &[&str]) -> (Running, String) {
    let [client, peer] = ports().map(|port| format!("http://127.0.0.1:{port}"));
    let mut server = command();
    server.args(["server", "--name", name, "--voters=1", "--data-dir", text(&dir.join(name))]);
    server.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
    server.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
    server.arg(format!("--memory-limit={LIMIT_MIB}MiB")).args(flags);
    server.stderr(File::create(dir.join(format!("{name}.log"))).unwrap());
    let running = Running::start(server);
    wait_until("the member serves reads", || {
        run(&["--endpoints", &client, "get", "k"]).code == Some(0)
    });
    (running, client)
}

/// A keyspace, as seen through one endpoint.
#[derive(Clone, Copy)]
struct Keyspace<'a> {
    url: &'a str,
    name: &'static str,
}

impl Keyspace<'_> {
    async fn connect(self) -> KvClient<Channel> {
        let channel = Endpoint::from_shared(self.url.to_owned()).unwrap().connect().await.unwrap();
        KvClient::new(channel).max_decoding_message_size(usize::MAX)
    }

    fn request<T>(self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert(proto::metadata::KEYSPACE, self.name.parse().unwrap());
        request
    }

    fn list(self, limit: i64) -> Request<RangeRequest> {
        let all = RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
        self.request(RangeRequest { limit, ..all })
    }

    async fn put(self, client: &mut KvClient<Channel>, number: usize) {
        let value = vec![number as u8; VALUE_BYTES].into();
        let put = PutRequest { key: key(number).into(), value, ..Default::default() };
        for _ in 0..100 {
            if client.put(self.request(put.clone())).await.is_ok() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        panic!("failed to write {}", key(number));
    }

    async fn fill(self) {
        let writer = async |first: usize| {
            let mut client = self.connect().await;
            for number in (first..KEYS).step_by(8) {
                self.put(&mut client, number).await;
            }
        };
        join_all((0..8).map(writer)).await;
    }

    /// Streams and checks all pairs, and runs `meanwhile` after the first part.
    async fn stream(self, meanwhile: impl Future<Output = ()>) -> Result<(), Status> {
        let mut parts = self.connect().await.range_stream(self.list(0)).await?.into_inner();
        let mut meanwhile = Some(meanwhile);
        let (mut pairs, mut count, mut newest, mut revision) = (0, 0, 0, 0);
        while let Some(part) = parts.message().await? {
            let part = part.range_response.unwrap();
            for kv in &part.kvs {
                assert_eq!(kv.key, key(pairs));
                assert_eq!((kv.value.len(), kv.value.last()), (VALUE_BYTES, Some(&(pairs as u8))));
                newest = kv.mod_revision.max(newest);
                pairs += 1;
            }
            (count, revision) = (part.count, part.header.map_or(0, |it| it.revision));
            if let Some(meanwhile) = meanwhile.take() {
                meanwhile.await;
            }
        }
        assert_eq!((pairs, count), (KEYS, KEYS as i64));
        assert!(newest <= revision, "revision {newest} in a stream at {revision}");
        Ok(())
    }

    async fn streams(self, count: usize) -> Result<(), Status> {
        join_all((0..count).map(|_| self.stream(async {}))).await.into_iter().collect()
    }

    /// Overwrites the last key, and then stops reading for longer than the request timeout.
    async fn stream_slowly(self) -> Result<(), Status> {
        self.stream(async {
            self.put(&mut self.connect().await, KEYS - 1).await;
            tokio::time::sleep(Duration::from_secs(12)).await;
        })
        .await
    }

    async fn range(self, limit: i64) -> Result<(), Status> {
        let response = self.connect().await.range(self.list(limit)).await?.into_inner();
        assert_eq!(response.kvs.len(), if limit == 0 { KEYS } else { limit as usize });
        Ok(())
    }
}

#[test]
#[ignore = "long"]
fn a_member_without_a_replica_streams_240_mb_within_its_memory_limit() {
    let dir = directory("range-streams");
    std::fs::create_dir_all(&dir).unwrap();
    let runtime = Runtime::new().unwrap();
    let (holder, at_holder) = member(&dir, "holder", &[]);
    run(&[
        "--endpoints",
        &at_holder,
        "keyspace",
        "create",
        "sharded",
        "--shards=6",
        "--replicas=1",
    ])
    .ok();
    let (standby, at_standby) = member(&dir, "standby", &["--join", &at_holder]);
    let (proxy, at_proxy) = proxy(&[format!("--endpoints={at_standby}")]);
    let names = ["default", "sharded"];
    names.iter().for_each(|name| runtime.block_on(Keyspace { url: &at_holder, name }.fill()));
    let [default, sharded] = names.map(|name| Keyspace { url: &at_standby, name });

    let mut failures = Vec::new();
    let mut measure = |what: &str, expected: Code, work: &dyn Fn() -> Result<(), Status>| {
        let began = Instant::now();
        let (outcome, peaks) = peak_memory([holder.pid(), standby.pid(), proxy.pid()], work);
        let (code, text) =
            outcome.err().map_or((Code::Ok, String::new()), |it| (it.code(), it.message().into()));
        println!(
            "{what}: {code:?} {text} in {:.1?}; peak RssAnon of the holder, standby and proxy \
             {peaks:?} MiB, limit {LIMIT_MIB} MiB",
            began.elapsed()
        );
        if code != expected || peaks.iter().any(|peak| *peak > LIMIT_MIB) {
            failures.push(what.to_owned());
        }
    };
    for keyspace in [default, sharded] {
        let proxied = Keyspace { url: &at_proxy, ..keyspace };
        let what = |text| format!("{}, {text}", keyspace.name);
        measure(&what("one stream"), Code::Ok, &|| runtime.block_on(keyspace.streams(1)));
        measure(&what("four streams"), Code::Ok, &|| runtime.block_on(keyspace.streams(4)));
        measure(&what("slow reader"), Code::Ok, &|| runtime.block_on(keyspace.stream_slowly()));
        measure(&what("proxy"), Code::Ok, &|| runtime.block_on(proxied.streams(1)));
    }
    measure("range of 100 MB", Code::Ok, &|| runtime.block_on(default.range(1000)));
    measure("range of 240 MB", Code::InvalidArgument, &|| runtime.block_on(default.range(0)));
    assert!(failures.is_empty(), "{failures:?}");
}
