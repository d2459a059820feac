//! Holds a blocking query: it reads, waits with a watch for the next change that may concern it, and reads again.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::service::consul::ConsulKeyspace;
use crate::lane::watch_queue::{WatchPayload, WatchQueue};
use api::consul::{Blocking, Render, Reply};
use base::consistency::Freshness;
use base::{Revision, WatchKey};
use consul::{Query, Response, WatchFilter};
use model::{Unavailable, UnknownOutcome};
use node::event::{Consistency, RequestError, WatchEvent};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// The pause after a read that did not end the query. It bounds the work that changes of something else can cause.
const PAUSE: Duration = Duration::from_millis(20);

/// How often a read is sent whose response was lost with a leader or a connection.
const ATTEMPTS: usize = 4;

/// A read, and how to answer it.
pub(super) struct Reading<'a> {
    pub(super) keyspace: &'a ConsulKeyspace,
    pub(super) call: &'a Call,
    pub(super) query: Query,
    pub(super) level: Consistency,
    pub(super) render: Render,
}

type Outcome<T> = Result<(T, Freshness), RequestError>;

/// Reads, also across a change of leader. A read has no effect, so its outcome is never unknown.
pub(super) async fn read(
    keyspace: &ConsulKeyspace,
    call: &Call,
    query: &Query,
    level: Consistency,
) -> Outcome<Response> {
    for _ in 0..ATTEMPTS {
        match keyspace.read(call, query.clone(), level).await {
            Err(RequestError::Unknown(UnknownOutcome::TimedOut | UnknownOutcome::Stopped)) => break,
            Err(
                RequestError::Unknown(_) | RequestError::Unavailable(Unavailable::RightsChanged),
            ) => {}
            other => return other,
        }
    }
    Err(Unavailable::NoLeader.into())
}

impl Reading<'_> {
    async fn at(&self, level: Consistency) -> Outcome<Response> {
        read(self.keyspace, self.call, &self.query, level).await
    }

    pub(super) async fn once(&self) -> Outcome<Reply> {
        self.at(self.level).await.map(|(response, freshness)| ((self.render)(&response), freshness))
    }

    /// Reads a state that has this change. The change was committed after the first read, so a local read of it is as
    /// current as that one was.
    async fn after(&self, change: Revision, first: Freshness) -> Outcome<Response> {
        match self.at(Consistency::EVENTUAL).await {
            Ok((response, _)) if response.revision >= change && first.linearizable => {
                Ok((response, first))
            }
            Ok(read) if read.0.revision >= change && self.level == Consistency::EVENTUAL => {
                Ok(read)
            }
            _ => self.at(self.level).await,
        }
    }
}

pub(super) async fn hold(reading: &Reading<'_>, mut blocking: Blocking) -> Outcome<Reply> {
    let (dispatcher, deadline) = (&reading.keyspace.dispatcher, Instant::now() + blocking.wait);
    let Some(filter) = WatchFilter::of(&reading.query.read) else { return reading.once().await };
    let (mut response, mut freshness) = reading.at(reading.level).await?;
    let mut pause = Duration::ZERO;
    loop {
        let reply = (reading.render)(&response);
        if blocking.is_over(&response, &reply) {
            return Ok((reply, freshness));
        }
        let from = response.revision.next();
        drop((reply, response));
        let changed = async {
            if !std::mem::replace(&mut pause, PAUSE).is_zero() {
                sleep(PAUSE).await;
            }
            next_change(dispatcher, reading.call, filter.clone(), from).await
        };
        let change = tokio::select! {
            biased;
            () = sleep_until(deadline) => return at_the_end(reading, blocking).await,
            change = changed => change,
            // The holder of a lock must learn that its node is cut off.
            () = dispatcher.leader_lost(reading.call.keyspace, Some(Instant::now())) => None,
            () = dispatcher.closing() => return Err(Unavailable::NoLeader.into()),
        };
        (response, freshness) = match change {
            Some(change) => reading.after(change, freshness).await?,
            None => reading.at(reading.level).await?,
        };
    }
}

/// A replica that is behind its client would give a lower index, so the leader is asked in its place. A node without a
/// replica may get each read from another one, so only this last read tells.
async fn at_the_end(reading: &Reading<'_>, blocking: Blocking) -> Outcome<Reply> {
    let mut last = reading.at(reading.level).await?;
    if !last.1.linearizable && blocking.is_ahead_of(&last.0) {
        last = reading.at(Consistency::LINEARIZABLE).await?;
    }
    Ok(((reading.render)(&last.0), last.1))
}

/// A watch that is closed on drop.
struct OpenWatch<'a>(&'a Dispatcher, WatchKey);

impl Drop for OpenWatch<'_> {
    fn drop(&mut self) {
        self.0.metrics().counted.consul_blocking.dec();
        self.0.close(self.1);
    }
}

/// A revision that has a matching change from `from` on. `None` if the watch cannot tell.
async fn next_change(
    dispatcher: &Dispatcher,
    call: &Call,
    filter: WatchFilter,
    from: Revision,
) -> Option<Revision> {
    let (watch, (queue, mut updates)) =
        (OpenWatch(dispatcher, dispatcher.watch_key()), WatchQueue::new(None));
    dispatcher.metrics().counted.consul_blocking.inc();
    dispatcher.open(watch.1, call.watch(filter.into(), Some(from), 1), queue);
    loop {
        match updates.recv().await?.payload {
            WatchPayload::Event(WatchEvent::Opened { .. } | WatchEvent::Progress { .. }) => {}
            WatchPayload::Event(WatchEvent::Changes { revision, .. }) => {
                return Some(revision.max(from));
            }
            _ => return None,
        }
    }
}
