//! The state of the `startup` script: the machines, and the messages in flight between them.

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
use startup::{ClusterListing, End, QueryOutcome, Question, SeedOutcome, StartRecord, Startup};
use std::collections::BTreeMap;

/// The result of a script step. The first violation ends the script.
pub(super) type EpisodeResult<T = ()> = Result<T, Violation>;

/// The script's state for one machine, in addition to its simulated host.
#[derive(Debug, Default)]
pub(super) struct Machine {
    pub(super) url: String,
    /// The peer URLs of all members, as listed in this machine's configuration.
    pub(super) file: Vec<String>,
    /// The contents of the startup record file.
    pub(super) record: Vec<u8>,
    pub(super) truth: GroundTruth,
    pub(super) process: Option<Process>,
    /// The reason why its last process exited on its own, if it did.
    pub(super) end: Option<End>,
    /// If set, the process crashes while writing its startup record, after this many successful
    /// writes.
    pub(super) stores_left: Option<u64>,
    /// If set, the process crashes after this many disk operations during its next boot.
    pub(super) boot_limit: Option<u64>,
}

/// Identifies one phase of a process: the time before it first boots a lane, or between two boots.
/// The process's sockets close when a phase ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Phase {
    pub(super) node: usize,
    pub(super) number: u64,
}

/// A scheduled event in the script.
pub(super) enum Timer {
    Tick,
    Stored(Phase),
    Dial { from: Phase, peer: NodeId },
    Frame { connection: u64, frame: Bytes },
    Call { from: Phase, call: Box<Call> },
}

/// All machines, and the network between them.
pub(super) struct Fleet<'a> {
    pub(super) world: &'a mut World,
    pub(super) params: StartupParams,
    pub(super) prng: Prng,
    machines: Vec<Machine>,
    /// For each member, the machine that has its authoritative data directory.
    pub(super) homes: Vec<usize>,
    pub(super) routes: Routes,
    pub(super) links: Links,
    pub(super) pending: BTreeMap<RequestId, Pending>,
    pub(super) histories: Histories,
    /// If true, clients only write when the operator is waiting for a write.
    pub(super) is_idle: bool,
    /// An initial member that is configured to join an existing cluster, and its cluster token.
    pub(super) late_member: Option<(usize, &'static str)>,
    /// The operator's actions and the nodes' log messages, one per line.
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

    /// Returns the time on a machine's clock.
    pub(super) fn clock(&self, node: usize) -> Time {
        local(self.world.now(), self.world.hosts.at(node))
    }

    /// Returns a random packet latency.
    pub(super) fn latency(&mut self) -> Duration {
        self.prng.span(self.world.params.net.delay_min, self.world.params.net.delay_max)
    }

    /// Adds a line about a machine to the transcript.
    pub(super) fn log(&mut self, node: usize, what: &str) {
        let line = format!("{}: {what}", name(node));
        self.transcript += &format!("\n  {} {line}", self.world.now());
        self.world.trace(Traced::Startup, &[node as u64], || line);
    }

    /// Reports a violation at a machine.
    pub(super) fn fail(&mut self, checker: &'static str, node: usize, what: &str) {
        let what = format!("at {}, {} {what}", name(node), self.world.now());
        self.world.violations.push(Violation::new(checker, what));
    }
}

/// The maximum time needed to write a startup record.
pub(super) const STORE_TIME_MAX: Duration = Duration::from_millis(40);

/// A running server process.
#[derive(Debug)]
pub(super) struct Process {
    pub(super) phase: Phase,
    pub(super) startup: Startup,
    pub(super) settings: Settings,
    /// The origin of its lane, while a lane is running.
    pub(super) origin: Option<Origin>,
    /// The peers, as last reported by the lane.
    pub(super) peers: Vec<Peer>,
    pub(super) remotes: BTreeMap<NodeId, Remote>,
    /// The startup record that is being written.
    pub(super) storing: Option<StartRecord>,
    pub(super) viewed_at: Time,
    pub(super) viewed_index: Option<Index>,
}

impl Process {
    /// Returns the process's handshake message. The IDs in it are 0 while no lane is running.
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

/// A call or its result in flight. `source` is the cluster of the node that responded.
pub(super) enum Call {
    Resolve,
    Query {
        url: String,
        requested: Time,
        question: Question,
    },
    QueryResponse {
        url: String,
        requested: Time,
        outcome: QueryOutcome,
        source: Option<ClusterIdentity>,
    },
    Seed {
        url: String,
        adds: bool,
    },
    SeedReply {
        url: String,
        adds: bool,
        outcome: SeedOutcome,
        source: Option<ClusterIdentity>,
    },
}

/// A call that is waiting for a response from a seed node's lane.
pub(super) struct Pending {
    pub(super) from: Phase,
    pub(super) seed: Phase,
    pub(super) url: String,
    pub(super) adds: bool,
    /// The seed node's local view of the cluster, which does not require a quorum.
    pub(super) known: ClusterListing,
    pub(super) source: Option<ClusterIdentity>,
}

/// A process's connection state for one peer.
#[derive(Debug, Default)]
pub(super) struct Remote {
    /// The peer's URL, or `None` for an incoming peer that the lane does not know.
    pub(super) url: Option<String>,
    pub(super) registered: Option<Incarnation>,
    pub(super) outgoing: Option<u64>,
    /// The disk incarnation at the other end of `outgoing`.
    pub(super) responded: Option<Incarnation>,
    /// The incoming connections, in ascending order. A frame on one connection closes all older
    /// ones.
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
    /// The frames held back by a partition.
    pub(super) held: Vec<Bytes>,
    /// The last time that both ends could reach each other.
    pub(super) alive_at: Time,
}

/// The connections that are open on at least one end.
#[derive(Debug, Default)]
pub(super) struct Links(pub(super) BTreeMap<u64, Connection>);

/// Whether a data directory is an original or a copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Provenance {
    /// The member's only or newest directory. It must not be rejected.
    #[default]
    Original,
    /// A detectable copy. It must stay fenced.
    Copy,
    /// One of two identical directories. Either one may be admitted.
    Rival,
}

/// The ground truth about a data directory, which only the script knows.
#[derive(Debug, Default)]
pub(super) struct GroundTruth {
    pub(super) provenance: Provenance,
    /// Whether the node has become a voter in a cluster that it bootstrapped.
    pub(super) has_bootstrapped: bool,
    /// The time when the node first learned of its earlier cluster, keyed by the cluster ID in the
    /// incoming call. The key is `None` if a seed node or peer listed the cluster's members.
    pub(super) discovered_at: BTreeMap<Option<ClusterId>, Time>,
    /// The start time of the last write that the node served. `read_at` is the same for reads.
    pub(super) written_at: Time,
    pub(super) read_at: Time,
}

#[derive(Debug)]
pub(super) enum Operation {
    Write {
        key: u64,
    },
    /// A read that must return the first `keys` acknowledged keys.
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

/// The applied entries and acknowledged keys of one cluster.
#[derive(Debug, Default)]
pub(super) struct ClusterHistory {
    pub(super) applied: BTreeMap<GroupId, BTreeMap<Index, Entry>>,
    pub(super) acknowledged: Vec<u64>,
}

/// The histories of all clusters in a run. There can be more than one, because a wiped initial
/// member that cannot reach any peer may bootstrap a new cluster.
#[derive(Debug, Default)]
pub(super) struct Histories {
    /// The identity of the first cluster, once it has fully formed.
    pub(super) identity: Option<ClusterIdentity>,
    pub(super) clusters: BTreeMap<ClusterIdentity, ClusterHistory>,
    pub(super) disks: BTreeMap<Incarnation, ClusterIdentity>,
    pub(super) attempts: BTreeMap<RequestId, Attempt>,
}
