//! Imports a backup into the data directory for one member of a new cluster. `boot` opens the
//! result like any other data directory.
//!
//! The directory contains a checkpoint for each group that the member replicates, and a log with
//! two records per group: the initial vote, and a marker that the group's log starts after the
//! checkpoint. All members start from the same states, so whichever member is elected leader has
//! them.
//!
//! Each state keeps its log index, because the state itself refers to indexes. Its ballot is reset
//! to the initial ballot, because ballots from the old cluster are meaningless in the new one. The
//! metadata group starts out with only the keyspaces whose shards are in the backup.

mod error;

use crate::backup::Head;
use crate::bump::RevisionBump;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use any_model::State;
use base::cipher::MasterKeys;
use base::limits::VOTERS_MAX;
use base::{ClusterId, GroupId, Incarnation, Index, KeyspaceId, NodeId, Revision, Time};
use bytes::Bytes;
use consensus::entry::Place;
use consensus::members::Members;
use consensus::protocol::{Protocol, ProtocolKind};
use consensus::quorum::Voters;
pub use error::ImportError;
use journal::checkpoint::ValueFiles;
use journal::checkpoint::{Chunk, Contents, Slot, SlotFiles};
use journal::disk::{Disk, DiskError, DiskOp};
use journal::identity;
use journal::keyring::Keyring;
use journal::record::{Owner, Record, RecordKind};
use journal::recover::recover;
use journal::wal::Options;
use metadata::bootstrap::{Bootstrap, MemberSpec};
use metadata::keyspace::{Keyspace, Partition, ServiceKind, Shard};
use metadata::protection::Protection;
use metadata::state::Metadata;
use metadata::state::change::Change;
use metadata::users::Users;
use model::chunk::holds_values;
use model::chunk::layout::ValueLayout;
use model::value::{ValueChunk, ValueHandle, ValueNeeds};
use node::lane::boot::{new_identity, read_groups};
use node::request::snapshot::Source;
use node::state::FIRST_ERA;
use node::state::machine::GroupMachine;
use node::state::restore::StateRestore;

/// The slot of a group's only checkpoint in a new data directory.
const SLOT: Slot = Slot::A;

const CHUNKS_PER_SYNC: usize = 64;

/// The options for an import, which describe the new cluster and the member whose data directory is
/// being created.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ImportOptions {
    /// The name of this member. It must be listed in `members`.
    pub name: String,
    /// The token that distinguishes clusters with the same initial members.
    pub token: String,
    /// The members of the new cluster, in any order.
    pub members: Vec<MemberSpec>,
    /// The consensus protocol for the new cluster.
    pub protocol: ProtocolKind,
    /// The size of a log segment, in bytes.
    pub segment_bytes: u64,
    /// The incarnation of the new data directory. It must be different for every import.
    pub incarnation: u64,
    /// The keyspace to import, or `None` to import all keyspaces.
    pub keyspace: Option<String>,
    /// Whether to import the users and roles from the backup.
    pub users: bool,
    /// How far to raise the revision of each shard. Raising it also discards the shard's history.
    pub bump: RevisionBump,
    /// The keys that encrypt the new data directory, if any.
    pub master_keys: Option<MasterKeys>,
}

/// An import in progress. The data directory must not be used until [`Importer::finish`] has
/// completed.
#[derive(Debug)]
pub struct Importer {
    directory: NewDirectory,
    options: ImportOptions,
    bootstrap: Bootstrap,
    /// Whether the source cluster had users, or was closed and the backup has no metadata.
    had_users: bool,
    /// The new cluster's metadata, which lists the keyspaces other than `default`.
    metadata: Metadata,
    /// The imported groups, including those that this member does not replicate.
    states: BTreeSet<GroupId>,
    /// The groups that this member replicates.
    groups: Vec<NewReplica>,
    /// The hash of each state that was written.
    hashes: BTreeMap<GroupId, u64>,
    open: Option<PendingState>,
}

/// A state that is being read.
#[derive(Debug)]
struct PendingState {
    revision: Revision,
    replica: NewReplica,
    restoring: StateRestore,
}

/// A replica in a new data directory.
#[derive(Debug)]
pub(crate) struct NewReplica {
    /// The manifest for the replica's checkpoint.
    pub(crate) contents: Contents,
    pub(crate) incarnation: Incarnation,
    /// The replica's initial vote.
    pub(crate) promise: Bytes,
}

impl NewReplica {
    /// Creates a replica with the protocol's initial ballot and vote, and an empty checkpoint at
    /// `index`.
    pub(crate) fn new(
        group: GroupId,
        protocol: ProtocolKind,
        index: Index,
        incarnation: Incarnation,
    ) -> Self {
        let (ballot, promise) = Protocol::bootstrap(protocol);
        let contents = Contents {
            group,
            index,
            ballot,
            log_time: 0,
            chunks: Vec::new(),
            values: Vec::new(),
            service: 0,
            protocol: protocol as u8,
            members: Bytes::new(),
        };
        Self { contents, incarnation, promise }
    }
}

/// The result of an import.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Imported {
    /// The ID of the new cluster.
    pub cluster: ClusterId,
    /// The ID of this member.
    pub node: NodeId,
    /// True if the source cluster was protected, but the new one has no users.
    pub lost_users: bool,
    /// True if the new cluster is closed.
    pub is_closed: bool,
}

impl Importer {
    /// Starts an import into `disk`, which must be empty.
    pub fn begin(disk: &mut dyn Disk, options: &ImportOptions) -> Result<Self, ImportError> {
        let bootstrap = Bootstrap::new(&options.token, options.protocol, &options.members)?;
        let node = bootstrap.named(&options.name)?.id;
        let cluster = bootstrap.cluster();

        let incarnation = Incarnation(options.incarnation.max(1));
        Ok(Self {
            directory: NewDirectory::begin(
                disk,
                Owner { cluster, node, incarnation },
                options.master_keys.as_ref(),
            )?,
            options: options.clone(),
            bootstrap,
            hashes: BTreeMap::new(),
            had_users: false,
            metadata: Metadata::default(),
            states: BTreeSet::new(),
            groups: Vec::new(),
            open: None,
        })
    }

    /// Starts importing the backup with the given header. Add its chunks, then call
    /// [`Importer::close`].
    pub fn open(&mut self, head: Head) -> Result<(), ImportError> {
        if self.directory.owner.cluster == head.cluster {
            return Err(ImportError::SameCluster(head.cluster));
        }
        let group = GroupId(head.keyspace.0);
        let (incarnation, members, protocol) = match group {
            GroupId::METADATA | GroupId::DEFAULT => {
                (self.directory.owner.incarnation, Bytes::new(), self.bootstrap.protocol)
            }
            _ => {
                let keyspaces = self.metadata.keyspaces();
                let keyspace = keyspaces.of_shard(group);
                let shard = keyspaces.shard(group);
                let (keyspace, shard) =
                    keyspace.zip(shard).ok_or(ImportError::Keyspace(head.keyspace))?;
                let voters = Voters::majority(shard.nodes.iter().copied());
                let members = Members::new(voters).since(shard.made.0).encode();
                (Incarnation(shard.made.0), members, keyspace.protocol)
            }
        };
        if !self.wants(group) {
            return Ok(());
        }
        self.states.insert(group);
        let here = self.metadata.keyspaces().shard(group);
        if here.is_none_or(|shard| shard.nodes.contains(&self.directory.owner.node)) {
            let mut replica = NewReplica::new(group, protocol, head.place.index, incarnation);
            replica.contents.log_time = head.log_time;
            replica.contents.service = head.service.map_or(0, |it| it as u8);
            replica.contents.members = members;
            let restoring = StateRestore::new(group, replica.contents.service);
            self.open = Some(PendingState { revision: head.revision, replica, restoring });
        }
        Ok(())
    }

    /// Returns true if the group is selected for import.
    fn wants(&self, group: GroupId) -> bool {
        let name = match group {
            GroupId::METADATA => return true,
            GroupId::DEFAULT => Some("default"),
            _ => self.metadata.keyspaces().of_shard(group).map(|keyspace| &keyspace.name[..]),
        };
        self.options.keyspace.is_none() || self.options.keyspace.as_deref() == name
    }

    /// Adds the next chunk of the state, in canonical order. Large values go straight to the disk.
    pub fn add(&mut self, disk: &mut dyn Disk, chunk: &Bytes) -> Result<(), ImportError> {
        // Skip shards that are not selected, or that this member does not replicate.
        let Some(PendingState { replica, restoring, .. }) = &mut self.open else { return Ok(()) };
        if !holds_values(chunk) {
            return Ok(restoring.add(chunk)?);
        }
        let group = replica.contents.group;
        let listed = Chunk::of(chunk);
        restoring
            .add_stored(&Arc::new(ValueChunk::new(group, listed.id, listed.bytes)), Some(chunk))?;
        Ok(self.directory.write_values(disk, group, listed, chunk)?)
    }

    /// Finishes importing the current state. The caller must have verified the backup first.
    pub fn close(&mut self, disk: &mut dyn Disk) -> Result<(), ImportError> {
        let Some(open) = self.open.take() else { return Ok(()) };
        let PendingState { revision, replica, restoring } = open;
        match restoring.finish(replica.contents.index)? {
            GroupMachine::Metadata(metadata) => {
                self.had_users = metadata.users().enabled();
                self.metadata = metadata.rebootstrapped(self.bootstrap.clone(), self.options.users);
                Ok(())
            }
            GroupMachine::Service(state) if state.revision() == revision => {
                self.write(disk, *state, replica)
            }
            GroupMachine::Service(_) => {
                Err(ImportError::State("its revision does not match the header".into()))
            }
            GroupMachine::Unloaded(_) => Err(ImportError::Missing(replica.contents.group)),
        }
    }

    /// Writes a state as its group's checkpoint.
    fn write(
        &mut self,
        disk: &mut dyn Disk,
        mut state: State,
        mut replica: NewReplica,
    ) -> Result<(), ImportError> {
        let contents = &mut replica.contents;
        // Closing a cluster sets fences too, so they count only where the metadata cannot tell.
        self.had_users |= state.fence() > 0 && !self.states.contains(&GroupId::METADATA);
        state.leave_cluster();
        if self.options.bump.raises() {
            state.raise(self.options.bump.amount(state.revision().0)?);
        }
        self.hashes.insert(contents.group, state.hash());
        // The frozen state frees its keys as it encodes them.
        let frozen = Source::Service(state.freeze().into());
        drop(state);
        // Its large values are in memory, or in this directory already.
        let layout = ValueLayout::incremental;
        self.directory.write_checkpoint(disk, frozen, contents, layout, Ok::<_, DiskError>)?;
        self.groups.push(replica);
        Ok(())
    }

    /// Adds an empty state for a shard that is missing from the backup.
    pub fn add_empty(&mut self, disk: &mut dyn Disk, group: GroupId) -> Result<(), ImportError> {
        let keyspace = KeyspaceId(group.0);
        let known =
            self.metadata.keyspaces().of_shard(group).ok_or(ImportError::Keyspace(keyspace))?;
        let mut state = State::new(known.service, keyspace);
        // Index zero means "no checkpoint", so start at the next index.
        state.skip(state.applied().next());
        self.add_state(disk, keyspace, state)
    }

    /// Records that the source cluster did not admit anonymous clients. The new cluster is then
    /// closed, unless it has users or they were left out deliberately.
    pub const fn mark_protected(&mut self) {
        self.had_users = true;
    }

    /// Imports the keys of an etcd cluster as the `default` keyspace, along with its users.
    pub fn add_etcd(
        &mut self,
        disk: &mut dyn Disk,
        machine: etcd::Machine,
        users: Users,
    ) -> Result<(), ImportError> {
        self.metadata =
            Metadata::of_users(users).rebootstrapped(self.bootstrap.clone(), self.options.users);
        self.add_state(disk, KeyspaceId::DEFAULT, machine.into())
    }

    /// Imports a ZooKeeper data tree as the only keyspace. As in a ZooKeeper ensemble, it is
    /// replicated to every member, up to a maximum of seven.
    pub fn add_zookeeper(
        &mut self,
        disk: &mut dyn Disk,
        name: &str,
        data: zookeeper::Data,
    ) -> Result<(), ImportError> {
        let id = KeyspaceId::named(name);
        let keyspace = Keyspace {
            quota: None,
            id,
            name: name.into(),
            partition: Partition::default(),
            service: ServiceKind::ZooKeeper,
            protocol: self.bootstrap.protocol,
            replicas: VOTERS_MAX,
            has_automatic_replicas: true,
            shards: Vec::from([Shard::new(Vec::new(), NodeId::default())]),
        };
        self.metadata.apply(Index(1), Some(Change::CreateKeyspace(keyspace)));
        // Data with ACLs keeps its cluster version when it is restored. This data has none yet, and
        // no earlier release to roll back to.
        self.metadata.apply(Index(1), Some(Change::RaiseVersion(model::Version::NEWEST)));
        self.metadata = self.metadata.clone().rebootstrapped(self.bootstrap.clone(), false);
        let shard = self.metadata.keyspaces().all().find_map(|it| it.group(0));
        let shard = KeyspaceId(shard.ok_or(ImportError::Keyspace(id))?.0);
        let mut machine = zookeeper::Machine::with(shard, data);
        // Index zero means "no checkpoint", so start at index 1.
        machine.skip(Index(1));
        self.add_state(disk, shard, machine.into())
    }

    fn add_state(
        &mut self,
        disk: &mut dyn Disk,
        keyspace: KeyspaceId,
        state: State,
    ) -> Result<(), ImportError> {
        self.open(Head {
            cluster: ClusterId::default(),
            keyspace,
            service: Some(state.service()),
            protocol: self.bootstrap.protocol,
            place: Place { index: state.applied(), ..Place::default() },
            log_time: 0,
            revision: state.revision(),
            keys: 0,
            partial: false,
            from_encrypted: false,
        })?;
        let Some(open) = self.open.take() else { return Ok(()) };
        self.write(disk, state, open.replica)
    }

    /// Finishes the data directory after the last state, and verifies it by reading it the same way
    /// as at startup. The identity file is written last.
    pub fn finish(mut self, disk: &mut dyn Disk) -> Result<Imported, ImportError> {
        if let Some(missing) = self.metadata.keep(&self.states) {
            return Err(ImportError::Missing(missing));
        }
        self.states.remove(&GroupId::METADATA);
        if self.states.is_empty() {
            return Err(ImportError::Nothing(self.options.keyspace.unwrap_or_default()));
        }
        let lost_users = self.had_users && !self.metadata.users().enabled();
        if lost_users && self.options.users {
            if self.metadata.members().is_empty() {
                self.metadata = Metadata::default().rebootstrapped(self.bootstrap.clone(), false);
            }
            self.metadata.close();
        }
        if self.metadata.access().is_restricted()
            || self.metadata.keyspaces().all().next().is_some()
        {
            self.write_metadata_checkpoint(disk)?;
        }
        let is_closed = self.metadata.users().protection() > Protection::Open;
        let Self { directory, options, bootstrap, groups, hashes, .. } = self;
        let ImportOptions { master_keys, name, segment_bytes, .. } = options;
        let owner = directory.owner;
        directory.begin_log(disk, segment_bytes, &groups)?;
        let stored =
            read_groups(disk, owner, master_keys.as_ref(), bootstrap.protocol, segment_bytes);
        let stored = stored.map_err(|why| ImportError::ReadBack(why.to_string()))?;
        let hash = |group| Some(stored.groups.get(group)?.0.machine.service()?.hash());
        let differs = hashes.iter().find(|(group, written)| hash(group) != Some(**written));
        if let Some(why) = stored
            .damage
            .or(differs.map(|(group, _)| format!("the hash of {group} does not match")))
        {
            return Err(ImportError::ReadBack(why));
        }
        if bootstrap.members.len() > 1 {
            identity::mark_non_voting(disk, &owner)?;
        }
        identity::store(disk, &new_identity(owner, &name, &bootstrap))?;
        Ok(Imported { cluster: owner.cluster, node: owner.node, lost_users, is_closed })
    }

    /// Writes the metadata group's first checkpoint, with the imported keyspaces and users.
    fn write_metadata_checkpoint(&mut self, disk: &mut dyn Disk) -> Result<(), ImportError> {
        let group = GroupId::METADATA;
        let protocol = self.bootstrap.protocol;
        let incarnation = self.directory.owner.incarnation;
        let mut replica = NewReplica::new(group, protocol, self.metadata.applied(), incarnation);
        let mut chunk = Some(self.metadata.encode());
        replica.contents.chunks = self.directory.write_chunks(disk, group, || chunk.take())?;
        self.directory.write_manifest(disk, &replica.contents)?;
        self.groups.push(replica);
        Ok(())
    }
}

/// A data directory that is being created.
#[derive(Debug)]
pub(crate) struct NewDirectory {
    owner: Owner,
    keys: Keyring,
}

impl NewDirectory {
    /// Starts a new data directory on an empty disk, and writes the key file if encryption is
    /// enabled.
    pub(crate) fn begin(
        disk: &mut dyn Disk,
        owner: Owner,
        master: Option<&MasterKeys>,
    ) -> Result<Self, ImportError> {
        if !disk.list()?.is_empty() {
            return Err(ImportError::NotEmpty);
        }
        let keys = master.map(|it| Keyring::new(&it.current)).unwrap_or_default();
        journal::keys::write(&keys).map(|op| disk.sync(op)).transpose()?;
        Ok(Self { owner, keys })
    }

    fn files(&self, group: GroupId) -> SlotFiles {
        SlotFiles {
            owner: self.owner,
            group,
            slot: SLOT,
            key: self.keys.current().clone(),
            installed: None,
        }
    }

    fn write_manifest(&self, disk: &mut dyn Disk, contents: &Contents) -> Result<(), DiskError> {
        disk.sync(self.files(contents.group).write_manifest(contents))
    }

    /// Writes a state as a checkpoint: first its chunks, which are recorded in `contents`, and then
    /// `contents` itself as the manifest. `load` reads large values into memory, and `layout`
    /// assigns them to chunks.
    pub(crate) fn write_checkpoint<E: From<DiskError>>(
        &self,
        disk: &mut dyn Disk,
        mut source: Source,
        contents: &mut Contents,
        layout: impl FnOnce(Vec<ValueHandle>) -> ValueLayout,
        load: impl Fn(ValueNeeds) -> Result<ValueNeeds, E>,
    ) -> Result<(), E> {
        let group = contents.group;
        contents.chunks = self.write_chunks(disk, group, || source.next_state_chunk())?;
        let mut layout = layout(source.take_values());
        contents.chunks.extend(self.write_chunks(disk, group, || layout.next_places())?);
        contents.values =
            layout.kept().iter().map(|it| Chunk { id: it.id, bytes: it.bytes }).collect();
        while let (_held, Some((plain, _))) = (load(layout.needs())?, layout.next_values()) {
            let chunk = Chunk::of(&plain);
            self.write_values(disk, group, chunk, &plain)?;
            contents.values.push(chunk);
        }
        Ok(self.write_manifest(disk, contents)?)
    }

    /// Writes both copies of a value chunk.
    fn write_values(
        &self,
        disk: &mut dyn Disk,
        group: GroupId,
        chunk: Chunk,
        plain: &Bytes,
    ) -> Result<(), DiskError> {
        ValueFiles::new(self.owner, &self.keys)
            .current(group, chunk)
            .try_for_each(|file| disk.sync(file.write(plain)))
    }

    /// Writes the chunks of a checkpoint, syncing them in batches.
    fn write_chunks(
        &self,
        disk: &mut dyn Disk,
        group: GroupId,
        next_chunk: impl FnMut() -> Option<Bytes>,
    ) -> Result<Vec<Chunk>, DiskError> {
        let slot = self.files(group);
        let mut all = core::iter::from_fn(next_chunk).fuse();
        let mut written = Vec::new();
        loop {
            let mut files = Vec::new();
            for chunk in all.by_ref().take(CHUNKS_PER_SYNC) {
                let listed = Chunk::of(&chunk);
                written.push(listed);
                if let DiskOp::Replace { file, content } = slot.write_chunk(listed.id, &chunk) {
                    files.push((file, content));
                }
            }
            if files.is_empty() {
                return Ok(written);
            }
            disk.sync(DiskOp::CreateAll { files })?;
        }
    }

    /// Creates a log that records each group's start position, replica incarnation and initial
    /// vote. Without the start position, a lost checkpoint would be indistinguishable from an empty
    /// group.
    pub(crate) fn begin_log(
        self,
        disk: &mut dyn Disk,
        segment_bytes: u64,
        groups: &[NewReplica],
    ) -> Result<(), ImportError> {
        let options = Options {
            owner: self.owner,
            lane: 0,
            segment_bytes,
            must_exist: false,
            keys: self.keys,
        };
        let held = groups.iter().map(|it| (it.contents.group, it.contents.index)).collect();
        let mut wal = recover(disk, &options, &held)?.wal;
        for &NewReplica { ref contents, incarnation, ref promise } in groups {
            let Contents { group, index, ballot, .. } = *contents;
            let record = |kind, body| Record { group, incarnation, era: FIRST_ERA, kind, body };
            wal.append(record(RecordKind::Vote { ballot }, promise.clone()));
            wal.append(record(RecordKind::Restore { index, ballot, keep: false }, Bytes::new()));
        }
        while let Some(op) = wal.next_op(Time::ZERO) {
            wal.on_done(Time::ZERO, disk.perform(op))?;
        }
        Ok(())
    }
}
