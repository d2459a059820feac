//! Runs a call at one member after another, as far as that is safe, and hedges attempts that are late.

use super::cluster::{Cluster, Placement};
use super::exchange::{Failure, NO_LEADER, Reply, UNREACHABLE};
use super::head::Head;
use super::http::Refusal;
use super::member::Member;
use crate::bounds::RETRY_TIME;
use crate::budget::OVER_BUDGET;
use bytes::Bytes;
use client::balance::{Balancer, LEADER_PATIENCE};
use futures_util::stream::{FuturesUnordered, StreamExt};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::sleep_until;
use tonic::{Code, Status};

/// The pause between two rounds of the members, so that an election is not flooded.
const ROUND_PAUSE: Duration = Duration::from_millis(20);

/// A blocking query that has waited for this long was being served.
const HELD_TIME: Duration = Duration::from_secs(1);

/// etcd's error for a write whose outcome is unknown.
const OUTCOME_LOST: &str = "etcdserver: request timed out, possibly due to connection lost";

/// When a call may be sent again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Repeat {
    /// Only if it did not reach the member: it has several steps, and an error may come after the first.
    IfUnsent,
    /// Only if it certainly had no effect.
    IfDeclined,
    /// Always, also beside a late attempt: it has a number, and takes effect once.
    Numbered,
    /// Always, but it may take long, so it is not hedged.
    SlowRead,
    /// Always, also beside a late attempt.
    Read,
    /// Always, and it is hedged early, because any member can serve it alone.
    WeakRead,
    /// Always. The member holds it on purpose, so it is not hedged, and does not count as load.
    Blocking,
}

/// Where a call goes, and how it is retried.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan<'a> {
    /// Selects the shard.
    pub(crate) key: &'a [u8],
    pub(crate) placement: Placement,
    pub(crate) repeat: Repeat,
}

/// The progress of one call.
struct Attempts<'a> {
    cluster: &'a Cluster,
    head: &'a Head,
    plan: Plan<'a>,
    begun: Instant,
    /// The leader, if the call went there first.
    leader: Option<Arc<Member>>,
    /// The members that this round has yet to try; `None` until they are needed.
    queue: Option<VecDeque<Arc<Member>>>,
    /// The members with an attempt in flight, the oldest first.
    pending: Vec<Arc<Member>>,
    failed: u32,
    /// Whether an attempt may have had its effect. The call then gets further rounds.
    is_uncertain: bool,
    /// The last error from a member, and why each of the others was unreachable in this round.
    error: Option<Status>,
    unreachable: Vec<String>,
}

impl Plan<'_> {
    /// For a call without a key.
    pub(crate) const fn new(placement: Placement, repeat: Repeat) -> Self {
        Self { key: &[], placement, repeat }
    }
}

impl Cluster {
    /// Runs a unary call.
    pub(crate) async fn unary(
        &self,
        head: &Head,
        plan: Plan<'_>,
        message: Bytes,
    ) -> Result<Reply, Status> {
        let message = &message;
        self.run(head, plan, |member| async move { member.unary(head, message.clone()).await })
            .await
    }

    /// Runs `attempt` at members until one succeeds, or the plan allows no further attempt.
    pub(crate) async fn run<T, F>(
        &self,
        head: &Head,
        plan: Plan<'_>,
        attempt: impl Fn(Arc<Member>) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        self.balancer.begin_call();
        let mut attempts = Attempts::new(self, head, plan);
        let mut in_flight = FuturesUnordered::new();
        let attempt = &attempt;
        let start = |member: Arc<Member>| async move {
            let (begun, outstanding) = (Instant::now(), member.load.begin());
            let outstanding = (plan.repeat != Repeat::Blocking).then_some(outstanding);
            let result = attempt(Arc::clone(&member)).await;
            drop(outstanding);
            (member, begun, result)
        };
        let mut next = attempts.first();
        loop {
            if let Some(member) = next.take() {
                attempts.pending.push(Arc::clone(&member));
                in_flight.push(start(member));
            }
            let hedge_at = attempts.hedge_delay().map(|delay| Instant::now() + delay);
            let late = sleep_until(hedge_at.unwrap_or(attempts.begun).into());
            tokio::select! {
                biased;
                done = in_flight.next() => match done {
                    Some((member, begun, Ok(value))) => {
                        attempts.on_success(&member, begun);
                        return Ok(value);
                    }
                    Some((member, begun, Err(failure))) => {
                        attempts.on_failure(&member, begun, failure)?;
                        next = Box::pin(attempts.retry()).await;
                    }
                    None => return Err(attempts.give_up()),
                },
                () = late, if hedge_at.is_some() => next = attempts.hedge(),
            }
        }
    }
}

impl<'a> Attempts<'a> {
    fn new(cluster: &'a Cluster, head: &'a Head, plan: Plan<'a>) -> Self {
        let (leader, queue, pending, error, unreachable) = Default::default();
        let (begun, failed, is_uncertain) = (Instant::now(), 0, false);
        Self {
            cluster,
            head,
            plan,
            begun,
            leader,
            queue,
            pending,
            failed,
            is_uncertain,
            error,
            unreachable,
        }
    }

    fn first(&mut self) -> Option<Arc<Member>> {
        let leader = self.cluster.leader(self.head, self.plan.key, self.plan.placement);
        self.leader = leader.filter(|it| self.is_hedged() || it.load.is_healthy());
        self.leader.clone().or_else(|| self.queue().pop_front())
    }

    fn queue(&mut self) -> &mut VecDeque<Arc<Member>> {
        let is_hedged = self.is_hedged();
        self.queue.get_or_insert_with(|| {
            let mut order = self.cluster.order(self.head, self.plan.key);
            let tried = self.pending.iter().chain(&self.leader);
            order.retain(|it| !tried.clone().any(|other| Arc::ptr_eq(it, other)));
            // A call that is not hedged must not be the trial of an ejected member.
            order.sort_by_key(|it| !is_hedged && !it.load.is_healthy());
            order.into()
        })
    }

    const fn is_repeatable(&self) -> bool {
        !matches!(self.plan.repeat, Repeat::IfUnsent | Repeat::IfDeclined)
    }

    const fn is_hedged(&self) -> bool {
        matches!(self.plan.repeat, Repeat::Numbered | Repeat::Read | Repeat::WeakRead)
    }

    /// How long to wait for the attempts in flight before another one begins beside them.
    fn hedge_delay(&mut self) -> Option<Duration> {
        match self.plan.repeat {
            Repeat::IfUnsent | Repeat::IfDeclined | Repeat::SlowRead | Repeat::Blocking => None,
            Repeat::Numbered | Repeat::Read => Some(LEADER_PATIENCE),
            Repeat::WeakRead => {
                let next = Arc::clone(self.queue().front()?);
                Some(Balancer::hedge_delay(&self.pending.last()?.load, &next.load))
            }
        }
    }

    /// The member for a hedged attempt. Leaving ejected members behind costs nothing of the budget.
    fn hedge(&mut self) -> Option<Arc<Member>> {
        self.queue().front()?;
        let is_free = self.pending.iter().all(|it| !it.load.is_healthy());
        if !is_free && !self.cluster.balancer.try_spend() {
            self.cluster.metrics.throttled.inc();
            return None;
        }
        self.cluster.metrics.hedges.inc();
        self.queue().pop_front()
    }

    fn on_success(&self, member: &Arc<Member>, begun: Instant) {
        let now = Instant::now();
        let is_comparable = self.plan.repeat == Repeat::WeakRead
            || self.plan.placement == Placement::Strong && self.leader.is_none();
        member.load.succeed(is_comparable.then(|| now - begun), now);
        for overtaken in self.pending.iter().take_while(|it| !Arc::ptr_eq(it, member)) {
            overtaken.load.fail(now);
            self.cluster.suspect_map(self.head);
        }
    }

    /// Records a failure. An error is the result of the call.
    fn on_failure(
        &mut self,
        member: &Arc<Member>,
        begun: Instant,
        failure: Failure,
    ) -> Result<(), Status> {
        self.pending.retain(|it| !Arc::ptr_eq(it, member));
        let is_broken = matches!(&failure, Failure::Unknown(it) if Refusal::of(it).is_none());
        if self.plan.repeat == Repeat::Blocking && is_broken && begun.elapsed() >= HELD_TIME {
            self.begin_again(member);
        }
        match &failure {
            Failure::Final(_) => member.load.succeed(None, Instant::now()),
            // A caller must not be able to eject members by asking for what none can do.
            Failure::Declined(status) if status.message() != NO_LEADER => {}
            _ => {
                member.load.fail(Instant::now());
                self.cluster.suspect_map(self.head);
            }
        }
        match failure {
            Failure::Unsent(why) => self.unreachable.push(format!("{}: {why}", member.url())),
            Failure::Declined(status) if self.plan.repeat != Repeat::IfUnsent => {
                self.error = Some(status);
            }
            Failure::Unknown(status) if self.is_repeatable() => {
                (self.error, self.is_uncertain) = (Some(status), true);
            }
            Failure::Declined(status) | Failure::Unknown(status) | Failure::Final(status) => {
                return Err(self.conclude(status));
            }
        }
        Ok(())
    }

    /// Forgets the earlier failures, because `member` has served the call since. It is the last to be tried.
    fn begin_again(&mut self, member: &Arc<Member>) {
        *self = Self::new(self.cluster, self.head, self.plan);
        self.queue().make_contiguous().sort_by_key(|it| Arc::ptr_eq(it, member));
    }

    /// The member for the next attempt, after the pause that the budget or a new round needs.
    async fn retry(&mut self) -> Option<Arc<Member>> {
        self.failed += 1;
        let mut pause = None;
        if self.queue().is_empty() {
            let is_write = self.plan.repeat == Repeat::Numbered;
            if !self.is_uncertain || self.begun.elapsed() >= RETRY_TIME {
                return None;
            }
            // A read ends when a whole round has brought nothing but refusals.
            (self.leader, self.queue, self.is_uncertain) = (None, None, is_write);
            (self.error, self.unreachable) = (None, Vec::new());
            pause = Some(ROUND_PAUSE);
        }
        let backoff = self.cluster.balancer.backoff(self.failed);
        self.cluster.metrics.throttled.inc_by(backoff.is_some().into());
        if let Some(pause) = backoff.or(pause) {
            tokio::time::sleep(pause).await;
        }
        self.cluster.metrics.retries.inc();
        self.queue().pop_front()
    }

    fn give_up(mut self) -> Status {
        let unreachable = format!("{UNREACHABLE}: {}", self.unreachable.join("; "));
        let status = self.error.take().unwrap_or_else(|| Status::unavailable(unreachable));
        self.conclude(status)
    }

    /// The error of a retry says nothing about an earlier attempt of a write. Nor is a write refused because its
    /// response has no room here.
    fn conclude(&self, status: Status) -> Status {
        let is_unread = status.message() == OVER_BUDGET;
        let may_be_applied = match self.plan.repeat {
            Repeat::Numbered => is_unread || self.is_uncertain || !self.pending.is_empty(),
            Repeat::IfUnsent | Repeat::IfDeclined => is_unread,
            Repeat::SlowRead | Repeat::Read | Repeat::WeakRead | Repeat::Blocking => false,
        };
        match may_be_applied && status.code() != Code::DeadlineExceeded {
            true => Status::unavailable(OUTCOME_LOST),
            false => status,
        }
    }
}
