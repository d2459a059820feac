//! Tracks what one watch has delivered and builds its next responses.

use crate::etcd::header::Header;
use crate::etcd::watch::encoded_events::{EncodedEvents, Response};
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;
use base::{Revision, WatchKey};
use bytes::Bytes;
use core::mem;
use proto::etcdserverpb::{WatchCreateRequest, WatchResponse};

/// A live watch that receives more revisions at once is lagging: one response per revision would cost more than the
/// events.
const LIVE_REVISIONS_MAX: usize = 8;

/// The memory of a watch without its keys, in bytes.
pub const WATCH_BYTES: usize = 512;

/// The memory that this watch would take, in bytes.
#[must_use]
pub fn watch_bytes(create: &WatchCreateRequest) -> usize {
    WATCH_BYTES + create.key.len() + create.range_end.len()
}

/// A watch that has an id.
#[derive(Debug)]
pub(super) struct StreamWatch {
    pub(super) key: WatchKey,
    /// What it counts towards the limits of its client.
    pub(super) bytes: usize,
    pub(super) state: WatchPhase,
    fragment: bool,
    /// The client wants periodic progress notifications.
    notify: bool,
    /// No event was sent in the current progress interval.
    quiet: bool,
    /// A notification is due as soon as the node reports progress.
    due: bool,
    /// It has had no notification of its own since the last progress request.
    pub(super) awaits_progress: bool,
    /// The newest revision of any event sent.
    pub(super) last_sent: Revision,
    /// Events below this revision are not sent (again).
    pub(super) next: Revision,
}

/// The lifecycle of a watch.
#[derive(Debug)]
pub(super) enum WatchPhase {
    /// Waiting for the node. Responses to later creations queue here to preserve request order.
    Opening { queued: Vec<WatchResponse> },
    /// Created, and possibly still reading history.
    Behind,
    /// Caught up.
    Live,
    /// Compacted: closed, but its id is still taken.
    Closed,
}

impl WatchPhase {
    /// The responses that must precede all others for this watch: its creation and those queued behind it. Empty if
    /// they were already sent.
    pub(super) fn created(self, id: i64, header: Header) -> Vec<WatchResponse> {
        let Self::Opening { queued } = self else { return Vec::new() };
        let mut responses = vec![WatchResponse { created: true, ..response(id, header) }];
        responses.extend(queued);
        responses
    }
}

impl StreamWatch {
    /// `next` is `ZERO` until it is known what "from now on" means.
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

    /// A live watch gets one response per revision, with that revision in the header. A lagging watch gets a single
    /// response with the store's revision.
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

    /// The response that carries these events, in parts if the client wants.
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

    /// Whether to answer a progress request with a notification for `revision`. While the watch is opening, its
    /// creation and its events may still be waiting.
    pub(super) fn answers(&mut self, revision: Revision) -> bool {
        let open = matches!(self.state, WatchPhase::Behind | WatchPhase::Live);
        open && self.next <= revision.next() && mem::take(&mut self.awaits_progress)
    }

    /// Whether to send a progress notification for `revision`: not if events were sent meanwhile, or if the watch
    /// starts in the future.
    pub(super) fn is_due(&mut self, revision: Revision) -> bool {
        mem::take(&mut self.due) && self.next <= revision.next()
    }
}

/// An empty response, which by itself is a bookmark.
pub(super) fn response(id: i64, header: Header) -> WatchResponse {
    WatchResponse { header: Some(header.wire()), watch_id: id, ..Default::default() }
}

/// A response that ends a watch.
pub(super) fn canceled(id: i64, reason: &str, header: Header) -> WatchResponse {
    WatchResponse { canceled: true, cancel_reason: reason.to_string(), ..response(id, header) }
}
