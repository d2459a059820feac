//! Chooses the holders from which a backup takes its shards.
//!
//! Unlike a [`Call`](crate::Call), a backup prefers a late result to a stale one, and can do without a shard. It asks
//! for a copy that may lack writes only after every holder has failed to give a complete one. It gives up a member that
//! hangs, or each of a thousand shards would wait for it.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::{string::String, vec::Vec};
use proto::cause::Cause;

/// After this many failed connections in a row, a member is skipped. A frozen one fails by a timeout.
const CONNECTS_MAX: u32 = 2;

/// One request for a copy of a shard.
#[derive(Debug)]
pub struct CopyAttempt {
    /// The URL of the member.
    pub holder: String,
    /// Whether the member may send its own state if it reaches no majority.
    pub accepts_partial: bool,
}

/// The search of one backup for its shards, one after the other.
#[derive(Debug, Default)]
pub struct CopySearch {
    /// Every member that has failed in any way, with its failed connections since its last copy.
    failed: BTreeMap<String, u32>,
    untried: VecDeque<CopyAttempt>,
}

impl CopySearch {
    /// Begins the next shard. `has_quorum` says whether the metadata had one.
    pub fn begin(&mut self, mut holders: Vec<String>, has_quorum: bool) {
        holders.retain(|it| self.failed.get(it) < Some(&CONNECTS_MAX));
        holders.sort_by_key(|it| self.failed.contains_key(it));
        let round = |accepts_partial| {
            holders.iter().map(move |it| CopyAttempt { holder: it.clone(), accepts_partial })
        };
        self.untried.clear();
        // A holder waits some seconds for a leader before it refuses. That is worth it only if another one could do better.
        if has_quorum && holders.len() > 1 {
            self.untried.extend(round(false));
        }
        self.untried.extend(round(true));
    }

    /// The request to make; `None` if the backup goes on without this shard.
    pub fn next_attempt(&mut self) -> Option<CopyAttempt> {
        self.untried.retain(|it| self.failed.get(&it.holder) < Some(&CONNECTS_MAX));
        self.untried.pop_front()
    }

    /// Records that a member has sent a whole copy.
    pub fn on_served(&mut self, holder: String) {
        self.failed.entry(holder).and_modify(|connects| *connects = 0);
    }

    /// Records that it has not.
    pub fn on_failed(&mut self, holder: String, cause: Cause) {
        *self.failed.entry(holder).or_default() += u32::from(cause == Cause::Unreachable);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The attempts for a shard that nobody provides, with `?` if a partial copy would do. `a` is unreachable.
    fn attempts(search: &mut CopySearch, has_quorum: bool) -> String {
        search.begin(vec!["a".into(), "b".into()], has_quorum);
        let mut transcript = Vec::new();
        while let Some(CopyAttempt { holder, accepts_partial }) = search.next_attempt() {
            transcript.push(format!("{holder}{}", if accepts_partial { "?" } else { "" }));
            let cause = if holder == "a" { Cause::Unreachable } else { Cause::NoLeader };
            search.on_failed(holder, cause);
        }
        transcript.join(" ")
    }

    #[test]
    fn a_partial_copy_is_the_last_resort() {
        assert_eq!(attempts(&mut CopySearch::default(), true), "a b a? b?");
        assert_eq!(attempts(&mut CopySearch::default(), false), "a? b?");
    }

    #[test]
    fn an_unreachable_holder_comes_last_and_is_then_skipped() {
        let search = &mut CopySearch::default();
        search.on_failed("a".into(), Cause::Unreachable);
        assert_eq!(attempts(search, true), "b a b?");
        assert_eq!(attempts(search, true), "b?");
    }
}
