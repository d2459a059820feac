//! The items queued for the lane.

use crate::lane::responses::Responder;
use crate::lane::watch_queue::WatchQueue;
use base::{KeyspaceId, RequestId, Time, WatchKey};
use model::value::ValueNeeds;
use node::event::{ClientOutput, ConnectionId, Event, RemoteParts, Request, WatchOpen};
use std::sync::Arc;
use tokio::sync::mpsc::UnboundedSender;

/// A map keyed by IDs that the dispatcher has issued. Clients cannot choose these IDs, so a fast,
/// non-cryptographic hash function is safe.
pub(crate) type IdMap<K, V> = fnv::FnvHashMap<K, V>;

/// An input for the lane.
#[derive(Debug)]
pub(crate) enum InboxItem {
    /// An event that needs no response.
    Event(Event),
    /// A client request and the time at which it was queued.
    Request {
        id: RequestId,
        request: Box<Request>,
        bytes: usize,
        responder: Responder,
        queued: Time,
    },
    /// A request to load large values for a range scan or a backup. Each scan or backup has at most
    /// one of these in flight.
    Values { id: RequestId, needs: Box<ValueNeeds>, responder: Responder },
    /// A request for the next part of a range from another node. Each range has at most one of
    /// these in flight.
    Part { id: RequestId, parts: RemoteParts, responder: Responder },
    /// Discards a request whose client is no longer waiting.
    Forget(RequestId),
    /// Opens a watch.
    Watch { key: WatchKey, open: WatchOpen, events: Arc<WatchQueue> },
    /// Closes a watch.
    Unwatch(WatchKey),
    /// Opens an ordered connection. The connection's credit bounds `outputs`.
    Client { id: ConnectionId, keyspace: KeyspaceId, outputs: UnboundedSender<ClientOutput> },
    /// Stops the lane because the process is exiting.
    Stop,
}
