//! Tests that invalid requests and misbehaving clients get etcd's error codes and messages. Also
//! tests a node with a wiped disk.

use crate::world::{World, put, range};
use proto::client::MaintenanceClient;
use proto::client::WatchClient;
use proto::etcdserverpb as wire;
use std::fs;
use std::time::Instant;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};
use wire::watch_request::RequestUnion;

fn watch(key: &str) -> wire::WatchRequest {
    let create = wire::WatchCreateRequest { key: key.to_owned().into(), ..Default::default() };
    wire::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

fn words(status: &Status) -> (Code, &str) {
    (status.code(), status.message())
}

fn operations(count: usize) -> wire::TxnRequest {
    let op = |number: usize| wire::RequestOp {
        request: Some(wire::request_op::Request::RequestPut(put(&format!("{number}"), "v"))),
    };
    wire::TxnRequest { success: (0..count).map(op).collect(), ..Default::default() }
}

#[test]
fn out_of_range_limits_revisions_and_leases_behave_as_in_etcd() {
    let world = World::new("numbers", 1);
    world.ready();
    let revisions: Vec<i64> = ["a", "b", "c"].map(|key| world.put(0, key, "v")).into();
    let newest = revisions[2];
    let mut kv = world.kv(0);
    let all = || wire::RangeRequest { range_end: "z".into(), ..range("a") };
    world.run(async {
        for odd in [
            wire::RangeRequest { limit: -1, ..all() },
            wire::RangeRequest { limit: i64::MIN, ..all() },
            wire::RangeRequest { revision: -1, ..all() },
            wire::RangeRequest { revision: i64::MIN, limit: i64::MAX, ..all() },
        ] {
            let found = kv.range(odd).await.unwrap().into_inner();
            assert_eq!((found.kvs.len(), found.count, found.more), (3, 3, false));
        }
        let future = "etcdserver: mvcc: required revision is a future revision";
        for revision in [newest + 1, i64::MAX] {
            let requested = wire::RangeRequest { revision, ..all() };
            let rejected = kv.range(requested).await.unwrap_err();
            assert_eq!(words(&rejected), (Code::OutOfRange, future));
        }
        let compacted = "etcdserver: mvcc: required revision has been compacted";
        let compact = |revision| wire::CompactionRequest { revision, physical: false };
        let rejected = kv.compact(compact(-1)).await.unwrap_err();
        assert_eq!(words(&rejected), (Code::OutOfRange, compacted));
        kv.compact(compact(newest)).await.unwrap();
        let requested = wire::RangeRequest { revision: revisions[0], ..all() };
        let rejected = kv.range(requested).await.unwrap_err();
        assert_eq!(words(&rejected), (Code::OutOfRange, compacted));
        let leased = wire::PutRequest { lease: -5, ..put("a", "v") };
        let rejected = kv.put(leased).await.unwrap_err();
        assert_eq!(words(&rejected), (Code::NotFound, "etcdserver: requested lease not found"));
    });
}

#[test]
fn transaction_is_limited_to_128_operations() {
    let world = World::new("operations", 1);
    world.ready();
    let mut kv = world.kv(0);
    world.run(async {
        let rejected = kv.txn(operations(129)).await.unwrap_err();
        let text = "etcdserver: too many operations in txn request";
        assert_eq!(words(&rejected), (Code::InvalidArgument, text));
        let done = kv.txn(operations(128)).await.unwrap().into_inner();
        assert_eq!(done.responses.len(), 128);
    });
}

/// A client that has closed its request stream must still receive events.
#[test]
fn watch_continues_after_the_client_half_closes_the_stream() {
    let world = World::new("half-closed", 1);
    world.ready();
    let mut watches = WatchClient::new(world.channel(0));
    world.run(async {
        let (requests, sent) = mpsc::channel(1);
        requests.send(watch("k")).await.unwrap();
        drop(requests);
        let mut told = watches.watch(ReceiverStream::new(sent)).await.unwrap().into_inner();
        assert!(told.message().await.unwrap().unwrap().created);
        for value in ["1", "2", "3"] {
            world.kv(0).put(put("k", value)).await.unwrap();
            let event = told.message().await.unwrap().unwrap().events.remove(0);
            assert_eq!(event.kv.unwrap().value, value.as_bytes());
        }
        drop(told);
        world.kv(0).put(put("k", "4")).await.unwrap();
    });
}

/// Returns the value of a metric from `/metrics`.
fn number(world: &World, name: &str) -> f64 {
    let (_, numbers) = world.get_page("/metrics");
    let line = numbers.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line.expect("it is told").parse().unwrap()
}

fn wait_until(mut holds: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < crate::world::LONG, "it never comes to be");
    }
}

/// A slow watcher only costs its position in the history and one flow control window. It receives
/// all events in order once it resumes reading.
#[test]
fn slow_watcher_blocks_no_write_and_later_gets_all_events_in_order() {
    const VALUES: usize = 240;
    let world = World::new("slow-reader", 1);
    world.ready();
    let mut watches = WatchClient::new(world.channel(0));
    let (mut slow, _requests) = world.run(async {
        let (requests, sent) = mpsc::channel(1);
        requests.send(watch("k")).await.unwrap();
        let mut told = watches.watch(ReceiverStream::new(sent)).await.unwrap().into_inner();
        assert!(told.message().await.unwrap().unwrap().created);
        (told, requests)
    });
    let value = "v".repeat(64 << 10);
    for number in 0..VALUES {
        world.put(0, "k", &format!("{number} {value}"));
    }
    wait_until(|| number(&world, "etcd_debugging_mvcc_slow_watcher_total") >= 1.0);
    world.put(0, "other", "served");
    assert_eq!(world.get(0, "other").as_deref(), Some("served"));
    world.run(async {
        let mut next = 0;
        while next < VALUES {
            for event in slow.message().await.unwrap().unwrap().events {
                let value = String::from_utf8(event.kv.unwrap().value.to_vec()).unwrap();
                assert!(value.starts_with(&format!("{next} ")), "{:.10} is not {next}", value);
                next += 1;
            }
        }
    });
    wait_until(|| number(&world, "etcd_debugging_mvcc_slow_watcher_total") < 1.0);
}

/// The node has lost its promises, so its ID is retired.
#[test]
fn leadership_is_not_moved_to_a_node_whose_disk_was_wiped() {
    let mut world = World::new("emptied", 3);
    world.ready();
    world.put(0, "k", "kept");
    let status = |world: &World, node: usize| {
        let mut upkeep = MaintenanceClient::new(world.channel(node));
        world.run(upkeep.status(wire::StatusRequest {})).map(tonic::Response::into_inner)
    };
    let id = |world: &World, node: usize| status(world, node).unwrap().header.unwrap().member_id;
    let leads = |world: &World, node: usize| {
        status(world, node).is_ok_and(|it| it.leader == it.header.unwrap().member_id)
    };
    let leader = |world: &World| loop {
        if let Some(node) = (0..3).find(|node| leads(world, *node)) {
            return node;
        }
    };
    let wiped = (leader(&world) + 1) % 3;
    let target_id = id(&world, wiped);
    world.nodes[wiped].kill();
    fs::remove_dir_all(&world.nodes[wiped].config.data_dir).unwrap();
    world.nodes[wiped].start();
    let channel = world.channel((wiped + 1) % 3);
    // The node's lane halts once it has a successor, and `Server::start` does not boot a new one.
    world.run(async {
        let mut cluster = proto::client::ClusterClient::new(channel);
        loop {
            let list = cluster.member_list(wire::MemberListRequest { linearizable: true }).await;
            if list.is_ok_and(|it| it.get_ref().members.iter().all(|it| it.id != target_id)) {
                return;
            }
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    });
    world.nodes[wiped].kill();
    assert_eq!(world.get(leader(&world), "k").as_deref(), Some("kept"));
    let rejected = loop {
        let mut upkeep = MaintenanceClient::new(world.channel(leader(&world)));
        let rejected = world.run(upkeep.move_leader(wire::MoveLeaderRequest { target_id }));
        let rejected = rejected.expect_err("it never leads");
        // The leader may have changed since it was looked up.
        if rejected.message() != "etcdserver: not leader" {
            break rejected;
        }
    };
    assert_eq!(words(&rejected), (Code::FailedPrecondition, "etcdserver: bad leader transferee"));
    assert_ne!(leader(&world), wiped);
}
