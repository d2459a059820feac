//! Decides which log entries to evict from memory. Used by all protocols.

use crate::contract::{Retention, Timing};
use crate::log::Log;
use crate::replica::peer_map::PeerMap;
use crate::replica::progress::Progress;
use base::{Index, Time, mutant, sometimes};

/// The eviction state of the in-memory log.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Trim {
    pub(crate) limits: Retention,
    /// The index of the latest local checkpoint.
    checkpoint: Index,
    /// Entries up to this index may be evicted, unless a follower needs them.
    evictable: Index,
    /// See [`crate::protocol::Protocol::keep_backlog`].
    pub(crate) backlog_after: Option<Index>,
}

impl Trim {
    /// Creates the eviction state for a log that starts at the checkpoint index `base`.
    pub(crate) const fn new(limits: Retention, base: Index) -> Self {
        Self { limits, checkpoint: base, evictable: base, backlog_after: None }
    }

    /// Returns the index of the latest local checkpoint.
    pub(crate) const fn checkpoint(&self) -> Index {
        self.checkpoint
    }

    /// Records that a checkpoint from another node was restored at `index`.
    pub(crate) fn on_restored(&mut self, index: Index) {
        self.checkpoint = self.checkpoint.max(index);
    }

    /// Records a new local checkpoint at `upto` and evicts the entries that it covers. If a
    /// follower is receiving an older checkpoint, the entries after that one are kept, up to a size
    /// limit. `followers` is `None` unless this replica is the leader.
    pub(crate) fn on_checkpoint<T: AsRef<Progress>>(
        &mut self,
        now: Time,
        timing: Timing,
        upto: Index,
        followers: Option<&PeerMap<T>>,
        log: &mut Log,
    ) {
        self.checkpoint = self.checkpoint.max(upto.min(log.commit()));
        let covered = mutant!(TrimBeyondCheckpoint, self.checkpoint, log.commit());
        self.evictable = log.evictable(covered, self.limits);
        if let Some(pin) = followers.and_then(|all| all.pin(now, timing))
            && log.bytes(pin, self.evictable) > self.limits.pinned_bytes
        {
            sometimes!(PinAbandoned);
            log.forget(self.evictable);
        }
        self.forget(now, timing, followers, log);
    }

    /// Evicts the entries that are no longer needed. If the log is over its size limit, also evicts
    /// committed entries that no responsive follower is known to need. The entries for an absent
    /// member are only kept as a backlog, which the caller limits across all groups.
    ///
    /// This must only be called in a step that commits nothing, so that the caller has already
    /// received every committed entry.
    pub(crate) fn forget<T: AsRef<Progress>>(
        &self,
        now: Time,
        timing: Timing,
        followers: Option<&PeerMap<T>>,
        log: &mut Log,
    ) {
        let had = followers.map_or(log.commit(), |all| all.min_matched(now, timing));
        let evictable = self.evictable.max(log.evictable_over(self.limits.held_bytes).min(had));
        let pin = followers.and_then(|all| all.pin(now, timing));
        let upto = pin.map_or(evictable, |pin| pin.min(evictable));
        let backlog_after = self.backlog_after.filter(|_| upto >= log.first());
        // Keep the usual tail below `end` too. The member may lose its last entries in a crash, or
        // a new leader may overwrite them.
        if log.forget(backlog_after.map_or(upto, |end| upto.min(log.evictable(end, self.limits)))) {
            sometimes!(LogTrimmed);
        }
        if backlog_after.is_some() {
            log.extend_backlog(upto);
        }
    }
}
