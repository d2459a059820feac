//! Watches on real processes.

use crate::harness::{Cluster, send};
use client::wire::{CompactionRequest, PutRequest, WatchCreateRequest};
use client::{Client, WatchStream};
use rustix::process::Signal;
use tokio::runtime::Runtime;

fn connect(endpoint: &str) -> Client {
    Client::new([endpoint]).expect("the endpoint is valid")
}

async fn put(client: &Client, key: &str) -> i64 {
    let put = PutRequest { key: key.to_owned().into(), value: "v".into(), ..Default::default() };
    client.send_put(put).await.expect("it is written").header.expect("a header").revision
}

/// The revisions of the next `count` events.
async fn events(watch: &mut WatchStream, count: usize) -> Vec<i64> {
    let mut revisions = Vec::new();
    while revisions.len() < count {
        for event in watch.next().await.expect("the watch is not cancelled").events {
            assert!(event.prev_kv.is_some(), "{event:?}");
            revisions.extend(event.kv.map(|kv| kv.mod_revision));
        }
    }
    revisions
}

/// A follower applied the puts and the compaction in one turn, and cancelled the watch without its events.
#[test]
fn a_watch_at_a_paused_follower_survives_a_compaction() {
    let cluster = Cluster::up("watch-compaction", 3);
    let leader = cluster.leader();
    let follower = cluster.ps().into_iter().find(|it| it.name != leader.name).expect("a follower");
    let pid = follower.pid.expect("it runs");
    Runtime::new().expect("a runtime").block_on(async {
        let writer = connect(&leader.endpoint);
        let start_revision = put(&writer, "k").await + 1;
        let create = WatchCreateRequest {
            key: "k".into(),
            prev_kv: true,
            start_revision,
            ..Default::default()
        };
        let mut watch = connect(&follower.endpoint).send_watch(create);
        assert!(watch.next().await.expect("it is created").created);
        for _ in 0..5 {
            send(pid, Signal::STOP);
            let written = [put(&writer, "k").await, put(&writer, "k").await];
            let compact = CompactionRequest { revision: written[1], physical: true };
            writer.compact(compact).await.expect("it is compacted");
            send(pid, Signal::CONT);
            assert_eq!(events(&mut watch, 2).await, written);
        }
    });
}
