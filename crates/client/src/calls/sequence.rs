//! Assigns sequence numbers to writes, so that a retried write takes effect once.
//!
//! The cluster remembers each *writer's* last write and response per shard, so a write can be retried on any member.
//! A writer has one write in flight. A client uses one writer per concurrent write and pools them.

use crate::calls::kv::{require_leader, stub};
use crate::client::Client;
use crate::error::{Code, Error};
use crate::members::shard_map::KeyRoute;
use crate::writers::Writer;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::{Compare, DeleteRangeRequest, RequestOp, TxnRequest};
use proto::metadata::{NUMBER, Number};
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use tokio::time::Instant;
use tonic::Response;

impl Client {
    /// Returns a writer for the shard of `key`; `None` if deduplication is unavailable.
    pub(crate) async fn writer(
        &self,
        route: &KeyRoute,
        key: &[u8],
        deadline: Instant,
    ) -> Result<Option<Writer>, Error> {
        let writers = &self.context.writers;
        if self.plain || writers.deduplicates.get() == Some(&false) {
            return Ok(None);
        }
        match writers.take(route.shard) {
            Some(writer) => Ok(Some(writer)),
            None => self.new_writer(route.clone(), key, deadline).await,
        }
    }

    /// Registers a writer with a no-op write. The cluster evicts the longest-idle writers, and after an eviction only
    /// the first sequence number could be applied twice.
    async fn new_writer(
        &self,
        route: KeyRoute,
        key: &[u8],
        deadline: Instant,
    ) -> Result<Option<Writer>, Error> {
        let mut writer = Writer(Number { client: random(), sequence: 0 });
        let metadata = self.shard_metadata().numbered(writer.next());
        let request = no_op_write(key);
        let begin = |connection| {
            let request = require_leader(request.clone());
            async move {
                let response = stub(connection).txn(request).await?;
                Ok(Response::new(response.metadata().contains_key(NUMBER)))
            }
        };
        // The caller's write has not been sent yet, so its outcome cannot be unknown.
        let deduplicates = match self.repeat(route, deadline, &metadata, &begin).await {
            Ok(deduplicates) => deduplicates,
            // A user with write-only permission cannot register a writer, so its writes are sent once.
            Err(Error::Rejected { code: Code::PermissionDenied, .. }) => return Ok(None),
            Err(Error::UnknownOutcome { text, .. }) => return Err(Error::Unavailable { text }),
            Err(other) => return Err(other),
        };
        let _ = self.context.writers.deduplicates.set(deduplicates);
        Ok(deduplicates.then_some(writer))
    }
}

/// A write that changes nothing: no key has a version below 0.
fn no_op_write(key: &[u8]) -> TxnRequest {
    let compare = Compare {
        result: CompareResult::Less.into(),
        target: CompareTarget::Version.into(),
        key: key.to_vec().into(),
        target_union: Some(TargetUnion::Version(0)),
        ..Compare::default()
    };
    let delete = DeleteRangeRequest { key: key.to_vec().into(), ..DeleteRangeRequest::default() };
    let delete = RequestOp { request: Some(Op::RequestDeleteRange(delete)) };
    TxnRequest { compare: vec![compare], success: vec![delete], failure: Vec::new() }
}

/// Each `RandomState` has different keys.
fn random() -> u64 {
    RandomState::new().hash_one(std::process::id())
}
