//! The state of the script: the machines, and what is on its way between them.

use super::dialects::Settings;
use super::routes::Routes;
use crate::hardware::host::local;
use crate::params::StartupParams;
use crate::record::trace::Traced;
use crate::record::{Violation, name};
use crate::world::World;
use base::prng::Prng;
use base::{ClusterId, ClusterIdentity, GroupId, Incarnation, Index, NodeId, RequestId, Time};
use bytes::Bytes;
use consensus::entry::Entry;
use core::time::Duration;
use node::event::{Class, Peer};
use node::lane::Lane;
use node::lane::boot::{IDENTITY_FILE, Origin, origin_in};
use node::peer::hello::Hello;
use startup::{AskOutcome, ClusterListing, End, Question, SeedOutcome, StartRecord, Startup};
use std::collections::BTreeMap;

/// The first violation ends the script.
pub(super) type EpisodeResult<T = ()> = Result<T, Violation>;

/// What a machine has beside its host.
#[derive(Debug, Default)]
pub(super) struct Machine {
    pub(super) url: String,
    /// The peer URLs of all members, as its configuration has them.
    pub(super) file: Vec<String>,
    /// The file of the startup record.
    pub(super) record: Vec<u8>,
    pub(super) truth: Truth,
    pub(super) process: Option<Process>,
    /// Why its last process has ended by itself.
    pub(super) end: Option<End>,
    /// After so many more writes of the record, it crashes during one.
    pub(super) stores_left: Option<u64>,
    /// It crashes after so many disk operations of its next boot.
    pub(super) boot_limit: Option<u64>,
}

/// A process before its first boot, or from one boot to the next. Its sockets end with it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Phase {
    pub(super) node: usize,
    pub(super) number: u64,
}

/// A future event of the script.
pub(super) enum Timer {
    Tick,
    Stored(Phase),
    Dial { from: Phase, peer: NodeId },
    Frame { connection: u64, frame: Bytes },
    Call { from: Phase, call: Box<Call> },
}

/// All machines.
pub(super) struct Fleet<'a> {
    pub(super) world: &'a mut World,
    pub(super) params: StartupParams,
    pub(super) prng: Prng,
    machines: Vec<Machine>,
    /// For each member, the machine that has its true directory.
    pub(super) homes: Vec<usize>,
    pub(super) routes: Routes,
    pub(super) links: Links,
    pub(super) pending: BTreeMap<RequestId, Pending>,
    pub(super) histories: Histories,
    /// Whether clients write only when the operator waits for that.
    pub(super) is_idle: bool,
    /// An initial member that is told that the cluster exists already, and the token that it is given.
    pub(super) late_member: Option<(usize, &'static str)>,
    /// What the operator has done and the nodes have logged, a line each.
    pub(super) transcript: String,
}

impl<'a> Fleet<'a> {
    pub(super) fn new(world: &'a mut World, params: StartupParams, prng: Prng) -> Self {
        world.set_timer(Duration::ZERO, Timer::Tick);
        let mut routes = Routes::default();
        let file: Vec<String> = (0..params.members).map(|node| routes.allocate(node)).collect();
        let machine = |node| Machine {
            url: file.get(node).cloned().unwrap_or_default(),
            file: file.clone(),
            ..Machine::default()
        };
        Self {
            machines: (0..world.size()).map(machine).collect(),
            world,
            params,
            prng,
            homes: (0..params.members).collect(),
            routes,
            links: Links::default(),
            pending: BTreeMap::new(),
            histories: Histories::default(),
            is_idle: false,
            late_member: None,
            transcript: String::new(),
        }
    }

    pub(super) fn at(&self, node: usize) -> &Machine {
        self.machines.get(node).expect("the machine exists")
    }

    pub(super) fn at_mut(&mut self, node: usize) -> &mut Machine {
        self.machines.get_mut(node).expect("the machine exists")
    }

    pub(super) fn process(&mut self, node: usize) -> Option<&mut Process> {
        self.at_mut(node).process.as_mut()
    }

    pub(super) fn phase(&self, node: usize) -> Option<Phase> {
        self.at(node).process.as_ref().map(|it| it.phase)
    }

    pub(super) fn runs(&self, phase: Phase) -> bool {
        self.phase(phase.node) == Some(phase)
    }

    pub(super) fn lane(&self, node: usize) -> Option<&Lane> {
        self.world.hosts.at(node).lane.as_ref()
    }

    pub(super) fn identity(&self, node: usize) -> Option<ClusterIdentity> {
        self.lane(node)?.metadata()?.identity()
    }

    pub(super) fn origin(&mut self, node: usize) -> Option<Origin> {
        let file = self.world.hosts.at_mut(node).disk.memory().content(IDENTITY_FILE)?;
        origin_in(&Bytes::copy_from_slice(file)).ok()
    }

    /// The time on a machine's clock.
    pub(super) fn clock(&self, node: usize) -> Time {
        local(self.world.now(), self.world.hosts.at(node))
    }

    /// How long a packet takes.
    pub(super) fn latency(&mut self) -> Duration {
        self.prng.span(self.world.params.net.delay_min, self.world.params.net.delay_max)
    }

    /// Adds a line about a machine to the transcript.
    pub(super) fn log(&mut self, node: usize, what: &str) {
        let line = format!("{}: {what}", name(node));
        self.transcript += &format!("\n  {} {line}", self.world.now());
        self.world.trace(Traced::Startup, &[node as u64], || line);
    }

    /// Reports a violation by a machine.
    pub(super) fn fail(&mut self, checker: &'static str, node: usize, what: &str) {
        let what = format!("{} {what}, at {}", name(node), self.world.now());
        self.world.violations.push(Violation::new(checker, what));
    }
}

/// The longest write of a record.
pub(super) const STORE_TIME_MAX: Duration = Duration::from_millis(40);

/// A running program.
#[derive(Debug)]
pub(super) struct Process {
    pub(super) phase: Phase,
    pub(super) startup: Startup,
    pub(super) settings: Settings,
    /// That of its lane, while one runs.
    pub(super) origin: Option<Origin>,
    /// The peers as the lane has named them.
    pub(super) peers: Vec<Peer>,
    pub(super) remotes: BTreeMap<NodeId, Remote>,
    /// The record that is being written.
    pub(super) storing: Option<StartRecord>,
    pub(super) viewed_at: Time,
    pub(super) viewed_index: Option<Index>,
}

impl Process {
    /// Its ids are 0 while it runs no lane.
    pub(super) fn hello(&self, to: NodeId) -> Hello {
        let origin = self.origin.as_ref();
        Hello {
            cluster: origin.map(|it| it.cluster).unwrap_or_default(),
            node: origin.map(|it| it.node).unwrap_or_default(),
            incarnation: origin.map(|it| it.incarnation).unwrap_or_default(),
            to,
            class: Class::Urgent,
            registered: None,
            introduces: origin.is_some(),
        }
    }
}

/// A call or its result, on its way. `source` is the cluster of the node that has answered.
pub(super) enum Call {
    Resolve,
    Ask { url: String, asked: Time, question: Question },
    Answer { url: String, asked: Time, outcome: AskOutcome, source: Option<ClusterIdentity> },
    Seed { url: String, adds: bool },
    SeedReply { url: String, adds: bool, outcome: SeedOutcome, source: Option<ClusterIdentity> },
}

/// A call that waits for the lane of a seed.
pub(super) struct Pending {
    pub(super) from: Phase,
    pub(super) seed: Phase,
    pub(super) url: String,
    pub(super) adds: bool,
    /// The cluster as the seed knew it without a quorum.
    pub(super) known: ClusterListing,
    pub(super) source: Option<ClusterIdentity>,
}

/// What a process has for one peer.
#[derive(Debug, Default)]
pub(super) struct Remote {
    /// `None` for a caller that the lane does not know.
    pub(super) url: Option<String>,
    pub(super) registered: Option<Incarnation>,
    pub(super) outgoing: Option<u64>,
    /// The disk at the other end of `outgoing`.
    pub(super) answered: Option<Incarnation>,
    /// Ascending. A frame on one closes those before it.
    pub(super) incoming: Vec<u64>,
    pub(super) reported: Option<bool>,
    pub(super) next_dial: Time,
    pub(super) pause: Duration,
}

#[derive(Clone, Debug)]
pub(super) struct Socket {
    pub(super) phase: Phase,
    pub(super) url: String,
    pub(super) hello: Hello,
}

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) caller: Socket,
    pub(super) callee: Socket,
    pub(super) latency: Duration,
    /// The frames that a cut holds back.
    pub(super) held: Vec<Bytes>,
    /// When both ends were last in touch.
    pub(super) alive_at: Time,
}

/// The connections that are open at one end at least.
#[derive(Debug, Default)]
pub(super) struct Links(pub(super) BTreeMap<u64, Connection>);

/// What a directory is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Provenance {
    /// The only or the newest one of its member. It must not be refused.
    #[default]
    Original,
    /// A copy that can be detected. It must stay fenced.
    Copy,
    /// One of two equal ones. Either may go on.
    Rival,
}

/// What the script knows of a directory.
#[derive(Debug, Default)]
pub(super) struct Truth {
    pub(super) provenance: Provenance,
    /// Whether it has become a voter of a cluster that it has founded.
    pub(super) has_founded: bool,
    /// When its earlier cluster has first called under an id. With `None` a seed or a peer has named its members.
    pub(super) news: BTreeMap<Option<ClusterId>, Time>,
    /// When the last write and the last read began that it has served.
    pub(super) written_at: Time,
    pub(super) read_at: Time,
}

#[derive(Debug)]
pub(super) enum Operation {
    Write {
        key: u64,
    },
    /// It must find so many of the acknowledged keys.
    Read {
        keys: usize,
    },
}

#[derive(Debug)]
pub(super) struct Attempt {
    pub(super) node: usize,
    pub(super) identity: ClusterIdentity,
    pub(super) began: Time,
    pub(super) operation: Operation,
}

/// What one cluster has done.
#[derive(Debug, Default)]
pub(super) struct Lineage {
    pub(super) applied: BTreeMap<GroupId, BTreeMap<Index, Entry>>,
    pub(super) acknowledged: Vec<u64>,
}

/// What all clusters of a run have done. An emptied founder that hears nobody may begin a second one.
#[derive(Debug, Default)]
pub(super) struct Histories {
    /// That of the first cluster, once it is complete.
    pub(super) identity: Option<ClusterIdentity>,
    pub(super) clusters: BTreeMap<ClusterIdentity, Lineage>,
    pub(super) disks: BTreeMap<Incarnation, ClusterIdentity>,
    pub(super) attempts: BTreeMap<RequestId, Attempt>,
}
