//! From a data directory to a lane: who we are, what the log says, and the
//! replicas that go on from there. Used alike by the real world and the simulated one.

mod error;
mod log;
mod resolve;

use crate::bootstrap::{Bootstrap, MemberSpec, QuorumSpec};
use crate::control::ControlPlane;
use crate::eligibility::Eligibility;
use crate::event::Member;
use crate::factory::{Factory, NewReplica};
use crate::groups::Groups;
use crate::host::ReplicaHost;
use crate::lane::Lane;
use crate::metadata::LocalNode;
use crate::peers;
pub use crate::peers::Peer;
use crate::replica::Limits;
use crate::restore::{Restored, restore};
use crate::retained_vote::RetainedVote;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::limits::STATE_BYTES_MAX;
use base::{ClusterId, GroupId, Incarnation, Index, NodeId, Time};
use bytes::Bytes;
pub use consensus::contract::Timing;
use consensus::contract::{Retention, Stable};
pub use consensus::kind::ProtocolKind;
use consensus::members::Members;
use consensus::quorum::{Quorum, Voters};
use core::time::Duration;
pub use error::BootError;
use journal::checkpoint;
use journal::disk::Disk;
use journal::identity::{self, Identity};
use journal::record::Owner;
use journal::recover::Recovered;
use journal::wal::Wal;
pub(crate) use log::{Found, Log};

/// The file of a data directory that says which node it is of: there from its first start on.
pub const IDENTITY_FILE: &str = journal::identity::FILE;

/// What a node was called when it began, from the content of [`IDENTITY_FILE`]. Nothing if that
/// cannot be read: [`boot`] says why.
#[must_use]
pub fn name_in(identity: &Bytes) -> Option<String> {
    identity::decode(identity).ok().map(|identity| identity.name)
}

/// What a node is told when it starts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BootOptions {
    /// Its name; one of the members'.
    pub name: String,
    /// Sets apart clusters with the same members; not used if the directory has a node.
    pub token: String,
    /// The members of the new cluster, in any order; not used if the directory has a node.
    pub members: Vec<MemberSpec>,
    /// The protocol of its groups. `None`: the one that the directory has, and Raft
    /// if it is new.
    pub protocol: Option<ProtocolKind>,
    /// How much is enough to elect and to commit. `None`: what the directory has, and
    /// majorities if it is new.
    pub quorums: Option<QuorumSpec>,
    /// What the cluster said that this node is to join, if its directory is new.
    pub joining: Option<Joining>,
    /// Where clients reach this node.
    pub client_urls: Vec<String>,
    /// How often to tick and how long to wait for a leader.
    pub timing: Timing,
    /// How long an ask may take.
    pub request_timeout: Duration,
    /// Bytes of data and history that a keyspace may hold; `None` is no limit.
    pub quota: Option<u64>,
    /// How long history is kept; `None`: until somebody compacts it.
    pub keep_history: Option<Duration>,
    /// After so much silence the shards of a node are held elsewhere; `None`: never.
    pub replace_after: Option<Duration>,
    /// The size of a segment of the log, in bytes.
    pub segment_bytes: u64,
    /// Bytes of the log behind a group's newest checkpoint that make another one
    /// due, if that is more than half of what that checkpoint takes.
    pub checkpoint_bytes: u64,
    /// Bytes of the log that stay in memory behind that checkpoint once all have them.
    pub held_bytes: usize,
    /// Changes that one turn takes out of a compacted keyspace.
    pub sweep_per_turn: usize,
    /// Record bytes that wait for the disk before a leader hands over and proposes
    /// nothing more.
    pub pending_bytes: usize,
    /// Decides every random choice of this life; another one each time.
    pub seed: u64,
    /// Names a new data directory's life; not used if the directory has one.
    pub incarnation: u64,
}

/// What a cluster says to a node that is about to join it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Joining {
    /// The cluster.
    pub cluster: ClusterId,
    /// The id under which the node was let in, and under which none ever started.
    pub me: NodeId,
    /// What its groups speak.
    pub protocol: ProtocolKind,
    /// The members, with this node.
    pub members: Vec<Member>,
}

impl Joining {
    /// What the cluster with this id said to the node with this one.
    #[must_use]
    pub const fn new(cluster: u64, me: u64, protocol: ProtocolKind, members: Vec<Member>) -> Self {
        Self { cluster: ClusterId(cluster), me: NodeId(me), protocol, members }
    }
}

/// A node that is ready to be driven.
#[derive(Debug)]
pub struct Booted {
    /// The machine.
    pub lane: Lane,
    /// Its cluster.
    pub cluster: ClusterId,
    /// Its id.
    pub me: NodeId,
    /// The life of its data directory.
    pub incarnation: Incarnation,
    /// What its groups speak.
    pub protocol: ProtocolKind,
    /// The other members.
    pub peers: Vec<Peer>,
    /// One line for people: what recovery found.
    pub report: String,
}

/// Opens the data directory, makes it if it is new, and puts the lane together.
pub fn boot(disk: &mut dyn Disk, options: &BootOptions, now: Time) -> Result<Booted, BootError> {
    let known = identity::load(disk).map_err(BootError::Identity)?;
    let bootstrap = resolve::bootstrap(known.as_ref(), options)?;
    let protocol = bootstrap.protocol;
    let me = resolve::me(known.as_ref(), &bootstrap, options)?;
    let cluster = bootstrap.cluster();
    let incarnation = known
        .as_ref()
        .map_or(Incarnation(options.incarnation.max(1)), |known| known.owner.incarnation);
    let owner = Owner { cluster, node: me, incarnation };
    let mut states = restore_all(disk, &owner)?;
    let others = bootstrap.members.len() > 1;
    let (segment_bytes, must_exist) = (options.segment_bytes, known.is_some());
    let log = Log { protocol, segment_bytes, must_exist, others };
    let found = log.open(disk, owner, &states)?;
    let Found { mut recovered, owner, stables, retained_votes, healing } = found;
    let non_voting = if known.is_none() && others {
        identity::mark_non_voting(disk, &owner).map_err(BootError::Identity)?;
        true
    } else {
        identity::is_non_voting(disk).map_err(BootError::Identity)?
    };
    if known.is_none() {
        let identity = new_identity(owner, &options.name, &bootstrap);
        identity::store(disk, &identity).map_err(BootError::Identity)?;
    }
    let report = report(&recovered, &states, healing.as_deref());
    let peers = peers::first(&bootstrap, me);
    for (group, state) in &states {
        recovered.wal.release(*group, state.stored.released());
    }
    // These shards were deleted or moved away, or are about to begin.
    recovered.groups.keys().for_each(|group| recovered.wal.release_held(*group));
    let ready = Ready { owner, non_voting, healing, wal: recovered.wal, stables, retained_votes };
    let lane = assemble(ready, &mut states, bootstrap, options, now)?;
    let incarnation = owner.incarnation;
    Ok(Booted { lane, cluster, me, incarnation, protocol, peers, report })
}

/// The states of all groups as their checkpoints have them.
pub(crate) fn restore_all(
    disk: &mut dyn Disk,
    owner: &Owner,
) -> Result<BTreeMap<GroupId, Restored>, BootError> {
    let mut found = checkpoint::find(disk, owner).map_err(BootError::Checkpoint)?;
    let mut states = BTreeMap::new();
    // Every other group has one from its first moment on.
    found.entry(GroupId::METADATA).or_default();
    found.entry(GroupId::DEFAULT).or_default();
    for (group, found) in found {
        states.insert(group, restore(disk, owner, group, found).map_err(BootError::Disk)?);
    }
    Ok(states)
}

/// One line for people: what was found.
fn report(
    recovered: &Recovered,
    states: &BTreeMap<GroupId, Restored>,
    healing: Option<&str>,
) -> String {
    let mut line = format!(
        "{} records in {} segments from number {} on, {} bytes of a torn end cut",
        recovered.report.records,
        recovered.report.segments,
        recovered.report.floor,
        recovered.report.cut_bytes
    );
    if let Some(damage) = healing {
        line.push_str(&format!(
            "; the log was damaged and is set aside: {damage}; this node is healed from the \
             others, and until then it neither votes nor counts"
        ));
    }
    for (group, state) in states {
        if state.place.index > Index::ZERO {
            line.push_str(&format!("; {group} from a checkpoint at {}", state.place.index));
        }
        for damaged in &state.damaged {
            line.push_str(&format!("; a damaged checkpoint of {group} was passed over, {damaged}"));
        }
    }
    line
}

pub(crate) fn new_identity(owner: Owner, name: &str, bootstrap: &Bootstrap) -> Identity {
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
            quorums: (!bootstrap.voters.is_majority()).then(|| quorums(&bootstrap.voters)),
            joined: bootstrap.joined.is_some(),
        },
    }
}

fn quorums(voters: &Voters) -> identity::Quorums {
    identity::Quorums {
        claim: voters.least(Quorum::Claim),
        commit: voters.least(Quorum::Commit),
        votes: voters.votes().iter().map(|(_, weight)| *weight).collect(),
    }
}

/// What a lane is put together from, beside the states.
struct Ready {
    owner: Owner,
    non_voting: bool,
    healing: Option<String>,
    wal: Wal,
    stables: BTreeMap<GroupId, Stable>,
    retained_votes: BTreeMap<GroupId, RetainedVote>,
}

fn assemble(
    ready: Ready,
    states: &mut BTreeMap<GroupId, Restored>,
    bootstrap: Bootstrap,
    options: &BootOptions,
    now: Time,
) -> Result<Lane, BootError> {
    let Ready { owner, non_voting, healing, wal, mut stables, mut retained_votes } = ready;
    let mut prng = base::prng::Prng::new(options.seed);
    let mut groups = BTreeMap::new();
    let factory = Factory {
        lease_ttl_min_s: lease_floor_s(options.timing.election),
        owner,
        protocol: bootstrap.protocol,
        timing: options.timing,
        retention: retention(options),
        limits: Limits {
            service: service::volatile::Limits {
                quota: Some(
                    options.quota.map_or(STATE_BYTES_MAX, |quota| quota.min(STATE_BYTES_MAX)),
                ),
                keep_history: options.keep_history,
            },
            checkpoint_bytes: options.checkpoint_bytes,
            sweep_per_turn: options.sweep_per_turn,
            pending_bytes: options.pending_bytes,
        },
    };
    for (group, state) in core::mem::take(states) {
        // A shard's first members stand in its first checkpoint, and who joins reads in the log who
        // took part before.
        let named = group > GroupId::DEFAULT || bootstrap.joined.is_some();
        let voters = if named { Voters::majority([]) } else { bootstrap.voters.clone() };
        let (stable, first) = (stables.remove(&group).unwrap_or_default(), Members::new(voters));
        let (healing, retained) = (healing.is_some(), retained_votes.remove(&group));
        let retained = retained.unwrap_or_else(|| factory.no_retained_vote());
        let new = NewReplica { group, state, stable, first, non_voting, healing, retained };
        let replica = factory.replica(new, &mut prng, now);
        groups.insert(group, replica.map_err(|error| BootError::Open { group, error })?);
    }
    let eligibility =
        if non_voting { Eligibility::non_voting(owner.incarnation) } else { Eligibility::Voter };
    let (name, client_urls) = (options.name.clone(), options.client_urls.clone());
    let own = LocalNode { me: owner.node, name, owner, client_urls, bootstrap };
    let groups = Groups::new(groups);
    let host = ReplicaHost::new(own, groups, factory, wal, options.request_timeout, prng, now);
    Ok(Lane::new(
        host,
        ControlPlane::new(options.replace_after, retained_votes, eligibility, healing),
    ))
}

/// What stays in memory below a checkpoint: not more than half of the log that
/// makes one due, or followers would never need one.
fn retention(options: &BootOptions) -> Retention {
    let usual = Retention::default();
    let half = usize::try_from(options.checkpoint_bytes / 2).unwrap_or(usize::MAX);
    Retention { bytes: usual.bytes.min(half), held_bytes: options.held_bytes, ..usual }
}

/// The least time of a lease: one and a half election timeouts, in whole
/// seconds (etcd's rule), so that a change of leader ends none by itself.
fn lease_floor_s(election: Duration) -> u64 {
    (election * 3 / 2).as_nanos().div_ceil(1_000_000_000).try_into().unwrap_or(u64::MAX)
}
