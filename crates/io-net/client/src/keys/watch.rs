//! Watches keys and delivers their changes one event at a time.

use crate::calls::watch::WatchStream;
use crate::client::Client;
use crate::error::Error;
use crate::keys::entry::{Entry, copy};
use proto::etcdserverpb::WatchCreateRequest;
use proto::mvccpb::{self, event::EventType};

/// A watch request, created by [`Client::watch`].
///
/// Awaiting it returns a [`Watch`] once the cluster has created it, so the watch sees every write
/// that starts afterwards.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct WatchRequest {
    pub(crate) client: Client,
    pub(crate) request: WatchCreateRequest,
}

/// A stream of changes to a key or range, delivered in order and exactly once.
///
/// If a member fails, the watch resumes on another member. Dropping the watch cancels it.
#[derive(Debug)]
pub struct Watch {
    stream: WatchStream,
    /// The events from the last response that have not been returned yet.
    events: std::vec::IntoIter<mvccpb::Event>,
}

/// A change to a single key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// The key was created or updated.
    Put(Entry),
    /// The key was deleted, either explicitly or because its lease ended. The entry contains only
    /// the key and, in [`Entry::mod_revision`], the revision of the deletion.
    Delete(Entry),
}

impl Client {
    /// Watches a key for changes. Use [`WatchRequest::prefix`] to watch all keys that start with
    /// it.
    ///
    /// In a sharded keyspace, all watched keys must be in the same shard, unless you use
    /// [`WatchRequest::each_shard`].
    pub fn watch(&self, key: impl AsRef<[u8]>) -> WatchRequest {
        let request = WatchCreateRequest { key: copy(key), ..WatchCreateRequest::default() };
        WatchRequest { client: self.clone(), request }
    }
}

ranged!(WatchRequest);
awaitable!(WatchRequest -> Watch);

impl WatchRequest {
    /// Starts the watch at the first change after `revision`. Pass the revision of a get to avoid
    /// missing changes between the get and the watch.
    pub fn after(mut self, revision: i64) -> Self {
        self.request.start_revision = revision.saturating_add(1);
        self
    }

    async fn send(self) -> Result<Watch, Error> {
        let mut stream = self.client.send_watch(self.request);
        let created = tokio::time::timeout(self.client.timeouts.command, stream.next()).await;
        let late = |_| Error::unavailable("timed out waiting for the watch to be created");
        let events = created.map_err(late)??.events.into_iter();
        Ok(Watch { stream, events })
    }
}

impl Watch {
    /// Waits for the next change. This method has no timeout, keeps waiting during outages, and is
    /// cancel safe.
    ///
    /// # Errors
    ///
    /// Any error ends the watch. [`Error::Compacted`] means that the next change has been removed
    /// from the history. To recover, read the keys again and start a new watch after the revision
    /// of that read.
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
    /// Returns the entry that was put or deleted.
    #[must_use]
    pub const fn entry(&self) -> &Entry {
        let (Self::Put(entry) | Self::Delete(entry)) = self;
        entry
    }
}
