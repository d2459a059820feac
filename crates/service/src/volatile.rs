//! The unreplicated part of a service: a node's in-memory state and background tasks, most of them on the leader.

use crate::etcd;
use crate::request::{Answer, Command, Query};
use crate::state::State;
use alloc::boxed::Box;
use alloc::vec::Vec;
use base::{NodeId, Time};
use bytes::Bytes;
use core::time::Duration;

/// The storage limits of a keyspace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// Bytes of data and history; `None` is no limit.
    pub quota: Option<u64>,
    /// The history retention period; `None` disables auto-compaction.
    pub keep_history: Option<Duration>,
}

/// A node's unreplicated state for one shard. `W` identifies a waiting request.
///
/// The leader may need a log entry before it can answer a leader-only query, or because a timer expired. This type
/// produces those entries as *proposals*.
#[derive(Debug)]
pub enum Volatile<W> {
    /// For etcd's data model.
    Etcd(Box<etcd::volatile::EtcdVolatile<W>>),
    /// A service without unreplicated state.
    None,
}

/// The outcome of a query that only the leader can answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LeaderAnswer<W> {
    /// The waiter and its response.
    Answer(W, Answer),
    /// The query must be retried later.
    Later(W),
    /// The query waits for a proposal; [`Volatile::on_committed`] will return it.
    Waits,
}

impl<W> Volatile<W> {
    /// Creates the unreplicated part for `state`. It stays valid if another state of the same service replaces that
    /// one.
    #[must_use]
    pub fn new(state: &State, limits: Limits) -> Self {
        match state {
            State::Etcd(_) => Self::Etcd(Box::new(etcd::volatile::EtcdVolatile::new(limits))),
            State::Counter(_) => Self::None,
        }
    }

    /// Whether this is for a state of the same service.
    #[must_use]
    pub const fn is_for(&self, state: &State) -> bool {
        matches!(self, Self::Etcd(_)) == matches!(state, State::Etcd(_))
    }

    /// Whether a command fits in the quota. If not, the next housekeeping proposes an alarm.
    pub fn has_space(&mut self, state: &State, command: &Command) -> bool {
        match (self, state, command) {
            (Self::Etcd(it), State::Etcd(machine), Command::Etcd(command)) => {
                it.has_space(machine, command)
            }
            _ => true,
        }
    }

    /// Whether no work is pending or will become due over time.
    #[must_use]
    pub fn is_idle(&self, state: &State) -> bool {
        match (self, state) {
            (Self::Etcd(it), State::Etcd(machine)) => it.is_idle(machine),
            _ => true,
        }
    }

    /// The longest allowed time between calls to [`Volatile::housekeeping`].
    #[must_use]
    pub fn housekeeping_interval(&self) -> Duration {
        match self {
            Self::Etcd(it) => it.housekeeping_interval(),
            Self::None => Duration::MAX,
        }
    }

    /// The next housekeeping proposal of this node, leader or not. `clock` is the node's time.
    pub fn housekeeping(
        &mut self,
        state: &State,
        me: NodeId,
        leads: bool,
        clock: Time,
    ) -> Option<Bytes> {
        match (self, state) {
            (Self::Etcd(it), State::Etcd(machine)) => it.housekeeping(machine, me, leads, clock),
            _ => None,
        }
    }

    /// Must be called after each applied entry.
    pub fn on_applied(&mut self, state: &State, now: Time) {
        if let (Self::Etcd(it), State::Etcd(machine)) = (self, state) {
            it.on_applied(machine, now);
        }
    }

    /// Answers a leader-only query. Leadership must have been confirmed by a round that started after the query
    /// arrived.
    pub fn answer(
        &mut self,
        state: &State,
        waiter: W,
        query: &Query,
        now: Time,
    ) -> LeaderAnswer<W> {
        match (self, state, query) {
            (Self::Etcd(it), State::Etcd(machine), Query::Lease(request)) => {
                it.answer(machine, waiter, *request, now)
            }
            _ => LeaderAnswer::Later(waiter),
        }
    }

    /// Drops the leader's state because this node is not the leader. Returns the waiting queries.
    pub fn stop_leading(&mut self) -> Vec<(W, Query)> {
        match self {
            Self::Etcd(it) => it.stop_leading(),
            Self::None => Vec::new(),
        }
    }

    /// The leader's next proposal, with its number. The log clock may always be behind by `lag`.
    pub fn propose(&mut self, state: &State, lag: Duration, now: Time) -> Option<(u64, Bytes)> {
        match (self, state) {
            (Self::Etcd(it), State::Etcd(machine)) => it.propose(machine, lag, now),
            _ => None,
        }
    }

    /// Handles an applied proposal. Returns the queries that can now be answered.
    pub fn on_committed(&mut self, state: &State, number: u64, now: Time) -> Vec<(W, Query)> {
        match (self, state) {
            (Self::Etcd(it), State::Etcd(machine)) => it.on_committed(machine, number, now),
            _ => Vec::new(),
        }
    }

    /// Handles a proposal that will never be committed. It may be retried at `again`.
    pub fn on_dropped(&mut self, number: u64, again: Time) {
        if let Self::Etcd(it) = self {
            it.on_dropped(number, again);
        }
    }

    /// Drops the queries whose waiters are gone.
    pub fn forget(&mut self, gone: impl Fn(&W) -> bool) {
        if let Self::Etcd(it) = self {
            it.forget(gone);
        }
    }

    /// When the next proposal is due.
    #[must_use]
    pub fn deadline(&self, state: &State, lag: Duration) -> Option<Time> {
        match (self, state) {
            (Self::Etcd(it), State::Etcd(machine)) => it.deadline(machine, lag),
            _ => None,
        }
    }
}
