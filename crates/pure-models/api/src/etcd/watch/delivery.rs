//! Tracks the events delivered to a single watch, and builds its responses.

use crate::etcd::header::Header;
use crate::etcd::watch::encoded_events::{EncodedEvents, Response};
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;
use base::{Revision, WatchKey};
use bytes::Bytes;
use core::mem;
use proto::etcdserverpb::{WatchCreateRequest, WatchResponse};

/// The maximum number of revisions that a live watch can receive at once before it is considered to
/// be lagging. Beyond this, sending one response per revision would cost more than the events
/// themselves.
const LIVE_REVISIONS_MAX: usize = 8;

/// The memory used by a watch in bytes, excluding its keys.
pub const WATCH_BYTES: usize = 512;

/// Returns the memory that the requested watch would use, in bytes.
#[must_use]
pub fn watch_bytes(create: &WatchCreateRequest) -> usize {
    WATCH_BYTES + create.key.len() + create.range_end.len()
}

/// A watch that has been assigned an ID.
#[derive(Debug)]
pub(super) struct StreamWatch {
    pub(super) key: WatchKey,
    /// The memory charged to the client's budget for this watch.
    pub(super) bytes: usize,
    pub(super) state: WatchPhase,
    fragment: bool,
    /// Whether the client requested periodic progress notifications.
    notify: bool,
    /// Whether the current progress interval has passed without events so far.
    quiet: bool,
    /// Whether to send a notification as soon as the node reports progress.
    due: bool,
    /// Whether this watch still needs its own notification for the last progress request.
    pub(super) awaits_progress: bool,
    /// The highest revision of any event sent.
    pub(super) last_sent: Revision,
    /// The next revision to send. Earlier events are skipped.
    pub(super) next: Revision,
}

/// The lifecycle of a watch.
#[derive(Debug)]
pub(super) enum WatchPhase {
    /// Waiting for the node to open the watch. Responses to later create requests are queued here
    /// to preserve their order.
    Opening { queued: Vec<WatchResponse> },
    /// Created, but possibly still reading history.
    Behind,
    /// Caught up with the current revision.
    Live,
    /// Closed because of a compaction. The ID remains in use.
    Closed,
}

impl WatchPhase {
    /// Returns the responses that must be sent before any others for this watch: its creation
    /// response and those queued behind it. Empty if they have already been sent.
    pub(super) fn created(self, id: i64, header: Header) -> Vec<WatchResponse> {
        let Self::Opening { queued } = self else { return Vec::new() };
        let mut responses = vec![WatchResponse { created: true, ..response(id, header) }];
        responses.extend(queued);
        responses
    }
}

impl StreamWatch {
    /// Creates a watch. If it starts at the current revision, `next` is `ZERO` until that revision
    /// is known.
    pub(super) fn new(key: WatchKey, create: &WatchCreateRequest, from: Option<Revision>) -> Self {
        Self {
            key,
            bytes: watch_bytes(create),
            state: WatchPhase::Opening { queued: Vec::new() },
            fragment: create.fragment,
            notify: create.progress_notify,
            quiet: true,
            due: false,
            awaits_progress: false,
            last_sent: Revision::ZERO,
            next: from.unwrap_or(Revision::ZERO),
        }
    }

    /// Builds the responses for a batch of events. A live watch gets one response per revision,
    /// with that revision in the header. A lagging watch gets a single response with the store's
    /// revision.
    pub(super) fn changes(
        &mut self,
        id: i64,
        encoded: &EncodedEvents,
        header: Header,
    ) -> Vec<Response> {
        let from = self.next;
        let Some(last) = encoded.last().filter(|last| *last >= from) else {
            self.catch_up(header);
            return Vec::new();
        };
        let live =
            matches!(self.state, WatchPhase::Live) && encoded.count(from) <= LIVE_REVISIONS_MAX;
        self.next = last.next();
        self.last_sent = last;
        self.quiet = false;
        self.due = false;
        let responses = match live {
            true => {
                let per_revision = encoded.per_revision(from);
                per_revision
                    .flat_map(|(at, events)| self.event_responses(id, events, header.at(at)))
                    .collect()
            }
            false => self.event_responses(id, encoded.since(from), header),
        };
        self.catch_up(header);
        responses
    }

    /// Marks the watch as live once it has caught up.
    fn catch_up(&mut self, header: Header) {
        if self.next > header.revision && matches!(self.state, WatchPhase::Behind) {
            self.state = WatchPhase::Live;
        }
    }

    /// Builds the response for the given events, split into fragments if the client requested that.
    fn event_responses(&self, id: i64, events: Bytes, header: Header) -> Vec<Response> {
        let whole = Response { head: response(id, header), events };
        if self.fragment { whole.split() } else { vec![whole] }
    }

    /// Ends a progress interval. Returns the key if progress should be requested.
    pub(super) fn tick(&mut self) -> Option<WatchKey> {
        let open = matches!(self.state, WatchPhase::Behind | WatchPhase::Live);
        self.due = self.notify && self.quiet && open;
        self.quiet = true;
        self.due.then_some(self.key)
    }

    /// Returns true if a progress request should be answered with a notification for `revision`.
    /// This is never the case while the watch is opening, since its creation response and events
    /// may still be pending.
    pub(super) fn responds(&mut self, revision: Revision) -> bool {
        let open = matches!(self.state, WatchPhase::Behind | WatchPhase::Live);
        open && self.next <= revision.next() && mem::take(&mut self.awaits_progress)
    }

    /// Returns true if a periodic progress notification should be sent for `revision`. It is
    /// skipped if events were sent in the meantime, or if the watch starts at a future revision.
    pub(super) fn is_due(&mut self, revision: Revision) -> bool {
        mem::take(&mut self.due) && self.next <= revision.next()
    }
}

/// Builds an empty response. If it is sent as is, it acts as a bookmark.
pub(super) fn response(id: i64, header: Header) -> WatchResponse {
    WatchResponse { header: Some(header.wire()), watch_id: id, ..Default::default() }
}

/// Builds a response that cancels a watch.
pub(super) fn canceled(id: i64, reason: &str, header: Header) -> WatchResponse {
    WatchResponse { canceled: true, cancel_reason: reason.to_string(), ..response(id, header) }
}
