//! Sends writes with sequence numbers, so that a retried write is applied only once.

use crate::calls::kv::{require_leader, stub};
use crate::client::Client;
use crate::driver::{ServedCall, now};
use crate::error::Error;
use crate::members::metadata::MemberConnection;
use crate::retry::call::RpcResult;
use client_core::{CallFailure, CallPlan, Placement, Repeat, WriteAction, WriteEvent, no_op_write};
use proto::metadata::NUMBER;
use tonic::{Response, Status};

impl Client {
    /// Sends a write to the shard that contains `key`.
    pub(crate) async fn write_key<T, F: Future<Output = RpcResult<T>>>(
        &self,
        key: &[u8],
        call: impl Fn(MemberConnection) -> F,
    ) -> Result<T, Error> {
        let shard = self.shard_of(key);
        let once = CallPlan { shard, ..CallPlan::new(Placement::Strong, Repeat::IfDeclined) };
        let deadline = Some(now() + self.timeouts.command);
        let numbered = CallPlan { repeat: Repeat::Numbered, deadline, ..once };
        if self.plain {
            return Ok(self.run(once, &self.key_metadata(), &call).await?.value.into_inner());
        }
        let writers = &self.context.writers;
        let owner = self.shard_number(key).await?;
        let mut write = writers.lock().begin(now(), owner);
        loop {
            let result = match write.action {
                WriteAction::SendOnce => self.run(once, &self.key_metadata(), &call).await,
                WriteAction::Send(number) => {
                    self.run(numbered, &self.key_metadata().numbered(number), &call).await
                }
                WriteAction::Register(number) => {
                    let no_op = |to| async { stub(to).txn(require_leader(no_op_write(key))).await };
                    let metadata = self.shard_metadata().numbered(number);
                    let result = self.run(numbered, &metadata, &no_op).await;
                    let next = write.step(now(), write_event(&result), &mut writers.lock());
                    write = next.ok_or_else(|| unsent(result.err()))?;
                    continue;
                }
            };
            match write.step(now(), write_event(&result), &mut writers.lock()) {
                Some(next) => write = next,
                None => return Ok(result?.value.into_inner()),
            }
        }
    }
}

fn write_event<T, L>(
    result: &Result<ServedCall<Response<T>, L>, CallFailure<Status>>,
) -> WriteEvent {
    match result {
        Ok(served) => {
            let is_echoed = served.value.metadata().contains_key(NUMBER);
            WriteEvent::Served { is_echoed, attempts: served.attempts }
        }
        Err(failure) => WriteEvent::Failed(failure.cause()),
    }
}

/// Returns the error for a failed writer registration. The caller's write was never sent, so the
/// error must not be an unknown outcome.
fn unsent(failure: Option<CallFailure<Status>>) -> Error {
    match failure.map(Error::from) {
        Some(Error::UnknownOutcome { text, .. }) => Error::unavailable(text),
        error => error.unwrap_or_else(|| {
            Error::unavailable("failed to register a client ID for idempotent writes")
        }),
    }
}
