//! Tests that a client that obeys HTTP/2 flow control is slowed down, and never disconnected.

use crate::client_memory::{Member, PUT, http2, put};
use crate::harness::TIMEOUT;
use crate::harness::proxy::proxy;
use crate::readers::{call, respond};
use bytes::Bytes;
use client::wire::{LeaseGrantRequest, LeaseKeepAliveRequest, RangeRequest};
use futures_util::future::{join_all, select_all};
use h2::SendStream;
use h2::client::{ResponseFuture, SendRequest};
use http::Request;
use ingress::frame::{Reassembler, Rules, encode};
use proto::v3lockpb::LockRequest;
use std::future::poll_fn;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::Runtime;
use tokio::time::timeout;

const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";

pub(crate) fn begin(
    client: &mut SendRequest<Bytes>,
    path: &str,
) -> (ResponseFuture, SendStream<Bytes>) {
    let head = Request::post(format!("http://trimaran{path}"));
    let head = head.header("content-type", "application/grpc").body(()).unwrap();
    client.send_request(head, false).expect("the connection is open")
}

/// Returns once flow control has let all of `data` through.
async fn send(stream: &mut SendStream<Bytes>, mut data: Bytes, is_last: bool) {
    while !data.is_empty() {
        stream.reserve_capacity(data.len());
        let capacity = timeout(TIMEOUT, poll_fn(|context| stream.poll_capacity(context))).await;
        let capacity = capacity.expect("the window reopens").unwrap().unwrap();
        stream
            .send_data(data.split_to(capacity.min(data.len())), is_last && data.is_empty())
            .unwrap();
    }
}

async fn grant(client: &mut SendRequest<Bytes>, id: i64) {
    let grant = LeaseGrantRequest { id, ttl: 600 };
    assert_eq!(respond(call(client, "/etcdserverpb.Lease/LeaseGrant", &[], &grant)).await.0, "0");
}

/// Sends `count` renewals of lease 7 at once, each in its own frame, and waits for all responses.
/// The lease does not have to exist.
pub(crate) async fn renew(client: &mut SendRequest<Bytes>, count: usize) {
    let (response, mut requests) = begin(client, KEEP_ALIVE);
    let (head, mut responses) = response.await.unwrap().into_parts();
    assert!(!head.headers.contains_key("grpc-status"), "{head:?}");
    let renewal = encode(&LeaseKeepAliveRequest { id: 7 });
    (0..count).for_each(|_| requests.send_data(renewal.clone(), false).expect("send renewal"));
    let mut reassembler = Reassembler::default();
    let rules = Rules { bytes_max: 1 << 10, gzip: false };
    let mut renewed = 0;
    while renewed < count {
        let piece = timeout(TIMEOUT, responses.data()).await.expect("the renewals get through");
        let mut piece = piece.expect("more responses").expect("a response");
        responses.flow_control().release_capacity(piece.len()).unwrap();
        renewed += std::iter::from_fn(|| reassembler.take(&mut piece, rules).unwrap()).count();
    }
}

fn renew_at_once(url: &str, count: usize) {
    Runtime::new().unwrap().block_on(async {
        let mut client = http2(None, url).await;
        grant(&mut client, 7).await;
        renew(&mut client, count).await;
    });
}

/// The requests of these calls are several times as large as the proxy's connection window.
#[test]
fn calls_that_wait_at_a_proxy_do_not_hold_up_lease_renewals() {
    let member = Member::start("flow-waiting", 512, false);
    let (_proxy, url) = proxy(&[format!("--endpoints={}", member.address)]);
    Runtime::new().unwrap().block_on(async {
        let mut client = http2(None, &url).await;
        let mut waiting = Vec::new();
        for lease in 1..=40 {
            grant(&mut http2(None, &url).await, lease).await;
            let (response, mut request) = begin(&mut client, "/v3lockpb.Lock/Lock");
            send(
                &mut request,
                encode(&LockRequest { name: vec![b'n'; 100_000].into(), lease }),
                true,
            )
            .await;
            waiting.push(response);
        }
        renew(&mut client, 10).await;
    });
}

/// These streams are stuck, because their responses are not read. Each fits in its own window, but
/// together they exceed the connection's.
#[test]
fn streams_that_are_stuck_do_not_hold_up_lease_renewals() {
    let member = Member::start("flow-stuck", 512, false);
    let (_proxy, proxied) = proxy(&[format!("--endpoints={}", member.address)]);
    for (url, renewals) in [(format!("http://{}", member.address), 140_000), (proxied, 35_000)] {
        Runtime::new().unwrap().block_on(async {
            let socket = tls::dial(None, &url).await.unwrap();
            let mut builder = ingress::http2::client();
            builder.initial_window_size(100).initial_connection_window_size(1 << 30);
            let (mut client, connection) = builder.handshake(socket).await.unwrap();
            tokio::spawn(connection);
            let backlog = Bytes::from(encode(&LeaseKeepAliveRequest { id: 7 }).repeat(renewals));
            let mut stuck = Vec::new();
            for _ in 0..12 {
                let (response, mut requests) = begin(&mut client, KEEP_ALIVE);
                send(&mut requests, backlog.clone(), false).await;
                stuck.push((response, requests));
            }
            renew(&mut client, 10).await;
        });
    }
}

#[test]
fn a_proxy_renews_the_leases_of_a_connection_that_has_exhausted_its_share() {
    let member = Member::start("flow-proxy-full", 512, false);
    let (_proxy, url) =
        proxy(&[format!("--endpoints={}", member.address), "--memory-limit=64MiB".into()]);
    Runtime::new().unwrap().block_on(async {
        let mut client = http2(None, &url).await;
        // Each of these puts is charged while the proxy waits for its request.
        let (puts, _open): (Vec<_>, Vec<_>) = (0..1000).map(|_| begin(&mut client, PUT)).unzip();
        let (rejected, _, _waiting) = select_all(puts).await;
        assert_eq!(rejected.unwrap().headers()["grpc-status"], "8");
        renew(&mut client, 1000).await;
    });
}

/// The puts arrive interleaved, and add up to three times what their connection may hold.
#[test]
#[ignore = "long"]
fn a_proxy_slows_down_a_writer_of_large_puts_and_still_renews_its_leases() {
    let member = Member::start("flow-proxy-puts", 1024, false);
    let (_proxy, url) =
        proxy(&[format!("--endpoints={}", member.address), "--memory-limit=512MiB".into()]);
    Runtime::new().unwrap().block_on(async {
        let mut client = http2(None, &url).await;
        let puts = (0..150).map(|_| respond(call(&mut client, PUT, &[], &put("k", 1_000_000))));
        let (outcomes, ()) = tokio::join!(join_all(puts), renew(&mut client, 1000));
        assert_eq!(outcomes.iter().filter(|it| it.0 != "0").count(), 0);
    });
}

/// Regression test: the HTTP/2 library closed the connection with `too_many_data_frames`.
#[test]
#[ignore = "long"]
fn a_member_serves_a_burst_of_lease_renewals() {
    let member = Member::start("flow-renewals", 512, false);
    member.within_limit(|| renew_at_once(&format!("http://{}", member.address), 60_000));
}

#[test]
#[ignore = "long"]
fn a_proxy_serves_a_burst_of_lease_renewals() {
    let member = Member::start("flow-proxy", 512, false);
    let (_proxy, url) = proxy(&[format!("--endpoints={}", member.address)]);
    renew_at_once(&url, 30_000);
}

/// Regression test: each of these frames counted towards `too_many_internal_resets`, or towards
/// `too_many_data_frames`, for the life of the connection.
#[test]
#[ignore = "long"]
fn late_frames_of_rejected_calls_do_not_close_the_connection() {
    const CALLS: u32 = 3000;
    let frame = |kind: u8, flags: u8, stream: u32, payload: &[u8]| {
        let length = (payload.len() as u32).to_be_bytes();
        [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
    };
    let [data, headers, settings, ping, goaway] = [0, 1, 4, 6, 7];
    // `POST /`, from the static table. It is rejected without its body being read.
    let head = [0x83, 0x86, 0x84, 0x01, 1, b'a'];
    let member = Member::start("flow-late", 512, false);
    let (_proxy, proxied) = proxy(&[format!("--endpoints={}", member.address)]);
    for url in [format!("http://{}", member.address), proxied] {
        Runtime::new().unwrap().block_on(async {
            let mut socket = tls::dial(None, &url).await.unwrap();
            // Sends frames, and reads until the server has sent a frame of this kind and stream.
            let mut exchange = async |sent: &[u8], until: (u8, u32)| {
                socket.write_all(sent).await.unwrap();
                loop {
                    let [_, high, low, kind] = socket.read_u32().await.unwrap().to_be_bytes();
                    let (_flags, stream) = (socket.read_u8().await, socket.read_u32().await);
                    let mut payload = vec![0; u16::from_be_bytes([high, low]).into()];
                    socket.read_exact(&mut payload).await.unwrap();
                    assert_ne!(kind, goaway, "{url}: {}", payload.escape_ascii());
                    if (kind, stream.unwrap()) == until {
                        return;
                    }
                }
            };
            let preface = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &frame(settings, 0, 0, &[])[..]];
            exchange(&preface.concat(), (settings, 0)).await;
            let streams = || (0..CALLS).map(|n| 2 * n + 1);
            for stream in streams() {
                exchange(&frame(headers, 4, stream, &head), (headers, stream)).await;
            }
            let mut late = Vec::from_iter(streams().flat_map(|it| frame(data, 0, it, b"late")));
            late.extend(frame(ping, 0, 0, &[0; 8]));
            exchange(&late, (ping, 0)).await;
        });
    }
}

/// The puts take up more memory than their connections may use. On a busy machine, the keyspace can
/// still reject some of them because it is slow to apply its log.
#[test]
#[ignore = "long"]
fn a_writer_with_thousands_of_large_puts_in_flight_is_slowed_down() {
    let member = Member::start("flow-puts", 1024, false);
    let url = format!("http://{}", member.address);
    let runtime = Runtime::new().unwrap();
    let write = async || {
        let mut client = http2(None, &url).await;
        let puts = (0..1000).map(|_| respond(call(&mut client, PUT, &[], &put("k", 100_000))));
        join_all(puts).await.iter().filter(|it| it.0 != "0").count()
    };
    let bystander = async {
        let mut client = http2(None, &url).await;
        loop {
            let read = RangeRequest { key: vec![1; 100_000].into(), ..Default::default() };
            let (code, _) = respond(call(&mut client, "/etcdserverpb.KV/Range", &[], &read)).await;
            assert_eq!(code, "0", "another client was rejected");
        }
    };
    let rejected = member.within_limit(|| {
        runtime.block_on(async {
            tokio::select! {
                rejected = join_all([write(), write()]) => rejected,
                never = bystander => never,
            }
        })
    });
    println!("rejected puts: {rejected:?}");
    let over_budget = r#"trimaran_client_budget_refused_total{budget="calls",callers="users"}"#;
    assert_eq!(member.metric(over_budget), 0);
    assert!(member.metric("trimaran_client_connections_throttled_total") > 0);
}
