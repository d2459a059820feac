//! The items queued for the lane, and the updates that it sends to watches.

use crate::event_batch::EventBatch;
use crate::replies::Responder;
use base::{RequestId, Revision, WatchKey};
use node::event::{Event, Request, WatchEvent, WatchOpen};
use std::sync::Arc;
use tokio::sync::mpsc;

/// An input for the lane.
#[derive(Debug)]
pub(crate) enum InboxItem {
    /// An event that needs no response.
    Event(Event),
    /// A client request.
    Request { id: RequestId, request: Box<Request>, bytes: usize, answer: Responder },
    /// The client no longer waits for this request.
    Forget(RequestId),
    /// A stream opens a watch. Its credit bounds the channel.
    Watch { key: WatchKey, open: WatchOpen, events: mpsc::UnboundedSender<WatchUpdate> },
    /// A stream closes a watch.
    Unwatch(WatchKey),
    /// The process ends.
    Stop,
}

/// An update from the lane to a watch, with the term in which it was sent.
#[derive(Debug)]
pub(crate) struct WatchUpdate {
    pub(crate) key: WatchKey,
    pub(crate) term: u64,
    pub(crate) payload: WatchPayload,
}

/// The content of a watch update.
#[derive(Debug)]
pub(crate) enum WatchPayload {
    /// Changes, when the keyspace was at this revision.
    Changes(Revision, Arc<EventBatch>),
    /// Anything else.
    Event(WatchEvent),
}
