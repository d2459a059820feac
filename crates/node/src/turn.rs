//! The parts of a lane that a replica borrows while it handles an event.

use crate::connectivity::Connectivity;
use crate::disk_space::DiskSpace;
use crate::event::{Action, Halt};
use crate::loads::Loads;
use crate::metadata::LocalNode;
use crate::outgoing::Outgoing;
use crate::requests::Requests;
use crate::stall::Stall;
use alloc::vec::Vec;
use base::{Index, Lsn, Time};
use journal::wal::Wal;

/// The time, and everything that the replicas of a lane share. See [`crate::host::ReplicaHost`] for the fields.
#[derive(Debug)]
pub(crate) struct TurnContext<'a> {
    /// The group's time. It stands still while the group is quiescent.
    pub(crate) now: Time,
    /// The node's time.
    pub(crate) clock: Time,
    pub(crate) durable: Lsn,
    pub(crate) own: &'a LocalNode,
    pub(crate) connectivity: &'a Connectivity,
    pub(crate) reconciled: Index,
    pub(crate) wal: &'a mut Wal,
    pub(crate) outgoing: &'a mut Outgoing,
    pub(crate) loads: &'a mut Loads,
    pub(crate) space: &'a mut DiskSpace,
    pub(crate) stall: &'a Stall,
    pub(crate) requests: &'a mut Requests,
    pub(crate) halt: &'a mut Option<Halt>,
    /// The actions for the driver.
    pub(crate) out: &'a mut Vec<Action>,
}
