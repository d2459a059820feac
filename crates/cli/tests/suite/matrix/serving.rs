//! Tests that every member, the proxy and the agent serve requests.

use super::driver::{KEY, Keyspace, served};
use super::site::Site;
use crate::harness::{TIMEOUT, wait_until};
use proto::client::{KvClient, WatchClient};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{RangeRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Request;
use tonic::transport::Channel;

pub(super) fn every_entry_point_writes_reads_watches_locks_and_is_healthy(site: &Site) {
    for keyspace in Keyspace::ALL {
        let mut other = keyspace.connect(site.port("n1", keyspace.api()));
        let mut last = "first".to_owned();
        for (way, port) in site.ways_in(keyspace) {
            let cell = format!("{keyspace:?} {way:?}");
            println!("{cell}");
            let mut client = keyspace.connect(port);
            assert_eq!(client.read(KEY), last, "{cell}");
            client.watch(KEY, &mut || other.write(KEY, "other"));
            client.write(KEY, &cell);
            assert_eq!(other.read(KEY), cell);
            // If the previous holder's lease is in another shard, its key is deleted shortly after
            // the lease.
            wait_until("the lock is free", || client.try_lock());
            assert!(!other.try_lock(), "{cell}");
            client.unlock();
            wait_until("the cluster is healthy", || client.is_healthy());
            last = cell;
        }
    }
}

/// The agent has replaced the service `old` with `new` since the backup was taken.
pub(super) fn the_catalog_matches_the_agent(site: &Site) {
    assert_eq!(site.agent.services(), ["new"]);
    for (way, port) in site.ways_in(Keyspace::Consul) {
        let count = |name: &str| {
            let passing = served(port, &format!("GET /v1/health/service/{name}?passing"), "");
            passing.json().as_array().unwrap().len()
        };
        wait_until(&format!("{way:?} lists only `new`"), || ["old", "new"].map(count) == [0, 1]);
    }
    wait_until("DNS lists only `new`", || {
        ["old", "new"].map(|it| site.agent.count_instances(it)) == [0, 1]
    });
}

/// Regression test: a member did not respond, and the proxy reported one shard's revision for all
/// watches.
pub(super) fn a_progress_request_covers_watches_in_several_shards(site: &Site) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    for (way, port) in site.ways_in(Keyspace::ManyShards) {
        println!("progress at {way:?}");
        runtime.block_on(assert_each_watch_learns_its_revision(port));
    }
}

fn of_many<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(proto::metadata::KEYSPACE, "many".parse().unwrap());
    request
}

async fn assert_each_watch_learns_its_revision(port: u16) {
    let channel = Channel::from_shared(format!("http://127.0.0.1:{port}")).unwrap().connect_lazy();
    let (requests, queue) = mpsc::unbounded_channel();
    let send = |it| requests.send(WatchRequest { request_union: Some(it) }).unwrap();
    let opened =
        WatchClient::new(channel.clone()).watch(of_many(UnboundedReceiverStream::new(queue))).await;
    let mut responses = opened.unwrap().into_inner();
    let keys = || (1..).zip([KEY, "a", "b", "c", "d", "e"]);
    let read_revisions = async || {
        let mut revisions = BTreeMap::new();
        for (watch_id, key) in keys() {
            let range = of_many(RangeRequest { key: key.into(), ..Default::default() });
            let read = KvClient::new(channel.clone()).range(range).await.unwrap();
            revisions.insert(watch_id, read.get_ref().header.unwrap().revision);
        }
        revisions
    };
    let mut revisions = read_revisions().await;
    for (watch_id, key) in keys() {
        let create = WatchCreateRequest { watch_id, key: key.into(), ..Default::default() };
        send(RequestUnion::CreateRequest(create));
        assert!(timeout(TIMEOUT, responses.message()).await.unwrap().unwrap().unwrap().created);
    }
    assert!(revisions.values().min() < revisions.values().max(), "{revisions:?}");

    // As with etcd, the client must repeat the request while a watch is lagging.
    let mut reported = BTreeMap::new();
    let until = Instant::now() + super::health::SOON;
    while reported != revisions {
        assert!(Instant::now() < until, "{reported:?} instead of {revisions:?}");
        send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
        while let Ok(response) = timeout(Duration::from_millis(50), responses.message()).await {
            let response = response.unwrap().unwrap();
            reported.insert(response.watch_id, response.header.unwrap().revision);
        }
        // A lock's key is deleted shortly after its lease ends.
        revisions = read_revisions().await;
    }
}
