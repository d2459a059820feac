//! Serves long polls from other nodes that relay this group's changes to their own watches.
//!
//! Each relaying node has at most one poll, which waits for the next change. The changes since each
//! node's last poll are buffered, so compaction does not affect a node that keeps up. Polls do not
//! wake a quiescent group.

use super::feeds::{CHANGE_COST, page};
use crate::request::poll::{HistoryGap, Poll, PollMode, PollResponse};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use any_model::{Change, Events, Filter, State};
use base::limits::{WATCH_BACKLOG_BYTES_MAX, WATCH_BATCH_REVISIONS_MAX};
use base::{NodeId, RequestId, Revision, Time};
use core::time::Duration;
use model::contract::{Change as _, Filter as _, NotRetained, Page};
use model::machine::rebuild::ShardPhase;

/// The maximum number of revisions in a poll response. It is large because a relay only receives
/// one response per round trip.
const POLL_REVISIONS_MAX: usize = 16 * WATCH_BATCH_REVISIONS_MAX;

/// The time after which a poll returns if it has only seen changes to other keys. This advances the
/// relay's position, so that it can switch to another replica without needing old history.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// The response to a poll. `None` tells the relay to try another replica.
pub(crate) type PollResult = (RequestId, Option<PollResponse>);

/// The conditions that determine how long a poll waits.
#[derive(Clone, Copy)]
pub(crate) struct PollConditions {
    /// True if the replica expects to receive more entries. If false, a poll that cannot be served
    /// returns immediately.
    pub(crate) expects_entries: bool,
    pub(crate) wait_max: Duration,
}

/// The nodes that are relaying the changes of one group.
#[derive(Debug)]
pub(crate) struct Polls {
    /// The subscribed nodes. There is at most one entry per member.
    nodes: BTreeMap<NodeId, Subscriber>,
    /// All changes from `complete_from` onwards. Changes are only buffered while there are
    /// subscribers.
    recent: VecDeque<Change>,
    complete_from: Revision,
    /// The accounted size of `recent` in bytes, which is at most `bytes_max`.
    bytes: u64,
    pub(super) bytes_max: u64,
}

impl Default for Polls {
    fn default() -> Self {
        Self {
            nodes: BTreeMap::new(),
            recent: VecDeque::new(),
            complete_from: Revision::ZERO,
            bytes: 0,
            bytes_max: WATCH_BACKLOG_BYTES_MAX,
        }
    }
}

#[derive(Debug)]
struct Subscriber {
    /// The start revision of the node's last poll, which arrived at `since`.
    from: Revision,
    since: Time,
    waiting: Option<WaitingPoll>,
}

/// An admitted poll that is waiting for changes.
#[derive(Debug)]
struct WaitingPoll {
    id: RequestId,
    filter: Filter,
    mode: PollMode,
    /// The first revision that may contain a matching change.
    next: Revision,
}

impl Polls {
    pub(crate) fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Registers a poll, to be completed by [`Polls::respond`]. If the same node already has a
    /// waiting poll, returns the response to that earlier poll.
    pub(super) fn add(
        &mut self,
        now: Time,
        id: RequestId,
        Poll { node, filter, from, mode }: Poll,
        state: &State,
    ) -> Option<PollResult> {
        let present = state.revision().next();
        if self.nodes.is_empty() {
            self.complete_from = present;
        }
        let from = from.unwrap_or(present);
        let waiting = Some(WaitingPoll { id, filter, mode, next: from });
        let earlier = self.nodes.insert(node, Subscriber { from, since: now, waiting });
        let earlier = earlier.and_then(|it| it.waiting);
        let result = earlier.map(|it| (it.id, it.is_due(state).then(|| self.read(&it, state))));
        self.trim();
        result.map(|(id, page)| (id, page.map(|page| response(state, page))))
    }

    /// Buffers a new change.
    pub(super) fn on_change(&mut self, change: &Change) {
        if !self.nodes.is_empty() {
            self.bytes += CHANGE_COST + change.bytes();
            self.recent.push_back(change.clone());
            self.drop_before(Revision::ZERO);
        }
    }

    /// Changes the size limit of the buffer.
    pub(super) fn limit(&mut self, bytes_max: u64) {
        self.bytes_max = bytes_max;
        self.drop_before(Revision::ZERO);
    }

    /// Records that the state has skipped the changes before `next`.
    pub(super) fn skip_to(&mut self, next: Revision) {
        self.drop_before(next);
        self.complete_from = next;
    }

    /// Drops the changes that no subscriber will request again.
    fn trim(&mut self) {
        self.drop_before(self.nodes.values().map(|it| it.from).min().unwrap_or(Revision(u64::MAX)));
    }

    /// Drops the changes before `end`, and then the oldest remaining changes until the buffer is
    /// within its limit.
    fn drop_before(&mut self, end: Revision) {
        while let Some(first) = self.recent.front()
            && (first.revision() < end || self.bytes > self.bytes_max)
        {
            self.bytes -= CHANGE_COST + first.bytes();
            self.complete_from = first.revision().next();
            self.recent.pop_front();
        }
    }

    /// Completes the polls that no longer need to wait, and returns their responses. Called at the
    /// end of a turn.
    pub(crate) fn respond(
        &mut self,
        now: Time,
        state: Option<&State>,
        PollConditions { expects_entries, wait_max }: PollConditions,
    ) -> Vec<PollResult> {
        let mut nodes = core::mem::take(&mut self.nodes);
        let mut responses = Vec::new();
        for Subscriber { from, since, waiting } in nodes.values_mut() {
            let Some(mut poll) = waiting.take() else { continue };
            let waited = now.since(*since);
            if let Some(state) = state.filter(|state| poll.is_due(state)) {
                let page = self.read(&poll, state);
                let is_idle =
                    |it: &&Page<Events>| it.events.is_empty() && it.next > state.revision();
                let idle = page.as_ref().ok().filter(is_idle).map(|it| it.next);
                poll.next = idle.unwrap_or(poll.next);
                let limit = match state.rebuild_state().phase {
                    _ if poll.next <= *from => wait_max,
                    ShardPhase::Open => PROGRESS_INTERVAL,
                    // The relay has to reach a sealed shard's last revision before its watches can
                    // move to the new shards.
                    _ => Duration::ZERO,
                };
                if idle.is_none()
                    || poll.mode != PollMode::Wait
                    || expects_entries && waited >= limit
                {
                    responses.push((poll.id, Some(response(state, page))));
                    continue;
                }
            }
            if expects_entries && waited < wait_max {
                *waiting = Some(poll);
            } else {
                responses.push((poll.id, None));
            }
        }
        self.nodes = nodes;
        responses
    }

    /// Removes the subscribers that have not polled within `timeout`.
    pub(crate) fn expire(&mut self, now: Time, timeout: Duration) {
        self.nodes.retain(|_, it| it.waiting.is_some() || now.since(it.since) < timeout);
        self.trim();
        self.recent.shrink_to(2 * self.recent.len());
    }

    fn read(&self, poll: &WaitingPoll, state: &State) -> Result<Page<Events>, NotRetained> {
        if poll.next < self.complete_from {
            return state.changes(&poll.filter, poll.next, POLL_REVISIONS_MAX);
        }
        Ok(page(&self.recent, &poll.filter, poll.next..state.revision().next(), POLL_REVISIONS_MAX))
    }
}

impl WaitingPoll {
    /// Returns true if this state includes everything that the polling node has already seen.
    fn is_due(&self, state: &State) -> bool {
        self.next <= state.revision().next()
            && !matches!(self.mode, PollMode::Current(index) if state.applied() < index)
    }
}

/// Serves a poll for history. Returns `None` if the state has not reached the requested revision.
pub(crate) fn read_history(poll: &Poll, state: &State) -> Option<PollResponse> {
    let from = poll.from.filter(|from| *from <= state.revision())?;
    Some(response(state, state.changes(&poll.filter, from, WATCH_BATCH_REVISIONS_MAX)))
}

fn response(state: &State, page: Result<Page<Events>, NotRetained>) -> PollResponse {
    let changes = page
        .map(|page| (Filter::changes(&page.events), page.next))
        .map_err(|it| HistoryGap::NotRetained { next: it.oldest });
    PollResponse { revision: state.revision(), fence: state.fence(), changes }
}
