//! Retries calls and fails over between members, without applying a write twice.

use crate::balance::LEADER_PATIENCE;
use crate::client::Client;
use crate::error::{self, Error, never_sent, try_elsewhere};
use crate::members::metadata::{CallMetadata, MemberConnection};
use crate::members::pool::MemberSlot;
use crate::members::shard_map::KeyRoute;
use crate::retry::routing::{CallTarget, Role};
use proto::metadata::SESSION;
use std::future::Future;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tonic::{Response, Status};

/// The initial backoff while a member catches up with a change of users. It doubles with each retry.
const AUTH_BACKOFF: Duration = Duration::from_millis(10);

/// The pause after all members have failed, so that clients do not flood a cluster during an election.
const ROUND_PAUSE: Duration = Duration::from_millis(20);

/// A connection without any response for this long may be dead, so the next call opens a new one. It exceeds any
/// round trip. Pings detect this too, but only after most callers have timed out.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// The result of one attempt.
pub(super) enum AttemptResult<T> {
    Done(Response<T>),
    /// No connection: certainly not sent.
    NotSent(String),
    /// Sent, and the response was an error.
    Failed(Status),
    /// Sent, and no response arrived in time.
    Silent,
}

impl Client {
    /// Tries the members in turn until one responds. Only for calls that are safe to repeat.
    pub(crate) async fn read<T, F>(&self, call: impl Fn(MemberConnection) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.endpoints.balancer.begin_call();
        let deadline = Instant::now() + self.timeouts.command;
        let done = self.read_from(self.targets(None), &self.context.metadata, deadline, &call);
        Ok(done.await?.0.into_inner())
    }

    /// Tries `targets`, and then all members again and again. It ends early if the call is rejected, or no member is
    /// reachable.
    pub(super) async fn read_from<T, F>(
        &self,
        mut targets: Vec<CallTarget>,
        metadata: &CallMetadata,
        deadline: Instant,
        call: &impl Fn(MemberConnection) -> F,
    ) -> Result<(Response<T>, CallTarget), Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        // The last attempt is usually cut off by the deadline, which must not hide why the others were refused.
        let (mut failed, mut not_met, mut refusal) = (0, None, String::new());
        loop {
            let (mut tried, mut last_error) = (Vec::new(), None);
            for target in targets {
                let (name, until) = (&target.slot.name, self.attempt_deadline(&target, deadline));
                match self.attempt(&target, metadata, until, call).await {
                    AttemptResult::Done(response) => return Ok((response, target)),
                    AttemptResult::NotSent(why) => {
                        tried.push(format!("{name}: {why}"));
                        continue;
                    }
                    AttemptResult::Failed(status) if !try_elsewhere(&status) => {
                        return Err(Error::of(status));
                    }
                    AttemptResult::Failed(status) => {
                        last_error = Some(status.message().to_owned());
                        refusal = format!("; the last answer was: {}", status.message());
                        if let error @ Error::ConsistencyNotMet { .. } = Error::of(status) {
                            not_met = Some(error);
                        }
                    }
                    AttemptResult::Silent => {
                        last_error = Some(format!("{name} did not respond in time{refusal}"))
                    }
                }
                if !self.await_retry(&mut failed, deadline).await {
                    break;
                }
            }
            let text = last_error.ok_or_else(|| Error::Unreachable { tried: tried.join("; ") })?;
            if Instant::now() + ROUND_PAUSE >= deadline {
                return Err(not_met.unwrap_or(Error::Unavailable { text }));
            }
            sleep(ROUND_PAUSE).await;
            targets = self.targets(None);
        }
    }

    /// Counts a failed attempt, and waits if the retry budget is used up. Returns whether time is left.
    async fn await_retry(&self, failed: &mut u32, deadline: Instant) -> bool {
        *failed += 1;
        if let Some(pause) = self.endpoints.balancer.backoff(*failed) {
            sleep_until(deadline.min(Instant::now() + pause)).await;
        }
        Instant::now() < deadline
    }

    /// The metadata of calls on keys. Each adds to the session, or a later `session` read could miss a write.
    pub(super) fn key_metadata(&self) -> CallMetadata {
        self.shard_metadata().in_session()
    }

    /// Sends a write at most once. It moves on to the next member only if the previous one was unreachable or
    /// rejected the write for lack of a leader.
    pub(crate) async fn write<T, F>(&self, call: impl Fn(MemberConnection) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.write_once(self.targets(None), &self.context.metadata, call).await
    }

    async fn write_once<T, F>(
        &self,
        targets: Vec<CallTarget>,
        metadata: &CallMetadata,
        call: impl Fn(MemberConnection) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let deadline = Instant::now() + self.timeouts.command;
        let (mut tried, mut last_error) = (Vec::new(), None);
        for target in targets {
            let endpoint = target.slot.name.clone();
            let text = match self.attempt(&target, metadata, deadline, &call).await {
                AttemptResult::Done(response) => return Ok(response.into_inner()),
                AttemptResult::Failed(status) if error::is_rejection(&status) => {
                    return Err(Error::of(status));
                }
                AttemptResult::NotSent(why) => {
                    tried.push(format!("{endpoint}: {why}"));
                    continue;
                }
                AttemptResult::Failed(status) if error::is_leaderless(&status) => {
                    last_error = Some(Error::of(status));
                    continue;
                }
                AttemptResult::Failed(status) => status.message().to_owned(),
                AttemptResult::Silent => "no response in time".to_owned(),
            };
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
        self.endpoints.balancer.begin_call();
        let deadline = Instant::now() + self.timeouts.command;
        loop {
            let route = self.resolve_route(key).await?;
            let Some(mut writer) = self.writer(&route, key, deadline).await? else {
                // The leader's connection may be dead, and this write cannot be repeated.
                let targets = self.key_targets(KeyRoute { leader: None, ..route }, true);
                return self.write_once(targets, &self.key_metadata(), call).await;
            };
            let metadata = self.key_metadata().numbered(writer.next());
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
        let (mut targets, mut failed) = (self.key_targets(route, true), 0);
        // The endpoint and error of the last attempt that may have been applied.
        let mut sent: Option<(String, String)> = None;
        // The last retryable error of an attempt that was certainly not applied.
        let mut last_error: Option<Error> = None;
        loop {
            let mut tried = Vec::new();
            for target in targets {
                let endpoint = target.slot.name.clone();
                let until = self.attempt_deadline(&target, deadline);
                match self.attempt(&target, metadata, until, call).await {
                    AttemptResult::Done(response) => return Ok(response.into_inner()),
                    AttemptResult::NotSent(why) => {
                        tried.push(format!("{endpoint}: {why}"));
                        continue;
                    }
                    // The rejection of a retry says nothing about the earlier attempt.
                    AttemptResult::Failed(status) if error::is_rejection(&status) => {
                        return Err(match sent {
                            None => Error::of(status),
                            Some((endpoint, _)) => {
                                let text = status.message().to_owned();
                                Error::UnknownOutcome { endpoint, text }
                            }
                        });
                    }
                    AttemptResult::Failed(status) if error::is_leaderless(&status) => {
                        last_error = Some(Error::of(status))
                    }
                    AttemptResult::Failed(status) => {
                        sent = Some((endpoint, status.message().to_owned()))
                    }
                    AttemptResult::Silent => {
                        sent = Some((endpoint, "no response in time".to_owned()))
                    }
                }
                if !self.await_retry(&mut failed, deadline).await {
                    break;
                }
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
            targets = self.targets(None);
        }
    }

    /// The deadline of one attempt. An unresponsive member must not use up the whole timeout.
    pub(super) fn attempt_deadline(&self, target: &CallTarget, deadline: Instant) -> Instant {
        let share = self.timeouts.command / u32::try_from(self.endpoints.len()).unwrap_or(1);
        let share = match target.role {
            Role::Leader => share.min(LEADER_PATIENCE),
            Role::Configured(_) => share,
            Role::Balanced if self.endpoints.all().len() == 1 => share,
            Role::Balanced | Role::Other => share.min(self.timeouts.command / 2),
        };
        deadline.min(Instant::now() + share)
    }

    /// Sends a call to one member, and records the result for the balancer and the session.
    pub(super) async fn attempt<T, F>(
        &self,
        target: &CallTarget,
        metadata: &CallMetadata,
        until: Instant,
        call: &impl Fn(MemberConnection) -> F,
    ) -> AttemptResult<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let (load, begun) = (&target.slot.load, Instant::now());
        let _outstanding = load.begin();
        let result = send((&target.slot, metadata), until, call).await;
        let now = Instant::now();
        match &result {
            AttemptResult::Done(response) => {
                load.succeed((target.role == Role::Balanced).then(|| now - begun), now.into_std());
                if let Role::Configured(number) = target.role {
                    self.endpoints.prefer(number);
                }
                let token = response.metadata().get(SESSION).and_then(|it| it.to_str().ok());
                if let Some(Ok(token)) = token.map(str::parse) {
                    self.session.merge(token);
                }
            }
            AttemptResult::Failed(status)
                if error::is_rejection(status) || !try_elsewhere(status) =>
            {
                load.succeed(None, now.into_std());
            }
            _ => {
                load.fail(now.into_std());
                self.avoid(target);
            }
        }
        result
    }
}

/// Sends a call to one member, logging in as needed.
async fn send<T, F>(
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
            match call(metadata.until(until, channel.clone())).await {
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
        Ok(Ok(response)) => AttemptResult::Done(response),
        Ok(Err(status)) if never_sent(&status) => {
            slot.disconnect().await;
            AttemptResult::NotSent(status.message().to_owned())
        }
        Ok(Err(status)) => {
            if let Some(why) = slot.rejection() {
                slot.disconnect().await;
                return AttemptResult::NotSent(why);
            }
            if try_elsewhere(&status) && !error::is_from_server(&status) {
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
