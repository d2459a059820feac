//! Merges a keyspace's changes with the responses to its connections, in revision order.
//!
//! A ZooKeeper client must receive a watch event before any response that reflects the change, and
//! a watch must not miss any change after the read that set it. However, responses and changes
//! arrive independently. A response therefore waits for all changes up to its revision, and later
//! changes wait for that response:
//!
//! ```text
//!   arrival order:   response at 6, change 5, change 6, change 7
//!   delivery order:  change 5, change 6, response at 6, change 7
//! ```
//!
//! Changes come from the local replica if it can serve the shard. Otherwise they are polled from
//! another node.

use crate::event::{Response, Served};
use crate::host::ReplicaHost;
use crate::pipeline::subrequests::{Continuation, Subrequests};
use crate::request::poll::{Poll, PollMode};
use crate::request::{Body, Request};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use any_model::connection::Subscriptions;
use any_model::{Change, ServiceResponse};
use base::{GroupId, Index, KeyspaceId, Revision, Time, mutant};
use core::time::Duration;
use model::contract::{Change as _, NotRetained};
use model::session::ConnectionId;

/// Limits on the changes deferred to later turns: their total size in bytes, and their delay in
/// election timeouts. Responses queue behind these changes.
const CHANGE_BYTES_MAX: u64 = 64 << 20;
const DELAY_TIMEOUTS_MAX: u32 = 5;

/// Returns the limit for the events that all connections have not sent, and for the changes that
/// they have not processed. Exceeding it closes connections, so it always fits a large transaction.
pub(super) fn buffer_bytes_max(host: &ReplicaHost) -> u64 {
    host.memory.change_bytes_max().max(16 << 20)
}

/// The feed for one keyspace. It exists as long as the keyspace has connections on this node.
#[derive(Debug, Default)]
pub(super) struct Feed {
    /// Distinguishes this feed's polls from those of an earlier feed for the same keyspace.
    pub(super) number: u64,
    pub(super) group: GroupId,
    pub(super) subscriptions: Subscriptions,
    /// The number of connections that use this feed.
    pub(super) users: usize,
    /// The undelivered changes after revision `passed`, up to revision `known`. A replica that has
    /// applied `index` has all of them.
    changes: VecDeque<Change>,
    /// The total size of `changes` in bytes.
    change_bytes: u64,
    delay: Option<Delay>,
    /// The revision up to which changes have been delivered. It never exceeds `known` (I296).
    pub(super) passed: Revision,
    known: Revision,
    pub(super) index: Index,
    /// Responses that are waiting for the changes up to their revision.
    waiting: BTreeMap<(Revision, ConnectionId), ServiceResponse>,
    is_polling: bool,
    /// Whether the last poll failed. If so, the next poll waits for a tick.
    pub(super) has_failed: bool,
}

/// Tracks how long the undelivered changes up to revision `upto` have been waiting.
#[derive(Clone, Copy, Debug)]
struct Delay {
    upto: Revision,
    waited: Duration,
    /// When `waited` was last updated.
    counted: Time,
}

/// The next item to deliver.
#[derive(Debug)]
pub(super) enum Next {
    Change(Change),
    Response(ConnectionId, ServiceResponse),
    /// The next change must wait for a later turn.
    Later,
}

impl Feed {
    /// Creates a feed that starts after the state that served a response.
    pub(super) fn new(number: u64, served: &Served, revision: Revision) -> Self {
        Self {
            number,
            group: served.group,
            passed: revision,
            known: revision,
            index: served.index,
            ..Self::default()
        }
    }

    /// Returns true if a watch set at this revision would miss a change.
    pub(super) fn has_passed(&self, revision: Revision) -> bool {
        revision < self.passed
    }

    /// Skips past lost changes. Watches can no longer be set at earlier revisions.
    pub(super) const fn skip_lost_changes(&mut self) {
        self.passed = self.known;
    }

    pub(super) fn add(&mut self, place: (Revision, ConnectionId), response: ServiceResponse) {
        self.waiting.insert(place, response);
    }

    pub(super) fn cancel(&mut self, place: (Revision, ConnectionId)) {
        self.waiting.remove(&place);
    }

    /// Returns the positions of the waiting responses, in order.
    pub(super) fn places(&self) -> impl Iterator<Item = &(Revision, ConnectionId)> {
        self.waiting.keys()
    }

    /// Returns the next change or response to deliver. Changes that no waiting response reflects
    /// are delivered only at the end of a turn, because a response from an earlier state may still
    /// arrive before then.
    pub(super) fn next(&mut self, ends_turn: bool, may_notify: bool) -> Option<Next> {
        base::invariant!(I296, self.passed <= self.known);
        let first = self.waiting.first_key_value().map(|((revision, _), _)| *revision);
        let limit = first.or(ends_turn.then_some(self.known))?.min(self.known);
        let is_due = self.changes.front().is_some_and(|change| change.revision() <= limit);
        if is_due && mutant!(ResponseOvertakesEvents, true, first.is_none()) {
            return if may_notify {
                self.take_change().map(Next::Change)
            } else {
                Some(Next::Later)
            };
        }
        self.passed = self.passed.max(limit);
        let entry = self.waiting.first_entry().filter(|it| it.key().0 <= limit)?;
        let ((_, id), response) = entry.remove_entry();
        Some(Next::Response(id, response))
    }

    fn take_change(&mut self) -> Option<Change> {
        let change = self.changes.pop_front()?;
        self.change_bytes -= change.bytes();
        // Advance now, because the next change may be deferred and a response from an earlier state
        // may arrive in the meantime.
        self.passed = self.passed.max(change.revision());
        Some(change)
    }

    /// Returns the memory used by the watches and the unprocessed changes, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.change_bytes + self.subscriptions.bytes() as u64
    }

    fn add_change(&mut self, change: Change) {
        self.change_bytes += change.bytes();
        self.changes.push_back(change);
    }

    /// Records that changes were deferred to a later turn. Returns true if the backlog is too large
    /// or too old.
    pub(super) fn on_delayed(&mut self, now: Time, host: &ReplicaHost) -> bool {
        let election_timeout = host.election_timeout();
        let is_waiting =
            |it: &Delay| self.changes.front().is_some_and(|first| first.revision() <= it.upto);
        let new = Delay { upto: self.known, waited: Duration::ZERO, counted: now };
        let delay = self.delay.insert(self.delay.filter(is_waiting).unwrap_or(new));
        // Cap each interval, so that a process pause is not mistaken for overload.
        delay.waited += now.since(delay.counted).min(election_timeout);
        delay.counted = now;
        self.change_bytes > CHANGE_BYTES_MAX.min(buffer_bytes_max(host))
            || delay.waited >= election_timeout * DELAY_TIMEOUTS_MAX
    }

    /// Fetches new changes from the local replica, or starts a poll for them. Fails if some changes
    /// are no longer available.
    pub(super) fn fill(
        &mut self,
        host: &ReplicaHost,
        subrequests: &mut Subrequests,
        keyspace: KeyspaceId,
    ) -> Result<(), NotRetained> {
        let replica = host.groups.get(self.group).filter(|_| host.can_serve(self.group));
        let Some(state) = replica.and_then(|it| it.state.service()) else {
            if !self.is_polling && !self.has_failed {
                self.is_polling = true;
                let filter = self.subscriptions.filter();
                let from = Some(self.known.next());
                let poll = Poll { node: host.own.me, filter, from, mode: PollMode::Wait };
                let request = Request::of_node(self.group, Body::Poll(Box::new(poll)));
                subrequests.submit_to(
                    self.group,
                    request,
                    Continuation::Feed(keyspace, self.number),
                );
            }
            return Ok(());
        };
        if state.revision() <= self.known {
            return Ok(());
        }
        let read = state.each_change(self.known.next(), |change| self.add_change(change));
        self.known = state.revision();
        self.index = state.applied();
        read
    }

    /// Handles the response to a poll. Fails if some changes are no longer available.
    pub(super) fn on_polled(
        &mut self,
        served: Option<Served>,
        response: Response,
    ) -> Result<(), NotRetained> {
        self.is_polling = false;
        let (Some(served), Response::Changes(polled)) = (served, response) else {
            self.has_failed = true;
            return Ok(());
        };
        let known = self.known;
        let revision = polled.revision;
        self.index = self.index.max(served.index);
        let (changes, next) = polled
            .changes
            .inspect_err(|_| self.known = known.max(revision))
            .map_err(|gap| NotRetained { oldest: gap.next() })?;
        changes.into_iter().filter(|it| it.revision() > known).for_each(|it| self.add_change(it));
        self.known = known.max(Revision(next.0.saturating_sub(1)));
        Ok(())
    }
}
