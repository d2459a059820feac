//! The events that can be scheduled.

use crate::hardware::disk::Crash;
use crate::hardware::net::FrameRoute;
use crate::hardware::tcp::TcpEvent;
use crate::record::timeline::FrameEvents;
use crate::world::observed::Message;
use base::Time;
use bytes::Bytes;
use journal::memory::OpId;
use node::event::Joining;
use node::job::Job;

/// A scheduled event.
#[derive(Debug)]
pub(crate) enum WorldEvent {
    Turn { node: usize, process: u64 },
    Deadline { node: usize, process: u64 },
    Disk(DiskEvent),
    Query { node: usize, process: u64, job: Box<Job> },
    Sync { node: usize, op_id: OpId },
    Frame { route: FrameRoute, frame: Bytes, frame_events: FrameEvents },
    Link { node: usize, peer: usize, up: bool },
    TcpEvent(TcpEvent),
    Crash { node: usize, process: u64, crash: Crash },
    Replace { node: usize, process: u64 },
    Wipe { node: usize, process: u64 },
    Rejoin { node: usize, process: u64, joining: Box<Joining> },
    Timer(Message),
}

/// The completion of a disk operation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskEvent {
    pub(crate) node: usize,
    pub(crate) process: u64,
    pub(crate) op_id: OpId,
    pub(crate) disk_outcome: DiskOutcome,
    pub(crate) issuer: DiskIssuer,
    pub(crate) begun: Time,
}

/// The issuer of a disk operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DiskIssuer {
    /// The lane's log.
    Log,
    /// The background job at the front of the node's queue.
    Job,
}

/// The outcome of a disk operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DiskOutcome {
    Completed,
    /// The operation is acknowledged before it is durable.
    Lie,
    Failed,
}
