//! What the world passes to the workloads: its observations, and their own messages.

use base::{GroupId, RequestId, Time, WatchKey};
use core::any::Any;
use node::event::{Action, ClientOutput, ConnectionId, Response, Served, WatchEvent};

/// Something that happened in the cluster.
#[derive(Debug)]
pub(crate) enum Observed {
    /// A node has responded to a request. Since `recovered_at`, it has known everything that its earlier processes served.
    Response {
        id: RequestId,
        served: Option<Served>,
        response: Response,
        recovered_at: Option<Time>,
    },
    /// A node has sent a watch event.
    Watch { key: WatchKey, event: WatchEvent },
    /// A node has sent something on an ordered connection.
    Client { id: ConnectionId, output: ClientOutput },
    /// A node reports that it leads the default group.
    Leads { node: usize },
    /// A node has replaced its state of the default group with a checkpoint.
    Installed { node: usize },
    /// A node begins to fetch a checkpoint.
    Behind { node: usize },
    /// A node has discarded its replica of a group for lack of space.
    Discarded { node: usize, group: GroupId },
    /// A node reports that it is ready, as it does to systemd.
    Ready { node: usize },
    /// A node that was asked to leave may be stopped.
    Left { node: usize },
    /// A node's process has ended, with all its connections.
    Down { node: usize },
    /// A node stopped because it is no member any more, and its machine is empty.
    Removed { node: usize },
    /// Only in the theme `startup`: a turn has ended, and the script must perform these of its actions.
    Turn { node: usize, actions: Vec<Action> },
}

/// The value of a timer or signal. Workloads define the types, so the world needs no list of them.
#[derive(Debug)]
pub(crate) struct Message(Box<dyn Any>);

impl Message {
    pub(super) fn new(value: impl Any) -> Self {
        Self(Box::new(value))
    }

    /// The value, if it has this type.
    pub(crate) fn get<T: Any>(&self) -> Option<&T> {
        self.0.downcast_ref()
    }

    /// Like [`Self::get`], for a message with one receiver.
    pub(crate) fn take<T: Any>(self) -> Option<T> {
        self.0.downcast().ok().map(|it| *it)
    }
}
