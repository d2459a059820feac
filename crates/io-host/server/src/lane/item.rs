//! The items queued for the lane.

use crate::lane::responses::Responder;
use crate::lane::watch_queue::WatchQueue;
use base::{KeyspaceId, RequestId, Time, WatchKey};
use model::value::ValueNeeds;
use node::event::{ClientOutput, ConnectionId, Event, Request, WatchOpen};
use std::sync::Arc;
use tokio::sync::mpsc::UnboundedSender;

/// A map by ids that the dispatcher has issued. No client chooses them, so a cheap hash function is safe.
pub(crate) type IdMap<K, V> = fnv::FnvHashMap<K, V>;

/// An input for the lane.
#[derive(Debug)]
pub(crate) enum InboxItem {
    /// An event that needs no response.
    Event(Event),
    /// A client request, and when it was queued.
    Request {
        id: RequestId,
        request: Box<Request>,
        bytes: usize,
        responder: Responder,
        queued: Time,
    },
    /// A list or a backup needs large values. Each of those has one such item at a time.
    Values { id: RequestId, needs: Box<ValueNeeds>, responder: Responder },
    /// The client no longer waits for this request.
    Forget(RequestId),
    /// A stream opens a watch.
    Watch { key: WatchKey, open: WatchOpen, events: Arc<WatchQueue> },
    /// A stream closes a watch.
    Unwatch(WatchKey),
    /// An ordered connection begins. Its credit bounds `outputs`.
    Client { id: ConnectionId, keyspace: KeyspaceId, outputs: UnboundedSender<ClientOutput> },
    /// The process ends.
    Stop,
}
