//! The event loop of a node.
//!
//! A [`Lane`] dispatches each event to the component that handles it, and combines their output at
//! the end of the turn. The [`boot`] module builds a lane from a data directory.
//!
//! ```text
//! request ---> authorizer --> router --> execute --+
//! watch -----> watch table ------------------------+    host:
//! timeout ---> failure detector, control plane ----+--> replicas, WAL,
//! job done --> job scheduler ----------------------+    outgoing messages
//! frame, disk completion --------------------------+
//! ```
//!
//! # Turns
//!
//! A separate sync and a separate frame for every request would limit throughput. Event handlers
//! therefore only queue their log records and messages. When the turn ends, the lane does the
//! following, in order:
//!
//! 1. Each replica that was used in this turn retries its parked writes, flushes its protocol and
//!    serves the reads that are ready.
//! 2. The log repair advances, if there is one, and background jobs are started.
//! 3. One WAL write is started for the records of all groups, unless a write is already in flight.
//! 4. The queued messages are sent in batches. Messages that depend on a record that is not yet
//!    durable stay behind.
//! 5. Watches are notified. They come last so that they never delay replication.
//!
//! There is no batching timer. An idle node handles a single request immediately. Under load, more
//! events accumulate during each turn and each sync, so the batches grow automatically.
//!
//! This is the top layer of the crate, and may use all other modules.

pub mod boot;
mod diverged;
mod frames;
mod inspect;
pub(crate) mod requests;

use crate::control::ControlPlane;
use crate::control::failure_detector::{FailureDetector, on_capacity, on_link};
use crate::control::membership::readiness::Readiness;
use crate::control::scheduler::JobScheduler;
use crate::event::{
    AccessConfig, Action, Class, Event, Halt, Note, RequestError, Response, StartStatus,
};
use crate::host::ReplicaHost;
use crate::host::caches::{recount, trim_caches};
use crate::host::defrag::Defragmentation;
use crate::host::groups::Selection;
use crate::host::space::measure_space;
use crate::host::status::StatusTracker;
use crate::job::{JobDone, Outcome};
use crate::pipeline::authorizer::{Authorizer, confirm_rights, users_are_trusted};
use crate::pipeline::connection::{Clients, Context};
use crate::pipeline::expensive_reads::ExpensiveReads;
use crate::pipeline::protection::start::AccessCheck;
use crate::pipeline::revocations::Revocations;
use crate::pipeline::router::Router;
use crate::pipeline::subrequests::Subrequests;
use crate::pipeline::values;
use crate::pipeline::watch_table::WatchTable;
use crate::replica::Replica;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::time::earliest;
use base::{GroupId, NodeId, RequestId, Time};
use core::time::Duration;
use journal::disk::DiskOp;
use journal::keyring::Keyring;
use metadata::member::Role;
use model::UnknownOutcome;

/// The error for requests that are pending when the lane halts, or that arrive afterwards.
const STOPPED: RequestError = RequestError::Unknown(UnknownOutcome::Stopped);

/// A set of replicas that share one write-ahead log and one event loop.
///
/// A lane is a state machine with a single entry point, [`Lane::step`]. It never performs I/O or
/// reads a clock, so the same sequence of events always produces the same actions. A driver runs it
/// like this:
///
/// ```text
/// lane = boot(disk, options, now).lane
/// loop:
///     wait for input, or until lane.deadline()
///     for each pending event:
///         lane.step(now, event, out)
///     lane.step(now, TurnEnd, out)
///     perform the actions in out
/// ```
///
/// The lane guarantees the following:
///
/// - A message is not emitted until the log records that it depends on are durable (I71).
/// - At most one WAL operation is in flight (I33).
/// - Every request gets exactly one response, unless the driver cancels it. This holds even after
///   the lane has halted.
///
/// See the [crate documentation](crate) for an overview of the components.
#[derive(Debug)]
pub struct Lane {
    host: ReplicaHost,
    authorizer: Authorizer,
    access_check: AccessCheck,
    router: Router,
    revocations: Revocations,
    subrequests: Subrequests,
    expensive_reads: ExpensiveReads,
    watches: WatchTable,
    statuses: StatusTracker,
    defragmentation: Defragmentation,
    clients: Clients,
    detector: FailureDetector,
    scheduler: JobScheduler,
    control: ControlPlane,
    lifecycle: Lifecycle,
    readiness: Readiness,
    /// The leader of `default` that was last reported to the driver.
    default_leader: Option<NodeId>,
    /// The term of the last known leader of `default`.
    default_term: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Lifecycle {
    /// No event has been handled yet.
    New,
    /// The node is waiting for some group to elect a leader, or to become a voter where it should
    /// be one.
    Starting,
    Ready,
    /// The lane has stopped permanently and rejects all requests.
    Halted,
}

impl Lane {
    pub(crate) fn new(
        host: ReplicaHost,
        control: ControlPlane,
        keys: Keyring,
        access: AccessConfig,
    ) -> Self {
        Self {
            authorizer: Authorizer::new(access),
            access_check: AccessCheck::new(access),
            router: Router::new(host.net.round_trips.own_process()),
            revocations: Revocations::default(),
            subrequests: Subrequests::default(),
            expensive_reads: ExpensiveReads::default(),
            watches: WatchTable::default(),
            statuses: StatusTracker::default(),
            defragmentation: Defragmentation::default(),
            clients: Clients::default(),
            detector: FailureDetector::new(host.factory.timing),
            scheduler: JobScheduler::new(keys),
            lifecycle: Lifecycle::New,
            readiness: Readiness::default(),
            default_leader: None,
            default_term: crate::event::NO_TERM,
            host,
            control,
        }
    }

    /// Handles one event, and appends the resulting actions to `out` for the driver to perform.
    pub fn step(&mut self, now: Time, event: Event, out: &mut Vec<Action>) {
        match self.lifecycle {
            Lifecycle::Halted => return reject_after_halt(&event, out),
            Lifecycle::New => {
                // Apply the entries that the WAL records as committed before serving any request.
                self.host.for_replicas(Selection::Awake, now, out, |it, turn| it.replay(turn));
                recount(&mut self.host);
                self.lifecycle = Lifecycle::Starting;
                self.host.follow_metadata(now);
                if let Some(why) = self.host.halt.take() {
                    self.halt(why, out);
                    return reject_after_halt(&event, out);
                }
            }
            Lifecycle::Starting | Lifecycle::Ready => {}
        }
        self.on_event(now, event, out);
        if matches!(self.host.halt, Some(Halt::UnknownCommand { .. })) {
            // If the cluster version was raised since the last turn, report that instead. It is the
            // more useful explanation.
            self.host.follow_metadata(now);
        }
        if matches!(self.host.halt, Some(Halt::Removed)) {
            // Respond to the request that removed this node before the driver shuts down.
            self.control.replies.send_due(&mut self.host, now);
            self.deliver_responses(now, out);
            self.clients.on_removed(now, out);
        }
        if let Some(why) = self.host.halt.take() {
            self.halt(why, out);
        }
        self.deliver_responses(now, out);
    }

    fn on_event(&mut self, now: Time, event: Event, out: &mut Vec<Action>) {
        if self.is_isolated() && diverged::ignores(&event, out)
            || self.is_migrating() && diverged::reject_opening(&event, diverged::REJECTION, out)
        {
            return;
        }
        let Self { host, watches, router, control, .. } = self;
        match event {
            Event::Request { id, request } => {
                self.on_request(now, id, request, out);
                self.run_subrequests(now, out);
            }
            Event::Client { id, input } => {
                host.net.on_client();
                self.with_clients(now, out, |clients, cx| clients.on_input(cx, id, input));
            }
            Event::LoadValues { id, needs } => host.requests.respond(
                id,
                host.groups.served_locally(GroupId::METADATA),
                Response::Values(*needs),
            ),
            Event::NextPart { id, parts } => router.remote.streams.fetch(host, now, id, &parts),
            Event::Forget { id } => {
                host.requests.abandon(id);
                host.disk.values.forget(id);
            }
            Event::Frame { from, frame } => self.on_frame(now, from, frame, out),
            Event::Disk(done) => host.on_disk(now, done, out),
            Event::ShortTurn => host.budget.begin_short_turn(),
            Event::ClientsConnected => host.net.on_client(),
            Event::Resume => host.resume_replicas(now, out),
            Event::TurnEnd => self.end_turn(now, out),
            Event::Timeout => self.on_timeout(now, out),
            Event::JobDone(done) => self.on_job_done(now, done, out),
            Event::Link { peer, up } => {
                if on_link(host, now, peer, up, out) && !up {
                    self.detector.suspicions.forget(peer);
                    host.tracked_leaders.forget(peer);
                    router.remote.on_link_down(host, now, peer);
                }
            }
            Event::FramesLost { peer, class } => {
                self.detector.on_lost(host, now, peer, class, out);
                if class == Class::Bulk {
                    router.remote.resend(&mut host.net, peer);
                }
            }
            Event::SpareConnected { peer } => self.detector.redial.on_greeted(now, peer),
            Event::Capacity { peer, class, free } => on_capacity(host, now, peer, class, free, out),
            Event::Watch { key, open } => {
                host.net.on_client();
                self.on_watch(now, key, open, out);
            }
            Event::Progress { all } => watches.progress(host, now, all),
            Event::Credit { keys, batches } => {
                for key in keys {
                    watches.credit(host, now, key, batches);
                }
            }
            Event::Unwatch { key } => {
                if watches.close(host, now, key).is_none() {
                    self.subrequests.cancel_watch(key);
                }
            }
            Event::RotateKeys(rotation) => self.scheduler.rotation.request(*rotation),
            Event::StartStatus(status) => self.on_start_status(now, *status),
            Event::Leave => control.begin_shutdown(host, now, out),
        }
    }

    fn on_start_status(&mut self, now: Time, start_status: StartStatus) {
        let Self { host, control, .. } = self;
        host.own.new_peer_urls.clone_from(&start_status.new_peer_urls);
        if let Some(servers) = &start_status.servers {
            host.own.servers.clone_from(servers);
            control.planner.expect_voters(servers.iter().filter(|it| !it.is_observer).count());
        }
        host.start_status = start_status;
        host.wake_if(now, |replica| replica.log.sender.group == GroupId::METADATA);
    }

    fn on_job_done(&mut self, now: Time, done: JobDone, out: &mut Vec<Action>) {
        let Self { host, control, .. } = self;
        match done.0 {
            Ok(Outcome::Queried(read)) => {
                self.expensive_reads.on_done(&mut host.requests, *read, out);
                self.start_expensive_reads(out);
            }
            Ok(outcome) => self.scheduler.on_done(host, control, now, outcome, out),
            Err(error) => host.halt = Some(Halt::Disk(error)),
        }
    }

    /// Returns the final disk operation of a clean shutdown, which the driver performs after any
    /// operation in flight. It allows the next startup to detect records that went missing in the
    /// meantime.
    pub fn close(&mut self) -> Option<DiskOp> {
        self.host.disk.wal.close()
    }

    /// Returns the round-trip times to peers that were measured since the last call.
    pub fn take_round_trips(&mut self) -> BTreeMap<NodeId, Duration> {
        self.host.net.round_trips.take()
    }

    /// Returns the time by which the driver must deliver [`Event::Timeout`], or `None` if the lane
    /// has halted.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        if self.lifecycle == Lifecycle::Halted {
            return None;
        }
        let ReplicaHost { net, requests, disk, groups, budget, .. } = &self.host;
        [
            net.outgoing.deferred.deadline(),
            requests.deadline(),
            disk.wal.deadline(),
            disk.space.deadline(),
            groups.deadline(),
            budget.deadline(),
            self.detector.suspicions.deadline(),
            self.control.deadline(),
            self.watches.deadline(),
            self.clients.deadline(),
        ]
        .into_iter()
        .fold(Some(net.links.deadline()), earliest)
    }

    /// Returns true if the driver should run a turn with [`Event::Resume`].
    #[must_use]
    pub fn has_postponed_work(&self, now: Time) -> bool {
        self.host.budget.deadline().is_some_and(|due| due <= now)
    }

    fn on_timeout(&mut self, now: Time, out: &mut Vec<Action>) {
        self.detector.on_timeout(&mut self.host, now, out);
        let is_tick = self.host.net.links.tick(now);
        if is_tick {
            recount(&mut self.host);
            measure_space(&mut self.host, now, out);
            self.defragmentation.complete(&self.host.groups, &mut self.host.requests);
            self.trim_caches(now);
            self.detector.tick(&mut self.host, now, out);
            self.host.net.tick_passivity(self.may_have_readers());
            self.watches.follow_rebuild(&self.host, now);
            self.control.tick(&mut self.host, &mut self.watches, now, out);
            self.watches.tick(&mut self.host, now, out);
            let host = &mut self.host;
            host.disk.values.tick(now, host.requests.timeout(), host.disk.stall.is_stalled());
            host.disk.values.damaged.report(out);
            self.retry_requests(now, out);
            confirm_rights(&mut self.host, now);
            self.with_clients(now, out, Clients::tick);
        }
        self.control.replies.send_due(&mut self.host, now);
        self.with_clients(now, out, Clients::on_timeout);
        // On a tick, visit every awake replica. Some are waiting for a peer to become unresponsive,
        // which has no deadline.
        let selection = if is_tick { Selection::Awake } else { Selection::Due(now) };
        self.host.for_replicas(selection, now, out, Replica::on_timeout);
        let mut expired: BTreeMap<GroupId, BTreeSet<RequestId>> = BTreeMap::new();
        for (group, id) in self.host.requests.expired(now) {
            expired.entry(group).or_default().insert(id);
        }
        for (group, mut ids) in expired {
            self.router.remote.extend_polls(
                &mut self.host.net,
                &mut self.host.requests,
                now,
                &mut ids,
            );
            self.defragmentation.extend(&self.host.groups, &mut self.host.requests, now, &mut ids);
            self.expire(now, group, &ids, out);
        }
    }

    fn trim_caches(&mut self, now: Time) {
        let other_bytes = self.clients.bytes()
            + self.watches.relayed_bytes()
            + self.router.remote.part_bytes() as u64;
        trim_caches(&mut self.host, now, other_bytes);
    }

    /// Runs `work` on the ordered connections, and then runs any subrequests that it queued.
    fn with_clients(
        &mut self,
        now: Time,
        out: &mut Vec<Action>,
        work: impl FnOnce(&mut Clients, &mut Context<'_>),
    ) {
        let Self { host, authorizer, subrequests, clients, .. } = self;
        work(clients, &mut Context { host, authorizer, subrequests, now, out });
        self.run_subrequests(now, out);
    }

    /// Fails the given requests, if they are still pending.
    fn expire(
        &mut self,
        now: Time,
        group: GroupId,
        ids: &BTreeSet<RequestId>,
        out: &mut Vec<Action>,
    ) {
        self.authorizer.expire(&mut self.host.requests, ids);
        self.expensive_reads.expire(&mut self.host.requests, ids);
        self.router.remote.expire(&mut self.host.requests, ids);
        self.host.with_replica(now, out, group, |replica, turn| replica.expire(turn, ids));
    }

    /// Flushes the output of this turn as one WAL operation and one frame per connection.
    fn end_turn(&mut self, now: Time, out: &mut Vec<Action>) {
        let before = self.host.version;
        let is_reported = self.lifecycle == Lifecycle::Ready || self.is_migrating();
        self.host.follow_metadata(now);
        if matches!(self.host.halt, Some(Halt::Version(_))) {
            return;
        }
        if self.host.version > before && is_reported {
            out.push(Action::Note(Note::VersionRaised(self.host.version)));
        }
        if self.host.memory.is_trim_due() {
            self.trim_caches(now);
        }
        self.clients.begin_turn_end();
        values::resume(&mut self.host, &mut self.router.remote, now, out);
        values::query_peers(&mut self.host, now, out);
        self.host.for_replicas(Selection::Touched, now, out, Replica::end_turn);
        if self.authorizer.resume_confirmed(&mut self.host, &mut self.subrequests, now) {
            self.run_subrequests(now, out);
            self.host.for_replicas(Selection::Touched, now, out, Replica::end_turn);
        }
        if self.host.resume_writes(now, out) {
            self.host.for_replicas(Selection::Touched, now, out, Replica::end_turn);
        }
        if self.resume_rebuild(now, out) {
            self.host.for_replicas(Selection::Touched, now, out, Replica::end_turn);
        }
        self.control.repair.advance(&mut self.host, now, out);
        self.scheduler.start_jobs(&mut self.host, now, out);
        self.host.flush_wal(now, out);
        // Deliver responses before flushing, so that responses to peers go out in the same frames.
        self.deliver_responses(now, out);
        self.flush_frames(now, out);
        let Self { host, watches, authorizer, subrequests, .. } = self;
        watches.end_turn(host, authorizer, subrequests, now, out);
        // Watch polls and their responses are sent after the replication messages.
        self.with_clients(now, out, Clients::end_turn);
        self.deliver_responses(now, out);
        self.router.quiescent.end_turn(&mut self.host, now);
        self.flush_frames(now, out);
        let host = &mut self.host;
        host.disk.values.end_turn(out);
        host.requests.forget_finished();
        host.quiesce_replicas(now, out);
        self.authorizer.publish_identity(&host.groups, out);
        self.authorizer.enforcer.publish(&host.groups, users_are_trusted(host), out);
        host.groups.end_turn(now);
        host.schedule_postponed_work(now);
        self.control.check_shutdown(host, now, out);
        let (leader, term) = host.leaders().default_leader(now).unzip();
        self.default_term = term.unwrap_or(self.default_term);
        if core::mem::replace(&mut self.default_leader, leader) != leader {
            out.push(Action::Note(Note::DefaultLeader(leader)));
        }
        let is_intact = !self.is_migrating()
            && self.may_vote()
            && !self.is_under_repair()
            && !self.host.start_status.is_fenced;
        self.readiness.update(&mut self.host, now, is_intact);
        if self.lifecycle == Lifecycle::Starting && self.is_ready() {
            self.lifecycle = Lifecycle::Ready;
            out.push(Action::Note(Note::Ready));
        }
    }

    /// Returns true if every local group has a leader, and this node votes wherever it should.
    fn is_ready(&self) -> bool {
        let host = &self.host;
        let is_standby =
            host.metadata().is_some_and(|it| it.members().has_role(host.own.me, Role::Standby));
        let is_led = |group, replica: &Replica| match host.groups.holds(group) {
            true => replica.log.leader().is_some(),
            false => is_standby && self.default_leader.is_some(),
        };
        !self.is_migrating()
            && !host.cannot_vote()
            && host.groups.iter().all(|(group, it)| is_led(group, it))
    }

    /// Returns true if a client could notice that this node learns of a commit late.
    fn may_have_readers(&self) -> bool {
        let Self { host, watches, clients, .. } = self;
        if self.pending_requests() > 0 || !watches.is_empty() || !clients.is_empty() {
            return true;
        }
        // A member without a replica may route its clients' weak reads to this node at any time.
        let members = host.metadata().map_or(usize::MAX, |it| it.members().all().count());
        host.net.passivity.is_about_to_declare()
            && host.groups.iter().any(|(_, it)| it.log.members().all().len() < members)
    }

    fn flush_frames(&mut self, now: Time, out: &mut Vec<Action>) {
        if self.is_isolated() {
            self.host.net.outgoing.flush(now, &mut Vec::new());
        }
        self.host.net.outgoing.flush(now, out);
    }

    /// Stops the lane permanently, and fails all pending requests and watches.
    fn halt(&mut self, why: Halt, out: &mut Vec<Action>) {
        self.lifecycle = Lifecycle::Halted;
        self.host.requests.fail_deferred(STOPPED);
        let waiting =
            self.host.requests.drain().into_iter().chain(self.host.disk.values.requests());
        let waiting = waiting.chain(self.router.remote.streams.requests());
        for id in waiting.filter(|id| !Subrequests::is_subrequest(*id)) {
            out.push(Action::Respond { id, served: None, response: Response::Error(STOPPED) });
        }
        self.watches.fail_all(STOPPED, out);
        self.clients.stop(out);
        out.push(Action::Halt(why));
    }
}

fn reject_after_halt(event: &Event, out: &mut Vec<Action>) {
    if let Event::Request { id, .. } | Event::LoadValues { id, .. } | Event::NextPart { id, .. } =
        *event
    {
        out.push(Action::Respond { id, served: None, response: Response::Error(STOPPED) });
    }
    diverged::reject_opening(event, STOPPED, out);
}
