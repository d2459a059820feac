//! Sends writes with sequence numbers, so that a retried write takes effect once.

use crate::calls::kv::{require_leader, stub};
use crate::client::Client;
use crate::driver::now;
use crate::error::Error;
use crate::members::metadata::{CallMetadata, MemberConnection};
use client_core::{CallFailure, CallPlan, Placement, Repeat, WriteAction, WriteEvent, no_op_write};
use proto::metadata::NUMBER;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use tonic::{Response, Status};

impl Client {
    /// Writes one or more keys of the shard of `key`.
    pub(crate) async fn write_key<T, F>(
        &self,
        key: &[u8],
        call: impl Fn(MemberConnection) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let shard = self.shard_of(key);
        let once =
            CallPlan { placement: Placement::Strong, shard, ..self.plan(Repeat::IfDeclined) };
        let deadline = Some(now() + self.timeouts.command);
        let numbered = CallPlan { repeat: Repeat::Numbered, deadline, ..once };
        if self.plain {
            return Ok(self.run_write(once, self.key_metadata(), &call).await.1?);
        }
        let writers = || self.context.writers.lock();
        let owner = self.shard_number(key).await?;
        let mut write = writers().begin(now(), owner);
        loop {
            let (event, result) = match write.action {
                WriteAction::SendOnce => self.run_write(once, self.key_metadata(), &call).await,
                WriteAction::Send(number) => {
                    self.run_write(numbered, self.key_metadata().numbered(number), &call).await
                }
                WriteAction::Register(number) => {
                    let no_op = |to| async { stub(to).txn(require_leader(no_op_write(key))).await };
                    let metadata = self.shard_metadata().numbered(number);
                    let (event, result) = self.run_write(numbered, metadata, &no_op).await;
                    write = write
                        .step(now(), event, &mut writers())
                        .ok_or_else(|| unsent(result.err()))?;
                    continue;
                }
            };
            match write.step(now(), event, &mut writers()) {
                Some(next) => write = next,
                None => return Ok(result?),
            }
        }
    }

    async fn run_write<T, F>(
        &self,
        plan: CallPlan<'_>,
        metadata: CallMetadata,
        call: &impl Fn(MemberConnection) -> F,
    ) -> (WriteEvent, Result<T, CallFailure<Status>>)
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let attempts = AtomicU32::new(0);
        let counted = |connection| {
            attempts.fetch_add(1, Relaxed);
            call(connection)
        };
        match self.run(plan, &metadata, &counted).await {
            Ok((response, _)) => {
                let is_echoed = response.metadata().contains_key(NUMBER);
                let event = WriteEvent::Served { is_echoed, attempts: attempts.load(Relaxed) };
                (event, Ok(response.into_inner()))
            }
            Err(failure) => (WriteEvent::Failed(failure.cause()), Err(failure)),
        }
    }
}

/// The error after a failed registration. The caller's write was not sent, so its outcome cannot be unknown.
fn unsent(failure: Option<CallFailure<Status>>) -> Error {
    match failure.map(Error::from) {
        Some(Error::UnknownOutcome { text, .. }) => Error::unavailable(text),
        error => error.unwrap_or_else(|| Error::unavailable("no writer was registered")),
    }
}
