//! Opens a data directory and builds a [`Lane`] from it. The server and the simulator share this
//! code.
//!
//! The `startup` crate decides whether a new node bootstraps a cluster or joins one, and passes
//! that decision in [`BootOptions`]. [`boot()`] then takes these steps:
//!
//! 1. Read the identity file, which holds the cluster ID, the node ID and the *incarnation*, a
//!    number that identifies this lifetime of the disk. A stored identity takes precedence over the
//!    options.
//! 2. Open the encryption keys. This comes before any data is read, so that a wrong key is not
//!    mistaken for damage.
//! 3. Restore each group from its newest intact checkpoint.
//! 4. Recover the WAL. A torn write at the end is discarded, and a damaged log is quarantined for
//!    [repair](crate#repairing-a-damaged-log). If the log does not fit in memory, its committed
//!    entries are applied as they are read.
//! 5. Create a replica for each group from its checkpoint, its vote and its remaining log entries.
//!
//! # New data directories
//!
//! A crash during the first startup must not look like data loss, and data loss must not look like
//! a first startup. The files of a new directory are therefore created in this order:
//!
//! ```text
//! log --> non-voting marker (if there are other members) --> identity
//! ```
//!
//! A directory without an identity has never taken part in a group, and can safely be initialized
//! again. A directory with an identity must have a log, so a missing log is damage.
//!
//! An empty directory could also belong to a former voter whose disk was wiped. The [non-voting
//! marker](NON_VOTING_FILE) keeps the node from voting until its peers have ruled that out.

mod checkpoints;
mod error;
mod log;
mod members;
mod origin;
mod rejoin;
mod replay;
mod resolve;
mod stopped;
mod v1;

use crate::control::eligibility::Eligibility;
use crate::control::shards::ShardReconciler;
use crate::control::{ControlPlane, Repair};
use crate::disk::restore::Restored;
pub use crate::disk::stable::EntryFault;
use crate::disk::values::ValueLoader;
use crate::event::Member;
pub use crate::event::{Joining, Peer};
use crate::host::ReplicaHost;
use crate::host::factory::{Factory, NewReplica};
use crate::host::groups::Groups;
use crate::host::quota::SpaceLimits;
use crate::host::storage::Storage;
use crate::job::values::listed;
use crate::lane::Lane;
use crate::peer::addresses::{self, Peers};
use crate::replica::Limits;
use crate::replica::log::state::RetainedVote;
use crate::state::memory::quarantine_bytes_max;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::cipher::MasterKeys;
use base::memory::MemoryShares;
use base::{ClusterId, GroupId, Incarnation, Index, NodeId, Time};
use bytes::Bytes;
use checkpoints::restore_all;
use consensus::contract::Retention;
pub use consensus::contract::Timing;
pub use consensus::kind::ProtocolKind;
use consensus::members::Members;
use consensus::quorum::Voters;
use core::time::Duration;
pub use error::BootError;
use journal::checkpoint;
use journal::checkpoint::ValueFiles;
use journal::disk::{Disk, DiskDone, DiskOp};
use journal::identity::{self, Identity};
pub use journal::keyring::FILE as KEY_FILE;
use journal::keyring::Keyring;
use journal::record::Owner;
use journal::recover::overflow::MemoryLimit;
use log::{LogOpener, OnDamage, OpenedLog};
use members::MemberSources;
use metadata::bootstrap::{Bootstrap, MemberSpec};
use metadata::state::LocalNode;
use model::servers::Server;

/// The name of the file that identifies the owner of a data directory. It is created during the
/// first startup.
pub const IDENTITY_FILE: &str = journal::identity::FILE;

pub use crate::control::ReplacementPolicy;
pub use journal::names::{BOOTSTRAPPED_FILE, IMPORTED_FILE, is_own as is_own_file};
pub use journal::quarantine::DIVERGED_FILE;
pub use metadata::member::Site;
pub use metadata::protection::AccessConfig;
pub use metadata::version::Supported;
pub use origin::{Origin, origin_in};
pub use stopped::{StoredGroups, read_groups};

/// Returns the node's original name from the contents of [`IDENTITY_FILE`], or `None` if they
/// cannot be decoded. In that case, [`boot`] reports the error.
#[must_use]
pub fn name_in(identity: &Bytes) -> Option<String> {
    identity::decode(identity).ok().map(|identity| identity.name)
}

/// The name of the marker file that prevents a node with a new data directory from voting.
pub const NON_VOTING_FILE: &str = identity::NON_VOTING_FILE;

/// The startup options of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BootOptions {
    /// The node's name, which must match one of the members.
    pub name: String,
    /// The name under which `members` lists this node, if it differs from `name`. This happens with
    /// DNS records and discovered member lists, which do not include names. If it is set, an unused
    /// data directory is reinitialized as described for `servers`.
    pub listed_as: Option<String>,
    /// A token that distinguishes clusters with the same members. Ignored if the data directory has
    /// an identity.
    pub token: String,
    /// The initial members, in any order. Ignored if the data directory has an identity.
    pub members: Vec<MemberSpec>,
    /// The other members according to the startup record, or `None` if there is no record. These
    /// are the peers from which a damaged log is repaired.
    pub known_peers: Option<Vec<Peer>>,
    /// The consensus protocol. `None` selects the stored protocol, or Raft for a new data
    /// directory.
    pub protocol: Option<ProtocolKind>,
    /// The cluster to join. This applies if the data directory is new. It also applies if the
    /// directory has a different ID and has never voted, in which case its data is discarded.
    pub joining: Option<Joining>,
    /// The servers listed in the node's configuration file, if it has one. If this is not empty, a
    /// change to `members` reinitializes a data directory that has never voted, joined a cluster or
    /// been restored from a backup.
    pub servers: Vec<Server>,
    /// The settings that control unauthenticated access to the cluster.
    pub access: AccessConfig,
    /// The URLs at which clients can reach this node.
    pub client_urls: Vec<String>,
    /// The cluster versions that this node supports. This is [`Supported::BUILD`], except in
    /// upgrade tests.
    pub supported: Supported,
    /// Whether the operator has consented to migrating a cluster that is below those versions.
    pub may_migrate: bool,
    /// The heartbeat interval and election timeout.
    pub timing: Timing,
    /// The maximum time that a request may take.
    pub request_timeout: Duration,
    /// The default keyspace quota for data and history, in bytes. `None` means unlimited.
    pub quota: Option<u64>,
    /// The shares of the node's memory limit.
    pub memory: MemoryShares,
    /// The retention period for history. `None` keeps history until a client compacts it.
    pub keep_history: Option<Duration>,
    /// The number of revisions to retain, as an alternative to a retention period.
    pub keep_revisions: Option<u64>,
    /// The node's zone and placement weight.
    pub site: Site,
    /// The policy for replacing failed members, which applies while this node is the metadata
    /// leader.
    pub repair: ReplacementPolicy,
    /// The size of a WAL segment, in bytes.
    pub segment_bytes: u64,
    /// The amount by which a group's log must grow to trigger a checkpoint, in bytes. The growth
    /// must also exceed half the size of the previous checkpoint.
    pub checkpoint_bytes: u64,
    /// The size of the disk reserve, in bytes (see [`base::limits::RESERVE_SEGMENTS`]). 0 disables
    /// disk space accounting, so the node only detects a full disk when a write fails.
    pub reserve_bytes: u64,
    /// The amount of log after the newest checkpoint that stays in memory once all replicas have
    /// received it, in bytes.
    pub held_bytes: usize,
    /// The memory budget for entries that lagging members still need (see
    /// [`base::limits::BACKLOG_BYTES`]). It is reduced if the checkpoint threshold or the memory
    /// limit is small.
    pub backlog_bytes: usize,
    /// The size at which a value is stored on disk instead of in memory (see
    /// [`base::limits::LARGE_VALUE_BYTES`]). It must be the same on all nodes.
    pub large_value_bytes: usize,
    /// The size of the large value cache, in bytes. It shrinks while the node needs the memory.
    pub cache_bytes: u64,
    /// The number of compacted changes to free in each turn.
    pub sweep_per_turn: usize,
    /// The work budget of a keyspace in each turn (see [`base::limits::WORK_PER_TURN`]). Must be at
    /// least 1.
    pub work_per_turn: u64,
    /// The work limit for a read that runs in the event loop (see
    /// [`base::limits::READ_WORK_INLINE`]).
    pub read_work_inline: u64,
    /// The maximum number of bytes that may be queued for the WAL. Above this limit, a leader stops
    /// proposing, and transfers leadership if the queue does not drain.
    pub pending_bytes: usize,
    /// The master keys for encryption at rest. If they are set, an unencrypted data directory is
    /// encrypted.
    pub master_keys: Option<MasterKeys>,
    /// The seed for all random choices in this process. It must be different for every startup.
    pub seed: u64,
    /// The incarnation to give a new data directory. Ignored if the directory already has one.
    pub incarnation: u64,
}

/// The result of a successful [`boot`].
#[derive(Debug)]
pub struct Booted {
    /// The lane, ready to receive events.
    pub lane: Lane,
    /// The cluster ID.
    pub cluster: ClusterId,
    /// This node's ID.
    pub me: NodeId,
    /// The incarnation of the data directory.
    pub incarnation: Incarnation,
    /// The consensus protocol of the cluster.
    pub protocol: ProtocolKind,
    /// The other members.
    pub peers: Vec<Peer>,
    /// A one-line recovery report for operators.
    pub report: String,
    /// Descriptions of the damaged checkpoints that were skipped.
    pub damaged: Vec<String>,
}

/// Checks that the master keys can open the given contents of [`KEY_FILE`]. Returns the same error
/// as [`boot`] would.
pub fn check_keys(file: &[u8], master_keys: Option<&MasterKeys>) -> Result<(), BootError> {
    journal::keys::check(file, master_keys).map_err(BootError::Keys)
}

/// Checks that the options are consistent with the given contents of [`IDENTITY_FILE`], or that
/// they describe a valid cluster if there is no such file. Returns the same error as [`boot`]
/// would.
pub fn check_options(file: Option<Bytes>, options: &BootOptions) -> Result<(), BootError> {
    let known = file.as_ref().map(identity::decode).transpose().map_err(BootError::Identity)?;
    resolve::bootstrap(known.as_ref(), options).map(drop)
}

/// Opens the data directory, initializes it if it is new, and builds the lane.
pub fn boot(disk: &mut dyn Disk, options: &BootOptions, now: Time) -> Result<Booted, BootError> {
    let stored = identity::load(disk).map_err(BootError::Identity)?;
    let keys = journal::keys::open(disk, options.master_keys.as_ref()).map_err(BootError::Keys)?;
    let next = rejoin::prepare(disk, stored.as_ref(), options)?;
    let rejoins = next.is_some();
    let known = next.or(stored);
    let bootstrap = resolve::bootstrap(known.as_ref(), options)?;
    let protocol = bootstrap.protocol;
    let me = resolve::me(known.as_ref(), &bootstrap, options)?;
    let cluster = bootstrap.cluster();
    let incarnation = known
        .as_ref()
        .map_or(Incarnation(options.incarnation.max(1)), |known| known.owner.incarnation);
    let owner = Owner { cluster, node: me, incarnation };
    let sources =
        MemberSources { bootstrap: &bootstrap, known_peers: options.known_peers.as_deref() };
    let segment_bytes = options.segment_bytes;
    let must_exist = known.is_some() && !rejoins;
    let on_damage = OnDamage::Repair(sources);
    let limit = &replay_limit(options);
    let opener = LogOpener { keys: &keys, protocol, segment_bytes, must_exist, on_damage, limit };
    let (mut log, mut states) = load(disk, opener, owner, options.large_value_bytes)?;
    let owner = log.owner;
    let quarantined =
        opener.quarantined_shards(disk, &mut log, &states, quarantine_limit(options, &states))?;
    let non_voting = if known.is_none() && bootstrap.members.len() > 1 {
        identity::mark_non_voting(disk, &owner).map_err(BootError::Identity)?;
        true
    } else {
        identity::is_non_voting(disk).map_err(BootError::Identity)?
    };
    if known.is_none() {
        let identity = new_identity(owner, &options.name, &bootstrap);
        identity::store(disk, &identity).map_err(BootError::Identity)?;
    } else if rejoins {
        identity::adopt_next(disk).map_err(BootError::Identity)?;
    }
    let report = report(&log, &states);
    let last_peers = core::mem::take(&mut log.last_peers);
    let damaged = states.values().flat_map(|it| it.damaged.clone()).collect();
    let peers =
        if last_peers.is_empty() { addresses::first(&bootstrap, me) } else { last_peers.clone() };
    let OpenedLog { recovered, stables, damaged_shards, .. } = &mut log;
    // Keep the files of these shards, so that a later startup can tell that the replicas existed.
    states.retain(|group, _| !damaged_shards.contains(group));
    let unusable: BTreeSet<GroupId> =
        states.keys().copied().filter(|it| !stables.contains_key(it)).collect();
    if !unusable.is_empty() {
        states.retain(|group, _| !unusable.contains(group));
        for op in checkpoint::forget(&disk.list().map_err(BootError::Disk)?, &unusable) {
            disk.sync(op).map_err(BootError::Disk)?;
        }
    }
    for (group, state) in &states {
        // I150: if the restore record of the newest checkpoint is missing, the record of the older
        // checkpoint may be missing too.
        let is_unlogged = stables.get(group).is_some_and(|it| it.restore_unwritten);
        let older = state.stored.released();
        recovered.wal.release(*group, if is_unlogged { older.prev() } else { older });
    }
    let divergence = journal::quarantine::diverged(disk).map_err(BootError::Disk)?;
    let eligibility =
        if non_voting { Eligibility::non_voting(owner.incarnation) } else { Eligibility::Voter };
    let initial_disks = journal::initial_disks::load(disk).map_err(BootError::Disk)?;
    let repair = Repair::new(eligibility, initial_disks, log.repairing.clone(), divergence);
    let mut lane = assemble(log, states, keys, repair, bootstrap, options, now)?;
    // Check the version before the lane runs, so that the directory stays unchanged for a release
    // that supports it.
    lane.host.check_version().map_err(BootError::Version)?;
    lane.host.groups.quarantined = quarantined;
    find_missing_values(disk, &mut lane.host)?;
    measure_disk(disk, &mut lane.host, now);
    lane.host.net.peers = Peers::new(peers.clone());
    lane.host.net.peers.remembered = last_peers;
    let incarnation = owner.incarnation;
    Ok(Booted { lane, cluster, me, incarnation, protocol, peers, report, damaged })
}

/// Returns the limit for the log entries that are in memory at once during a startup. It is the part
/// of the caches' memory that remains however much data the entries add.
fn replay_limit(BootOptions { memory, .. }: &BootOptions) -> MemoryLimit {
    let bytes = base::mutant!(RestartLoadsWholeLog, memory.caches(u64::MAX), u64::MAX);
    // The metadata is applied by the lane, which first checks that it supports the cluster version.
    MemoryLimit { bytes, exempt: [GroupId::METADATA].into() }
}

fn quarantine_limit(options: &BootOptions, states: &BTreeMap<GroupId, Restored>) -> u64 {
    let stored = states.values().map(|it| it.machine.size().small).sum();
    quarantine_bytes_max(options.memory, stored)
}

/// Restores the checkpoints and opens the log.
fn load(
    disk: &mut dyn Disk,
    opener: LogOpener<'_>,
    owner: Owner,
    large_value_bytes: usize,
) -> Result<(OpenedLog, BTreeMap<GroupId, Restored>), BootError> {
    let mut limit = opener.limit.clone();
    loop {
        let opener = LogOpener { limit: &limit, ..opener };
        let mut states = restore_all(disk, &owner, opener.keys)?;
        let mut log = opener.open(disk, owner, &mut states)?;
        let mut failed =
            replay::apply_spilled(disk, opener, &mut log, &mut states, large_value_bytes)?;
        if failed.is_empty() {
            return Ok((log, states));
        }
        limit.exempt.append(&mut failed);
    }
}

/// Marks value chunks whose files are missing as damaged, so that the node does not report itself
/// healthy and the repair starts immediately.
fn find_missing_values(disk: &mut dyn Disk, host: &mut ReplicaHost) -> Result<(), BootError> {
    let chunks = host.groups.iter().flat_map(|(_, it)| it.checkpoints.stored.value_chunks.in_use());
    let chunks: Vec<_> = chunks.collect();
    if chunks.is_empty() {
        return Ok(());
    }
    let listing = disk.list().map_err(BootError::Disk)?;
    for chunk in chunks {
        if !host.disk.values.files.has(&listing, chunk.group, listed(&chunk)) {
            host.disk.values.damaged.insert(&chunk);
            host.disk.values.suspects.push(chunk);
        }
    }
    Ok(())
}

/// Takes an initial measurement of the disk. Otherwise a node with a full disk would accept writes
/// until the first measurement job finished.
fn measure_disk(disk: &mut dyn Disk, host: &mut ReplicaHost, now: Time) {
    if host.disk.space.account.is_measurement_due(now)
        && let DiskDone::Measured(usage) = disk.perform(DiskOp::Measure)
    {
        host.disk.space.account.open(now, usage);
    }
}

/// Formats a one-line recovery report for operators.
fn report(log: &OpenedLog, states: &BTreeMap<GroupId, Restored>) -> String {
    let OpenedLog { recovered, stables, repairing, .. } = log;
    let mut line = format!(
        "recovered {} log records from {} segment(s) starting at segment {}, and discarded {} \
         bytes of incomplete writes",
        recovered.report.records,
        recovered.report.segments,
        recovered.report.log_start,
        recovered.report.cut_bytes
    );
    if let Some(damage) = repairing {
        line.push_str(&format!(
            "; the log was damaged: {damage}; it will be repaired from peers, and this member \
             will not vote or count towards a quorum until then"
        ));
    }
    for skipped in &log.skipped {
        line.push_str(&format!("; {skipped}"));
    }
    for (group, state) in states {
        let index = state.checkpoint_index();
        if index > Index::ZERO {
            line.push_str(&format!("; {group} from a checkpoint at {index}"));
        }
        if repairing.is_none() && stables.get(group).is_some_and(|it| it.restore_unwritten) {
            line.push_str(&format!("; the log of {group} now starts at its checkpoint"));
        }
        for damaged in &state.damaged {
            line.push_str(&format!("; skipped a damaged checkpoint of {group}: {damaged}"));
        }
    }
    line
}

/// Builds the contents of the identity file for a new data directory.
pub fn new_identity(owner: Owner, name: &str, bootstrap: &Bootstrap) -> Identity {
    let member = |it: &Member| identity::Member {
        node: it.id,
        name: it.name.clone(),
        peer_urls: it.peer_urls.clone(),
    };
    Identity {
        owner,
        name: name.to_string(),
        bootstrap: identity::Bootstrap {
            token: Bytes::copy_from_slice(bootstrap.token.as_bytes()),
            protocol: bootstrap.protocol as u8,
            members: bootstrap.members.iter().map(member).collect(),
            joined: bootstrap.joined.is_some(),
        },
    }
}

/// Builds the lane from the recovered log and checkpoints, with one replica for each group.
fn assemble(
    log: OpenedLog,
    states: BTreeMap<GroupId, Restored>,
    keys: Keyring,
    repair: Repair,
    bootstrap: Bootstrap,
    options: &BootOptions,
    now: Time,
) -> Result<Lane, BootError> {
    let OpenedLog {
        recovered,
        owner,
        repairing,
        mut stables,
        mut retained_votes,
        damaged_shards,
        ..
    } = log;
    let mut wal = recovered.wal;
    // If the log is under repair, there is no way to know where it used to end.
    let intact = stables.get(&GroupId::METADATA).filter(|_| repairing.is_none());
    let last_stored = intact.map(|it| it.entries.last().map_or(it.base.index, |it| it.index));
    let non_voting = !repair.may_vote();
    let mut prng = base::prng::Prng::new(options.seed);
    let mut groups = BTreeMap::new();
    let factory = replica_factory(owner, bootstrap.protocol, options);
    for (group, state) in states {
        // A shard's initial members are stored in its first checkpoint, and a joining node learns
        // the earlier configurations from the log. Neither uses the bootstrap voters.
        let named = group > GroupId::DEFAULT || bootstrap.joined.is_some();
        let voters = if named { Voters::majority([]) } else { bootstrap.voters.clone() };
        let stable = stables.remove(&group).unwrap_or_default();
        let first = Members::new(voters);
        let repairing = repairing.is_some();
        let retained = retained_votes.remove(&group);
        let retained = retained.unwrap_or_else(|| RetainedVote::without_records(group));
        let new = NewReplica { group, state, stable, first, non_voting, repairing, retained };
        let replica = factory.replica(new, &mut prng, now);
        groups.insert(group, replica.map_err(|error| BootError::Open { group, error })?);
    }
    let own = LocalNode {
        me: owner.node,
        name: options.name.clone(),
        site: options.site.clone(),
        owner,
        client_urls: options.client_urls.clone(),
        new_peer_urls: Vec::new(),
        supported: options.supported,
        may_migrate: options.may_migrate,
        bootstrap,
        proposed_identity: base::ClusterIdentity(prng.next().max(1)),
        servers: options.servers.clone(),
        protection: (!options.access.needs_start_check()).then(|| options.access.level()),
    };
    let groups = Groups::new(groups);
    let files = ValueFiles::new(owner, &keys);
    let values = ValueLoader::new(files, options.cache_bytes, options.memory);
    let shards = ShardReconciler::new(
        retained_votes,
        recovered.groups,
        damaged_shards,
        last_stored,
        &mut wal,
    );
    let disk =
        Storage::new(owner.node, wal, values, options.reserve_bytes, options.timing.election);
    let host = ReplicaHost::new(own, groups, factory, disk, options.request_timeout, prng, now);

    let control = ControlPlane::new(options.repair, shards, repair);
    Ok(Lane::new(host, control, keys, options.access))
}

/// Derives the settings that all replicas on this node share.
fn replica_factory(owner: Owner, protocol: ProtocolKind, options: &BootOptions) -> Factory {
    Factory {
        owner,
        protocol,
        timing: options.timing,
        retention: retention(options),
        backlog_bytes: backlog_bytes(options),
        space: space_limits(options),
        memory: options.memory,
        limits: Limits {
            service: model::Limits {
                session_ttl_min: session_ttl_min(options.timing.election),
                keep_history: options.keep_history,
                keep_revisions: options.keep_revisions,
                large_value_bytes: options.large_value_bytes,
            },
            checkpoint_bytes: options.checkpoint_bytes,
            sweep_per_turn: options.sweep_per_turn,
            work_per_turn: options.work_per_turn.max(1),
            read_work_inline: options.read_work_inline,
            pending_bytes: options.pending_bytes,
        },
    }
}

const fn space_limits(options: &BootOptions) -> SpaceLimits {
    SpaceLimits {
        quota: options.quota,
        reserve_bytes: options.reserve_bytes,
        has_retention: options.keep_history.is_some(),
    }
}

/// Returns the policy for keeping checkpointed entries in memory. The amount is capped at half the
/// checkpoint threshold, because otherwise followers would never need a checkpoint.
fn retention(options: &BootOptions) -> Retention {
    let usual = Retention::default();
    let half = usize::try_from(options.checkpoint_bytes / 2).unwrap_or(usize::MAX);
    Retention { bytes: usual.bytes.min(half), held_bytes: options.held_bytes, ..usual }
}

/// Returns the memory budget for entries that lagging members still need. It is capped by the
/// checkpoint threshold.
fn backlog_bytes(options: &BootOptions) -> usize {
    let most = options.checkpoint_bytes;
    let written = options.backlog_bytes.min(usize::try_from(most).unwrap_or(usize::MAX));
    // Allow for the overhead of an entry on top of the value that it writes.
    written + written / 16
}

/// Returns the minimum session TTL. As in etcd, this is 1.5 election timeouts, so that a leader
/// change alone cannot expire a session.
fn session_ttl_min(election: Duration) -> Duration {
    election * 3 / 2
}
