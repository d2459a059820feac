//! The simulated cluster and its environment.
//!
//! The `scheduler` advances time from one event to the next, and the `World` passes each event to
//! the responsible component: `hosts`, `network` or `disks`. The `processes` module starts and
//! stops nodes, and `turns` runs their event loops. Workloads use the world to send requests, set
//! timers and inject `faults`. Uses `record`, `params`, `hardware` and `check`.

mod disks;
mod faults;
mod hosts;
mod invariants;
mod network;
mod observed;
mod processes;
mod recorder;
mod scheduler;
pub mod script;
mod turns;

use crate::check::quota;
use crate::hardware::tcp::TcpFrame;
use crate::params::Params;
use crate::record::counts::Counts;
use crate::record::describe::traffic;
use crate::record::history::Timestamp;
use crate::record::timeline::{EventKind, TimelineEvent};
use crate::record::trace::Traced;
use crate::record::{Violation, name};
use base::prng::Prng;
use base::{GroupId, RequestId, Time};
use bytes::Bytes;
use core::any::Any;
use core::time::Duration;
use disks::Disks;
use hosts::Hosts;
use invariants::Invariants;
use metadata::users::ROOT;
use model::contract::DataModel;
use network::{LossyLinks, Network, TcpConnections};
use node::event::{Action, Caller, ClientInput, ConnectionId, Event, Request};
pub(crate) use observed::{Message, Observed};
pub use recorder::Capture;
use recorder::Recorder;
use scheduler::{Scheduler, WorldEvent};
use script::{ScriptAction, Step};
use std::collections::VecDeque;

/// A simulated cluster and its environment.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) params: Params,
    scheduler: Scheduler,
    pub(crate) hosts: Hosts,
    pub(crate) network: Network,
    /// A reusable buffer for the actions of a turn.
    actions: Vec<Action>,
    /// Observations that have not been delivered to the workloads yet.
    pub(crate) observed: Vec<Observed>,
    pub(crate) signals: VecDeque<Message>,
    pub(crate) invariants: Invariants,
    ex_members: faults::ex_members::ExMembers,
    pub(crate) recorder: Recorder,
    pub(crate) counts: Counts,
    pub(crate) violations: Vec<Violation>,
}

impl World {
    /// The time at which every run starts.
    pub(crate) const START: Time = Time(1);

    /// Creates a world in which no node is running yet.
    pub(crate) fn new(params: &Params, mut prng: Prng, capture: Capture) -> Self {
        Self {
            params: params.clone(),
            hosts: Hosts::new(params, &mut prng),
            network: Network::new(params, &mut prng),
            scheduler: Scheduler::new(Self::START, prng),
            actions: Vec::new(),
            observed: Vec::new(),
            signals: VecDeque::new(),
            invariants: Invariants::new(params),
            ex_members: faults::ex_members::ExMembers::default(),
            recorder: Recorder::new(capture, params.protocol),
            counts: Counts::default(),
            violations: Vec::new(),
        }
    }

    /// Returns the current simulated time.
    pub(crate) const fn now(&self) -> Time {
        self.scheduler.now()
    }

    /// Returns a number that is unique within the run.
    pub(crate) const fn number(&mut self) -> u64 {
        self.scheduler.number()
    }

    /// Returns a timestamp that is ordered after all earlier ones.
    pub(crate) const fn at(&mut self) -> Timestamp {
        Timestamp { time: self.now(), order: self.number() }
    }

    /// Returns the number of nodes, whether up or down.
    pub(crate) fn size(&self) -> usize {
        self.hosts.len()
    }

    /// Returns the nodes that are running.
    pub(crate) fn up(&self) -> Vec<usize> {
        (0..self.size()).filter(|node| self.hosts.at(*node).lane.is_some()).collect()
    }

    /// Queues an event for the node's next turn.
    pub(crate) fn deliver(&mut self, node: usize, event: Event) {
        self.hosts.deliver(&mut self.scheduler, node, event);
    }

    /// Returns the caller for requests and watches that do not specify one. This is the
    /// administrator if authentication is enabled.
    pub(crate) fn default_caller(&self) -> Caller {
        if self.params.has_users() {
            Caller::User { name: Bytes::from_static(ROOT), since: u64::MAX }
        } else {
            Caller::Anonymous
        }
    }

    /// Sends a request to a node. Returns `None` if the node is down.
    pub(crate) fn request(&mut self, node: usize, mut request: Request) -> Option<RequestId> {
        if request.caller == Caller::Anonymous {
            request.caller = self.default_caller();
        }
        self.request_unchanged(node, request)
    }

    /// Like [`World::request`], but leaves an anonymous request anonymous even if authentication is
    /// enabled.
    pub(crate) fn request_unchanged(&mut self, node: usize, request: Request) -> Option<RequestId> {
        self.hosts.at(node).lane.as_ref()?;
        let id = RequestId(self.number());
        self.trace(Traced::Request, &[node as u64, id.0], || {
            format!("request {} {id} {}", name(node), traffic::request(&request))
        });
        self.deliver(node, Event::Request { id, request: request.into() });
        Some(id)
    }

    /// Delivers input from an ordered client connection to a node. The input is lost if the node is
    /// down.
    pub(crate) fn client_input(&mut self, node: usize, id: ConnectionId, input: ClientInput) {
        self.trace(Traced::ClientInput, &[node as u64, id.0], || {
            format!("input {} connection {}: {}", name(node), id.0, traffic::client_input(&input))
        });
        self.deliver(node, Event::Client { id, input });
    }

    /// Sends a message to the workloads after a delay.
    pub(crate) fn set_timer(&mut self, after: Duration, message: impl Any) {
        self.scheduler.queue(after, WorldEvent::Timer(Message::new(message)));
    }

    /// Sends a message to the workloads at time `at`, after all other events scheduled for that
    /// time.
    pub(crate) fn set_timer_at(&mut self, at: Time, message: impl Any) {
        self.scheduler.queue_last_at(at, WorldEvent::Timer(Message::new(message)));
    }

    /// Sends a message to the workloads before the next event is processed.
    pub(crate) fn signal(&mut self, message: impl Any) {
        self.signals.push_back(Message::new(message));
    }

    /// Processes the next event, unless it is later than `end`. Returns true if an event was
    /// processed.
    pub(crate) fn step(&mut self, end: Time) -> bool {
        let Some(world_event) = self.scheduler.advance(end) else { return false };
        match world_event {
            WorldEvent::Turn { node, process } => self.on_turn(node, process),
            WorldEvent::Deadline { node, process } => self.on_deadline(node, process),
            WorldEvent::Disk(event) => self.disks().on_done(event),
            WorldEvent::Query { node, process, job } => {
                if self.hosts.at(node).process == process {
                    self.deliver(node, Event::JobDone(job.finish()));
                }
            }
            WorldEvent::Sync { node, op_id } => drop(self.hosts.at_mut(node).disk.finish(op_id)),
            WorldEvent::Frame { route, frame, frame_events } => match self.connections() {
                Some(mut all) => all.on_frame(TcpFrame { route, frame, frame_events }),
                None => self.links().on_frame(route, frame, frame_events),
            },
            WorldEvent::TcpEvent(event) => {
                self.connections().expect("TCP events only occur in runs with TCP").on_event(event)
            }
            WorldEvent::Link { node, peer, up } => {
                let peer = self.hosts.at(peer).id;
                self.deliver(node, Event::Link { peer, up });
            }
            WorldEvent::Crash { node, process, crash } => {
                if self.hosts.at(node).process == process && self.scheduler.healed_at.is_none() {
                    self.crash_now(node, crash);
                }
            }
            WorldEvent::Replace { node, process } => {
                if self.hosts.at(node).process == process {
                    self.replace(node);
                }
            }
            WorldEvent::Wipe { node, process } => {
                if self.hosts.at(node).process == process {
                    self.wipe(node);
                }
            }
            WorldEvent::Rejoin { node, process, joining } => {
                if self.hosts.at(node).process == process {
                    self.hosts.at_mut(node).rejoin(*joining);
                    self.restart(node);
                }
            }
            WorldEvent::Timer(message) => self.signals.push_back(message),
        }
        true
    }

    /// Returns the time needed to send the contents of the fullest disk over a link and sync each
    /// file separately. This is an upper bound for catching up any node.
    pub(crate) fn transfer_time(&self) -> Duration {
        let sizes = self.hosts.iter().map(|host| host.disk.size());
        let (files, bytes) = sizes.fold((0, 0), |one, it| (one.0.max(it.0), one.1.max(it.1)));
        let sync = self.hosts.iter().map(|host| host.disk.sync()).max().unwrap_or_default();
        self.network.tcp.as_ref().map_or(Duration::ZERO, |tcp| tcp.takes(bytes)) + sync * files
    }

    /// Returns the number of entries in the default keyspace that any node has applied.
    pub(crate) fn applied(&self) -> usize {
        self.invariants.logs.of(GroupId::DEFAULT).len()
    }

    /// Returns true if every node has applied all known entries of the default keyspace.
    pub(crate) fn all_caught_up(&self) -> bool {
        let last = self.invariants.logs.last(GroupId::DEFAULT);
        self.hosts.applied_indexes().all(|applied| applied == last)
    }

    /// Returns a node that has lost its disk and is not ready again yet, if there is one.
    pub(crate) fn awaiting_replacement(&self) -> Option<usize> {
        self.hosts.iter().position(|host| host.lost_as.is_some())
    }

    /// Checks that the shards of a keyspace stayed within the quota. Does nothing unless the run
    /// has a small quota.
    pub(crate) fn check_quota<M: DataModel>(&mut self, groups: &[GroupId]) {
        let Some(quota) = self.params.quota else { return };
        for group in groups {
            let share = quota / groups.len() as u64;
            match quota::check::<M>(self.invariants.logs.of(*group), share, self.size() as u64) {
                Ok(rejections) => self.counts.quota_rejections += rejections,
                Err(why) => {
                    self.violations.push(Violation::new("quota", format!("{group}: {why}")))
                }
            }
        }
    }

    /// Records an action for later replay. Requests are recorded even after the faults have ended,
    /// because they affect the rest of the run.
    pub(crate) fn record_step(&mut self, act: impl FnOnce() -> ScriptAction) {
        let Some(steps) = &mut self.recorder.script else { return };
        let act = act();
        if self.scheduler.healed_at.is_none() || !matches!(act, ScriptAction::Intervention(_)) {
            steps.push(Step { at: self.scheduler.now(), place: steps.len(), act });
        }
    }

    /// Adds an event at a node to the timeline.
    fn record_event(&mut self, kind: EventKind, node: usize, content: impl FnOnce() -> String) {
        let now = self.now();
        self.recorder.timeline.add(|| TimelineEvent::new(kind, now, Some(node), content()));
    }

    pub(crate) fn trace(
        &mut self,
        kind: Traced,
        numbers: &[u64],
        describe: impl FnOnce() -> String,
    ) {
        self.recorder.trace.add(self.scheduler.now(), kind, numbers, describe);
    }

    const fn disks(&mut self) -> Disks<'_> {
        let Self { scheduler, hosts, recorder, counts, .. } = self;
        Disks { scheduler, hosts, recorder, counts }
    }

    const fn links(&mut self) -> LossyLinks<'_> {
        let Self { scheduler, hosts, recorder, counts, network, params, .. } = self;
        let Network { net, late_arrivals, .. } = network;
        let notice = params.faults.notice;
        LossyLinks { net, late_arrivals, notice, scheduler, hosts, recorder, counts }
    }

    /// Returns the TCP connections, or `None` if the run does not simulate TCP.
    fn connections(&mut self) -> Option<TcpConnections<'_>> {
        Some(TcpConnections {
            tcp: self.network.tcp.as_mut()?,
            retransmission: &mut self.invariants.retransmission,
            net: &mut self.network.net,
            late_arrivals: &mut self.network.late_arrivals,
            notice: self.params.faults.notice,
            scheduler: &mut self.scheduler,
            hosts: &mut self.hosts,
            recorder: &mut self.recorder,
            counts: &mut self.counts,
        })
    }
}
