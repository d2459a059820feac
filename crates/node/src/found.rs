//! A data directory for a member of a new cluster that begins with a state: what
//! `boot` opens as it opens any other.
//!
//! It holds a checkpoint of each group that the member takes part in, and a log that says
//! two things of each: that its log begins behind that, and the promise that belongs to it.
//! Every member begins with the same states, so whoever is elected has them. The place of a
//! state keeps its index, for the state names indices, and gets the ballot of a new cluster:
//! those of the old one mean nothing here. The directory of the cluster begins empty, or with
//! the keyspaces whose shards are there.

mod error;

use crate::backup::Head;
use crate::boot::new_identity;
use crate::bootstrap::{Bootstrap, MemberSpec, QuorumSpec};
use crate::factory::FIRST_ERA;
use crate::job::StateRestore;
use crate::machine::Machine;
use crate::metadata::Metadata;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use base::checksum::content_id;
use base::limits::CHUNK_BYTES_MAX;
use base::{ClusterId, GroupId, Incarnation, NodeId, Revision, Time};
use bytes::Bytes;
use consensus::members::Members;
use consensus::protocol::{Protocol, ProtocolKind};
use consensus::quorum::Voters;
pub use error::FoundError;
use journal::checkpoint::{self, Chunk, Contents, Slot};
use journal::disk::{Disk, DiskError};
use journal::identity;
use journal::record::{Owner, Record, RecordKind};
use journal::recover::recover;
use journal::wal::Options;

/// The only checkpoint of a new directory is there.
pub(crate) const SLOT: Slot = Slot::A;

/// Which member of which cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FoundOptions {
    /// Its name; one of the members'.
    pub name: String,
    /// Sets apart clusters with the same members.
    pub token: String,
    /// The members of the new cluster, in any order.
    pub members: Vec<MemberSpec>,
    /// The protocol of its groups.
    pub protocol: ProtocolKind,
    /// How much is enough to elect and to commit.
    pub quorums: QuorumSpec,
    /// The size of a segment of the log, in bytes.
    pub segment_bytes: u64,
    /// Names the new directory's life; another one each time.
    pub incarnation: u64,
    /// The only keyspace that the cluster is to begin with; `None`: all that there are.
    pub keyspace: Option<String>,
    /// Whether it is to have the users and roles of the backup.
    pub users: bool,
}

/// A directory that is being made. Without its last file, which
/// [`Founding::finish`] writes, it must not be started from.
#[derive(Debug)]
pub struct Founding {
    owner: Owner,
    name: String,
    bootstrap: Bootstrap,
    segment_bytes: u64,
    /// The only keyspace that is wanted, if not all are.
    only: Option<String>,
    /// Whether users are.
    users: bool,
    /// There were users where the states are from.
    had_users: bool,
    /// What it will say of keyspaces beside `default`.
    metadata: Metadata,
    /// The groups whose states were there, whoever holds them.
    states: BTreeSet<GroupId>,
    /// Those that this member holds, the life of its replica, and the promise that this has given.
    groups: Vec<(Contents, Incarnation, Bytes)>,
    open: Option<Open>,
}

/// A state that is being written.
#[derive(Debug)]
struct Open {
    revision: Revision,
    contents: Contents,
    incarnation: Incarnation,
    promise: Bytes,
    /// The state itself: what makes none is refused here, not at the first start.
    restoring: StateRestore,
    /// Whether the first chunk was seen.
    has_head: bool,
}

/// Who a new directory belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Founded {
    /// The new cluster.
    pub cluster: ClusterId,
    /// The member.
    pub node: NodeId,
    /// Authentication was enabled where the states are from, and is not here.
    pub lost_users: bool,
}

impl Founding {
    /// A directory in `disk`, which is empty.
    pub fn begin(disk: &mut dyn Disk, options: &FoundOptions) -> Result<Self, FoundError> {
        let bootstrap = Bootstrap::new(&options.token, options.protocol, &options.members)?
            .with_quorums(&options.quorums)?;
        let (node, cluster) = (bootstrap.named(&options.name)?.id, bootstrap.cluster());
        if !disk.list()?.is_empty() {
            return Err(FoundError::NotEmpty);
        }
        let incarnation = Incarnation(options.incarnation.max(1));
        Ok(Self {
            owner: Owner { cluster, node, incarnation },
            name: options.name.clone(),
            bootstrap,
            segment_bytes: options.segment_bytes,
            only: options.keyspace.clone(),
            users: options.users,
            had_users: false,
            metadata: Metadata::default(),
            states: BTreeSet::new(),
            groups: Vec::new(),
            open: None,
        })
    }

    /// The next state is the one whose backup begins so. Its chunks follow, and then
    /// [`Founding::close`].
    pub fn open(&mut self, head: Head) -> Result<(), FoundError> {
        if self.owner.cluster == head.cluster {
            return Err(FoundError::SameCluster(head.cluster));
        }
        let group = GroupId(head.keyspace.0);
        let (incarnation, members, protocol) = match group {
            GroupId::METADATA | GroupId::DEFAULT => {
                (self.owner.incarnation, Bytes::new(), self.bootstrap.protocol)
            }
            _ => {
                let keyspaces = self.metadata.keyspaces();
                let (keyspace, shard) = (keyspaces.of_shard(group), keyspaces.shard(group));
                let (keyspace, shard) =
                    keyspace.zip(shard).ok_or(FoundError::Keyspace(head.keyspace))?;
                let voters = Voters::majority(shard.nodes.iter().copied());
                let members = Members::new(voters).since(shard.made.0).encode();
                (Incarnation(shard.made.0), members, keyspace.protocol)
            }
        };
        if !self.wants(group) {
            return Ok(());
        }
        self.states.insert(group);
        let (ballot, promise) = Protocol::founding(protocol);
        let (index, clock, chunks) = (head.place.index, head.clock, Vec::new());
        let protocol = protocol as u8;
        let contents = Contents { group, index, ballot, clock, chunks, protocol, members };
        let here = self.metadata.keyspaces().shard(group);
        if here.is_none_or(|shard| shard.nodes.contains(&self.owner.node)) {
            let restoring = StateRestore::new(group);
            self.open = Some(Open {
                revision: head.revision,
                contents,
                incarnation,
                promise,
                restoring,
                has_head: false,
            });
        }
        Ok(())
    }

    /// Whether a group is of the keyspace that is wanted, or all are.
    fn wants(&self, group: GroupId) -> bool {
        let name = match group {
            GroupId::METADATA => return true,
            GroupId::DEFAULT => Some("default"),
            _ => self.metadata.keyspaces().of_shard(group).map(|keyspace| &keyspace.name[..]),
        };
        self.only.is_none() || self.only.as_deref() == name
    }

    /// The next chunk of the state, in canonical order.
    pub fn add(&mut self, disk: &mut dyn Disk, chunk: &Bytes) -> Result<(), FoundError> {
        // Other members hold the shard, or nobody wants it.
        let Some(Open { contents, restoring, has_head, .. }) = &mut self.open else {
            return Ok(());
        };
        restoring.add(chunk)?;
        // The first one is written when the state is known.
        if contents.group == GroupId::METADATA || !core::mem::replace(has_head, true) {
            return Ok(());
        }
        contents.chunks.push(write_chunk(disk, &self.owner, contents.group, chunk)?);
        Ok(())
    }

    /// That was all of the state, and its backup was whole.
    pub fn close(&mut self, disk: &mut dyn Disk) -> Result<(), FoundError> {
        let Some(open) = self.open.take() else { return Ok(()) };
        let Open { revision, mut contents, incarnation, promise, restoring, .. } = open;
        let mut state = match restoring.finish(contents.index)? {
            Machine::Metadata(metadata) => {
                self.metadata = metadata.refounded(self.bootstrap.clone(), self.users);
                return Ok(());
            }
            Machine::Service(state) => state,
        };
        if state.revision() != revision {
            return Err(FoundError::State("its revision is not that of the head".into()));
        }
        self.had_users |= state.fence() > 0;
        state.lift_fence();
        if let Some(head) = state.freeze().next_chunk() {
            contents.chunks.insert(0, write_chunk(disk, &self.owner, contents.group, &head)?);
        }
        disk.sync(checkpoint::write_manifest(&self.owner, SLOT, &contents))?;
        self.groups.push((contents, incarnation, promise));
        Ok(())
    }

    /// There is no further state: the directory is finished, its identity last.
    pub fn finish(mut self, disk: &mut dyn Disk) -> Result<Founded, FoundError> {
        if let Some(missing) = self.metadata.keep(&self.states) {
            return Err(FoundError::Missing(missing));
        }
        self.states.remove(&GroupId::METADATA);
        if self.states.is_empty() {
            return Err(FoundError::Nothing(self.only.unwrap_or_default()));
        }
        let has_users = !self.metadata.users().is_untouched();
        if has_users || self.metadata.keyspaces().all().next().is_some() {
            self.begin_directory(disk)?;
        }
        let lost_users = self.had_users && !self.metadata.users().enabled();
        let Self { owner, name, bootstrap, segment_bytes, groups, .. } = self;
        begin_log(disk, owner, segment_bytes, &groups)?;
        if bootstrap.members.len() > 1 {
            identity::mark_non_voting(disk, &owner)?;
        }
        identity::store(disk, &new_identity(owner, &name, &bootstrap))?;
        Ok(Founded { cluster: owner.cluster, node: owner.node, lost_users })
    }

    /// The directory begins with what it says of keyspaces and users; without any it begins empty.
    fn begin_directory(&mut self, disk: &mut dyn Disk) -> Result<(), FoundError> {
        let (group, protocol) = (GroupId::METADATA, self.bootstrap.protocol);
        let (ballot, promise) = Protocol::founding(protocol);
        let chunk = write_chunk(disk, &self.owner, group, &self.metadata.encode())?;
        let (index, clock, chunks) = (self.metadata.applied(), 0, Vec::from([chunk]));
        let (protocol, members) = (protocol as u8, Bytes::new());
        let contents = Contents { group, index, ballot, clock, chunks, protocol, members };
        disk.sync(checkpoint::write_manifest(&self.owner, SLOT, &contents))?;
        self.groups.push((contents, self.owner.incarnation, promise));
        Ok(())
    }
}

fn write_chunk(
    disk: &mut dyn Disk,
    owner: &Owner,
    group: GroupId,
    chunk: &Bytes,
) -> Result<Chunk, DiskError> {
    let bytes = u32::try_from(chunk.len()).unwrap_or(u32::MAX);
    base::invariant!(I38, chunk.len() <= CHUNK_BYTES_MAX, "a chunk of {bytes} bytes");
    let id = content_id(chunk);
    disk.sync(checkpoint::write_chunk(owner, group, SLOT, id, chunk))?;
    Ok(Chunk { id, bytes })
}

/// A log with the place behind which each group begins, the life of its replica, and the promise
/// that this has given. Without the place a lost checkpoint would look like a group without entries.
pub(crate) fn begin_log(
    disk: &mut dyn Disk,
    owner: Owner,
    segment_bytes: u64,
    groups: &[(Contents, Incarnation, Bytes)],
) -> Result<(), FoundError> {
    let options = Options { owner, lane: 0, segment_bytes, must_exist: false };
    let held = groups.iter().map(|(contents, ..)| (contents.group, contents.index)).collect();
    let mut wal = recover(disk, &options, &held)?.wal;
    for (Contents { group, index, ballot, .. }, incarnation, promise) in groups {
        let (group, incarnation, index, ballot) = (*group, *incarnation, *index, *ballot);
        let record = |kind, body| Record { group, incarnation, era: FIRST_ERA, kind, body };
        wal.append(record(RecordKind::Vote { ballot }, promise.clone()));
        wal.append(record(RecordKind::Restore { index, ballot, keep: false }, Bytes::new()));
    }
    while let Some(op) = wal.next_op(Time::ZERO) {
        wal.on_done(Time::ZERO, disk.perform(op))?;
    }
    Ok(())
}
