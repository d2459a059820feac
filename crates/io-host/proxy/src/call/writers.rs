//! Assigns sequence numbers to client writes, so that the proxy's retries are applied only once
//! (docs/design/requests.md).
//!
//! A writer belongs to one caller and one shard, and has at most one write in flight. If the shard
//! map is unknown, a writer may be used for the wrong shard. That shard sees a gap in the sequence
//! numbers and rejects the write, just as if the writer had been evicted.

use crate::upstream::cluster::Cluster;
use crate::upstream::exchange::Reply;
use crate::upstream::head::{Caller, Head, NUMBER};
use crate::upstream::http::HttpRequest;
use crate::upstream::member::{Member, Traffic};
use bytes::Bytes;
use client::driver::{ServedCall, now};
use client_core::{CallPlan, Placement, Repeat, WriteAction, WriteEvent, Writers, no_op_write};
use http::uri::PathAndQuery;
use http::{HeaderValue, Method};
use ingress::frame::encode;
use parking_lot::Mutex;
use proto::cause::Cause;
use proto::metadata::Number;
use tonic::{Code, Status};

/// A no-op Consul write. No session has this ID, and destroying an unknown session succeeds.
const DESTROY_NO_SESSION: &str = "/v1/session/destroy/00000000-0000-0000-0000-000000000000";

/// A client's write.
#[derive(Debug)]
pub(crate) enum Write {
    /// The encoded request of a gRPC call.
    Etcd(Bytes),
    Consul(HttpRequest),
}

/// The idle writers, by caller and shard.
pub(crate) type SharedWriters = Mutex<Writers<PoolKey>>;

#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct PoolKey {
    shard: usize,
    caller: Caller,
}

/// Forwards a write to the shard that contains `key`.
pub(crate) async fn write(
    cluster: &Cluster,
    writers: &SharedWriters,
    head: &mut Head,
    key: &[u8],
    write: &Write,
) -> Result<Reply, Status> {
    let numbered = CallPlan::new(Placement::Strong, Repeat::Numbered).on_key(key);
    if head.headers.contains_key(NUMBER) {
        return Ok(Box::pin(write.send(cluster, head, numbered)).await?.value);
    }
    let shard = cluster.members.lock().shard_number(head.keyspace_name(), numbered.shard);
    let owner = PoolKey { shard: shard.unwrap_or_default(), caller: head.caller() };
    let begun = now();
    let mut progress = writers.lock().begin(begun, owner);
    loop {
        let mut result = match progress.action {
            WriteAction::Register(number) => {
                let (mut head, no_op) = write.no_op(head, key);
                set_number(&mut head, number);
                cluster.metrics.writers.inc();
                let plan = CallPlan { repeat: Repeat::Read, ..numbered };
                Box::pin(no_op.send(cluster, &head, plan)).await
            }
            WriteAction::Send(number) => {
                set_number(head, number);
                write.send(cluster, head, numbered).await
            }
            WriteAction::SendOnce => {
                head.headers.remove(NUMBER);
                let plan = CallPlan { repeat: Repeat::IfDeclined, ..numbered };
                Box::pin(write.send(cluster, head, plan)).await
            }
        };
        let event = match (&mut result, progress.action) {
            (Ok(served), WriteAction::SendOnce) if !served.value.status.is_success() => {
                WriteEvent::Failed(Cause::Rejected)
            }
            (Ok(served), _) => {
                let is_echoed = served.value.headers.remove(NUMBER).is_some();
                WriteEvent::Served { is_echoed, attempts: served.attempts }
            }
            // The Consul API uses this code for all rejections, regardless of their cause.
            (Err(status), WriteAction::Register(_)) if status.code() == Code::PermissionDenied => {
                WriteEvent::Failed(Cause::PermissionDenied)
            }
            (Err(status), _) => WriteEvent::Failed(Cause::of(status)),
        };
        match progress.step(begun, event, &mut writers.lock()) {
            Some(next) => progress = next,
            None => return Ok(result?.value),
        }
    }
}

impl Write {
    async fn send(
        &self,
        cluster: &Cluster,
        head: &Head,
        plan: CallPlan<'_>,
    ) -> Result<ServedCall<Reply, Member>, Status> {
        let reply = cluster.run(head, plan, |member| async move {
            match self {
                Self::Etcd(message) => member.unary(head, message.clone()).await,
                Self::Consul(request) => {
                    member.request(Traffic::Calls, head, request.clone()).await
                }
            }
        });
        reply.await
    }

    /// Builds a no-op write for the same caller and shard.
    fn no_op(&self, head: &Head, key: &[u8]) -> (Head, Self) {
        if let Self::Consul(_) = self {
            let method = Method::PUT;
            let path = PathAndQuery::from_static(DESTROY_NO_SESSION);
            return (head.clone(), Self::Consul(HttpRequest { method, path, body: Bytes::new() }));
        }
        (head.sibling("/etcdserverpb.KV/Txn"), Self::Etcd(encode(&no_op_write(key))))
    }
}

fn set_number(head: &mut Head, number: Number) {
    if let Ok(value) = HeaderValue::try_from(number.to_string()) {
        head.headers.insert(NUMBER, value);
    }
}
