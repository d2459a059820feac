//! Lists the shards of a client's keyspace, and sends a call to each.

use crate::client::{Client, NamedShard};
use crate::error::Error;
use proto::trimaranpb::ListKeyspacesRequest;
use std::panic::resume_unwind;
use tokio::task::JoinSet;

/// Calls that are in flight at one time.
const CALLS_MAX: usize = 64;

impl Client {
    /// A client for each shard, in the order of their numbers. `default`, and etcd's only keyspace, have one.
    #[doc(hidden)]
    pub async fn shard_clients(&self) -> Result<Vec<Self>, Error> {
        let listed = match self.send(ListKeyspacesRequest::default()).await {
            Err(error) if error.unimplemented() => return Ok(vec![self.clone()]),
            listed => listed?,
        };
        // A listener or a proxy may have chosen the keyspace. If there is none of that name, the call itself says so.
        let Some(keyspace) = listed.keyspaces.iter().find(|it| it.name == listed.current) else {
            return Ok(vec![self.clone()]);
        };
        // Otherwise each call would fetch the shard map.
        self.shard_number(&[]).await?;
        let shards = keyspace.shards.iter().enumerate();
        let named = shards.map(|(number, shard)| NamedShard { number, group: shard.group });
        Ok(named.map(|shard| Self { shard: Some(shard), ..self.clone() }).collect())
    }
}

/// Runs `call` with each client, [`CALLS_MAX`] at a time. Returns the results in the order of the clients.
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
            // The runtime is shutting down, and drops this future too.
            Some(Err(_)) => std::future::pending().await,
            None => break,
        }
    }
    done.sort_unstable_by_key(|(number, _)| *number);
    done.into_iter().map(|(_, result)| result).collect()
}
