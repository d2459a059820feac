//! Decides which log entries to evict from memory after a checkpoint, for all protocols.

use crate::contract::{Retention, Timing};
use crate::log::Log;
use crate::replica::peer_map::PeerMap;
use crate::replica::progress::Progress;
use base::{Index, Time, mutant, sometimes};

/// The eviction state of the in-memory log.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Trim {
    limits: Retention,
    /// The index of the newest checkpoint on this disk.
    checkpoint: Index,
    /// Entries up to here may be evicted unless a follower needs them.
    evictable: Index,
    /// See [`crate::protocol::Protocol::keep_backlog`].
    pub(crate) backlog_after: Option<Index>,
}

impl Trim {
    /// `base` is the index of the checkpoint at which the log starts.
    pub(crate) const fn new(limits: Retention, base: Index) -> Self {
        Self { limits, checkpoint: base, evictable: base, backlog_after: None }
    }

    /// The index of the newest checkpoint on this disk.
    pub(crate) const fn checkpoint(&self) -> Index {
        self.checkpoint
    }

    /// A checkpoint from another node was restored.
    pub(crate) fn on_restored(&mut self, index: Index) {
        self.checkpoint = self.checkpoint.max(index);
    }

    /// Records a local checkpoint at `upto`. While a follower receives a checkpoint, the entries after it are kept,
    /// up to a size limit. Only a leader has `followers`.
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

    /// Evicts unneeded entries and, above the size limit, those that are probably unneeded. Call it only in a step
    /// that commits nothing, so that the caller has taken all committed entries.
    pub(crate) fn forget<T: AsRef<Progress>>(
        &self,
        now: Time,
        timing: Timing,
        followers: Option<&PeerMap<T>>,
        log: &mut Log,
    ) {
        let had = followers.map_or(log.commit(), PeerMap::min_matched);
        let evictable = self.evictable.max(log.evictable_over(self.limits.held_bytes).min(had));
        let pin = followers.and_then(|all| all.pin(now, timing));
        let upto = pin.map_or(evictable, |pin| pin.min(evictable));
        let backlog_after = self.backlog_after.filter(|_| upto >= log.first());
        // The tail below `end` stays too: a crash may have cost the member its last entries, or a new leader replaces them.
        if log.forget(backlog_after.map_or(upto, |end| upto.min(log.evictable(end, self.limits)))) {
            sometimes!(LogTrimmed);
        }
        // This copies the entries, so it comes after the eviction. Under load, every heartbeat shows a shorter log.
        if backlog_after.is_some() {
            log.extend_backlog(upto);
        }
    }
}
