//! Puts the changes of a keyspace and the responses of its connections into one order, that of their revisions.
//!
//! A ZooKeeper client must get a watch event before any response that shows the change, and a watch must miss no change
//! after the read that set it. But responses and changes arrive separately. So a response waits for all changes up to
//! its revision, and later changes wait for that response.
//!
//! The changes come from the local replica, or by polls from a node that holds the shard.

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

/// The most that waits for later turns, and for how many election timeouts. The responses wait behind it.
const CHANGE_BYTES_MAX: u64 = 64 << 20;
const DELAY_TIMEOUTS_MAX: u32 = 5;

/// The feed of one keyspace. It exists while the keyspace has connections here.
#[derive(Debug, Default)]
pub(super) struct Feed {
    /// Tells its polls from those of an earlier feed.
    pub(super) number: u64,
    pub(super) group: GroupId,
    pub(super) subscriptions: Subscriptions,
    /// How many connections use it.
    pub(super) users: usize,
    /// The changes after `passed`, up to `known`. A replica that has applied `index` has them all.
    changes: VecDeque<Change>,
    /// The sum of their sizes.
    change_bytes: u64,
    delay: Option<Delay>,
    pub(super) passed: Revision,
    known: Revision,
    pub(super) index: Index,
    /// Responses that wait for the changes that they show.
    waiting: BTreeMap<(Revision, ConnectionId), ServiceResponse>,
    is_polling: bool,
    /// The last poll failed. The next one waits for a tick.
    pub(super) has_failed: bool,
}

/// How long the changes up to a revision have waited, as far as they are still there.
#[derive(Clone, Copy, Debug)]
struct Delay {
    upto: Revision,
    waited: Duration,
    /// When `waited` was last updated.
    counted: Time,
}

/// What comes next.
#[derive(Debug)]
pub(super) enum Next {
    Change(Change),
    Response(ConnectionId, ServiceResponse),
    /// A change that must wait for the next turn.
    Later,
}

impl Feed {
    /// Begins after the state that gave a response.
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

    /// Whether a watch that is set at this revision would miss a change.
    pub(super) fn has_passed(&self, revision: Revision) -> bool {
        revision < self.passed
    }

    /// Goes on after changes that were lost. No watch can be set before them any more.
    pub(super) const fn skip_lost_changes(&mut self) {
        self.passed = self.known;
    }

    pub(super) fn add(&mut self, place: (Revision, ConnectionId), response: ServiceResponse) {
        self.waiting.insert(place, response);
    }

    pub(super) fn cancel(&mut self, place: (Revision, ConnectionId)) {
        self.waiting.remove(&place);
    }

    /// The places of the waiting responses, in order.
    pub(super) fn places(&self) -> impl Iterator<Item = &(Revision, ConnectionId)> {
        self.waiting.keys()
    }

    /// Takes the next change or response. Changes that no waiting response shows come only at the end of a turn, because
    /// until then a response from an earlier state may be on its way.
    pub(super) fn next(&mut self, ends_turn: bool, may_notify: bool) -> Option<Next> {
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
        // The next change may have to wait, and a response from an earlier state may come meanwhile.
        self.passed = self.passed.max(change.revision());
        Some(change)
    }

    fn add_change(&mut self, change: Change) {
        self.change_bytes += change.bytes();
        self.changes.push_back(change);
    }

    /// Notes that changes wait for a later turn. Returns whether they are too many, or one has waited too long.
    pub(super) fn on_delayed(&mut self, now: Time, election_timeout: Duration) -> bool {
        let is_waiting =
            |it: &Delay| self.changes.front().is_some_and(|first| first.revision() <= it.upto);
        let new = Delay { upto: self.known, waited: Duration::ZERO, counted: now };
        let delay = self.delay.insert(self.delay.filter(is_waiting).unwrap_or(new));
        // A pause of the process is no overload.
        delay.waited += now.since(delay.counted).min(election_timeout);
        delay.counted = now;
        self.change_bytes > CHANGE_BYTES_MAX
            || delay.waited >= election_timeout * DELAY_TIMEOUTS_MAX
    }

    /// Gets the new changes of the local replica, or polls for them. Fails if some are lost.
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

    /// Handles the response to a poll. Fails if changes are lost.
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
