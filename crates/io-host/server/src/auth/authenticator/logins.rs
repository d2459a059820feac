//! Hashes and verifies passwords in the background, with rate limits.
//!
//! A check deliberately takes about 50 ms of CPU, to slow down attacks on stolen hashes. Concurrent
//! checks are therefore limited, and repeated failures delay the next attempt.

use crate::os::clock;
use api::etcd::error::{Code, Status};
use base::ChunkId;
use base::checksum::content_id;
use base::limits::USER_NAME_BYTES_MAX;
use bytes::Bytes;
use config::PASSWORD_BYTES_MAX;
use ingress::network::Network;
use ingress::task::Workers;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep_until};

/// Limits on concurrent hash computations, on queued logins, and on queued logins per address.
const HASHES_AT_ONCE: usize = 1;
const WAITING_MAX: usize = 1024;
const WAITING_PER_ADDRESS_MAX: usize = 256;

/// After this many failed logins for a user from one address, attempts are limited to one per
/// `PAUSE`.
const FREE_FAILURES: u32 = 5;
const PAUSE: Duration = Duration::from_secs(1);
/// How long an attempt may wait behind other attempts for the same user.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// Maximum number of (user, address) pairs whose failures are tracked.
const FAILURES_MAX: usize = 16_384;

/// The lifetime of an entry in the cache of password checks. `CACHE_ENTRIES_MAX` is the capacity of
/// the cache.
const CACHE_TTL: Duration = Duration::from_secs(600);
const CACHE_ENTRIES_MAX: usize = 16_384;

/// Controls whether the result of a password check is cached.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Memory {
    /// Do not cache the result. The client receives a token, so it rarely logs in.
    Forget,
    /// Cache the result. The client sends its password on every connection, and all such clients
    /// reconnect at once when a node restarts.
    Remember,
}

/// A login attempt.
pub(crate) struct Attempt<'a> {
    pub(crate) name: &'a str,
    pub(crate) password: String,
    pub(crate) memory: Memory,
}

/// The reason why a login failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum LoginError {
    /// The password is wrong, or the user does not exist.
    WrongPassword,
    /// The user has no password.
    NoPassword,
    /// The password cannot be checked at the moment.
    Undecided(Status),
}

impl From<Status> for LoginError {
    fn from(why: Status) -> Self {
        Self::Undecided(why)
    }
}

impl From<LoginError> for Status {
    fn from(why: LoginError) -> Self {
        match why {
            LoginError::WrongPassword => Self::AUTH_FAILED,
            LoginError::NoPassword => Self::NO_PASSWORD_USER,
            LoginError::Undecided(why) => why,
        }
    }
}

/// The user and source network under which failed logins are counted.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct ThrottleKey {
    name: String,
    from: Network,
}

/// Hashes and checks passwords.
#[derive(Debug)]
pub(crate) struct Logins {
    cost: u32,
    workers: Workers,
    waiting: Semaphore,
    /// Each address runs one check at a time, so that it cannot starve the others.
    queues: Mutex<HashMap<Network, AddressQueue>>,
    failures: Mutex<HashMap<ThrottleKey, Failures>>,
    /// Cached check results with their timestamps, keyed by a hash of the user name, the stored
    /// password hash and the submitted password.
    remembered: Mutex<HashMap<ChunkId, (bool, Instant)>>,
    salt: u64,
}

/// The pending logins from one address.
#[derive(Debug)]
struct AddressQueue {
    turn: Arc<Semaphore>,
    waiting: usize,
}

/// One login's position in an [`AddressQueue`].
struct QueueSlot<'a> {
    logins: &'a Logins,
    from: Network,
    turn: Arc<Semaphore>,
    _waits: SemaphorePermit<'a>,
}

#[derive(Clone, Copy, Debug)]
struct Failures {
    count: u32,
    /// The earliest time of the next attempt.
    until: Instant,
}

impl Logins {
    pub(crate) fn new(cost: u32, threads: Handle) -> Self {
        let waiting = Semaphore::new(WAITING_MAX);
        Self {
            cost,
            workers: Workers::new(threads, HASHES_AT_ONCE),
            waiting,
            queues: Default::default(),
            failures: Default::default(),
            remembered: Default::default(),
            salt: clock::random(),
        }
    }

    /// Hashes a new password. The caller must already be authorized.
    pub(crate) async fn hash(&self, password: String) -> Result<Bytes, Status> {
        if password.len() > PASSWORD_BYTES_MAX {
            return Err(Status::PASSWORD_TOO_LONG);
        }
        let cost = self.cost;
        let hash =
            self.workers.run(move || bcrypt::hash(password, cost)).await.ok_or(Status::STOPPED)?;
        hash.map(Bytes::from).map_err(|why| broken(&why))
    }

    /// Returns true if `hash` belongs to `password`. Only for trusted callers, since it is not rate
    /// limited.
    pub(crate) async fn is_password(&self, password: String, hash: Bytes) -> bool {
        password.len() <= PASSWORD_BYTES_MAX && self.verify(password, Some(hash)).await == Ok(true)
    }

    /// Verifies a password. `hash` is `None` if the user does not exist.
    pub(crate) async fn check(
        &self,
        Attempt { name, password, memory }: Attempt<'_>,
        from: IpAddr,
        hash: Option<Bytes>,
    ) -> Result<(), LoginError> {
        if name.len() > USER_NAME_BYTES_MAX || password.len() > PASSWORD_BYTES_MAX {
            return Err(LoginError::WrongPassword);
        }
        let from = Network::from(from);
        let who = ThrottleKey { name: name.to_owned(), from };
        let slot = self.enqueue(from)?;
        let _turn = self.await_turn(&who, &slot).await?;
        let parts = [name.as_bytes(), hash.as_deref().unwrap_or_default(), password.as_bytes()];
        let key = content_id(format!("{} {parts:?}", self.salt).as_bytes());
        let known = self.remembered.lock().get(&key).copied();
        let is_right =
            match known.filter(|(_, at)| memory == Memory::Remember && at.elapsed() < CACHE_TTL) {
                Some((is_right, _)) => is_right,
                None => {
                    // Count a failure up front. A client that disconnects early has still learned that
                    // its guess was not in the cache.
                    self.fail(who.clone());
                    let is_right = self.verify(password, hash).await?;
                    if memory == Memory::Remember {
                        self.remember(key, is_right);
                    }
                    is_right
                }
            };
        is_right.then(|| _ = self.failures.lock().remove(&who)).ok_or(LoginError::WrongPassword)
    }

    /// Applies the login rate limit to a proof that was verified elsewhere. The caller may reveal
    /// the result to the client only if this returns `Ok`.
    pub(crate) async fn limit_proof(
        &self,
        name: &str,
        from: IpAddr,
        is_right: bool,
    ) -> Result<(), Status> {
        let from = Network::from(from);
        // Use a separate counter, because a valid proof must not reset the failure count of the
        // user's password.
        let who = ThrottleKey { name: format!("\0{:?}", content_id(name.as_bytes())), from };
        let record = || {
            if is_right { _ = self.failures.lock().remove(&who) } else { self.fail(who.clone()) }
        };
        // A proof needs no hashing, so it only has to queue while it is being throttled.
        if self.pause(&who) <= Instant::now() {
            record();
        } else {
            let slot = self.enqueue(from)?;
            let _turn = self.await_turn(&who, &slot).await?;
            record();
        }
        Ok(())
    }

    async fn await_turn<'a>(
        &self,
        who: &ThrottleKey,
        slot: &'a QueueSlot<'_>,
    ) -> Result<SemaphorePermit<'a>, Status> {
        let end = Instant::now() + WAIT_MAX;
        loop {
            let until = self.pause(who);
            if until > end {
                return Err(Status::TOO_MANY_LOGINS);
            }
            sleep_until(until).await;
            let turn = slot.turn.acquire().await.map_err(|_| Status::STOPPED)?;
            // Other attempts may have failed in the meantime.
            if self.pause(who) <= Instant::now() {
                return Ok(turn);
            }
        }
    }

    async fn verify(&self, password: String, hash: Option<Bytes>) -> Result<bool, Status> {
        let cost = self.cost;
        let same = move || match hash {
            Some(hash) => bcrypt::verify(password, &String::from_utf8_lossy(&hash)),
            // Spend the same time, so that timing does not reveal which users exist.
            None => bcrypt::hash(password, cost).map(|_| false),
        };
        self.workers.run(same).await.ok_or(Status::STOPPED)?.map_err(|why| broken(&why))
    }

    /// Caches the result of a check. If the cache is full, wrong passwords and expired entries are
    /// evicted, so that guesses cannot displace correct passwords.
    fn remember(&self, key: ChunkId, is_right: bool) {
        let mut remembered = self.remembered.lock();
        if remembered.len() >= CACHE_ENTRIES_MAX {
            remembered.retain(|_, (is_right, at)| *is_right && at.elapsed() < CACHE_TTL);
        }
        if remembered.len() < CACHE_ENTRIES_MAX {
            remembered.insert(key, (is_right, Instant::now()));
        }
    }

    /// Returns the earliest time of the next attempt for this user and address.
    fn pause(&self, who: &ThrottleKey) -> Instant {
        self.failures.lock().get(who).map_or_else(Instant::now, |failures| failures.until)
    }

    fn fail(&self, who: ThrottleKey) {
        let now = Instant::now();
        let mut failures = self.failures.lock();
        if failures.len() >= FAILURES_MAX {
            failures.retain(|_, it| now < it.until + PAUSE);
        }
        if failures.len() < FAILURES_MAX {
            let entry = failures.entry(who).or_insert(Failures { count: 0, until: now });
            entry.count += 1;
            entry.until = if entry.count < FREE_FAILURES { now } else { now + PAUSE };
        }
    }

    /// Joins the login queue for this address. Fails if the queue is full.
    fn enqueue(&self, from: Network) -> Result<QueueSlot<'_>, Status> {
        let waits = self.waiting.try_acquire().map_err(|_| Status::TOO_MANY_LOGINS)?;
        let mut queues = self.queues.lock();
        let new = || AddressQueue { turn: Arc::new(Semaphore::new(1)), waiting: 0 };
        let queue = queues.entry(from).or_insert_with(new);
        if queue.waiting >= WAITING_PER_ADDRESS_MAX {
            return Err(Status::TOO_MANY_LOGINS);
        }
        queue.waiting += 1;
        Ok(QueueSlot { logins: self, from, turn: Arc::clone(&queue.turn), _waits: waits })
    }
}

impl Drop for QueueSlot<'_> {
    fn drop(&mut self) {
        let mut queues = self.logins.queues.lock();
        if let Some(queue) = queues.get_mut(&self.from) {
            queue.waiting -= 1;
            if queue.waiting == 0 {
                queues.remove(&self.from);
            }
        }
    }
}

fn broken(why: &bcrypt::BcryptError) -> Status {
    Status::new(Code::Internal, format!("failed to hash the password: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::TryFutureExt;
    use futures_util::future::join_all;

    #[tokio::test]
    async fn only_the_correct_password_passes_and_guesses_are_throttled() {
        let logins = Logins::new(4, Handle::current());
        let hash = logins.hash("s3cret \u{1f511}".into()).await.expect("a hash");
        let attempts = std::cell::Cell::new(0_u16);
        let check = |name: &'static str, password: &str, hash: Option<&Bytes>| {
            let password = password.to_owned();
            let hash = hash.cloned();
            // Each attempt comes from another address of one IPv6 network.
            let logins = &logins;
            let from = [0x2001, 0xdb8, 0, 0, 0, 0, 0, attempts.replace(attempts.get() + 1)];
            let attempt = Attempt { name, password, memory: Memory::Forget };
            async move { logins.check(attempt, from.into(), hash).await.map_err(Status::from) }
        };
        assert_eq!(check("ann", "s3cret \u{1f511}", Some(&hash)).await, Ok(()));
        assert!(logins.hash("x".repeat(PASSWORD_BYTES_MAX)).await.is_ok());
        let long = "x".repeat(PASSWORD_BYTES_MAX + 1);
        assert_eq!(logins.hash(long).await, Err(Status::PASSWORD_TOO_LONG));
        for _ in 0..FREE_FAILURES {
            assert_eq!(check("ann", "secret", Some(&hash)).await, Err(Status::AUTH_FAILED));
        }
        // The correct password waits briefly behind the guesses, one of which is checked meanwhile.
        let guesses = (0..100).map(|_| check("ann", "guess", Some(&hash)));
        let mut rejected = join_all(guesses).await;
        rejected.retain(|it| *it == Err(Status::TOO_MANY_LOGINS));
        assert!(rejected.len() > 90, "{}", rejected.len());
        assert_eq!(check("ann", "s3cret \u{1f511}", Some(&hash)).await, Ok(()));
        assert_eq!(check("bob", "s3cret \u{1f511}", None).await, Err(Status::AUTH_FAILED));
        assert_eq!(check("eve", "s3cret \u{1f511}", Some(&hash)).await, Ok(()), "not throttled");
    }

    /// Regression test: clients that reconnected at the same time queued for password hashing until
    /// their sessions expired.
    #[tokio::test]
    async fn cached_password_skips_hashing_and_an_abandoned_guess_counts() {
        let logins = Logins::new(4, Handle::current());
        let old = logins.hash("right".into()).await.ok();
        let new = logins.hash("new".into()).await.ok();
        let from = IpAddr::from([10, 0, 0, 1]);
        let check = |password: &str, hash: &Option<Bytes>| {
            let attempt =
                Attempt { name: "ann", password: password.into(), memory: Memory::Remember };
            logins.check(attempt, from, hash.clone()).map_err(Status::from)
        };
        assert_eq!(
            (check("wrong", &old).await, check("right", &old).await),
            (Err(Status::AUTH_FAILED), Ok(()))
        );
        // This keeps the only worker busy until the test ends.
        let (_end, ended) = std::sync::mpsc::channel::<()>();
        assert!(
            futures_util::FutureExt::now_or_never(logins.workers.run(move || ended.recv()))
                .is_none()
        );
        for _ in 0..2 * FREE_FAILURES {
            assert_eq!(check("wrong", &old).await, Err(Status::AUTH_FAILED));
        }
        assert_eq!(check("right", &old).await, Ok(()));
        // The user's password has changed.
        assert!(
            tokio::time::timeout(Duration::from_millis(20), check("right", &new)).await.is_err()
        );
        assert_eq!(logins.failures.lock().len(), 1);
    }

    /// Regression test: SASL logins were not throttled, so 1,000 wrong passwords could be tried in
    /// eight seconds.
    #[tokio::test(start_paused = true)]
    async fn failed_proofs_throttle_the_next_attempt_even_if_it_is_valid() {
        let logins = Logins::new(4, Handle::current());
        let from = IpAddr::from([10, 0, 0, 1]);
        let start = Instant::now();
        for _ in 0..FREE_FAILURES {
            logins.limit_proof("root", from, false).await.unwrap();
        }
        logins.limit_proof("other", from, true).await.unwrap();
        assert_eq!(start.elapsed(), Duration::ZERO);
        logins.limit_proof("root", from, true).await.unwrap();
        assert_eq!(start.elapsed(), PAUSE);
    }
}
