//! A cluster of lanes that run in lockstep, three by default. Every message is delivered, every
//! disk operation completes immediately, and time jumps from one deadline to the next.

#![allow(dead_code, reason = "each test file uses its part")]

pub(crate) mod fixtures;
pub(crate) mod links;

use base::memory::MemoryShares;
use base::mutant::Mutant;
use base::{GroupId, Index, KeyspaceId, NodeId, RequestId, Revision, Time, WatchKey};
use bytes::Bytes;
use etcd::{Command, DeleteRange, KeyRange, OpResult, Put, Query, RangeQuery};
use journal::disk::{Disk, DiskDone, DiskError, DiskOp};
use journal::memory::MemoryDisk;
use links::Links;
use metadata::bootstrap::MemberSpec;
use model::UnknownOutcome;
use model::value::ValueNeeds;
use node::event::{
    self, Action, Body, Caller, Class, Connections, Consistency, Event, Halt, Member, Note, Reason,
    Request, RequestError, Response, ServiceResponse, Status, Unsupported, WatchEvent,
};
use node::job::Job;
use node::lane::boot::{
    BootOptions, Booted, Joining, ProtocolKind, ReplacementPolicy, Site, Supported, Timing, boot,
};
use recovery::backup::Encoder;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

pub(crate) const KEYSPACE: KeyspaceId = KeyspaceId(1);

/// The node names. The first three are the initial members.
pub(crate) const NAMES: [&str; 26] = [
    "a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m", "n", "o", "p", "q", "r", "s",
    "t", "u", "v", "w", "x", "y", "z",
];

fn specs(count: usize) -> Vec<MemberSpec> {
    let spec = |name: &&str| MemberSpec {
        name: (*name).into(),
        peer_urls: vec![format!("http://{name}:2380")],
    };
    NAMES[..count].iter().map(spec).collect()
}

pub(crate) fn options(name: &str, seed: u64) -> BootOptions {
    BootOptions {
        name: name.into(),
        token: "test".into(),
        members: specs(3),
        protocol: Some(protocol()),
        joining: None,
        servers: Vec::new(),
        access: Default::default(),
        client_urls: vec![format!("http://{name}:2379")],
        supported: Supported::BUILD,
        may_migrate: false,
        timing: Timing {
            heartbeat: Duration::from_millis(50),
            election: Duration::from_millis(500),
        },
        request_timeout: Duration::from_secs(5),
        quota: None,
        memory: MemoryShares::UNLIMITED,
        keep_history: None,
        keep_revisions: None,
        listed_as: None,
        known_peers: None,
        site: Site::default(),
        repair: ReplacementPolicy {
            replace_after: Some(Duration::from_secs(20)),
            ..ReplacementPolicy::default()
        },
        segment_bytes: 1 << 15,
        checkpoint_bytes: 1 << 15,
        large_value_bytes: base::limits::LARGE_VALUE_BYTES,
        cache_bytes: base::limits::CACHE_BYTES,
        reserve_bytes: 0,
        held_bytes: base::limits::HELD_BYTES,
        backlog_bytes: base::limits::BACKLOG_BYTES,
        sweep_per_turn: base::limits::SWEEP_PER_TURN,
        work_per_turn: base::limits::WORK_PER_TURN,
        read_work_inline: base::limits::READ_WORK_INLINE,
        pending_bytes: base::limits::LOG_PENDING_BYTES_MAX,
        master_keys: None,
        seed,
        incarnation: seed,
    }
}

/// Returns options that keep all values in memory. Tests of memory usage would need too many writes
/// with small values.
pub(crate) fn all_in_memory(name: &str, seed: u64) -> BootOptions {
    BootOptions { large_value_bytes: usize::MAX, ..options(name, seed) }
}

/// Returns the protocol that tests use: Raft, unless `TRIMARAN_SOAK_PROTOCOL` overrides it.
pub(crate) fn protocol() -> ProtocolKind {
    let named = std::env::var("TRIMARAN_SOAK_PROTOCOL").ok();
    named.map_or_else(ProtocolKind::default, |name| {
        ProtocolKind::named(&name).expect("a protocol that there is")
    })
}

/// Enables the deliberate bug selected by `cargo xtask mutants`. Does nothing in a normal build.
fn choose_mutant() {
    let name = std::env::var("TRIMARAN_MUTANT").unwrap_or_default();
    let wanted = Mutant::ALL.iter().find(|mutant| format!("{mutant:?}") == name);
    wanted.copied().unwrap_or(Mutant::None).choose();
}

/// A fault injector that returns true if a node's disk operation should fail. It may also modify
/// the disk.
pub(crate) type DiskFaultInjector = Box<dyn FnMut(usize, &DiskOp, &mut MemoryDisk) -> bool>;

pub(crate) struct Cluster {
    pub(crate) now: Time,
    pub(crate) nodes: Vec<Option<Booted>>,
    pub(crate) disks: Vec<MemoryDisk>,
    pub(crate) outgoing: VecDeque<(usize, Event)>,
    pub(crate) responses: BTreeMap<RequestId, Response>,
    pub(crate) served: BTreeMap<RequestId, event::Served>,
    pub(crate) watched: Vec<(WatchKey, WatchEvent)>,
    pub(crate) outputs: BTreeMap<event::ConnectionId, VecDeque<event::ClientOutput>>,
    /// The time until which each node may verify new login tokens.
    pub(crate) key_trusted: BTreeMap<usize, Time>,
    pub(crate) disks_work: bool,
    /// The disk fault injector. A test that sets it must check `halts`.
    pub(crate) sick: Option<DiskFaultInjector>,
    /// The nodes that stopped because of a disk fault or refused to start, with the reason.
    pub(crate) halts: Vec<(usize, Halt)>,
    /// The nodes whose log disks are stalled. Their pending operations are in `held`.
    pub(crate) stalled: BTreeSet<usize>,
    held: Vec<(usize, DiskOp)>,
    /// Pauses the next job that reaches a matching operation, until [`Cluster::resume_job`] is
    /// called.
    pub(crate) pauses_job_at: Option<fn(&DiskOp) -> bool>,
    paused_job: Option<(usize, Job, DiskOp)>,
    /// If set, the jobs of expensive reads are queued here instead of running.
    pub(crate) queries: Option<VecDeque<(usize, Job)>>,
    /// A node that is partitioned from all others.
    pub(crate) cut: Option<usize>,
    /// A node whose messages are all delivered twice.
    pub(crate) repeats: Option<usize>,
    /// The operator-facing notes, each with the node that emitted it.
    pub(crate) notes: Vec<(usize, Note)>,
    /// The simulated connections. If `None`, messages are delivered instantly.
    pub(crate) links: Option<Links>,
    /// Overrides the versions that a node supports, starting with its next start.
    pub(crate) releases: BTreeMap<usize, Supported>,
    /// The nodes that stopped because they do not support the cluster version.
    pub(crate) unsupported: Vec<(usize, Unsupported)>,
    /// If set, records every frame that is sent.
    pub(crate) traffic: Option<Vec<Bytes>>,
    /// The one-way links that drop all messages.
    pub(crate) severed: BTreeSet<(usize, usize)>,
    /// Overrides the number of initial members in the options.
    initial_members: Option<usize>,
    /// The number of requests made so far.
    pub(crate) requests: u64,
    kills: u64,
    /// Returns the options for a node's next start.
    pub(crate) options: fn(&str, u64) -> BootOptions,
    /// The peers that each node knows and can therefore send to.
    pub(crate) peers: Vec<BTreeSet<NodeId>>,
    /// The nodes that stopped after learning of their removal.
    pub(crate) removed: Vec<usize>,
    /// The highest round that each running node has seen in each group.
    rounds: BTreeMap<(usize, GroupId), u64>,
}

impl Cluster {
    fn run_job(&mut self, at: usize, mut job: Job) {
        if let Some(queries) = self.queries.as_mut().filter(|_| job.is_query()) {
            return queries.push_back((at, job));
        }
        while let Some(op) = job.next_op() {
            if self.pauses_job_at.take_if(|pauses| pauses(&op)).is_some() {
                return self.paused_job = Some((at, job, op));
            }
            job.on_done(self.perform(at, op));
        }
        self.outgoing.push_back((at, Event::JobDone(job.finish())));
    }

    /// Runs until `count` expensive read jobs are queued.
    pub(crate) fn await_queries(&mut self, count: usize) {
        self.run(|it| it.queries.as_ref().unwrap().len() == count);
    }

    /// Runs the oldest queued read job.
    pub(crate) fn finish_query(&mut self) {
        let (at, job) = self.queries.as_mut().unwrap().pop_front().unwrap();
        self.step(at, Event::JobDone(job.finish()));
    }

    pub(crate) fn resume_job(&mut self) {
        let (at, mut job, op) = self.paused_job.take().expect("a job is paused");
        job.on_done(self.perform(at, op));
        self.run_job(at, job);
    }

    pub(crate) fn new() -> Self {
        Self::on((0..3).map(|_| MemoryDisk::new()).collect())
    }

    /// Starts a cluster on these disks.
    pub(crate) fn on(disks: Vec<MemoryDisk>) -> Self {
        Self::with(disks, options)
    }

    /// Starts a new cluster with custom options.
    pub(crate) fn started(options: fn(&str, u64) -> BootOptions) -> Self {
        Self::with((0..3).map(|_| MemoryDisk::new()).collect(), options)
    }

    /// Starts a new cluster of `count` members.
    pub(crate) fn bootstrapped(count: usize, options: fn(&str, u64) -> BootOptions) -> Self {
        let mut cluster = Self::of((0..count).map(|_| MemoryDisk::new()).collect(), options);
        cluster.initial_members = Some(count);
        (0..count).for_each(|at| cluster.start(at));
        cluster
    }

    /// Starts a single-node cluster on an existing disk.
    pub(crate) fn alone(disk: MemoryDisk) -> Self {
        let mut cluster = Self::of(vec![disk], options);
        let options = BootOptions { members: Vec::new(), protocol: None, ..options("a", 1) };
        cluster.boot(0, &options);
        cluster
    }

    /// Starts a cluster on these disks with custom options.
    pub(crate) fn with(disks: Vec<MemoryDisk>, options: fn(&str, u64) -> BootOptions) -> Self {
        let mut cluster = Self::of(disks, options);
        (0..3).for_each(|at| cluster.start(at));
        cluster
    }

    /// Creates a cluster without starting its nodes.
    fn of(disks: Vec<MemoryDisk>, options: fn(&str, u64) -> BootOptions) -> Self {
        choose_mutant();
        let count = disks.len();
        Self {
            now: Time::ZERO,
            nodes: (0..count).map(|_| None).collect(),
            disks,
            outgoing: VecDeque::new(),
            responses: BTreeMap::new(),
            served: BTreeMap::new(),
            watched: Vec::new(),
            outputs: BTreeMap::new(),
            key_trusted: BTreeMap::new(),
            disks_work: true,
            pauses_job_at: None,
            paused_job: None,
            queries: None,
            sick: None,
            halts: Vec::new(),
            stalled: BTreeSet::new(),
            held: Vec::new(),
            cut: None,
            repeats: None,
            notes: Vec::new(),
            links: None,
            releases: BTreeMap::new(),
            unsupported: Vec::new(),
            traffic: None,
            severed: BTreeSet::new(),
            initial_members: None,
            requests: 0,
            kills: 0,
            options,
            peers: vec![BTreeSet::new(); count],
            removed: Vec::new(),
            rounds: BTreeMap::new(),
        }
    }

    pub(crate) fn start(&mut self, at: usize) {
        let mut options = (self.options)(NAMES[at], self.seed(at));
        options.members = self.initial_members.map_or(options.members, specs);
        self.boot(at, &options);
    }

    /// Starts a node on an empty disk like `--join` does, as the member that the others know by its
    /// peer URL.
    pub(crate) fn start_at_own_url(&mut self, at: usize) {
        let applied = |it: &&Booted| it.lane.applied(GroupId::METADATA);
        let known = self.nodes.iter().flatten().max_by_key(applied).unwrap();
        let members = known.lane.metadata().unwrap().members().all().cloned().collect::<Vec<_>>();
        let me = members.iter().find(|it| it.name == NAMES[at]).unwrap().id;
        self.start_as(
            at,
            Joining { cluster: known.cluster, me, protocol: known.protocol, members },
        );
    }

    fn start_as(&mut self, at: usize, joining: Joining) {
        let options = (self.options)(NAMES[at], self.seed(at));
        self.boot(at, &BootOptions { joining: Some(joining), ..options });
    }

    /// Starts a second process with a node's options on this disk, and returns its index. The
    /// process can send messages, but all messages for its ID go to the original node.
    pub(crate) fn start_elsewhere(&mut self, like: usize, disk: MemoryDisk) -> usize {
        let at = self.nodes.len();
        self.nodes.push(None);
        self.disks.push(disk);
        self.peers.push(BTreeSet::new());
        self.boot(at, &(self.options)(NAMES[like], self.seed(at)));
        at
    }

    /// Returns a seed that differs for every start of a process, even if no time has passed since
    /// the last one.
    fn seed(&self, at: usize) -> u64 {
        at as u64 + 1 + self.now.0 + (self.kills << 40)
    }

    pub(crate) fn boot(&mut self, at: usize, options: &BootOptions) {
        let supported = self.releases.get(&at).copied().unwrap_or(options.supported);
        let options = BootOptions { supported, ..options.clone() };
        let booted = match boot(&mut self.disks[at], &options, self.now) {
            Err(node::lane::boot::BootError::Version(why)) => {
                return self.unsupported.push((at, why));
            }
            booted => booted.unwrap(),
        };
        self.peers[at] = booted.peers.iter().map(|peer| peer.id).collect();
        let peer = booted.me;
        self.nodes[at] = Some(booted);
        for other in (0..self.nodes.len()).filter(|other| *other != at) {
            self.reconnect(other, at);
            self.reconnect(at, other);
            self.step(other, Event::Link { peer, up: true });
        }
    }

    /// Replaces the connections from one node to another. Frames in flight are lost, and the loss
    /// is reported.
    pub(crate) fn reconnect(&mut self, from: usize, to: usize) {
        let Some(peer) = self.nodes[to].as_ref().map(|it| it.me) else { return };
        if let Some(links) = &mut self.links {
            links.cut(self.now, from, to);
        }
        for class in Class::ALL {
            self.step(from, Event::FramesLost { peer, class });
        }
    }

    /// Silently drops all messages between two nodes until [`Self::heal`] is called.
    pub(crate) fn sever(&mut self, one: usize, other: usize) {
        self.severed.extend([(one, other), (other, one)]);
    }

    /// Replaces the severed connections.
    pub(crate) fn heal(&mut self) {
        for (from, to) in std::mem::take(&mut self.severed) {
            self.reconnect(from, to);
        }
    }

    /// Starts a node that was added to the cluster under this ID. Returns its index.
    pub(crate) fn join(&mut self, me: NodeId, members: Vec<Member>) -> usize {
        let at = self.nodes.len();
        self.nodes.push(None);
        self.disks.push(MemoryDisk::new());
        self.peers.push(BTreeSet::new());
        let options = (self.options)(NAMES[at], self.seed(at));
        let cluster = self.nodes.iter().flatten().next().unwrap().cluster;
        let protocol = options.protocol.unwrap_or_else(protocol);
        let joining = Joining { cluster, me, protocol, members };
        self.boot(at, &BootOptions { joining: Some(joining), ..options });
        at
    }

    /// Kills a node and drops its undelivered messages.
    pub(crate) fn kill(&mut self, at: usize) {
        let peer = self.nodes[at].as_ref().unwrap().me;
        let of_it = |event: &Event| matches!(event, Event::Frame { from, .. } if *from == peer);
        self.outgoing.retain(|(_, event)| !of_it(event));
        self.kill_and_deliver(at);
    }

    /// Kills a node without notifying the others that its connections have closed.
    pub(crate) fn kill_unheard(&mut self, at: usize) -> NodeId {
        self.kills += 1;
        self.outgoing.retain(|(to, _)| *to != at);
        self.rounds.retain(|(node, _), _| *node != at);
        self.nodes[at].take().unwrap().me
    }

    /// Kills a node, and delivers its pending messages after its connections are reported as
    /// closed.
    pub(crate) fn kill_and_deliver(&mut self, at: usize) {
        let peer = self.kill_unheard(at);
        for other in 0..self.nodes.len() {
            self.step(other, Event::Link { peer, up: false });
        }
    }

    pub(crate) fn step(&mut self, at: usize, event: Event) {
        self.turn(at, [event]);
    }

    /// Runs one turn of a node with these events, and another turn for any work that it deferred.
    pub(crate) fn turn(&mut self, at: usize, events: impl IntoIterator<Item = Event>) {
        self.single_turn(at, events);
        if self.nodes[at].as_ref().is_some_and(|it| it.lane.has_postponed_work(self.now)) {
            self.single_turn(at, [Event::Resume]);
        }
    }

    /// Runs exactly one turn of a node with these events.
    pub(crate) fn single_turn(&mut self, at: usize, events: impl IntoIterator<Item = Event>) {
        let Some(node) = &mut self.nodes[at] else { return };
        let mut actions = Vec::new();
        events.into_iter().for_each(|event| node.lane.step(self.now, event, &mut actions));
        node.lane.step(self.now, Event::TurnEnd, &mut actions);
        if actions.iter().any(|it| matches!(it, Action::Job(_))) {
            node.lane.validate_jobs();
        }
        for action in &actions {
            if let Action::Note(Note::Checkpoint { group, .. } | Note::Installed { group, .. }) =
                action
            {
                node.lane.validate_values(*group);
            }
        }
        let me = node.me;
        let mut rejoin = None;
        for action in actions {
            match action {
                Action::Disk(op) if self.stalled.contains(&at) => self.held.push((at, op)),
                Action::Disk(op) if self.disks_work => {
                    let done = self.perform(at, op);
                    self.outgoing.push_back((at, Event::Disk(done)));
                }
                Action::Disk(_) => {
                    let error =
                        DiskError { what: "write".into(), why: "broken".into(), full: false };
                    self.outgoing.push_back((at, Event::Disk(DiskDone::Failed(error))));
                }
                Action::Job(job) => self.run_job(at, job),
                Action::Send { to, frame, class } => {
                    self.traffic.iter_mut().for_each(|all| all.push(frame.clone()));
                    self.send(at, to, class, Event::Frame { from: me, frame });
                }
                Action::Connect { peer, connections } => self.connect(at, peer, connections),
                Action::Respond { id, served, response } => {
                    assert_eq!(
                        served.is_none(),
                        matches!(response, Response::Error(_)),
                        "{response:?}"
                    );
                    self.served.extend(served.map(|it| (id, it)));
                    assert!(self.responses.insert(id, response).is_none(), "{id} answered twice");
                }
                Action::Peers(peers) => {
                    let known: BTreeSet<NodeId> = peers.iter().map(|peer| peer.id).collect();
                    // Messages sent to a peer before it had a connection are lost.
                    for peer in known.difference(&self.peers[at]).copied() {
                        let lost = Class::ALL.map(|class| (at, Event::FramesLost { peer, class }));
                        self.outgoing.extend(lost);
                    }
                    self.peers[at] = known;
                }
                Action::Halt(Halt::Rejoin(joining)) => rejoin = Some(*joining),
                Action::Halt(why) => self.on_halt(at, why),
                Action::Client { id, output } => {
                    self.outputs.entry(id).or_default().push_back(output)
                }
                Action::Watch { key, event, .. } => self.watched.push((key, event)),
                Action::Note(Note::Assigned { why: Reason::Dead { node }, .. }) => {
                    assert_ne!(node, me, "nobody finds itself silent");
                }
                Action::Note(note) => self.notes.push((at, note)),
                Action::IdentityConfirmed { until } => _ = self.key_trusted.insert(at, until),
                Action::Identity(_) | Action::Protection(_) => {}
            }
        }
        if let Some(joining) = rejoin {
            self.kill(at);
            self.start_as(at, joining);
        }
        self.judge_rounds(at);
    }

    /// Records why a node halted. Panics if the test did not inject a fault that explains it.
    fn on_halt(&mut self, at: usize, why: Halt) {
        match why {
            Halt::Removed => {
                self.removed.push(at);
                self.nodes[at] = None;
            }
            Halt::EtcdInUse | Halt::AuthDisabled | Halt::MissingCheckpoints(_) => {
                self.halts.push((at, why));
                self.kill_and_deliver(at);
            }
            Halt::Version(why) => {
                self.unsupported.push((at, why));
                self.kill_and_deliver(at);
            }
            _ if self.sick.is_some() => self.halts.push((at, why)),
            _ => assert!(!self.disks_work, "{at} stopped: {why:?}"),
        }
    }

    fn send(&mut self, at: usize, to: NodeId, class: Class, frame: Event) {
        let unknown = !self.peers[at].contains(&to);
        let cut = |it: &usize| unknown || self.cut == Some(*it) || self.cut == Some(at);
        let Some(other) = self.position(to).filter(|it| !cut(it)) else { return };
        if self.severed.contains(&(at, other)) {
            return;
        }
        if self.repeats == Some(at) {
            self.outgoing.push_back((other, frame.clone()));
        }
        match &mut self.links {
            None => self.outgoing.push_back((other, frame)),
            Some(links) => {
                if links.send(self.now, (at, other, class), to, frame) {
                    self.outgoing.push_back((at, Event::Capacity { peer: to, class, free: false }));
                }
            }
        }
    }

    /// Returns the index of a running node.
    fn position(&self, id: NodeId) -> Option<usize> {
        self.nodes.iter().position(|it| it.as_ref().is_some_and(|it| it.me == id))
    }

    /// Handles a node's request to change its connections to a peer. New connections complete their
    /// handshake immediately.
    fn connect(&mut self, at: usize, peer: NodeId, wanted: Connections) {
        let to = self.position(peer);
        match (wanted, &mut self.links, to) {
            (Connections::DialSpare, Some(links), Some(_)) => {
                links.dialled += 1;
                self.outgoing.push_back((at, Event::SpareConnected { peer }));
            }
            (Connections::Replace, Some(links), Some(to)) => {
                links.replace(self.now, at, to);
                self.outgoing
                    .extend(Class::ALL.map(|class| (at, Event::FramesLost { peer, class })));
            }
            _ => {}
        }
    }

    /// Checks that a node keeps its promises, even if its replica is removed and recreated. It may
    /// forget a round that it has only heard of, as it would in a crash.
    fn judge_rounds(&mut self, at: usize) {
        let Some(node) = &self.nodes[at] else { return };
        for group in (0..16).map(GroupId) {
            let Some(status) = node.lane.protocol_status(group) else { continue };
            let known = self.rounds.entry((at, group)).or_default();
            assert!(
                *known <= status.ballot.round,
                "{at} knew round {known} of {group}: {status:?}"
            );
            if status.leader.is_some() {
                *known = status.ballot.round;
            }
        }
    }

    fn perform(&mut self, at: usize, op: DiskOp) -> DiskDone {
        let disk = &mut self.disks[at];
        if self.sick.as_mut().is_some_and(|sick| sick(at, &op, disk)) {
            let what = format!("{op:?}");
            let why = "input/output error".into();
            return DiskDone::Failed(DiskError { what, why, full: false });
        }
        disk.perform(op)
    }

    /// Completes the pending operations of all stalled disks.
    pub(crate) fn unstall(&mut self) {
        self.stalled.clear();
        for (at, op) in std::mem::take(&mut self.held) {
            let done = self.perform(at, op);
            self.outgoing.push_back((at, Event::Disk(done)));
        }
    }

    /// Runs until `done` returns true, for at most one minute of simulated time.
    pub(crate) fn run(&mut self, mut done: impl FnMut(&Self) -> bool) {
        let end = self.now + Duration::from_secs(60);
        let mut messages = 0;
        while !done(self) {
            assert!(self.now < end, "the cluster makes no progress:{}", self.summary());
            if let Some((at, event)) = self.outgoing.pop_front() {
                messages += 1;
                assert!(messages < 100_000, "letters without end:{}\n{event:?}", self.summary());
                self.step(at, event);
                continue;
            }
            messages = 0;
            let own = self.nodes.iter().flatten().filter_map(|it| it.lane.deadline());
            let soonest = own.chain(self.links.as_ref().and_then(Links::next)).min();
            self.now = soonest.unwrap().max(self.now + Duration::from_nanos(1));
            if let Some(links) = &mut self.links {
                self.outgoing.extend(links.due(self.now));
            }
            (0..self.nodes.len()).for_each(|at| self.step(at, Event::Timeout));
        }
    }

    /// Delivers one event, or advances to the next deadline if there is none.
    pub(crate) fn advance(&mut self) {
        let mut is_done = false;
        self.run(|_| std::mem::replace(&mut is_done, true));
    }

    pub(crate) fn summary(&self) -> String {
        let of = |(at, node): (usize, &Option<Booted>)| {
            let Some(node) = node else { return format!("\n{at} is off") };
            let group = |group| {
                let lane = &node.lane;
                let applied = lane.applied(group);
                let leads = lane.leads(group);
                let members = lane.members(group).map(ToString::to_string);
                let status = lane.protocol_status(group);
                format!("applied {applied:?} leads {leads} members {members:?} {status:?}")
            };
            let here = (0..16).map(GroupId).filter(|it| node.lane.applied(*it).is_some());
            let groups: String = here.map(|it| format!("\n  {it} {}", group(it))).collect();
            format!("\n{at} is {}{groups}", node.me)
        };
        self.nodes.iter().enumerate().map(of).collect()
    }

    pub(crate) fn submit(&mut self, at: usize, query: Request) -> RequestId {
        self.requests += 1;
        let id = RequestId(self.requests);
        self.step(at, Event::Request { id, request: query.into() });
        id
    }

    pub(crate) fn execute(&mut self, at: usize, request: Request) -> Response {
        let id = self.submit(at, request);
        self.run(|cluster| cluster.responses.contains_key(&id));
        self.responses[&id].clone()
    }

    /// Sends a request to a node that may be removed in the meantime, in which case it never
    /// responds.
    pub(crate) fn respond_or_gone(&mut self, at: usize, request: Request) -> Response {
        let id = self.submit(at, request);
        self.run(|cluster| cluster.responses.contains_key(&id) || cluster.removed.contains(&at));
        self.responses
            .get(&id)
            .cloned()
            .unwrap_or(Response::Error(RequestError::Unknown(UnknownOutcome::Stopped)))
    }

    pub(crate) fn put(&mut self, at: usize, key: &'static str, value: &'static str) -> Response {
        self.execute(at, put(key, value))
    }

    /// Makes a node read large values.
    pub(crate) fn load(&mut self, at: usize, needs: ValueNeeds) -> Response {
        self.requests += 1;
        let id = RequestId(self.requests);
        self.step(at, Event::LoadValues { id, needs: needs.into() });
        self.run(|cluster| cluster.responses.contains_key(&id));
        self.responses.remove(&id).unwrap()
    }

    /// Returns the next part of a backup that a node is serving.
    pub(crate) fn next_part(&mut self, at: usize, backup: &mut dyn Encoder) -> Option<Bytes> {
        let needs = backup.needs();
        let held = if needs.is_met() { Response::Values(needs) } else { self.load(at, needs) };
        assert!(matches!(held, Response::Values(_)), "{held:?}");
        backup.next_part()
    }

    /// Returns a node's status.
    pub(crate) fn status(&mut self, at: usize) -> Status {
        let Response::Status(status) = self.execute(at, plain(Body::Status)) else {
            panic!("no status")
        };
        *status
    }

    /// Returns true if a node reports that its disk is full.
    pub(crate) fn has_no_space(&mut self, at: usize) -> bool {
        self.status(at).disk_full
    }

    pub(crate) fn get(&mut self, at: usize, key: &'static str) -> Option<Bytes> {
        let reply = match self.execute(at, get(key, Consistency::LINEARIZABLE)) {
            Response::Service(ServiceResponse::Etcd(reply)) => reply,
            other => panic!("{at} says {other:?}"),
        };
        let Ok(OpResult::Range(range)) = reply.result else { panic!("no range from {at}") };
        range.kvs.first().map(|kv| kv.value.clone())
    }

    /// Returns true if all nodes have the initial metadata and every group has a leader.
    pub(crate) fn led(&self) -> bool {
        let nodes = || self.nodes.iter().flatten();
        let begun = |it: &Booted| it.lane.applied(GroupId::METADATA) > Some(Index::ZERO);
        let led = |group| nodes().any(|it| it.lane.leads(group));
        nodes().all(begun) && [GroupId::METADATA, GroupId::DEFAULT].into_iter().all(led)
    }

    pub(crate) fn leader(&mut self) -> usize {
        let mut found = None;
        for at in 0..self.nodes.len() {
            if self.nodes[at].is_some()
                && let Response::Status(status) = self.execute(at, status())
            {
                found = found.or(status.leader);
            }
        }
        found.and_then(|id| self.position(id)).expect("a leader that is alive")
    }
}

/// Returns the request with which a node queries its own status.
const fn status() -> Request {
    Request::new(Caller::Node, KEYSPACE, Body::Status)
}

/// Returns an anonymous request for a keyspace.
pub(crate) const fn about(keyspace: KeyspaceId, body: Body) -> Request {
    Request::new(Caller::Anonymous, keyspace, body)
}

/// Returns an anonymous request for `default` or for the cluster.
pub(crate) const fn plain(body: Body) -> Request {
    about(KEYSPACE, body)
}

/// Returns a put of a key-value pair.
pub(crate) fn pair(key: &str, value: &str) -> Put {
    let key = key.to_owned().into();
    let value = Some(value.to_owned().into());
    Put { key, value, lease: Some(0), want_previous: false }
}

pub(crate) fn put(key: &str, value: &str) -> Request {
    plain(Body::Write(Command::Put(pair(key, value)).into()))
}

pub(crate) fn delete(key: &'static str) -> Request {
    let range = KeyRange::One(key.into());
    plain(Body::Write(Command::DeleteRange(DeleteRange { range, want_previous: false }).into()))
}

pub(crate) fn get(key: &'static str, level: Consistency) -> Request {
    let query = Query::Range(RangeQuery::of(KeyRange::One(Bytes::from_static(key.as_bytes()))));
    plain(Body::Read(query.into())).with(level)
}

pub(crate) fn revision(response: &Response) -> Revision {
    match response {
        Response::Service(ServiceResponse::Etcd(reply)) if reply.result.is_ok() => reply.revision,
        other => panic!("not done: {other:?}"),
    }
}

/// Returns the result of a successful etcd request.
pub(crate) fn result(response: Response) -> OpResult {
    match response {
        Response::Service(ServiceResponse::Etcd(etcd::Response { result: Ok(result), .. })) => {
            result
        }
        other => panic!("{other:?}"),
    }
}

/// Returns a cluster request from a node's admin socket.
pub(crate) const fn as_administrator(body: Body) -> Request {
    Request::new(Caller::Administrator, KEYSPACE, body)
}

/// Returns memory shares that only limit the data.
pub(crate) const fn data_limit(data: Option<u64>) -> MemoryShares {
    MemoryShares { data, ..MemoryShares::UNLIMITED }
}

/// Returns the shares of a small node that has 16 MiB for data.
pub(crate) fn small_node() -> MemoryShares {
    const DATA: u64 = 16 << 20;
    MemoryShares { data: Some(DATA), ..MemoryShares::of(Some(MemoryShares::limit_for(DATA))) }
}
