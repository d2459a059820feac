//! Lets a task that wakes itself continue without going through the scheduler.
//!
//! An HTTP/2 connection's task wakes itself after almost every request, because queueing a response
//! notifies the code that writes to the socket. Tokio treats that as a yield: it requeues the task and wakes
//! another worker thread to steal it. For a lone request, that costs about four system calls and two
//! context switches, just to poll the task once more.

use futures_util::task::AtomicWaker;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// The maximum number of consecutive polls. A task that is still awake after them really yields.
const POLLS_MAX: usize = 2;

/// The future is not being polled, so a wakeup has to go to the scheduler.
const IDLE: u8 = 0;
const POLLING: u8 = 1;
/// This bit is set by every wakeup, and cleared when a poll starts or ends.
const WOKEN: u8 = 2;

/// Wraps a future, and polls it again at once if it is woken during a poll.
pub(crate) struct Repoll<F> {
    future: Pin<Box<F>>,
    state: Arc<WakeState>,
    /// The waker that is passed to the future. It refers to `state`.
    waker: Waker,
}

struct WakeState {
    phase: AtomicU8,
    task: AtomicWaker,
}

impl Wake for WakeState {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        // This is always a write, so that the next poll sees everything that preceded the wakeup.
        if self.phase.fetch_or(WOKEN, Ordering::AcqRel) == IDLE {
            self.task.wake();
        }
    }
}

impl<F: Future> Repoll<F> {
    pub(crate) fn new(future: F) -> Self {
        let state = Arc::new(WakeState { phase: AtomicU8::new(IDLE), task: AtomicWaker::new() });
        Self { future: Box::pin(future), waker: Arc::clone(&state).into(), state }
    }
}

impl<F: Future> Future for Repoll<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let Self { future, state, waker } = self.get_mut();
        state.task.register(context.waker());
        for _ in 0..POLLS_MAX {
            state.phase.swap(POLLING, Ordering::AcqRel);
            let poll = future.as_mut().poll(&mut Context::from_waker(waker));
            if poll.is_ready() || state.phase.swap(IDLE, Ordering::AcqRel) == POLLING {
                return poll;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;
    use std::future::poll_fn;
    use std::sync::atomic::AtomicUsize;

    #[derive(Default)]
    struct Wakeups(AtomicUsize);

    impl Wake for Wakeups {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Polls a future that wakes itself in its first `self_wakes` polls. Returns the waker of each
    /// poll, and the wakeups that have reached the scheduler.
    fn poll_once(self_wakes: usize) -> (Vec<Waker>, Arc<Wakeups>) {
        let polls = RefCell::new(Vec::new());
        let mut task = Repoll::new(poll_fn(|context| {
            polls.borrow_mut().push(context.waker().clone());
            if polls.borrow().len() <= self_wakes {
                context.waker().wake_by_ref();
            }
            Poll::<()>::Pending
        }));
        let wakeups = Arc::new(Wakeups::default());
        let waker = Arc::clone(&wakeups).into();
        assert!(Pin::new(&mut task).poll(&mut Context::from_waker(&waker)).is_pending());
        (polls.take(), wakeups)
    }

    #[test]
    fn one_self_wake_is_absorbed_and_a_second_one_yields() {
        for (self_wakes, polls, wakeups) in [(0, 1, 0), (1, 2, 0), (2, 2, 1), (9, 2, 1)] {
            let (wakers, count) = poll_once(self_wakes);
            assert_eq!((wakers.len(), count.0.load(Ordering::Relaxed)), (polls, wakeups));
        }
    }

    #[tokio::test]
    async fn a_task_receives_every_wakeup_from_another_thread() {
        const MESSAGES: usize = 10_000;
        let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
        let thread =
            std::thread::spawn(move || (0..MESSAGES).try_for_each(|it| sender.blocking_send(it)));
        let receive = async {
            for expected in 0..MESSAGES {
                assert_eq!(receiver.recv().await, Some(expected));
            }
        };
        let timeout = std::time::Duration::from_secs(60);
        // Check the timeout first, because its own wakeup would hide a lost one.
        tokio::select! {
            biased;
            () = tokio::time::sleep(timeout) => panic!("a wakeup was lost"),
            () = Repoll::new(receive) => {}
        }
        thread.join().unwrap().unwrap();
    }

    #[test]
    fn a_wakeup_between_polls_reaches_the_scheduler() {
        for self_wakes in [0, 1] {
            let (wakers, count) = poll_once(self_wakes);
            wakers[0].wake_by_ref();
            assert_eq!(count.0.load(Ordering::Relaxed), 1);
        }
    }
}
