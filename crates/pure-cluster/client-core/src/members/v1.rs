//! Infers from their member lists whether servers belong to the same cluster. Agents need this for
//! clusters at version 1, which have no cluster identity.

use super::member::MemberKey;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// How many of the known servers appear in another server's member list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Overlap {
    None,
    /// Only a minority appears. The rest may have been replaced while the agent was down.
    Minority,
    Majority,
}

/// One round of probes to the servers that an agent remembers from its previous run.
#[derive(Debug, Default)]
pub(super) struct Recall {
    /// The number of probes still in flight.
    pub(super) pending: usize,
    survivors: Vec<MemberKey>,
    has_majority: bool,
}

impl Recall {
    /// Records the result of a probe. After the last probe, returns the servers that appear to have
    /// survived, unless some server listed a majority of the known servers.
    pub(super) fn on_probed(&mut self, key: MemberKey, overlap: Overlap) -> Vec<MemberKey> {
        match overlap {
            Overlap::Majority => self.has_majority = true,
            Overlap::Minority => self.survivors.push(key),
            Overlap::None => {}
        }
        self.pending -= 1;
        if self.pending > 0 {
            return Vec::new();
        }
        let round = core::mem::take(self);
        if round.has_majority { Vec::new() } else { round.survivors }
    }
}

impl Overlap {
    pub(super) fn between<T>(listed: &[u64], known: &BTreeMap<u64, T>) -> Self {
        let shared = listed.iter().filter(|id| known.contains_key(id)).count();
        if 2 * shared > known.len() {
            Self::Majority
        } else if shared > 0 && listed.len() > 1 {
            Self::Minority
        } else {
            // A server that re-bootstrapped on an empty disk has its previous ID, but lists only
            // itself.
            Self::None
        }
    }
}
