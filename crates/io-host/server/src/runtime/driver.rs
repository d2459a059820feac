//! Runs one turn of a lane: feeds it all queued events, ends the turn, and performs the resulting
//! actions. All decisions are made by the lane.

use crate::auth::authenticator::Authenticator;
use crate::error::ServerError;
use crate::lane::event_batch::LastBatch;
use crate::lane::event_loop::{EventLoop, Execution, LoopControl};
use crate::lane::item::{IdMap, InboxItem};
use crate::lane::node_view::NodeView;
use crate::lane::responses::{LaneResponse, Responder, ResponseQueue};
use crate::lane::watch_queue::{WatchPayload, WatchQueue};
use crate::metrics::Metrics;
use crate::metrics::notes::{self, Names};
use crate::os::clock;
use crate::peer::PeerConnections;
use crate::runtime::timing::{LoopTimes, RequestTimes};
use base::{GroupId, Index, NodeId, RequestId, Time, WatchKey};
use journal::disk::DiskOp;
use node::event::EncryptionStatus;
use node::event::{
    Action, ClientInput, ClientOutput, ConnectionId, Event, Events, Halt, Note, RequestError,
    Response, WatchEvent,
};
use node::job::Job;
use node::lane::Lane;
use startup::LaneView;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::{Sender, SyncSender};
use std::time::Duration;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;
use tracing::{info, warn};

/// The lane is considered to be under load when more than this is in flight.
const IDLE_REQUESTS_MAX: usize = 4;
const IDLE_WRITE_BYTES_MAX: usize = 1 << 10;
/// How long the lane is still considered to be under load after the load drops. Load has brief
/// lulls, and an inline turn during a lull makes all following writes smaller and more expensive
/// per put.
const LOAD_HOLD_TIME: Duration = Duration::from_millis(10);

/// A lane and the resources needed to perform its actions.
#[derive(Debug)]
pub(crate) struct Driver {
    pub(crate) lane: Lane,
    pub(crate) log: SyncSender<DiskOp>,
    pub(crate) work: Sender<Job>,
    pub(crate) reads: Sender<Job>,
    pub(crate) queries: Sender<Job>,
    pub(crate) peers: Arc<PeerConnections>,
    pub(crate) node_view: Arc<NodeView>,
    pub(crate) authenticator: Arc<Authenticator>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) ready: watch::Sender<bool>,
    pub(crate) left: watch::Sender<bool>,
    pub(crate) waiting: Waiters,
    pub(crate) serves_dns: bool,
    /// Turns that take longer than this are logged and counted. Zero disables this.
    pub(crate) slow_apply: Duration,
    /// The size of the log write in progress, in bytes.
    pub(crate) writing: usize,
    pub(crate) under_load_until: Time,
    pub(crate) last_turn: Time,
    /// When the startup state machine last received a view of the lane. `viewed_index` is the
    /// applied index of the metadata at that time.
    pub(crate) viewed_at: Time,
    pub(crate) viewed_index: Option<Index>,
    /// A buffer for the actions of a turn, kept to reuse its allocation.
    pub(crate) out: Vec<Action>,
}

/// The requests, watches and connections that are waiting for output from the lane.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    requests: IdMap<RequestId, (Responder, Option<RequestTimes>)>,
    times: LoopTimes,
    /// Queues that received a response in this turn and have not been woken yet.
    to_wake: Vec<Arc<ResponseQueue>>,
    watches: IdMap<WatchKey, Arc<WatchQueue>>,
    clients: IdMap<ConnectionId, UnboundedSender<ClientOutput>>,
    /// The last batch sent to a watch in this turn.
    event_batch: LastBatch,
}

impl EventLoop for Driver {
    fn turn(
        &mut self,
        execution: Execution,
        batch: &mut VecDeque<InboxItem>,
    ) -> Result<LoopControl, ServerError> {
        let now = clock::now();
        self.waiting.times.begin_turn(now);
        let is_short = execution == Execution::Inline;
        if is_short {
            self.lane.step(now, Event::ShortTurn, &mut self.out);
        }
        for item in batch.drain(..) {
            let Some(event) = self.waiting.register(item) else {
                // The log thread finishes its queued operations before it exits.
                self.lane.close().into_iter().for_each(|op| drop(self.log.send(op)));
                return Ok(LoopControl::Stop);
            };
            if let Event::Disk(_) = event {
                self.writing = 0;
                self.waiting.times.end_disk_op();
            }
            self.lane.step(now, event, &mut self.out);
        }
        if self.lane.deadline().is_some_and(|deadline| deadline <= now) {
            if self.serves_dns || self.metrics.counted.connections.get() > 0 {
                self.lane.step(now, Event::ClientsConnected, &mut self.out);
            }
            self.lane.step(now, Event::Timeout, &mut self.out);
            if !is_short {
                // Reading this clock requires a system call, so do not read it on every turn.
                let counter = &self.metrics.counted.loop_cpu;
                counter.inc_by(clock::thread_cpu().as_secs_f64() - counter.get());
            }
        }
        self.end_turn(now, now)?;
        if !is_short && self.lane.has_postponed_work(now) {
            // Keep using the same `now`. With a later time, peers whose heartbeats are still in the
            // inbox would appear unresponsive.
            let begun = clock::now();
            self.waiting.times.begin_turn(begun);
            self.lane.step(now, Event::Resume, &mut self.out);
            self.end_turn(begun, now)?;
        }
        Ok(LoopControl::Turn)
    }

    fn deadline(&self) -> Option<Time> {
        self.lane.deadline()
    }

    fn is_under_load(&self) -> bool {
        self.under_load_until > self.last_turn
    }
}

impl Driver {
    /// Ends the turn that started at `begun`, and performs its actions.
    fn end_turn(&mut self, begun: Time, now: Time) -> Result<(), ServerError> {
        self.lane.step(now, Event::TurnEnd, &mut self.out);
        let took = self.waiting.times.end_turn(clock::now());
        if took > self.slow_apply && !self.slow_apply.is_zero() {
            self.metrics.counted.slow_applies.inc();
            warn!(took_ms = took.as_millis() as u64, "slow event loop iteration");
        }
        let applied = self.lane.applied(GroupId::METADATA);
        if now.since(self.viewed_at) >= LaneView::INTERVAL || applied != self.viewed_index {
            self.viewed_at = now;
            self.viewed_index = applied;
            self.metrics.clients.on_stored(self.lane.stored_bytes());
            let view = LaneView::of(&self.lane, now);
            self.node_view.starter.input(|it, now| it.on_view(now, view));
        }
        self.perform()?;
        self.metrics.counted.loop_busy.inc_by(clock::now().since(begun).as_secs_f64());
        for (peer, took) in self.lane.take_round_trips() {
            self.metrics.counted.round_trip(peer, took);
            self.metrics.counted.failure_timeout(peer, self.lane.failure_timeout(now, peer));
        }
        self.last_turn = now;
        if !*self.ready.borrow() {
            self.metrics.counted.copied_entries.set(self.lane.copied_entries());
        }
        let ordered = self.waiting.clients.len().min(self.lane.pending_requests());
        if self.waiting.requests.len() + ordered > IDLE_REQUESTS_MAX
            || self.writing > IDLE_WRITE_BYTES_MAX
        {
            self.under_load_until = now + LOAD_HOLD_TIME;
        }
        Ok(())
    }

    /// Performs all actions of the turn, then returns an error if the lane has halted.
    fn perform(&mut self) -> Result<(), ServerError> {
        let mut halted = Ok(());
        self.node_view.observe_revision(self.lane.revision());
        self.node_view.observe_term(self.lane.term());
        // Under load, leave socket writes to other threads.
        let execution = if self.is_under_load() { Execution::Deferred } else { Execution::Inline };
        let mut out = std::mem::take(&mut self.out);
        for action in out.drain(..) {
            match action {
                // Only one operation is in flight, so this never blocks. It only fails if the log
                // thread panicked, which that thread reports itself.
                Action::Disk(op) => {
                    self.writing = written_by(&op);
                    self.waiting.times.begin_disk_op();
                    drop(self.log.send(op));
                }
                Action::Job(work) if work.is_urgent_read() => drop(self.reads.send(work)),
                Action::Job(work) if work.is_query() => drop(self.queries.send(work)),
                Action::Job(work) => drop(self.work.send(work)),
                Action::Send { to, class, frame } => self.peers.send(execution, to, class, frame),
                Action::Identity(identity) => self.authenticator.set(identity),
                Action::IdentityConfirmed { until } => self.authenticator.confirm(until),
                Action::Protection(level) => self.authenticator.set_protection(level),
                Action::Peers(peers) => self.peers.replace(peers),
                Action::Connect { peer, connections } => self.peers.connect(peer, connections),
                Action::Respond { id, served, response } => {
                    if let Some(served) = served.as_ref().filter(|it| it.group == GroupId::DEFAULT)
                    {
                        self.node_view.observe_term(served.term);
                    }
                    if let Response::Error(why) = response {
                        self.count_failure(id, why);
                    }
                    self.waiting.respond(id, LaneResponse { served, response });
                }
                Action::Watch { key, term, event } => {
                    // Wake the connections first, so that responses do not wait behind many watch
                    // events.
                    self.waiting.wake();
                    self.waiting.notify_watch(key, term, event);
                }
                Action::Client { id, output } => {
                    // Ignore errors. A closed connection reports that with its next input.
                    if let Some(client) = self.waiting.clients.get(&id) {
                        drop(client.send(output));
                    }
                }
                Action::Note(note) => self.note(&note),
                Action::Halt(halt) => halted = self.on_halt(halt),
            }
        }
        self.out = out;
        self.waiting.wake();
        self.waiting.event_batch.end();
        halted
    }

    /// Handles a halt of the lane. Faults are returned as errors. Other halts are passed to the
    /// startup state machine, which decides what happens next.
    fn on_halt(&self, halt: Halt) -> Result<(), ServerError> {
        match halt {
            Halt::Disk(error) => return Err(ServerError::Disk(error)),
            Halt::UnknownCommand { group, index } => {
                return Err(ServerError::UnknownCommand { group, index });
            }
            Halt::MissingCheckpoints(group) => return Err(ServerError::MissingCheckpoints(group)),
            Halt::Version(why) => return Err(ServerError::Version(why)),
            Halt::EtcdInUse => return Err(ServerError::EtcdInUse),
            Halt::AuthDisabled => return Err(ServerError::AuthDisabled),
            Halt::Removed => self.node_view.starter.input(|it, _| it.on_removed()),
            Halt::Rejoin(joining) => self.node_view.starter.input(|it, _| it.on_replaced(*joining)),
        }
        self.left.send_replace(true);
        Ok(())
    }

    fn count_failure(&self, id: RequestId, why: RequestError) {
        self.metrics.counted.rejected(why);
        let request = self.waiting.requests.get(&id);
        let is_write = matches!(request, Some((_, Some(times))) if times.is_write);
        if is_write && matches!(why, RequestError::Unavailable(_) | RequestError::Unknown(_)) {
            self.metrics.counted.proposals_failed.inc();
        }
    }

    fn note(&self, note: &Note) {
        if let Note::DefaultLeader(leader) = note {
            self.node_view.on_leader(base::KeyspaceId::DEFAULT, leader.is_some());
        }
        self.node_view.events.note(note);
        notes::log(note, Names(self.lane.metadata()));
        match note {
            Note::DefaultLeader(Some(leader)) => self.metrics.leads(*leader),
            Note::KeyspaceLeader { keyspace, has_leader } => {
                self.node_view.on_leader(*keyspace, *has_leader)
            }
            Note::Failover(failover) => self.node_view.failovers.record(failover),
            Note::Dropped { why, .. } => self.metrics.counted.dropped(why),
            Note::FalseAlarm { peer, .. } => self.metrics.counted.false_alarm(*peer),
            Note::CheckpointDamaged { .. }
            | Note::ValuesDamaged { .. }
            | Note::ValuesMissing { .. } => _ = self.metrics.counted.damaged_checkpoints.inc(),
            Note::Encryption(status) => self.on_encryption(status),
            Note::Left => self.left.send_modify(|left| *left = true),
            Note::Ready => {
                self.ready.send_modify(|ready| *ready = true);
                let links = self.metrics.counted.links.connected();
                links.into_iter().for_each(|peer| self.log_connection(peer));
            }
            Note::Link { peer, up } => {
                self.metrics.counted.links.set(*peer, *up);
                if *up {
                    self.log_connection(*peer);
                }
            }
            _ => {}
        }
    }

    /// Publishes the node's encryption status, and logs every change except progress updates.
    pub(super) fn on_encryption(&self, status: &EncryptionStatus) {
        let counted = &self.metrics.counted;
        counted.encrypted.set((!status.has_plaintext).into());
        counted.key_rotation.set(status.is_rotating.into());
        let left_bytes = status.progress.map_or(0, |it| it.left_bytes);
        counted.key_rotation_left.set(left_bytes.try_into().unwrap_or(i64::MAX));
        let old = self.node_view.encryption.send_replace(status.clone());
        let keys = |it: &EncryptionStatus| (it.master_key, it.data_key, it.is_rotating);
        let Some(master_key) = status.master_key.filter(|_| keys(&old) != keys(status)) else {
            return;
        };
        let data_key = status.data_key;
        match status.is_rotating {
            true => {
                info!(%master_key, %data_key, "re-encrypting all files with the current data key")
            }
            false => {
                info!(%master_key, %data_key, "all data on disk is encrypted with the current keys")
            }
        }
    }

    /// Logs a new peer connection with etcd's message, which etcd start scripts treat as proof that
    /// the node is still a member. Peers also accept connections from a removed node, so this is
    /// only logged once the node is ready.
    fn log_connection(&self, peer: NodeId) {
        if *self.ready.borrow() {
            info!(%peer, "established TCP streaming connection with remote peer");
        }
    }
}

impl Waiters {
    /// Creates an empty set of waiters. Requests that take longer than `slow_request` are logged.
    pub(crate) fn new(slow_request: Duration) -> Self {
        Self { times: LoopTimes::new(slow_request), ..Self::default() }
    }

    /// Converts an inbox item into an event, and registers the receiver of its response. Returns
    /// `None` for the stop item.
    pub(crate) fn register(&mut self, item: InboxItem) -> Option<Event> {
        Some(match item {
            InboxItem::Event(event) => {
                if let Event::Client { id, input: ClientInput::Close } = &event {
                    self.clients.remove(id);
                }
                event
            }
            InboxItem::Client { id, keyspace, outputs } => {
                self.clients.insert(id, outputs);
                Event::Client { id, input: ClientInput::Open(keyspace) }
            }
            InboxItem::Request { id, request, responder, bytes, queued } => {
                self.requests
                    .insert(id, (responder, self.times.begin_request(&request, bytes, queued)));
                Event::Request { id, request }
            }
            InboxItem::Values { id, needs, responder } => {
                self.requests.insert(id, (responder, None));
                Event::LoadValues { id, needs }
            }
            InboxItem::Part { id, parts, responder } => {
                self.requests.insert(id, (responder, None));
                Event::NextPart { id, parts }
            }
            InboxItem::Forget(id) => {
                self.finish(id, "abandoned");
                Event::Forget { id }
            }
            InboxItem::Watch { key, open, events } => {
                self.watches.insert(key, events);
                Event::Watch { key, open }
            }
            InboxItem::Unwatch(key) => {
                self.watches.remove(&key);
                Event::Unwatch { key }
            }
            InboxItem::Stop => return None,
        })
    }

    /// Queues a response. The connection is woken later, once per turn.
    pub(crate) fn respond(&mut self, id: RequestId, response: LaneResponse) {
        let outcome =
            if matches!(response.response, Response::Error(_)) { "failed" } else { "answered" };
        let responder = self.finish(id, outcome);
        self.to_wake.extend(responder.and_then(|responder| responder.respond(response)));
    }

    fn finish(&mut self, id: RequestId, outcome: &'static str) -> Option<Responder> {
        let (responder, times) = self.requests.remove(&id)?;
        times.iter().for_each(|times| self.times.end_request(times, outcome));
        Some(responder)
    }

    pub(crate) fn wake(&mut self) {
        self.to_wake.drain(..).for_each(|waker| waker.wake());
    }

    fn notify_watch(&mut self, key: WatchKey, term: u64, event: WatchEvent) {
        let Some(queue) = self.watches.get(&key) else { return };
        let payload = match event {
            WatchEvent::Changes { revision, changes: Events::Etcd(batches) } => {
                WatchPayload::Changes(revision, self.event_batch.of(batches))
            }
            event => WatchPayload::Event(event),
        };
        if !queue.send(key, term, payload) {
            self.watches.remove(&key);
        }
    }
}

pub(super) fn written_by(op: &DiskOp) -> usize {
    match op {
        DiskOp::Write { parts, .. } => parts.iter().map(|part| part.len()).sum(),
        _ => 0,
    }
}
