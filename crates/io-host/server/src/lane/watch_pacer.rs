//! Wakes watch streams a few at a time, so that requests do not wait for a whole burst of events.
//!
//! One write can have events for ten thousand connections. If they were all woken at once, every
//! request, lease renewal and peer heartbeat would queue behind ten thousand socket writes, because
//! the runtime polls its tasks in order. The pacer holds these wakeups back instead, and releases the
//! next few only after the runtime has had a chance to poll its sockets.
//!
//! Running such connections on low-priority threads would protect other connections just as well.
//! However, most clients use a single connection for everything, so their own lease renewals would
//! then be starved whenever the machine is busy.

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};
use tokio::sync::Notify;

/// The number of streams that are woken together.
const BATCH_STREAMS: usize = 16;

/// The watch streams that have updates, in order of arrival. Each is listed at most once.
#[derive(Debug)]
pub(crate) struct WatchPacer {
    waiting: Mutex<VecDeque<Arc<StreamTask>>>,
    has_waiting: Notify,
    length: Gauge,
}

/// The task that serves one watch stream.
#[derive(Debug, Default)]
struct StreamTask {
    waker: AtomicWaker,
    is_waiting: AtomicBool,
}

/// Queues a stream's task in the pacer instead of waking it.
struct QueueingWaker {
    pacer: Arc<WatchPacer>,
    task: Arc<StreamTask>,
}

/// A waker for one stream, whose wakeups pass through the pacer.
#[derive(Debug)]
pub(crate) struct PacedWaker {
    task: Arc<StreamTask>,
    queueing: Waker,
}

impl WatchPacer {
    /// Creates a pacer that reports the number of waiting streams in `length`.
    pub(crate) fn new(length: Gauge) -> Self {
        Self { waiting: Mutex::default(), has_waiting: Notify::new(), length }
    }

    pub(crate) fn waker(self: &Arc<Self>) -> PacedWaker {
        let task = Arc::<StreamTask>::default();
        let queueing = QueueingWaker { pacer: Arc::clone(self), task: Arc::clone(&task) };
        PacedWaker { task, queueing: Arc::new(queueing).into() }
    }

    /// Wakes the waiting streams. Never returns, and must run on the same runtime as the streams.
    pub(crate) async fn run(self: Arc<Self>) {
        loop {
            self.has_waiting.notified().await;
            while self.wake_batch() {
                // This resumes after the batch has run and the runtime has polled its sockets.
                tokio::task::yield_now().await;
            }
        }
    }

    /// Wakes the next few streams. Returns true if more are waiting.
    fn wake_batch(&self) -> bool {
        for _ in 0..BATCH_STREAMS {
            let Some(task) = self.waiting.lock().pop_front() else { return false };
            self.length.dec();
            task.is_waiting.store(false, Ordering::SeqCst);
            task.waker.wake();
        }
        true
    }
}

impl PacedWaker {
    /// Returns a context whose wakeups reach the task of `context` through the pacer.
    pub(crate) fn context(&self, context: &Context<'_>) -> Context<'_> {
        self.task.waker.register(context.waker());
        Context::from_waker(&self.queueing)
    }
}

impl Drop for PacedWaker {
    /// Releases the task, which the stream's queue could otherwise keep allocated.
    fn drop(&mut self) {
        self.task.waker.take();
    }
}

impl Wake for QueueingWaker {
    fn wake(self: Arc<Self>) {
        if !self.task.is_waiting.swap(true, Ordering::SeqCst) {
            self.pacer.length.inc();
            self.pacer.waiting.lock().push_back(Arc::clone(&self.task));
            self.pacer.has_waiting.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;
    use std::sync::atomic::AtomicUsize;
    use tokio::sync::mpsc;
    use tokio::task::{JoinSet, yield_now};

    #[tokio::test]
    async fn a_request_does_not_wait_for_a_burst_of_events() {
        const STREAMS: usize = 1000;
        let pacer = Arc::new(WatchPacer::new(Gauge::default()));
        tokio::spawn(Arc::clone(&pacer).run());
        let [polled, delivered] = [(); 2].map(|()| Arc::new(AtomicUsize::new(0)));
        let mut senders = Vec::new();
        let mut streams = JoinSet::new();
        for _ in 0..STREAMS {
            let (sender, mut updates) = mpsc::unbounded_channel();
            senders.push(sender);
            let (waker, polled, delivered) = (pacer.waker(), polled.clone(), delivered.clone());
            streams.spawn(async move {
                polled.fetch_add(1, Ordering::Relaxed);
                poll_fn(move |context| updates.poll_recv(&mut waker.context(context))).await;
                delivered.fetch_add(1, Ordering::Relaxed);
            });
        }
        while polled.load(Ordering::Relaxed) < STREAMS {
            yield_now().await;
        }

        for sender in &senders {
            sender.send(()).unwrap();
        }
        let request = tokio::spawn(async move {
            let mut longest_wait = 0;
            let mut seen = 0;
            while seen < STREAMS {
                let before = std::mem::replace(&mut seen, delivered.load(Ordering::Relaxed));
                longest_wait = longest_wait.max(seen - before);
                yield_now().await;
            }
            longest_wait
        });
        let longest_wait = request.await.unwrap();
        assert!((1..=2 * BATCH_STREAMS).contains(&longest_wait), "{longest_wait}");
        assert_eq!(streams.join_all().await.len(), STREAMS);
        assert_eq!(pacer.length.get(), 0);
    }
}
