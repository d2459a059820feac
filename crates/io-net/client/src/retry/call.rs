//! Plans calls, and makes each attempt at a member.

use crate::client::Client;
use crate::driver::{Failure, ServedCall, now, within};
use crate::error::{Error, never_sent};
use crate::members::metadata::{CallMetadata, MemberConnection};
use crate::members::pool::{MemberSlot, unsent};
use base::Time;
use client_core::{
    CallFailure, CallPlan, Interest, Placement, Relogin, Repeat, ShardChoice, Target,
    repetition_time,
};
use proto::cause::Cause;
use proto::metadata::SESSION;
use std::any::Any;
use std::pin::{Pin, pin};
use std::str::FromStr;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::{Response, Status};

/// A connection without any response for this long may be dead, so the next call opens a new one. It exceeds any
/// round trip. Pings detect this too, but only after most callers have timed out.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// What a method of a stub returns.
pub(crate) type RpcResult<T> = Result<Response<T>, Status>;

type AnyMessage = Box<dyn Any + Send>;
type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

impl Client {
    /// Makes a call that any member serves equally well.
    pub(crate) async fn unary<T: Any + Send, F: Future<Output = RpcResult<T>> + Send + 'static>(
        &self,
        repeat: Repeat,
        call: impl Fn(MemberConnection) -> F + Sync,
    ) -> Result<T, Error> {
        let erased = |connection| -> BoxFuture<'static, RpcResult<AnyMessage>> {
            let response = call(connection);
            Box::pin(async { Ok(response.await?.map(|it| Box::new(it) as AnyMessage)) })
        };
        let message = self.unary_erased(repeat, &erased).await?;
        Ok(*message.downcast().expect("the call returns its own type of message"))
    }

    /// Requests a membership change. The member holds the request while the change is in progress, and says shortly
    /// before the deadline what it is waiting for.
    pub(crate) async fn change_members<T, F: Future<Output = RpcResult<T>>>(
        &self,
        call: impl Fn(MemberConnection) -> F,
    ) -> Result<T, Error> {
        let plan = CallPlan::new(Placement::Sticky, Repeat::IfDeclined);
        let metadata = self.context.metadata.clone().with_deadline();
        Ok(self.run(plan, &metadata, &call).await?.value.into_inner())
    }

    /// Has no type parameters, so that the retries are compiled once, and not for each of fifty requests.
    fn unary_erased<'a>(
        &'a self,
        repeat: Repeat,
        call: &'a (dyn Fn(MemberConnection) -> BoxFuture<'static, RpcResult<AnyMessage>> + Sync),
    ) -> BoxFuture<'a, Result<AnyMessage, Error>> {
        Box::pin(async move {
            let plan = CallPlan::new(Placement::Sticky, repeat);
            let send = |connection| call(connection);
            Ok(self.run(plan, &self.context.metadata, &send).await?.value.into_inner())
        })
    }

    /// The metadata of calls on keys. Each adds to the session, or a later `session` read could miss a write.
    pub(crate) fn key_metadata(&self) -> CallMetadata {
        self.shard_metadata().in_session()
    }

    /// The shard of a call on `key`.
    pub(crate) fn shard_of<'a>(&self, key: &'a [u8]) -> ShardChoice<'a> {
        self.shard.map_or(ShardChoice::Key(key), |it| ShardChoice::Number(it.number))
    }

    /// Runs a call in this client's keyspace, with its timeout.
    pub(crate) async fn run<T, F: Future<Output = RpcResult<T>>>(
        &self,
        plan: CallPlan<'_>,
        metadata: &CallMetadata,
        call: &impl Fn(MemberConnection) -> F,
    ) -> Result<ServedCall<Response<T>, MemberSlot>, CallFailure<Status>> {
        let timeout = Some(self.timeouts.command);
        let plan =
            CallPlan { keyspace: self.context.keyspace(), timeout, is_plain: self.plain, ..plan };
        let send = |target, until| attempt(target, until, plan.repeat, metadata, call);
        let served = self.members.call(plan, send).await?;
        self.maybe_discover(Interest::default());
        if let Some(token) = metadata_value(&served.value, SESSION) {
            self.session.merge(token);
        }
        Ok(served)
    }
}

/// Has a call compiled and optimised once, in this crate. The body of an `async fn` is compiled where it is polled.
pub(crate) fn boxed<'a, T>(call: impl Future<Output = T> + Send + 'a) -> BoxFuture<'a, T> {
    Box::pin(call)
}

/// Parses one value in the metadata of a response.
pub(crate) fn metadata_value<V: FromStr, T>(response: &Response<T>, key: &str) -> Option<V> {
    response.metadata().get(key)?.to_str().ok()?.parse().ok()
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
async fn attempt<T, F: Future<Output = RpcResult<T>>>(
    slot: Target<MemberSlot>,
    until: Option<Time>,
    repeat: Repeat,
    metadata: &CallMetadata,
    call: &impl Fn(MemberConnection) -> F,
) -> Result<Response<T>, Failure> {
    let connected = within(until, pin!(slot.channel())).await;
    let channel = connected.ok_or_else(|| Failure::Unsent("no connection in time".into()))??;
    let begun = Instant::now();
    let responses = slot.responses();
    let mut is_logging_in = false;
    let exchange = async {
        let mut relogin = Relogin::default();
        let mut may_use_former_token = repeat != Repeat::Stream;
        loop {
            is_logging_in = true;
            let generation =
                metadata.login.ensure(&slot.name, &channel, may_use_former_token).await?;
            is_logging_in = false;
            may_use_former_token = false;
            let status = match call(metadata.until(until, channel.clone())).await {
                // The owner of a stream handles refusals, since they may also come later.
                Err(status) if repeat != Repeat::Stream => status,
                outcome => return outcome,
            };
            let cause = Cause::of(&status);
            let pause = relogin.on_error(cause, generation, &mut metadata.login.lock());
            sleep(pause.ok_or(status)?).await;
        }
    };
    let outcome = within(until, pin!(exchange)).await;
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
        Ok(response) => return Ok(response),
        Err(status) => status,
    };
    let unsent = never_sent(&status).then(|| unsent(status.message().into(), &status));
    let unsent = unsent.or_else(|| slot.dialer.rejection().map(Failure::Handshake));
    if unsent.is_some() || Cause::of(&status) == Cause::Transport {
        slot.disconnect().await;
    }
    Err(match unsent {
        Some(failure) => failure,
        None if is_logging_in => Failure::of_login(status),
        None => Failure::of_library(status, repeat),
    })
}
