//! Builds a replica from a group's stored state, at startup or for a new shard.

use crate::disk::restore::Restored;
use crate::host::quota::SpaceLimits;
use crate::peer::outgoing::Sender;
use crate::replica::log::ReplicatedLog;
use crate::replica::log::state::RetainedVote;
use crate::replica::{Limits, Replica};
use crate::state::FIRST_ERA;
use base::memory::MemoryShares;
use base::prng::Prng;
use base::{GroupId, Time};
use consensus::contract::{Retention, Setup, Stable, Timing};
use consensus::kind::ProtocolKind;
use consensus::members::Members;
use consensus::protocol::{OpenError, Protocol};
use consensus::repair::LogRepair;
use journal::record::Owner;

/// The settings shared by all replicas of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Factory {
    pub(crate) owner: Owner,
    /// The cluster's bootstrap protocol, used for groups whose state does not specify one.
    pub(crate) protocol: ProtocolKind,
    pub(crate) timing: Timing,
    pub(crate) retention: Retention,
    /// The total memory that all logs may use to retain entries for offline or lagging members, in
    /// bytes.
    pub(crate) backlog_bytes: usize,
    pub(crate) limits: Limits,
    pub(crate) space: SpaceLimits,
    pub(crate) memory: MemoryShares,
}

/// The initial state of one replica.
#[derive(Debug)]
pub(crate) struct NewReplica {
    pub(crate) group: GroupId,
    pub(crate) state: Restored,
    pub(crate) stable: Stable,
    /// The membership to use until the log or a checkpoint provides one.
    pub(crate) first: Members,
    /// True if the node may have forgotten votes or acknowledgements because its disk is new.
    pub(crate) non_voting: bool,
    /// True if the replica starts under repair, which also makes it non-voting.
    pub(crate) repairing: bool,
    /// The vote retained from this and earlier replicas of the group on this node.
    pub(crate) retained: RetainedVote,
}

impl Factory {
    pub(crate) fn replica(
        &self,
        new: NewReplica,
        prng: &mut Prng,
        now: Time,
    ) -> Result<Replica, OpenError> {
        let Self { owner, protocol, timing, retention, limits, .. } = *self;
        let NewReplica { group, state, stable, first, non_voting, repairing, retained } = new;
        let incarnation = retained.state.in_messages(owner.incarnation);
        let protocol = state.protocol.unwrap_or(protocol);
        let members = state.members.clone().unwrap_or_else(|| first.clone());
        let me = owner.node;
        let seed = prng.next();
        let non_voting = non_voting || repairing;
        let setup = Setup { me, members: members.clone(), timing, seed, retention, non_voting };
        let behind: alloc::vec::Vec<usize> =
            stable.entries.iter().map(|entry| entry.body.len()).collect();
        let mut protocol = Protocol::open(protocol, setup.clone(), stable)?;
        protocol.set_incarnation(incarnation.0);
        let sender = Sender { incarnation, ..self.sender(group) };
        let process = prng.next();
        let repairing = repairing.then(|| LogRepair::new(process, me, members));
        let disk = owner.incarnation;
        let log =
            ReplicatedLog::new(protocol, &setup, sender, retained, disk, limits.pending_bytes, now);
        let mut replica = Replica::new(log, state, &setup, first, process, limits, repairing);
        behind.into_iter().for_each(|bytes| replica.checkpoints.stored.on_entry(bytes));
        Ok(replica)
    }

    /// Returns the sender information for messages about a group, whether or not this node has a
    /// replica of it.
    pub(crate) const fn sender(&self, group: GroupId) -> Sender {
        Sender { group, era: FIRST_ERA, incarnation: self.owner.incarnation }
    }
}
