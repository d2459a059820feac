//! Simulates one machine: its disk, which survives restarts, its clock, and the running node.

use crate::hardware::corruption::Checkpoints;
use crate::hardware::disk::{Crash, Moment, SimDisk};
use crate::hardware::keys;
use crate::params::{DiskParams, Encryption, Params};
use base::cipher::MasterKeys;
use base::memory::MemoryShares;
use base::prng::Prng;
use base::{ClusterId, GroupId, Index, NodeId, Time};
use consensus::entry::Entry;
use core::time::Duration;
use metadata::bootstrap::MemberSpec;
use metadata::member::Role;
use metadata::users::Users;
use node::event::{Action, EncryptionStatus, Event, Member, Rotation};
use node::job::Job;
use node::lane::boot::{BootOptions, Joining, Site, Supported, Timing};
use node::lane::{Lane, boot};
use recovery::bump::RevisionBump;
use recovery::import::{ImportError, ImportOptions, Importer};
use std::collections::{BTreeMap, VecDeque};

/// A simulated machine.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) options: BootOptions,
    encryption: Encryption,
    /// The node's ID, or zero before its first start.
    pub(crate) id: NodeId,
    pub(crate) disk: SimDisk,
    /// The simulator's own record of the checkpoints on the disk.
    pub(crate) checkpoints: Checkpoints,
    /// A snapshot of `disk` and `checkpoints`, for a later rollback.
    pub(crate) copy: Option<Box<(SimDisk, Checkpoints)>>,
    /// Incremented on every crash, so that events for an earlier process are ignored.
    pub(crate) process: u64,
    /// The running node, or `None` if the process is down.
    pub(crate) lane: Option<Lane>,
    /// The events that have arrived since the node's last turn.
    pub(crate) inbox: Vec<Event>,
    /// Background jobs, run round-robin. The first job has a disk operation in flight.
    pub(crate) jobs: VecDeque<Job>,
    /// Whether a turn is already scheduled.
    pub(crate) awake: bool,
    /// The time until which the process is paused.
    pub(crate) paused: Time,
    /// For each group, the index up to which the entries applied by this process have been checked.
    checked: BTreeMap<GroupId, Index>,
    /// Copies of the committed entries after those indexes. A node that is short of memory may evict
    /// an entry before the checkers see it, or apply it while it restarts.
    unchecked: BTreeMap<(GroupId, Index), Entry>,
    /// A crash that will happen at the given moment.
    pub(crate) pending_crash: Option<(Crash, Moment)>,
    /// The last state hash that this process reported for each group, with its index.
    shown: BTreeMap<GroupId, (Index, u64)>,
    /// The time of the scheduled deadline event, if any.
    pub(crate) armed: Option<Time>,
    /// The offset of this machine's clock. The monotonic clocks of different machines are
    /// unrelated.
    ahead: Duration,
    /// The rate of this machine's clock, in thousandths of the rate of simulated time.
    rate: u64,
    /// Whether a disk read failed during the last startup.
    pub(crate) misread: bool,
    /// Whether the lane has halted and is waiting to be restarted.
    pub(crate) halted: bool,
    /// Whether the machine has no member, in which case it must not be started.
    pub(crate) wiped: bool,
    /// The ID that the node had when it lost its disk. It is cleared once the node is ready again.
    pub(crate) lost_as: Option<NodeId>,
    /// The time when the current member took over this machine. Frames sent before then belong to
    /// the previous member, and are dropped.
    pub(crate) since: Time,
    /// The cluster that the node belongs to.
    pub(crate) cluster: ClusterId,
    /// The time when the current process started.
    pub(crate) started_at: Time,
    /// The time since which the process has known everything that the node served before its
    /// restart, or `None` if it has not caught up yet.
    pub(crate) recovered_at: Option<Time>,
}

/// The reason why a node failed to start.
#[derive(Debug)]
pub(crate) enum StartError {
    /// The node crashed while reading its log.
    Crashed,
    /// A disk read failed. The error is transient.
    Misread(String),
    /// The disk is temporarily full.
    NoSpace(String),
    /// The node refused to start.
    Error(String),
}

/// Returns a random offset for a monotonic clock.
fn any_clock(prng: &mut Prng) -> Duration {
    Duration::from_secs(prng.below(1 << 20))
}

/// Converts simulated time to the time on the machine's clock.
pub(crate) fn local(now: Time, host: &Host) -> Time {
    Time(now.0 * host.rate / 1_000) + host.ahead
}

/// Returns the earliest simulated time at which the machine's clock shows `due`.
pub(crate) fn to_world_time(due: Time, host: &Host) -> Time {
    let passed = due.0.saturating_sub((Time::ZERO + host.ahead).0);
    Time(passed.saturating_mul(1_000).div_ceil(host.rate))
}

impl Host {
    /// Creates a stopped machine with an empty disk.
    pub(crate) fn new(params: &Params, node: usize, prng: &mut Prng) -> Self {
        Self {
            options: options(params, node),
            encryption: params.encryption,
            id: NodeId::ZERO,
            disk: SimDisk::new(disk(params, node)),
            checkpoints: Checkpoints::default(),
            copy: None,
            process: 0,
            lane: None,
            inbox: Vec::new(),
            jobs: VecDeque::new(),
            awake: false,
            paused: Time::ZERO,
            checked: BTreeMap::new(),
            unchecked: BTreeMap::new(),
            pending_crash: None,
            shown: BTreeMap::new(),
            armed: None,
            ahead: any_clock(prng),
            rate: prng.between(1_000 - params.clocks, 1_000 + params.clocks),
            misread: false,
            halted: false,
            // Machines beyond the initial members join the cluster later.
            wiped: node >= params.initial_members(),
            lost_as: None,
            since: Time::ZERO,
            cluster: ClusterId(0),
            started_at: Time::ZERO,
            recovered_at: None,
        }
    }

    /// Starts the node, and returns its ID and its recovery report. If `limit` is set, the node may
    /// crash during startup.
    pub(crate) fn boot(
        &mut self,
        now: Time,
        seed: u64,
        limit: Option<u64>,
    ) -> Result<(NodeId, String), StartError> {
        self.options.seed = seed;
        self.options.incarnation = seed;
        let needs_key = match self.encryption {
            Encryption::Never => false,
            Encryption::FromTheStart => true,
            Encryption::AtRestart => self.process > 0,
        };
        if needs_key && !self.has_key() {
            self.renew_master_key();
        }
        self.disk.reopen();

        self.disk.limit(limit);
        let misread = self.disk.reads_badly();
        let here = local(now, self);
        let booted = boot::boot(&mut self.disk, &self.options, here);
        let crashed = self.disk.ran_out();
        self.disk.limit(None);
        self.misread = misread && !self.disk.read_well();
        if crashed {
            return Err(StartError::Crashed);
        }
        let full = self.disk.is_limited();
        let booted = booted.map_err(|why| match why {
            _ if self.misread => StartError::Misread(why.to_string()),
            _ if full && why.is_disk_full() => StartError::NoSpace(why.to_string()),
            _ => StartError::Error(why.to_string()),
        })?;
        self.started_at = now;
        self.id = booted.me;
        self.cluster = booted.cluster;
        self.lane = Some(booted.lane);
        Ok((booted.me, booted.report))
    }

    pub(crate) const fn has_key(&self) -> bool {
        self.options.master_keys.is_some()
    }

    fn renew_master_key(&mut self) {
        self.set_master_keys(Some(keys::renewed(self.options.master_keys.clone())));
    }

    /// Sets the master keys for the node's next start.
    pub(crate) fn set_master_keys(&mut self, keys: Option<MasterKeys>) {
        self.disk.master_keys.clone_from(&keys);
        self.options.master_keys = keys;
    }

    /// Generates a new master key, which the node receives in its next turn.
    pub(crate) fn rotate_keys(&mut self, renews_data_key: bool) {
        self.renew_master_key();
        let master = self.options.master_keys.as_ref().map(|it| it.current.clone());
        self.inbox.extend(
            master.map(|master| Event::RotateKeys(Rotation { master, renews_data_key }.into())),
        );
    }

    /// Returns the node's encryption status if a data key rotation is in progress.
    pub(crate) fn rotation(&self) -> Option<EncryptionStatus> {
        Some(self.lane.as_ref()?.encryption()).filter(|it| it.is_rotating)
    }

    /// Panics if the node reports that its disk is fully encrypted, but a file still contains
    /// plaintext.
    pub(crate) fn check_encryption(&self) {
        if self.lane.as_ref().is_some_and(|it| !it.encryption().has_plaintext) {
            let found = self.disk.file_with_plaintext();
            assert!(
                found.is_none(),
                "{} reports that its disk is encrypted, but {} contains plaintext",
                self.options.name,
                found.unwrap_or_default()
            );
        }
    }

    /// Crashes the process, and discards all its in-memory state.
    pub(crate) fn crash(&mut self, crash: Crash, prng: &mut Prng) {
        self.check_encryption();
        self.lane = None;
        self.process += 1;
        self.inbox.clear();
        self.jobs.clear();
        self.awake = false;
        self.armed = None;
        self.pending_crash = None;
        self.checked.clear();
        self.shown.clear();
        self.paused = Time::ZERO;
        self.halted = false;
        self.disk.crash(crash, prng);
        if crash == Crash::Power {
            self.ahead = any_clock(prng);
        }
    }

    /// Moves the clock forward by `span`.
    pub(crate) fn jump(&mut self, span: Duration) {
        self.ahead += span;
    }

    /// Replaces the disk with an empty one.
    pub(crate) fn lose_disk(&mut self) {
        self.disk.lose();
        self.unchecked.clear();
        self.checkpoints = Checkpoints::default();
        self.copy = None;
    }

    /// Writes a data directory that contains the given state for `default`, as restoring an etcd
    /// snapshot does.
    pub(crate) fn restore(
        &mut self,
        state: etcd::Machine,
        incarnation: u64,
    ) -> Result<(), ImportError> {
        self.import(incarnation, |importer, disk| importer.add_etcd(disk, state, Users::default()))
    }

    /// Writes a data directory that contains the states that `fill` adds.
    pub(crate) fn import(
        &mut self,
        incarnation: u64,
        fill: impl FnOnce(&mut Importer, &mut SimDisk) -> Result<(), ImportError>,
    ) -> Result<(), ImportError> {
        let BootOptions { name, token, members, protocol, segment_bytes, .. } =
            self.options.clone();
        let options = ImportOptions {
            name,
            token,
            members,
            protocol: protocol.unwrap_or_default(),
            segment_bytes,
            incarnation,
            keyspace: None,
            users: false,
            bump: RevisionBump::By(0),
            master_keys: None,
        };
        let mut importer = Importer::begin(&mut self.disk, &options)?;
        fill(&mut importer, &mut self.disk)?;
        importer.finish(&mut self.disk).map(drop)
    }

    /// Configures the host to start as the new member `me`.
    pub(crate) fn join(&mut self, now: Time, cluster: ClusterId, me: NodeId, members: &[Member]) {
        let protocol = self.options.protocol.unwrap_or_default();
        let members = members.to_vec();
        self.options.joining = Some(Joining { cluster, me, protocol, members });
        self.wiped = false;
        self.since = now;
    }

    /// Configures the host to discard its data directory and start under a new member ID, as if it
    /// had been started with `--join`.
    pub(crate) fn rejoin(&mut self, joining: Joining) {
        self.options.joining = Some(joining);
        self.checkpoints = Checkpoints::default();
    }

    /// Returns true if the node will have a new ID after its next start.
    pub(crate) fn is_rejoining(&self) -> bool {
        self.options.joining.as_ref().is_some_and(|it| it.me != self.id)
    }

    /// Runs one turn with all pending events. Unless the turn is short, a second turn follows for
    /// any postponed work.
    pub(crate) fn turn(&mut self, now: Time, is_short: bool, actions: &mut Vec<Action>) {
        let now = local(now, self);
        self.awake = false;
        let Some(lane) = &mut self.lane else { return };
        let is_short = is_short && lane.deadline().is_none_or(|due| now < due);
        if is_short {
            lane.step(now, Event::ShortTurn, actions);
        }
        let evicts_early = self.options.memory != MemoryShares::UNLIMITED;
        let Self { inbox, checked, unchecked, .. } = self;
        let mut step = |lane: &mut Lane, event| {
            if evicts_early && matches!(event, Event::Timeout | Event::TurnEnd | Event::JobDone(_))
            {
                copy_committed(lane, checked, unchecked);
            }
            lane.step(now, event, actions);
        };
        inbox.drain(..).for_each(|event| step(lane, event));
        step(lane, Event::TurnEnd);
        if !is_short && lane.has_postponed_work(now) {
            step(lane, Event::Resume);
            step(lane, Event::TurnEnd);
        }
    }

    /// Visits the entries applied since the last call, except those covered by an installed
    /// checkpoint.
    pub(crate) fn applied_entries(&mut self, mut visit: impl FnMut(GroupId, &Entry)) {
        let Some(lane) = &self.lane else { return };
        for group in groups(lane) {
            let Some(applied) = lane.applied(group) else { continue };
            let checked = self.checked.insert(group, applied).unwrap_or_default();
            // If a shard was moved off this node and back again, its replica starts from the
            // beginning.
            let from = if checked <= applied { checked.0 } else { 0 };
            for index in (from + 1..=applied.0).map(Index) {
                let copy = self.unchecked.remove(&(group, index));
                lane.entry(group, index)
                    .or(copy.as_ref())
                    .into_iter()
                    .for_each(|it| visit(group, it));
            }
        }
    }

    /// Returns a group's applied index as of this process's last turn.
    pub(crate) fn applied(&self, group: GroupId) -> Index {
        self.checked.get(&group).copied().unwrap_or_default()
    }

    /// Returns true if the node is running and has no unrepaired data loss.
    pub(crate) fn is_repaired(&self) -> bool {
        !self.checkpoints.lost_data
            && self.lane.as_ref().is_some_and(|lane| !lane.is_under_repair())
    }

    /// Returns true if the node knows that it is a standby. A standby does not keep its replica of
    /// `default` up to date.
    pub(crate) fn is_standby(&self) -> bool {
        self.lane
            .as_ref()
            .and_then(Lane::metadata)
            .is_some_and(|it| it.members().has_role(self.id, Role::Standby))
    }

    /// Visits the states that have changed since the last call. The metadata group changes rarely
    /// and its hash is not cached, so it is only hashed when its applied index advances.
    pub(crate) fn new_states(&mut self, mut visit: impl FnMut(GroupId, Index, u64)) {
        let Some(lane) = &self.lane else { return };
        for group in groups(lane) {
            let shown = self.shown.get(&group).copied();
            let applied = lane.applied(group);
            if group == GroupId::METADATA && shown.map(|(index, _)| index) == applied {
                continue;
            }
            let state = lane.state_hash(group);
            if let Some(state @ (index, hash)) = state.filter(|_| state != shown) {
                self.shown.insert(group, state);
                visit(group, index, hash);
            }
        }
    }

    /// Returns the time, on the machine's own clock, at which the lane must be stepped again.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.lane.as_ref()?.deadline()
    }
}

pub(crate) fn groups(lane: &Lane) -> impl Iterator<Item = GroupId> {
    [GroupId::METADATA, GroupId::DEFAULT].into_iter().chain(lane.local_shards())
}

/// Copies the committed entries after the indexes in `checked`.
fn copy_committed(
    lane: &Lane,
    checked: &BTreeMap<GroupId, Index>,
    copies: &mut BTreeMap<(GroupId, Index), Entry>,
) {
    for (group, protocol) in groups(lane).filter_map(|it| Some((it, lane.replica(it)?))) {
        let status = protocol.status();
        let first = checked.get(&group).map_or(status.first, |it| it.next().max(status.first));
        let entries = (first.0..=status.commit.0).filter_map(|it| protocol.entry(Index(it)));
        copies.extend(entries.map(|it| ((group, it.index), it.clone())));
    }
}

/// Returns the peer URL of a machine.
pub(crate) fn peer_url(node: usize) -> String {
    format!("http://n{node}:2380")
}

/// Returns the client URL of a machine.
pub(crate) fn client_url(node: usize) -> String {
    format!("http://n{node}:2379")
}

fn options(params: &Params, node: usize) -> BootOptions {
    let member =
        |node: usize| MemberSpec { name: format!("n{node}"), peer_urls: vec![peer_url(node)] };
    BootOptions {
        name: format!("n{node}"),
        token: "sim".into(),
        members: (0..params.initial_members()).map(member).collect(),
        protocol: Some(params.protocol),
        joining: None,
        servers: Vec::new(),
        access: Default::default(),
        client_urls: vec![client_url(node)],
        supported: Supported::BUILD,
        may_migrate: false,
        timing: Timing { heartbeat: params.heartbeat, election: params.election },
        request_timeout: params.request_timeout,
        quota: params.quota,
        memory: params.memory,
        keep_history: params.keep_history,
        keep_revisions: None,
        listed_as: None,
        known_peers: None,
        site: Site {
            zone: node.checked_rem(params.zones).map(|it| format!("z{it}")).unwrap_or_default(),
            weight: 1,
        },
        repair: params.repair,
        segment_bytes: params.segment_bytes,
        checkpoint_bytes: params.checkpoint_bytes,
        // Only the `space` theme has a reserve. In other themes disks fill without warning, like a
        // file system that does not report its size.
        reserve_bytes: params
            .space
            .map_or(0, |_| base::limits::RESERVE_SEGMENTS * params.segment_bytes),
        held_bytes: base::limits::HELD_BYTES,
        backlog_bytes: params.backlog_bytes,
        large_value_bytes: params.large_value_bytes,
        cache_bytes: params.cache_bytes,
        sweep_per_turn: params.sweep_per_turn,
        work_per_turn: params.work_per_turn,
        read_work_inline: params.read_work_inline,
        // The limit may be lowered, so that a hung disk reaches it quickly.
        pending_bytes: pending_bytes(params),
        master_keys: None,
        seed: 0,
        incarnation: 0,
    }
}

fn disk(params: &Params, node: usize) -> DiskParams {
    let sync = params.slower.filter(|(slower, _)| *slower == node).map(|(_, sync)| sync);
    let (min, max) = sync.map_or((params.disk.min, params.disk.max), |it| (it * 3 / 4, it * 5 / 4));
    DiskParams { min, max, ..params.disk.clone() }
}

/// Returns the limit for log writes that are waiting for the disk. In runs with hung disks, the
/// limit must be reached within about a second. In other runs, neither an occasional slow sync nor
/// a single large write may reach it.
fn pending_bytes(params: &Params) -> usize {
    if params.faults.disk_fault > 0 && params.load.large == 0 && !params.is_far() {
        params.segment_bytes as usize / 2
    } else {
        base::limits::LOG_PENDING_BYTES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadline_converts_to_the_earliest_simulated_time_at_any_clock_rate() {
        let mut prng = Prng::new(1);
        for seed in 0..200 {
            let params = Params { clocks: 100, ..Params::new(&mut Prng::new(seed), None, false) };
            let host = Host::new(&params, 0, &mut prng);
            let due = local(Time(prng.below(1 << 40)), &host) + Duration::from_nanos(seed);
            let at = to_world_time(due, &host);
            assert!(local(at, &host) >= due);
            assert!(local(Time(at.0 - 1), &host) < due);
        }
    }
}
