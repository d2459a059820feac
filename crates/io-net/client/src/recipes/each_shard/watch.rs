//! Watches a range in each shard, and interleaves the responses.

use super::fan_out::call_each;
use super::token::WatchToken;
use crate::calls::kv::AtLevel;
use crate::calls::watch::WatchStream;
use crate::client::Client;
use crate::error::Error;
use crate::keys::entry::revision;
use crate::keys::watch::{Event, WatchRequest};
use base::checksum::hash64;
use proto::cause::Cause;
use proto::etcdserverpb::{RangeRequest, StatusRequest, WatchCreateRequest, WatchResponse};
use std::pin::Pin;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// Responses that wait for the caller, beside one for each shard. Then the streams are not read.
const RESPONSES_MAX: usize = 16;

/// The options of a watch over all shards, from [`WatchRequest::each_shard`]. `.await` gives the [`ShardWatch`]. Without a
/// token, it sees every write that begins after that.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct WatchEachShard {
    watch: WatchRequest,
    token: Option<WatchToken>,
}

/// The changes of some keys in all shards, each exactly once. Those of one shard, and so those of one key, come in
/// order; **those of different shards have no order**. It resumes after failures, and ends when it is dropped.
#[derive(Debug)]
pub struct ShardWatch {
    token: WatchToken,
    responses: mpsc::Receiver<Result<ShardResponse, Error>>,
    /// One for each shard.
    tasks: JoinSet<()>,
    /// What has ended the watch.
    failure: Option<Error>,
}

/// Whole revisions of one shard.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ShardEvents {
    /// The number of the shard.
    pub shard: usize,
    /// Its changes, in order. Empty if only the [token](ShardWatch::token) has advanced.
    pub events: Vec<Event>,
}

#[derive(Debug)]
struct ShardResponse {
    shard: usize,
    response: WatchResponse,
    /// The first revision that is not covered after this response.
    next: i64,
}

impl WatchRequest {
    /// Watches the keys in each shard of the keyspace by itself. Shards share no revision, so
    /// [`WatchEachShard::resume`] takes the place of [`WatchRequest::after`].
    pub fn each_shard(self) -> WatchEachShard {
        WatchEachShard { watch: self, token: None }
    }
}

impl WatchEachShard {
    /// Begins where an earlier watch was when it gave this [token](ShardWatch::token). One of another cluster or
    /// keyspace, or of a deleted keyspace of the same name, gives [`Error::BadWatchToken`].
    pub fn resume(self, token: WatchToken) -> Self {
        Self { token: Some(token), ..self }
    }
}

impl IntoFuture for WatchEachShard {
    type Output = Result<ShardWatch, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        let WatchRequest { client, request } = self.watch;
        Box::pin(async move { client.send_watch_each_shard(request, self.token).await })
    }
}

impl Client {
    /// Like [`WatchRequest::each_shard`], with the protocol's messages.
    pub async fn send_watch_each_shard(
        &self,
        request: WatchCreateRequest,
        token: Option<WatchToken>,
    ) -> Result<ShardWatch, Error> {
        if request.start_revision != 0 {
            return Err(Error::BadWatchToken { why: "shards share no revision; use a token" });
        }
        let clients = self.shard_clients().await?;
        let status = self.send(StatusRequest {}).await?.response;
        let cluster = status.header.map_or(0, |header| header.cluster_id);
        let groups = clients.iter().filter_map(|it| Some(it.shard?.group));
        let ids: Vec<u8> = [cluster].into_iter().chain(groups).flat_map(u64::to_le_bytes).collect();
        let keyspace = hash64(&ids);
        let token = match token {
            None => WatchToken { keyspace, next: next_revisions(&clients, &request).await? },
            Some(token) if token.keyspace == keyspace && token.next.len() == clients.len() => token,
            Some(_) => {
                let why = "the token is of another cluster or keyspace, or of one that was deleted or has new shards";
                return Err(Error::BadWatchToken { why });
            }
        };
        let (sender, responses) = mpsc::channel(RESPONSES_MAX);
        let mut tasks = JoinSet::new();
        for (shard, (client, next)) in clients.iter().zip(&token.next).enumerate() {
            // Notifications keep the token ahead of compactions in shards where only other keys change.
            let request = WatchCreateRequest {
                start_revision: *next,
                progress_notify: true,
                ..request.clone()
            };
            tasks.spawn(follow(shard, client.send_watch(request), sender.clone()));
        }
        Ok(ShardWatch { token, responses, tasks, failure: None })
    }
}

/// The revision after the current one of each shard. The read needs the same rights as the watch.
async fn next_revisions(clients: &[Client], watch: &WatchCreateRequest) -> Result<Vec<i64>, Error> {
    let key = watch.key.clone();
    let range_end = watch.range_end.clone();
    let range = RangeRequest { key, range_end, count_only: true, ..RangeRequest::default() };
    let read = |client: Client| {
        let range = range.clone();
        async move {
            let (response, _) =
                client.send(AtLevel { request: range, consistency: Default::default() }).await?;
            Ok(revision(response.header).saturating_add(1))
        }
    };
    call_each(clients, read).await.into_iter().collect()
}

/// Passes on the responses of one shard, up to its first error.
async fn follow(
    shard: usize,
    mut stream: WatchStream,
    sender: mpsc::Sender<Result<ShardResponse, Error>>,
) {
    loop {
        let update = match stream.next().await {
            Ok(response) if response.created && response.events.is_empty() => continue,
            Ok(response) => Ok(ShardResponse { shard, response, next: stream.next_revision() }),
            Err(error) if error.has_cause(Cause::ShardNotFound) => Err(Error::BadWatchToken {
                why: "the keyspace has new shards, so read its keys again",
            }),
            Err(error) => Err(error),
        };
        let has_failed = update.is_err();
        if sender.send(update).await.is_err() || has_failed {
            return;
        }
    }
}

impl ShardWatch {
    /// Waits for the next changes of any shard, without a deadline and through outages. Cancel safe.
    ///
    /// # Errors
    ///
    /// An error in one shard ends the watch of all. [`Error::Compacted`] means that a shard no longer has its next
    /// change: open a watch without a token, and then read the keys again.
    pub async fn next(&mut self) -> Result<ShardEvents, Error> {
        let (shard, response) = self.next_response().await?;
        Ok(ShardEvents { shard, events: response.events.into_iter().map(Event::from).collect() })
    }

    /// Like [`ShardWatch::next`], with the number of the shard and the protocol's message.
    pub async fn next_response(&mut self) -> Result<(usize, WatchResponse), Error> {
        if let Some(error) = &self.failure {
            return Err(error.clone());
        }
        let stopped = || Err(Error::unavailable("the runtime has stopped"));
        let update = self.responses.recv().await.unwrap_or_else(stopped);
        let ShardResponse { shard, response, next } = update.inspect_err(|error| {
            self.tasks.abort_all();
            self.failure = Some(error.clone());
        })?;
        if let Some(position) = self.token.next.get_mut(shard) {
            *position = next;
        }
        Ok((shard, response))
    }

    /// The position after everything that [`ShardWatch::next`] has returned. Save it once you have handled that.
    #[must_use]
    pub const fn token(&self) -> &WatchToken {
        &self.token
    }
}
