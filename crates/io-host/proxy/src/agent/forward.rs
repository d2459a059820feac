//! Forwards Consul HTTP API requests to the servers, and decides which of them can be retried.

use super::response;
use crate::bounds::{
    BLOCKING_GRACE, CALL_BYTES, HEADER_BYTES, HEADER_LIST_BYTES_MAX, REQUEST_BYTES_MAX,
    TRANSFER_TIMEOUT,
};
use crate::call::context::Client;
use crate::call::writers::{self, Write};
use crate::grpc::message::Frame;
use crate::upstream::cluster::Cluster;
use crate::upstream::exchange::Reply;
use crate::upstream::head::{CONSUL_KEYSPACE, CONSUL_TOKEN, Head, KEYSPACE};
use crate::upstream::http::{HttpRequest, Rejection, collect};
use crate::upstream::member::Traffic;
use bytes::Bytes;
use client::Consistency;
use client::driver::Failure;
use client_core::{CallPlan, Placement, Repeat};
use futures_util::stream::{Stream, StreamExt};
use http::request::Parts;
use http::uri::PathAndQuery;
use http::{HeaderValue, Method};
use ingress::forwarded::CALLER_ADDRESS;

use super::query::{Blocking, parameter};
use std::time::{Duration, Instant};
use tokio::time::timeout;
use tonic::Status;

/// Headers that apply only to the client's connection and are not forwarded. HTTP/2 forbids most of
/// them.
const HOP_BY_HOP: [&str; 10] = [
    "accept-encoding",
    "connection",
    "expect",
    "host",
    "http2-settings",
    "keep-alive",
    "proxy-connection",
    "te",
    "transfer-encoding",
    "upgrade",
];

/// The per-header overhead that HTTP/2 counts toward the header list size (RFC 9113, 6.5.2).
const HEADER_OVERHEAD_BYTES: usize = 32;

/// A blocking query that has been pending for this long is assumed to have been accepted by the
/// member.
const HELD_TIME: Duration = Duration::from_secs(1);

/// Forwards one request. Dropping the future cancels it.
pub(super) async fn serve(client: &Client, head: Head, request: HttpRequest) -> Reply {
    let is_write = is_write(&request.method, request.path.path());
    let result = forward(client, head, request, is_write).await;
    result.unwrap_or_else(|status| response::error(&status, is_write, &client.account))
}

/// Returns true if the request is a write. Session renewals count as reads, because they are
/// equally safe to retry.
fn is_write(method: &Method, path: &str) -> bool {
    !method.is_safe() && !path.starts_with("/v1/session/renew/")
}

/// Reads a request. The returned frame keeps its memory charged to the client.
pub(super) async fn receive<E>(
    client: &Client,
    Parts { method, uri, mut headers, .. }: Parts,
    body: impl Stream<Item = Result<Bytes, E>> + Unpin,
) -> Result<(Head, HttpRequest, Frame), Status> {
    let path = uri.into_parts().path_and_query.unwrap_or(PathAndQuery::from_static("/"));
    for name in HOP_BY_HOP {
        headers.remove(name);
    }
    // Copy the `token` parameter into a header. It takes precedence, and the calls that the agent
    // makes on the caller's behalf carry only headers.
    let token = parameter(&path, "token").filter(|it| !it.is_empty());
    if let Some(token) = token.and_then(|it| HeaderValue::from_str(it).ok()) {
        headers.insert(CONSUL_TOKEN, token);
    }
    let sizes = headers.iter().map(|(name, value)| name.as_str().len() + value.len());
    let text_bytes = path.as_str().len() + method.as_str().len() + sizes.sum::<usize>();
    if text_bytes + headers.len() * HEADER_OVERHEAD_BYTES > HEADER_LIST_BYTES_MAX as usize {
        return Err(too_large("path and headers", HEADER_LIST_BYTES_MAX as usize));
    }
    let charge =
        client.account.try_charge(CALL_BYTES + text_bytes + headers.len() * HEADER_BYTES)?;
    let mut received = 0;
    let body = body.map(|piece| {
        let piece =
            piece.map_err(|_| Status::invalid_argument("failed to read the request body"))?;
        received += piece.len();
        match received <= REQUEST_BYTES_MAX {
            true => Ok(piece),
            false => Err(too_large("body", REQUEST_BYTES_MAX)),
        }
    });
    let late = |_| Status::deadline_exceeded("trimaran agent: timed out reading the request");
    let body = timeout(TRANSFER_TIMEOUT, collect(body, charge)).await.map_err(late)??;
    let mut head = client.head(path.clone(), headers)?;
    head.headers.insert(KEYSPACE, CONSUL_KEYSPACE);
    // A member would mistake a loopback address for a caller on its own host. The caller is on the
    // agent's host, which the member can see from the connection.
    if client.from.is_loopback() {
        head.headers.remove(CALLER_ADDRESS);
    }
    Ok((head, HttpRequest { method, path, body: body.bytes.clone() }, body))
}

fn too_large(what: &str, bytes_max: usize) -> Status {
    Status::out_of_range(format!(
        "trimaran agent: request too large: the {what} must not exceed {bytes_max} bytes"
    ))
}

async fn forward(
    client: &Client,
    mut head: Head,
    request: HttpRequest,
    is_write: bool,
) -> Result<Reply, Status> {
    let cluster = &client.shared.cluster;
    let writers = &client.shared.writers;
    // Box the other futures, so that a waiting blocking query does not reserve memory for them.
    let reply = if is_write {
        Box::pin(writers::write(cluster, writers, &mut head, &[], &Write::Consul(request))).await?
    } else if let Some(blocking) = Blocking::of(&request.path) {
        block(cluster, &head, &request, blocking).await?
    } else {
        let is_stale = parameter(&request.path, "stale").is_some();
        let levels = if is_stale { Consistency::EVENTUAL } else { Consistency::LINEARIZABLE };
        let head = &head;
        let request = &request;
        let attempts = Box::pin(cluster.run(head, CallPlan::read(levels), |member| async move {
            member.request(Traffic::Calls, head, request.clone()).await
        }));
        attempts.await?.value
    };
    if reply.status.is_success() {
        cluster.maybe_refresh(&head);
    }
    Ok(reply)
}

/// Runs a blocking query. Each attempt uses the original index and the remaining wait time.
async fn block(
    cluster: &Cluster,
    head: &Head,
    request: &HttpRequest,
    blocking: Blocking,
) -> Result<Reply, Status> {
    let begun = Instant::now();
    let plan = CallPlan::new(Placement::Spread, Repeat::Blocking);
    let unresponsive = |_| {
        Failure::Declined(Status::unavailable("trimaran agent: timed out waiting for a response"))
    };
    let attempts = cluster.run(head, plan, |member| async move {
        let (path, held_max) = blocking.after(begun.elapsed(), &request.path);
        let attempt =
            member.request(Traffic::Streams, head, HttpRequest { path, ..request.clone() });
        let sent = Instant::now();
        match timeout(held_max + BLOCKING_GRACE, attempt).await.map_err(unresponsive)? {
            Err(Failure::Unknown(why))
                if Rejection::of(&why).is_none() && sent.elapsed() >= HELD_TIME =>
            {
                Err(Failure::Interrupted(why))
            }
            result => result,
        }
    });
    Ok(attempts.await?.value)
}
