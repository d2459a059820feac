//! The parts of a lane that a replica borrows while it handles an event.

use crate::disk::loads::Loads;
use crate::disk::space::DiskSpace;
use crate::disk::stall::Stall;
use crate::disk::values::ValueLoader;
use crate::event::{Action, Delays, Halt};
use crate::peer::connectivity::Connectivity;
use crate::peer::outgoing::Outgoing;
use crate::request::admission::Requests;
use crate::state::budget::TurnBudget;
use alloc::vec::Vec;
use base::{Index, Lsn, NodeId, Time};
use journal::wal::Wal;
use metadata::state::LocalNode;
use model::Version;

/// The time, and everything that the replicas of a lane share. See [`crate::host::ReplicaHost`] and its parts for the fields.
#[derive(Debug)]
pub(crate) struct TurnContext<'a> {
    /// The group's time. It stands still while the group is quiescent.
    pub(crate) group_time: Time,
    /// The node's time.
    pub(crate) now: Time,
    pub(crate) durable: Lsn,
    pub(crate) own: &'a LocalNode,
    pub(crate) version: Version,
    pub(crate) connectivity: &'a Connectivity,
    pub(crate) votes: &'a VoteProgress,
    pub(crate) wal: &'a mut Wal,
    pub(crate) outgoing: &'a mut Outgoing,
    pub(crate) loads: &'a mut Loads,
    pub(crate) values: &'a mut ValueLoader,
    pub(crate) space: &'a mut DiskSpace,
    pub(crate) stall: &'a Stall,
    pub(crate) requests: &'a mut Requests,
    pub(crate) budget: &'a mut TurnBudget,
    pub(crate) delays: &'a mut Delays,
    pub(crate) halt: &'a mut Option<Halt>,
    /// The actions for the driver.
    pub(crate) out: &'a mut Vec<Action>,
}

/// How far the metadata group and `default` have followed the voters that the metadata names.
#[derive(Debug, Default)]
pub(crate) struct VoteProgress {
    /// The applied index of the metadata at which they were last compared.
    pub(crate) compared: Index,
    /// The nodes that had a vote to gain or to lose in one of the two groups.
    pub(crate) moving: Vec<NodeId>,
}
