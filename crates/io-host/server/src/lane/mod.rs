//! The lane's input and output queues, and the state that it publishes to other threads. Uses `os`,
//! `bounds`, `metrics` and the budgets of `transport`.

pub(crate) mod event_batch;
pub(crate) mod event_loop;
pub(crate) mod inbox;
pub(crate) mod item;
pub(crate) mod leaders;
pub(crate) mod node_view;
pub(crate) mod responses;
pub(crate) mod starter;
pub(crate) mod watch_pacer;
pub(crate) mod watch_queue;
