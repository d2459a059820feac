//! The stepped machine: some groups, their one log, their timers, and the
//! clients who wait. Everything that a server or a simulator drives.

mod ask;
mod control;
mod eligibility;
mod frame;

mod background_jobs;
mod heal;
mod heartbeat;
mod keyspaces;
mod look;
mod lost;
mod members;
mod reach;
mod references;
mod remote_requests;
mod route;
mod shards;
mod users;

use crate::connectivity::Connectivity;
use crate::control::Control;
use crate::directory::Own;
use crate::eligibility::Eligibility;
use crate::event::{Action, Class, Event, Halt, Note, RequestError, Response, WatchEvent};
use crate::factory::Factory;
use crate::groups::{Groups, Whom};
use crate::loads::Jobs;
use crate::outgoing::Outgoing;
use crate::past::Past;
use crate::peers::{self, Peers};
use crate::redial::Redial;
use crate::replica::Replica;
use crate::requests::Requests;
use crate::room::Room;
use crate::round_trip::RoundTrips;
use crate::stall::Stall;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use base::prng::Prng;
use base::time::earliest;
use base::{GroupId, Index, NodeId, RequestId, Serial, Time, WatchKey};
use consensus::contract::{Input, Timing};
use consensus::coordinator::lately;
use core::time::Duration;
use journal::disk::DiskDone;
use journal::wal::Wal;

/// One lane of a node.
#[derive(Debug)]
pub struct Lane {
    own: Own,
    wal: Wal,
    /// I76: the log's word, never more: what is acknowledged rests on it.
    durable: Serial,
    groups: Groups,
    factory: Factory,
    /// What the log has of groups that were here and are not.
    pasts: BTreeMap<GroupId, Past>,
    founding: BTreeMap<GroupId, shards::Founding>,
    /// Groups that were here, and whose checkpoints are being removed.
    clearing: BTreeSet<GroupId>,
    control: Control,
    remote_requests: remote_requests::RemoteRequests,
    references: references::References,
    peers: Peers,
    /// Who spoke since the last tick though it is no member any more, and with which number it
    /// asked whether that is so.
    former_members: BTreeMap<NodeId, u64>,
    removed: members::Removed,
    /// Up to where the directory was applied when the groups that all take part in were as it says.
    reconciled: Index,
    /// The same of every group.
    reconciled_members: Index,
    /// The same of which groups there are.
    reconciled_shards: Index,
    connectivity: Connectivity,
    redial: Redial,
    round_trips: RoundTrips,
    outgoing: Outgoing,
    requests: Requests,
    watches: BTreeMap<WatchKey, GroupId>,
    users: users::Checks,
    jobs: Jobs,
    room: Room,
    stall: Stall,
    eligibility: Eligibility,
    heal: heal::Stage,
    /// What the node has lost and does not have again, for people.
    damage: Option<Box<str>>,
    /// Until when it waits for others to take over, if it is about to stop.
    leaving: Option<Time>,
    /// How long a change of leader may take.
    patience: Duration,
    /// Picks the ids of leases whose clients leave that to us.
    prng: Prng,
    lease_floor_s: u64,
    /// Whether anything has happened to it yet.
    begun: bool,
    ready: bool,
    halt: Option<Halt>,
    /// Nothing is done after the lane has stopped.
    halted: bool,
}

/// What [`crate::boot::boot`] puts a lane together from.
#[derive(Debug)]
pub(crate) struct Parts {
    pub(crate) own: Own,
    pub(crate) wal: Wal,
    pub(crate) groups: BTreeMap<GroupId, Replica>,
    pub(crate) factory: Factory,
    pub(crate) pasts: BTreeMap<GroupId, Past>,
    pub(crate) replace_after: Option<Duration>,
    pub(crate) eligibility: Eligibility,
    pub(crate) healing: Option<String>,
    pub(crate) timing: Timing,
    pub(crate) patience: Duration,
    pub(crate) request_timeout: Duration,
    pub(crate) prng: Prng,
    pub(crate) lease_floor_s: u64,
}

impl Lane {
    pub(crate) fn new(mut parts: Parts, now: Time) -> Self {
        let process = parts.prng.next();
        let first = peers::first(&parts.own.bootstrap, parts.own.me);
        Self {
            peers: Peers::new(first),
            former_members: BTreeMap::new(),
            removed: members::Removed::default(),
            reconciled: Index::ZERO,
            reconciled_members: Index::ZERO,
            reconciled_shards: Index::ZERO,
            own: parts.own,
            durable: parts.wal.durable(),
            wal: parts.wal,
            groups: Groups::new(parts.groups),
            factory: parts.factory,
            pasts: parts.pasts,
            founding: BTreeMap::new(),
            clearing: BTreeSet::new(),
            control: Control::new(parts.replace_after),
            remote_requests: remote_requests::RemoteRequests::new(process),
            references: references::References::default(),
            connectivity: Connectivity::new(parts.timing.heartbeat, lately(parts.timing), now),
            redial: Redial::new(parts.timing.heartbeat, lately(parts.timing)),
            round_trips: RoundTrips::new(process),
            outgoing: Outgoing::default(),
            requests: Requests::new(parts.request_timeout),
            watches: BTreeMap::new(),
            users: users::Checks::default(),
            jobs: Jobs::default(),
            room: Room::default(),
            stall: Stall::new(parts.patience),
            eligibility: parts.eligibility,
            heal: heal::Stage::new(parts.healing.is_some()),
            damage: parts.healing.map(String::into_boxed_str),
            leaving: None,
            patience: parts.patience,
            prng: parts.prng,
            lease_floor_s: parts.lease_floor_s,
            begun: false,
            ready: false,
            halt: None,
            halted: false,
        }
    }

    /// The only way in. What is to be done is appended to `out`.
    pub fn step(&mut self, now: Time, event: Event, out: &mut Vec<Action>) {
        if self.halted {
            return refuse_for_ever(&event, out);
        }
        if !core::mem::replace(&mut self.begun, true) {
            // What the log knows to be committed is applied before anybody is answered.
            self.each(now, out, |replica, turn| replica.step(turn, Input::Flush));
        }
        match event {
            Event::Timeout => self.on_timeout(now, out),
            Event::TurnEnd => self.end_turn(now, out),
            Event::Disk(done) => self.on_disk(now, done, out),
            Event::JobDone(done) => self.on_job_done(now, done, out),
            Event::Frame { from, frame } => self.on_frame(now, from, frame, out),
            Event::Link { peer, up } => {
                if self.connectivity.is_up(peer) != Some(up) {
                    out.push(Action::Note(Note::Link { peer, up }));
                }
                if self.connectivity.link(peer, up) {
                    self.wake_if(now, |replica| !up && replica.participants().contains(&peer));
                    self.each(now, out, |replica, turn| {
                        replica.on_link(turn, peer, up);
                    });
                    if !up {
                        self.round_trips.forget(peer);
                        self.jobs.loads.forget(peer);
                        self.on_remote_requests_lost(now, peer);
                    }
                }
            }
            Event::Lost { peer, class } => {
                if class == Class::Urgent
                    && let Some(connections) = self.redial.on_opened(now, peer)
                {
                    out.push(Action::Connect { peer, connections });
                }
                self.on_lost(now, peer, class, out);
            }
            Event::Greeted { peer } => self.redial.on_greeted(now, peer),
            Event::Room { peer, class, free } => self.on_room(now, peer, class, free, out),
            Event::Request { id, request } => self.on_request(now, id, request, out),
            Event::Forget { id } => self.requests.abandon(id),
            Event::Watch { key, open } => self.on_watch(now, key, open, out),
            Event::Progress { key, all } => {
                self.with_watch(now, key, |replica| replica.progress(key, all));
            }
            Event::Credit { keys, batches } => {
                for key in keys {
                    self.with_watch(now, key, |replica| replica.credit(key, batches));
                }
            }
            Event::Leave => {
                self.leaving.get_or_insert(now + self.patience * 2);
                self.all(now, out, |replica, turn| replica.leave(turn));
            }
            Event::Unwatch { key } => {
                self.with_watch(now, key, |replica| replica.watches.close(key));
                self.users.forget(key);
                if self.watches.remove(&key).is_none() {
                    self.remote_requests.close(key);
                }
            }
        }
        if let Some(why) = self.halt.take() {
            self.stop(why, out);
        }
        self.deliver(now, out);
    }

    /// How long messages took to other nodes and back: what was measured since this was called last.
    pub fn take_round_trips(&mut self) -> BTreeMap<NodeId, Duration> {
        self.round_trips.take()
    }

    /// Step again no later than this, with [`Event::Timeout`] if nothing else came.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        if self.halted {
            return None;
        }
        let own = earliest(Some(self.connectivity.deadline()), self.requests.deadline());
        let own = earliest(earliest(own, self.wal.deadline()), self.leaving);
        let own = earliest(own, self.room.deadline());
        earliest(own, self.groups.deadline())
    }

    fn on_timeout(&mut self, now: Time, out: &mut Vec<Action>) {
        let ticks = self.connectivity.tick(now);
        if ticks {
            self.wake_if_missing(now);
            self.report_delays(now, out);
            self.send_heartbeats(now, out);
            self.replace_silent(now, out);
            self.ask_eligibility(out);
            self.follow_directory(now, out);
            self.follow_space(now, out);
            self.follow_shards(out);
            self.control(now, out);
            self.set_out_again(now, out);
            self.verify_references(now, out);
            self.follow_users(now, out);
            self.send_removal_notices();
            self.verify_removal();
            self.each(now, out, Replica::ask_how_far);
        }
        // At a tick also those look around who wait for more than time.
        let whom = if ticks { Whom::Awake } else { Whom::Due(now) };
        self.each_of(whom, now, out, |replica, turn| replica.on_timeout(turn));
        let mut late: BTreeMap<GroupId, BTreeSet<RequestId>> = BTreeMap::new();
        for (group, id) in self.requests.expired(now) {
            late.entry(group).or_default().insert(id);
        }
        for (group, asks) in late {
            self.one(now, out, group, |replica, turn| replica.serve_partial(turn, &asks));
            self.give_up(group, asks);
        }
    }

    /// The time of these asks is over. Only what was never proposed is known
    /// not to happen.
    fn give_up(&mut self, group: GroupId, asks: BTreeSet<RequestId>) {
        self.give_up_remote_requests(&asks);
        let Some(replica) = self.groups.get_mut(group) else { return };
        let never = replica.forget(&asks);
        let term = replica.term();
        for id in asks {
            let why =
                if never.contains(&id) { RequestError::NoLeader } else { RequestError::TimedOut };
            self.requests.answer(id, term, Response::Error(why));
        }
    }

    fn on_disk(&mut self, now: Time, done: DiskDone, out: &mut Vec<Action>) {
        self.stall.on_done(now);
        match self.wal.on_done(now, done) {
            Ok(durable) => self.on_durable(now, durable, out),
            Err(error) => self.halt = Some(Halt::Disk(error)),
        }
    }

    fn on_durable(&mut self, now: Time, durable: Serial, out: &mut Vec<Action>) {
        base::invariant!(I76, durable <= self.wal.last_serial());
        if durable > self.durable {
            self.durable = durable;
            self.outgoing.release(durable);
            self.each_of(Whom::Written, now, out, |replica, turn| replica.on_durable(turn));
        }
    }

    fn with_watch(&mut self, now: Time, key: WatchKey, work: impl FnOnce(&mut Replica)) {
        let Self { watches, groups, connectivity, .. } = self;
        let group = watches.get(&key).copied();
        let heard = |node| connectivity.heard(node);
        if let Some(replica) = group.and_then(|group| groups.wake(now, group, heard)) {
            work(replica);
        }
    }

    /// Puts together what the events of the turn owe: messages, one disk operation.
    fn end_turn(&mut self, now: Time, out: &mut Vec<Action>) {
        self.each_of(Whom::Touched, now, out, |replica, turn| replica.end_turn(turn));
        self.end_healing(now, out);
        self.begin_jobs(now, out);
        if let Some(op) = self.wal.next_op(now) {
            out.push(Action::Disk(op));
            let early = self.wal.last_serial();
            base::mutant!(AckBeforeSync, (), self.on_durable(now, early, out));
        }
        // Where there is no space, records wait for that and not for an answer.
        let waits = self.wal.is_busy() || self.wal.waits_for_segment() && !self.room.is_short();
        let stalled_for = self.stall.end_turn(now, waits);
        out.extend(stalled_for.map(|lasted| Action::Note(Note::DiskAnswers { lasted })));
        // What others asked for leaves with everything else.
        self.deliver(now, out);
        self.requests.forget_answered();
        self.outgoing.flush(out);
        self.check_watches(now, out);
        self.tell_watches(now, out);
        self.go_to_rest(now, out);
        self.tell_identity(out);
        self.groups.settle(now);
        self.leave(now, out);
        if !self.ready && self.groups.iter().all(|(_, it)| it.serves(&self.own)) {
            self.ready = true;
            out.push(Action::Note(Note::Ready));
        }
    }

    /// Whether the node may stop, if it is to: nobody could lead in its place, or nobody has taken
    /// over in the time for that. Whoever is about to is waited for, as long as its disk needs.
    fn leave(&mut self, now: Time, out: &mut Vec<Action>) {
        let Some(until) = self.leaving else { return };
        let any = |is: fn(&Replica) -> bool| self.groups.iter().any(|(_, replica)| is(replica));
        if any(Replica::has_heirs) && (now < until || any(Replica::hands_over)) {
            self.leaving = Some(if now < until { until } else { now + self.patience });
            return;
        }
        self.leaving = None;
        out.push(Action::Note(Note::Left));
    }

    fn tell_watches(&mut self, now: Time, out: &mut Vec<Action>) {
        let mut closed = Vec::new();
        self.each_of(Whom::Touched, now, out, |replica, turn| {
            closed.extend(replica.tell_watches(turn));
        });
        for key in closed {
            self.watches.remove(&key);
            self.users.forget(key);
        }
    }

    /// Stops for good: nobody is left waiting, and nothing is acknowledged.
    fn stop(&mut self, why: Halt, out: &mut Vec<Action>) {
        self.halted = true;
        for id in self.requests.drain() {
            out.push(Action::Reply { id, term: 1, answer: Response::Error(RequestError::Stopped) });
        }
        for key in core::mem::take(&mut self.watches).into_keys() {
            let event = WatchEvent::Error(RequestError::Stopped);
            out.push(Action::Watch { key, term: 1, event });
        }
        out.push(Action::Halt(why));
    }
}

fn refuse_for_ever(event: &Event, out: &mut Vec<Action>) {
    match event {
        Event::Request { id, .. } => {
            let answer = Response::Error(RequestError::Stopped);
            out.push(Action::Reply { id: *id, term: 1, answer });
        }
        Event::Watch { key, .. } => {
            let event = WatchEvent::Error(RequestError::Stopped);
            out.push(Action::Watch { key: *key, term: 1, event });
        }
        _ => {}
    }
}
