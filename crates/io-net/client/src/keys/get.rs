//! Reads one key or a range of keys.

use crate::calls::kv::AtLevel;
use crate::client::Client;
use crate::error::Error;
use crate::keys::entry::{Entry, copy, revision};
use crate::retry::read::Served;
use base::consistency::Consistency;
use bytes::Bytes;
use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::range_request::SortOrder;

/// A read request, created by [`Client::get`]. Awaiting it sends the request and returns a
/// [`GetResponse`].
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct Get {
    client: Client,
    pub(crate) request: RangeRequest,
}

/// The response to a [`Get`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GetResponse {
    /// The matching entries, sorted by key. Empty if no key matches.
    pub entries: Vec<Entry>,
    /// The number of keys in the range, regardless of [`Get::limit`].
    pub count: u64,
    /// The revision of the store at the time of the read. Pass it to
    /// [`WatchRequest::after`](crate::WatchRequest::after) to see all later changes. The revision
    /// is not usable if the read spans multiple shards.
    pub revision: i64,
    /// How the read was served: its consistency level, the maximum age of the data, and the member
    /// that responded.
    pub served: Served,
}

impl Client {
    /// Reads a key. Use [`Get::prefix`] to read all keys that start with it. A missing key is not
    /// an error.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Get {
        let request = RangeRequest { key: copy(key), ..RangeRequest::default() };
        Get { client: self.clone(), request }
    }
}

ranged!(Get);
awaitable!(Get -> GetResponse);

impl Get {
    /// Overrides the client's default consistency for this read. Accepts a single
    /// [`Level`](crate::Level) or a [`Consistency`].
    pub fn consistency(mut self, consistency: impl Into<Consistency>) -> Self {
        self.client.consistency = consistency.into();
        self
    }

    /// Limits the number of entries returned. 0 means no limit.
    pub fn limit(mut self, entries: u32) -> Self {
        self.request.limit = entries.into();
        self
    }

    /// Returns the entries in descending key order.
    pub fn descending(mut self) -> Self {
        self.request.set_sort_order(SortOrder::Descend);
        self
    }

    /// Reads the keys as of an earlier revision. The revision must not have been compacted.
    pub fn at_revision(mut self, revision: i64) -> Self {
        self.request.revision = revision;
        self
    }

    /// Returns only the keys, with empty values.
    pub fn keys_only(mut self) -> Self {
        self.request.keys_only = true;
        self
    }

    /// Returns only [`GetResponse::count`], and no entries.
    pub fn count_only(mut self) -> Self {
        self.request.count_only = true;
        self
    }

    async fn send(self) -> Result<GetResponse, Error> {
        let request = AtLevel { request: self.request, consistency: self.client.consistency };
        let (response, served) = self.client.send(request).await?;
        Ok(GetResponse {
            entries: response.kvs.into_iter().map(Entry::from).collect(),
            count: u64::try_from(response.count).unwrap_or_default(),
            revision: revision(response.header),
            served,
        })
    }
}

impl GetResponse {
    /// Returns the first entry, or `None` if no key matched.
    #[must_use]
    pub fn entry(&self) -> Option<&Entry> {
        self.entries.first()
    }

    /// Returns the value of the first entry, or `None` if no key matched.
    #[must_use]
    pub fn value(&self) -> Option<Bytes> {
        self.entry().map(|entry| entry.value.clone())
    }

    /// Returns the value of the first entry as a string, or `None` if no key matched. Invalid UTF-8
    /// is replaced with U+FFFD.
    #[must_use]
    pub fn value_text(&self) -> Option<String> {
        self.entry().map(Entry::value_text)
    }
}
