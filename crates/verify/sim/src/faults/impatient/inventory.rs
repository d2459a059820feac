//! What the operator was told of each machine, and which stores must therefore take writes.

use super::stores::Store;
use base::limits::REPLICAS_USUAL;
use std::collections::BTreeMap;

/// What the operator was told of a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Standing {
    Voter,
    /// A voter whose removal was requested. It may stop by itself.
    Leaving,
    /// A voter without replicas of named keyspaces.
    Drained,
    /// A voter that has lost its disk. It counts as stopped.
    Emptied,
    /// It is to get a vote, and nothing has said yet that it has one.
    Joining,
    /// A learner, or a member whose vote a newcomer has taken.
    NonVoter,
}

/// The members by their machines.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    pub(super) members: BTreeMap<usize, Standing>,
    /// The stores that take long to copy.
    pub(super) filled: Vec<Store>,
}

impl Inventory {
    /// The machines whose members have one of these standings.
    pub(super) fn with(&self, standings: &[Standing]) -> Vec<usize> {
        self.members.iter().filter(|it| standings.contains(it.1)).map(|it| *it.0).collect()
    }

    /// Whether a store must take writes while these machines are `up`.
    pub(super) fn must_serve(&self, store: Store, up: &[usize]) -> bool {
        let is_named = matches!(store, Store::Consul | Store::Sharded);
        let mut voters = 0;
        let mut stopped = 0;
        for (node, standing) in &self.members {
            let is_stopped = !up.contains(node) || *standing == Standing::Emptied;
            let counts = match standing {
                Standing::Voter | Standing::Leaving | Standing::Emptied => true,
                Standing::Drained => !is_named,
                // A joiner is stopped before it can have copied a filled store. It may rightly vote in a small one.
                Standing::Joining => is_stopped && is_named && !self.filled.contains(&store),
                Standing::NonVoter => false,
            };
            voters += usize::from(counts);
            stopped += usize::from(counts && is_stopped);
        }
        let replicas = if store == Store::Sharded { voters.min(REPLICAS_USUAL) } else { voters };
        2 * stopped < replicas
    }
}

#[cfg(test)]
mod tests {
    use super::Standing::{Drained, Emptied, Joining, Voter};
    use super::*;

    fn serving(members: &[Standing], up: &[usize]) -> [bool; 3] {
        let members = members.iter().copied().enumerate().collect();
        let inventory = Inventory { members, filled: vec![Store::Consul] };
        [Store::Default, Store::Consul, Store::Sharded].map(|it| inventory.must_serve(it, up))
    }

    #[test]
    fn a_store_must_serve_while_most_of_its_known_voters_run() {
        assert_eq!(serving(&[Voter; 2], &[0]), [false; 3]);
        assert_eq!(serving(&[Voter; 3], &[0, 1]), [true; 3]);
        assert_eq!(serving(&[Voter; 5], &[0, 1, 2]), [true, true, false]);
        assert_eq!(serving(&[Voter, Emptied, Voter], &[0, 1]), [false; 3]);
        assert_eq!(serving(&[Voter, Joining], &[0]), [true, true, false]);
        assert_eq!(serving(&[Voter, Drained, Voter], &[0, 1]), [true, false, false]);
    }
}
