//! Tests that the cause of an error is preserved from a member, through a proxy, to the client.

use crate::harness::Cluster;
use crate::harness::proxy::proxy;
use client::wire::{AuthRoleAddRequest, LeaseRevokeRequest, PutRequest};
use client::{CallEffect, Cause, Client, Error, RetryAdvice};
use proto::client::{AuthClient, KvClient, LeaseClient};
use proto::metadata::CAUSE;
use tokio::net::TcpListener;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// Starts a member that fails every call with this error, and returns its URL.
async fn failing_member(status: Status) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("local address"));
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let status = status.clone();
            tokio::spawn(async move {
                let Ok(mut connection) = h2::server::handshake(socket).await else { return };
                while let Some(Ok((_, mut respond))) = connection.accept().await {
                    let _ = respond.send_response(status.clone().into_http(), true);
                }
            });
        }
    });
    url
}

async fn channel(url: &str) -> Channel {
    Channel::from_shared(url.to_owned()).expect("a URL").connect().await.expect("connect")
}

/// Returns the error that the client reports when a member behind a proxy fails a write with this
/// cause.
async fn proxied_error(name: &str, code: Code) -> Error {
    let mut status = Status::new(code, "a text that no table has");
    status.metadata_mut().insert(CAUSE, name.parse().expect("ASCII"));
    let (_proxy, url) = proxy(&[format!("--endpoints={}", failing_member(status).await)]);
    let request = AuthRoleAddRequest { name: "role".into() };
    let arrived = AuthClient::new(channel(&url).await).role_add(request.clone()).await;
    let arrived = arrived.expect_err("the member fails");
    assert_eq!(arrived.metadata().get(CAUSE).expect("a cause"), name);
    assert_eq!(arrived.code(), code);
    let client = Client::builder([url]).build().expect("a client");
    client.send(request).await.expect_err("the member fails")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn every_cause_survives_the_proxy_and_the_client() {
    for &cause in Cause::ALL {
        // Members never send this cause. For a write, it means that the response exceeded the
        // proxy's memory budget.
        if cause == Cause::OverBudget {
            continue;
        }
        let is_final = cause.retry() != RetryAdvice::Elsewhere;
        let code = if is_final { Code::FailedPrecondition } else { Code::Unavailable };
        let error = proxied_error(cause.name(), code).await;
        let is_kept = match error {
            // A write without a sequence number is not retried after `Unavailable`.
            Error::UnknownOutcome { .. } => cause.effect() == CallEffect::Unknown || !is_final,
            Error::Unreachable { .. } => cause == Cause::Unreachable,
            Error::Login { .. } => cause == Cause::LoginFailed,
            Error::ConsistencyNotMet { .. } => cause == Cause::ConsistencyNotMet,
            _ => cause.effect() == CallEffect::None && error.has_cause(cause),
        };
        assert!(is_kept, "{cause:?} became {error:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cause_from_a_later_release_is_treated_as_an_unknown_outcome() {
    let error = proxied_error("of-a-later-release", Code::FailedPrecondition).await;
    assert!(matches!(error, Error::UnknownOutcome { .. }), "{error:?}");
}

#[test]
fn a_member_sends_the_cause_along_with_the_etcd_code_and_message() {
    let cluster = Cluster::up("causes", 1);
    let (_proxy, url) = proxy(&[format!("--endpoints={}", cluster.endpoints().join(","))]);
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let channel = channel(&url).await;
        let put = PutRequest { key: "k".into(), lease: 7, ..PutRequest::default() };
        let put = KvClient::new(channel.clone()).put(put).await;
        let revoked = LeaseClient::new(channel).lease_revoke(LeaseRevokeRequest { id: 7 }).await;
        for status in [put.expect_err("no lease"), revoked.expect_err("no lease")] {
            assert_eq!(status.code(), Code::NotFound);
            assert_eq!(status.message(), "etcdserver: requested lease not found");
            assert_eq!(status.metadata().get(CAUSE).expect("a cause"), "lease-not-found");
        }
    });
}

#[test]
fn the_reference_lists_every_cause() {
    let page = include_str!("../../../../docs/reference/errors.md");
    for cause in Cause::ALL {
        assert!(page.contains(&format!("| `{}` |", cause.name())), "{cause:?}");
    }
}
