//! The phases that shards go through when their keyspace is rebuilt into new groups
//! (docs/design/sharding.md).
//!
//! ```text
//!   old shard    Open --> Sealed: no writes --> Retired: no reads
//!                                               or Open again, if the rebuild is cancelled
//!   new shard    Filling --> Filled: its content is final --> Open
//! ```
//!
//! In an online rebuild, an old shard stays open during most of the copy. It records which items
//! change, so that they can be copied again ([`RebuildAction::BeginRound`]).

use crate::request::transfer::{Fingerprint, TransferPage};
use crate::request::version::Version;
use base::{Index, Revision, mutant};
use base::{record, variants};

/// The phase of a shard, which determines the requests it accepts. Within one rebuild, a shard only
/// moves forward through the phases in the order listed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum ShardPhase {
    /// A new shard that is importing items and does not serve clients yet.
    Filling,
    /// A new shard that has imported all items and is waiting for the switchover.
    Filled,
    /// An old shard that serves reads but rejects writes. Its sessions do not expire.
    Sealed,
    /// An old shard that rejects reads as well as writes, because the new shards may already have
    /// replaced it.
    Retired,
    /// A shard that serves all requests.
    #[default]
    Open,
}

variants!(ShardPhase { 1 => Filling, 2 => Filled, 3 => Sealed, 4 => Retired, 5 => Open });

impl ShardPhase {
    /// Returns true if a shard in this phase serves client reads.
    #[must_use]
    pub fn serves_reads(self) -> bool {
        matches!(self, Self::Open | Self::Sealed)
            || mutant!(RetiredShardServesReads, false, matches!(self, Self::Retired))
    }

    /// Returns true for a new shard that has not been opened yet.
    #[must_use]
    pub const fn is_new(self) -> bool {
        matches!(self, Self::Filling | Self::Filled)
    }
}

/// The rebuild-related part of a shard's state.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct RebuildState {
    /// The latest rebuild that has reached this shard, identified by the index of the metadata
    /// entry that started it. 0 if there has been none.
    pub rebuild: Index,
    /// The shard's phase in that rebuild.
    pub phase: ShardPhase,
    /// The remaining lock delay in milliseconds. The shard does not grant locks until it has been
    /// open for this long.
    pub lock_delay_ms: u64,
    /// Whether to end all sessions when the shard is opened.
    pub(super) ends_sessions: bool,
    /// An offset added to the timestamps in this shard's log, so that its log time continues from
    /// that of the old shards.
    pub(super) time_offset: u64,
    /// Whether the shard has evicted a client from its deduplication table since a rebuild. If so,
    /// another shard may have inherited an outdated sequence number for that client.
    pub(super) has_evicted: bool,
}

record!(RebuildState { rebuild, phase, lock_delay_ms, ends_sessions, time_offset, has_evicted });

/// A log entry that advances a rebuild. Steps may be duplicated or delayed, so a shard ignores any
/// step that it has already passed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RebuildStep {
    /// The index of the metadata entry that started the rebuild.
    pub rebuild: Index,
    /// The action to perform.
    pub action: RebuildAction,
}

record!(RebuildStep { rebuild, action });

/// The action performed by a [`RebuildStep`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RebuildAction {
    /// Imports a page of items into a new shard.
    Fill(TransferPage),
    /// Marks a new shard as completely filled.
    Conclude(Conclusion),
    /// Moves the shard to the given phase.
    Enter(ShardPhase),
    /// Ends the lock delay, because it has elapsed or an operator has lifted it.
    AllowLocks,
    /// Caps the remaining lock delay at the given number of milliseconds, so that a restarted
    /// replica does not wait for the full delay again.
    ShortenLockDelay(u64),
    /// Moves the shard to [`ShardPhase::Sealed`] and calls
    /// [`crate::contract::Transfer::detach_sessions`].
    SealAndDetach,
    /// Begins the given round of an online copy on an old shard. From round 0 on, the shard records
    /// which items change. All earlier rounds must have been written to the new shards.
    BeginRound(u64),
    /// Replaces or deletes items that a new shard has imported earlier. The page is ignored if the
    /// shard has already seen a later round.
    Update {
        /// The round in which the page was read, or [`FINAL_ROUND`].
        round: u64,
        /// The changed items.
        page: TransferPage,
    },
}

/// The number of the round that is copied after the old shards have been sealed.
pub const FINAL_ROUND: u64 = u64::MAX;

variants! { RebuildAction {
    1 => Fill(page),
    2 => Conclude(conclusion),
    3 => Enter(phase),
    4 => AllowLocks,
    5 => ShortenLockDelay(left_ms),
    6 => SealAndDetach,
    7 => BeginRound(round),
    8 => Update { round, page },
} }

/// The state that new shards inherit from the old shards as a whole.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Conclusion {
    /// The minimum revision for a new shard.
    pub revision: Revision,
    /// The revocation fence.
    pub fence: u64,
    /// See [`RebuildState::lock_delay_ms`].
    pub lock_delay_ms: u64,
    /// Whether to end all sessions because writes may have been lost.
    pub ends_sessions: bool,
}

record!(Conclusion { revision, fence, lock_delay_ms, ends_sessions });

/// The information that a shard reports to a rebuild.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShardReport {
    /// The shard's revision.
    pub revision: Revision,
    /// The fingerprint of the shard's keys and sessions.
    pub fingerprint: Fingerprint,
    /// See [`RebuildState::lock_delay_ms`].
    pub lock_delay_ms: u64,
    /// See [`crate::contract::Transfer::lock_lifetime_ms`].
    pub lock_lifetime_ms: u64,
    /// Whether the shard has evicted a client from its deduplication table since a rebuild.
    pub has_evicted: bool,
}

record!(ShardReport { revision, fingerprint, lock_delay_ms, lock_lifetime_ms, has_evicted });

impl RebuildStep {
    /// Returns the cluster version that introduced this step.
    #[must_use]
    pub const fn since(&self) -> Version {
        match self.action {
            RebuildAction::Fill(_)
            | RebuildAction::Conclude(_)
            | RebuildAction::Enter(_)
            | RebuildAction::AllowLocks => Version::V1,
            RebuildAction::ShortenLockDelay(_) | RebuildAction::SealAndDetach => Version::V2,
            RebuildAction::BeginRound(_) | RebuildAction::Update { .. } => Version::V3,
        }
    }

    /// Returns true if this step does not store any data.
    #[must_use]
    pub const fn needs_no_space(&self) -> bool {
        match &self.action {
            RebuildAction::Fill(page) | RebuildAction::Update { page, .. } => page.items.is_empty(),
            _ => true,
        }
    }
}
