//! Deletes a range shard by shard.

use super::fan_out::call_each;
use crate::error::Error;
use crate::keys::write::{Delete, DeleteResponse};
use std::pin::Pin;

/// A request to delete keys from every shard, created by [`Delete::each_shard`].
///
/// Awaiting it returns [`ShardDeletions`]. It returns an error only if the request was not sent to
/// any shard.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct DeleteEachShard(Delete);

/// The per-shard results of a [`DeleteEachShard`].
#[derive(Clone, Debug)]
#[non_exhaustive]
#[must_use = "some shards may have failed"]
pub struct ShardDeletions {
    /// The result for each shard, indexed by shard number. A shard that returned an error still has
    /// its keys, unless the error is [`Error::UnknownOutcome`], in which case they may have been
    /// deleted.
    pub shards: Vec<Result<DeleteResponse, Error>>,
}

impl Delete {
    /// Deletes the keys from each shard of the keyspace separately.
    ///
    /// The deletion is atomic within a shard, but **not across shards**. Readers may observe a
    /// partial deletion, and some shards may fail. The timeout applies to each shard individually.
    pub fn each_shard(self) -> DeleteEachShard {
        DeleteEachShard(self)
    }
}

impl IntoFuture for DeleteEachShard {
    type Output = Result<ShardDeletions, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        let Delete { client, request } = self.0;
        Box::pin(async move {
            let clients = client.shard_clients().await?;
            let delete = |client| Delete { client, request: request.clone() }.send();
            Ok(ShardDeletions { shards: call_each(&clients, delete).await })
        })
    }
}

impl ShardDeletions {
    /// Returns true if the deletion succeeded in every shard. If it did not, retry the deletion.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.shards.iter().all(Result::is_ok)
    }

    /// Returns the total number of keys known to have been deleted.
    #[must_use]
    pub fn deleted(&self) -> u64 {
        self.shards.iter().flatten().map(|it| it.deleted).sum()
    }
}
