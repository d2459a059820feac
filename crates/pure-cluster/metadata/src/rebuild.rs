//! Describes the rebuild of a keyspace: new groups are filled, verified, and take the place of the old ones
//! (docs/decisions/0086-rebuilds.md).

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::codec::{Codec, Read, Reader, Writer, invalid};
use base::{GroupId, Index, KeyspaceId, NodeId, record, variants};
use core::fmt;
use model::transfer::{Fingerprint, TransferCursor};
pub use placement::sizing::{DataSize, Shortfall};

/// The longest key that a [`CopyProgress`] may have. The metadata keeps the earlier progress instead of a longer one.
pub const CURSOR_BYTES_MAX: usize = 1 << 10;

/// Why a keyspace is rebuilt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RebuildKind {
    /// It gets another number of shards or another protocol, and keeps everything.
    Reshape,
    /// Its data is replaced by an uploaded backup, or it is created from one.
    Restore,
    /// Some of its shards have lost their quorum.
    Recover,
}

variants!(RebuildKind { 1 => Reshape, 2 => Restore, 3 => Recover });

/// An old shard that cannot be sealed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LostShard {
    /// Its group.
    pub group: GroupId,
    /// The node with its best replica, if it has one.
    pub survivor: Option<NodeId>,
    /// Whether its data is uploaded. Otherwise that replica is copied.
    pub is_uploaded: bool,
}

record!(LostShard { group, survivor, is_uploaded });

/// How the planner checks that a rebuild fits. From version 2 on the metadata records the sizes, and the members reserve their parts.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct SpaceCheck {
    /// The data of all new shards, counted once. Nothing is checked if it is zero.
    pub size: DataSize,
    /// The data of the largest one, if that is known. Otherwise they are taken to be equal.
    pub largest: DataSize,
    /// Whether the check is all, and no rebuild begins.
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

/// What an operator has asked for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RebuildPlan {
    /// Why.
    pub kind: RebuildKind,
    /// The first group of the keyspace as the operator saw it; `None` if there was no such keyspace.
    pub replaces: Option<GroupId>,
    /// If the new shards wait for uploaded items: a hash of their source, by which an interrupted command knows its rebuild.
    pub upload: Option<u64>,
    /// The highest revision in the backup that they come from.
    pub backup_revision: u64,
    /// The quota of a keyspace that does not exist yet.
    pub quota: Option<u64>,
    /// For a recovery: the shards without a quorum.
    pub lost: Vec<LostShard>,
    /// For a recovery: their holders that are stopped for good. They are removed from the cluster.
    pub removed: Vec<NodeId>,
    /// For a recovery: their holders that are running with a damaged log. They stay members, because they cannot vote in
    /// a lost shard until a quorum of its other holders has repaired them. Needs cluster version 3.
    pub non_voting: Vec<NodeId>,
    /// How far the revisions rise beyond the highest one that is known. It is 0 if clients cannot have seen a higher one.
    pub margin: u64,
    /// For how many milliseconds no lock is granted if their holders may have been forgotten; `None` follows from the sessions.
    pub lock_delay_ms: Option<u64>,
}

/// The tag of [`RebuildKind::Recover`] in a plan with [`RebuildPlan::non_voting`] members, which follow the tag. Other
/// plans keep the encoding of cluster version 2.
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
    /// A plan without lost shards, for the keyspace whose first group is `replaces`.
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

    /// Whether writes that were acknowledged under this name may be missing afterwards.
    #[must_use]
    pub fn may_lose_writes(&self) -> bool {
        self.kind != RebuildKind::Reshape && (self.replaces.is_some() || self.margin > 0)
    }
}

/// How far the old shards are copied. All items before this position are in the new shards.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct CopyProgress {
    /// The number of an old shard.
    pub shard: u64,
    /// The position in it.
    pub cursor: TransferCursor,
    /// The keys and sessions that were copied.
    pub items: u64,
    /// How many there are.
    pub total: u64,
}

record!(CopyProgress { shard, cursor, items, total });

/// Why a rebuild has ended without a switch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CancelReason {
    /// An operator has asked for that.
    Operator,
    /// The keyspace was deleted.
    Deleted,
    /// A new shard had no space.
    NoSpace,
    /// A shard did not answer for long.
    Stalled,
    /// A large value of an old shard could not be read.
    Unreadable,
    /// The new shards did not hold what the sources had.
    Mismatch,
}

variants!(CancelReason { 1 => Operator, 2 => Deleted, 3 => NoSpace, 4 => Stalled, 5 => Unreadable, 6 => Mismatch });

impl fmt::Display for CancelReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Operator => "an operator cancelled it",
            Self::Deleted => "the keyspace was deleted",
            Self::NoSpace => "a new shard did not fit in its part of the quota, or in the memory or on the disks of its members",
            Self::Stalled => "an old or a new shard did not answer for too long",
            Self::Unreadable => "a value of an old shard is damaged in every copy",
            Self::Mismatch => "the new shards did not hold exactly the keys and sessions of their sources",
        })
    }
}

/// How far a rebuild has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RebuildStage {
    /// The new shards take uploaded items. The old ones serve everything.
    Uploading,
    /// The old shards are sealed and copied.
    Copying,
    /// The new shards are the keyspace, and are being opened.
    Switched,
    /// They are open.
    Done,
    /// The keyspace has its old shards.
    Cancelled(CancelReason),
}

variants!(RebuildStage { 1 => Uploading, 2 => Copying, 3 => Switched, 4 => Done, 5 => Cancelled(reason) });

/// The newest rebuild of a cluster. Only one runs at a time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rebuild {
    /// The metadata entry that began it.
    pub id: Index,
    /// The name of the keyspace.
    pub name: String,
    /// What was asked for.
    pub plan: RebuildPlan,
    /// The first of the new groups.
    pub first_group: GroupId,
    /// How far it has come.
    pub stage: RebuildStage,
    /// The fingerprint of all uploaded items.
    pub uploaded: Fingerprint,
    /// How far the copy has come.
    pub progress: CopyProgress,
    /// The highest revision with which the shards of any rebuild have begun. A deleted keyspace may have had it.
    pub highest_revision: u64,
}

record!(Rebuild { id, name, plan, first_group, stage, uploaded, progress, highest_revision });

impl Rebuild {
    /// The keyspace that is rebuilt.
    #[must_use]
    pub fn keyspace(&self) -> KeyspaceId {
        KeyspaceId::named(&self.name)
    }

    /// The name under which the new shards are listed until the switch. No client can give it to a keyspace.
    #[must_use]
    pub fn staging_name(name: &str) -> String {
        format!("{name}+new")
    }

    /// The keyspace that has the new shards now.
    #[must_use]
    pub fn target(&self) -> KeyspaceId {
        if self.can_be_cancelled() {
            KeyspaceId::named(&Self::staging_name(&self.name))
        } else {
            self.keyspace()
        }
    }

    /// Whether it has neither switched nor been cancelled.
    #[must_use]
    pub const fn can_be_cancelled(&self) -> bool {
        matches!(self.stage, RebuildStage::Uploading | RebuildStage::Copying)
    }

    /// Whether it has steps left.
    #[must_use]
    pub const fn is_running(&self) -> bool {
        self.can_be_cancelled() || matches!(self.stage, RebuildStage::Switched)
    }
}

/// A change of a running rebuild.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RebuildUpdate {
    /// All items are uploaded, and have this fingerprint.
    Uploaded(Fingerprint),
    /// The copy has come this far.
    Progress(CopyProgress),
    /// The new shards are verified and the old ones are retired: the new ones become the keyspace, with this revision.
    Switch(u64),
    /// The new shards are open.
    Finish,
    /// The new shards are deleted, unless they have become the keyspace.
    Cancel(CancelReason),
}

variants!(RebuildUpdate { 1 => Uploaded(fingerprint), 2 => Progress(progress), 3 => Switch(revision), 4 => Finish, 5 => Cancel(reason) });

impl fmt::Display for RebuildStage {
    /// Completes a sentence that begins with the name of the keyspace.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Uploading => f.write_str("has new shards that wait for a backup"),
            Self::Copying => f.write_str("pauses its writes while its new shards are completed"),
            Self::Switched => f.write_str("has switched to its new shards"),
            Self::Done => f.write_str("serves from its new shards"),
            Self::Cancelled(reason) => write!(f, "gets no new shards: {reason}"),
        }
    }
}
