//! Builds a replica from a group's stored state, at startup or for a new shard.

use crate::disk::restore::Restored;
use crate::host::quota::SpaceLimits;
use crate::peer::outgoing::Sender;
use crate::replica::log::ReplicatedLog;
use crate::replica::log::state::RetainedVote;
use crate::replica::{Limits, Replica};
use crate::state::FIRST_ERA;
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
    /// The cluster's bootstrap protocol, used by groups whose state names none.
    pub(crate) protocol: ProtocolKind,
    pub(crate) timing: Timing,
    pub(crate) retention: Retention,
    /// What all logs together may keep for absent or lagging members.
    pub(crate) backlog_bytes: usize,
    pub(crate) limits: Limits,
    pub(crate) space: SpaceLimits,
}

/// The initial state of one replica.
#[derive(Debug)]
pub(crate) struct NewReplica {
    pub(crate) group: GroupId,
    pub(crate) state: Restored,
    pub(crate) stable: Stable,
    /// The members, until the log or a checkpoint names others.
    pub(crate) first: Members,
    /// Whether its promises are lost, or may be.
    pub(crate) non_voting: bool,
    /// Whether part of the log was lost.
    pub(crate) healing: bool,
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
        let NewReplica { group, state, stable, first, non_voting, healing, retained } = new;
        let incarnation = retained.state.in_messages(owner.incarnation);
        let protocol = state.protocol.unwrap_or(protocol);
        let members = state.members.clone().unwrap_or_else(|| first.clone());
        let me = owner.node;
        let seed = prng.next();
        let non_voting = non_voting || healing;
        let setup = Setup { me, members: members.clone(), timing, seed, retention, non_voting };
        let behind: alloc::vec::Vec<usize> =
            stable.entries.iter().map(|entry| entry.body.len()).collect();
        let mut protocol = Protocol::open(protocol, setup.clone(), stable)?;
        protocol.set_incarnation(incarnation.0);
        let sender = Sender { incarnation, ..self.sender(group) };
        let process = prng.next();
        let healing = healing.then(|| LogRepair::new(process, me, members));
        let disk = owner.incarnation;
        let log =
            ReplicatedLog::new(protocol, &setup, sender, retained, disk, limits.pending_bytes, now);
        let mut replica = Replica::new(log, state, &setup, first, process, limits, healing);
        behind.into_iter().for_each(|bytes| replica.checkpoints.stored.on_entry(bytes));
        Ok(replica)
    }

    /// The sender of messages for a group, whether or not this node hosts it.
    pub(crate) const fn sender(&self, group: GroupId) -> Sender {
        Sender { group, era: FIRST_ERA, incarnation: self.owner.incarnation }
    }
}
