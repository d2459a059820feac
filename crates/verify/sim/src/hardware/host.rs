//! Simulates one machine: a disk that outlives its processes, a clock and the running lane.

use crate::hardware::corruption::Checkpoints;
use crate::hardware::disk::{Crash, Moment, SimDisk};
use crate::hardware::keys;
use crate::params::{DiskParams, Encryption, Params};
use base::cipher::MasterKeys;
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

/// One machine.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) options: BootOptions,
    encryption: Encryption,
    /// Its id; zero before its first start.
    pub(crate) id: NodeId,
    pub(crate) disk: SimDisk,
    /// What is known of the checkpoints on the disk.
    pub(crate) checkpoints: Checkpoints,
    /// An older copy of both.
    pub(crate) copy: Option<Box<(SimDisk, Checkpoints)>>,
    /// Incremented on every crash, so that events for an earlier process are ignored.
    pub(crate) process: u64,
    /// The process, if it runs.
    pub(crate) lane: Option<Lane>,
    /// What happened to it since its last turn.
    pub(crate) inbox: Vec<Event>,
    /// Background jobs, run round-robin. The first has a disk operation in flight.
    pub(crate) jobs: VecDeque<Job>,
    /// Whether a turn is on its way.
    pub(crate) awake: bool,
    /// Until when it does not run.
    pub(crate) paused: Time,
    /// The index of each group up to which the entries that this process applied were checked.
    checked: BTreeMap<GroupId, Index>,
    /// A crash that waits for its trigger.
    pub(crate) pending_crash: Option<(Crash, Moment)>,
    /// The last reported state of each group in this process.
    shown: BTreeMap<GroupId, (Index, u64)>,
    /// For when a deadline is queued.
    pub(crate) armed: Option<Time>,
    /// How far its clock is ahead: clocks of two machines have nothing in common.
    ahead: Duration,
    /// How fast its clock runs, in thousandths of the world's.
    rate: u64,
    /// A read failed in its last start.
    pub(crate) misread: bool,
    /// The lane has halted and waits for a restart.
    pub(crate) halted: bool,
    /// Its node was removed and no replacement has joined, so it must not start.
    pub(crate) wiped: bool,
    /// The id with which it has lost a disk, until its node is ready again.
    pub(crate) lost_as: Option<NodeId>,
    /// Since when its node is a member. Connections to the one before ended with that one.
    pub(crate) since: Time,
    /// Which cluster it belongs to.
    pub(crate) cluster: ClusterId,
    /// When its process started.
    pub(crate) started_at: Time,
    /// The turn since which it has known everything that earlier processes served; `None` while it does not.
    pub(crate) recovered_at: Option<Time>,
}

/// Why a node does not start.
#[derive(Debug)]
pub(crate) enum StartError {
    /// It crashes while it reads its log.
    Crashed,
    /// A read failed; another one may not.
    Misread(String),
    /// The disk is temporarily full.
    NoSpace(String),
    /// It refuses.
    Error(String),
}

/// A random offset for a monotonic clock.
fn any_clock(prng: &mut Prng) -> Duration {
    Duration::from_secs(prng.below(1 << 20))
}

/// The time as the machine's own clock has it.
pub(crate) fn local(now: Time, host: &Host) -> Time {
    Time(now.0 * host.rate / 1_000) + host.ahead
}

/// The first moment at which the machine's own clock shows `due`.
pub(crate) fn to_world_time(due: Time, host: &Host) -> Time {
    let passed = due.0.saturating_sub((Time::ZERO + host.ahead).0);
    Time(passed.saturating_mul(1_000).div_ceil(host.rate))
}

impl Host {
    /// A machine that is off, with an empty disk.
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
            pending_crash: None,
            shown: BTreeMap::new(),
            armed: None,
            ahead: any_clock(prng),
            rate: prng.between(1_000 - params.clocks, 1_000 + params.clocks),
            misread: false,
            halted: false,
            // The others join the cluster later.
            wiped: node >= params.founders(),
            lost_as: None,
            since: Time::ZERO,
            cluster: ClusterId(0),
            started_at: Time::ZERO,
            recovered_at: None,
        }
    }

    /// Starts; returns its id and what recovery found. With a limit it may
    /// crash in between.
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

    /// Sets the keys with which its node starts.
    pub(crate) fn set_master_keys(&mut self, keys: Option<MasterKeys>) {
        self.disk.master_keys.clone_from(&keys);
        self.options.master_keys = keys;
    }

    /// Gives its node a new master key in its next turn.
    pub(crate) fn rotate_keys(&mut self, renews_data_key: bool) {
        self.renew_master_key();
        let master = self.options.master_keys.as_ref().map(|it| it.current.clone());
        self.inbox.extend(
            master.map(|master| Event::RotateKeys(Rotation { master, renews_data_key }.into())),
        );
    }

    /// The status of its node while that rotates its data key.
    pub(crate) fn rotation(&self) -> Option<EncryptionStatus> {
        Some(self.lane.as_ref()?.encryption()).filter(|it| it.is_rotating)
    }

    /// Panics if its node says that no plaintext is left, and the disk has some.
    pub(crate) fn check_encryption(&self) {
        if self.lane.as_ref().is_some_and(|it| !it.encryption().has_plaintext) {
            let found = self.disk.file_with_plaintext();
            assert!(
                found.is_none(),
                "{} calls itself encrypted, and {found:?} has plaintext",
                self.options.name
            );
        }
    }

    /// The process ends.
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

    /// Its clock jumps ahead.
    pub(crate) fn jump(&mut self, span: Duration) {
        self.ahead += span;
    }

    /// Its disk is gone, and with it all that it knew.
    pub(crate) fn lose_disk(&mut self) {
        self.disk.lose();
        self.checkpoints = Checkpoints::default();
        self.copy = None;
    }

    /// Writes a data directory with this state of `default`, as the restore of etcd's snapshot does.
    pub(crate) fn restore(
        &mut self,
        state: etcd::Machine,
        incarnation: u64,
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
        importer.add_etcd(&mut self.disk, state, Users::default())?;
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

    /// Configures the host to discard its directory and start as another member. It keeps that id as `--join` would.
    pub(crate) fn rejoin(&mut self, joining: Joining) {
        self.options.joining = Some(joining);
        self.checkpoints = Checkpoints::default();
    }

    /// Whether its next start gives it another id.
    pub(crate) fn is_rejoining(&self) -> bool {
        self.options.joining.as_ref().is_some_and(|it| it.me != self.id)
    }

    /// One turn with everything that arrived and, unless it is short, one for postponed work.
    pub(crate) fn turn(&mut self, now: Time, is_short: bool, actions: &mut Vec<Action>) {
        let now = local(now, self);
        self.awake = false;
        let Some(lane) = &mut self.lane else { return };
        let is_short = is_short && lane.deadline().is_none_or(|due| now < due);
        if is_short {
            lane.step(now, Event::ShortTurn, actions);
        }
        self.inbox.drain(..).for_each(|event| lane.step(now, event, actions));
        lane.step(now, Event::TurnEnd, actions);
        if !is_short && lane.has_postponed_work(now) {
            lane.step(now, Event::Resume, actions);
            lane.step(now, Event::TurnEnd, actions);
        }
    }

    /// Visits the entries applied since the last call, except those covered by an installed checkpoint.
    pub(crate) fn applied_entries(&mut self, mut visit: impl FnMut(GroupId, &Entry)) {
        let Some(lane) = &self.lane else { return };
        for group in groups(lane) {
            let Some(applied) = lane.applied(group) else { continue };
            let checked = self.checked.insert(group, applied).unwrap_or_default();
            // A shard that has left the node and come back starts again.
            let from = if checked <= applied { checked.0 } else { 0 };
            let entries =
                (from + 1..=applied.0).filter_map(|index| lane.entry(group, Index(index)));
            entries.for_each(|entry| visit(group, entry));
        }
    }

    /// A group's applied index after the last turn of this process.
    pub(crate) fn applied(&self, group: GroupId) -> Index {
        self.checked.get(&group).copied().unwrap_or_default()
    }

    /// Whether it is up and has no unrepaired data loss.
    pub(crate) fn is_repaired(&self) -> bool {
        !self.checkpoints.lost_data && self.lane.as_ref().is_some_and(|lane| !lane.is_healing())
    }

    /// Whether it knows that it is a standby, whose replica of `default` is not kept current.
    pub(crate) fn is_standby(&self) -> bool {
        self.lane
            .as_ref()
            .and_then(Lane::metadata)
            .is_some_and(|it| it.members().has_role(self.id, Role::Standby))
    }

    /// Visits the states that changed since the last call. The metadata group changes rarely and its hash is not
    /// cached, so it is hashed only when its applied index moves.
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

    /// When the lane must be stepped again, by its own clock.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.lane.as_ref()?.deadline()
    }
}

fn groups(lane: &Lane) -> impl Iterator<Item = GroupId> {
    [GroupId::METADATA, GroupId::DEFAULT].into_iter().chain(lane.shards_here())
}

/// Where other nodes reach the one on this machine.
pub(crate) fn peer_url(node: usize) -> String {
    format!("http://n{node}:2380")
}

/// The address at which a machine serves clients.
pub(crate) fn client_url(node: usize) -> String {
    format!("http://n{node}:2379")
}

fn options(params: &Params, node: usize) -> BootOptions {
    let member =
        |node: usize| MemberSpec { name: format!("n{node}"), peer_urls: vec![peer_url(node)] };
    BootOptions {
        name: format!("n{node}"),
        token: "sim".into(),
        members: (0..params.founders()).map(member).collect(),
        protocol: Some(params.protocol),
        joining: None,
        servers: Vec::new(),
        access: Default::default(),
        client_urls: vec![client_url(node)],
        supported: Supported::BUILD,
        timing: Timing { heartbeat: params.heartbeat, election: params.election },
        request_timeout: params.request_timeout,
        quota: params.quota,
        data_bytes_max: None,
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
        // The other themes fill disks without notice, as a file system does that reports no size.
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
        // A disk that hangs is far behind soon.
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

/// Where disks hang, what waits for one must reach the limit in a second. Elsewhere a
/// disk that is slow now and then must not, nor must a single write that is large.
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
