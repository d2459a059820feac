//! What a shard does when its keyspace is rebuilt into new groups (docs/decisions/0086-rebuilds.md).
//!
//! ```text
//!   old shard    Open --> Sealed: no writes --> Retired: no reads          or Open again, if the rebuild is cancelled
//!   new shard    Filling --> Filled: its content is final --> Open
//! ```

use crate::request::transfer::{Fingerprint, TransferPage};
use crate::request::version::Version;
use base::{Index, Revision, mutant};
use base::{record, variants};

/// What a shard accepts. Within one rebuild it only moves forward in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum ShardPhase {
    /// A new shard takes items, and serves no client.
    Filling,
    /// It takes no more items, and waits for the switch.
    Filled,
    /// An old shard serves reads, and refuses writes. No session expires.
    Sealed,
    /// It refuses reads too, because new shards may have taken its place.
    Retired,
    /// It serves everything.
    #[default]
    Open,
}

variants!(ShardPhase { 1 => Filling, 2 => Filled, 3 => Sealed, 4 => Retired, 5 => Open });

impl ShardPhase {
    /// Whether a shard in this phase answers the reads of clients.
    #[must_use]
    pub fn serves_reads(self) -> bool {
        matches!(self, Self::Open | Self::Sealed)
            || mutant!(RetiredShardServesReads, false, matches!(self, Self::Retired))
    }

    /// Whether it is a new shard that has not been opened yet.
    #[must_use]
    pub const fn is_new(self) -> bool {
        matches!(self, Self::Filling | Self::Filled)
    }
}

/// The part of a shard's state that rebuilds change.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct RebuildState {
    /// The newest rebuild that has reached the shard, by the metadata entry that began it; 0 if none has.
    pub rebuild: Index,
    /// Its phase in that rebuild.
    pub phase: ShardPhase,
    /// It grants no locks until it has been open for so many more milliseconds.
    pub lock_delay_ms: u64,
    /// Whether its sessions end when it is opened.
    pub(super) ends_sessions: bool,
    /// What is added to the times in its log, so that its log time goes on from that of the old shards.
    pub(super) time_offset: u64,
    /// Whether it has evicted a numbering client since a rebuild. Another shard may have inherited an older number of that client.
    pub(super) has_evicted: bool,
}

record!(RebuildState { rebuild, phase, lock_delay_ms, ends_sessions, time_offset, has_evicted });

/// A log entry of a rebuild. It may be repeated or delayed: a shard that has passed the step ignores it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RebuildStep {
    /// The metadata entry that began the rebuild.
    pub rebuild: Index,
    /// What the shard does.
    pub action: RebuildAction,
}

record!(RebuildStep { rebuild, action });

/// What a [`RebuildStep`] does.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RebuildAction {
    /// A new shard imports these items.
    Fill(TransferPage),
    /// A new shard takes no more items.
    Conclude(Conclusion),
    /// The shard enters this phase.
    Enter(ShardPhase),
    /// The delay of locks has passed, or an operator has lifted it.
    AllowLocks,
    /// At most so many milliseconds of that delay are left. A replica that restarts waits only for those.
    ShortenLockDelay(u64),
    /// The shard enters [`ShardPhase::Sealed`], and calls [`crate::contract::Transfer::detach_sessions`].
    SealAndDetach,
}

variants! { RebuildAction {
    1 => Fill(page),
    2 => Conclude(conclusion),
    3 => Enter(phase),
    4 => AllowLocks,
    5 => ShortenLockDelay(left_ms),
    6 => SealAndDetach,
} }

/// What the new shards take over from all old ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Conclusion {
    /// The least revision of a new shard.
    pub revision: Revision,
    /// The revocation fence.
    pub fence: u64,
    /// [`RebuildState::lock_delay_ms`].
    pub lock_delay_ms: u64,
    /// Whether all sessions end, because writes may have been lost.
    pub ends_sessions: bool,
}

record!(Conclusion { revision, fence, lock_delay_ms, ends_sessions });

/// What a rebuild must know of a shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShardReport {
    /// Its revision.
    pub revision: Revision,
    /// That of its keys and sessions.
    pub fingerprint: Fingerprint,
    /// [`RebuildState::lock_delay_ms`].
    pub lock_delay_ms: u64,
    /// [`crate::contract::Transfer::lock_lifetime_ms`].
    pub lock_lifetime_ms: u64,
    /// Whether it has evicted a numbering client since a rebuild.
    pub has_evicted: bool,
}

record!(ShardReport { revision, fingerprint, lock_delay_ms, lock_lifetime_ms, has_evicted });

impl RebuildStep {
    /// The version that introduced it.
    #[must_use]
    pub const fn since(&self) -> Version {
        match self.action {
            RebuildAction::Fill(_)
            | RebuildAction::Conclude(_)
            | RebuildAction::Enter(_)
            | RebuildAction::AllowLocks => Version::V1,
            RebuildAction::ShortenLockDelay(_) | RebuildAction::SealAndDetach => Version::V2,
        }
    }

    /// Whether it stores nothing.
    #[must_use]
    pub const fn needs_no_space(&self) -> bool {
        !matches!(&self.action, RebuildAction::Fill(page) if !page.items.is_empty())
    }
}
