//! Implements locks and elections as a queue of keys under a name, each attached to its owner's lease. The oldest key
//! holds the lock, and every other key waits for its predecessor.
//!
//! ```text
//!   backup/694d81417a2ec109   created at 17   has it
//!   backup/694d81417a2ec10e   created at 19   waits for the one above
//! ```
//!
//! etcd's clients use the same layout, so they can share a queue with this client.

use crate::client::Client;
use crate::error::Error;
use crate::recipes::session::{RETRY_PAUSE, Session};
use bytes::Bytes;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
};
use proto::mvccpb::KeyValue;
use proto::mvccpb::event::EventType;

/// A lock or leadership that a session holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Claim {
    /// The holder's key. It exists as long as the session does.
    pub key: Bytes,
    /// The fencing token: the key's create revision, which exceeds that of every earlier holder. A protected resource
    /// should reject requests with a lower token than the last one it saw.
    pub fence: i64,
}

impl Session {
    /// Queues for `name` and returns once this session holds it. The session keeps its queue position until it ends,
    /// even if this future is dropped.
    pub async fn claim(&self, name: &[u8], value: Bytes) -> Result<Claim, Error> {
        tokio::select! {
            claim = self.queue(name, value) => claim,
            () = self.lost() => Err(Error::SessionOver),
        }
    }

    /// Returns when another session may hold the claim: its key was deleted, or this session is lost.
    pub async fn claim_lost(&self, claim: &Claim) {
        let deleted = async {
            // While the cluster does not answer, the lease decides.
            while self.wait_for_deletion(claim).await.is_err() {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        };
        tokio::select! {
            () = deleted => {}
            () = self.lost() => {}
        }
    }

    async fn wait_for_deletion(&self, claim: &Claim) -> Result<(), Error> {
        loop {
            let own = RangeRequest { key: claim.key.clone(), ..RangeRequest::default() };
            let found = self.client.range(own).await?;
            if found.kvs.first().is_none_or(|kv| kv.create_revision != claim.fence) {
                return Ok(());
            }
            let seen = found.header.map_or(0, |header| header.revision);
            let is_deletion = |change| change == EventType::Delete;
            self.client.wait_for_change(claim.key.clone(), seen, is_deletion).await?;
        }
    }

    async fn queue(&self, name: &[u8], value: Bytes) -> Result<Claim, Error> {
        let prefix = prefix(name);
        let key = Bytes::from([&prefix, format!("{:x}", self.lease()).as_bytes()].concat());
        let fence = self.enqueue(&prefix, &key, value).await.map_err(Error::of_queue)?;
        let before = RangeRequest { max_create_revision: fence - 1, ..newest(&prefix) };
        loop {
            let found = self.client.range(before.clone()).await?;
            let Some(last) = found.kvs.into_iter().next() else { break };
            let seen = found.header.map_or(0, |header| header.revision);
            self.client
                .wait_for_change(last.key, seen, |change| change == EventType::Delete)
                .await?;
        }
        // This session's key may have been deleted during the wait.
        let own = RangeRequest { key: key.clone(), ..RangeRequest::default() };
        let own = self.client.range(own).await?.kvs;
        let still_queued = own.first().is_some_and(|kv| kv.create_revision == fence);
        if still_queued { Ok(Claim { key, fence }) } else { Err(Error::SessionOver) }
    }

    /// Creates the key if it is missing, and returns its create revision.
    async fn enqueue(&self, prefix: &[u8], key: &Bytes, value: Bytes) -> Result<i64, Error> {
        let new = Compare {
            result: CompareResult::Equal as i32,
            target: CompareTarget::Create as i32,
            key: key.clone(),
            target_union: Some(TargetUnion::CreateRevision(0)),
            ..Compare::default()
        };
        let lease = self.lease();
        let put = PutRequest { key: key.clone(), value, lease, ..PutRequest::default() };
        let success = vec![RequestOp { request: Some(Op::RequestPut(put)) }];
        // Covering the whole queue makes the transaction fail if the queue spans several shards.
        let failure = vec![RequestOp { request: Some(Op::RequestRange(oldest(prefix))) }];
        let txn = TxnRequest { compare: vec![new], success, failure };
        let response = self.client.txn(txn).await?;
        if response.succeeded {
            return Ok(response.header.map_or(0, |header| header.revision));
        }
        // This session queued before and did not wait.
        let own = RangeRequest { key: key.clone(), ..RangeRequest::default() };
        let own = self.client.range(own).await?.kvs;
        own.first().map(|kv| kv.create_revision).ok_or(Error::SessionOver)
    }
}

/// A stream of the successive leaders of an election.
#[derive(Debug)]
pub struct Leaders {
    client: Client,
    prefix: Vec<u8>,
    /// The create and mod revisions of the leader key that was returned last.
    last_reported: Option<(i64, i64)>,
}

impl Leaders {
    /// Returns the current leader, then waits for the leader or its value to change. Rapid changes are coalesced.
    /// Cancel safe.
    pub async fn next(&mut self) -> Result<KeyValue, Error> {
        loop {
            let found = self.client.range(oldest(&self.prefix)).await.map_err(Error::of_queue)?;
            let seen = found.header.map_or(0, |header| header.revision);
            let Some(first) = found.kvs.into_iter().next() else {
                self.client.wait_for_put(&self.prefix, seen).await?;
                continue;
            };
            let now = Some((first.create_revision, first.mod_revision));
            if self.last_reported != now {
                self.last_reported = now;
                return Ok(first);
            }
            self.client.wait_for_change(first.key, seen, |_| true).await?;
        }
    }
}

impl Client {
    /// Observes the leaders of the election `name`. Nothing is sent before the first [`Leaders::next`].
    #[must_use]
    pub fn leaders(&self, name: &[u8]) -> Leaders {
        Leaders { client: self.clone(), prefix: prefix(name), last_reported: None }
    }

    /// Waits for a `wanted` event on `key` after revision `seen`. Also returns if that history is compacted.
    async fn wait_for_change(
        &self,
        key: Bytes,
        seen: i64,
        wanted: impl Fn(EventType) -> bool,
    ) -> Result<(), Error> {
        let start_revision = seen + 1;
        self.wait_for_event(
            WatchCreateRequest { key, start_revision, ..Default::default() },
            wanted,
        )
        .await
    }

    /// Waits for a put under `prefix` after revision `seen`. Also returns if that history is compacted.
    async fn wait_for_put(&self, prefix: &[u8], seen: i64) -> Result<(), Error> {
        let RangeRequest { key, range_end, .. } = oldest(prefix);
        let start_revision = seen + 1;
        let all = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        self.wait_for_event(all, |change| change == EventType::Put).await
    }

    async fn wait_for_event(
        &self,
        request: WatchCreateRequest,
        wanted: impl Fn(EventType) -> bool,
    ) -> Result<(), Error> {
        let mut watch = self.watch(request);
        loop {
            match watch.next().await {
                Ok(response) if response.events.iter().any(|event| wanted(event.r#type())) => {
                    return Ok(());
                }
                Ok(_) => {}
                // The caller reads the state again.
                Err(Error::Compacted { .. }) => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }
}

fn prefix(name: &[u8]) -> Vec<u8> {
    [name, b"/"].concat()
}

/// A request for the oldest key under `prefix`.
fn oldest(prefix: &[u8]) -> RangeRequest {
    let mut end = prefix.to_vec();
    // The prefix ends with a slash, so the increment cannot overflow.
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    RangeRequest {
        key: Bytes::copy_from_slice(prefix),
        range_end: end.into(),
        limit: 1,
        sort_order: SortOrder::Ascend as i32,
        sort_target: SortTarget::Create as i32,
        ..RangeRequest::default()
    }
}

/// A request for the newest key under `prefix`.
fn newest(prefix: &[u8]) -> RangeRequest {
    RangeRequest { sort_order: SortOrder::Descend as i32, ..oldest(prefix) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_is_what_lies_below_its_name() {
        let queue = oldest(&prefix(b"backup"));
        assert_eq!((&queue.key[..], &queue.range_end[..]), (&b"backup/"[..], &b"backup0"[..]));
        assert_eq!(newest(b"a/").sort_order, SortOrder::Descend as i32);
    }
}
