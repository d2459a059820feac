//! Chooses the member from which a backup copies each shard.
//!
//! Unlike a [`Call`](crate::Call), a backup would rather wait than get stale data, and it can skip
//! a shard entirely. It therefore requests a partial copy, which may be missing writes, only after
//! every holder has failed to provide a complete one. A member that hangs is skipped for the rest
//! of the backup, because otherwise each of a thousand shards would wait for it.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::{string::String, vec::Vec};
use proto::cause::Cause;

/// The number of consecutive connection failures after which a member is skipped. A connection to a
/// frozen member fails by timing out.
const CONNECTS_MAX: u32 = 2;

/// A request for a copy of a shard.
#[derive(Debug)]
pub struct CopyAttempt {
    /// The URL of the member to copy from.
    pub holder: String,
    /// Whether the member may send its local state if it cannot reach a quorum.
    pub accepts_partial: bool,
}

/// Picks a source member for each shard of a backup, one shard at a time.
#[derive(Debug, Default)]
pub struct CopySearch {
    /// The members that have failed for any reason, each with the number of connection failures
    /// since its last successful copy.
    failed: BTreeMap<String, u32>,
    untried: VecDeque<CopyAttempt>,
}

impl CopySearch {
    /// Starts the search for the next shard. `has_quorum` is true if the metadata group had a
    /// quorum.
    pub fn begin(&mut self, mut holders: Vec<String>, has_quorum: bool) {
        holders.retain(|it| self.failed.get(it) < Some(&CONNECTS_MAX));
        holders.sort_by_key(|it| self.failed.contains_key(it));
        let round = |accepts_partial| {
            holders.iter().map(move |it| CopyAttempt { holder: it.clone(), accepts_partial })
        };
        self.untried.clear();
        // A holder waits several seconds for a leader before it rejects the request. The wait is
        // only worthwhile if another holder might have a complete copy.
        if has_quorum && holders.len() > 1 {
            self.untried.extend(round(false));
        }
        self.untried.extend(round(true));
    }

    /// Returns the next request to send, or `None` if the backup must skip this shard.
    pub fn next_attempt(&mut self) -> Option<CopyAttempt> {
        self.untried.retain(|it| self.failed.get(&it.holder) < Some(&CONNECTS_MAX));
        self.untried.pop_front()
    }

    /// Records that a member sent an entire copy.
    pub fn on_served(&mut self, holder: String) {
        self.failed.entry(holder).and_modify(|connects| *connects = 0);
    }

    /// Records that a member failed to send a copy.
    pub fn on_failed(&mut self, holder: String, cause: Cause) {
        *self.failed.entry(holder).or_default() += u32::from(cause == Cause::Unreachable);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the attempts made for a shard that no member can provide. `?` marks attempts that
    /// accept a partial copy. Member `a` is unreachable.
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
