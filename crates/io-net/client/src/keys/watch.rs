//! Delivers the changes of keys one by one.

use crate::calls::watch::WatchStream;
use crate::client::Client;
use crate::error::Error;
use crate::keys::entry::{Entry, copy};
use proto::etcdserverpb::WatchCreateRequest;
use proto::mvccpb::{self, event::EventType};

/// The options of a watch, from [`Client::watch`]. `.await` gives the [`Watch`] once the cluster has opened it, so it
/// sees every write that begins after that.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct WatchRequest {
    pub(crate) client: Client,
    pub(crate) request: WatchCreateRequest,
}

/// The changes of some keys, in order, each exactly once. If a node fails, the watch resumes on another one. It ends
/// when it is dropped.
#[derive(Debug)]
pub struct Watch {
    stream: WatchStream,
    /// The rest of the last response.
    events: std::vec::IntoIter<mvccpb::Event>,
}

/// A change of one key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// The key was created or written.
    Put(Entry),
    /// The key was deleted, or its lease ended. The entry has only the key, and the revision of the deletion in
    /// [`Entry::mod_revision`].
    Delete(Entry),
}

impl Client {
    /// Watches a key, or with [`WatchRequest::prefix`] all keys that begin with it. In a keyspace with several shards,
    /// the keys must be in one shard, unless you ask for [`WatchRequest::each_shard`].
    pub fn watch(&self, key: impl AsRef<[u8]>) -> WatchRequest {
        let request = WatchCreateRequest { key: copy(key), ..WatchCreateRequest::default() };
        WatchRequest { client: self.clone(), request }
    }
}

ranged!(WatchRequest);
awaitable!(WatchRequest -> Watch);

impl WatchRequest {
    /// Begins with the first change after this revision. With the revision of a get, no change is missed between the
    /// get and the watch.
    pub fn after(mut self, revision: i64) -> Self {
        self.request.start_revision = revision.saturating_add(1);
        self
    }

    async fn send(self) -> Result<Watch, Error> {
        let mut stream = self.client.send_watch(self.request);
        let created = tokio::time::timeout(self.client.timeouts.command, stream.next()).await;
        let late = |_| Error::unavailable("no node opened the watch in time");
        let events = created.map_err(late)??.events.into_iter();
        Ok(Watch { stream, events })
    }
}

impl Watch {
    /// Waits for the next change, without a deadline and through outages. Cancel safe.
    ///
    /// # Errors
    ///
    /// An error ends the watch. [`Error::Compacted`] means that the cluster no longer has the next change: read the
    /// keys again, and watch after that read.
    pub async fn next(&mut self) -> Result<Event, Error> {
        loop {
            let Some(event) = self.events.next() else {
                self.events = self.stream.next().await?.events.into_iter();
                continue;
            };
            return Ok(event.into());
        }
    }
}

impl From<mvccpb::Event> for Event {
    fn from(event: mvccpb::Event) -> Self {
        let kind = event.r#type();
        let entry = event.kv.unwrap_or_default().into();
        match kind {
            EventType::Put => Self::Put(entry),
            EventType::Delete => Self::Delete(entry),
        }
    }
}

impl Event {
    /// The entry of either kind of change.
    #[must_use]
    pub const fn entry(&self) -> &Entry {
        let (Self::Put(entry) | Self::Delete(entry)) = self;
        entry
    }
}
