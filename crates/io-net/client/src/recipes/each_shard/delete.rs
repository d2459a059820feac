//! Deletes a range shard by shard.

use super::fan_out::call_each;
use crate::error::Error;
use crate::keys::write::{Delete, DeleteResponse};
use std::pin::Pin;

/// A deletion in each shard, from [`Delete::each_shard`]. `.await` sends it and gives [`ShardDeletions`], or an error if
/// it was sent to no shard.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct DeleteEachShard(Delete);

/// What a [`DeleteEachShard`] did.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[must_use = "some shards may have failed"]
pub struct ShardDeletions {
    /// The result of each shard, by its number. After an error a shard still has its keys, except that after
    /// [`Error::UnknownOutcome`] it may have deleted them.
    pub shards: Vec<Result<DeleteResponse, Error>>,
}

impl Delete {
    /// Deletes the keys in each shard of the keyspace by itself. That is atomic within a shard, but **not over shards**:
    /// readers can see some shards done and others not, and some may fail. The timeout applies to each shard.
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
    /// Whether every shard has deleted its keys. If not, repeat the deletion.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.shards.iter().all(Result::is_ok)
    }

    /// The number of keys that are known to be deleted.
    #[must_use]
    pub fn deleted(&self) -> u64 {
        self.shards.iter().flatten().map(|it| it.deleted).sum()
    }
}
