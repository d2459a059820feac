//! Limits the memory of buffered responses: per connection, so that a client that does not read costs little, and per
//! node, so that many such clients cannot exhaust memory.

use crate::bounds::{CONNECTION_RESPONSE_BYTES_MAX, LARGE_RESPONSES_MAX, RESPONSE_BYTES_MAX};
use prometheus_client::metrics::gauge::Gauge;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Bytes per semaphore permit.
const UNIT_BYTES: usize = 1 << 10;

/// The response memory available to one connection.
#[derive(Clone, Debug)]
pub(super) struct ResponseBudget {
    connection: Arc<Semaphore>,
    node: Arc<Semaphore>,
    /// Limits concurrent responses that may be as large as a keyspace and are built in one piece.
    large: Arc<Semaphore>,
    waiting: Gauge,
}

/// The part of the budget that a response holds until it is sent.
#[derive(Debug)]
pub(super) struct BudgetPermit {
    bytes: i64,
    waiting: Gauge,
    _permits: [OwnedSemaphorePermit; 2],
}

impl ResponseBudget {
    /// Creates a node's budget; `waiting` reports its usage.
    pub(super) fn new(waiting: Gauge) -> Self {
        let units = |bytes| Arc::new(Semaphore::new(bytes / UNIT_BYTES));
        Self {
            connection: units(CONNECTION_RESPONSE_BYTES_MAX),
            node: units(RESPONSE_BYTES_MAX),
            large: Arc::new(Semaphore::new(LARGE_RESPONSES_MAX)),
            waiting,
        }
    }

    /// Derives the budget of a new connection.
    pub(super) fn of_connection(&self) -> Self {
        let connection = Semaphore::new(CONNECTION_RESPONSE_BYTES_MAX / UNIT_BYTES);
        Self { connection: Arc::new(connection), ..self.clone() }
    }

    /// Reserves `bytes`, waiting if necessary. An oversized response takes the connection's whole budget, but at most
    /// a quarter of the node's, so that one slow reader cannot block all others.
    pub(super) async fn take(&self, bytes: usize) -> Option<BudgetPermit> {
        let own = acquire(&self.connection, bytes.min(CONNECTION_RESPONSE_BYTES_MAX)).await?;
        let all = acquire(&self.node, bytes.min(RESPONSE_BYTES_MAX / 4)).await?;
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.waiting.inc_by(bytes);
        Some(BudgetPermit { bytes, waiting: self.waiting.clone(), _permits: [own, all] })
    }

    /// Tries to acquire a permit for a response that may be as large as a keyspace.
    pub(super) fn try_take_large(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.large).try_acquire_owned().ok()
    }

    /// Waits for a permit for a response that may be as large as a keyspace.
    pub(super) async fn take_large(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.large).acquire_owned().await.ok()
    }
}

async fn acquire(budget: &Arc<Semaphore>, bytes: usize) -> Option<OwnedSemaphorePermit> {
    let units = u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX);
    // It is never closed.
    Arc::clone(budget).acquire_many_owned(units).await.ok()
}

impl Drop for BudgetPermit {
    fn drop(&mut self) {
        self.waiting.dec_by(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn a_connection_that_takes_nothing_leaves_the_others_their_room() {
        let waiting = Gauge::default();
        let node = ResponseBudget::new(waiting.clone());
        let (one, other) = (node.of_connection(), node.of_connection());
        let take =
            |connection: &ResponseBudget| connection.take(3 * RESPONSE_BYTES_MAX).now_or_never();
        let large = take(&one);
        assert!(large.is_some(), "however large, it has room");
        assert!(one.take(1).now_or_never().is_none(), "but nothing beside it on its connection");
        let others = [(); 3].map(|()| take(&node.of_connection()).unwrap());
        assert!(
            other.take(1).now_or_never().is_none(),
            "four of them are all that there is room for"
        );
        drop((large, others));
        let full = one.take(CONNECTION_RESPONSE_BYTES_MAX).now_or_never().unwrap();
        assert!(one.take(1).now_or_never().is_none());
        assert!(other.take(CONNECTION_RESPONSE_BYTES_MAX).now_or_never().is_some());
        assert_eq!(waiting.get(), CONNECTION_RESPONSE_BYTES_MAX as i64);
        drop(full);
        assert_eq!(waiting.get(), 0);
        assert!(one.take(1).now_or_never().is_some());
    }
}
