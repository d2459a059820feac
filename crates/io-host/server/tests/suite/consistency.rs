//! Tests consistency levels and session tokens as used by any etcd gRPC client.

use crate::world::{World, put, range};
use proto::client::KeyspacesClient;
use proto::etcdserverpb as wire;
use proto::etcdserverpb::request_op::Request::RequestRange;
use proto::metadata::{AGE, CONSISTENCY, KEYSPACE, SESSION};
use proto::trimaranpb::CreateKeyspaceRequest;
use tonic::{Code, Request, Response};

fn with<T>(metadata: &[(&'static str, &str)], message: T) -> Request<T> {
    let mut request = Request::new(message);
    for (key, value) in metadata {
        request.metadata_mut().append(*key, value.parse().unwrap());
    }
    request
}

fn told<T>(response: &Response<T>, key: &str) -> Option<String> {
    response.metadata().get(key).map(|it| it.to_str().unwrap().to_owned())
}

#[test]
fn a_session_reads_its_writes_through_every_node_and_across_shards() {
    let world = World::new("session", 3);
    world.ready();
    world.run(async {
        let new = CreateKeyspaceRequest {
            name: "many".into(),
            shards: 4,
            replicas: 2,
            ..Default::default()
        };
        KeyspacesClient::new(world.channel(0)).create(new).await.unwrap();
        let mut nodes = [0, 1, 2].map(|node| world.kv(node));
        let mut token = String::new();
        for (count, node) in (1..=60).zip((0..3).cycle()) {
            let write =
                with(&[(KEYSPACE, "many"), (SESSION, &token)], put(&format!("k{count}"), "v"));
            token = told(&nodes[node].put(write).await.unwrap(), SESSION).unwrap();
            let all = wire::RangeRequest { range_end: "l".into(), ..range("k") };
            let metadata = [(KEYSPACE, "many"), (SESSION, &token), (CONSISTENCY, "session")];
            let read = nodes[(node + 1) % 3].range(with(&metadata, all)).await.unwrap();
            assert_eq!(told(&read, CONSISTENCY).unwrap(), "session");
            assert_eq!(read.get_ref().count, count);
            token = told(&read, SESSION).unwrap();
        }
        assert_eq!(token.matches('-').count(), 4, "{token}");
        let foreign = nodes[0].range(with(&[(SESSION, &token)], range("k"))).await.unwrap_err();
        assert!(foreign.message().contains("another keyspace"), "{foreign:?}");
    });
}

#[test]
fn response_reports_its_consistency_level_only_if_the_read_requested_one() {
    let world = World::new("levels", 1);
    world.ready();
    let mut kv = world.kv(0);
    world.run(async {
        let plain = kv.range(range("k")).await.unwrap();
        assert_eq!([CONSISTENCY, AGE, SESSION].map(|key| told(&plain, key)), [None, None, None]);
        let write = kv.put(with(&[(CONSISTENCY, "eventual")], put("k", "v"))).await.unwrap();
        assert_eq!(told(&write, CONSISTENCY), None);
        for (requested, level) in
            [("linearizable<1m,eventual", "linearizable"), ("bounded=60s", "bounded=1m")]
        {
            let read = kv.range(with(&[(CONSISTENCY, requested)], range("k"))).await.unwrap();
            assert_eq!(told(&read, CONSISTENCY).unwrap(), level);
            assert!(told(&read, AGE).unwrap().parse::<u32>().unwrap() <= 60_000);
        }
        let success = vec![wire::RequestOp { request: Some(RequestRange(range("k"))) }];
        let reads = wire::TxnRequest { success, ..Default::default() };
        let compare = vec![wire::Compare { key: "k".into(), ..Default::default() }];
        let compares = wire::TxnRequest { compare, ..reads.clone() };
        for (txn, level) in [(reads, "eventual"), (compares, "linearizable")] {
            let read = kv.txn(with(&[(CONSISTENCY, "eventual")], txn)).await.unwrap();
            assert_eq!(told(&read, CONSISTENCY).unwrap(), level);
        }
    });
    assert!(
        world.get_page("/metrics").1.contains("trimaran_reads_served_total{level=\"bounded\"} 1")
    );
}

#[test]
fn invalid_levels_and_tokens_are_rejected_with_a_reason() {
    let world = World::new("bad-levels", 1);
    world.ready();
    let mut kv = world.kv(0);
    world.run(async {
        let token =
            told(&kv.put(with(&[(SESSION, "")], put("k", "v"))).await.unwrap(), SESSION).unwrap();
        let future = format!("{token}ffff");
        let other_cluster = format!("1{}", &token[token.find('.').unwrap()..]);
        for (metadata, serializable, reason) in [
            (vec![(CONSISTENCY, "strong")], false, "unknown consistency level"),
            (vec![(CONSISTENCY, "bounded=0ms")], false, "for less than 1ms of staleness"),
            (
                vec![(CONSISTENCY, "eventual"), (CONSISTENCY, "session")],
                false,
                "cannot be a fallback",
            ),
            (vec![(CONSISTENCY, "linearizable")], true, "marked serializable"),
            (vec![(SESSION, "nonsense")], false, "invalid session token"),
            (vec![(SESSION, &other_cluster)], false, "another cluster"),
            (
                vec![(SESSION, &token), (SESSION, &future), (CONSISTENCY, "session")],
                false,
                "does not have",
            ),
        ] {
            let read = with(&metadata, wire::RangeRequest { serializable, ..range("k") });
            let rejected = kv.range(read).await.unwrap_err();
            assert_eq!(rejected.code(), Code::InvalidArgument, "{rejected:?}");
            assert!(rejected.message().contains(reason), "{rejected:?}");
        }
    });
}
