//! Tests the errors returned when members are down, unresponsive or close the connection, and in
//! particular whether a write is reported as possibly applied.

use crate::member::{Member, Then, respond_with};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::net::TcpListener;
use trimaran_client::wire::{
    self, MemberListResponse, PutRequest, PutResponse, RangeRequest, RangeResponse, StatusResponse,
    TxnResponse, WatchCreateRequest,
};
use trimaran_client::{AtLevel, Client, Consistency, Error, Policy};

/// The timeout for tests that wait for it to expire. It must be long enough for a slow machine to
/// connect.
const TIMEOUT: Duration = Duration::from_secs(3);
/// A long timeout for tests that do not expect it to expire.
const LONG_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the address of a closed port.
async fn dead() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("failed to bind");
    listener.local_addr().expect("no local address").to_string()
}

fn put() -> PutRequest {
    PutRequest { key: "k".into(), value: "v".into(), ..PutRequest::default() }
}

#[tokio::test]
async fn calls_to_closed_ports_fail_as_unreachable() {
    let client = Client::builder([dead().await, dead().await])
        .timeout(TIMEOUT)
        .build()
        .expect("invalid settings");
    let error = client.send(put()).await.expect_err("the ports are closed");
    assert!(matches!(error, Error::Unreachable { .. }), "{error:?}");
    let error = client.send(RangeRequest::default()).await.expect_err("the ports are closed");
    assert!(matches!(error, Error::Unreachable { .. }), "{error:?}");
    let error = client
        .send_watch(WatchCreateRequest::default())
        .next()
        .await
        .expect_err("the ports are closed");
    assert!(matches!(error, Error::Unreachable { .. }), "{error:?}");
}

#[tokio::test]
#[ignore = "long"]
async fn a_write_without_a_response_has_an_unknown_outcome() {
    let deaf = |method: &str, _| match method {
        "Txn" => respond_with(&TxnResponse::default()),
        _ => Then::Silence,
    };
    let member = Member::new(deaf).await;
    let client =
        Client::builder([&member.address]).timeout(TIMEOUT).build().expect("invalid settings");
    let error = client.send(put()).await.expect_err("no response is sent");
    assert!(
        matches!(&error, Error::UnknownOutcome { endpoint, .. } if *endpoint == member.address)
    );
    let error = client.send(RangeRequest::default()).await.expect_err("no response is sent");
    assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
}

/// This happens when a firewall drops the state of a connection, for example.
#[tokio::test]
#[ignore = "long"]
async fn a_dead_connection_is_not_reused() {
    let heals = Arc::new(AtomicBool::new(false));
    let healed = Arc::clone(&heals);
    let deaf_at_first = move |_: &str, _| match healed.load(Ordering::SeqCst) {
        false => Then::Blackhole,
        true => respond_with(&RangeResponse::default()),
    };
    let member = Member::new(deaf_at_first).await;
    let client =
        Client::builder([&member.address]).timeout(TIMEOUT).build().expect("invalid settings");
    let error = client.send(RangeRequest::default()).await.expect_err("no response is sent");
    assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
    heals.store(true, Ordering::SeqCst);
    client.send(RangeRequest::default()).await.expect("a new connection should work");
}

/// The write itself is only sent after a member has registered the writer.
#[tokio::test]
#[ignore = "long"]
async fn write_is_not_sent_if_writer_registration_times_out() {
    let member = Member::new(|_, _| Then::Silence).await;
    let client =
        Client::builder([&member.address]).timeout(TIMEOUT).build().expect("invalid settings");
    let error = client.send(put()).await.expect_err("no response is sent");
    assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
    assert!(member.heard("Put").is_empty());
}

/// The first member closes the connection after receiving the write, and the second one responds.
/// Both must see the same sequence number, and the next write must use the next number.
#[tokio::test]
async fn interrupted_write_is_retried_with_the_same_sequence_number() {
    let hangs_up = |method: &str, _| match method {
        "Txn" => respond_with(&TxnResponse::default()),
        _ => Then::HangUp,
    };
    let first = Member::new(hangs_up).await;
    let second = Member::new(|_, _| respond_with(&PutResponse::default())).await;
    let endpoints = [first.address.clone(), dead().await, second.address.clone()];
    let client =
        Client::builder(&endpoints).timeout(LONG_TIMEOUT).build().expect("invalid settings");
    client.send(put()).await.expect("the second member should respond");
    client.send(put()).await.expect("the next write should succeed");
    let cut = first.heard("Put");
    let numbers = second.heard("Put");
    let parts = |number: &Option<String>| {
        let number = number.as_ref().expect("missing sequence number");
        let (client, sequence) = number.split_once('.').expect("malformed sequence number");
        (client.to_owned(), sequence.to_owned())
    };
    assert_eq!(cut[..], numbers[..1]);
    let one = parts(&numbers[0]);
    let two = parts(&numbers[1]);
    assert_eq!((one.0, &*one.1, &*two.1), (two.0, "2", "3"));
}

/// etcd does not deduplicate writes, so an interrupted write must not be resent.
#[tokio::test]
async fn write_is_not_retried_if_the_server_does_not_deduplicate() {
    let plain = |method: &str, _| match method {
        "Txn" => Then::Respond(Vec::new(), false),
        _ => Then::HangUp,
    };
    let first = Member::new(plain).await;
    let second = Member::new(plain).await;
    let endpoints = [first.address.clone(), dead().await, second.address.clone()];
    let client =
        Client::builder(&endpoints).timeout(LONG_TIMEOUT).build().expect("invalid settings");
    let error = client.send(put()).await.expect_err("the connection was closed");
    assert!(matches!(&error, Error::UnknownOutcome { endpoint, .. } if *endpoint == first.address));
    assert_eq!((first.heard("Put"), second.heard("Put").len()), (vec![None], 0));
}

/// A rejected retry does not prove that the first attempt had no effect.
#[tokio::test]
async fn rejected_retry_after_a_lost_response_has_an_unknown_outcome() {
    let full = "etcdserver: mvcc: database space exceeded";
    let script = move |method: &str, nth| match (method, nth) {
        ("Txn", _) => respond_with(&TxnResponse::default()),
        (_, 0) => Then::HangUp,
        _ => Then::Reject(8, full),
    };
    let member = Member::new(script).await;
    let client =
        Client::builder([&member.address]).timeout(LONG_TIMEOUT).build().expect("invalid settings");
    let error = client.send(put()).await.expect_err("the write is rejected");
    assert!(matches!(&error, Error::UnknownOutcome { text, .. } if text == full), "{error:?}");
    let error = client.send(put()).await.expect_err("the write is rejected");
    assert!(matches!(&error, Error::Rejected { text, .. } if text == full), "{error:?}");
}

/// A cluster tracks a limited number of writers, so a writer that was idle for too long has to
/// register again.
#[tokio::test]
async fn client_registers_a_new_writer_after_a_sequence_gap_error() {
    let script = |method: &str, nth| match (method, nth) {
        ("Txn", _) => respond_with(&TxnResponse::default()),
        (_, 1) => Then::Reject(9, "etcdserver: sequence number has a gap"),
        _ => respond_with(&PutResponse::default()),
    };
    let member = Member::new(script).await;
    let client =
        Client::builder([&member.address]).timeout(LONG_TIMEOUT).build().expect("invalid settings");
    client.send(put()).await.expect("the call should succeed");
    client.send(put()).await.expect("the call should succeed");
    let numbers = member.heard("Put");
    assert_eq!((member.heard("Txn").len(), numbers.len()), (2, 3));
    assert_ne!(numbers[0], numbers[2], "a new writer must be used");
}

/// The configured member reports the leader. Later calls go to the leader, even though its address
/// was never configured.
#[tokio::test]
async fn calls_go_straight_to_the_leader_once_it_is_known() {
    let header = wire::ResponseHeader { member_id: 7, ..Default::default() };
    let status = StatusResponse { header: Some(header), ..Default::default() };
    let leader = Member::new(move |method, _| match method {
        "Status" => respond_with(&status),
        _ => respond_with(&RangeResponse::default()),
    });
    let leader = leader.await;
    let url = format!("http://{}", leader.address);
    let given = Member::new(move |method, _| match method {
        "MemberList" => {
            let member =
                wire::Member { id: 7, client_urls: vec![url.clone()], ..Default::default() };
            respond_with(&MemberListResponse { members: vec![member], ..Default::default() })
        }
        "Status" => respond_with(&StatusResponse { leader: 7, ..Default::default() }),
        _ => respond_with(&RangeResponse::default()),
    });
    let given = given.await;
    let client =
        Client::builder([&given.address]).timeout(LONG_TIMEOUT).build().expect("invalid settings");
    let read =
        async || client.send(RangeRequest::default()).await.expect("the call should succeed");
    while leader.heard("Range").is_empty() {
        read().await;
    }
    let before = given.heard("Range").len();
    for _ in 0..20 {
        read().await;
    }
    assert_eq!((given.heard("Range").len(), leader.heard("Range").len()), (before, 21));
}

/// The first member is paused.
#[tokio::test]
async fn a_weak_read_is_hedged_and_an_unresponsive_member_is_ejected() {
    let paused = Member::new(|_, _| Then::Silence).await;
    let live = Member::new(|_, _| respond_with(&RangeResponse::default())).await;
    let client = Client::builder([&paused.address, &live.address])
        .timeout(LONG_TIMEOUT)
        .policy(Policy::RoundRobin)
        .build()
        .expect("invalid settings");
    for _ in 0..12 {
        let read = client
            .send(AtLevel { request: RangeRequest::default(), consistency: Consistency::EVENTUAL })
            .await;
        assert_eq!(read.expect("the live member should respond").1.endpoint, live.address);
    }
    assert!((3..6).contains(&paused.heard("Range").len()), "{:?}", paused.heard("Range"));
}

#[tokio::test]
async fn a_watch_opens_at_the_next_member_if_the_first_is_paused() {
    let paused = Member::new(|_, _| Then::Silence).await;
    let created = wire::WatchResponse { created: true, ..Default::default() };
    let live = Member::new(move |_, _| respond_with(&created)).await;
    let builder = Client::builder([&paused.address, &live.address]).timeout(LONG_TIMEOUT);
    let client = builder.connect_timeout(Duration::from_secs(2)).build().expect("invalid settings");
    client.watch("k").await.expect("the live member should create the watch");
}

#[test]
fn builder_rejects_an_empty_endpoint_list() {
    let none: [&str; 0] = [];
    let error = Client::builder(none).timeout(TIMEOUT).build().expect_err("there are no endpoints");
    assert!(matches!(error, Error::BadEndpoint { .. }), "{error:?}");
}

/// Regression test: an idle client never discovered the other members, and was stranded when its
/// endpoint failed.
#[tokio::test]
async fn a_client_with_one_endpoint_discovers_the_members_while_idle() {
    let (methods, mut heard) = tokio::sync::mpsc::unbounded_channel();
    let member = Member::new(move |method, _| {
        _ = methods.send(method.to_owned());
        respond_with(&RangeResponse::default())
    });
    let client = Client::builder([member.await.address])
        .timeout(LONG_TIMEOUT)
        .build()
        .expect("invalid settings");
    client.get("k").await.expect("the call should succeed");
    for expected in ["Range", "MemberList"] {
        let method =
            tokio::time::timeout(LONG_TIMEOUT, heard.recv()).await.expect("no call arrived");
        assert_eq!(method.as_deref(), Some(expected));
    }
}

#[tokio::test]
async fn a_login_on_a_hung_member_does_not_block_calls_to_other_members() {
    let has_begun = Arc::new(tokio::sync::Notify::new());
    let notifier = Arc::clone(&has_begun);
    let hung = Member::new(move |_, _| {
        notifier.notify_one();
        Then::Silence
    })
    .await;
    let rejection = "etcdserver: authentication failed, invalid user ID or password";
    let healthy = Member::new(move |_, _| Then::Reject(3, rejection)).await;
    let builder = Client::builder([&hung.address, &healthy.address]).user("user", "password");
    let client = builder
        .timeout(10 * LONG_TIMEOUT)
        .connect_timeout(TIMEOUT)
        .build()
        .expect("invalid settings");
    let long_timeout = client.clone();
    let _waiting = tokio::spawn(async move { long_timeout.send(RangeRequest::default()).await });
    has_begun.notified().await;
    // A watch gives up on an unresponsive member after the connect timeout, long before the read
    // does.
    let mut watch = client.send_watch(WatchCreateRequest::default());
    let result =
        tokio::time::timeout(LONG_TIMEOUT, watch.next()).await.expect("the watch was blocked");
    assert!(result.is_err());
    assert!(!healthy.heard("Authenticate").is_empty());
}
