//! Lists the shards of a client's keyspace, and sends a call to each.

use crate::client::{Client, NamedShard};
use crate::error::Error;
use proto::trimaranpb::ListKeyspacesRequest;
use std::panic::resume_unwind;
use tokio::task::JoinSet;

/// The maximum number of concurrent calls.
const CALLS_MAX: usize = 64;

impl Client {
    /// Returns one client per shard, ordered by shard number. The `default` keyspace and etcd have
    /// a single shard.
    #[doc(hidden)]
    pub async fn shard_clients(&self) -> Result<Vec<Self>, Error> {
        let listed = match self.send(ListKeyspacesRequest::default()).await {
            Err(error) if error.unimplemented() => return Ok(vec![self.clone()]),
            listed => listed?,
        };
        // Use the name from the response, since a listener or proxy may have selected the keyspace.
        // If it does not exist, the actual call will report the error.
        let Some(keyspace) = listed.keyspaces.iter().find(|it| it.name == listed.current) else {
            return Ok(vec![self.clone()]);
        };
        // Fetch the shard map once here, rather than once per call.
        self.shard_number(&[]).await?;
        let shards = keyspace.shards.iter().enumerate();
        let named = shards.map(|(number, shard)| NamedShard { number, group: shard.group });
        Ok(named.map(|shard| Self { shard: Some(shard), ..self.clone() }).collect())
    }
}

/// Runs `call` with each client, at most [`CALLS_MAX`] at a time. Returns the results in the same
/// order as the clients.
pub(super) async fn call_each<T, F>(clients: &[Client], call: impl Fn(Client) -> F) -> Vec<T>
where
    F: Future<Output = T> + Send + 'static,
    T: Send + 'static,
{
    let mut waiting = clients.iter().enumerate();
    let mut running = JoinSet::new();
    let mut done = vec![];
    loop {
        for (number, client) in waiting.by_ref().take(CALLS_MAX - running.len()) {
            let call = call(client.clone());
            running.spawn(async move { (number, call.await) });
        }
        match running.join_next().await {
            Some(Ok(result)) => done.push(result),
            Some(Err(failed)) if failed.is_panic() => resume_unwind(failed.into_panic()),
            // The runtime is shutting down and will drop this future too.
            Some(Err(_)) => std::future::pending().await,
            None => break,
        }
    }
    done.sort_unstable_by_key(|(number, _)| *number);
    done.into_iter().map(|(_, result)| result).collect()
}
