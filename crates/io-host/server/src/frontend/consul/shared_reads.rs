//! Lets identical reads share one execution, without making any of them less fresh.
//!
//! One change can wake thousands of identical blocking queries. They are batched in the same way as
//! linearizable reads share a read index: at most one execution runs for each key, and the reads
//! that arrive in the meantime all use the next one. A read never uses an execution that began
//! before it arrived, because that may have missed a write or a revocation that its client knows
//! about.
//!
//! Nothing is cached. A result is dropped as soon as no read is waiting for its key.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

/// The reads in progress, by key.
#[derive(Debug)]
pub(super) struct SharedReads<K, T>(parking_lot::Mutex<BTreeMap<K, Readers<T>>>);

#[derive(Debug)]
struct Readers<T> {
    count: usize,
    executions: Arc<Executions<T>>,
}

#[derive(Debug)]
struct Executions<T> {
    /// The number of executions that have begun.
    begun: AtomicU64,
    /// The number and result of the last execution. It is locked while one is running.
    last: tokio::sync::Mutex<Option<(u64, T)>>,
}

/// Which read executed a query.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ExecutedBy {
    Caller,
    Another,
}

/// Unregisters a read when it finishes or is cancelled.
struct Reader<'a, K: Ord, T> {
    reads: &'a SharedReads<K, T>,
    key: K,
}

impl<K, T> Default for SharedReads<K, T> {
    fn default() -> Self {
        Self(parking_lot::Mutex::default())
    }
}

impl<K: Ord + Clone, T: Clone> SharedReads<K, T> {
    /// Returns the result of an execution for `key` that began after this call, running `execute`
    /// if no other read has done so. If the executing read is cancelled, the next one takes over.
    pub(super) async fn read(&self, key: K, execute: impl Future<Output = T>) -> (T, ExecutedBy) {
        let executions = self.register(key.clone());
        let _reader = Reader { reads: self, key };
        let begun_before = executions.begun.load(SeqCst);
        let mut last = executions.last.lock().await;
        if let Some((_, result)) = last.as_ref().filter(|(number, _)| *number > begun_before) {
            return (result.clone(), ExecutedBy::Another);
        }
        *last = None;
        let number = executions.begun.fetch_add(1, SeqCst) + 1;
        let result = execute.await;
        *last = Some((number, result.clone()));
        (result, ExecutedBy::Caller)
    }

    fn register(&self, key: K) -> Arc<Executions<T>> {
        let mut all = self.0.lock();
        let readers = all.entry(key).or_insert_with(|| {
            let executions = Executions { begun: AtomicU64::new(0), last: None.into() };
            Readers { count: 0, executions: Arc::new(executions) }
        });
        readers.count += 1;
        Arc::clone(&readers.executions)
    }
}

impl<K: Ord, T> Drop for Reader<'_, K, T> {
    fn drop(&mut self) {
        let mut all = self.reads.0.lock();
        let Some(readers) = all.get_mut(&self.key) else { return };
        readers.count -= 1;
        if readers.count == 0 {
            all.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::future::{pending, ready};
    use tokio::sync::oneshot;

    #[tokio::test]
    async fn reads_that_arrive_during_an_execution_share_the_next_one() {
        let reads = SharedReads::default();
        let (finish, finished) = oneshot::channel();
        let mut first = Box::pin(reads.read("key", finished.map(|it| it.unwrap())));
        let mut second = Box::pin(reads.read("key", ready(2)));
        let mut third = Box::pin(reads.read("key", ready(3)));
        assert!((&mut first).now_or_never().is_none());
        assert!((&mut second).now_or_never().is_none() && (&mut third).now_or_never().is_none());
        assert_eq!(reads.read("other key", ready(4)).await, (4, ExecutedBy::Caller));
        finish.send(1).unwrap();
        assert_eq!(first.await, (1, ExecutedBy::Caller));
        assert_eq!(second.await, (2, ExecutedBy::Caller));
        let mut late = Box::pin(reads.read("key", ready(5)));
        assert!((&mut late).now_or_never().is_none());
        assert_eq!(third.await, (2, ExecutedBy::Another));
        assert_eq!(late.await, (5, ExecutedBy::Caller));
        assert!(reads.0.lock().is_empty());
    }

    #[tokio::test]
    async fn a_waiting_read_takes_over_from_a_cancelled_one() {
        let reads = SharedReads::default();
        let mut first = Box::pin(reads.read("key", pending()));
        let mut second = Box::pin(reads.read("key", ready(2)));
        assert!((&mut first).now_or_never().is_none() && (&mut second).now_or_never().is_none());
        drop(first);
        assert_eq!(second.await, (2, ExecutedBy::Caller));
        assert!(reads.0.lock().is_empty());
    }
}
