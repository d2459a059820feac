//! Retries calls and fails over between members, without applying a write twice.

use crate::caller::Client;
use crate::error::{self, Error, never_sent, try_elsewhere};
use crate::line::{Line, Metadata};
use crate::map::Way;
use crate::pick::Slot;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::{Response, Status};

/// The initial backoff while a member catches up with a change of users. It doubles with each retry.
const RIGHTS_PAUSE: Duration = Duration::from_millis(10);

/// The pause after all members have failed, so that clients do not flood a cluster during an election.
const ROUND_PAUSE: Duration = Duration::from_millis(20);

/// How long to wait for a shard's leader before trying other members, which know the current leader. The call is safe
/// to send to both.
const LEADER_PATIENCE: Duration = Duration::from_millis(500);

/// A connection without any response for this long may be dead, so the next call opens a new one. It exceeds any
/// round trip. Pings detect this too, but only after most callers have timed out.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// The result of one attempt.
enum Try<T> {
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
pub(crate) struct Goal {
    pub(crate) slot: Arc<Slot>,
    /// Its index among the configured endpoints; `None` if it comes from the shard map.
    number: Option<usize>,
}

impl Client {
    /// Tries the members in turn until one responds. Only for calls that are safe to repeat.
    pub(crate) async fn read<T, F>(&self, call: impl Fn(Line) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.read_at(Way::default(), call).await
    }

    /// Like `read`, but tries the leader in `way` first.
    pub(crate) async fn read_at<T, F>(&self, way: Way, call: impl Fn(Line) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let deadline = Instant::now() + self.timeouts.command;
        let mut first = way.leader;
        loop {
            let heard = match self.round(first.take(), deadline, &call).await? {
                Round::Done(answer) => return Ok(answer),
                Round::Later(heard) => heard,
            };
            if Instant::now() + ROUND_PAUSE >= deadline {
                return Err(Error::Unavailable { text: heard });
            }
            sleep(ROUND_PAUSE).await;
        }
    }

    /// Tries every member once. An error is final: the call was rejected, or no member is reachable.
    async fn round<T, F>(
        &self,
        first: Option<Arc<Slot>>,
        deadline: Instant,
        call: &impl Fn(Line) -> F,
    ) -> Result<Round<T>, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let (mut tried, mut heard) = (Vec::new(), None);
        for goal in self.goals(first) {
            let slot = &goal.slot;
            match attempt((slot, &self.about.said), self.share(&goal, deadline), call).await {
                Try::Done(answer) => return Ok(Round::Done(answer)),
                Try::NotSent(why) => tried.push(format!("{}: {why}", slot.name)),
                Try::Failed(status) if !try_elsewhere(&status) => return Err(status.into()),
                Try::Failed(status) => heard = Some(status.message().to_owned()),
                Try::Silent => heard = Some(format!("{} does not answer", slot.name)),
            }
            self.avoid(&goal);
        }
        match heard {
            Some(heard) => Ok(Round::Later(heard)),
            None => Err(Error::Unreachable { tried: tried.join("; ") }),
        }
    }

    /// Sends a write at most once. It moves on to the next member only if the previous one was unreachable or
    /// rejected the write for lack of a leader.
    pub(crate) async fn write<T, F>(&self, call: impl Fn(Line) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let deadline = Instant::now() + self.timeouts.command;
        let (mut tried, mut heard) = (Vec::new(), None);
        for goal in self.goals(None) {
            let endpoint = goal.slot.name.clone();
            let text = match attempt((&goal.slot, &self.about.said), deadline, &call).await {
                Try::Done(answer) => return Ok(answer),
                Try::Failed(status) if error::refused(&status) => return Err(status.into()),
                Try::NotSent(why) => {
                    tried.push(format!("{endpoint}: {why}"));
                    self.avoid(&goal);
                    continue;
                }
                Try::Failed(status) if error::leaderless(&status) => {
                    heard = Some(status.into());
                    self.avoid(&goal);
                    continue;
                }
                Try::Failed(status) => status.message().to_owned(),
                Try::Silent => "no answer in time".to_owned(),
            };
            self.avoid(&goal);
            return Err(Error::UnknownOutcome { endpoint, text });
        }
        Err(heard.unwrap_or_else(|| Error::Unreachable { tried: tried.join("; ") }))
    }

    /// Writes one or more keys of the shard of `key`. The write carries a sequence number, so it is retried until a
    /// response arrives and takes effect once.
    pub(crate) async fn write_key<T, F>(
        &self,
        key: &[u8],
        call: impl Fn(Line) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let deadline = Instant::now() + self.timeouts.command;
        loop {
            let way = self.sure_way(key).await?;
            let Some(mut writer) = self.writer(&way, key, deadline).await? else {
                return self.write(call).await;
            };
            let said = self.about.said.numbered(writer.next());
            let shard = way.shard;
            match self.repeat(way, deadline, &said, &call).await {
                Ok(answer) => {
                    self.about.writers.give_back(shard, writer);
                    return Ok(answer);
                }
                // Not applied: the cluster has evicted this long-idle writer.
                Err(error) if error.is_forgotten() => self.about.writers.forget(shard),
                // Drop the writer: its sequence number may or may not be consumed.
                Err(error) => return Err(error),
            }
        }
    }

    /// Retries a sequenced write until a response arrives or the deadline passes.
    pub(crate) async fn repeat<T, F>(
        &self,
        way: Way,
        deadline: Instant,
        said: &Metadata,
        call: &impl Fn(Line) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let mut first = way.leader;
        // The endpoint and error of the last attempt that may have been applied.
        let mut sent: Option<(String, String)> = None;
        // The last retryable error of an attempt that was certainly not applied.
        let mut heard: Option<Error> = None;
        loop {
            let mut tried = Vec::new();
            for goal in self.goals(first.take()) {
                let endpoint = goal.slot.name.clone();
                match attempt((&goal.slot, said), self.share(&goal, deadline), call).await {
                    Try::Done(answer) => return Ok(answer),
                    Try::NotSent(why) => tried.push(format!("{endpoint}: {why}")),
                    // The rejection of a retry says nothing about the earlier attempt.
                    Try::Failed(status) if error::refused(&status) => {
                        return Err(match sent {
                            None => status.into(),
                            Some((endpoint, _)) => {
                                let text = status.message().to_owned();
                                Error::UnknownOutcome { endpoint, text }
                            }
                        });
                    }
                    Try::Failed(status) if error::leaderless(&status) => {
                        heard = Some(status.into())
                    }
                    Try::Failed(status) => sent = Some((endpoint, status.message().to_owned())),
                    Try::Silent => sent = Some((endpoint, "no answer in time".to_owned())),
                }
                self.avoid(&goal);
            }
            let unheard = sent.is_none() && heard.is_none();
            if Instant::now() + ROUND_PAUSE >= deadline || unheard {
                return Err(match (sent, heard) {
                    (Some((endpoint, text)), _) => Error::UnknownOutcome { endpoint, text },
                    (None, Some(heard)) => heard,
                    (None, None) => Error::Unreachable { tried: tried.join("; ") },
                });
            }
            sleep(ROUND_PAUSE).await;
        }
    }

    /// The members to try, each once: `first`, then the configured endpoints.
    pub(crate) fn goals(&self, first: Option<Arc<Slot>>) -> Vec<Goal> {
        let preferred = self.endpoints.preferred();
        let numbers = preferred..preferred.wrapping_add(self.endpoints.len());
        let given = numbers.filter_map(|number| {
            let slot = Arc::clone(self.endpoints.slot(number)?);
            Some(Goal { slot, number: Some(number) })
        });
        let rest =
            given.filter(|goal| first.as_ref().is_none_or(|it| !Arc::ptr_eq(it, &goal.slot)));
        let rest: Vec<Goal> = rest.collect();
        first.map(|slot| Goal { slot, number: None }).into_iter().chain(rest).collect()
    }

    /// The deadline of one attempt. An unresponsive member must not use up the whole timeout.
    fn share(&self, goal: &Goal, deadline: Instant) -> Instant {
        let share = self.timeouts.command / u32::try_from(self.endpoints.len()).unwrap_or(1);
        let share = if goal.number.is_some() { share } else { share.min(LEADER_PATIENCE) };
        deadline.min(Instant::now() + share)
    }

    /// Directs later calls to other members.
    pub(crate) fn avoid(&self, goal: &Goal) {
        match goal.number {
            Some(number) => self.endpoints.avoid(number),
            None => {
                goal.slot.set_silent(true);
                self.about.places.doubt();
            }
        }
    }
}

/// The result of trying every member.
enum Round<T> {
    Done(T),
    /// No member succeeded, but at least one is reachable. Holds the last error.
    Later(String),
}

/// Sends a call to one member, logging in as needed.
async fn attempt<T, F>(
    (slot, said): (&Slot, &Metadata),
    until: Instant,
    call: &impl Fn(Line) -> F,
) -> Try<T>
where
    F: Future<Output = Result<Response<T>, Status>>,
{
    let channel = match timeout_at(until, slot.channel()).await {
        Ok(Ok(channel)) => channel,
        Ok(Err(why)) => return Try::NotSent(why),
        Err(_) => return Try::NotSent("no connection in time".to_owned()),
    };
    let (begun, answers) = (Instant::now(), slot.answers());
    let outcome = timeout_at(until, async {
        said.log_in(&channel).await?;
        let mut pause = RIGHTS_PAUSE;
        loop {
            match call(said.on(channel.clone())).await {
                // The request was not applied.
                Err(status)
                    if pause < RIGHTS_PAUSE * 16 && said.log_in_again(&channel, &status).await =>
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
        slot.answered();
    }
    match outcome {
        Ok(Ok(answer)) => Try::Done(answer.into_inner()),
        Ok(Err(status)) if never_sent(&status) => {
            slot.forget().await;
            Try::NotSent(status.message().to_owned())
        }
        Ok(Err(status)) => {
            if let Some(why) = slot.refusal() {
                slot.forget().await;
                return Try::NotSent(why);
            }
            if try_elsewhere(&status) && !status.message().starts_with("etcdserver:") {
                slot.forget().await;
            }
            Try::Failed(status)
        }
        Err(_) => {
            if begun.elapsed() >= SILENCE_MAX {
                slot.forget_silent(answers).await;
            }
            Try::Silent
        }
    }
}
