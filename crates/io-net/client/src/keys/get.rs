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

/// A read, from [`Client::get`]. `.await` sends it and gives a [`GetResponse`].
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct Get {
    client: Client,
    pub(crate) request: RangeRequest,
}

/// What a [`Get`] found.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GetResponse {
    /// The entries, in the order of their keys. It is empty if no key exists.
    pub entries: Vec<Entry>,
    /// The number of keys in the range, regardless of [`Get::limit`].
    pub count: u64,
    /// The revision of the store when it was read. Pass it to [`WatchRequest::after`](crate::WatchRequest::after)
    /// to see every later change. A read of several shards has no usable revision.
    pub revision: i64,
    /// The level that the read got, how old its data may be, and the node that answered.
    pub served: Served,
}

impl Client {
    /// Reads a key, or with [`Get::prefix`] all keys that begin with it. A missing key is not an error.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Get {
        let request = RangeRequest { key: copy(key), ..RangeRequest::default() };
        Get { client: self.clone(), request }
    }
}

ranged!(Get);
awaitable!(Get -> GetResponse);

impl Get {
    /// Sets the levels that this read accepts, in place of the client's: a [`Level`](crate::Level) or a
    /// [`Consistency`].
    pub fn consistency(mut self, consistency: impl Into<Consistency>) -> Self {
        self.client.consistency = consistency.into();
        self
    }

    /// Returns at most this many entries. 0 is no limit.
    pub fn limit(mut self, entries: u32) -> Self {
        self.request.limit = entries.into();
        self
    }

    /// Returns the greatest key first.
    pub fn descending(mut self) -> Self {
        self.request.set_sort_order(SortOrder::Descend);
        self
    }

    /// Reads the store as it was at an earlier revision, which must not have been compacted.
    pub fn at_revision(mut self, revision: i64) -> Self {
        self.request.revision = revision;
        self
    }

    /// Leaves the values empty.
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
    /// The first entry; `None` if the key does not exist.
    #[must_use]
    pub fn entry(&self) -> Option<&Entry> {
        self.entries.first()
    }

    /// The value of the first entry; `None` if the key does not exist.
    #[must_use]
    pub fn value(&self) -> Option<Bytes> {
        self.entry().map(|entry| entry.value.clone())
    }

    /// The value of the first entry as text; `None` if the key does not exist. Invalid UTF-8 becomes U+FFFD.
    #[must_use]
    pub fn value_text(&self) -> Option<String> {
        self.entry().map(Entry::value_text)
    }
}
