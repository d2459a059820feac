//! Tests that large responses are encoded off the socket threads, and arrive just like small ones.

use crate::world::zookeeper::{CREATE, Client, GET_DATA, create, get, int, string};
use crate::world::{World, put, range};
use crate::zookeeper_access::restart;
use prost::Message;
use proto::etcdserverpb as wire;
use proto::etcdserverpb::request_op::Request as Operation;
use proto::etcdserverpb::response_op::Response;

const SET_DATA: i32 = 5;
const GET_CHILDREN: i32 = 8;

fn metric(world: &World, name: &str) -> u64 {
    let page = world.get_page("/metrics").1;
    page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap()
}

/// Runs `work`, asserts that it used the converter threads `count` times, and returns its result.
#[track_caller]
fn converting<T>(world: &World, count: u64, work: impl FnOnce() -> T) -> T {
    let before = metric(world, "trimaran_conversions_total");
    let result = work();
    assert_eq!(metric(world, "trimaran_conversions_total") - before, count);
    assert_eq!(metric(world, "trimaran_conversions_pending"), 0);
    result
}

fn txn(world: &World, operations: impl IntoIterator<Item = Operation>) -> Response {
    let success = operations.into_iter().map(|it| wire::RequestOp { request: Some(it) }).collect();
    let done = world.run(world.kv(0).txn(wire::TxnRequest { success, ..Default::default() }));
    done.unwrap().into_inner().responses.remove(0).response.unwrap()
}

fn read(world: &World, request: &wire::RangeRequest) -> wire::RangeResponse {
    world.run(world.kv(0).range(request.clone())).unwrap().into_inner()
}

/// Returns a node with 5,000 small pairs and one large pair, which together need two response
/// parts.
fn filled(name: &str) -> World {
    let world = World::new(name, 1);
    world.put(0, "k0large", &"v".repeat(100_000));
    for batch in 0..50 {
        let one = |n| Operation::RequestPut(put(&format!("k{batch}-{n}"), &"v".repeat(n)));
        txn(&world, (0..100).map(one));
    }
    world
}

fn all() -> wire::RangeRequest {
    wire::RangeRequest { range_end: "l".into(), ..range("k") }
}

#[test]
fn the_converters_encode_large_ranges_transactions_and_deletions() {
    let world = filled("converted");
    converting(&world, 0, || read(&world, &range("k0large")));
    // The first step only measures the response.
    let listed = converting(&world, 3, || read(&world, &all()));
    assert_eq!(listed.kvs.len(), 5001);
    // One step converts the response to its wire type, and another encodes it.
    converting(&world, 2, || txn(&world, [Operation::RequestRange(all())]));
    let delete = wire::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: true };
    let deleted = converting(&world, 2, || world.run(world.kv(0).delete_range(delete)));
    assert!(deleted.unwrap().into_inner().prev_kvs == listed.kvs);
}

#[test]
fn a_chunked_range_matches_the_range_stream_and_the_same_range_in_a_transaction() {
    let world = filled("parts");
    for request in [
        all(),
        wire::RangeRequest { keys_only: true, ..all() },
        wire::RangeRequest { limit: 4096, ..all() },
        wire::RangeRequest { revision: 10, ..all() },
        wire::RangeRequest { sort_order: 2, ..all() },
        range("missing"),
    ] {
        let listed = read(&world, &request);
        let whole = txn(&world, [Operation::RequestRange(request.clone())]);
        let Response::ResponseRange(whole) = whole else { panic!("no range") };
        assert!(listed == wire::RangeResponse { header: listed.header, ..whole }, "{request:?}");
        let mut parts = world.run(world.kv(0).range_stream(request.clone())).unwrap().into_inner();
        let mut sum = wire::RangeResponse::default();
        while let Some(part) = world.run(parts.message()).unwrap() {
            assert!(sum.header.is_none(), "only the last part has a header");
            sum.merge(&part.range_response.unwrap().encode_to_vec()[..]).unwrap();
        }
        assert!(listed == sum, "{request:?}");
    }
}

#[test]
fn no_response_or_event_overtakes_a_child_list_that_is_being_encoded() {
    let mut world = World::new("children", 1);
    let address = restart(&mut world.nodes[0]);
    world.ready();
    let mut client = Client::connect(address);
    assert_eq!(client.error_of(CREATE, &create("/p", b"")), 0);
    let mut names = int(300);
    for n in 0..300 {
        let name = format!("{n:01000}");
        client.send(n, CREATE, &create(&format!("/p/{name}"), b""));
        names.extend(string(name.as_bytes()));
    }
    (0..300).for_each(|_| assert_eq!(client.reply().1, 0));
    converting(&world, 10, || {
        for _ in 0..10 {
            client.send(1, GET_DATA, &get("/p", true));
            client.send(2, GET_CHILDREN, &get("/p", false));
            client.send(3, SET_DATA, &[string(b"/p"), string(b"x"), int(-1)].concat());
        }
        for _ in 0..10 {
            assert_eq!(client.reply().0, 1);
            assert!(client.reply() == (2, 0, names.clone()));
            assert_eq!(client.event(), "/p");
            assert_eq!(client.reply().0, 3);
        }
    });
}

#[test]
fn the_converters_encode_consul_lists_but_not_one_pair_of_moderate_size() {
    let world = World::with_consul("converted-json", 1, |_| {});
    let consul = world.consul(0);
    let endings = ["", "dg==", "dnY="];
    for (extra, ending) in endings.iter().enumerate() {
        let path = format!("kv/k%22{extra}");
        consul.ok("PUT", &path, &"v".repeat(90_000 + extra));
        let pair = converting(&world, 0, || consul.ok("GET", &path, ""));
        assert_eq!(pair[0]["Key"], format!("k\"{extra}"));
        assert!(pair[0]["Value"] == "dnZ2".repeat(30_000) + ending);
    }
    let list = converting(&world, 1, || consul.ok("GET", "kv/k?recurse", ""));
    assert_eq!(list.as_array().unwrap().len(), 3);
}
