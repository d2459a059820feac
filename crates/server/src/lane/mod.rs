//! FIXME: what belongs here, and what it may use.

pub(crate) mod event_batch;
pub(crate) mod event_loop;
pub(crate) mod inbox;
pub(crate) mod item;
pub(crate) mod node_view;
pub(crate) mod responses;
pub(crate) mod watch_queue;

