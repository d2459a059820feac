//! Retries calls and fails over between members, without applying a write twice.

use crate::client::Client;
use crate::error::{self, Error, never_sent, try_elsewhere};
use crate::members::metadata::{CallMetadata, MemberConnection};
use crate::members::pool::MemberSlot;
use crate::members::shard_map::KeyRoute;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::{Response, Status};

/// The initial backoff while a member catches up with a change of users. It doubles with each retry.
const AUTH_BACKOFF: Duration = Duration::from_millis(10);

/// The pause after all members have failed, so that clients do not flood a cluster during an election.
const ROUND_PAUSE: Duration = Duration::from_millis(20);

/// How long to wait for a shard's leader before trying other members, which know the current leader. The call is safe
/// to send to both.
const LEADER_TIMEOUT: Duration = Duration::from_millis(500);

/// A connection without any response for this long may be dead, so the next call opens a new one. It exceeds any
/// round trip. Pings detect this too, but only after most callers have timed out.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// The result of one attempt.
enum AttemptResult<T> {
    Done(T),
    /// No connection: certainly not sent.
    NotSent(String),
    /// Sent, and the response was an error.
    Failed(Status),
    /// Sent, and no response arrived in time.
    Silent,
}

/// The member that an attempt is sent to.
#[derive(Clone, Debug)]
pub(crate) struct CallTarget {
    pub(crate) slot: Arc<MemberSlot>,
    /// Its index among the configured endpoints; `None` if it comes from the shard map.
    number: Option<usize>,
}

impl Client {
    /// Tries the members in turn until one responds. Only for calls that are safe to repeat.
    pub(crate) async fn read<T, F>(&self, call: impl Fn(MemberConnection) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.read_at(KeyRoute::default(), call).await
    }

    /// Like `read`, but tries the leader in `route` first.
    pub(crate) async fn read_at<T, F>(
        &self,
        route: KeyRoute,
        call: impl Fn(MemberConnection) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let deadline = Instant::now() + self.timeouts.command;
        let mut first = route.leader;
        loop {
            let last_error = match self.round(first.take(), deadline, &call).await? {
                RoundResult::Done(response) => return Ok(response),
                RoundResult::Later(last_error) => last_error,
            };
            if Instant::now() + ROUND_PAUSE >= deadline {
                return Err(Error::Unavailable { text: last_error });
            }
            sleep(ROUND_PAUSE).await;
        }
    }

    /// Tries every member once. An error is final: the call was rejected, or no member is reachable.
    async fn round<T, F>(
        &self,
        first: Option<Arc<MemberSlot>>,
        deadline: Instant,
        call: &impl Fn(MemberConnection) -> F,
    ) -> Result<RoundResult<T>, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let (mut tried, mut last_error) = (Vec::new(), None);
        for target in self.targets(first) {
            let slot = &target.slot;
            match attempt(
                (slot, &self.context.metadata),
                self.attempt_deadline(&target, deadline),
                call,
            )
            .await
            {
                AttemptResult::Done(response) => return Ok(RoundResult::Done(response)),
                AttemptResult::NotSent(why) => tried.push(format!("{}: {why}", slot.name)),
                AttemptResult::Failed(status) if !try_elsewhere(&status) => {
                    return Err(status.into());
                }
                AttemptResult::Failed(status) => last_error = Some(status.message().to_owned()),
                AttemptResult::Silent => {
                    last_error = Some(format!("{} did not respond in time", slot.name))
                }
            }
            self.avoid(&target);
        }
        match last_error {
            Some(last_error) => Ok(RoundResult::Later(last_error)),
            None => Err(Error::Unreachable { tried: tried.join("; ") }),
        }
    }

    /// Sends a write at most once. It moves on to the next member only if the previous one was unreachable or
    /// rejected the write for lack of a leader.
    pub(crate) async fn write<T, F>(&self, call: impl Fn(MemberConnection) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let deadline = Instant::now() + self.timeouts.command;
        let (mut tried, mut last_error) = (Vec::new(), None);
        for target in self.targets(None) {
            let endpoint = target.slot.name.clone();
            let text = match attempt((&target.slot, &self.context.metadata), deadline, &call).await
            {
                AttemptResult::Done(response) => return Ok(response),
                AttemptResult::Failed(status) if error::is_rejection(&status) => {
                    return Err(status.into());
                }
                AttemptResult::NotSent(why) => {
                    tried.push(format!("{endpoint}: {why}"));
                    self.avoid(&target);
                    continue;
                }
                AttemptResult::Failed(status) if error::is_leaderless(&status) => {
                    last_error = Some(status.into());
                    self.avoid(&target);
                    continue;
                }
                AttemptResult::Failed(status) => status.message().to_owned(),
                AttemptResult::Silent => "no response in time".to_owned(),
            };
            self.avoid(&target);
            return Err(Error::UnknownOutcome { endpoint, text });
        }
        Err(last_error.unwrap_or_else(|| Error::Unreachable { tried: tried.join("; ") }))
    }

    /// Writes one or more keys of the shard of `key`. The write carries a sequence number, so it is retried until a
    /// response arrives and takes effect once.
    pub(crate) async fn write_key<T, F>(
        &self,
        key: &[u8],
        call: impl Fn(MemberConnection) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let deadline = Instant::now() + self.timeouts.command;
        loop {
            let route = self.resolve_route(key).await?;
            let Some(mut writer) = self.writer(&route, key, deadline).await? else {
                return self.write(call).await;
            };
            let metadata = self.context.metadata.numbered(writer.next());
            let shard = route.shard;
            match self.repeat(route, deadline, &metadata, &call).await {
                Ok(response) => {
                    self.context.writers.release(shard, writer);
                    return Ok(response);
                }
                // Not applied: the cluster has evicted this long-idle writer.
                Err(error) if error.is_writer_evicted() => self.context.writers.forget(shard),
                // Drop the writer: its sequence number may or may not be consumed.
                Err(error) => return Err(error),
            }
        }
    }

    /// Retries a sequenced write until a response arrives or the deadline passes.
    pub(crate) async fn repeat<T, F>(
        &self,
        route: KeyRoute,
        deadline: Instant,
        metadata: &CallMetadata,
        call: &impl Fn(MemberConnection) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let mut first = route.leader;
        // The endpoint and error of the last attempt that may have been applied.
        let mut sent: Option<(String, String)> = None;
        // The last retryable error of an attempt that was certainly not applied.
        let mut last_error: Option<Error> = None;
        loop {
            let mut tried = Vec::new();
            for target in self.targets(first.take()) {
                let endpoint = target.slot.name.clone();
                match attempt(
                    (&target.slot, metadata),
                    self.attempt_deadline(&target, deadline),
                    call,
                )
                .await
                {
                    AttemptResult::Done(response) => return Ok(response),
                    AttemptResult::NotSent(why) => tried.push(format!("{endpoint}: {why}")),
                    // The rejection of a retry says nothing about the earlier attempt.
                    AttemptResult::Failed(status) if error::is_rejection(&status) => {
                        return Err(match sent {
                            None => status.into(),
                            Some((endpoint, _)) => {
                                let text = status.message().to_owned();
                                Error::UnknownOutcome { endpoint, text }
                            }
                        });
                    }
                    AttemptResult::Failed(status) if error::is_leaderless(&status) => {
                        last_error = Some(status.into())
                    }
                    AttemptResult::Failed(status) => {
                        sent = Some((endpoint, status.message().to_owned()))
                    }
                    AttemptResult::Silent => {
                        sent = Some((endpoint, "no response in time".to_owned()))
                    }
                }
                self.avoid(&target);
            }
            let unreachable = sent.is_none() && last_error.is_none();
            if Instant::now() + ROUND_PAUSE >= deadline || unreachable {
                return Err(match (sent, last_error) {
                    (Some((endpoint, text)), _) => Error::UnknownOutcome { endpoint, text },
                    (None, Some(last_error)) => last_error,
                    (None, None) => Error::Unreachable { tried: tried.join("; ") },
                });
            }
            sleep(ROUND_PAUSE).await;
        }
    }

    /// The members to try, each once: `first`, then the configured endpoints.
    pub(crate) fn targets(&self, first: Option<Arc<MemberSlot>>) -> Vec<CallTarget> {
        let preferred = self.endpoints.preferred();
        let numbers = preferred..preferred.wrapping_add(self.endpoints.len());
        let given = numbers.filter_map(|number| {
            let slot = Arc::clone(self.endpoints.slot(number)?);
            Some(CallTarget { slot, number: Some(number) })
        });
        let rest =
            given.filter(|target| first.as_ref().is_none_or(|it| !Arc::ptr_eq(it, &target.slot)));
        let rest: Vec<CallTarget> = rest.collect();
        first.map(|slot| CallTarget { slot, number: None }).into_iter().chain(rest).collect()
    }

    /// The deadline of one attempt. An unresponsive member must not use up the whole timeout.
    fn attempt_deadline(&self, target: &CallTarget, deadline: Instant) -> Instant {
        let share = self.timeouts.command / u32::try_from(self.endpoints.len()).unwrap_or(1);
        let share = if target.number.is_some() { share } else { share.min(LEADER_TIMEOUT) };
        deadline.min(Instant::now() + share)
    }

    /// Directs later calls to other members.
    pub(crate) fn avoid(&self, target: &CallTarget) {
        match target.number {
            Some(number) => self.endpoints.avoid(number),
            None => {
                target.slot.set_silent(true);
                self.context.shard_map.invalidate();
            }
        }
    }
}

/// The result of trying every member.
enum RoundResult<T> {
    Done(T),
    /// No member succeeded, but at least one is reachable. Holds the last error.
    Later(String),
}

/// Sends a call to one member, logging in as needed.
async fn attempt<T, F>(
    (slot, metadata): (&MemberSlot, &CallMetadata),
    until: Instant,
    call: &impl Fn(MemberConnection) -> F,
) -> AttemptResult<T>
where
    F: Future<Output = Result<Response<T>, Status>>,
{
    let channel = match timeout_at(until, slot.channel()).await {
        Ok(Ok(channel)) => channel,
        Ok(Err(why)) => return AttemptResult::NotSent(why),
        Err(_) => return AttemptResult::NotSent("no connection in time".to_owned()),
    };
    let (begun, responses) = (Instant::now(), slot.responses());
    let outcome = timeout_at(until, async {
        metadata.log_in(&channel).await?;
        let mut pause = AUTH_BACKOFF;
        loop {
            match call(metadata.on(channel.clone())).await {
                // The request was not applied.
                Err(status)
                    if pause < AUTH_BACKOFF * 16
                        && metadata.log_in_again(&channel, &status).await =>
                {
                    sleep(pause).await;
                    pause *= 2;
                }
                outcome => break outcome,
            }
        }
    })
    .await;
    if outcome.is_ok() {
        slot.record_response();
    }
    match outcome {
        Ok(Ok(response)) => AttemptResult::Done(response.into_inner()),
        Ok(Err(status)) if never_sent(&status) => {
            slot.disconnect().await;
            AttemptResult::NotSent(status.message().to_owned())
        }
        Ok(Err(status)) => {
            if let Some(why) = slot.rejection() {
                slot.disconnect().await;
                return AttemptResult::NotSent(why);
            }
            if try_elsewhere(&status) && !status.message().starts_with("etcdserver:") {
                slot.disconnect().await;
            }
            AttemptResult::Failed(status)
        }
        Err(_) => {
            if begun.elapsed() >= SILENCE_MAX {
                slot.disconnect_if_silent(responses).await;
            }
            AttemptResult::Silent
        }
    }
}
