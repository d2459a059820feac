//! Implements the Watch service, which multiplexes many watches over one stream.
//!
//! This is a pure state machine that sits between a client's stream and the node's watches. It
//! assigns watch IDs, handles requests that do not involve the node, decides which watches to open
//! and close, and turns events into responses. The caller must send responses in the order they are
//! returned.
//!
//! A bookmark (progress notification) is only sent after all events up to its revision. Progress is
//! requested from the node for all of a stream's watches at once. A progress request that cannot be
//! satisfied is dropped and the client retries, just as in etcd when a watch is lagging.
//!
//! Each shard has its own revisions, so a single bookmark cannot cover a stream with watches in
//! several shards. In that case the node reports progress per shard, and each watch gets its own
//! notification.

mod delivery;
pub mod encoded_events;
pub mod fragment;

use crate::etcd::error::{self, Status};
use crate::etcd::header::{Header, signed};
use crate::etcd::kv::range;
use crate::etcd::watch::delivery::{StreamWatch, WatchPhase, canceled, response};
use crate::etcd::watch::encoded_events::{EncodedEvents, Response};
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use base::{Revision, WatchKey, mutant};
use etcd::{KeyRange, WatchFilter};
use model::{RequestError, Unavailable, UnknownOutcome};
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};

pub use crate::etcd::watch::delivery::{WATCH_BYTES, watch_bytes};

/// The watch ID used for rejected create requests and for stream-wide bookmarks.
const NO_WATCH_ID: i64 = -1;

/// An action that the caller must perform.
#[derive(Clone, PartialEq, Debug)]
pub enum StreamOut {
    /// Open a watch, and deliver its events to [`WatchStream::on_event`].
    Open {
        /// The key that identifies the watch between this stream and the node.
        key: WatchKey,
        /// The changes to deliver.
        filter: WatchFilter,
        /// The revision to start at, or `None` to start after the current revision.
        from: Option<Revision>,
    },
    /// Close a watch.
    Close {
        /// The watch to close.
        key: WatchKey,
    },
    /// Request a [`WatchEvent::Progress`] for each shard of these watches, delivered on its first
    /// watch.
    Progress {
        /// All open watches in the stream.
        keys: Vec<WatchKey>,
    },
    /// Send this response to the client.
    Send(WatchResponse),
}

/// A notification from the node about a watch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WatchEvent {
    /// The watch has been opened. This is always the first event.
    Opened {
        /// The keyspace's current revision.
        revision: Revision,
    },
    /// A batch of complete revisions, in order.
    Changes {
        /// The keyspace's current revision.
        revision: Revision,
        /// The events that match this watch's filters.
        encoded: Arc<EncodedEvents>,
    },
    /// All events up to the given revision have been delivered to the given watches.
    Progress {
        /// The revision reached.
        revision: Revision,
        /// The watches from the progress request that belong to the same shard as this revision.
        all: Vec<WatchKey>,
    },
    /// The watch can only be resumed after this revision from now on, and has missed nothing.
    Moved {
        /// The revision reached.
        revision: Revision,
    },
    /// The requested revision has been compacted, and the node has closed the watch.
    Compacted {
        /// The oldest revision that can be watched.
        oldest: Revision,
    },
    /// The node closed the watch or failed to open it, for a reason that does not end the entire
    /// stream (see [`end_of_stream`]).
    Ended(Status),
}

/// Returns the status that ends the entire stream if the node rejects a watch with this error.
/// Node-wide errors end the stream so that clients reopen all of their watches on another member.
#[must_use]
pub fn end_of_stream(why: RequestError) -> Option<Status> {
    if why == Unavailable::RightsChanged.into() {
        return Some(Status::LOG_IN_AGAIN);
    }
    let of_node = matches!(
        why,
        RequestError::Unavailable(Unavailable::NoLeader)
            | RequestError::Unknown(UnknownOutcome::Stopped)
            | RequestError::Unavailable(Unavailable::RightsUnconfirmed | Unavailable::Rebuilding)
    );
    of_node.then(|| why.into())
}

/// A client's Watch stream.
#[derive(Debug, Default)]
pub struct WatchStream {
    /// All watches by ID. This includes compacted watches, whose IDs etcd reserves until the client
    /// cancels them.
    watches: BTreeMap<i64, StreamWatch>,
    /// The total memory used by the watches, in bytes.
    bytes: usize,
    /// The ID of each open watch. Every value is a key in `watches`.
    ids: BTreeMap<WatchKey, i64>,
    /// The most recently created watch.
    latest: Option<WatchKey>,
    /// The ID at which to start searching for a free one.
    next_id: i64,
    /// The watches covered by the pending progress request.
    pending_progress: Option<Vec<WatchKey>>,
}

impl WatchStream {
    /// Creates a stream without any watches.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the open watches, which must be closed when the stream ends.
    pub fn keys(&self) -> impl Iterator<Item = WatchKey> + '_ {
        self.ids.keys().copied()
    }

    /// Returns the memory used by the stream's watches, as computed by [`watch_bytes`].
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Handles a client request. `header` carries the latest known revision, and `new_key` must
    /// return a key that has never been used.
    #[must_use]
    pub fn on_request(
        &mut self,
        request: WatchRequest,
        header: Header,
        new_key: impl FnMut() -> WatchKey,
    ) -> Vec<StreamOut> {
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => self.create(create, header, new_key),
            Some(RequestUnion::CancelRequest(cancel)) => self.cancel(cancel.watch_id, header),
            Some(RequestUnion::ProgressRequest(_)) => self.request_progress(),
            None => Vec::new(),
        }
    }

    /// Ends a progress interval. Returns the watches that need a [`WatchEvent::Progress`], which
    /// are those that enabled notifications and had no events during the interval.
    #[must_use]
    pub fn notify_due(&mut self) -> Vec<WatchKey> {
        self.watches.values_mut().filter_map(StreamWatch::tick).collect()
    }

    /// Handles a notification from the node. In-flight events for a cancelled watch are dropped.
    #[must_use]
    pub fn on_event(&mut self, key: WatchKey, event: WatchEvent, header: Header) -> Vec<Response> {
        let Some(&id) = self.ids.get(&key) else { return Vec::new() };
        let responses = match event {
            WatchEvent::Changes { revision, encoded } => {
                let Some(watch) = self.watches.get_mut(&id) else { return Vec::new() };
                return watch.changes(id, &encoded, header.at(revision));
            }
            WatchEvent::Opened { revision } => {
                let revision = mutant!(WatchCreatedAtWrongRevision, revision, header.revision);
                self.opened(id, header.at(revision))
            }
            WatchEvent::Progress { revision, all } => self.progress(id, &all, header.at(revision)),
            WatchEvent::Moved { revision } => {
                let has_begun = self.watches.get(&id).is_some_and(|it| it.next <= revision.next());
                Vec::from_iter(has_begun.then(|| response(id, header.at(revision))))
            }
            WatchEvent::Compacted { oldest } => self.compacted(id, oldest, header),
            WatchEvent::Ended(why) => self.ended(id, &why.text, header),
        };
        responses.into_iter().map(Response::from).collect()
    }

    fn create(
        &mut self,
        create: WatchCreateRequest,
        header: Header,
        mut new_key: impl FnMut() -> WatchKey,
    ) -> Vec<StreamOut> {
        // etcd treats a missing key as the smallest possible key.
        let first = if create.key.is_empty() { &b"\0"[..] } else { &create.key };
        let range = range::keys(first, &create.range_end);
        if let Err(why) = range::check_revision(create.start_revision) {
            return self.reject(&why.text, header);
        }
        let from = match u64::try_from(create.start_revision) {
            Err(_) => return self.reject(&Status::COMPACTED.text, header),
            Ok(0) => None,
            Ok(revision) => Some(Revision(revision)),
        };
        if matches!(&range, KeyRange::Span { start, end } if start >= end) {
            return self.reject(error::WATCH_EMPTY_RANGE, header);
        }
        let Some(id) = self.pick_id(create.watch_id) else {
            return self.reject(error::WATCH_DUPLICATE_ID, header);
        };
        // Drop any pending progress request, since its bookmark would incorrectly cover the new
        // watch too.
        self.pending_progress = None;
        let key = new_key();
        let watch = StreamWatch::new(key, &create, from);
        let filtered = |filter: FilterType| create.filters.contains(&i32::from(filter));
        let filter = WatchFilter {
            range,
            no_put: filtered(FilterType::Noput),
            no_delete: filtered(FilterType::Nodelete),
            want_previous: create.prev_kv,
        };
        self.bytes += watch.bytes;
        self.watches.insert(id, watch);
        self.ids.insert(key, id);
        self.latest = Some(key);
        vec![StreamOut::Open { key, filter, from }]
    }

    /// Returns the requested ID, or `None` if it is in use. If no ID was requested, returns the
    /// next free one.
    fn pick_id(&mut self, requested: i64) -> Option<i64> {
        if requested != 0 {
            return (!self.watches.contains_key(&requested)).then_some(requested);
        }
        while self.watches.contains_key(&self.next_id) {
            self.next_id = self.next_id.checked_add(1)?;
        }
        let id = self.next_id;
        self.next_id = id.checked_add(1)?;
        Some(id)
    }

    /// Rejects a create request by reporting the watch as both created and cancelled. The response
    /// is sent after the responses to all earlier create requests.
    #[must_use]
    pub fn reject(&mut self, reason: &str, header: Header) -> Vec<StreamOut> {
        let rejection = WatchResponse { created: true, ..canceled(NO_WATCH_ID, reason, header) };
        let latest = self.latest.and_then(|key| self.ids.get(&key));
        match latest.and_then(|id| self.watches.get_mut(id)).map(|watch| &mut watch.state) {
            Some(WatchPhase::Opening { queued }) => {
                queued.push(rejection);
                Vec::new()
            }
            _ => vec![StreamOut::Send(rejection)],
        }
    }

    /// Handles a progress request. A stream without watches gets no response.
    fn request_progress(&mut self) -> Vec<StreamOut> {
        let keys: Vec<WatchKey> = self.keys().collect();
        self.watches.values_mut().for_each(|watch| watch.awaits_progress = true);
        self.pending_progress = (!keys.is_empty()).then(|| keys.clone());
        if keys.is_empty() { Vec::new() } else { vec![StreamOut::Progress { keys }] }
    }

    /// Handles progress up to the header's revision. This may produce a notification for watch
    /// `id`, and a stream-wide bookmark if `all` matches the pending request. If `all` is only a
    /// subset of that request, each of its watches gets its own notification.
    fn progress(&mut self, id: i64, all: &[WatchKey], header: Header) -> Vec<WatchResponse> {
        let revision = header.revision;
        let due = self.watches.get_mut(&id).is_some_and(|watch| watch.is_due(revision));
        let mut notified: Vec<i64> = due.then_some(id).into_iter().collect();
        let ids = all.iter().filter_map(|key| self.ids.get(key).copied());
        if self.pending_progress.take_if(|pending| pending == all).is_some() {
            // A bookmark must not be older than an event already sent on another watch.
            let mut watches = ids.filter_map(|id| self.watches.get(&id));
            notified.extend(watches.all(|it| it.last_sent <= revision).then_some(NO_WATCH_ID));
        } else if self.pending_progress.is_some() {
            for other in ids {
                let responses =
                    self.watches.get_mut(&other).is_some_and(|it| it.responds(revision));
                notified.extend((responses && !(due && other == id)).then_some(other));
            }
        }
        notified.into_iter().map(|id| response(id, header)).collect()
    }

    /// Cancels a watch. Unknown IDs get no response.
    fn cancel(&mut self, id: i64, header: Header) -> Vec<StreamOut> {
        let Some(watch) = self.watches.remove(&id) else { return Vec::new() };
        self.bytes -= watch.bytes;
        let mut out = Vec::new();
        if self.ids.remove(&watch.key).is_some() {
            self.pending_progress = None;
            out.push(StreamOut::Close { key: watch.key });
        }
        let responses = watch.state.created(id, header).into_iter();
        out.extend(responses.chain([canceled(id, "", header)]).map(StreamOut::Send));
        out
    }

    fn opened(&mut self, id: i64, header: Header) -> Vec<WatchResponse> {
        let Some(watch) = self.watches.get_mut(&id) else { return Vec::new() };
        let present = header.revision.next();
        if watch.next == Revision::ZERO {
            watch.next = present;
        }
        let now = if watch.next < present { WatchPhase::Behind } else { WatchPhase::Live };
        core::mem::replace(&mut watch.state, now).created(id, header)
    }

    /// Ends a watch whose revision has been compacted. Clients recognize this by the
    /// `compact_revision` field. The ID stays in use until the client cancels the watch.
    fn compacted(&mut self, id: i64, oldest: Revision, header: Header) -> Vec<WatchResponse> {
        let Some(watch) = self.watches.get_mut(&id) else { return Vec::new() };
        self.ids.remove(&watch.key);
        self.pending_progress = None;
        let before = core::mem::replace(&mut watch.state, WatchPhase::Closed);
        let mut responses = before.created(id, header);
        responses.push(WatchResponse {
            compact_revision: signed(oldest.0),
            ..canceled(id, "", header.at(Revision::ZERO))
        });
        responses
    }

    fn ended(&mut self, id: i64, reason: &str, header: Header) -> Vec<WatchResponse> {
        let Some(watch) = self.watches.remove(&id) else { return Vec::new() };
        self.bytes -= watch.bytes;
        self.ids.remove(&watch.key);
        self.pending_progress = None;
        match watch.state {
            WatchPhase::Opening { queued } => {
                let rejection = canceled(NO_WATCH_ID, reason, header);
                let mut responses = vec![WatchResponse { created: true, ..rejection }];
                responses.extend(queued);
                responses
            }
            _ => vec![canceled(id, reason, header)],
        }
    }
}
