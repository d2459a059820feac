//! Numbers the writes of clients, so that the proxy's retries take effect once (decision 0031).
//!
//! A writer belongs to one caller and one shard, and has one write in flight. If it is used in another shard, because
//! the shard map was not known, its number leaves a gap there and is rejected like that of an evicted writer.

use crate::bounds::{IDLE_WRITERS_MAX, WRITER_POOLS_MAX};
use crate::grpc::message::encode;
use crate::upstream::cluster::{Cluster, Placement};
use crate::upstream::exchange::Reply;
use crate::upstream::head::{Caller, Head};
use crate::upstream::retry::{Plan, Repeat};
use bytes::Bytes;
use http::{HeaderName, HeaderValue};
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::{Compare, DeleteRangeRequest, RequestOp, TxnRequest};
use proto::metadata::{self, Number};
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tonic::{Code, Status};

const NUMBER: HeaderName = HeaderName::from_static(metadata::NUMBER);

/// How long a caller whose writes cannot be numbered is not tried again.
const UNNUMBERED_TIME: Duration = Duration::from_secs(60);

/// The idle writers, by caller and shard.
#[derive(Debug, Default)]
pub(super) struct Writers(Mutex<HashMap<(Caller, usize), Pool>>);

#[derive(Debug, Default)]
struct Pool {
    /// Each with the number of its last write.
    idle: Vec<Number>,
    /// When a write last succeeded that could not be numbered: its user may not read, or the server is etcd.
    unnumbered_at: Option<Instant>,
}

/// Forwards a write to the shard of `key`.
pub(super) async fn write(
    cluster: &Cluster,
    writers: &Writers,
    head: &mut Head,
    key: &[u8],
    message: Bytes,
) -> Result<Reply, Status> {
    let numbered = Plan { key, placement: Placement::Strong, repeat: Repeat::Numbered };
    if head.headers.contains_key(NUMBER) {
        return Box::pin(cluster.unary(head, numbered, message)).await;
    }
    let owner = (head.caller(), cluster.shard_number(head, key));
    let (mut idle, is_unnumbered) = writers.lock().get_mut(&owner).map_or((None, false), |pool| {
        (pool.idle.pop(), pool.unnumbered_at.is_some_and(|at| at.elapsed() < UNNUMBERED_TIME))
    });
    loop {
        let is_reused = idle.is_some();
        let writer = match idle.take() {
            None if !is_unnumbered => Box::pin(register(cluster, head, numbered)).await?,
            writer => writer,
        };
        let Some(last) = writer else { break };
        let number = Number { sequence: last.sequence + 1, ..last };
        set_number(head, number);
        match cluster.unary(head, numbered, message.clone()).await {
            Ok(mut reply) => {
                reply.headers.remove(NUMBER);
                writers.update(owner, |pool| {
                    pool.idle.extend((pool.idle.len() < IDLE_WRITERS_MAX).then_some(number));
                });
                return Ok(reply);
            }
            // It was not applied. The writers that were idle for longer have been evicted too.
            Err(status) if status.message().ends_with("sequence number has a gap") => {
                writers.lock().remove(&owner);
                if !is_reused {
                    break;
                }
            }
            // The writer is dropped: its number may or may not be used up.
            Err(status) => return Err(status),
        }
    }
    head.headers.remove(NUMBER);
    let once = Plan { repeat: Repeat::IfDeclined, ..numbered };
    let reply = Box::pin(cluster.unary(head, once, message)).await?;
    if !is_unnumbered {
        writers.update(owner, |pool| pool.unnumbered_at = Some(Instant::now()));
    }
    Ok(reply)
}

/// Registers a writer with a write that changes nothing. `None` if the caller may not make it, or the member does not
/// deduplicate. Any other error would be that of the caller's write too.
async fn register(
    cluster: &Cluster,
    head: &Head,
    plan: Plan<'_>,
) -> Result<Option<Number>, Status> {
    let number = Number { client: RandomState::new().hash_one(0), sequence: 1 };
    let mut head = head.sibling("/etcdserverpb.KV/Txn");
    set_number(&mut head, number);
    let key = Bytes::copy_from_slice(plan.key);
    // No key has a version below 0.
    let never = Compare {
        result: CompareResult::Less.into(),
        target: CompareTarget::Version.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::Version(0)),
        ..Compare::default()
    };
    let delete = Op::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() });
    let success = vec![RequestOp { request: Some(delete) }];
    let no_op = TxnRequest { compare: vec![never], success, failure: Vec::new() };
    cluster.metrics.writers.inc();
    match cluster.unary(&head, Plan { repeat: Repeat::Read, ..plan }, encode(&no_op)).await {
        Ok(reply) => Ok(reply.headers.contains_key(NUMBER).then_some(number)),
        Err(status) if status.code() == Code::PermissionDenied => Ok(None),
        Err(status) => Err(status),
    }
}

fn set_number(head: &mut Head, number: Number) {
    if let Ok(value) = HeaderValue::try_from(number.to_string()) {
        head.headers.insert(NUMBER, value);
    }
}

impl Writers {
    fn update(&self, owner: (Caller, usize), change: impl FnOnce(&mut Pool)) {
        let mut pools = self.lock();
        if pools.len() >= WRITER_POOLS_MAX && !pools.contains_key(&owner) {
            pools.clear();
        }
        change(pools.entry(owner).or_default());
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<(Caller, usize), Pool>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
