//! Tracks what the operator has learned about each machine, and derives which stores must accept
//! writes.

use super::stores::Store;
use base::limits::REPLICAS_DEFAULT;
use std::collections::BTreeMap;

/// The state of a member, as far as the operator knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum MemberState {
    Voter,
    /// A voter whose removal has been requested. It may stop on its own.
    Leaving,
    /// A voter that holds no replicas of named keyspaces.
    Drained,
    /// A voter whose disk was wiped. It counts as stopped.
    Wiped,
    /// A member that will become a voter, but has not been reported as one yet.
    Joining,
    /// A learner, or a member whose vote was taken over by a new member.
    NonVoter,
}

/// The state of the member on each machine.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    pub(super) members: BTreeMap<usize, MemberState>,
    /// The stores that hold enough data to be slow to copy.
    pub(super) filled: Vec<Store>,
}

impl Inventory {
    /// Returns the machines whose members are in one of the given states.
    pub(super) fn with(&self, standings: &[MemberState]) -> Vec<usize> {
        self.members.iter().filter(|it| standings.contains(it.1)).map(|it| *it.0).collect()
    }

    /// Returns true if a store must accept writes while the machines in `up` are running.
    pub(super) fn must_serve(&self, store: Store, up: &[usize]) -> bool {
        let is_named = matches!(store, Store::Consul | Store::Sharded);
        let mut voters = 0;
        let mut stopped = 0;
        for (node, standing) in &self.members {
            let is_stopped = !up.contains(node) || *standing == MemberState::Wiped;
            let counts = match standing {
                MemberState::Voter | MemberState::Leaving | MemberState::Wiped => true,
                MemberState::Drained => !is_named,
                // A joining member is stopped before it can finish copying a filled store, but it
                // may already be a voter in a small one.
                MemberState::Joining => is_stopped && is_named && !self.filled.contains(&store),
                MemberState::NonVoter => false,
            };
            voters += usize::from(counts);
            stopped += usize::from(counts && is_stopped);
        }
        let replicas = if store == Store::Sharded { voters.min(REPLICAS_DEFAULT) } else { voters };
        2 * stopped < replicas
    }
}

#[cfg(test)]
mod tests {
    use super::MemberState::{Drained, Joining, Voter, Wiped};
    use super::*;

    fn serving(members: &[MemberState], up: &[usize]) -> [bool; 3] {
        let members = members.iter().copied().enumerate().collect();
        let inventory = Inventory { members, filled: vec![Store::Consul] };
        [Store::Default, Store::Consul, Store::Sharded].map(|it| inventory.must_serve(it, up))
    }

    #[test]
    fn a_store_must_be_available_while_a_majority_of_known_voters_is_up() {
        assert_eq!(serving(&[Voter; 2], &[0]), [false; 3]);
        assert_eq!(serving(&[Voter; 3], &[0, 1]), [true; 3]);
        assert_eq!(serving(&[Voter; 5], &[0, 1, 2]), [true, true, false]);
        assert_eq!(serving(&[Voter, Wiped, Voter], &[0, 1]), [false; 3]);
        assert_eq!(serving(&[Voter, Joining], &[0]), [true, true, false]);
        assert_eq!(serving(&[Voter, Drained, Voter], &[0, 1]), [true, false, false]);
    }
}
