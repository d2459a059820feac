//! The simulated cluster: it advances time from event to event, runs the nodes and applies faults. Uses `record`,
//! `params`, `hardware` and `check`.

mod connections;
pub(crate) mod event_queue;
mod faults;
mod query;
mod rollback;
pub mod script;
mod turns;

use crate::check::agree::AgreementChecker;
use crate::check::replicas::ReplicaCountChecker;
use crate::check::retransmission::RetransmissionChecker;
use crate::hardware::disk::Crash;
use crate::hardware::host::Host;
use crate::hardware::net::{FrameRoute, SimNetwork};
use crate::hardware::tcp::{Tcp, TcpEvent, TcpFrame};
use crate::params::Params;
use crate::record::Violation;
use crate::record::applied_log::{AppliedEntry, AppliedLog};
use crate::record::counts::Counts;
use crate::record::history::Timestamp;
use crate::record::name;
use crate::record::timeline::{EventKind, FrameEvents, Timeline, TimelineEvent};
use crate::record::trace::Trace;
use crate::world::event_queue::EventQueue;
use crate::world::script::{Intervention, ScriptAction, Step};
use base::prng::Prng;
use base::{GroupId, Index, NodeId, RequestId, Time, WatchKey};
use bytes::Bytes;
use consensus::quorum::Voters;
use core::time::Duration;
use journal::memory::OpId;
use metadata::users::ROOT;
use node::event::{Action, Caller, Event, Request, Response, WatchEvent, WatchOpen};
use std::collections::BTreeMap;

/// A scheduled event.
#[derive(Debug)]
enum WorldEvent {
    Turn {
        node: usize,
        process: u64,
    },
    Deadline {
        node: usize,
        process: u64,
    },
    Disk {
        node: usize,
        process: u64,
        op_id: OpId,
        disk_outcome: DiskOutcome,
        issuer: DiskIssuer,
        begun: Time,
    },
    Sync {
        node: usize,
        op_id: OpId,
    },
    Frame {
        route: FrameRoute,
        frame: Bytes,
        frame_events: FrameEvents,
    },
    Link {
        node: usize,
        peer: usize,
        up: bool,
    },
    TcpEvent(TcpEvent),
    Crash {
        node: usize,
        process: u64,
        crash: Crash,
    },
    Replace {
        node: usize,
        process: u64,
    },
    Wipe {
        node: usize,
        process: u64,
    },
    Timer(Timer),
}

/// The issuer of a disk operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum DiskIssuer {
    /// The lane's log.
    Log,
    /// The first of its jobs.
    Job,
}

/// How a disk operation ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum DiskOutcome {
    Completed,
    /// It is acknowledged before it is durable.
    Lie,
    Failed,
}

/// A timer set by a workload, fault injector or checker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Timer {
    /// A caller's pause is over.
    Caller(usize),
    /// A caller has waited long enough for this answer.
    ClientTimeout(RequestId),
    /// A watcher looks after its watch.
    Watcher(usize),
    /// A rejected probe may be retried.
    Again,
    /// The next fault is due.
    Fault,
    /// A node comes back.
    Restart(usize),
    /// A cut ends.
    Mend(u64),
    /// A full disk has free space again.
    Free(usize),
    /// A node is to crash in the middle of its next disk operation.
    CrashInSync(usize),
    /// A node is to be cut off.
    Isolate(usize),
    /// The first leader of figure 8 falls for the second time.
    Figure8Turn,
    /// Figure 8 is over.
    Figure8End,
    /// The operator does something.
    Operator,
    /// A node is to lose its disk.
    Loss(usize),
    /// A disk goes back to an older copy.
    RollBack,
    /// An isolated node receives a burst of writes.
    WriteBurst(usize),
    /// The step of this number of a script is due.
    Step(usize),
    /// A step of a scenario is due.
    ScenarioStep(usize),
    /// The stability check sends its next probes.
    StabilityCheck,
    /// The progress checker takes its next sample.
    SampleProgress,
    /// An actor of the shard workload is due.
    Shards(usize),
    /// The membership workload is due.
    Members,
    /// A tenant of the churn workload is due.
    ChurnWorkload(usize),
    /// An actor of the permission workload is due.
    Rights(usize),
}

/// An event that the world reports to the workloads.
#[derive(Debug)]
pub enum Observed {
    /// An answer.
    Answer {
        /// The request id.
        id: RequestId,
        /// The response.
        answer: Response,
        /// Whether the node knew everything that its earlier processes had served.
        whole: bool,
    },
    /// A watch event.
    Watch {
        /// Which watch.
        key: WatchKey,
        /// The event.
        event: WatchEvent,
    },
    /// A node says that it leads the default group.
    Leads {
        /// Which node.
        node: usize,
    },
    /// A node has replaced its state of the default group with a checkpoint.
    Installed {
        /// Which node.
        node: usize,
    },
    /// A node takes over a checkpoint.
    Behind {
        /// Which node.
        node: usize,
    },
    /// A node that was asked to leave may be stopped.
    Left {
        /// Which node.
        node: usize,
    },
    /// A node is gone, with all its connections.
    Gone {
        /// Which node.
        node: usize,
    },
    /// A node stopped because it is no member any more, and its machine is empty.
    Removed {
        /// Which node.
        node: usize,
    },
}

/// What is kept of a run beside its counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Capture {
    /// Every line of what happens.
    pub trace: bool,
    /// What a picture needs.
    pub timeline: bool,
    /// The faults and requests, for replay.
    pub steps: bool,
    /// The input of the checkers.
    pub evidence: bool,
}

/// A simulated cluster and its environment.
#[derive(Debug)]
pub struct World {
    now: Time,
    /// The last unique number given to an event, request or timestamp.
    last: u64,
    queue: EventQueue<WorldEvent>,
    hosts: Vec<Host>,
    nodes: BTreeMap<NodeId, usize>,
    net: SimNetwork,
    /// The TCP connections, if the run simulates them.
    tcp: Option<Tcp>,
    /// The retransmission checker, if enabled.
    pub(crate) retransmission: Option<RetransmissionChecker>,
    prng: Prng,
    turn: Duration,
    segment_bytes: u64,
    notice: u64,
    /// Whether disks may fail.
    fails: bool,
    /// Whether all groups change their members, and not only shards that move.
    changes_members: bool,
    /// The identity that replaces an anonymous caller.
    caller: Caller,
    /// No fault happens any more.
    healed: bool,
    /// When faults were healed. `late_arrivals` has the arrival times of messages that were in flight then.
    healed_at: Time,
    late_arrivals: Vec<Time>,
    /// The node that has lost a disk.
    lost: Option<usize>,
    /// Whether corruption may exceed the guarantees.
    excess_corruption: bool,
    /// How the nodes vote.
    voters: Voters,
    agree: AgreementChecker,
    /// Checks the replica counts of shards whose replication factor is fixed.
    copies: ReplicaCountChecker,
    /// When the keyspace last had a new leader.
    led: Time,
    /// What the nodes applied.
    applied_log: AppliedLog,
    observed: Vec<Observed>,
    /// A reusable buffer for the actions of a turn.
    actions: Vec<Action>,
    /// Everything that was done to it before it was healed, if that is kept.
    done: Option<Vec<Step>>,
    /// The events for diagrams.
    pub timeline: Timeline,
    /// The event trace.
    pub trace: Trace,
    /// How much happened.
    pub counts: Counts,
    /// The violations found.
    pub violations: Vec<Violation>,
}

impl World {
    /// A world where all nodes are off.
    #[must_use]
    pub fn new(params: &Params, mut prng: Prng, keep: Capture) -> Self {
        let hosts: Vec<Host> =
            (0..params.nodes).map(|node| Host::new(params, node, &mut prng)).collect();
        let tcp = |wire| Tcp::new(wire, params.nodes, prng.clone().fork().fork());
        let tcp = params.tcp.clone().map(tcp);
        Self {
            now: Time(1),
            last: 0,
            queue: EventQueue::default(),
            hosts,
            nodes: BTreeMap::new(),
            net: SimNetwork::new(params.net.clone(), params.faults.cut, prng.fork()),
            tcp,
            retransmission: params.is_far().then(RetransmissionChecker::default),
            prng,
            turn: params.turn,
            segment_bytes: params.segment_bytes,
            notice: params.faults.notice,
            fails: params.disk.fails > 0,
            changes_members: params.faults.members > Duration::ZERO,
            caller: if params.has_users() {
                Caller::User { name: Bytes::from_static(ROOT), since: u64::MAX }
            } else {
                Caller::Anonymous
            },
            healed: false,
            healed_at: Time::ZERO,
            late_arrivals: Vec::new(),
            lost: None,
            excess_corruption: params.faults.excess_corruption,
            voters: params.voters.clone(),
            agree: AgreementChecker::default(),
            copies: ReplicaCountChecker::default(),
            led: Time::ZERO,
            applied_log: AppliedLog::default(),
            observed: Vec::new(),
            actions: Vec::new(),
            done: keep.steps.then(Vec::new),
            timeline: Timeline::new(keep.timeline, params.protocol),
            trace: Trace::new(keep.trace),
            counts: Counts::default(),
            violations: Vec::new(),
        }
    }

    /// Returns a timestamp that is ordered after all earlier ones.
    pub fn at(&mut self) -> Timestamp {
        Timestamp { time: self.now, order: self.number() }
    }

    /// Begins a graceful shutdown. The node reports when it may be stopped.
    pub fn leave(&mut self, node: usize) {
        self.done(|| ScriptAction::Intervention(Intervention::Leave { node }));
        self.trace.add(self.now, &[17, node as u64], || format!("leave {}", name(node)));
        self.deliver(node, Event::Leave);
    }

    /// Compares a node's state hash at a log index with those of the others.
    pub fn compare(&mut self, node: usize, state: (Index, u64)) {
        self.violations.extend(self.agree.state(node, GroupId::DEFAULT, state));
    }

    /// Takes the applied log. Nothing may be applied afterwards.
    #[must_use]
    pub fn take_applied_log(&mut self) -> Vec<AppliedEntry> {
        self.applied_log.take()
    }

    /// Sends a request to a node; `None` if it is down.
    pub fn ask(&mut self, node: usize, mut request: Request) -> Option<RequestId> {
        if request.caller == Caller::Anonymous {
            request.caller = self.caller.clone();
        }
        self.ask_as_it_is(node, request)
    }

    /// Like [`World::ask`], but an anonymous request stays anonymous in a world with users.
    pub fn ask_as_it_is(&mut self, node: usize, request: Request) -> Option<RequestId> {
        self.host(node).lane.as_ref()?;
        let id = RequestId(self.number());
        self.trace.add(self.now, &[1, node as u64, id.0], || {
            format!("ask   {} {id} {request:?}", name(node))
        });
        self.deliver(node, Event::Request { id, request: request.into() });
        Some(id)
    }

    /// An answer is no longer wanted.
    pub fn forget(&mut self, node: usize, id: RequestId) {
        self.deliver(node, Event::Forget { id });
    }

    /// A name for a watch; `None` if the node is down.
    pub fn watch_key(&mut self, node: usize) -> Option<WatchKey> {
        self.host(node).lane.as_ref()?;
        Some(WatchKey(self.number()))
    }

    /// Opens a watch.
    pub fn watch(&mut self, node: usize, key: WatchKey, open: WatchOpen) {
        let open = WatchOpen { caller: self.caller.clone(), ..open };
        self.deliver(node, Event::Watch { key, open });
    }

    /// Grants flow-control credit to a watch.
    pub fn credit(&mut self, node: usize, key: WatchKey, batches: u32) {
        self.deliver(node, Event::Credit { keys: vec![key], batches });
    }

    /// Asks how far a watch is.
    pub fn progress(&mut self, node: usize, key: WatchKey) {
        self.deliver(node, Event::Progress { key, all: vec![key] });
    }

    /// Closes a watch.
    pub fn unwatch(&mut self, node: usize, key: WatchKey) {
        self.deliver(node, Event::Unwatch { key });
    }

    /// Takes the events observed since the last call.
    pub fn take_observed(&mut self) -> Vec<Observed> {
        core::mem::take(&mut self.observed)
    }

    /// Sets a timer that fires after a delay.
    pub fn set_timer(&mut self, after: Duration, timer: Timer) {
        self.queue(after, WorldEvent::Timer(timer));
    }

    /// Sets a timer that fires at `at`, after all other events of that time.
    pub fn set_timer_at(&mut self, at: Time, timer: Timer) {
        let last = (1 << 63) + self.number();
        self.queue.add(at.max(self.now), last, WorldEvent::Timer(timer));
    }

    /// Records an action for replay in a script.
    pub fn done(&mut self, act: impl FnOnce() -> ScriptAction) {
        if let Some(done) = self.done.as_mut().filter(|_| !self.healed) {
            done.push(Step { at: self.now, place: done.len(), act: act() });
        }
    }

    /// What was done before the healing, if it was kept.
    pub fn take_done(&mut self) -> Vec<Step> {
        self.done.take().unwrap_or_default()
    }

    /// Records an event at a node for diagrams.
    pub(crate) fn record_event(
        &mut self,
        kind: EventKind,
        node: usize,
        content: impl FnOnce() -> String,
    ) {
        let now = self.now;
        self.timeline.add(|| TimelineEvent::new(kind, now, Some(node), content()));
    }

    /// Processes the next event. Returns `None` if there is none up to `end`, and otherwise the timer that fired, if
    /// any.
    pub fn step(&mut self, end: Time) -> Option<Option<Timer>> {
        let (at, world_event) = self.queue.next(end)?;
        self.now = at;
        match world_event {
            WorldEvent::Turn { node, process } => self.on_turn(node, process),
            WorldEvent::Deadline { node, process } => self.on_deadline(node, process),
            WorldEvent::Disk { node, process, op_id, disk_outcome, issuer, begun } => {
                self.on_disk(node, process, (op_id, disk_outcome, issuer), begun);
            }
            WorldEvent::Sync { node, op_id } => drop(self.host_mut(node).disk.finish(op_id)),
            WorldEvent::Frame { route, frame, frame_events } if self.tcp.is_some() => {
                self.on_tcp_frame(TcpFrame { route, frame, frame_events });
            }
            WorldEvent::Frame { route, frame, frame_events } => {
                self.on_frame(route, frame, frame_events)
            }
            WorldEvent::TcpEvent(wire) => self.on_tcp_event(wire),
            WorldEvent::Link { node, peer, up } => {
                let peer = self.host(peer).id;
                self.deliver(node, Event::Link { peer, up });
            }
            WorldEvent::Crash { node, process, crash } => {
                if self.host(node).process == process && !self.healed {
                    self.crash_now(node, crash);
                }
            }
            WorldEvent::Replace { node, process } => {
                if self.host(node).process == process {
                    self.replace(node);
                }
            }
            WorldEvent::Wipe { node, process } => {
                if self.host(node).process == process {
                    self.wipe(node);
                }
            }
            WorldEvent::Timer(timer) => return Some(Some(timer)),
        }
        Some(None)
    }

    fn host(&self, node: usize) -> &Host {
        self.hosts.get(node).expect("the node exists")
    }

    fn host_mut(&mut self, node: usize) -> &mut Host {
        self.hosts.get_mut(node).expect("the node exists")
    }

    const fn number(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    fn queue(&mut self, after: Duration, world_event: WorldEvent) {
        let number = self.number();
        self.queue.add(self.now + after, number, world_event);
    }

    fn queue_at(&mut self, at: Time, world_event: WorldEvent) {
        self.queue(at.since(self.now), world_event);
    }
}
