//! Defines the shared resources that a replica borrows from its lane while handling an event.

use crate::disk::loads::Loads;
use crate::disk::space::DiskSpace;
use crate::disk::stall::Stall;
use crate::disk::values::ValueLoader;
use crate::event::{Action, Delays, Halt};
use crate::peer::connectivity::Connectivity;
use crate::peer::duplicates::ForwardResponses;
use crate::peer::outgoing::Outgoing;
use crate::request::admission::Requests;
use crate::state::budget::TurnBudget;
use crate::state::memory::MemoryAccount;
use alloc::vec::Vec;
use base::{Index, Lsn, NodeId, Time};
use journal::wal::Wal;
use metadata::state::LocalNode;
use model::Version;

/// The current time and the resources that all replicas in a lane share. The fields are documented
/// on [`crate::host::ReplicaHost`] and its components.
#[derive(Debug)]
pub(crate) struct TurnContext<'a> {
    /// The time on the group's clock, which is paused while the group is quiescent.
    pub(crate) group_time: Time,
    /// The time on the node's clock.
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
    pub(crate) memory: &'a mut MemoryAccount,
    pub(crate) forwarded: &'a mut ForwardResponses,
    pub(crate) requests: &'a mut Requests,
    pub(crate) budget: &'a mut TurnBudget,
    pub(crate) delays: &'a mut Delays,
    pub(crate) halt: &'a mut Option<Halt>,
    /// The actions for the driver.
    pub(crate) out: &'a mut Vec<Action>,
}

/// Tracks whether the metadata group and `default` have adopted the voter set that the metadata
/// specifies.
#[derive(Debug, Default)]
pub(crate) struct VoteProgress {
    /// The applied metadata index at which the voter sets were last compared.
    pub(crate) compared: Index,
    /// The nodes that still had to be promoted or demoted in either group at that index.
    pub(crate) moving: Vec<NodeId>,
}
