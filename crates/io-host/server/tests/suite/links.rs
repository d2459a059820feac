//! Tests half-open connections, which are dead although neither side has been notified.

use crate::world::World;
use crate::world::relay::Relay;
use config::Keepalive;
use proto::client::WatchClient;
use proto::etcdserverpb as wire;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;
use wire::watch_request::RequestUnion;

/// Returns a cluster whose nodes connect to each other through firewalls.
fn behind_firewalls(name: &str) -> (World, Vec<Relay>) {
    let mut relays = Vec::new();
    let world = World::reached_by(name, 3, |address, runtime| {
        relays.push(Relay::new(address, runtime));
        relays.last().unwrap().address
    });
    world.ready();
    (world, relays)
}

/// Writes on every node, and reads the value on every other node.
fn serves_everywhere(world: &World, value: &str) {
    for at in 0..3 {
        let key = format!("k{at}");
        world.put(at, &key, value);
        for reader in 0..3 {
            assert_eq!(world.get(reader, &key).as_deref(), Some(value));
        }
    }
}

#[test]
fn peers_reconnect_after_a_firewall_drops_all_connections() {
    let (world, relays) = behind_firewalls("forgotten");
    serves_everywhere(&world, "before");
    for value in ["once", "again"] {
        relays.iter().for_each(Relay::forget);
        serves_everywhere(&world, value);
    }
}

/// Only the connections to one node are dropped, so messages are lost in one direction only.
#[test]
fn peers_reconnect_after_a_firewall_drops_the_inbound_connections_of_one_node() {
    let (world, relays) = behind_firewalls("one-way");
    for (node, relay) in relays.iter().enumerate() {
        serves_everywhere(&world, &format!("before {node}"));
        relay.forget();
        serves_everywhere(&world, &format!("after {node}"));
    }
}

/// Returns the value of a metric from `/metrics`.
fn number(world: &World, name: &str) -> f64 {
    let (_, numbers) = world.get_page("/metrics");
    let line = numbers.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line.unwrap().parse().unwrap()
}

/// The client is gone, but its connection is still open.
#[test]
fn keepalive_removes_the_watch_of_a_vanished_client() {
    let mut world = World::new("gone", 1);
    world.nodes[0].kill();
    let interval = Duration::from_millis(200);
    let timeout = Duration::from_millis(500);
    world.nodes[0].config.keepalive = Keepalive { interval, timeout, ..Keepalive::default() };
    world.nodes[0].start();
    world.ready();
    let relay =
        Relay::new(world.nodes[0].config.listen_client[0].address.tcp().unwrap(), &world.runtime);
    let (_requests, _told) = world.run(async {
        let url = format!("http://{}", relay.address);
        let channel = Endpoint::from_shared(url).unwrap().connect().await.unwrap();
        let (requests, sent) = mpsc::channel(1);
        let create = wire::WatchCreateRequest { key: "k".into(), ..Default::default() };
        let create = Some(RequestUnion::CreateRequest(create));
        requests.send(wire::WatchRequest { request_union: create }).await.unwrap();
        let mut told =
            WatchClient::new(channel).watch(ReceiverStream::new(sent)).await.unwrap().into_inner();
        assert!(told.message().await.unwrap().unwrap().created);
        (requests, told)
    });
    let watches = || number(&world, "etcd_debugging_mvcc_watcher_total");
    assert_eq!(watches(), 1.0);
    relay.forget();
    let begun = Instant::now();
    while watches() > 0.0 {
        assert!(begun.elapsed() < crate::world::LONG, "it is there forever");
    }
}

/// gRPC clients recognize this error by its text.
#[test]
fn client_that_pings_too_often_gets_goaway_too_many_pings() {
    let world = World::new("pings", 1);
    world.ready();
    let said = world.run(async {
        let address = world.nodes[0].config.listen_client[0].address.tcp().unwrap();
        let mut socket = TcpStream::connect(address).await.unwrap();
        let settings = b"\0\0\0\x04\0\0\0\0\0";
        let ping = b"\0\0\x08\x06\0\0\0\0\0anybody?";
        let start = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], settings].concat();
        socket.write_all(&start).await.unwrap();
        // Send all pings in one write, because a ping that follows the server's SETTINGS frame
        // would not count.
        socket.write_all(&ping.repeat(4)).await.unwrap();
        let mut said = Vec::new();
        // Whether the connection ends with a reset depends on how much the server has read.
        let _ = socket.read_to_end(&mut said).await;
        said
    });
    let words = b"too_many_pings";
    assert!(said.windows(words.len()).any(|part| part == words), "{said:?}");
}
