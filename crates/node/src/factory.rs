//! From what a disk has of a group to a replica that goes on with it: when the node starts,
//! and when a shard is new.

use crate::outgoing::Sender;
use crate::replica::log::ReplicatedLog;
use crate::replica::{Limits, Replica};
use crate::restore::Restored;
use crate::retained_vote::RetainedVote;
use base::prng::Prng;
use base::{Era, GroupId, Time};
use consensus::contract::{Retention, Setup, Stable, Timing};
use consensus::heal::Healing;
use consensus::kind::ProtocolKind;
use consensus::members::Members;
use consensus::protocol::{OpenError, Protocol};
use journal::record::Owner;

/// The era every new group begins with.
pub(crate) const FIRST_ERA: Era = Era(1);

/// What all replicas of a node have in common.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Factory {
    pub(crate) owner: Owner,
    /// What the cluster was made with; a group whose state does not say speaks that.
    pub(crate) protocol: ProtocolKind,
    pub(crate) timing: Timing,
    pub(crate) retention: Retention,
    pub(crate) limits: Limits,
    /// The shortest time to live that a lease is granted, in seconds.
    pub(crate) lease_ttl_min_s: u64,
}

/// What one of them begins with.
#[derive(Debug)]
pub(crate) struct NewReplica {
    pub(crate) group: GroupId,
    pub(crate) state: Restored,
    pub(crate) stable: Stable,
    /// Who takes part until the log or a checkpoint names others.
    pub(crate) first: Members,
    /// Whether its promises are lost, or may be.
    pub(crate) non_voting: bool,
    /// Whether part of the log was lost.
    pub(crate) healing: bool,
    /// What the log has of earlier replicas of the group on this node, this one among them.
    pub(crate) retained: RetainedVote,
}

impl Factory {
    /// The replica.
    pub(crate) fn replica(
        &self,
        new: NewReplica,
        prng: &mut Prng,
        now: Time,
    ) -> Result<Replica, OpenError> {
        let Self { owner, protocol, timing, retention, limits, .. } = *self;
        let NewReplica { group, state, stable, first, non_voting, healing, retained } = new;
        let incarnation = retained.incarnation;
        let protocol = state.protocol.unwrap_or(protocol);
        let members = state.members.clone().unwrap_or_else(|| first.clone());
        let (me, seed) = (owner.node, prng.next());
        let non_voting = non_voting || healing;
        let setup = Setup { me, members: members.clone(), timing, seed, retention, non_voting };
        let behind: alloc::vec::Vec<usize> =
            stable.entries.iter().map(|entry| entry.body.len()).collect();
        let mut protocol = Protocol::open(protocol, setup.clone(), stable)?;
        protocol.set_incarnation(incarnation.0);
        let sender = Sender { incarnation, ..self.sender(group) };
        let process = prng.next();
        let healing = healing.then(|| Healing::new(process, me, members));
        let log = ReplicatedLog::new(protocol, &setup, sender, retained, limits.pending_bytes, now);
        let mut replica = Replica::new(log, state, &setup, first, process, limits, healing);
        behind.into_iter().for_each(|bytes| replica.checkpoints.stored.on_entry(bytes));
        Ok(replica)
    }

    /// Of a group that never was here.
    pub(crate) const fn no_retained_vote(&self) -> RetainedVote {
        RetainedVote { incarnation: self.owner.incarnation, promise: None }
    }

    /// Who speaks for a group, whether it is here or not.
    pub(crate) const fn sender(&self, group: GroupId) -> Sender {
        Sender { group, era: FIRST_ERA, incarnation: self.owner.incarnation }
    }
}
