//! Shares the member table between tasks, and executes the actions of calls and discovery.

use super::clock::{instant, now, within};
use base::Time;
use client_core::{
    Attempt, AttemptError, Call, CallAction, CallEvent, CallFailure, CallPlan, Discovery,
    DiscoveryAction, DiscoveryEvent, Failure, Link, Members, Policy, Profile, Target,
};
use parking_lot::{Mutex, MutexGuard};
use std::future::poll_fn;
use std::hash::{BuildHasher, RandomState};
use std::pin::{Pin, pin};
use std::task::Poll;
use tokio::time::timeout_at;

/// The member table of a client or proxy, behind a mutex. A call that succeeds on its first attempt
/// takes the lock twice: when it starts and when it ends.
#[derive(Debug)]
pub struct SharedMembers<L>(Mutex<Members<L>>);

/// The result of a successful call.
#[derive(Debug)]
pub struct ServedCall<T, L> {
    /// The value returned by the successful attempt.
    pub value: T,
    /// The member that served the call.
    pub member: Target<L>,
    /// The number of attempts that were started.
    pub attempts: u32,
}

/// A guard that cancels the call if the caller drops the future.
struct RunningCall<'a, L: Link, E: AttemptError> {
    call: Call<L, E>,
    members: &'a SharedMembers<L>,
}

/// Returns a random seed, so that different clients make different choices.
#[must_use]
pub fn random_seed() -> u64 {
    RandomState::new().hash_one(std::process::id())
}

impl<L: Link> SharedMembers<L> {
    /// Creates the member table from the configured endpoints.
    #[must_use]
    pub fn new(endpoints: Vec<L>, profile: Profile, policy: Option<Policy>) -> Self {
        Self(Mutex::new(Members::new(now(), endpoints, profile, policy, random_seed())))
    }

    /// Locks the member table. Hold the lock for only one state machine step.
    pub fn lock(&self) -> MutexGuard<'_, Members<L>> {
        self.0.lock()
    }

    /// Calls `send` for one member after another until an attempt succeeds or the plan allows no
    /// more attempts. `send` receives the target and the attempt's deadline.
    pub async fn call<T, E: AttemptError, F>(
        &self,
        plan: CallPlan<'_>,
        send: impl Fn(Target<L>, Option<Time>) -> F,
    ) -> Result<ServedCall<T, L>, CallFailure<E>>
    where
        F: Future<Output = Result<T, Failure<E>>>,
    {
        let send = &send;
        let start = |attempt: Attempt<L>| async move {
            let result = send(attempt.target.clone(), attempt.until).await;
            (attempt, result)
        };
        let mut action;
        let mut running = {
            let now = now();
            let members = &mut self.lock();
            let mut call = Call::new(now, &plan, members);
            action = call.step(now, CallEvent::Tick, members);
            RunningCall { call, members: self }
        };
        // The first attempt is stored inline. Only concurrent attempts need an allocation.
        let mut inline = pin!(None);
        let mut others = Vec::new();
        let mut attempts = 0;
        loop {
            attempts += u32::from(matches!(action, Some(CallAction::Send(_))));
            match action {
                Some(CallAction::Fail(failure)) => return Err(failure),
                Some(CallAction::Send(first)) if inline.is_none() => inline.set(Some(start(first))),
                Some(CallAction::Send(other)) => others.push(Box::pin(start(other))),
                None => {}
            }
            let ended = first_to_end(inline.as_mut(), &mut others);
            action = match within(running.call.deadline(), ended).await {
                Some((attempt, Ok(value))) => {
                    running.step(CallEvent::Served(&attempt));
                    return Ok(ServedCall { value, member: attempt.target, attempts });
                }
                Some((attempt, Err(failure))) => running.step(CallEvent::Failed(&attempt, failure)),
                None => running.step(CallEvent::Tick),
            };
        }
    }

    /// Runs `discovery` until it ends, or until `released` completes between two rounds. `perform`
    /// executes an action, and returns the response if the action is a request.
    pub async fn discover<F>(
        &self,
        mut discovery: Discovery,
        released: impl Future,
        perform: impl Fn(DiscoveryAction<L>) -> F,
    ) where
        F: Future<Output = Option<DiscoveryEvent>>,
    {
        let mut released = pin!(released);
        let mut next = Some(DiscoveryEvent::Tick);
        while let Some(event) = next.take() {
            let mut actions = Vec::new();
            discovery.step(now(), event, &mut self.lock(), &mut actions);
            for action in actions {
                let performed = within(discovery.deadline(), Box::pin(perform(action))).await;
                next = performed.unwrap_or(Some(DiscoveryEvent::Tick));
            }
            if next.is_none()
                && let Some(deadline) = discovery.deadline()
                && timeout_at(instant(deadline), &mut released).await.is_err()
            {
                next = Some(DiscoveryEvent::Tick);
            }
        }
    }
}

impl<L: Link, E: AttemptError> RunningCall<'_, L, E> {
    fn step(&mut self, event: CallEvent<'_, L, E>) -> Option<CallAction<L, E>> {
        self.call.step(now(), event, &mut self.members.lock())
    }
}

impl<L: Link, E: AttemptError> Drop for RunningCall<'_, L, E> {
    fn drop(&mut self) {
        if !self.call.has_ended() {
            self.step(CallEvent::Cancelled);
        }
    }
}

/// Waits for the first attempt to finish, removes it, and returns its result.
fn first_to_end<F: Future>(
    mut inline: Pin<&mut Option<F>>,
    others: &mut Vec<Pin<Box<F>>>,
) -> impl Future<Output = F::Output> + Unpin {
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
