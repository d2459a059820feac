//! Resolves host names on a bounded number of threads.
//!
//! `getaddrinfo` cannot be cancelled, so a lookup occupies its thread even after the attempt has
//! ended. These threads are separate from Tokio's blocking pool, which is needed for other work and
//! would delay shutdown.

use super::output::Fallible;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Weak};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

const THREADS_MAX: usize = 128;
const THREADS_PER_OWNER_MAX: usize = 16;

/// A channel that receives the result of a lookup when it completes.
type LookupResult = watch::Receiver<Option<Result<Vec<SocketAddr>, String>>>;

/// The system resolver, with limits on concurrency.
pub(super) struct Resolver {
    threads: Arc<Semaphore>,
    /// The per-owner thread limits. Each is kept alive by the owner's running and waiting lookups.
    shares: Mutex<HashMap<u64, Weak<Semaphore>>>,
    /// The lookups in progress. All attempts for a name share one lookup, so a name that hangs
    /// occupies only one thread.
    running: Arc<Mutex<HashMap<String, LookupResult>>>,
    /// The lookup function. Tests replace it with one that hangs.
    look_up: fn(&str) -> io::Result<Vec<SocketAddr>>,
}

impl Default for Resolver {
    fn default() -> Self {
        Self {
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
            shares: Mutex::default(),
            running: Arc::default(),
            look_up: |name| Ok((name, 0).to_socket_addrs()?.collect()),
        }
    }
}

impl Resolver {
    /// Returns the addresses of `name`, with port 0. The caller must enforce a timeout.
    pub(super) async fn resolve(&self, name: &str, owner: u64) -> Fallible<Vec<SocketAddr>> {
        let running = self.running.lock().get(name).cloned();
        let mut response = match running {
            Some(response) => response,
            None => {
                // Acquire the owner's permit first, so that no owner has more than its share of
                // lookups waiting for a thread.
                let share = self.share(owner).acquire_owned().await?;
                let thread = Arc::clone(&self.threads).acquire_owned().await?;
                self.start(name, [share, thread])?
            }
        };
        let result = response.wait_for(Option::is_some).await?.clone();
        Ok(result.transpose()?.unwrap_or_default())
    }

    fn share(&self, owner: u64) -> Arc<Semaphore> {
        let mut shares = self.shares.lock();
        shares.get(&owner).and_then(Weak::upgrade).unwrap_or_else(|| {
            let share = Arc::new(Semaphore::new(THREADS_PER_OWNER_MAX));
            shares.retain(|_, it| it.strong_count() > 0);
            shares.insert(owner, Arc::downgrade(&share));
            share
        })
    }

    /// Starts a lookup, unless another attempt has started one in the meantime.
    fn start(&self, name: &str, permits: [OwnedSemaphorePermit; 2]) -> io::Result<LookupResult> {
        let mut running = self.running.lock();
        if let Some(response) = running.get(name) {
            return Ok(response.clone());
        }
        let (sender, response) = watch::channel(None);
        let look_up = self.look_up;
        let all = Arc::clone(&self.running);
        let key = name.to_owned();
        std::thread::Builder::new().name("lookup".into()).spawn(move || {
            let result = look_up(&key).map_err(|why| format!("lookup {key}: {why}"));
            all.lock().remove(&key);
            drop(permits);
            sender.send_replace(Some(result));
        })?;
        running.insert(name.to_owned(), response.clone());
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    /// Returns a resolver that hangs forever on names that start with `hang`.
    fn resolver() -> Resolver {
        let look_up = |name: &str| {
            while name.starts_with("hang") {
                std::thread::park();
            }
            Ok(vec![SocketAddr::from(([192, 0, 2, 1], 0))])
        };
        Resolver { look_up, ..Resolver::default() }
    }

    /// Starts a lookup and then abandons it.
    fn abandon(resolver: &Resolver, name: &str, owner: u64) {
        let attempt = tokio::task::unconstrained(resolver.resolve(name, owner));
        assert!(attempt.now_or_never().is_none());
    }

    #[tokio::test]
    async fn hanging_lookups_of_one_owner_leave_threads_for_others() {
        let resolver = resolver();
        (0..600).for_each(|at| abandon(&resolver, &format!("hang{at}"), 1));
        assert_eq!(resolver.running.lock().len(), THREADS_PER_OWNER_MAX);
        assert_eq!(resolver.resolve("good", 2).await.unwrap().len(), 1);
    }

    #[tokio::test]
    async fn a_hanging_name_takes_one_thread() {
        let resolver = resolver();
        (0..600).for_each(|_| abandon(&resolver, "hang", 1));
        assert_eq!(resolver.threads.available_permits(), THREADS_MAX - 1);
        assert_eq!(resolver.resolve("good", 1).await.unwrap().len(), 1);
    }

    #[tokio::test]
    async fn threads_and_shares_are_bounded_for_any_number_of_owners() {
        let resolver = resolver();
        (0..600).for_each(|owner| abandon(&resolver, &format!("hang{owner}"), owner));
        assert_eq!(resolver.running.lock().len(), THREADS_MAX);
        assert_eq!(resolver.shares.lock().len(), THREADS_MAX + 1);
    }
}
