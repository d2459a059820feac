//! Dispatches each call based on its gRPC method, which determines how it is forwarded and retried.

use super::context::Client;
use super::{kv, streams};
use crate::bounds::{CALL_BYTES, HEADER_BYTES, REQUEST_BYTES_MAX};
use crate::budget::Account;
use crate::grpc::message::{Body, Messages};
use crate::grpc::output::Output;
use crate::grpc::peek::{self, Access};
use crate::upstream::cluster::Cluster;
use crate::upstream::exchange::Reply;
use crate::upstream::head::{HAS_LEADER, Head, KEYSPACE};
use crate::watch;
use client::driver::PROXIED;
use client_core::{CallPlan, Placement, Repeat};
use http::header::CONTENT_TYPE;
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderValue, Request};
use ingress::http2::Inflow;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tonic::Status;

const TRUE: HeaderValue = HeaderValue::from_static("true");

/// The calls that return no session token even though they change keys or synchronize the caller
/// with other clients.
const WITHOUT_TOKEN: [&str; 3] =
    ["/etcdserverpb.Lease/LeaseRevoke", "/v3lockpb.", "/v3electionpb."];

/// How a gRPC method is forwarded.
#[derive(Clone, Copy, Debug)]
enum Method {
    /// A key-value call, with the function that inspects its request.
    Kv(fn(&[u8]) -> Option<Access<'_>>),
    Unary(Repeat),
    Watch,
    KeepAlive,
    /// A stream of state updates. If a field number is given, only that field is compared to detect
    /// a repeated update.
    Observe(Option<u64>),
    /// A stream that delivers a single result in parts.
    Parts,
}

/// Classifies the method at `path`. Returns `None` for a method that the servers do not implement.
fn method(path: &str) -> Option<Method> {
    let (service, name) = path.strip_prefix('/')?.split_once('/')?;
    Some(match (service, name) {
        ("etcdserverpb.KV", "Range") => Method::Kv(peek::range),
        ("etcdserverpb.KV", "Put" | "DeleteRange") => Method::Kv(peek::write),
        ("etcdserverpb.KV", "Txn") => Method::Kv(peek::txn),
        _ if !proto::CALLS.iter().any(|call| (call.0, call.1) == (service, name)) => return None,
        ("etcdserverpb.Watch", _) => Method::Watch,
        (_, "LeaseKeepAlive") => Method::KeepAlive,
        (_, "Observe") => Method::Observe(Some(2)),
        (_, "Watch") => Method::Observe(None),
        (_, "RangeStream" | "Save" | "Snapshot") => Method::Parts,
        (_, "Lock" | "Campaign") => Method::Unary(Repeat::IfUnsent),
        (_, "Authenticate" | "Hash" | "HashKV") => Method::Unary(Repeat::SlowRead),
        (
            _,
            "AuthStatus" | "Check" | "Leader" | "LeaseLeases" | "LeaseTimeToLive" | "List"
            | "MemberList" | "Recent" | "RoleGet" | "RoleList" | "Status" | "UserGet" | "UserList",
        ) => Method::Unary(Repeat::Read),
        _ => Method::Unary(Repeat::IfDeclined),
    })
}

/// Serves one call to completion.
pub(crate) async fn serve(client: Arc<Client>, request: Request<Inflow>, mut output: Output) {
    let metrics = &client.shared.cluster.metrics;
    metrics.calls.inc();
    let inflow = request.body().clone();
    let is_keep_alive = request.uri().path().ends_with("/LeaseKeepAlive");
    let account = if is_keep_alive { &client.leases } else { &client.account };
    let mut unread = account.nothing();
    let charge = |bytes| unread.try_resize(bytes).is_ok();
    let result =
        inflow.fill_during(pin!(forward(&client, account, request, &mut output)), charge).await;
    metrics.errors.inc_by(result.is_err().into());
    output.end(result);
}

async fn forward(
    client: &Client,
    account: &Arc<Account>,
    request: Request<Inflow>,
    output: &mut Output,
) -> Result<(), Status> {
    let (parts, body) = request.into_parts();
    let header_bytes: usize = parts
        .headers
        .iter()
        .map(|(name, value)| HEADER_BYTES + name.as_str().len() + value.len())
        .sum();
    let _charge = account.try_charge(CALL_BYTES + header_bytes)?;
    if !is_grpc(&parts.headers) {
        return Err(Status::invalid_argument("invalid gRPC request content-type"));
    }
    let path = parts.uri.into_parts().path_and_query.unwrap_or(PathAndQuery::from_static("/"));
    let method = method(path.path()).ok_or_else(|| Status::unimplemented("unknown method"))?;
    if WITHOUT_TOKEN.iter().any(|start| path.path().starts_with(start)) {
        client.has_left_session.store(true, Relaxed);
    }
    // A client that replaced its endpoints with the member list would silently switch to the
    // `default` keyspace.
    if path.path().ends_with("/MemberList")
        && client.shared.keyspace.as_ref().is_some_and(|name| name != "default")
        && !parts.headers.contains_key(KEYSPACE)
    {
        return Err(Status::failed_precondition(
            "trimaran proxy: cannot list the members, because connecting to them directly would \
             bypass this proxy's keyspace; disable endpoint auto-sync, or request the list from \
             a member",
        ));
    }
    let mut head = client.head(path, parts.headers)?;
    // A partitioned member still responds to the proxy. Require a leader, so that the member fails
    // long-lived calls instead of letting them hang.
    let waits = matches!(
        method,
        Method::Watch | Method::Observe(Some(_)) | Method::Unary(Repeat::IfUnsent)
    );
    let wants_leader = waits && head.headers.insert(HAS_LEADER, TRUE).is_some_and(|it| it == TRUE);
    let requests = Messages::new(Body::Requests(body), REQUEST_BYTES_MAX, account);
    let cluster = &client.shared.cluster;
    // The futures of rare methods are boxed to keep the task of a key-value call small.
    let reply = match method {
        Method::Kv(peek) => output.unless_gone(kv::call(client, head, requests, peek)).await?,
        Method::Unary(repeat) => {
            let call = unary(cluster, &head, repeat, requests);
            output.unless_gone(while_waiting(cluster, &head, call)).await?
        }
        Method::Watch => {
            let context = watch::watcher::Context {
                cluster: Arc::clone(cluster),
                feeds: Arc::clone(&client.shared.feeds),
                head: head.sibling("/etcdserverpb.Watch/Watch"),
                wants_leader,
            };
            let call = watch::stream::serve(context, &client.order, requests, output);
            return while_waiting(cluster, &head, call).await;
        }
        Method::KeepAlive => {
            head.account = Arc::clone(account);
            let call = streams::keep_alive(cluster, &head, requests, output);
            return while_waiting(cluster, &head, call).await;
        }
        Method::Observe(field) => {
            let call = streams::observe(cluster, &head, field, requests, output);
            return while_waiting(cluster, &head, call).await;
        }
        Method::Parts => {
            return Box::pin(streams::parts(cluster, &head, requests, output)).await;
        }
    };
    let Reply { headers, frame, .. } = reply;
    output.begin(headers);
    output.push(frame);
    Ok(())
}

/// Forwards a unary call that is not a key-value call.
async fn unary(
    cluster: &Arc<Cluster>,
    head: &Head,
    repeat: Repeat,
    requests: Messages,
) -> Result<Reply, Status> {
    let request = requests.only().await?;
    let plan = CallPlan::new(Placement::Leader, repeat);
    let mut reply = cluster.unary(head, plan, request.bytes.clone()).await?;
    reply.headers.insert(PROXIED, TRUE);
    // These calls succeed without a user, so their credentials may not be able to list the members.
    if !["/Authenticate", "/Check"].iter().any(|name| head.path.path().ends_with(name)) {
        cluster.maybe_refresh(head);
    }
    Ok(reply)
}

/// Runs a potentially long-lived call while keeping the member list up to date.
fn while_waiting<T>(
    cluster: &Arc<Cluster>,
    head: &Head,
    call: impl Future<Output = T>,
) -> impl Future<Output = T> {
    let call = Box::pin(call);
    Box::pin(async {
        tokio::select! {
            biased;
            outcome = call => outcome,
            never = cluster.follow_members(head) => match never {},
        }
    })
}

fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_stream_of_the_api_is_served_as_a_stream() {
        for (service, name, kind) in proto::CALLS {
            let method = method(&format!("/{service}/{name}")).unwrap();
            let is_unary = matches!(method, Method::Kv(_) | Method::Unary(_));
            assert_eq!(is_unary, *kind == "unary", "{service}/{name}");
        }
        assert!(method("/etcdserverpb.KV/Other").is_none());
    }
}
