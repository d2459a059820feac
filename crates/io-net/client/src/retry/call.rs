//! Plans calls, and makes each attempt at a member.

use crate::client::Client;
use crate::driver::{Failure, now, within};
use crate::error::{Error, never_sent};
use crate::members::metadata::{CallMetadata, MemberConnection};
use crate::members::pool::MemberSlot;
use base::Time;
use client_core::{
    CallFailure, CallPlan, Interest, Placement, Relogin, Repeat, ShardChoice, Target,
    repetition_time,
};
use proto::cause::Cause;
use proto::metadata::SESSION;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::{Response, Status};

/// A connection without any response for this long may be dead, so the next call opens a new one. It exceeds any
/// round trip. Pings detect this too, but only after most callers have timed out.
const SILENCE_MAX: Duration = Duration::from_secs(1);

impl Client {
    /// Tries the members in turn until one responds. Only for calls that are safe to repeat.
    pub(crate) async fn read<T, F>(&self, call: impl Fn(MemberConnection) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let plan = self.plan(Repeat::SlowRead);
        Ok(self.run(plan, &self.context.metadata, &call).await?.0.into_inner())
    }

    /// Sends a write so that it takes effect at most once.
    pub(crate) async fn write<T, F>(&self, call: impl Fn(MemberConnection) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let plan = self.plan(Repeat::IfDeclined);
        Ok(self.run(plan, &self.context.metadata, &call).await?.0.into_inner())
    }

    /// The metadata of calls on keys. Each adds to the session, or a later `session` read could miss a write.
    pub(crate) fn key_metadata(&self) -> CallMetadata {
        self.shard_metadata().in_session()
    }

    /// The plan of a call that any member serves equally well.
    pub(crate) fn plan(&self, repeat: Repeat) -> CallPlan<'_> {
        let plan = CallPlan::new(Placement::Sticky, repeat);
        let timeout = Some(self.timeouts.command);
        CallPlan { keyspace: self.context.keyspace(), timeout, is_plain: self.plain, ..plan }
    }

    /// The shard of a call on `key`.
    pub(crate) fn shard_of<'a>(&self, key: &'a [u8]) -> ShardChoice<'a> {
        self.shard.map_or(ShardChoice::Key(key), |it| ShardChoice::Number(it.number))
    }

    /// Runs a call. Also returns the member that responded.
    pub(crate) async fn run<T, F>(
        &self,
        plan: CallPlan<'_>,
        metadata: &CallMetadata,
        call: &impl Fn(MemberConnection) -> F,
    ) -> Result<(Response<T>, Target<MemberSlot>), CallFailure<Status>>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let send = |target, until| attempt(target, until, plan.repeat, metadata, call);
        let (response, target) = self.members.call(plan, send).await?;
        self.maybe_discover(Interest::default());
        let token = response.metadata().get(SESSION).and_then(|it| it.to_str().ok());
        if let Some(Ok(token)) = token.map(str::parse) {
            self.session.merge(token);
        }
        Ok((response, target))
    }
}

/// Repeats a call that is safe to repeat, for at most `limit`. `report` gets each error that leads to a repetition.
pub async fn through_outage<T, F: IntoFuture<Output = Result<T, Error>>>(
    limit: Duration,
    call: impl Fn() -> F,
    mut report: impl FnMut(&Error),
) -> Result<T, Error> {
    let gives_up_at = now() + limit;
    loop {
        let error = match call().await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        let Some(at) = repetition_time(now(), error.call_cause(), gives_up_at) else {
            return Err(error);
        };
        report(&error);
        sleep(at - now()).await;
    }
}

/// Sends a call to one member, logging in as needed.
async fn attempt<T, F>(
    slot: Target<MemberSlot>,
    until: Option<Time>,
    repeat: Repeat,
    metadata: &CallMetadata,
    call: &impl Fn(MemberConnection) -> F,
) -> Result<(Response<T>, Target<MemberSlot>), Failure>
where
    F: Future<Output = Result<Response<T>, Status>>,
{
    let connected = within(until, pin!(slot.channel())).await;
    let connected = connected.unwrap_or_else(|| Err("no connection in time".to_owned()));
    let channel = connected.map_err(Failure::Unsent)?;
    let begun = Instant::now();
    let responses = slot.responses();
    let mut is_logging_in = false;
    let outcome = within(
        until,
        pin!(async {
            let mut relogin = Relogin::default();
            // A login at a member that hangs must hold up only the calls that were refused.
            let mut skips_login = repeat != Repeat::Stream && metadata.login.is_renewing();
            let mut generation = 0;
            loop {
                if !std::mem::take(&mut skips_login) {
                    is_logging_in = true;
                    generation = metadata.login.ensure(&channel).await?;
                    is_logging_in = false;
                }
                let status = match call(metadata.until(until, channel.clone())).await {
                    // The owner of a stream handles refusals, since they may also come later.
                    Err(status) if repeat != Repeat::Stream => status,
                    outcome => return outcome,
                };
                let cause = Cause::of(&status);
                let pause = relogin.on_error(cause, generation, &mut metadata.login.lock());
                sleep(pause.ok_or(status)?).await;
            }
        }),
    )
    .await;
    let Some(outcome) = outcome else {
        if begun.elapsed() >= SILENCE_MAX {
            slot.disconnect_if_silent(responses).await;
        }
        if is_logging_in && repeat.is_write() {
            return Err(Failure::of_login(Cause::Transport.unavailable("no login in time")));
        }
        return Err(Failure::Silent);
    };
    slot.record_response();
    let status = match outcome {
        Ok(response) => return Ok((response, slot)),
        Err(status) => status,
    };
    let unsent = never_sent(&status).then(|| status.message().to_owned());
    let unsent = unsent.or_else(|| slot.rejection());
    if unsent.is_some() || Cause::of(&status) == Cause::Transport {
        slot.disconnect().await;
    }
    Err(match unsent {
        Some(why) => Failure::Unsent(why),
        None if is_logging_in => Failure::of_login(status),
        None => Failure::of_library(status, repeat),
    })
}
