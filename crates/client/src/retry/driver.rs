//! Runs the attempts that the retry policy asks for. The client and the proxy both use it.

use crate::balance::retry::{Attempts, Step};
use crate::balance::{CallFailure, Failure, Repeat, Retry, Route};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;
use tokio::time::{Instant, timeout_at};

/// Runs `attempt` at members until one succeeds, or the policy allows no further attempt.
pub async fn run_attempts<R: Route, T, F>(
    route: R,
    retry: Retry<R::Target>,
    attempt: impl Fn(R::Target) -> F,
) -> Result<T, CallFailure>
where
    F: Future<Output = Result<T, Failure>>,
{
    let is_load = retry.repeat != Repeat::Blocking;
    let attempt = &attempt;
    let start = |target: R::Target, begun: Instant| async move {
        let outstanding = Some(R::load(&target).begin()).filter(|_| is_load);
        let result = attempt(target.clone()).await;
        drop(outstanding);
        (target, begun, result)
    };
    let mut now = Instant::now();
    let mut attempts = Attempts::new(route, retry, now.into_std());
    // Only an attempt that begins beside another one is allocated.
    let mut inline = pin!(None);
    let mut others = Vec::new();
    loop {
        let until = match attempts.step(now.into_std())? {
            Step::Send(target) => {
                match inline.is_none() {
                    true => inline.set(Some(start(target, now))),
                    false => others.push(Box::pin(start(target, now))),
                }
                continue;
            }
            Step::Wait(until) => until,
        };
        let ended = first_to_end(inline.as_mut(), &mut others);
        let ended = match until {
            Some(until) => timeout_at(until.into(), ended).await.ok(),
            None => Some(ended.await),
        };
        now = Instant::now();
        match ended {
            Some((target, begun, Ok(value))) => {
                attempts.on_success(&target, now - begun, now.into_std());
                return Ok(value);
            }
            Some((target, _, Err(failure))) => {
                attempts.on_failure(&target, failure, now.into_std())?
            }
            None => {}
        }
    }
}

/// Removes the first attempt that ends, and returns its result.
fn first_to_end<F: Future>(
    mut inline: Pin<&mut Option<F>>,
    others: &mut Vec<Pin<Box<F>>>,
) -> impl Future<Output = F::Output> {
    poll_fn(move |context| {
        if let Some(Poll::Ready(result)) = inline.as_mut().as_pin_mut().map(|it| it.poll(context)) {
            inline.set(None);
            return Poll::Ready(result);
        }
        for (position, other) in others.iter_mut().enumerate() {
            if let Poll::Ready(result) = other.as_mut().poll(context) {
                others.remove(position);
                return Poll::Ready(result);
            }
        }
        Poll::Pending
    })
}
