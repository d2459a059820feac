//! Runs one turn of a lane: feeds it all queued events, ends the turn and performs the resulting actions. Makes no
//! decisions of its own.

use crate::auth::authenticator::Authenticator;
use crate::error::ServerError;
use crate::lane::event_batch::LastBatch;
use crate::lane::event_loop::{EventLoop, Execution, LoopControl};
use crate::lane::item::{IdMap, InboxItem};
use crate::lane::node_view::NodeView;
use crate::lane::responses::{LaneResponse, Responder, ResponseQueue};
use crate::lane::watch_queue::{WatchPayload, WatchQueue};
use crate::metrics::Metrics;
use crate::metrics::events::{
    describe_alarm, describe_obstacle, describe_reason, describe_repair, list, name_cause,
};
use crate::os::clock;
use crate::peer::PeerConnections;
use crate::runtime::timing::{LoopTimes, RequestTimes};
use base::{GroupId, Index, NodeId, RequestId, Time, WatchKey};
use journal::disk::DiskOp;
use node::event::EncryptionStatus;
use node::event::{
    Action, ClientInput, ClientOutput, ConnectionId, Event, Events, Failover, Halt, Note,
    RequestError, Response, WatchEvent,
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
use tracing::{debug, error, info, warn};

/// What a node logs when a quorum contradicts its committed entries, and at every later start.
pub(crate) const DIVERGED: &str = "this node has stopped serving: it has committed writes that the \
    others lack. Keep its data directory, and run `trimaran doctor`";

/// With more than this in flight, the lane counts as under load.
const IDLE_REQUESTS_MAX: usize = 4;
const IDLE_WRITE_BYTES_MAX: usize = 1 << 10;
/// How long the lane still counts as under load afterwards. Load has brief lulls, and an inline turn during one makes
/// all following writes smaller and more expensive per put.
const LOAD_HOLD_TIME: Duration = Duration::from_millis(10);

/// A lane and everything that its actions need.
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
    /// A turn that takes longer is logged and counted; zero: none is.
    pub(crate) slow_apply: Duration,
    /// Bytes of the write that is under way.
    pub(crate) writing: usize,
    pub(crate) under_load_until: Time,
    pub(crate) last_turn: Time,
    /// When the node's start has last seen the lane, and how far the metadata was applied then.
    pub(crate) viewed_at: Time,
    pub(crate) viewed_index: Option<Index>,
    /// The actions of a turn; kept to reuse the allocation.
    pub(crate) out: Vec<Action>,
}

/// The requests and watches that await output from the lane.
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
                // The log thread finishes what it was given before it exits.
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
            self.lane.step(now, Event::Timeout, &mut self.out);
            if !is_short {
                // This clock needs a system call, so not every turn reads it.
                let counter = &self.metrics.counted.loop_cpu;
                counter.inc_by(clock::thread_cpu().as_secs_f64() - counter.get());
            }
        }
        self.end_turn(now, now)?;
        if !is_short && self.lane.has_postponed_work(now) {
            // The lane keeps its time. At a later one, peers whose heartbeats are in the inbox would seem silent.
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
    /// Ends the turn that has run since `begun`, and performs its actions.
    fn end_turn(&mut self, begun: Time, now: Time) -> Result<(), ServerError> {
        self.lane.step(now, Event::TurnEnd, &mut self.out);
        let took = self.waiting.times.end_turn(clock::now());
        if took > self.slow_apply && !self.slow_apply.is_zero() {
            self.metrics.counted.slow_applies.inc();
            warn!(took_ms = took.as_millis() as u64, "one turn of the event loop was slow");
        }
        let applied = self.lane.applied(GroupId::METADATA);
        if now.since(self.viewed_at) >= LaneView::INTERVAL || applied != self.viewed_index {
            self.viewed_at = now;
            self.viewed_index = applied;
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
        // Under load, socket writes are left to other threads.
        let execution = if self.is_under_load() { Execution::Deferred } else { Execution::Inline };
        let mut out = std::mem::take(&mut self.out);
        for action in out.drain(..) {
            match action {
                // Only one operation is in flight, so this never blocks. It fails only if the log thread panicked,
                // which that thread reports.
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
                    // Wake first, so that responses do not wait behind many watch events.
                    self.waiting.wake();
                    self.waiting.notify_watch(key, term, event);
                }
                Action::Client { id, output } => {
                    // A connection that has ended says so with its next input.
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

    /// A halt that is no fault goes to the node's start, which decides what follows.
    fn on_halt(&self, halt: Halt) -> Result<(), ServerError> {
        match halt {
            Halt::Disk(error) => return Err(ServerError::Disk(error)),
            Halt::UnknownCommand { group, index } => {
                return Err(ServerError::UnknownCommand { group, index });
            }
            Halt::LostReplica(group) => return Err(ServerError::LostReplica(group)),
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
        self.metrics.counted.refused(why);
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
        Self::log_note(note);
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

    /// Publishes the state of the node's keys, and logs all changes but progress.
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
            true => info!(%master_key, %data_key, "writing all files again under the data key"),
            false => {
                info!(%master_key, %data_key, "all data on disk is encrypted under these keys")
            }
        }
    }

    /// Start scripts for etcd take this line as proof that the node is still a member. Peers also accept the connections
    /// of a removed one, so the line waits until the node is ready.
    fn log_connection(&self, peer: NodeId) {
        if *self.ready.borrow() {
            info!(%peer, "established TCP streaming connection with remote peer");
        }
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each kind of note")]
    fn log_note(note: &Note) {
        match note {
            Note::Lead { group, term, leader: Some(leader) } => {
                info!(%group, term, %leader, "leader changed");
            }
            Note::Lead { group, term, leader: None } => info!(%group, term, "no leader is known"),
            Note::AwaitsVoters { group, voters, names } => {
                let voters = list(voters);
                let names = names.join(",");
                warn!(%group, voters, names, "a group has no leader, and waits for these voters");
            }
            Note::Failover(Failover { group, term, from, cause, outage, .. }) => {
                info!(%group, term, %from, cause = name_cause(*cause), ?outage, "the new leader commits");
            }
            Note::DefaultLeader(_) | Note::KeyspaceLeader { .. } | Note::Encryption(_) => {}
            Note::MoveStalled { group, obstacle } => {
                warn!(%group, %obstacle, "a shard cannot move")
            }
            Note::VersionRaised(version) => info!(%version, "the cluster version has risen"),
            Note::MemberRemoved { node, name } => info!(%node, name, "a member was removed"),
            Note::RemovedMemberActive { node, urls } => warn!(
                %node,
                urls = urls.join(","),
                "a removed member keeps sending and is ignored; stop it, and revoke its certificate"
            ),
            Note::Repair(step) => {
                let (code, step) = describe_repair(*step);
                info!(code, step, "the cluster repairs itself");
            }
            Note::GivenUp { node } => {
                warn!(%node, "removing an unreachable member without moving its replicas first");
            }
            Note::Members { group, members } => info!(%group, %members, "membership changed"),
            Note::Link { peer, up } => debug!(%peer, up, "peer link changed"),
            Note::Suspected { peer, silent_for } => {
                info!(%peer, ?silent_for, "a peer is suspected to have failed");
            }
            Note::FalseAlarm { peer, silent_for } => {
                info!(%peer, ?silent_for, "a suspected peer is alive: its failure timeout is raised");
            }
            Note::Assigned { group, from, to, leader, why } => {
                let from = list(from);
                let to = list(to);
                let why = describe_reason(*why);
                info!(%group, from, to, %leader, why, "reassigned a shard");
            }
            Note::Dropped { from, why } => debug!(%from, why, "dropped a message"),
            Note::Checkpoint { group, index, chunks, bytes } => {
                info!(%group, %index, chunks, bytes, "wrote a checkpoint");
            }
            Note::Behind { group, index, bytes, from } => {
                info!(%group, %index, bytes, %from, "too far behind for the log: fetching a checkpoint");
            }
            Note::Installed { group, index, bytes } => {
                info!(%group, %index, bytes, "installed a checkpoint");
            }
            Note::Unreadable { group, why } => {
                warn!(%group, why, "cannot install a checkpoint: a newer release may have written it");
            }
            Note::DiskFull { why } => {
                warn!(%why, "the disk is full: this node stores no new entries until space is freed");
            }
            Note::Alarm { group, keyspace, kind, out_of_memory } => {
                let why = describe_alarm(*kind, *out_of_memory);
                warn!(%group, keyspace, why, "a shard refuses writes: `trimaran doctor` names the remedy");
            }
            Note::AlarmEnded { group } => info!(%group, "a shard takes writes again"),
            Note::CopyRefused { group, is_reserved: true, .. } => {
                warn!(%group, "the copy of a shard waits for room that a rebuild has reserved");
            }
            Note::CopyRefused { group, shortfall, .. } => {
                warn!(%group, "the copy of a shard needs {}", shortfall.describe("this node"));
            }
            Note::ReplicaDiscarded { group } => warn!(
                %group,
                "discarded a replica that was behind, to make room for a current copy; it does not \
                 vote until it has caught up"
            ),
            Note::DiskHasSpace => info!("the disk has free space again"),
            Note::DiskStalled { silent_for } => {
                warn!(
                    ?silent_for,
                    "the disk does not answer: nothing becomes durable here until it does"
                );
            }
            Note::DiskAnswers { lasted } => info!(?lasted, "the disk answers again"),
            Note::Lagging { peer } => {
                warn!(%peer, "a follower lags by more than 5 s: check its link and disk")
            }
            Note::NonVoting => warn!(
                "this node lost its previous disk and its votes: it waits to be replaced under a new \
                 id, which needs a quorum of the other members"
            ),
            Note::NotReplaced(obstacle) => {
                warn!(why = describe_obstacle(*obstacle), "this node cannot be replaced yet");
            }
            Note::RolledBack { why, .. } => warn!(
                why,
                "this node lost part of its log: it does not vote or count towards a quorum until \
                 the log is repaired from peers"
            ),
            Note::Contradicted { group, peer, index } => {
                warn!(%group, %peer, %index, "a peer has committed other entries than this node");
            }
            Note::Diverged { why } => error!(why, "{DIVERGED}"),
            Note::CheckpointDamaged { file } => {
                warn!(file, "a checkpoint is damaged: writing a new one")
            }
            Note::ValuesMissing { group } => {
                error!(%group, "large values are missing from the disk: asking peers for them")
            }
            Note::ValuesComplete { group } => {
                warn!(%group, "no large values are missing any more; check the disk")
            }
            Note::ValueUnreadable { group, value } => {
                error!(%group, value, "neither the disk nor a peer gives a large value; `trimaran doctor --lost-keys` lists all")
            }
            Note::ValuesDamaged { file, is_repaired: true } => {
                warn!(file, "a chunk of values was damaged: written again from its other copy")
            }
            Note::ValuesDamaged { file, is_repaired: false } => {
                error!(
                    file,
                    "no copy of a chunk of values is whole: moving them, and asking peers for the damaged ones"
                );
            }
            Note::ValueCopiesWritten { files } => {
                info!(files, "missing copies of values were written")
            }
            Note::Rebuild { keyspace, stage } => info!(keyspace, "a keyspace {stage}"),
            Note::Healed => info!("the log was repaired from peers, and this node votes again"),
            Note::Left => info!("no longer leads any group"),
            // Test containers for etcd wait for the message, or for the field.
            Note::Ready => info!(status = "SERVING", "ready to serve client requests"),
        }
    }
}

impl Waiters {
    /// A request that takes longer than `slow_request` is logged.
    pub(crate) fn new(slow_request: Duration) -> Self {
        Self { times: LoopTimes::new(slow_request), ..Self::default() }
    }

    /// Converts an item to an event and registers the receiver of its response.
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
