//! The inputs that the world delivers to workloads: observations of the cluster, and timers and
//! signals.

use base::{GroupId, RequestId, Time, WatchKey};
use core::any::Any;
use node::event::{Action, ClientOutput, ConnectionId, Response, Served, WatchEvent};

/// An event in the cluster that workloads can react to.
#[derive(Debug)]
pub(crate) enum Observed {
    /// A node responded to a request. `recovered_at` is the time since which the node has known
    /// everything that it served before its last restart.
    Response {
        id: RequestId,
        served: Option<Served>,
        response: Response,
        recovered_at: Option<Time>,
    },
    /// A node sent a watch event.
    Watch { key: WatchKey, event: WatchEvent },
    /// A node sent output on an ordered client connection.
    Client { id: ConnectionId, output: ClientOutput },
    /// A node reported that it is the leader of the default group.
    Leads { node: usize },
    /// A node replaced its state of the default group with a checkpoint from a peer.
    Installed { node: usize },
    /// A node started to fetch a checkpoint.
    Behind { node: usize },
    /// A node discarded its replica of a group to free disk space.
    Discarded { node: usize, group: GroupId },
    /// A node reported that it is ready, as it would to systemd.
    Ready { node: usize },
    /// A node has finished preparing for a graceful shutdown, and can be stopped.
    Left { node: usize },
    /// A node's process exited, which closed all its connections.
    Down { node: usize },
    /// A node stopped because it was removed from the cluster, and its disk was wiped.
    Removed { node: usize },
    /// A turn ended with actions that the script must perform. Only used in the `startup` theme.
    Turn { node: usize, actions: Vec<Action> },
}

/// The payload of a timer or signal. It is type-erased so that workloads can define their own
/// message types.
#[derive(Debug)]
pub(crate) struct Message(Box<dyn Any>);

impl Message {
    pub(super) fn new(value: impl Any) -> Self {
        Self(Box::new(value))
    }

    /// Returns the payload if it has type `T`.
    pub(crate) fn get<T: Any>(&self) -> Option<&T> {
        self.0.downcast_ref()
    }

    /// Like [`Self::get`], but consumes the message. Use it when there is only one receiver.
    pub(crate) fn take<T: Any>(self) -> Option<T> {
        self.0.downcast().ok().map(|it| *it)
    }
}
