//! Simulates an application with a ZooKeeper session. It pipelines random requests, contends for
//! the lock, moves between nodes, and sometimes stops responding.

use super::link::{Link, Outbound};
use super::lock::LockRecipe;
use super::requests;
use super::session::{Received, Session};
use super::wire::Input;
use crate::check::zookeeper::{Call, History, Requested};
use crate::params::Params;
use crate::record::Violation;
use crate::world::World;
use api::zookeeper::Peer;
use base::prng::Prng;
use base::{Revision, Time};
use bytes::Bytes;
use core::time::Duration;
use node::event::ConnectionId;
use zookeeper::{Code, Outcome};

const IN_FLIGHT_MAX: usize = 24;

/// The maximum delay from a node to a client is the session timeout divided by this. The leader
/// allows for an eighth of the timeout, and a clock drift of 5% uses up more than half of that
/// allowance.
const DELAY_DIVISOR: u32 = 25;

/// A simulated ZooKeeper client application.
#[derive(Debug)]
pub(super) struct Client {
    prng: Prng,
    pub(super) phase: Phase,
    session: Session,
    lock: LockRecipe,
    /// The index of the lock recipe's pending request among the connection's calls.
    lock_call: Option<usize>,
    /// The time until which the client sends nothing, not even pings.
    unresponsive_until: Time,
    /// The time until which the client sends no random requests.
    idle_until: Time,
    /// The last znode that the client created.
    created: Option<Bytes>,
}

/// The phase of a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Phase {
    Random,
    /// The client only keeps its session alive, and finishes any attempt to acquire the lock.
    Calm,
    /// The client has held the lock this many times, and must acquire it once more.
    LastLock(usize),
    /// The client syncs to receive any outstanding events, and then lets its session expire.
    LastSync,
    Done,
}

impl Phase {
    /// Describes the phase in a failure report.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Random => "sending random requests",
            Self::Calm => "winding down",
            Self::LastLock(_) => "taking the final lock",
            Self::LastSync => "running the final sync",
            Self::Done => "done",
        }
    }
}

impl Client {
    pub(super) fn new(index: usize, mut prng: Prng, params: &Params) -> Self {
        // A session renewal needs two round trips, which must fit within a third of the timeout.
        let least = params.tcp.as_ref().map_or(Duration::ZERO, |it| it.trip * 6);
        let election = params.election;
        let timeout_ms = prng.span(election * 2, election * 5).max(least).as_millis() as u64;
        Self {
            prng,
            phase: Phase::Random,
            session: Session::new(index, Duration::from_millis(timeout_ms)),
            lock: LockRecipe::default(),
            lock_call: None,
            unresponsive_until: Time::ZERO,
            idle_until: Time::ZERO,
            created: None,
        }
    }

    /// Makes the client acquire the lock once more, and then stop.
    pub(super) const fn finish(&mut self) {
        self.phase = Phase::LastLock(self.lock.holds.len());
    }

    /// Adds the client's observations to the history.
    pub(super) fn add_to(&mut self, history: &mut History) {
        history.connections.append(&mut self.session.past);
        history.holds.append(&mut self.lock.holds);
    }

    fn link(&mut self) -> Option<&mut Link> {
        self.session.connection.as_mut().map(|it| &mut it.link)
    }

    pub(super) fn has(&self, id: ConnectionId) -> bool {
        self.session.connection.as_ref().is_some_and(|it| it.link.id == id)
    }

    /// Performs the client's next action, and returns the delay until the one after it. `newest` is
    /// the highest zxid that any client has received.
    pub(super) fn on_timer(&mut self, newest: Revision, world: &mut World) -> Duration {
        self.maybe_time_out(world);
        if self.phase == Phase::Random && world.now() < self.unresponsive_until {
            // The client's process is paused.
        } else if self.session.is_connected() {
            self.act(newest, world);
            self.run_recipe(newest, world);
            self.session.maybe_ping(world);
        } else if self.session.connection.is_none() {
            self.connect(newest, world);
        }
        self.prng.span(Duration::ZERO, world.params.election / 10)
    }

    fn maybe_time_out(&mut self, world: &mut World) {
        if self.session.deadline().is_some_and(|it| it <= world.now()) {
            self.disconnect(world);
        }
    }

    fn connect(&mut self, newest: Revision, world: &mut World) {
        let Some(node) = self.prng.pick(&world.up()).copied() else { return };
        let divisor = DELAY_DIVISOR * if self.prng.chance(1, 4) { 1 } else { 20 };
        let delay = self.prng.span(Duration::ZERO, self.session.timeout / divisor);
        let random = [(); 2].map(|()| u128::from(self.prng.next()).to_le_bytes());
        let address = [10, 0, 0, self.session.client as u8].into();
        let peer = Peer { address, subjects: Vec::new(), random, needs_user: false };
        let link = Link::open(node, peer, delay, world);
        self.session.connect(link, newest, world);
    }

    fn disconnect(&mut self, world: &mut World) {
        self.lock.on_disconnected(self.session.disconnect(world));
        self.lock_call = None;
    }

    fn act(&mut self, newest: Revision, world: &mut World) {
        if self.phase == Phase::Random {
            return self.act_randomly(newest, world);
        }
        self.lock.release(world.now());
        match self.phase {
            Phase::LastLock(before) if self.lock.holds.len() == before => self.lock.acquire(),
            Phase::LastLock(_) if self.lock.is_idle() && self.session.in_flight() == 0 => {
                self.phase = Phase::LastSync;
            }
            Phase::LastSync if self.session.in_flight() == 0 => {
                self.session.send(Requested::Sync, newest, world);
            }
            _ => {}
        }
    }

    fn act_randomly(&mut self, newest: Revision, world: &mut World) {
        let now = world.now();
        let timeout = self.session.timeout;
        match self.prng.below(500) {
            0..=3 => self.disconnect(world),
            4 | 5 => self.link().into_iter().for_each(Link::cut),
            6 => {
                // The old node is not notified that the client has moved.
                self.link().into_iter().for_each(Link::cut);
                self.disconnect(world);
            }
            7..=10 => self.unresponsive_until = now + self.prng.span(timeout / 2, timeout * 2),
            11 => self.idle_until = now + self.prng.span(timeout / 2, timeout * 2),
            12 => {
                self.lock.on_session_ended(now);
                self.lock_call = None;
                self.session.send(Requested::Close, newest, world);
            }
            13..=60 => self.lock.acquire(),
            61..=200 => self.lock.release(now),
            201.. if self.idle_until <= now && self.prng.chance(60, 100) => {
                self.send_burst(newest, world)
            }
            _ => {}
        }
    }

    fn send_burst(&mut self, newest: Revision, world: &mut World) {
        let count = if self.prng.chance(1, 4) { 1 } else { self.prng.between(2, 24) as usize };
        let write_share = self.prng.between(1, 3);
        for _ in 0..count.min(IN_FLIGHT_MAX.saturating_sub(self.session.in_flight())) {
            let requested = if self.prng.chance(write_share, 5) {
                requests::write(&mut self.prng, &mut self.created)
            } else {
                requests::read(&mut self.prng)
            };
            self.session.send(requested, newest, world);
        }
    }

    fn run_recipe(&mut self, newest: Revision, world: &mut World) {
        let is_awake = self.phase != Phase::Random || self.unresponsive_until <= world.now();
        if is_awake
            && self.session.is_connected()
            && let Some(requested) = self.lock.next_request(self.session.id)
        {
            self.lock_call = self.session.send(requested, newest, world);
        }
    }

    /// Forwards frames from the node to the client. The client is not always notified when the
    /// connection closes.
    pub(super) fn on_sent(&mut self, mut outbound: Outbound, world: &mut World) {
        outbound.is_last = outbound.is_last && self.prng.chance(2, 3);
        if let Some(link) = self.link() {
            link.send_back(outbound, world);
        }
    }

    pub(super) fn on_node_down(&mut self, node: usize, world: &mut World) {
        let is_noticed = self.prng.chance(2, 3);
        if let Some(link) = self.link().filter(|it| it.node == node) {
            if is_noticed {
                link.reset(world);
            }
            link.cut();
        }
    }

    /// Handles frames that have reached the client.
    pub(super) fn on_received(
        &mut self,
        outbound: &Outbound,
        newest: &mut Revision,
        world: &mut World,
    ) {
        self.maybe_time_out(world);
        let mut frames = Input(outbound.frames.clone());
        while self.session.connection.is_some() && !frames.0.is_empty() {
            let frame = frames.string();
            match frame.and_then(|it| self.session.on_frame(it, outbound.served, world.now())) {
                None => {
                    let what = format!(
                        "a client received a malformed or unexpected frame\n    bytes: {:x}",
                        outbound.frames
                    );
                    return world.violations.push(Violation::new("zookeeper/api", what));
                }
                Some(Received::Nothing) => {}
                Some(Received::Event(change)) => {
                    *newest = change.zxid.max(*newest);
                    self.lock.on_event(&change.path);
                }
                Some(Received::Response { place, call }) => {
                    *newest = call.reply.as_ref().map_or(*newest, |it| it.zxid.max(*newest));
                    self.on_response(place, &call, *newest, world);
                }
            }
        }
        if outbound.is_last && self.session.connection.is_some() {
            self.disconnect(world);
        }
        self.run_recipe(*newest, world);
    }

    fn on_response(&mut self, place: usize, call: &Call, newest: Revision, world: &mut World) {
        world.counts.ok += u64::from(call.reply.is_some());
        world.counts.failed += u64::from(call.reply.is_none());
        if call.reply.is_none() && !world.params.may_exceed_quota() && world.counts.fills == 0 {
            let what = format!(
                "a request was rejected for lack of space, although no disk or quota was \
                     full\n    request: {}",
                call.requested
            );
            world.violations.push(crate::record::Violation::new("zookeeper/writes", what));
        }
        if self.lock_call.take_if(|it| *it == place).is_some() {
            let outcome = call.reply.as_ref().and_then(|it| it.outcomes.first());
            self.lock.on_outcome(outcome, self.session.id, world.now());
        } else {
            self.on_outcomes(call, world);
        }
        match (&call.requested, call.rejection()) {
            (Requested::Close, _) | (_, Some(Code::SessionExpired)) => {
                self.disconnect(world);
                self.session.forget();
                self.lock.on_session_ended(world.now());
            }
            (_, Some(_)) => self.disconnect(world),
            (Requested::Connect(_), _) => self.resume(newest, world),
            // Sometimes break the connection while the watches are being re-registered.
            (Requested::LogIn | Requested::SetWatches(_), _)
                if self.phase == Phase::Random && self.prng.chance(1, 4) =>
            {
                self.disconnect(world);
            }
            (Requested::Sync, _) if self.phase == Phase::LastSync => {
                self.disconnect(world);
                self.phase = Phase::Done;
            }
            _ => {}
        }
    }

    /// Sends the requests that a client library sends first on a new connection.
    fn resume(&mut self, newest: Revision, world: &mut World) {
        let log_in = self.prng.chance(1, 2).then_some(Requested::LogIn);
        let watches = self.session.set_watches(self.prng.between(2, 12) as usize);
        for requested in log_in.into_iter().chain(watches) {
            self.session.send(requested, newest, world);
        }
    }

    fn on_outcomes(&mut self, call: &Call, world: &mut World) {
        for outcome in call.reply.iter().flat_map(|it| &it.outcomes) {
            match outcome {
                // The parent of the sequential znodes is never deleted.
                Outcome::Created { path, .. } if path != requests::QUEUE => {
                    self.created = Some(path.clone());
                }
                Outcome::Missed { path, .. } => {
                    world.counts.missed_events += 1;
                    self.lock.on_event(path);
                }
                _ => {}
            }
        }
    }
}
