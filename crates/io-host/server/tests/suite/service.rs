//! Tests the client port with input that no well-behaved client sends.

use crate::world::consul::eventually;
use crate::world::http2::{call, connect, frame, outcome, raw_frame, request, send};
use crate::world::{World, put, range};
use bytes::Bytes;
use h2::client::SendRequest;
use http::{Method, Request, StatusCode};
use prost::Message;
use proto::etcdserverpb as wire;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const PUT: &str = "/etcdserverpb.KV/Put";
const RANGE: &str = "/etcdserverpb.KV/Range";

async fn works(client: &mut SendRequest<Bytes>) {
    let done = call(client, PUT, frame(&put("k", "v"))).await;
    assert_eq!((done.http, done.code), (StatusCode::OK, 0), "{done:?}");
    let response = wire::PutResponse::decode(&done.body[5..]).unwrap();
    assert!(response.header.unwrap().revision > 1);
}

#[test]
fn malformed_message_is_rejected_and_the_connection_stays_usable() {
    let world = World::new("malformed", 1);
    world.ready();
    let large = raw_frame(0, &vec![0; 3 << 20]);
    let twice = [frame(&put("a", "b")), frame(&put("c", "d"))].concat().into();
    let bad = Bytes::from_static(b"\0\0\0\0\x02\x0a\x7f");
    let table: Vec<(Bytes, i32, &str)> = vec![
        (Bytes::new(), 13, "without a message"),
        (Bytes::from_static(b"\0\0\0"), 13, "unexpected EOF"),
        (Bytes::from_static(b"\0\0\0\0\x05abc"), 13, "unexpected EOF"),
        (raw_frame(1, b"abc"), 13, "compressed flag"),
        (raw_frame(7, b"abc"), 13, "payload format 7"),
        (bad, 13, "error unmarshalling"),
        (twice, 13, "more than one message"),
        (large, 8, "received message larger than max (3145728 vs. 2097152)"),
        (frame(&put("", "v")), 3, "etcdserver: key is not provided"),
    ];
    world.run(async {
        let mut client = connect(&world).await;
        for (body, code, text) in table {
            let rejected = call(&mut client, PUT, body).await;
            assert_eq!((rejected.http, rejected.code), (StatusCode::OK, code), "{rejected:?}");
            assert!(rejected.text.contains(text), "{rejected:?}");
            works(&mut client).await;
        }
        let gzip = request(PUT).header("grpc-encoding", "gzip").body(()).unwrap();
        let rejected = outcome(send(&mut client, gzip, raw_frame(1, b"x")).await).await;
        assert_eq!(rejected.code, 13, "{rejected:?}");
        let snappy = request(PUT).header("grpc-encoding", "snappy").body(()).unwrap();
        let rejected = outcome(send(&mut client, snappy, raw_frame(1, b"x")).await).await;
        assert_eq!(rejected.code, 12, "{rejected:?}");
        let found = call(&mut client, RANGE, frame(&range("a"))).await;
        assert_eq!(wire::RangeResponse::decode(&found.body[5..]).unwrap().count, 0);
    });
}

#[test]
fn unknown_rpc_wrong_content_type_and_get_are_rejected() {
    let world = World::new("not-grpc", 1);
    world.ready();
    world.run(async {
        let mut client = connect(&world).await;
        for (service, method) in [("etcdserverpb.KV", "Nothing"), ("etcdserverpb.Nothing", "Range")]
        {
            let unknown = call(&mut client, &format!("/{service}/{method}"), Bytes::new()).await;
            assert_eq!((unknown.http, unknown.code), (StatusCode::OK, 12));
            assert_eq!(unknown.text, format!("unknown method {method} for service {service}"));
        }
        let builder = Request::builder().method(Method::POST).uri(format!("http://t{PUT}"));
        let json = builder.header("content-type", "application/json").body(()).unwrap();
        let rejected = outcome(send(&mut client, json, Bytes::from_static(b"{}")).await).await;
        assert_eq!(rejected.http, StatusCode::UNSUPPORTED_MEDIA_TYPE);
        let get = request(PUT).method(Method::GET).body(()).unwrap();
        let rejected = outcome(send(&mut client, get, Bytes::new()).await).await;
        assert_eq!(rejected.http, StatusCode::METHOD_NOT_ALLOWED);
        works(&mut client).await;
    });
}

#[test]
fn fragmented_messages_and_messages_larger_than_the_window_are_served() {
    let world = World::new("pieces", 1);
    world.ready();
    let value = "v".repeat(1_500_000);
    world.run(async {
        let mut client = connect(&world).await;
        let done = call(&mut client, PUT, frame(&put("large", &value))).await;
        assert_eq!(done.code, 0, "{done:?}");
        let (response, mut stream) =
            client.send_request(request(RANGE).body(()).unwrap(), false).unwrap();
        for byte in frame(&range("large")) {
            stream.send_data(Bytes::copy_from_slice(&[byte]), false).unwrap();
            tokio::task::yield_now().await;
        }
        stream.send_data(Bytes::new(), true).unwrap();
        let found = outcome(response).await;
        let found = wire::RangeResponse::decode(&found.body[5..]).unwrap();
        assert_eq!(found.kvs[0].value, value.as_bytes());
        works(&mut client).await;
    });
}

#[test]
fn garbage_closes_only_its_own_connection() {
    let world = World::new("garbage", 1);
    world.ready();
    world.run(async {
        let mut client = connect(&world).await;
        let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
        let settings = b"\0\0\0\x04\0\0\0\0\0";
        let table: [&[u8]; 5] = [
            b"\x16\x03\x01\x02\0\x01\0\x01\xfc\x03\x03",
            &[0xff; 100],
            &[&preface[..], &[0xff; 64]].concat(),
            // A SETTINGS frame on a stream, and a DATA frame for a stream that was never opened.
            &[&preface[..], b"\0\0\0\x04\0\0\0\0\x01"].concat(),
            &[&preface[..], settings, b"\0\0\x01\0\0\0\0\0\x05x"].concat(),
        ];
        for garbage in table {
            let address = world.nodes[0].config.listen_client[0].address.tcp().unwrap();
            let mut socket = TcpStream::connect(address).await.unwrap();
            socket.write_all(garbage).await.unwrap();
            let _ = socket.write_all(b"\r\n\r\n").await;
            let mut told = Vec::new();
            // The connection is either closed gracefully or reset.
            let _ = socket.read_to_end(&mut told).await;
            works(&mut client).await;
        }
    });
}

/// CVE-2023-44487: streams that are reset immediately do not count toward the limit on open
/// streams.
#[test]
#[ignore = "long"]
fn a_rapid_reset_flood_harms_no_other_connection() {
    let frame = |kind: u8, flags: u8, stream: u32, body: &[u8]| {
        let length = u8::try_from(body.len()).unwrap();
        [&[0, 0, length, kind, flags][..], &stream.to_be_bytes(), body].concat()
    };
    let mut flood = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(), frame(4, 0, 0, &[])].concat();
    for stream in (1..200_000).step_by(2) {
        // HEADERS for `POST http://t/`, and RST_STREAM with CANCEL.
        flood.extend(frame(1, 4, stream, &[0x83, 0x86, 0x84, 1, 1, b't']));
        flood.extend(frame(3, 0, stream, &8_u32.to_be_bytes()));
    }
    let world = World::new("rapid-reset", 1);
    world.ready();
    world.run(async {
        let mut client = connect(&world).await;
        let address = world.nodes[0].config.listen_client[0].address.tcp().unwrap();
        let (mut from, mut to) = TcpStream::connect(address).await.unwrap().into_split();
        let mut responses = Vec::new();
        // The server closes the connection if it cannot keep up, in which case the write fails.
        let attack = async move { to.write_all(&flood).await };
        let _ = tokio::join!(attack, from.read_to_end(&mut responses), works(&mut client));
        works(&mut client).await;
    });
}

#[test]
fn cancelled_and_timed_out_calls_leave_the_connection_usable() {
    let world = World::new("cancel", 1);
    world.ready();
    world.run(async {
        let mut client = connect(&world).await;
        for n in 0..200 {
            let head = request(PUT).body(()).unwrap();
            let (response, mut stream) = client.send_request(head, false).unwrap();
            let body = frame(&put(&format!("given-up-{n}"), "v"));
            if n % 2 == 0 {
                stream.send_data(body.slice(..4), false).unwrap();
            } else {
                stream.send_data(body, true).unwrap();
            }
            tokio::task::yield_now().await;
            stream.send_reset(h2::Reason::CANCEL);
            drop(response);
        }
        works(&mut client).await;
        // A call whose request never completes is ended by its own deadline.
        let head = request(PUT).header("grpc-timeout", "50m").body(()).unwrap();
        let (response, _stream) = client.send_request(head, false).unwrap();
        let late = outcome(response).await;
        assert_eq!((late.code, &late.text[..]), (4, "context deadline exceeded"));
        let head = request(PUT).header("grpc-timeout", "soon").body(()).unwrap();
        let rejected = outcome(send(&mut client, head, frame(&put("k", "v"))).await).await;
        assert_eq!(rejected.code, 13);
        works(&mut client).await;
    });
}

#[test]
fn a_deadline_ends_a_call_that_waits_for_the_lane() {
    let mut world = World::new("deadline", 3);
    world.ready();
    // Without a majority, the node cannot commit anything.
    world.nodes[1].kill();
    world.nodes[2].kill();
    world.run(async {
        let mut client = connect(&world).await;
        let head = || request(PUT).header("grpc-timeout", "100m").body(()).unwrap();
        let late = outcome(send(&mut client, head(), frame(&put("k", "v"))).await).await;
        assert_eq!((late.code, &late.text[..]), (4, "context deadline exceeded"));
        let late = send(&mut client, head(), frame(&put("k", "v"))).await;
        drop(client);
        assert_eq!(outcome(late).await.code, 4);
    });
}

#[test]
fn a_thousand_concurrent_calls_on_one_connection_are_all_served() {
    let world = World::new("thousand", 1);
    world.ready();
    world.run(async {
        let mut client = connect(&world).await;
        let mut responses = Vec::new();
        for n in 0..1000 {
            let body = frame(&put(&format!("k{n:04}"), "v"));
            responses.push(send(&mut client, request(PUT).body(()).unwrap(), body).await);
        }
        let mut revisions = Vec::new();
        for response in responses {
            let done = outcome(response).await;
            assert_eq!(done.code, 0, "{done:?}");
            let reply = wire::PutResponse::decode(&done.body[5..]).unwrap();
            revisions.push(reply.header.unwrap().revision);
        }
        revisions.sort_unstable();
        assert_eq!(revisions, (2..1002).collect::<Vec<_>>());
    });
}

#[test]
fn stopped_server_closes_its_client_connections() {
    let mut world = World::new("goodbye", 1);
    world.ready();
    let mut client = world.run(connect(&world));
    world.run(works(&mut client));
    world.nodes[0].stop();
    let rejected = world.run(async {
        match client.ready().await {
            Ok(mut client) => client.send_request(request(PUT).body(()).unwrap(), true).err(),
            Err(why) => Some(why),
        }
    });
    assert!(rejected.is_some());
}

/// `P` is also the first byte of the HTTP/2 preface.
#[test]
fn a_request_is_served_when_its_first_byte_arrives_alone() {
    use std::io::Write;
    let world = World::new("http1-pieces", 1);
    world.ready();
    let address = world.nodes[0].config.listen_client[0].address.tcp().unwrap();
    let mut socket = std::net::TcpStream::connect(address).unwrap();
    socket.set_nodelay(true).unwrap();
    socket.write_all(b"P").unwrap();
    // Another request is served in between.
    assert_eq!(world.get_page("/livez").1, "ok\n");
    socket.write_all(b"OST /health HTTP/1.0\r\n\r\n").unwrap();
    assert!(std::io::read_to_string(socket).unwrap().starts_with("HTTP/1.0 405"));
}

#[test]
fn health_version_and_metrics_are_served_over_http1() {
    let world = World::new("http1", 1);
    world.ready();
    world.put(0, "k", "v");
    let ok = "HTTP/1.1 200 OK";
    let healthy = r#"{"health":"true","reason":""}"#;
    assert_eq!(world.get_page("/health"), (ok.into(), healthy.into()));
    assert_eq!(world.get_page("/health?serializable=true"), (ok.into(), healthy.into()));
    assert_eq!(world.get_page("/livez"), (ok.into(), "ok\n".into()));
    assert_eq!(world.get_page("/readyz/linearizable_read"), (ok.into(), "ok\n".into()));
    let verbose = world.get_page("/readyz?verbose&exclude=non_learner").1;
    assert!(verbose.contains("[+]linearizable_read ok\n"), "{verbose}");
    assert!(world.get_page("/version").1.starts_with(r#"{"etcdserver":"3."#));
    for unknown in ["/nothing", "/livez/linearizable_read", "/readyz/", "/health/x"] {
        assert_eq!(world.get_page(unknown).0, "HTTP/1.1 404 Not Found");
    }
    assert_eq!(world.page("POST", "/health").0, "HTTP/1.1 405 Method Not Allowed");
    let numbers = world.get_page("/metrics").1;
    for expected in [
        "etcd_server_has_leader 1\n",
        &format!(
            "trimaran_protocol{{protocol=\"{}\"}} 1\n",
            crate::world::protocol().unwrap_or_default().name()
        ),
        "etcd_server_is_leader 1\n",
        "etcd_server_leader_changes_seen_total 1\n",
        "etcd_debugging_mvcc_current_revision 2\n",
        "grpc_method=\"Put\",grpc_code=\"OK\"} 1\n",
        "etcd_disk_wal_fsync_duration_seconds_count",
        "etcd_server_quota_backend_bytes 2147483648\n",
        "trimaran_version{version=\"0.",
        "trimaran_clock_seconds ",
        "trimaran_history_bytes ",
        "trimaran_history_kept_seconds 3600\n",
        "etcd_server_health_success 2\n",
        "etcd_server_health_failures 0\n",
    ] {
        assert!(numbers.contains(expected), "{expected} in {numbers}");
    }
}

#[test]
fn a_node_without_a_majority_is_live_but_not_ready() {
    let mut world = World::new("unready", 3);
    world.ready();
    world.nodes[1].kill();
    world.nodes[2].kill();
    assert_eq!(world.get_page("/livez").0, "HTTP/1.1 200 OK");
    let unready = "HTTP/1.1 503 Service Unavailable";
    let (line, why) = world.get_page("/readyz");
    assert!(line == unready && why.contains("[-]linearizable_read failed: etcdserver: "), "{why}");
    // The checks later in the list used to be reported as failed too.
    assert_eq!(why.matches("[-]").count(), 1, "{why}");
    let (line, body) = world.get_page("/health");
    assert!(line == unready && body.starts_with(r#"{"health":"false","reason":""#), "{body}");
    // The node must stay live. Otherwise, a supervisor would keep restarting it before it could
    // recover.
    world.nodes[0].kill();
    world.nodes[0].start();
    assert_eq!(world.get_page("/livez").0, "HTTP/1.1 200 OK");
    assert_eq!(world.get_page("/health?serializable=true").0, "HTTP/1.1 200 OK");
}

/// Regression test: `etcdctl endpoint health` succeeded on a member that could not vote yet, so a
/// script went on to stop the next member.
#[test]
fn the_etcdctl_health_check_fails_until_a_member_knows_that_it_is_a_voter() {
    let mut world = World::new("unconfirmed-vote", 3);
    world.ready();
    for node in &mut world.nodes {
        node.kill();
    }
    world.nodes[0].start();
    let mut kv = world.kv(0);
    let rejection = world.run(kv.range(range("health"))).unwrap_err();
    assert!(rejection.message().contains("cannot vote yet"), "{rejection:?}");
    world.nodes[1].start();
    eventually("it is healthy", || world.run(kv.range(range("health"))).is_ok());
}

/// The bytes that etcdctl 3.4 sends to an endpoint from the member list: a `Status` call with a URL
/// as its authority.
const BY_URL: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\
    \0\0\0\x04\0\0\0\0\0\
    \0\0\x77\x01\x04\0\0\0\x01\
    \x83\x86\x45\x97\x60\xa9\x24\x88\x2d\x9d\xcb\x65\x71\xaf\xa0\x66\xa9\x25\xa8\x75\x10\xac\x6e\
    \x48\xd3\x6a\x3f\x41\x90\x9d\x29\xae\xe3\x0c\x04\x4e\xae\x05\xc0\xb8\x6e\x09\xf7\xdf\x7f\x5f\
    \x8b\x1d\x75\xd0\x62\x0d\x26\x3d\x4c\x4d\x65\x64\x7a\x8b\x9a\xca\xc8\xb4\xc7\x60\x2b\xb2\xca\
    \xec\xff\x40\x02\x74\x65\x86\x4d\x83\x35\x05\xb1\x1f\x40\x89\x9a\xca\xc8\xb2\x4d\x49\x4f\x6a\
    \x7f\x86\x69\xf7\x9f\x75\xc7\x6d\x40\x8d\x25\x06\x2d\x49\x58\x75\x99\x6e\xe5\xb1\x06\x3d\x5f\
    \x03\x33\x2e\x34\
    \0\0\x05\0\x01\0\0\0\x01\0\0\0\0\0";

#[test]
fn request_with_a_url_as_its_authority_is_served() {
    let world = World::new("by-url", 1);
    world.ready();
    world.run(async {
        let address = world.nodes[0].config.listen_client[0].address.tcp().unwrap();
        let mut socket = TcpStream::connect(address).await.unwrap();
        socket.write_all(BY_URL).await.unwrap();
        let mut kinds = Vec::new();
        // Read the headers, the response message and the trailers on the call's stream.
        while kinds.len() < 3 {
            let mut head = [0; 9];
            socket.read_exact(&mut head).await.unwrap();
            let length = usize::from(head[1]) << 8 | usize::from(head[2]);
            socket.read_exact(&mut vec![0; length]).await.unwrap();
            if head[8] == 1 {
                kinds.push(head[3]);
            }
        }
        assert_eq!(kinds, [1, 0, 1]);
    });
}
