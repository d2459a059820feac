//! Types that describe the rebuild of a keyspace.
//!
//! Resharding, restoring a backup and recovering lost shards all replace a keyspace's data, and the
//! old and new data must never be served at the same time. They share one mechanism: new groups are
//! created, filled and verified, and a single metadata entry then switches the keyspace over to
//! them.
//!
//! ```text
//! Uploading --+
//!             +--> Copying ---> Switched ---> Done
//! Syncing ----+
//! ```
//!
//! A rebuild can be cancelled in any stage before `Switched`. In the `Copying` stage, the old
//! shards are *sealed*, which makes them reject writes. A restore first uploads its backup, and an
//! *online* rebuild first copies almost everything in the `Syncing` stage, while writes continue.
//! All other rebuilds start in `Copying`. Until the switch, the new shards form a separate keyspace
//! named `NAME+new`. See docs/design/sharding.md.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::codec::{Codec, Read, Reader, Writer, invalid};
use base::{GroupId, Index, KeyspaceId, NodeId, Revision, record, variants};
use core::fmt;
use model::Version;
use model::transfer::{Fingerprint, TransferCursor};
pub use placement::sizing::{DataSize, Shortfall};

/// The maximum length in bytes of the key in a [`CopyProgress`]. A progress update with a longer
/// key is ignored.
pub const CURSOR_BYTES_MAX: usize = 1 << 10;

/// The purpose of a rebuild.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RebuildKind {
    /// Changes the number of shards or the protocol, keeping all data.
    Reshape,
    /// Replaces the keyspace's data with an uploaded backup, or creates the keyspace from one.
    Restore,
    /// Recovers a keyspace in which some shards have lost their quorum.
    Recover,
}

variants!(RebuildKind { 1 => Reshape, 2 => Restore, 3 => Recover });

/// An old shard that cannot be sealed because it has lost its quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LostShard {
    /// The shard's group.
    pub group: GroupId,
    /// The node with the best surviving replica, if there is one.
    pub survivor: Option<NodeId>,
    /// True if the shard's data is uploaded from a backup. Otherwise, it is copied from `survivor`.
    pub is_uploaded: bool,
}

record!(LostShard { group, survivor, is_uploaded });

/// The sizes that the planner uses to check that a rebuild fits. From cluster version 2 on, they
/// are recorded in the metadata, and each member reserves its share of the space.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct SpaceCheck {
    /// The total size of the new shards, not counting replication. If it is zero, no check is
    /// performed.
    pub size: DataSize,
    /// The size of the largest new shard, if known. Otherwise, the shards are assumed to be equal
    /// in size.
    pub largest: DataSize,
    /// If true, only the check is performed, and no rebuild is started.
    pub is_dry_run: bool,
}

impl Codec for SpaceCheck {
    fn put(&self, out: &mut Vec<u8>) {
        for size in [self.size, self.largest] {
            out.put_u64(size.small);
            out.put_u64(size.large);
        }
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let size = DataSize { small: reader.u64()?, large: reader.u64()? };
        let largest = DataSize { small: reader.u64()?, large: reader.u64()? };
        Ok(Self { size, largest, is_dry_run: false })
    }
}

/// The parameters of a rebuild, as requested by an operator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RebuildPlan {
    /// The purpose of the rebuild.
    pub kind: RebuildKind,
    /// The keyspace's first group when the rebuild was requested, or `None` if the keyspace did not
    /// exist. It is used to detect concurrent changes.
    pub replaces: Option<GroupId>,
    /// A hash of the data to be uploaded, if there is any. It allows an interrupted command to
    /// recognize its rebuild and resume it.
    pub upload: Option<u64>,
    /// The highest revision in the uploaded backup.
    pub backup_revision: u64,
    /// The quota to set if the rebuild creates the keyspace.
    pub quota: Option<u64>,
    /// For a recovery, the shards that have lost their quorum.
    pub lost: Vec<LostShard>,
    /// For a recovery, the holders of the lost shards that are permanently down. They are removed
    /// from the cluster.
    pub removed: Vec<NodeId>,
    /// For a recovery, the holders of the lost shards that are running with a damaged log. They can
    /// remain members, because they cannot vote in a lost shard until a quorum of its other holders
    /// has repaired them. Requires cluster version 3.
    pub non_voting: Vec<NodeId>,
    /// The amount by which the new revision exceeds the highest known revision. It is 0 if clients
    /// cannot have seen any higher revision.
    pub margin: u64,
    /// How long to wait before granting locks if their previous holders may have been forgotten, in
    /// milliseconds. If `None`, the delay is derived from the sessions.
    pub lock_delay_ms: Option<u64>,
}

/// The tag for a [`RebuildKind::Recover`] plan that has [`RebuildPlan::non_voting`] members, which
/// are encoded right after the tag. All other plans keep the encoding of cluster version 2.
const TAG_RECOVER_WITH_NON_VOTING: u8 = 4;

impl Codec for RebuildPlan {
    fn put(&self, out: &mut Vec<u8>) {
        if self.kind == RebuildKind::Recover && !self.non_voting.is_empty() {
            out.put_u8(TAG_RECOVER_WITH_NON_VOTING);
            self.non_voting.put(out);
        } else {
            self.kind.put(out);
        }
        self.replaces.put(out);
        self.upload.put(out);
        self.backup_revision.put(out);
        self.quota.put(out);
        self.lost.put(out);
        self.removed.put(out);
        self.margin.put(out);
        self.lock_delay_ms.put(out);
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let (kind, non_voting) = match reader.u8()? {
            TAG_RECOVER_WITH_NON_VOTING => match Vec::<NodeId>::take(reader)? {
                none if none.is_empty() => return invalid("number of non-voting members", 0_u8),
                members => (RebuildKind::Recover, members),
            },
            tag => (RebuildKind::take(&mut Reader::new(Vec::from([tag]).into()))?, Vec::new()),
        };
        Ok(Self {
            kind,
            replaces: Codec::take(reader)?,
            upload: Codec::take(reader)?,
            backup_revision: Codec::take(reader)?,
            quota: Codec::take(reader)?,
            lost: Codec::take(reader)?,
            removed: Codec::take(reader)?,
            non_voting,
            margin: Codec::take(reader)?,
            lock_delay_ms: Codec::take(reader)?,
        })
    }
}

impl RebuildPlan {
    /// Creates a plan with no lost shards, for the keyspace whose first group is `replaces`.
    #[must_use]
    pub const fn new(kind: RebuildKind, replaces: Option<GroupId>) -> Self {
        Self {
            kind,
            replaces,
            upload: None,
            backup_revision: 0,
            quota: None,
            lost: Vec::new(),
            removed: Vec::new(),
            non_voting: Vec::new(),
            margin: 0,
            lock_delay_ms: None,
        }
    }

    /// Returns true if writes that were acknowledged under this keyspace name may be missing after
    /// the rebuild.
    #[must_use]
    pub fn may_lose_writes(&self) -> bool {
        self.kind != RebuildKind::Reshape && (self.replaces.is_some() || self.margin > 0)
    }
}

/// The progress of copying the old shards. All items before this position have been written to the
/// new shards.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct CopyProgress {
    /// The number of the old shard that is being copied.
    pub shard: u64,
    /// The position within that shard.
    pub cursor: TransferCursor,
    /// The number of keys and sessions copied so far.
    pub items: u64,
    /// The total number of keys and sessions to copy.
    pub total: u64,
}

record!(CopyProgress { shard, cursor, items, total });

/// The reason why a rebuild ended without switching to the new shards.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CancelReason {
    /// An operator cancelled the rebuild.
    Operator,
    /// The keyspace was deleted.
    Deleted,
    /// A new shard ran out of space.
    NoSpace,
    /// A shard was unresponsive for too long.
    Stalled,
    /// A large value in an old shard could not be read.
    Unreadable,
    /// The contents of the new shards did not match the source data.
    Mismatch,
    /// An online copy could not get close enough to the writers for a short pause.
    FellBehind,
    /// The pause of an online rebuild exceeded its budget, or was expected to even though there was
    /// little left to copy.
    PauseTooLong,
}

variants! { CancelReason {
    1 => Operator,
    2 => Deleted,
    3 => NoSpace,
    4 => Stalled,
    5 => Unreadable,
    6 => Mismatch,
    7 => FellBehind,
    8 => PauseTooLong,
} }

impl fmt::Display for CancelReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Operator => "an operator cancelled it",
            Self::Deleted => "the keyspace was deleted",
            Self::NoSpace => {
                "a new shard exceeded its share of the quota, or did not fit in the memory or \
                 on the disks of its members"
            }
            Self::Stalled => "one of the old or new shards was unresponsive for too long",
            Self::Unreadable => "every copy of a value in one of the old shards is damaged",
            Self::Mismatch => {
                "the keys and sessions in the new shards did not match the source data"
            }
            Self::FellBehind => {
                "the copy could not catch up with the writes; check for slow members or links, or \
                 try again when the keyspace is less busy"
            }
            Self::PauseTooLong => {
                "the switch would pause writes for too long; check the health of the \
                 cluster, or raise --election-timeout if its members are far apart"
            }
        })
    }
}

/// The stage of a rebuild.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RebuildStage {
    /// The new shards are receiving uploaded data, while the old shards still serve all requests.
    Uploading,
    /// The old shards are being copied while they serve all requests. Requires cluster version 3.
    Syncing,
    /// The old shards are sealed while the remaining data is copied. Writes are paused.
    Copying,
    /// The keyspace has switched to the new shards, which are being opened for requests.
    Switched,
    /// The new shards are serving requests.
    Done,
    /// The rebuild was cancelled, and the keyspace keeps its old shards.
    Cancelled(CancelReason),
}

variants!(RebuildStage { 1 => Uploading, 2 => Copying, 3 => Switched, 4 => Done, 5 => Cancelled(reason), 6 => Syncing });

/// The state of a rebuild that copies its data while writes continue.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct OnlineCopy {
    /// The round that is being copied. Round 0 copies everything, and each later round copies what
    /// changed during the previous one. All earlier rounds are complete.
    pub round: u64,
    /// The number of changed items that were waiting to be copied when that round began.
    pub backlog: u64,
    /// The last revision of each old shard, in shard order. Empty until all of them are sealed. A
    /// watch that has got past this revision has received every event of its shard.
    pub last_revisions: Vec<LastRevision>,
    /// How long writes were paused, in milliseconds. `None` until the rebuild is done, or if the
    /// coordinator changed during the pause.
    pub pause_ms: Option<u64>,
}

record!(OnlineCopy { round, backlog, last_revisions, pause_ms });

impl OnlineCopy {
    /// Returns the revision at which the new shards start. It has no events, and is above all
    /// revisions of the old shards.
    #[must_use]
    pub fn first_revision(&self) -> Revision {
        self.last_revisions.iter().map(|it| it.revision).max().unwrap_or_default().next()
    }
}

/// The revision at which an old shard was sealed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LastRevision {
    /// The shard's group.
    pub group: GroupId,
    /// The revision of its last change.
    pub revision: Revision,
}

record!(LastRevision { group, revision });

/// A rebuild of a keyspace. Only one runs at a time, and the metadata keeps only the most recent
/// one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rebuild {
    /// The index of the metadata entry that started the rebuild.
    pub id: Index,
    /// The name of the keyspace.
    pub name: String,
    /// The parameters that were requested.
    pub plan: RebuildPlan,
    /// The ID of the first new group.
    pub first_group: GroupId,
    /// The current stage.
    pub stage: RebuildStage,
    /// The fingerprint of all uploaded items.
    pub uploaded: Fingerprint,
    /// The progress of copying the old shards.
    pub progress: CopyProgress,
    /// The highest revision at which the new shards of any rebuild have started. It may belong to a
    /// keyspace that has since been deleted.
    pub highest_revision: u64,
    /// Set if the data is copied while writes continue. From cluster version 3 on, this is the case
    /// whenever an etcd keyspace is reshaped.
    pub online: Option<OnlineCopy>,
}

/// The tag that introduces [`Rebuild::online`] in front of the stage. It is not the tag of any
/// stage, so all other rebuilds keep the encoding of cluster version 2.
const TAG_ONLINE: u8 = 0;

impl Codec for Rebuild {
    fn put(&self, out: &mut Vec<u8>) {
        self.id.put(out);
        self.name.put(out);
        self.plan.put(out);
        self.first_group.put(out);
        if let Some(online) = &self.online {
            out.put_u8(TAG_ONLINE);
            online.put(out);
        }
        self.stage.put(out);
        self.uploaded.put(out);
        self.progress.put(out);
        self.highest_revision.put(out);
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let id = Codec::take(reader)?;
        let name = Codec::take(reader)?;
        let plan = Codec::take(reader)?;
        let first_group = Codec::take(reader)?;
        let mut online = None;
        if reader.clone().u8() == Ok(TAG_ONLINE) {
            reader.u8()?;
            online = Some(Codec::take(reader)?);
        }
        Ok(Self {
            id,
            name,
            plan,
            first_group,
            online,
            stage: Codec::take(reader)?,
            uploaded: Codec::take(reader)?,
            progress: Codec::take(reader)?,
            highest_revision: Codec::take(reader)?,
        })
    }
}

impl Rebuild {
    /// Returns the ID of the keyspace that is being rebuilt.
    #[must_use]
    pub fn keyspace(&self) -> KeyspaceId {
        KeyspaceId::named(&self.name)
    }

    /// Returns the temporary keyspace name that the new shards have until the switch. It is not a
    /// valid name, so clients cannot create a keyspace that collides with it.
    #[must_use]
    pub fn staging_name(name: &str) -> String {
        format!("{name}+new")
    }

    /// Returns the ID of the keyspace that currently contains the new shards.
    #[must_use]
    pub fn target(&self) -> KeyspaceId {
        if self.can_be_cancelled() {
            KeyspaceId::named(&Self::staging_name(&self.name))
        } else {
            self.keyspace()
        }
    }

    /// Returns true if the rebuild has neither switched nor been cancelled.
    #[must_use]
    pub const fn can_be_cancelled(&self) -> bool {
        matches!(
            self.stage,
            RebuildStage::Uploading | RebuildStage::Syncing | RebuildStage::Copying
        )
    }

    /// Returns true if the rebuild has not finished or been cancelled.
    #[must_use]
    pub const fn is_running(&self) -> bool {
        self.can_be_cancelled() || matches!(self.stage, RebuildStage::Switched)
    }
}

/// An update to a running rebuild.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RebuildUpdate {
    /// Reports that the upload is complete, with the fingerprint of all uploaded items.
    Uploaded(Fingerprint),
    /// Reports the progress of the copy.
    Progress(CopyProgress),
    /// Switches the keyspace to the new shards, starting at the given revision. The new shards must
    /// have been verified, and the old ones must have stopped serving.
    Switch(u64),
    /// Reports that the new shards are serving requests.
    Finish,
    /// Cancels the rebuild and deletes the new shards, unless the switch has already happened.
    Cancel(CancelReason),
    /// Reports that a round of an online copy has begun.
    Round {
        /// See [`OnlineCopy::round`].
        round: u64,
        /// See [`OnlineCopy::backlog`].
        backlog: u64,
    },
    /// Announces that an online copy has caught up, and that the old shards are about to be sealed.
    Pause,
    /// Records [`OnlineCopy::last_revisions`].
    Sealed(Vec<LastRevision>),
    /// Like [`RebuildUpdate::Finish`], but also records [`OnlineCopy::pause_ms`].
    FinishAfterPause(u64),
}

variants! { RebuildUpdate {
    1 => Uploaded(fingerprint),
    2 => Progress(progress),
    3 => Switch(revision),
    4 => Finish,
    5 => Cancel(reason),
    6 => Round { round, backlog },
    7 => Pause,
    8 => Sealed(last_revisions),
    9 => FinishAfterPause(pause_ms),
} }

impl RebuildUpdate {
    /// Returns the cluster version that introduced this update.
    #[must_use]
    pub const fn since(&self) -> Version {
        match self {
            Self::Cancel(CancelReason::FellBehind | CancelReason::PauseTooLong)
            | Self::Round { .. }
            | Self::Pause
            | Self::Sealed(_)
            | Self::FinishAfterPause(_) => Version::V3,
            Self::Uploaded(_)
            | Self::Progress(_)
            | Self::Switch(_)
            | Self::Finish
            | Self::Cancel(_) => Version::V1,
        }
    }
}

impl fmt::Display for RebuildStage {
    /// Formats the stage as a phrase that follows the name of the keyspace.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Uploading => {
                f.write_str("is waiting for a backup to be uploaded to its new shards")
            }
            Self::Syncing => f.write_str("is being copied to new shards while writes continue"),
            Self::Copying => {
                f.write_str("has paused writes until the copy to its new shards is complete")
            }
            Self::Switched => f.write_str("has switched to its new shards"),
            Self::Done => f.write_str("is now served by its new shards"),
            Self::Cancelled(reason) => {
                write!(f, "keeps its old shards because the rebuild was cancelled: {reason}")
            }
        }
    }
}
