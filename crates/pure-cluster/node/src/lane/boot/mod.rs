//! Node startup: loads the identity, checkpoints and log from a data directory and builds the lane with its replicas.
//! Shared by the server and the simulator.
//!
//! A crash during the first start must not look like a loss of data, nor a loss like a first start. So a new directory
//! gets its log first, then its non-voting marker if there are other members, and its identity last. A directory with
//! an identity must therefore have a log. The keys are opened before any checkpoint or log, so that a wrong key does
//! not pass for damage.

mod checkpoints;
mod error;
mod log;
mod members;
mod origin;
mod rejoin;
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
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::cipher::MasterKeys;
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
use log::{LogOpener, OnDamage, OpenedLog};
use members::MemberSources;
use metadata::bootstrap::{Bootstrap, MemberSpec};
use metadata::state::LocalNode;
use model::servers::Server;

/// The name of the file that identifies a data directory's node. It exists from the first start on.
pub const IDENTITY_FILE: &str = journal::identity::FILE;

pub use crate::control::RepairPolicy;
pub use journal::lost::DIVERGED_FILE;
pub use journal::names::{BOOTSTRAPPED_FILE, IMPORTED_FILE, is_own as is_own_file};
pub use metadata::member::Site;
pub use metadata::protection::AccessConfig;
pub use metadata::version::Supported;
pub use origin::{Origin, origin_in};
pub use stopped::{StoredGroups, read_groups};

/// Returns the node's original name from the content of [`IDENTITY_FILE`], or `None` if that cannot be decoded
/// ([`boot`] reports why).
#[must_use]
pub fn name_in(identity: &Bytes) -> Option<String> {
    identity::decode(identity).ok().map(|identity| identity.name)
}

/// The file that exists while a node with a new data directory must not vote.
pub const NON_VOTING_FILE: &str = identity::NON_VOTING_FILE;

/// The startup options of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BootOptions {
    /// Its name; one of the members'.
    pub name: String,
    /// Its name in `members`, if that is another one. DNS records and collected lists give members no names. With it a directory
    /// begins again as with `servers`.
    pub listed_as: Option<String>,
    /// Distinguishes clusters with the same members. Ignored if the data directory has an identity.
    pub token: String,
    /// The initial members, in any order. Ignored if the data directory has an identity.
    pub members: Vec<MemberSpec>,
    /// The other members as the node's startup record last saw them; `None` without a record. A damaged log is repaired
    /// from them.
    pub known_peers: Option<Vec<Peer>>,
    /// The protocol of its groups. `None` selects the stored one, or Raft for a new data directory.
    pub protocol: Option<ProtocolKind>,
    /// The cluster to join, if the data directory is new, or has another id and has never voted. Its data is then
    /// discarded.
    pub joining: Option<Joining>,
    /// The servers that its configuration file lists, if it has such a file. A directory that has neither voted nor joined nor
    /// been restored then begins again whenever `members` have changed.
    pub servers: Vec<Server>,
    /// What opens or closes the cluster.
    pub access: AccessConfig,
    /// Where clients reach this node.
    pub client_urls: Vec<String>,
    /// The cluster versions that this node supports: [`Supported::BUILD`], except in the tests of upgrades.
    pub supported: Supported,
    /// How often to tick and how long to wait for a leader.
    pub timing: Timing,
    /// How long a request may take.
    pub request_timeout: Duration,
    /// Bytes of data and history that a keyspace without a quota of its own may hold; `None` is no limit.
    pub quota: Option<u64>,
    /// Bytes that all shards on this node may hold together, so that its memory suffices; `None` is no limit.
    pub data_bytes_max: Option<u64>,
    /// How long history is kept; `None`: until a client discards it.
    pub keep_history: Option<Duration>,
    /// How many revisions are kept, in place of a period.
    pub keep_revisions: Option<u64>,
    /// Its zone and weight.
    pub site: Site,
    /// How the cluster repairs itself while this node leads it.
    pub repair: RepairPolicy,
    /// The size of a segment of the log, in bytes.
    pub segment_bytes: u64,
    /// The log growth since a group's newest checkpoint that triggers the next one, if it also exceeds half the size
    /// of that checkpoint.
    pub checkpoint_bytes: u64,
    /// The size of the reserve on disk: see [`base::limits::RESERVE_SEGMENTS`]. With 0 the node keeps no account of its disk,
    /// and learns that it is full only when a write fails.
    pub reserve_bytes: u64,
    /// Bytes of the log after that checkpoint that stay in memory once all replicas have them.
    pub held_bytes: usize,
    /// See [`base::limits::BACKLOG_BYTES`]. It is less with small checkpoints or little memory.
    pub backlog_bytes: usize,
    /// See [`base::limits::LARGE_VALUE_BYTES`]. It must be the same on all nodes.
    pub large_value_bytes: usize,
    /// The size of the cache of large values.
    pub cache_bytes: u64,
    /// How many discarded changes one turn frees.
    pub sweep_per_turn: usize,
    /// See [`base::limits::WORK_PER_TURN`]. At least 1.
    pub work_per_turn: u64,
    /// See [`base::limits::READ_WORK_INLINE`].
    pub read_work_inline: u64,
    /// The record bytes that may wait for the disk before a leader transfers leadership and stops proposing.
    pub pending_bytes: usize,
    /// The keys that encrypt the data directory. With them a plain one is encrypted.
    pub master_keys: Option<MasterKeys>,
    /// Seeds all random choices of this process. Must differ at each start.
    pub seed: u64,
    /// The incarnation for a new data directory. Ignored if the directory has one.
    pub incarnation: u64,
}

/// A node that is ready to be driven.
#[derive(Debug)]
pub struct Booted {
    /// The lane with its replicas.
    pub lane: Lane,
    /// Its cluster.
    pub cluster: ClusterId,
    /// Its id.
    pub me: NodeId,
    /// The incarnation of its data directory.
    pub incarnation: Incarnation,
    /// The protocol of its groups.
    pub protocol: ProtocolKind,
    /// The other members.
    pub peers: Vec<Peer>,
    /// A one-line recovery report for operators.
    pub report: String,
    /// The checkpoints that could not be used, and why.
    pub damaged: Vec<String>,
}

/// Fails as [`boot`] would if these keys do not open this content of [`KEY_FILE`].
pub fn check_keys(file: &[u8], master_keys: Option<&MasterKeys>) -> Result<(), BootError> {
    journal::keys::check(file, master_keys).map_err(BootError::Keys)
}

/// Fails as [`boot`] would if the options contradict this content of [`IDENTITY_FILE`] or, without one, make no cluster.
pub fn check_options(file: Option<Bytes>, options: &BootOptions) -> Result<(), BootError> {
    let known = file.as_ref().map(identity::decode).transpose().map_err(BootError::Identity)?;
    resolve::bootstrap(known.as_ref(), options).map(drop)
}

/// Opens the data directory, initialises it if it is new, and builds the lane.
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
    let mut states = restore_all(disk, &owner, &keys)?;
    let sources =
        MemberSources { bootstrap: &bootstrap, known_peers: options.known_peers.as_deref() };
    let segment_bytes = options.segment_bytes;
    let must_exist = known.is_some() && !rejoins;
    let on_damage = OnDamage::Repair(sources);
    let opener = LogOpener { keys: &keys, protocol, segment_bytes, must_exist, on_damage };
    let mut log = opener.open(disk, owner, &mut states)?;
    let owner = log.owner;
    let quarantined = opener.quarantined_shards(disk, &mut log, &states)?;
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
    let OpenedLog { recovered, stables, lost_shards, .. } = &mut log;
    // Their files stay, to tell a later start that these replicas have existed.
    states.retain(|group, _| !lost_shards.contains(group));
    let unusable: BTreeSet<GroupId> =
        states.keys().copied().filter(|it| !stables.contains_key(it)).collect();
    if !unusable.is_empty() {
        states.retain(|group, _| !unusable.contains(group));
        for op in checkpoint::forget(&disk.list().map_err(BootError::Disk)?, &unusable) {
            disk.sync(op).map_err(BootError::Disk)?;
        }
    }
    for (group, state) in &states {
        // I150: if the log lacks the restore record of the newest checkpoint, it may lack that of the older one too.
        let is_unlogged = stables.get(group).is_some_and(|it| it.restore_unwritten);
        let older = state.stored.released();
        recovered.wal.release(*group, if is_unlogged { older.prev() } else { older });
    }
    let divergence = journal::lost::diverged(disk).map_err(BootError::Disk)?;
    let eligibility =
        if non_voting { Eligibility::non_voting(owner.incarnation) } else { Eligibility::Voter };
    let repair = Repair::new(eligibility, log.healing.clone(), divergence);
    let mut lane = assemble(log, states, keys, repair, bootstrap, options, now)?;
    // The lane has not run, so the release that supports the directory finds it as it was.
    lane.host.check_version().map_err(BootError::Version)?;
    lane.host.groups.quarantined = quarantined;
    find_missing_values(disk, &mut lane.host)?;
    measure_disk(disk, &mut lane.host, now);
    lane.host.net.peers = Peers::new(peers.clone());
    lane.host.net.peers.remembered = last_peers;
    let incarnation = owner.incarnation;
    Ok(Booted { lane, cluster, me, incarnation, protocol, peers, report, damaged })
}

/// Finds the chunks of values that have no file, so that the node is never taken for healthy, and repairs them at once.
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

/// Opens the account of the disk, so that one without free space takes no write before the first job has measured it.
fn measure_disk(disk: &mut dyn Disk, host: &mut ReplicaHost, now: Time) {
    if host.disk.space.account.is_measurement_due(now)
        && let DiskDone::Measured(usage) = disk.perform(DiskOp::Measure)
    {
        host.disk.space.account.open(now, usage);
    }
}

/// Formats a one-line recovery report for operators.
fn report(log: &OpenedLog, states: &BTreeMap<GroupId, Restored>) -> String {
    let OpenedLog { recovered, stables, healing, .. } = log;
    let mut line = format!(
        "{} records in {} segments from number {} on, {} bytes of a torn end cut",
        recovered.report.records,
        recovered.report.segments,
        recovered.report.log_start,
        recovered.report.cut_bytes
    );
    if let Some(damage) = healing {
        line.push_str(&format!(
            "; the log was damaged: {damage}; it will be repaired from peers, and \
             until then this node does not vote or count towards a quorum"
        ));
    }
    for skipped in &log.skipped {
        line.push_str(&format!("; {skipped}"));
    }
    for (group, state) in states {
        if state.place.index > Index::ZERO {
            line.push_str(&format!("; {group} from a checkpoint at {}", state.place.index));
        }
        if healing.is_none() && stables.get(group).is_some_and(|it| it.restore_unwritten) {
            line.push_str(&format!("; the log of {group} now begins there"));
        }
        for damaged in &state.damaged {
            line.push_str(&format!("; a damaged checkpoint of {group} was passed over, {damaged}"));
        }
    }
    line
}

/// The content of the identity file of a new data directory.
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
        recovered, owner, healing, mut stables, mut retained_votes, lost_shards, ..
    } = log;
    let mut wal = recovered.wal;
    // A log under repair may have had any entry.
    let intact = stables.get(&GroupId::METADATA).filter(|_| healing.is_none());
    let last_stored = intact.map(|it| it.entries.last().map_or(it.base.index, |it| it.index));
    let non_voting = !repair.may_vote();
    let mut prng = base::prng::Prng::new(options.seed);
    let mut groups = BTreeMap::new();
    let factory = Factory {
        owner,
        protocol: bootstrap.protocol,
        timing: options.timing,
        retention: retention(options),
        backlog_bytes: backlog_bytes(options),
        space: space_limits(options),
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
    };
    for (group, state) in states {
        // A shard's initial members are in its first checkpoint, and a joining node learns earlier memberships from
        // the log.
        let named = group > GroupId::DEFAULT || bootstrap.joined.is_some();
        let voters = if named { Voters::majority([]) } else { bootstrap.voters.clone() };
        let stable = stables.remove(&group).unwrap_or_default();
        let first = Members::new(voters);
        let healing = healing.is_some();
        let retained = retained_votes.remove(&group);
        let retained = retained.unwrap_or_else(|| RetainedVote::without_records(group));
        let new = NewReplica { group, state, stable, first, non_voting, healing, retained };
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
        bootstrap,
        proposed_identity: base::ClusterIdentity(prng.next().max(1)),
        servers: options.servers.clone(),
        protection: (!options.access.needs_start_check()).then(|| options.access.level()),
    };
    let groups = Groups::new(groups);
    let files = ValueFiles::new(owner, &keys);
    let values = ValueLoader::new(files, options.cache_bytes, options.data_bytes_max);
    let shards =
        ShardReconciler::new(retained_votes, recovered.groups, lost_shards, last_stored, &mut wal);
    let disk =
        Storage::new(owner.node, wal, values, options.reserve_bytes, options.timing.election);
    let host = ReplicaHost::new(own, groups, factory, disk, options.request_timeout, prng, now);

    let control = ControlPlane::new(options.repair, shards, repair);
    Ok(Lane::new(host, control, keys, options.access))
}

const fn space_limits(options: &BootOptions) -> SpaceLimits {
    SpaceLimits {
        quota: options.quota,
        data_bytes: options.data_bytes_max,
        reserve_bytes: options.reserve_bytes,
        has_retention: options.keep_history.is_some(),
    }
}

/// How much of the log below a checkpoint stays in memory: at most half the checkpoint threshold, or followers would
/// never need a checkpoint.
fn retention(options: &BootOptions) -> Retention {
    let usual = Retention::default();
    let half = usize::try_from(options.checkpoint_bytes / 2).unwrap_or(usize::MAX);
    Retention { bytes: usual.bytes.min(half), held_bytes: options.held_bytes, ..usual }
}

/// The budget of the backlogs. Like the tail it shrinks with the checkpoint threshold, and it must leave memory for the data.
fn backlog_bytes(options: &BootOptions) -> usize {
    let most = options.checkpoint_bytes.min(options.data_bytes_max.unwrap_or(u64::MAX) / 2);
    let written = options.backlog_bytes.min(usize::try_from(most).unwrap_or(usize::MAX));
    // An entry takes more memory than the value that was written with it.
    written + written / 16
}

/// The minimum TTL of a session: 1.5 election timeouts (etcd's rule), so that a leader change alone expires none.
fn session_ttl_min(election: Duration) -> Duration {
    election * 3 / 2
}
