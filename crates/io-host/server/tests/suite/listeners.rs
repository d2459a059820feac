//! Tests which addresses a node listens on, and what each listener serves.

use crate::world::http2::{call, frame, raw_frame};
use crate::world::{World, put};
use bytes::Bytes;
use config::{KeyspaceId, Listen};
use h2::client::SendRequest;
use http::{Request, StatusCode};
use prost::Message;
use proto::etcdserverpb::StatusResponse;
use proto::trimaranpb::CreateKeyspaceRequest;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use tokio::net::TcpStream;

const PUT: &str = "/etcdserverpb.KV/Put";

async fn connect(address: SocketAddr) -> SendRequest<Bytes> {
    let socket = TcpStream::connect(address).await.unwrap();
    let (client, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    client.ready().await.unwrap()
}

async fn page(client: &mut SendRequest<Bytes>, path: &str) -> (StatusCode, String) {
    let request = Request::get(format!("http://t{path}")).body(()).unwrap();
    let (head, mut body) =
        client.send_request(request, true).unwrap().0.await.unwrap().into_parts();
    let mut text = Vec::new();
    while let Some(piece) = body.data().await {
        let piece = piece.unwrap();
        body.flow_control().release_capacity(piece.len()).unwrap();
        text.extend(piece);
    }
    (head.status, String::from_utf8(text).unwrap())
}

/// Regression test: `0.0.0.0` only listened on IPv4, so a name that resolved to `::1` could not
/// connect.
#[test]
#[ignore = "needs IPv6"]
fn wildcard_address_listens_on_ipv4_and_ipv6() {
    let mut world = World::new("dual-stack", 1);
    world.nodes[0].stop();
    let config = &mut world.nodes[0].config;
    let listeners = config.listen_client.iter_mut().chain(&mut config.listen_peer);
    let port = |listen: &Listen| listen.address.tcp().unwrap().port();
    listeners.for_each(|it| *it = SocketAddr::from((Ipv4Addr::UNSPECIFIED, port(it))).into());
    let client = config.listen_client[0].address.tcp().unwrap();
    let peer = config.listen_peer[0].address.tcp().unwrap();
    world.nodes[0].start();
    world.ready();
    let hosts: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    for host in hosts {
        world.run(async {
            let mut client = connect((host, client.port()).into()).await;
            assert_eq!(call(&mut client, PUT, frame(&put("k", "v"))).await.code, 0);
            TcpStream::connect((host, peer.port())).await.unwrap();
        });
    }
}

/// A proxy that negotiates HTTP/2 for gRPC also uses HTTP/2 for its health checks.
#[test]
fn health_and_metrics_work_over_http2_and_the_metrics_port_rejects_grpc() {
    let mut world = World::new("pages-http2", 1);
    world.nodes[0].stop();
    let metrics = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    world.nodes[0].config.listen_metrics = vec![metrics.into()];
    world.nodes[0].start();
    world.ready();
    world.put(0, "k", "v");
    world.run(async {
        for address in [world.nodes[0].config.listen_client[0].address.tcp().unwrap(), metrics] {
            let mut client = connect(address).await;
            for (path, status, text) in [
                ("/health", StatusCode::OK, r#"{"health":"true""#),
                ("/livez?verbose", StatusCode::OK, "[+]serializable_read ok"),
                ("/version", StatusCode::OK, "etcdserver"),
                ("/metrics", StatusCode::OK, "# EOF"),
                ("/nothing", StatusCode::NOT_FOUND, "not found"),
            ] {
                let page = page(&mut client, path).await;
                assert!(page.0 == status && page.1.contains(text), "{path}: {page:?}");
            }
        }
        let mut client = connect(metrics).await;
        let head = crate::world::http2::request(PUT);
        let (response, mut stream) = client.send_request(head.body(()).unwrap(), false).unwrap();
        let _ = stream.send_data(frame(&put("k", "changed")), true);
        assert!(response.await.is_err());
    });
    assert_eq!(world.get(0, "k").as_deref(), Some("v"));
}

/// Otherwise, a cluster that only uses another data model would report the health of the empty
/// `default` keyspace.
#[test]
fn calls_readiness_and_status_use_the_keyspace_of_their_listener() {
    let mut world = World::new("listener-keyspace", 1);
    world.nodes[0].stop();
    let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let listen = Listen { keyspace: KeyspaceId::named("orders"), ..address.into() };
    world.nodes[0].config.listen_client.push(listen);
    world.nodes[0].start();
    world.ready();
    let revision = async |client: &mut SendRequest<Bytes>| {
        let status = call(client, "/etcdserverpb.Maintenance/Status", raw_frame(0, &[])).await;
        StatusResponse::decode(&status.body[5..]).unwrap().header.unwrap().revision
    };
    world.run(async {
        let mut default =
            connect(world.nodes[0].config.listen_client[0].address.tcp().unwrap()).await;
        let mut orders = connect(address).await;
        assert_eq!(page(&mut orders, "/readyz").await.0, StatusCode::SERVICE_UNAVAILABLE);
        while page(&mut orders, "/livez").await.0 != StatusCode::OK {}
        let new = CreateKeyspaceRequest { name: "orders".into(), shards: 1, ..Default::default() };
        assert_eq!(call(&mut orders, "/trimaranpb.Keyspaces/Create", frame(&new)).await.code, 0);
        while page(&mut orders, "/readyz").await.0 != StatusCode::OK {}
        assert_eq!(call(&mut orders, PUT, frame(&put("k", "v"))).await.code, 0);
        assert_eq!((revision(&mut orders).await, revision(&mut default).await), (2, 1));
    });
    assert_eq!(world.get(0, "k"), None);
}
