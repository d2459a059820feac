//! Simulates an application that registers a service, keeps a session, contends for a lock, writes
//! keys, and sometimes stops responding.
//!
//! The application trusts its session for twice the TTL, counted from the start of the last
//! acknowledged renewal. If the session depends on a check, that trust also ends at the first gap
//! between heartbeats, because a later heartbeat revives the check but not the session. The same
//! applies to the heartbeats of its host's agent.

use super::requests::{Requested, SessionSpec, check_of};
use crate::check::consul::{History, LockHold, Renewal};
use crate::params::Params;
use crate::world::World;
use api::consul::Reply;
use base::Time;
use base::prng::Prng;
use core::time::Duration;

const LOCKS: usize = 2;
const KEYS: u64 = 3;

/// A margin for log time, which is rounded to whole milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);

const NEVER: Time = Time(u64::MAX);

/// The phase of a caller.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Phase {
    Random,
    /// The caller only keeps its service and session alive.
    Calm,
    /// The caller must acquire its lock once more.
    LastLock,
    /// The caller has stopped, and lets its session and check expire.
    Done,
}

impl Phase {
    /// Describes the phase in a failure report.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Random => "sending random requests",
            Self::Calm => "winding down",
            Self::LastLock => "taking the final lock",
            Self::Done => "done",
        }
    }
}

/// A simulated Consul client application.
#[derive(Debug)]
pub(super) struct Caller {
    prng: Prng,
    pub(super) phase: Phase,
    lock: usize,
    /// The TTL of its sessions. Its checks use twice this TTL, so that both last equally long.
    ttl: Duration,
    /// The maximum clock drift. See [`Params::clocks`].
    drift: u32,
    service: Option<Service>,
    /// The services that no longer get heartbeats and still have to be deregistered.
    retired: Vec<u64>,
    session: Option<Session>,
    next_renewal: Time,
    unresponsive_until: Time,
    /// The earliest time at which its host's agent can be declared failed.
    host_lives_until: Time,
    /// The requests that are waiting to be sent.
    pub(super) outbox: Vec<Requested>,
}

#[derive(Debug)]
struct Service {
    id: u64,
    is_registered: bool,
    /// The earliest time at which its check can become critical. It is not extended after a gap,
    /// because the catalog may learn of the gap at any time.
    passes_until: Time,
}

#[derive(Debug)]
struct Session {
    terms: SessionSpec,
    /// The session ID, or `None` while the session is being created.
    id: Option<String>,
    lives_until: Time,
    lock: Lock,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Lock {
    Free,
    /// A request to acquire or release the lock is in flight.
    Changing,
    HeldSince(Time),
}

/// Returns the shortest simulated time in which a node's clock can advance by `time`. For `drift`,
/// see [`Params::clocks`].
pub(super) fn shortest_real_duration(time: Duration, drift: u32) -> Duration {
    (time * 1_000 / (1_000 + drift)).saturating_sub(ROUNDING)
}

impl Caller {
    pub(super) fn new(index: usize, mut prng: Prng, params: &Params) -> Self {
        // A heartbeat needs up to three requests, each of which takes two round trips.
        let least = params.tcp.as_ref().map_or(Duration::ZERO, |it| it.trip * 6);
        let ttl = prng.span(params.election / 2, params.election * 2).max(least);
        Self {
            prng,
            phase: Phase::Random,
            lock: index % LOCKS,
            ttl: Duration::from_millis(ttl.as_millis() as u64),
            drift: params.clocks as u32,
            service: None,
            retired: Vec::new(),
            session: None,
            next_renewal: Time::ZERO,
            unresponsive_until: Time::ZERO,
            host_lives_until: Time::ZERO,
            outbox: Vec::new(),
        }
    }

    pub(super) fn on_timer(&mut self, history: &mut History, world: &mut World) {
        let now = world.now();
        self.maybe_give_up(history, world);
        match self.phase {
            Phase::Done => return,
            Phase::Random if now < self.unresponsive_until => return,
            Phase::Random => self.act_randomly(history, world),
            Phase::Calm => self.release(now, history),
            Phase::LastLock => {
                self.release(now, history);
                self.acquire();
            }
        }
        // Replace a service whose heartbeats have had a gap.
        let has_lapsed = |it: &mut Service| it.is_registered && it.passes_until <= now;
        self.retired.extend(self.service.take_if(has_lapsed).map(|it| it.id));
        self.maybe_create_session(world);
        if self.next_renewal <= now {
            self.next_renewal = now + self.prng.span(self.ttl / 4, self.ttl);
            self.renew(world);
        }
    }

    fn act_randomly(&mut self, history: &mut History, world: &mut World) {
        let now = world.now();
        let key = self.prng.below(KEYS);
        match self.prng.below(200) {
            0 | 1 => self.unresponsive_until = now + self.prng.span(self.ttl, self.ttl * 3),
            2..=5 => self.abandon_session(now, history),
            6..=25 => {
                self.outbox
                    .extend(self.retired.pop().map(|service| Requested::Deregister { service }));
            }
            26..=45 => self.release(now, history),
            46..=119 => self.acquire(),
            120..=122 => self.outbox.push(Requested::Delete { key: None }),
            123..=134 => self.outbox.push(Requested::Delete { key: Some(key) }),
            // Use only a few values, so that some writes change nothing.
            135..=164 => self.outbox.push(Requested::Put { key, value: self.prng.below(4) }),
            _ => {}
        }
    }

    fn maybe_create_session(&mut self, world: &mut World) {
        if self.session.is_some() || self.host_lives_until <= world.now() {
            return;
        }
        let service = self.service.as_ref().filter(|it| world.now() < it.passes_until);
        let service = service.map(|it| it.id).filter(|_| self.prng.chance(1, 2));
        let has_ttl = service.is_none() || self.prng.chance(1, 2);
        let has_delay = self.prng.chance(3, 4);
        let terms = SessionSpec {
            name: world.number(),
            ttl: self.ttl * u32::from(has_ttl),
            service,
            lock_delay: self.prng.span(self.ttl / 4, self.ttl) * u32::from(has_delay),
            deletes_keys: self.prng.chance(1, 2),
        };
        self.session = Some(Session { terms, id: None, lives_until: NEVER, lock: Lock::Free });
        self.outbox.push(Requested::Create(terms));
    }

    /// Renews the session and the check, without waiting for earlier renewals.
    fn renew(&mut self, world: &mut World) {
        if let Some(Session { id: Some(id), terms, .. }) = &self.session {
            self.outbox.push(Requested::Renew { session: id.clone(), ttl: terms.ttl });
        }
        let new = || Service { id: world.number(), is_registered: false, passes_until: Time::ZERO };
        let Service { id: service, is_registered, .. } = *self.service.get_or_insert_with(new);
        let ttl = self.ttl * 2;
        let warns = self.prng.chance(1, 8);
        self.outbox.push(if is_registered {
            Requested::Heartbeat { service, ttl, warns }
        } else {
            Requested::Register { service, ttl }
        });
    }

    fn acquire(&mut self) {
        if let Some(Session { id: Some(id), lock: state @ Lock::Free, .. }) = &mut self.session {
            *state = Lock::Changing;
            self.outbox.push(Requested::Acquire { session: id.clone(), lock: self.lock });
        }
    }

    fn release(&mut self, until: Time, history: &mut History) {
        let Some(Session { id: Some(id), lock: state, .. }) = &mut self.session else { return };
        if let Lock::HeldSince(from) = *state {
            *state = Lock::Changing;
            history.holds.push(LockHold { lock: self.lock, from, until, delay: Duration::ZERO });
            self.outbox.push(Requested::Release { session: id.clone(), lock: self.lock });
        }
    }

    /// Gives up a session that may have expired. A session without a lock and without a heartbeat
    /// gap is kept, because a late renewal may still save it.
    fn maybe_give_up(&mut self, history: &mut History, world: &mut World) {
        let Some(session) = &self.session else { return };
        let service = self.service.as_ref().filter(|_| session.terms.service.is_some());
        let holds = matches!(session.lock, Lock::HeldSince(_));
        let lives_until = if holds { session.lives_until } else { NEVER };
        let until =
            service.map_or(NEVER, |it| it.passes_until).min(lives_until).min(self.host_lives_until);
        if until <= world.now() {
            world.counts.expired_holders += u64::from(holds);
            self.abandon_session(until, history);
        }
    }

    /// Destroys the session or lets it expire. Any service that the session depends on is also
    /// given up.
    fn abandon_session(&mut self, until: Time, history: &mut History) {
        let Some(Session { terms, id, lock, .. }) = self.session.take() else { return };
        if let Lock::HeldSince(from) = lock {
            let delay = shortest_real_duration(terms.lock_delay, self.drift);
            history.holds.push(LockHold { lock: self.lock, from, until, delay });
        }
        if terms.service.is_some() {
            self.retired.extend(self.service.take().map(|it| it.id));
        }
        if self.phase != Phase::Done && self.prng.chance(1, 2) {
            self.outbox.extend(id.map(|session| Requested::Destroy { session }));
        }
    }

    /// Handles the reply to a request that was sent at `sent`.
    pub(super) fn on_reply(
        &mut self,
        requested: &Requested,
        sent: Time,
        reply: &Reply,
        history: &mut History,
        world: &mut World,
    ) {
        self.maybe_give_up(history, world);
        let now = world.now();
        let is_ok = reply.status == 200;
        match requested {
            Requested::Create(terms) => {
                let id = String::from_utf8_lossy(&reply.body).split('"').nth(3).map(String::from);
                let id = id.filter(|_| is_ok);
                match self.session.as_mut().filter(|it| it.terms == *terms) {
                    Some(session) if is_ok => session.id.clone_from(&id),
                    Some(_) => self.session = None,
                    None => {}
                }
                id.iter().for_each(|id| self.on_renewed(id, sent, terms.ttl, history));
            }
            Requested::Renew { session, ttl } if is_ok => {
                self.on_renewed(session, sent, *ttl, history)
            }
            Requested::Renew { session, .. } if reply.status == 404 && self.has(session) => {
                world.counts.sessions_expired += 1;
                self.abandon_session(now, history);
            }
            Requested::Acquire { session, .. } if self.has(session) => {
                self.on_acquire(is_ok && reply.body == "true", now, history);
            }
            Requested::Release { session, .. } if self.has(session) && is_ok => {
                self.set_lock(Lock::Free)
            }
            // The release may still take effect at any time.
            Requested::Release { session, .. } if self.has(session) => {
                self.abandon_session(now, history)
            }
            Requested::Register { service, ttl } | Requested::Heartbeat { service, ttl, .. }
                if is_ok =>
            {
                let until = sent + shortest_real_duration(*ttl, self.drift);
                let own = self.service.as_mut().filter(|it| it.id == *service);
                if let Some(own) = own.filter(|it| !it.is_registered || now < it.passes_until) {
                    history.renewals.push(Renewal { id: check_of(*service), from: now, until });
                    own.is_registered = true;
                    own.passes_until = until;
                }
            }
            _ => {}
        }
    }

    /// Records that the servers have accepted a heartbeat from this caller's agent.
    pub(super) fn on_host_heard(&mut self, until: Time, history: &mut History, world: &mut World) {
        self.maybe_give_up(history, world);
        self.host_lives_until = self.host_lives_until.max(until);
    }

    /// Restarts the caller without its session after its host reboots. It waits for the host's
    /// agent before creating a new session.
    pub(super) fn on_reboot(&mut self, history: &mut History, world: &mut World) {
        self.host_lives_until = self.host_lives_until.min(world.now());
        let queued = self.outbox.len();
        self.maybe_give_up(history, world);
        // A dead process cannot destroy its session.
        self.outbox.truncate(queued);
        self.outbox.retain(|it| !matches!(it, Requested::Create(_)));
    }

    fn has(&self, id: &str) -> bool {
        self.session.as_ref().is_some_and(|it| it.id.as_deref() == Some(id))
    }

    fn set_lock(&mut self, lock: Lock) {
        self.session.iter_mut().for_each(|it| it.lock = lock);
    }

    fn on_renewed(&mut self, id: &str, sent: Time, ttl: Duration, history: &mut History) {
        let until =
            if ttl.is_zero() { NEVER } else { sent + shortest_real_duration(ttl * 2, self.drift) };
        history.renewals.push(Renewal { id: id.into(), from: Time::ZERO, until });
        if let Some(own) = self.session.as_mut().filter(|it| it.id.as_deref() == Some(id)) {
            own.lives_until =
                if own.lives_until == NEVER { until } else { own.lives_until.max(until) };
        }
    }

    fn on_acquire(&mut self, is_granted: bool, now: Time, history: &mut History) {
        if !is_granted || self.session.as_ref().is_none_or(|it| it.lives_until <= now) {
            return self.set_lock(Lock::Free);
        }
        self.set_lock(Lock::HeldSince(now));
        if self.phase == Phase::LastLock {
            self.phase = Phase::Done;
            self.abandon_session(now, history);
        }
    }
}
