//! Plans calls and sends their attempts to members.

use crate::client::Client;
use crate::driver::{Failure, ServedCall, now, within};
use crate::error::{Error, never_sent};
use crate::members::metadata::{CallMetadata, MemberConnection};
use crate::members::pool::{MemberSlot, unsent};
use base::Time;
use client_core::{
    CallFailure, CallPlan, Interest, Placement, Relogin, Repeat, ShardChoice, Target, next_retry_at,
};
use proto::cause::Cause;
use proto::metadata::SESSION;
use std::any::Any;
use std::pin::{Pin, pin};
use std::str::FromStr;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::{Response, Status};

/// How long a connection may go without any response before it is presumed dead and replaced. This
/// exceeds any round-trip time. Pings also detect dead connections, but only after most callers
/// have timed out.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// The return type of a gRPC stub method.
pub(crate) type RpcResult<T> = Result<Response<T>, Status>;

type AnyMessage = Box<dyn Any + Send>;
type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

impl Client {
    /// Makes a unary call that any member can serve.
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

    /// Requests a membership change. The member holds the request while the change is in progress,
    /// and reports what it is waiting for shortly before the deadline.
    pub(crate) async fn change_members<T, F: Future<Output = RpcResult<T>>>(
        &self,
        call: impl Fn(MemberConnection) -> F,
    ) -> Result<T, Error> {
        let plan = CallPlan::new(Placement::Sticky, Repeat::IfDeclined);
        let metadata = self.context.metadata.clone().with_deadline();
        Ok(self.run(plan, &metadata, &call).await?.value.into_inner())
    }

    /// Makes a type-erased unary call, so that the retry logic is compiled once rather than for
    /// each of about fifty request types.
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

    /// Returns the metadata for key-value calls. Every such call updates the session, since a later
    /// `session` read could otherwise miss a write.
    pub(crate) fn key_metadata(&self) -> CallMetadata {
        self.shard_metadata().in_session()
    }

    /// Returns the shard that a call for `key` is routed to.
    pub(crate) fn shard_of<'a>(&self, key: &'a [u8]) -> ShardChoice<'a> {
        self.shard.map_or(ShardChoice::Key(key), |it| ShardChoice::Number(it.number))
    }

    /// Runs a call with this client's keyspace and timeout.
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

/// Boxes a call so that it is compiled and optimized once, in this crate. Otherwise, the body of an
/// `async fn` is compiled in every crate that polls it.
pub(crate) fn boxed<'a, T>(call: impl Future<Output = T> + Send + 'a) -> BoxFuture<'a, T> {
    Box::pin(call)
}

/// Parses the value of `key` in the response metadata.
pub(crate) fn metadata_value<V: FromStr, T>(response: &Response<T>, key: &str) -> Option<V> {
    response.metadata().get(key)?.to_str().ok()?.parse().ok()
}

/// Retries an idempotent call for at most `limit`. `report` is called with each error that triggers
/// a retry.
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
        let Some(at) = next_retry_at(now(), error.call_cause(), gives_up_at) else {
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
    let channel = connected.ok_or_else(|| Failure::Unsent("connection timed out".into()))??;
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
                // The owner of a stream handles token rejections, since they can also arrive
                // mid-stream.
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
            slot.disconnect_if_unresponsive(responses).await;
        }
        if is_logging_in && repeat.is_write() {
            return Err(Failure::of_login(Cause::Transport.unavailable("login timed out")));
        }
        return Err(Failure::Unresponsive);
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
