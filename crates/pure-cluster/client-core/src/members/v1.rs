//! Guesses from their lists of members whether servers belong to one cluster. It is for the agents of clusters at
//! version 1, which have no identity.

use super::member::MemberKey;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// How many of the known servers another list names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Overlap {
    None,
    /// The other servers may have been replaced while the agent was down.
    Minority,
    Majority,
}

/// One round of probes of the servers that an agent remembers.
#[derive(Debug, Default)]
pub(super) struct Recall {
    /// The probes that have not ended.
    pub(super) pending: usize,
    survivors: Vec<MemberKey>,
    has_majority: bool,
}

impl Recall {
    /// Returns the servers that seem to be left, after the last probe, and only if none has shown a majority.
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
            // A server that has bootstrapped again on an empty disk has its former id, and lists only itself.
            Self::None
        }
    }
}
