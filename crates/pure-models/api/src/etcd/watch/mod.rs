//! Translates the Watch service, which multiplexes many watches over one stream.
//!
//! A pure state machine between a client's stream and a node's watches. It assigns watch ids, answers requests that
//! need no node, decides which watches to open and close, and turns events into responses. The caller must send the
//! responses in the order returned.
//!
//! A bookmark (progress notification) follows all events up to its revision. Progress is requested from the node for
//! all watches of the stream at once. An unanswered request is dropped, as in etcd while a watch lags, and clients
//! retry.
//!
//! Each shard has its own revisions, so no bookmark is true for a stream with watches in several shards. The node then
//! reports on each shard, and each watch gets a notification of its own.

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

/// The watch id of a rejected creation, and of a bookmark for the whole stream.
const NO_WATCH_ID: i64 = -1;

/// An action that the caller must perform.
#[derive(Clone, PartialEq, Debug)]
pub enum StreamOut {
    /// Open this watch; its events come back by [`WatchStream::on_event`].
    Open {
        /// Names the watch between this stream and the node.
        key: WatchKey,
        /// Which changes it gets.
        filter: WatchFilter,
        /// From which revision on; `None` is from the next one on.
        from: Option<Revision>,
    },
    /// Close this watch.
    Close {
        /// Which one.
        key: WatchKey,
    },
    /// Request a [`WatchEvent::Progress`] for each shard of these watches, delivered on its first watch.
    Progress {
        /// Every open watch of the stream.
        keys: Vec<WatchKey>,
    },
    /// Send this response to the client.
    Send(WatchResponse),
}

/// A node's notification about a watch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WatchEvent {
    /// The watch is open. Always the first event.
    Opened {
        /// The keyspace's revision at that moment.
        revision: Revision,
    },
    /// Whole revisions in order.
    Changes {
        /// The keyspace's revision at that moment.
        revision: Revision,
        /// The events that pass this watch's filters.
        encoded: Arc<EncodedEvents>,
    },
    /// All events of these watches up to this revision have been delivered.
    Progress {
        /// The revision.
        revision: Revision,
        /// Those watches of the progress request that are in the shard of this revision.
        all: Vec<WatchKey>,
    },
    /// The requested revision is compacted. The node has closed the watch.
    Compacted {
        /// The oldest revision that can be watched.
        oldest: Revision,
    },
    /// The node has closed it, or has not opened it, for a reason that does not
    /// end the whole stream: see [`end_of_stream`].
    Ended(Status),
}

/// The status that ends the whole stream when the node rejects one watch, if any. Node-wide errors make clients
/// reopen all their watches on another member.
#[must_use]
pub fn end_of_stream(why: RequestError) -> Option<Status> {
    let of_node = matches!(
        why,
        RequestError::Unavailable(Unavailable::NoLeader)
            | RequestError::Unknown(UnknownOutcome::Stopped)
            | RequestError::Unavailable(Unavailable::RightsUnconfirmed | Unavailable::Rebuilding)
    );
    of_node.then(|| why.into())
}

/// One Watch stream of one client.
#[derive(Debug, Default)]
pub struct WatchStream {
    /// Every id that is taken, those of compacted watches included: etcd keeps
    /// them until the client cancels.
    watches: BTreeMap<i64, StreamWatch>,
    /// The sum of their bytes.
    bytes: usize,
    /// Which id a live watch has. Each value is a key of `watches`.
    ids: BTreeMap<WatchKey, i64>,
    /// The watch that was created last.
    latest: Option<WatchKey>,
    /// Where the search for the next free id begins.
    next_id: i64,
    /// The watches that the pending progress request covers.
    pending_progress: Option<Vec<WatchKey>>,
}

impl WatchStream {
    /// A stream without watches.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// The open watches, to be closed when the stream ends.
    pub fn keys(&self) -> impl Iterator<Item = WatchKey> + '_ {
        self.ids.keys().copied()
    }

    /// The memory of its watches, by [`watch_bytes`].
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Handles a client request. `header` carries the newest known revision; `new_key` returns a key that was never
    /// used.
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

    /// Ends a progress interval. Returns the watches that need [`WatchEvent::Progress`]: those that enabled
    /// notifications and had no event in the interval.
    #[must_use]
    pub fn notify_due(&mut self) -> Vec<WatchKey> {
        self.watches.values_mut().filter_map(StreamWatch::tick).collect()
    }

    /// Handles a notification from the node. Events in flight for a cancelled watch are dropped.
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
        // etcd reads a missing key as the smallest one there can be.
        let first = if create.key.is_empty() { &b"\0"[..] } else { &create.key };
        let range = range::keys(first, &create.range_end);
        if let Err(why) = range::check_revision(create.start_revision) {
            return self.refuse(&why.text, header);
        }
        let from = match u64::try_from(create.start_revision) {
            Err(_) => return self.refuse(&Status::COMPACTED.text, header),
            Ok(0) => None,
            Ok(revision) => Some(Revision(revision)),
        };
        if matches!(&range, KeyRange::Span { start, end } if start >= end) {
            return self.refuse(error::WATCH_EMPTY_RANGE, header);
        }
        let Some(id) = self.pick_id(create.watch_id) else {
            return self.refuse(error::WATCH_DUPLICATE_ID, header);
        };
        // The pending bookmark would wrongly cover the new watch too.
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

    /// The requested id unless it is taken, or the next free id if none was requested.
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

    /// Answers a creation with "created, and cancelled at once", after the
    /// answers to the creations before it.
    #[must_use]
    pub fn refuse(&mut self, reason: &str, header: Header) -> Vec<StreamOut> {
        let refusal = WatchResponse { created: true, ..canceled(NO_WATCH_ID, reason, header) };
        let latest = self.latest.and_then(|key| self.ids.get(&key));
        match latest.and_then(|id| self.watches.get_mut(id)).map(|watch| &mut watch.state) {
            Some(WatchPhase::Opening { queued }) => {
                queued.push(refusal);
                Vec::new()
            }
            _ => vec![StreamOut::Send(refusal)],
        }
    }

    /// A stream without watches gets no response.
    fn request_progress(&mut self) -> Vec<StreamOut> {
        let keys: Vec<WatchKey> = self.keys().collect();
        self.watches.values_mut().for_each(|watch| watch.awaits_progress = true);
        self.pending_progress = (!keys.is_empty()).then(|| keys.clone());
        if keys.is_empty() { Vec::new() } else { vec![StreamOut::Progress { keys }] }
    }

    /// Handles progress up to the header's revision. It may yield a notification for watch `id`, and a bookmark for
    /// the stream if `all` matches the pending request. If `all` is only a part of that, each gets a notification.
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
                let answers = self.watches.get_mut(&other).is_some_and(|it| it.answers(revision));
                notified.extend((answers && !(due && other == id)).then_some(other));
            }
        }
        notified.into_iter().map(|id| response(id, header)).collect()
    }

    /// An id that is unknown is not answered.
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

    /// The id stays taken until the client cancels. Clients know this end by
    /// the revision that it names.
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
                let refusal = canceled(NO_WATCH_ID, reason, header);
                let mut responses = vec![WatchResponse { created: true, ..refusal }];
                responses.extend(queued);
                responses
            }
            _ => vec![canceled(id, reason, header)],
        }
    }
}
