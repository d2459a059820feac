//! When a call is made again, and when that could write twice.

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

/// How long a member may need to hear of users that have changed; twice as long each time.
const RIGHTS_PAUSE: Duration = Duration::from_millis(10);

/// The pause after every member was asked in vain, so that a cluster that is
/// electing a leader is not stormed by its callers.
const ROUND_PAUSE: Duration = Duration::from_millis(20);

/// So long whoever leads a shard is waited for before others are asked: a call may be sent to both,
/// and they know who leads now.
const LEADER_PATIENCE: Duration = Duration::from_millis(500);

/// Longer than any way there and back: a connection over which no call was answered for so long may be dead, and
/// the next one opens another. Its pings find that out too, but not before most callers have given up.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// What one try came to.
enum Try<T> {
    Done(T),
    /// No connection: certainly not sent.
    NotSent(String),
    /// Sent, and the answer was an error.
    Failed(Status),
    /// Sent, and no answer in time.
    Silent,
}

/// Where a call goes.
#[derive(Clone, Debug)]
pub(crate) struct Goal {
    pub(crate) slot: Arc<Slot>,
    /// Which of the members that were given it is; nothing for one that was chosen for a key.
    number: Option<usize>,
}

impl Client {
    /// Asks one member after another until one answers. Only for calls that
    /// change nothing.
    pub(crate) async fn read<T, F>(&self, call: impl Fn(Line) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.read_at(Way::default(), call).await
    }

    /// The same; whoever the way leads to is asked first.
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

    /// Asks every member once. An error is final: a refusal, or nobody there.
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

    /// Sends a change once. It is sent to a second member only if there was no
    /// connection to the first, so that it cannot happen twice.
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

    /// Writes a key, or several of its shard. Whatever comes of the first try, it is sent again
    /// until it is answered, and takes effect once.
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
                // Nothing was done. The cluster has forgotten this writer, which was idle for long.
                Err(error) if error.is_forgotten() => self.about.writers.forget(shard),
                // Whether its number is used up is not known: it writes no more.
                Err(error) => return Err(error),
            }
        }
    }

    /// Sends a write that has a number until it is answered.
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
        // Where it may have happened, and what was heard of that.
        let mut sent: Option<(String, String)> = None;
        // Where it has certainly not, and may later.
        let mut heard: Option<Error> = None;
        loop {
            let mut tried = Vec::new();
            for goal in self.goals(first.take()) {
                let endpoint = goal.slot.name.clone();
                match attempt((&goal.slot, said), self.share(&goal, deadline), call).await {
                    Try::Done(answer) => return Ok(answer),
                    Try::NotSent(why) => tried.push(format!("{endpoint}: {why}")),
                    // What a second try is refused says nothing of the first.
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

    /// Everybody who may be asked, each once: whoever is best for a key, then the members that
    /// were given.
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

    /// Until when one member is waited for: who is silent must not use up the time of the others.
    fn share(&self, goal: &Goal, deadline: Instant) -> Instant {
        let share = self.timeouts.command / u32::try_from(self.endpoints.len()).unwrap_or(1);
        let share = if goal.number.is_some() { share } else { share.min(LEADER_PATIENCE) };
        deadline.min(Instant::now() + share)
    }

    /// Others are asked from now on.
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

/// What asking everybody came to.
enum Round<T> {
    Done(T),
    /// Nobody answered, but somebody is there; what was heard last.
    Later(String),
}

/// One call at one member.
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
                // Nothing was done.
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
