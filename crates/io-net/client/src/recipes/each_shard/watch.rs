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

/// The number of responses buffered for the caller, in addition to one per shard. The streams are
/// not read while the buffer is full.
const RESPONSES_MAX: usize = 16;

/// A request to watch all shards, created by [`WatchRequest::each_shard`].
///
/// Awaiting it returns a [`ShardWatch`]. Unless it resumes from a token, the watch sees every write
/// that starts afterwards.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct WatchEachShard {
    watch: WatchRequest,
    token: Option<WatchToken>,
}

/// A stream of changes from all shards of a keyspace, each delivered exactly once.
///
/// Changes within a shard, and therefore changes to the same key, are delivered in order. **There
/// is no ordering across shards.** The watch resumes automatically after failures, and is cancelled
/// when it is dropped.
#[derive(Debug)]
pub struct ShardWatch {
    token: WatchToken,
    responses: mpsc::Receiver<Result<ShardResponse, Error>>,
    /// One task per shard.
    tasks: JoinSet<()>,
    /// The error that ended the watch, if any.
    failure: Option<Error>,
}

/// The events of one or more complete revisions of a single shard.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ShardEvents {
    /// The shard number.
    pub shard: usize,
    /// The changes, in order. Empty if only the [token](ShardWatch::token) has advanced.
    pub events: Vec<Event>,
}

#[derive(Debug)]
struct ShardResponse {
    shard: usize,
    response: WatchResponse,
    /// The first revision not covered by this response or earlier ones.
    next: i64,
}

impl WatchRequest {
    /// Watches the keys in each shard of the keyspace separately.
    ///
    /// Each shard has its own revisions, so use [`WatchEachShard::resume`] instead of
    /// [`WatchRequest::after`].
    pub fn each_shard(self) -> WatchEachShard {
        WatchEachShard { watch: self, token: None }
    }
}

impl WatchEachShard {
    /// Resumes from the position saved in an earlier watch's [token](ShardWatch::token).
    ///
    /// The request fails with [`Error::BadWatchToken`] if the token belongs to a different cluster
    /// or keyspace, including a deleted keyspace with the same name.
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
    /// Like [`WatchRequest::each_shard`], but takes a raw gRPC request.
    pub async fn send_watch_each_shard(
        &self,
        request: WatchCreateRequest,
        token: Option<WatchToken>,
    ) -> Result<ShardWatch, Error> {
        if request.start_revision != 0 {
            return Err(Error::BadWatchToken {
                why: "each shard has its own revisions; use a watch token instead of a start revision",
            });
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
                let why = "the token belongs to a different cluster or keyspace, or the keyspace has \
                     been recreated or rebuilt with new shards";
                return Err(Error::BadWatchToken { why });
            }
        };
        let (sender, responses) = mpsc::channel(RESPONSES_MAX);
        let mut tasks = JoinSet::new();
        for (shard, (client, next)) in clients.iter().zip(&token.next).enumerate() {
            // Progress notifications keep the token ahead of compaction in shards where only
            // unwatched keys change.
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

/// Returns the next revision of each shard. The read requires the same permissions as the watch.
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

/// Forwards the responses of one shard, up to and including its first error.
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
                why: "the keyspace has been rebuilt with new shards; read the keys again and \
                     start a new watch",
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
    /// Waits for the next changes from any shard. This method has no timeout, keeps waiting during
    /// outages, and is cancel safe.
    ///
    /// # Errors
    ///
    /// An error in any shard ends the entire watch. [`Error::Compacted`] means that a shard's next
    /// change has been removed from its history. To recover, start a new watch without a token, and
    /// then read the keys again.
    pub async fn next(&mut self) -> Result<ShardEvents, Error> {
        let (shard, response) = self.next_response().await?;
        Ok(ShardEvents { shard, events: response.events.into_iter().map(Event::from).collect() })
    }

    /// Like [`ShardWatch::next`], but returns the shard number and the raw gRPC response.
    pub async fn next_response(&mut self) -> Result<(usize, WatchResponse), Error> {
        if let Some(error) = &self.failure {
            return Err(error.clone());
        }
        let stopped = || Err(Error::unavailable("the Tokio runtime has shut down"));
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

    /// Returns the position after all events that [`ShardWatch::next`] has returned so far. Save it
    /// once you have processed those events.
    #[must_use]
    pub const fn token(&self) -> &WatchToken {
        &self.token
    }
}
