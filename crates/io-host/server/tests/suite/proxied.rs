//! Tests client behaviour through a proxy while members fail and other clients misbehave.

use crate::world::http2::{connect_to, frame, outcome, request, send};
use crate::world::proxy::Front;
use crate::world::{World, put, range};
use proto::client::ClusterClient;
use proto::client::ElectionClient;
use proto::client::KeyspacesClient;
use proto::client::KvClient;
use proto::client::LeaseClient;
use proto::client::MaintenanceClient;
use proto::client::WatchClient;
use proto::etcdserverpb as wire;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::metadata::{CONSISTENCY, KEYSPACE};
use proto::trimaranpb::CreateKeyspaceRequest;
use proto::v3electionpb::{CampaignRequest, LeaderRequest, ProclaimRequest};
use proxy::{Config, ConfigError, Proxy};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Request, Streaming};

/// A watch stream with one watch on the prefix `k`.
struct Watch {
    requests: mpsc::Sender<wire::WatchRequest>,
    responses: Streaming<wire::WatchResponse>,
}

impl Watch {
    async fn open(channel: Channel, start_revision: i64) -> Self {
        let (requests, receiver) = mpsc::channel(4);
        let opened = WatchClient::new(channel).watch(ReceiverStream::new(receiver)).await;
        let mut watch = Self { requests, responses: opened.unwrap().into_inner() };
        let key = "k".into();
        let range_end = "l".into();
        let create =
            wire::WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        let created = watch.query(RequestUnion::CreateRequest(create)).await;
        assert!(created.created && !created.canceled, "{created:?}");
        watch
    }

    async fn query(&mut self, request: RequestUnion) -> wire::WatchResponse {
        self.requests.send(wire::WatchRequest { request_union: Some(request) }).await.unwrap();
        self.responses.message().await.unwrap().unwrap()
    }

    /// Returns the revisions of the watch's events, up to `last`.
    async fn until(&mut self, last: i64) -> Vec<i64> {
        let mut revisions = Vec::new();
        while revisions.last().is_none_or(|it| *it < last) {
            let response = self.responses.message().await.unwrap().unwrap();
            assert!(!response.created && !response.canceled, "{response:?}");
            revisions.extend(response.events.iter().map(|it| it.kv.as_ref().unwrap().mod_revision));
        }
        revisions
    }
}

fn weak(key: &str) -> wire::RangeRequest {
    wire::RangeRequest { serializable: true, ..range(key) }
}

async fn leader(world: &World, channel: Channel) -> usize {
    let status = MaintenanceClient::new(channel.clone()).status(wire::StatusRequest {}).await;
    let list = ClusterClient::new(channel).member_list(wire::MemberListRequest::default()).await;
    let id = status.unwrap().into_inner().leader;
    let name = list.unwrap().into_inner().members.into_iter().find(|it| it.id == id).unwrap().name;
    world.nodes.iter().position(|node| node.config.name == name).unwrap()
}

#[test]
fn proxy_hides_a_leader_crash_from_calls_watches_and_lease_renewals() {
    const WRITES: i64 = 200;
    let mut world = World::new("proxy-failover", 3);
    world.ready();
    let front = world.proxy(&world.proxy_config());
    let (channel, mut watch, first) = world.run(async {
        let channel = front.channel().await;
        // Even with one connection and one configured endpoint, reads reach all three members.
        while front.metric("member_attempts_total").await.iter().filter(|it| **it > 10).count() < 3
        {
            KvClient::new(channel.clone()).range(weak("k")).await.unwrap();
        }
        let first = leader(&world, channel.clone()).await;
        (channel.clone(), Watch::open(channel, 0).await, first)
    });
    let (renewals, receiver) = mpsc::channel(1);
    let mut renewed = world.run(async {
        let mut leases = LeaseClient::new(channel.clone());
        leases.lease_grant(wire::LeaseGrantRequest { ttl: 600, id: 7 }).await.unwrap();
        leases.lease_keep_alive(ReceiverStream::new(receiver)).await.unwrap().into_inner()
    });
    let writers = ["k1", "k2", "k3", "k4"].map(|key| {
        let mut kv = KvClient::new(channel.clone());
        world.runtime.spawn(async move {
            for version in 1..=WRITES / 4 {
                kv.put(put(key, "v")).await.unwrap();
                assert_eq!(
                    kv.range(range(key)).await.unwrap().into_inner().kvs[0].version,
                    version
                );
                kv.range(weak(key)).await.unwrap();
            }
        })
    });
    let mut seen = world.run(watch.until(10));
    world.nodes[first].kill();
    world.run(async {
        renewals.send(wire::LeaseKeepAliveRequest { id: 7 }).await.unwrap();
        assert_eq!(renewed.message().await.unwrap().unwrap().ttl, 600);
        for writer in writers {
            writer.await.unwrap();
        }
        KvClient::new(channel).put(put("k", "last")).await.unwrap();
        seen.extend(watch.until(WRITES + 2).await);
        assert_eq!(seen, (2..=WRITES + 2).collect::<Vec<_>>());
        assert_eq!(front.page("/health").await.status, 200);
    });
}

/// Forwards connections to `target`. When a response contains `marker`, closes the connection
/// instead of delivering it.
async fn cutter(target: SocketAddr, marker: Arc<Mutex<Option<&'static [u8]>>>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let carry = move |near: TcpStream, marker: Arc<Mutex<Option<&'static [u8]>>>| async move {
        let (mut requests, mut back) = near.into_split();
        let (mut responses, mut forth) = TcpStream::connect(target).await.ok()?.into_split();
        tokio::spawn(async move { tokio::io::copy(&mut requests, &mut forth).await });
        let mut buffer = vec![0; 64 << 10];
        while let count @ 1.. = responses.read(&mut buffer).await.ok()? {
            let is_in = |it: &mut &[u8]| buffer[..count].windows(it.len()).any(|part| part == *it);
            if marker.lock().unwrap().take_if(is_in).is_some() {
                break;
            }
            back.write_all(&buffer[..count]).await.ok()?;
        }
        Some(())
    };
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            tokio::spawn(carry(near, Arc::clone(&marker)));
        }
    });
    url
}

#[test]
fn after_a_lost_response_proxy_retries_put_and_observe_but_not_lease_grant() {
    let mut world = World::new("proxy-once", 1);
    let marker = Arc::default();
    world.ready();
    let url = world.run(cutter(
        world.nodes[0].config.listen_client[0].address.tcp().unwrap(),
        Arc::clone(&marker),
    ));
    world.nodes[0].stop();
    world.nodes[0].config.advertise_client_urls = vec![url.clone()];
    world.nodes[0].start();
    world.ready();
    let mut cluster = ClusterClient::new(world.channel(0));
    world.run(async {
        let list = wire::MemberListRequest::default();
        while cluster.member_list(list).await.unwrap().into_inner().members[0].client_urls
            != [&*url]
        {}
    });
    let front = world.proxy(&world.proxy_config());
    world.run(async {
        let mut kv = KvClient::new(front.channel().await);
        kv.put(put("k", "before")).await.unwrap();
        *marker.lock().unwrap() = Some(b"before");
        let done = kv.put(wire::PutRequest { prev_kv: true, ..put("k", "after") }).await.unwrap();
        assert_eq!(done.into_inner().prev_kv.unwrap().value, "before");
        assert_eq!(kv.range(range("k")).await.unwrap().into_inner().kvs[0].version, 2);
        assert_eq!(*marker.lock().unwrap(), None, "a response was lost");

        // The marker is the protobuf encoding of the lease ID.
        *marker.lock().unwrap() = Some(b"\x10\xff\xff\xff\x7f");
        let mut leases = LeaseClient::new(front.channel().await);
        let lost = leases.lease_grant(wire::LeaseGrantRequest { ttl: 600, id: 0x0fff_ffff }).await;
        assert_eq!(lost.unwrap_err().code(), Code::Unavailable, "not \"lease already exists\"");

        let mut election = ElectionClient::new(front.channel().await);
        let campaign =
            CampaignRequest { name: "e".into(), lease: 0x0fff_ffff, value: "first".into() };
        let leader = election.campaign(campaign).await.unwrap().into_inner().leader;
        let mut seen =
            election.observe(LeaderRequest { name: "e".into() }).await.unwrap().into_inner();
        assert_eq!(seen.message().await.unwrap().unwrap().kv.unwrap().value, "first");
        *marker.lock().unwrap() = Some(b"second");
        election.proclaim(ProclaimRequest { leader, value: "second".into() }).await.unwrap();
        assert_eq!(seen.message().await.unwrap().unwrap().kv.unwrap().value, "second");
        assert_eq!(*marker.lock().unwrap(), None, "a response was lost");
    });
}

#[test]
fn equal_watches_share_one_upstream_and_each_gets_its_own_events() {
    let world = World::new("proxy-shared", 1);
    world.ready();
    let front = world.proxy(&world.proxy_config());
    world.run(async {
        let mut kv = KvClient::new(front.channel().await);
        let mut early = Watch::open(front.channel().await, 0).await;
        kv.put(put("k", "2")).await.unwrap();
        let mut late = Watch::open(front.channel().await, 0).await;
        let mut from_start = Watch::open(front.channel().await, 1).await;
        kv.put(put("k", "3")).await.unwrap();
        assert_eq!((early.until(3).await, late.until(3).await), (vec![2, 3], vec![3]));
        assert_eq!(from_start.until(3).await, [2, 3]);
        front.until("upstream_watches", |it| it == [1]).await;
        assert_eq!(front.metric("watches").await, [3]);

        let cancel = RequestUnion::CancelRequest(wire::WatchCancelRequest { watch_id: 0 });
        assert!(early.query(cancel).await.canceled);
        kv.put(put("k", "4")).await.unwrap();
        kv.put(put("other", "5")).await.unwrap();
        assert_eq!((late.until(4).await, from_start.until(4).await), (vec![4], vec![4]));
        let progress =
            late.query(RequestUnion::ProgressRequest(wire::WatchProgressRequest {})).await;
        assert_eq!((progress.watch_id, progress.header.unwrap().revision), (-1, 5));
        drop((late, from_start));
        front.until("upstream_watches", |it| it == [0]).await;
    });
}

#[test]
fn proxy_applies_its_default_keyspace_and_consistency_level() {
    let world = World::new("proxy-defaults", 3);
    world.ready();
    let create = CreateKeyspaceRequest { name: "orders".into(), shards: 3, ..Default::default() };
    world.run(KeyspacesClient::new(world.channel(0)).create(create)).unwrap();
    let keyspace = Some("orders".into());
    let consistency = "session".parse().unwrap();
    let front = world.proxy(&Config { keyspace, consistency, ..world.proxy_config() });
    world.run(async {
        let channel = front.channel().await;
        let mut kv = KvClient::new(channel.clone());
        for key in (0..30).map(|number| format!("k{number}")) {
            kv.put(put(&key, "v")).await.unwrap();
            let found = kv.range(range(&key)).await.unwrap();
            assert_eq!(found.metadata().get(CONSISTENCY).unwrap(), "session");
            assert_eq!(found.into_inner().count, 1, "a connection reads its own writes");
        }
        let mut leases = LeaseClient::new(channel.clone());
        let grant = leases.lease_grant(wire::LeaseGrantRequest { ttl: 600, id: 0 }).await.unwrap();
        leases.lease_revoke(wire::LeaseRevokeRequest { id: grant.into_inner().id }).await.unwrap();
        let found = kv.range(range("k0")).await.unwrap();
        assert!(found.metadata().get(CONSISTENCY).is_none(), "no token covers a revocation");
        let mut own = Request::new(range("k0"));
        own.metadata_mut().insert(KEYSPACE, "default".parse().unwrap());
        own.metadata_mut().insert(CONSISTENCY, "linearizable".parse().unwrap());
        let found = kv.range(own).await.unwrap();
        assert_eq!(found.metadata().get(CONSISTENCY).unwrap(), "linearizable");
        assert_eq!(found.into_inner().count, 0);
    });
}

#[test]
fn unreachable_or_looping_upstreams_give_a_clear_error() {
    World::new("proxy-nobody", 0).run(async {
        let listen = async || TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = |it: &TcpListener| vec![format!("http://{}", it.local_addr().unwrap())];
        let own = listen().await;
        assert!(matches!(Proxy::new(&Config::new(url(&own)), own), Err(ConfigError::Loop(_))));

        let one = listen().await;
        let other = listen().await;
        let lonely = listen().await;
        let to_one = url(&one);
        let to_other = url(&other);
        let gone = url(&listen().await);
        Front::start(&Config::new(to_one), other);
        for (front, why) in [
            (Front::start(&Config::new(to_other), one), "leads back to this proxy"),
            (Front::start(&Config::new(gone), lonely), "refused"),
        ] {
            let error = KvClient::new(front.channel().await).put(put("k", "v")).await.unwrap_err();
            let text = error.message();
            assert!(text.contains("no member is reachable") && text.contains(why), "{text}");
            assert_eq!(front.page("/health").await.status, 503);
        }
    });
}

/// Regression test: each renewal was forwarded with the content length of the whole stream. Members
/// reset those calls, and the proxy ejected all of them.
#[test]
fn a_content_length_does_not_break_the_renewals_of_a_stream() {
    let world = World::new("proxy-length", 1);
    world.ready();
    let front = world.proxy(&world.proxy_config());
    world.run(async {
        let body = frame(&wire::LeaseKeepAliveRequest { id: 7 }).repeat(2);
        let head =
            request("/etcdserverpb.Lease/LeaseKeepAlive").header("content-length", body.len());
        let mut client = connect_to(front.0).await;
        let response = send(&mut client, head.body(()).unwrap(), body.into()).await;
        assert_eq!(outcome(response).await.code, 0);
        assert_eq!(front.metric("retries_total").await, [0]);
    });
}

#[test]
fn partial_requests_and_unread_responses_use_bounded_proxy_memory() {
    const BUFFER_BYTES: usize = 64 << 20;
    let world = World::new("proxy-hogs", 1);
    world.ready();
    let front = world.proxy(&Config { buffer_bytes: BUFFER_BYTES, ..world.proxy_config() });
    let value = "v".repeat(256 << 10);
    world.run(async {
        let mut kv = KvClient::new(front.channel().await);
        let mut unread_watch = Watch::open(front.channel().await, 0).await;
        let mut watch = Watch::open(front.channel().await, 0).await;
        kv.put(put("large", &value)).await.unwrap();

        let head = |method: &str| request(&format!("/etcdserverpb.KV/{method}")).body(()).unwrap();
        let half = frame(&put("half", &value)).slice(..200 << 10);
        let mut held = Vec::new();
        // The puts are throttled, so it takes many more of them to exhaust the connection's share.
        for (method, body, count) in
            [("Put", half.clone(), 1000), ("Range", frame(&range("large")), 80)]
        {
            let rejected = front.metric("buffer_bytes_refused_total").await[0];
            let mut hog = connect_to(front.0).await;
            for _ in 0..count {
                let (response, mut stream) = hog.send_request(head(method), false).unwrap();
                stream.send_data(body.clone(), method == "Range").unwrap();
                held.push((response, stream));
            }
            front.until("buffer_bytes_refused_total", |it| it[0] > rejected).await;
        }
        for revision in 3..=40 {
            kv.put(put("k", &value)).await.unwrap();
            assert_eq!(watch.until(revision).await, [revision]);
        }
        // Each of the three connections may have reserved its fifth of the buffer.
        let reserved = front.metric("buffer_bytes").await[0];
        assert!(reserved < BUFFER_BYTES as u64 * 2 / 3, "{reserved}");
        assert_eq!(unread_watch.until(40).await, (3..=40).collect::<Vec<_>>());

        let (response, mut stream) =
            connect_to(front.0).await.send_request(head("Put"), false).unwrap();
        stream.send_data(half, true).unwrap();
        assert_eq!(outcome(response).await.code, Code::Internal as i32);
        assert_eq!(kv.range(range("half")).await.unwrap().into_inner().count, 0);
        drop((held, watch, unread_watch));
        front.until("buffer_bytes", |it| it == [0]).await;
    });
}
