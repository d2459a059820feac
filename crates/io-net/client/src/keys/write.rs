//! Writes and deletes keys.

use crate::client::Client;
use crate::error::Error;
use crate::keys::entry::{Entry, copy, revision};
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest};

/// A write request, created by [`Client::put`]. Awaiting it sends the request and returns a
/// [`PutResponse`].
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct Put {
    pub(crate) client: Client,
    pub(crate) request: PutRequest,
}

/// The response to a [`Put`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PutResponse {
    /// The revision of this write.
    pub revision: i64,
    /// The previous entry, if the key existed and [`Put::return_previous`] was set.
    pub previous: Option<Entry>,
}

/// A delete request, created by [`Client::delete`]. Awaiting it sends the request and returns a
/// [`DeleteResponse`].
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct Delete {
    pub(crate) client: Client,
    pub(crate) request: DeleteRangeRequest,
}

/// The response to a [`Delete`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DeleteResponse {
    /// The revision of the store after the deletion.
    pub revision: i64,
    /// The number of deleted keys.
    pub deleted: u64,
    /// The deleted entries, if [`Delete::return_previous`] was set.
    pub previous: Vec<Entry>,
}

impl Client {
    /// Sets the value of a key. The key must not be empty.
    ///
    /// Keys and values are arbitrary bytes, so you can pass `&str`, `String`, `&[u8]` or `Vec<u8>`.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Put {
        let request = PutRequest { key: copy(key), value: copy(value), ..PutRequest::default() };
        Put { client: self.clone(), request }
    }

    /// Deletes a key. Use [`Delete::prefix`] to delete all keys that start with it. A missing key
    /// is not an error.
    ///
    /// In a sharded keyspace, all keys must be in the same shard, unless you use
    /// [`Delete::each_shard`].
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Delete {
        let request = DeleteRangeRequest { key: copy(key), ..DeleteRangeRequest::default() };
        Delete { client: self.clone(), request }
    }
}

awaitable!(Put -> PutResponse);

impl Put {
    /// Attaches the key to the lease with the given [ID](crate::Lease::id). The key is deleted when
    /// the lease expires or is revoked.
    pub fn lease(mut self, id: i64) -> Self {
        self.request.lease = id;
        self
    }

    /// Returns the replaced entry in [`PutResponse::previous`].
    pub fn return_previous(mut self) -> Self {
        self.request.prev_kv = true;
        self
    }

    async fn send(self) -> Result<PutResponse, Error> {
        let response = self.client.send(self.request).await?;
        let previous = response.prev_kv.map(Entry::from);
        Ok(PutResponse { revision: revision(response.header), previous })
    }
}

ranged!(Delete);
awaitable!(Delete -> DeleteResponse);

impl Delete {
    /// Returns the deleted entries in [`DeleteResponse::previous`].
    pub fn return_previous(mut self) -> Self {
        self.request.prev_kv = true;
        self
    }

    pub(crate) async fn send(self) -> Result<DeleteResponse, Error> {
        let response = self.client.send(self.request).await?;
        Ok(DeleteResponse {
            revision: revision(response.header),
            deleted: u64::try_from(response.deleted).unwrap_or_default(),
            previous: response.prev_kvs.into_iter().map(Entry::from).collect(),
        })
    }
}
