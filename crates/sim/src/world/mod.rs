//! The simulated cluster: it advances time from event to event, runs the nodes and applies faults. Uses `record`,
//! `params`, `hardware` and `check`.

mod connections;
mod event_queue;
mod faults;
mod invariants;
mod observed;
mod query;
mod rollback;
pub mod script;
mod turns;

use crate::hardware::disk::Crash;
use crate::hardware::host::Host;
use crate::hardware::net::{FrameRoute, SimNetwork};
use crate::hardware::tcp::{Tcp, TcpEvent, TcpFrame};
use crate::params::Params;
use crate::record::counts::Counts;
use crate::record::history::Timestamp;
use crate::record::timeline::{EventKind, FrameEvents, Timeline, TimelineEvent};
use crate::record::trace::{Trace, Traced};
use crate::record::{Violation, name};
use base::prng::Prng;
use base::{NodeId, RequestId, Time};
use bytes::Bytes;
use core::any::Any;
use core::time::Duration;
use event_queue::EventQueue;
use invariants::Invariants;
use journal::memory::OpId;
use metadata::users::ROOT;
use node::event::{Action, Caller, ClientInput, ConnectionId, Event, Joining, Request};
pub(crate) use observed::{Message, Observed};
use script::{ScriptAction, Step};
use std::collections::{BTreeMap, VecDeque};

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
    Rejoin {
        node: usize,
        process: u64,
        joining: Box<Joining>,
    },
    Timer(Message),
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
pub(crate) struct World {
    pub(crate) params: Params,
    now: Time,
    /// The last unique number given to an event, request or timestamp.
    last: u64,
    queue: EventQueue<WorldEvent>,
    prng: Prng,
    pub(crate) hosts: Vec<Host>,
    nodes: BTreeMap<NodeId, usize>,
    pub(crate) net: SimNetwork,
    /// The TCP connections, if the run simulates them.
    pub(crate) tcp: Option<Tcp>,
    /// When the faults ended.
    healed_at: Option<Time>,
    /// The arrival times of the messages that were in flight then. A cut may have held them back.
    pub(crate) late_arrivals: Vec<Time>,
    /// A reusable buffer for the actions of a turn.
    actions: Vec<Action>,
    /// The observations and signals that the workloads have not received yet.
    pub(crate) observed: Vec<Observed>,
    pub(crate) signals: VecDeque<Message>,
    pub(crate) invariants: Invariants,
    /// The faults and requests, if they are captured.
    pub(crate) script: Option<Vec<Step>>,
    pub(crate) timeline: Timeline,
    pub(crate) trace: Trace,
    pub(crate) counts: Counts,
    pub(crate) violations: Vec<Violation>,
}

impl World {
    /// The time at which every run begins.
    pub(crate) const START: Time = Time(1);

    /// A world where all nodes are off.
    pub(crate) fn new(params: &Params, mut prng: Prng, capture: Capture) -> Self {
        let hosts: Vec<Host> =
            (0..params.nodes).map(|node| Host::new(params, node, &mut prng)).collect();
        let tcp = |tcp| Tcp::new(tcp, params.nodes, prng.clone().fork().fork());
        let tcp = params.tcp.clone().map(tcp);
        Self {
            params: params.clone(),
            now: Self::START,
            last: 0,
            queue: EventQueue::default(),
            hosts,
            nodes: BTreeMap::new(),
            net: SimNetwork::new(params.net.clone(), params.faults.cut, prng.fork()),
            tcp,
            prng,
            healed_at: None,
            late_arrivals: Vec::new(),
            actions: Vec::new(),
            observed: Vec::new(),
            signals: VecDeque::new(),
            invariants: Invariants::new(params),
            script: capture.steps.then(Vec::new),
            timeline: Timeline::new(capture.timeline, params.protocol),
            trace: Trace::new(capture.trace),
            counts: Counts::default(),
            violations: Vec::new(),
        }
    }

    /// Returns a timestamp that is ordered after all earlier ones.
    pub(crate) fn at(&mut self) -> Timestamp {
        Timestamp { time: self.now, order: self.number() }
    }

    /// The caller of requests and watches that name none: the administrator, if the run has users.
    pub(crate) fn default_caller(&self) -> Caller {
        if self.params.has_users() {
            Caller::User { name: Bytes::from_static(ROOT), since: u64::MAX }
        } else {
            Caller::Anonymous
        }
    }

    /// Sends a request to a node; `None` if it is down.
    pub(crate) fn request(&mut self, node: usize, mut request: Request) -> Option<RequestId> {
        if request.caller == Caller::Anonymous {
            request.caller = self.default_caller();
        }
        self.request_unchanged(node, request)
    }

    /// Like [`World::request`], but an anonymous request stays anonymous in a world with users.
    pub(crate) fn request_unchanged(&mut self, node: usize, request: Request) -> Option<RequestId> {
        self.host(node).lane.as_ref()?;
        let id = RequestId(self.number());
        self.trace.add(self.now, Traced::Request, &[node as u64, id.0], || {
            format!("ask   {} {id} {request:?}", name(node))
        });
        self.deliver(node, Event::Request { id, request: request.into() });
        Some(id)
    }

    /// Passes an input of an ordered connection to a node. It is lost if the node is down.
    pub(crate) fn client_input(&mut self, node: usize, id: ConnectionId, input: ClientInput) {
        self.trace.add(self.now, Traced::ClientInput, &[node as u64, id.0], || {
            format!("ask   {} {id:?} {input:?}", name(node))
        });
        self.deliver(node, Event::Client { id, input });
    }

    /// Sends a message to the workloads after a delay.
    pub(crate) fn set_timer(&mut self, after: Duration, message: impl Any) {
        self.queue(after, WorldEvent::Timer(Message::new(message)));
    }

    /// Sends a message to the workloads at `at`, after all other events of that time.
    pub(crate) fn set_timer_at(&mut self, at: Time, message: impl Any) {
        let last = (1 << 63) + self.number();
        self.queue.add(at.max(self.now), last, WorldEvent::Timer(Message::new(message)));
    }

    /// Sends a message to the workloads before anything else happens.
    pub(crate) fn signal(&mut self, message: impl Any) {
        self.signals.push_back(Message::new(message));
    }

    /// Records an action for replay in a script. Requests count after the healing too: they change what follows.
    pub(crate) fn record_step(&mut self, act: impl FnOnce() -> ScriptAction) {
        let Some(steps) = &mut self.script else { return };
        let act = act();
        if self.healed_at.is_none() || !matches!(act, ScriptAction::Intervention(_)) {
            steps.push(Step { at: self.now, place: steps.len(), act });
        }
    }

    /// Records an event at a node for diagrams.
    fn record_event(&mut self, kind: EventKind, node: usize, content: impl FnOnce() -> String) {
        let now = self.now;
        self.timeline.add(|| TimelineEvent::new(kind, now, Some(node), content()));
    }

    /// Processes the next event, if there is one up to `end`. Returns whether there was.
    pub(crate) fn step(&mut self, end: Time) -> bool {
        let Some((at, world_event)) = self.queue.next(end) else { return false };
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
                if self.host(node).process == process && self.healed_at.is_none() {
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
            WorldEvent::Rejoin { node, process, joining } => {
                if self.host(node).process == process {
                    self.host_mut(node).rejoin(*joining);
                    self.restart(node);
                }
            }
            WorldEvent::Timer(message) => self.signals.push_back(message),
        }
        true
    }

    pub(crate) fn host(&self, node: usize) -> &Host {
        self.hosts.get(node).expect("the node exists")
    }

    fn host_mut(&mut self, node: usize) -> &mut Host {
        self.hosts.get_mut(node).expect("the node exists")
    }

    /// A number that is unique in the run.
    pub(crate) const fn number(&mut self) -> u64 {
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
