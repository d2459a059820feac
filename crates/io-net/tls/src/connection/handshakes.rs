//! Runs TLS handshakes on dedicated threads, sharing CPU time fairly between remote addresses.
//!
//! An unauthenticated client can present a certificate chain that is expensive to verify. rustls
//! verifies the chain while the handshake future is being polled, so each poll runs on this pool as
//! a separate *step*. A handshake does not occupy a thread between steps.
//!
//! Wrapping `spawn_blocking` in semaphores would be simpler, but a thread would then sit idle after
//! each step until the busy runtime polled the next waiter.

use crate::config::options::Role;
use parking_lot::{Condvar, Mutex};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv6Addr};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, Wake, Waker};
use std::thread;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, oneshot};

type HandshakeStep = Box<dyn FnOnce() + Send>;

/// The unit of fair sharing: an IPv4 address or an IPv6 /64 prefix, since a single machine can
/// usually use any address in its /64. `None` represents a Unix socket.
type RemoteAddress = Option<IpAddr>;

/// A thread pool for handshakes. Each pending handshake has at most one queued step, so the
/// listeners' connection limits also bound the queue.
#[derive(Default)]
pub(super) struct Handshakes {
    threads_max: usize,
    next_number: AtomicU64,
    queue: Mutex<StepQueue>,
    has_turns: Condvar,
}

#[derive(Default)]
struct StepQueue {
    /// The queued steps for each address, keyed by handshake number. The oldest handshake runs
    /// first, so that some handshakes still finish before their timeout under overload.
    steps: BTreeMap<RemoteAddress, BTreeMap<u64, HandshakeStep>>,
    /// The addresses in `steps` that no thread is currently serving. This ensures that an address
    /// never uses more than one thread.
    turns: BTreeSet<AddressTurn>,
    /// The highest `used` value that has been served. A new address starts at this value, so it
    /// cannot accumulate credit while idle.
    used: Duration,
    threads: usize,
}

/// An address's position in the queue. The address that has used the least time goes next
/// (start-time fair queueing). With round-robin scheduling, every cheap step could have to wait for
/// an expensive step from each other address.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct AddressTurn {
    used: Duration,
    address: RemoteAddress,
}

impl StepQueue {
    fn push(&mut self, address: RemoteAddress, number: u64, step: HandshakeStep) {
        if !self.steps.contains_key(&address) {
            self.turns.insert(AddressTurn { used: self.used, address });
        }
        self.steps.entry(address).or_default().insert(number, step);
    }

    /// Removes the next step to run. The caller must hand the turn back with [`Self::charge`].
    fn pop(&mut self) -> Option<(AddressTurn, HandshakeStep)> {
        loop {
            let turn = self.turns.pop_first()?;
            self.used = self.used.max(turn.used);
            if let Some((_, step)) = self.steps.get_mut(&turn.address).and_then(BTreeMap::pop_first)
            {
                return Some((turn, step));
            }
            self.steps.remove(&turn.address);
        }
    }

    fn charge(&mut self, turn: AddressTurn, took: Duration) {
        // With several threads, a busy address can fall behind `self.used` even though it ran
        // continuously. Do not let it build up credit that way.
        self.turns.insert(AddressTurn { used: self.used.max(turn.used + took), ..turn });
    }
}

impl Handshakes {
    /// Returns the process-wide pool for a role. The pools are separate so that load on the client
    /// port cannot prevent peers from connecting.
    pub(super) fn of(role: Role) -> &'static Self {
        static POOLS: LazyLock<[Handshakes; 3]> = LazyLock::new(|| {
            let threads_max = thread::available_parallelism().map_or(1, |it| it.get().div_ceil(2));
            std::array::from_fn(|_| Handshakes { threads_max, ..Handshakes::default() })
        });
        let [server, peer, client] = &*POOLS;
        match role {
            Role::Server { .. } => server,
            Role::Peer | Role::UnverifiedPeer => peer,
            Role::Client { .. } => client,
        }
    }

    /// Returns the number of handshakes waiting for a thread.
    pub(super) fn waiting(&self) -> usize {
        self.queue.lock().steps.values().map(BTreeMap::len).sum()
    }

    /// Runs a handshake with `remote` to completion. Fails if the handshake panics or if no thread
    /// can be started.
    pub(super) async fn run<T: Send + 'static>(
        &'static self,
        remote: Option<IpAddr>,
        handshake: impl Future<Output = T> + Send + 'static,
    ) -> io::Result<T> {
        let address = remote.map(|it| match it.to_canonical() {
            IpAddr::V6(it) => Ipv6Addr::from_bits(it.to_bits() >> 64 << 64).into(),
            it => it,
        });
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let queued = QueuedHandshake { pool: self, address, number };
        let readiness = Arc::new(SocketWaker::default());
        let mut handshake = Box::pin(handshake);
        loop {
            let waker = Waker::from(Arc::clone(&readiness));
            let (sender, polled) = oneshot::channel();
            queued.enqueue(Box::new(move || {
                let poll = handshake.as_mut().poll(&mut Context::from_waker(&waker));
                let _ = sender.send((poll, handshake));
            }))?;
            match polled.await.map_err(|_| io::Error::other("the TLS handshake panicked"))? {
                (Poll::Ready(outcome), _) => return Ok(outcome),
                (Poll::Pending, unfinished) => handshake = unfinished,
            }
            readiness.0.notified().await;
        }
    }

    fn serve(&self) {
        let mut queue = self.queue.lock();
        loop {
            let Some((turn, step)) = queue.pop() else {
                self.has_turns.wait(&mut queue);
                continue;
            };
            drop(queue);
            let began = Instant::now();
            let _ = catch_unwind(AssertUnwindSafe(step));
            queue = self.queue.lock();
            queue.charge(turn, began.elapsed());
        }
    }
}

/// A handshake's entry in the queue. Dropping it removes any queued step, which closes the socket.
struct QueuedHandshake {
    pool: &'static Handshakes,
    address: RemoteAddress,
    number: u64,
}

impl QueuedHandshake {
    fn enqueue(&self, step: HandshakeStep) -> io::Result<()> {
        let Self { pool, address, number } = *self;
        let mut queue = pool.queue.lock();
        if !queue.steps.contains_key(&address) {
            if queue.threads < pool.threads_max.min(queue.steps.len() + 1) {
                match thread::Builder::new().name("handshakes".into()).spawn(|| pool.serve()) {
                    Ok(_) => queue.threads += 1,
                    Err(why) if queue.threads == 0 => return Err(why),
                    Err(_) => {}
                }
            }
            pool.has_turns.notify_one();
        }
        queue.push(address, number, step);
        Ok(())
    }
}

impl Drop for QueuedHandshake {
    fn drop(&mut self) {
        if let Some(steps) = self.pool.queue.lock().steps.get_mut(&self.address) {
            steps.remove(&self.number);
        }
    }
}

/// A waker that is notified when the socket is ready for the handshake to continue.
#[derive(Default)]
struct SocketWaker(Notify);

impl Wake for SocketWaker {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use std::sync::mpsc;

    fn pool(threads_max: usize) -> &'static Handshakes {
        Box::leak(Box::new(Handshakes { threads_max, ..Handshakes::default() }))
    }

    /// Queues `work`. It stays queued until the returned value is dropped.
    fn start(
        pool: &'static Handshakes,
        address: &str,
        work: impl FnOnce() + Send + 'static,
    ) -> impl Sized {
        let mut run = Box::pin(pool.run(address.parse().ok(), async { work() }));
        let _ = run.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        run
    }

    /// Simulates an expensive chain by occupying a thread until the returned value is dropped.
    pub(crate) fn occupy(pool: &'static Handshakes, address: &str) -> mpsc::Sender<()> {
        let (release, released) = mpsc::channel();
        let (begin, begun) = mpsc::channel();
        let _run = start(pool, address, move || {
            begin.send(()).unwrap();
            let _ = released.recv();
        });
        begun.recv().unwrap();
        release
    }

    #[test]
    fn addresses_share_time_fairly_and_new_ones_have_no_credit() {
        let [cheap, expensive] = ["10.0.0.1", "10.0.0.2"].map(|it| it.parse().ok());
        let mut queue = StepQueue::default();
        let mut costs = Vec::new();
        for (address, served) in [(expensive, 2), (cheap, 9)] {
            (0..10).for_each(|number| queue.push(address, number, Box::new(|| {})));
            for _ in 0..served {
                let (turn, _) = queue.pop().unwrap();
                let cost = if turn.address == cheap { 1 } else { 3 };
                queue.charge(turn, Duration::from_secs(cost));
                costs.push(cost);
            }
        }
        assert_eq!(costs, [3, 3, 1, 1, 1, 1, 3, 1, 1, 1, 3]);
    }

    #[test]
    fn an_address_gets_one_thread_and_a_cancelled_handshake_leaves_the_queue() {
        let pool = pool(2);
        let _busy = occupy(pool, "1::1");
        let second = start(pool, "1::2", || {});
        let _other = occupy(pool, "2::1");
        let third = start(pool, "10.0.0.3", || {});
        assert_eq!(pool.waiting(), 2);
        assert_eq!(pool.queue.lock().threads, 2);
        drop((second, third));
        assert_eq!(pool.waiting(), 0);
    }

    #[tokio::test]
    async fn a_stalled_or_panicking_handshake_does_not_consume_a_thread() {
        let pool = pool(1);
        tokio::select! {
            biased;
            _ = pool.run(None, std::future::pending::<()>()) => unreachable!(),
            failed = pool.run::<()>(None, async { panic!("on purpose") }) => assert!(failed.is_err()),
        }
        pool.run(None, async {}).await.unwrap();
    }
}
