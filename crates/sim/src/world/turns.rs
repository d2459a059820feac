//! Runs the turns of simulated nodes: delivers events to lanes and performs their actions.

use super::{DiskIssuer, DiskOutcome, Observed, World, WorldEvent};
use crate::hardware::disk::{Moment, PendingDiskOp, SimDisk};
use crate::hardware::host::{local, to_world_time};
use crate::hardware::net::FrameRoute;
use crate::record::timeline::{EventKind, FrameEvents, TimelineEvent};
use crate::record::trace::Traced;
use crate::record::{Violation, name};
use base::checksum::{crc32c, hash64};
use base::{GroupId, Index, NodeId, Time};
use bytes::Bytes;
use core::time::Duration;
use journal::disk::{DiskDone, DiskOp};
use journal::memory::OpId;
use node::event::{Action, Class, Event, Halt, Note};
use node::job::Job;

/// How soon an operation on a disk that hung is done when the disk is back.
const HUNG_POLL: Duration = Duration::from_millis(10);

impl World {
    /// Queues an event for the node's next turn.
    pub(crate) fn deliver(&mut self, node: usize, event: Event) {
        if self.host(node).lane.is_some() {
            self.host_mut(node).inbox.push(event);
            self.wake(node);
        }
    }

    /// Schedules a turn after a short delay, so that events are batched.
    pub(super) fn wake(&mut self, node: usize) {
        let wait = self.prng.span(Duration::ZERO, self.params.turn);
        let host = self.host_mut(node);
        if host.lane.is_some() && !host.awake {
            host.awake = true;
            let process = host.process;
            self.queue(wait, WorldEvent::Turn { node, process });
        }
    }

    pub(super) fn on_turn(&mut self, node: usize, process: u64) {
        let now = self.now;
        let host = self.host_mut(node);
        if host.process != process {
            return;
        }
        if host.paused > now {
            let until = host.paused;
            return self.queue_at(until, WorldEvent::Turn { node, process });
        }
        let steps = host.inbox.len() as u64 + 1;
        let mut actions = core::mem::take(&mut self.actions);
        let host = self.host_mut(node);
        host.remembers = host.lane.as_ref().is_some_and(|it| it.remembers(GroupId::DEFAULT));
        host.turn(now, &mut actions);
        let pending_crash = host.pending_crash.take_if(|(_, moment)| *moment == Moment::InTurn);
        self.counts.turns += 1;
        self.counts.steps += steps;
        self.trace.add(now, Traced::Turn, &[node as u64, actions.len() as u64], String::new);
        if pending_crash.is_some() {
            self.counts.mid_turn += 1;
            let kept = self.prng.below(actions.len() as u64 + 1);
            actions.truncate(kept as usize);
        }
        actions.drain(..).for_each(|action| self.perform(node, process, action));
        self.actions = actions;
        self.check_state(node);
        match pending_crash {
            Some((crash, _)) => self.crash_now(node, crash),
            None => self.arm(node),
        }
    }

    fn perform(&mut self, node: usize, process: u64, action: Action) {
        match action {
            Action::Disk(op) => self.begin(node, process, op, DiskIssuer::Log),
            Action::Job(work) => self.schedule_job(node, process, work),
            Action::Send { to, class, frame } => self.send(node, to, class, &frame),
            Action::Respond { id, served, response } => {
                let content = || format!("response {} {id} {response:?}", name(node));
                self.trace.add(self.now, Traced::Response, &[node as u64, id.0], content);
                let remembers = self.host(node).remembers;
                self.observed.push(Observed::Response { id, served, response, remembers });
            }
            Action::Watch { key, event, .. } => {
                self.trace.add(self.now, Traced::Watch, &[node as u64, key.0], || {
                    format!("watch {} {key} {event:?}", name(node))
                });
                self.observed.push(Observed::Watch { key, event });
            }
            Action::Client { id, output } => {
                let content = || format!("tell  {} {id:?} {output:?}", name(node));
                self.trace.add(self.now, Traced::ClientOutput, &[node as u64, id.0], content);
                self.observed.push(Observed::Client { id, output });
            }
            Action::Note(note) => self.on_note(node, &note),
            // The simulator needs no peer addresses, and requests carry their caller's identity.
            Action::Peers(_) | Action::Identity(_) => {}
            Action::Connect { peer, connections } => {
                let peer = self.nodes.get(&peer).copied().filter(|_| self.tcp.is_some());
                peer.into_iter().for_each(|peer| self.connect(node, peer, connections));
            }
            Action::Halt(why) => self.on_halt(node, process, &why),
        }
    }

    /// Handles a halted lane. Halting after a disk failure is correct, and the process is restarted after a delay.
    fn on_halt(&mut self, node: usize, process: u64, why: &Halt) {
        self.record_event(EventKind::Disk, node, || format!("stops for good: {why:?}"));
        self.trace.add(self.now, Traced::Halt, &[node as u64], || {
            format!("halt  {} {why:?}", name(node))
        });
        if *why == Halt::Removed {
            let wait = self.prng.span(Duration::ZERO, Duration::from_millis(50));
            self.queue(wait, WorldEvent::Wipe { node, process });
        } else if let Halt::Rejoin(joining) = why {
            let wait = self.prng.span(Duration::ZERO, Duration::from_millis(50));
            self.queue(wait, WorldEvent::Rejoin { node, process, joining: joining.clone() });
        } else if self.params.disk.fails > 0 && matches!(why, Halt::Disk(_)) {
            self.counts.halts += 1;
            self.host_mut(node).halted = true;
            let wait = self.prng.span(Duration::ZERO, Duration::from_millis(500));
            self.queue(wait, WorldEvent::Replace { node, process });
        } else {
            self.violations
                .push(Violation::new("halt", format!("{} stopped: {why:?}", name(node))));
        }
    }

    /// Adds a background job to the round-robin queue.
    fn schedule_job(&mut self, node: usize, process: u64, work: Job) {
        let jobs = &mut self.host_mut(node).jobs;
        jobs.push_back(work);
        if jobs.len() == 1 {
            self.work(node, process);
        }
    }

    /// Begins the next operation of the first job; a job that wants none is done.
    pub(super) fn work(&mut self, node: usize, process: u64) {
        while let Some(mut job) = self.host_mut(node).jobs.pop_front() {
            if let Some(op) = job.next_op() {
                self.host_mut(node).jobs.push_front(job);
                return self.begin(node, process, op, DiskIssuer::Job);
            }
            self.counts.jobs += 1;
            self.deliver(node, Event::JobDone(job.finish()));
        }
    }

    fn begin(&mut self, node: usize, process: u64, op: DiskOp, issuer: DiskIssuer) {
        self.counts.disk_ops += 1;
        let now = self.now;
        let mut prng = self.prng.fork();
        let host = self.host_mut(node);
        let reads = matches!(op, DiskOp::Read { .. });
        let begun = host.disk.begin(op, now, &mut prng);
        let op_id = begun.op_id;
        if begun.fails {
            let failed =
                if reads { &mut self.counts.bad_reads } else { &mut self.counts.bad_syncs };
            *failed += 1;
        }
        let host = self.host_mut(node);
        let disk_outcome = match begun {
            PendingDiskOp { fails: true, .. } => DiskOutcome::Failed,
            PendingDiskOp { lie: Some(_), .. } => DiskOutcome::Lie,
            PendingDiskOp { .. } => DiskOutcome::Completed,
        };
        let sync = host.pending_crash.take_if(|(_, moment)| *moment == Moment::InSync);
        let switch = host
            .pending_crash
            .take_if(|(_, moment)| *moment == Moment::InCheckpointSwitch && begun.switches);
        if let Some((crash, _)) = sync {
            self.counts.in_sync += 1;
            let soon = prng.span(Duration::ZERO, begun.answered);
            self.queue(soon, WorldEvent::Crash { node, process, crash });
        }
        if let Some((crash, _)) = switch {
            self.counts.in_checkpoint_switch += 1;
            let soon = begun.answered + prng.span(Duration::ZERO, begun.answered);
            self.queue(soon, WorldEvent::Crash { node, process, crash });
        }
        let begins = self.now;
        let disk = WorldEvent::Disk { node, process, op_id, disk_outcome, issuer, begun: begins };
        self.queue(begun.answered, disk);
        if let Some(late) = begun.lie.filter(|_| disk_outcome == DiskOutcome::Lie) {
            self.queue(late, WorldEvent::Sync { node, op_id });
        }
    }

    fn send(&mut self, from: usize, to: NodeId, class: Class, frame: &Bytes) {
        let Some(to) = self.nodes.get(&to).copied() else { return };
        let hash = hash64(frame);
        if self.tcp.is_some() {
            let corrupted_frame = self.net.corrupt(frame);
            let sum = corrupted_frame.as_ref().map(|_| crc32c(frame));
            let trace_numbers = [from as u64, to as u64, class as u64, hash];
            self.trace.add(self.now, Traced::TcpSend, &trace_numbers, || {
                format!("send  {} to {} {class:?} {} bytes", name(from), name(to), frame.len())
            });
            let route = FrameRoute { from, to, class, sent: self.now, connection: 0, sum };
            return self.send_over(route, corrupted_frame.unwrap_or_else(|| frame.clone()));
        }
        let arrivals = self.net.send(self.now, (from, to, class), &mut self.counts);
        if arrivals.is_empty() {
            self.timeline.sent((from, to), (self.now, None), frame);
        }
        for at in arrivals {
            let corrupted_frame = self.net.corrupt(frame);
            let sum = corrupted_frame.as_ref().map(|_| crc32c(frame));
            let route = FrameRoute { from, to, class, sent: self.now, connection: 0, sum };
            self.trace.add(
                self.now,
                Traced::LossySend,
                &[from as u64, to as u64, at.0, hash],
                || format!("send  {} to {} {class:?} {} bytes", name(from), name(to), frame.len()),
            );
            let frame_events = self.timeline.sent((from, to), (self.now, Some(at)), frame);
            let frame = corrupted_frame.unwrap_or_else(|| frame.clone());
            self.queue_at(at, WorldEvent::Frame { route, frame, frame_events });
        }
    }

    fn on_note(&mut self, node: usize, note: &Note) {
        self.trace.add(self.now, Traced::Note, &[node as u64], || {
            format!("note  {} {note:?}", name(node))
        });
        let Some(host) = self.hosts.get_mut(node) else { return };
        self.timeline.note(self.now, (node, host.id), note, &self.nodes);
        self.violations.extend(self.invariants.on_note(node, host, note, &self.nodes));
        let known = &mut host.checkpoints;
        match note {
            Note::Lead { group: GroupId::DEFAULT, leader, .. } if *leader == Some(host.id) => {
                self.observed.push(Observed::Leads { node });
            }
            Note::Checkpoint { group, index, .. } => {
                known.on_current(*group, *index, true, &host.disk)
            }
            Note::Installed { group, index, .. } => {
                self.counts.installs += 1;
                known.on_current(*group, *index, false, &host.disk);
                if *group == GroupId::DEFAULT {
                    self.observed.push(Observed::Installed { node });
                }
            }
            Note::Healed => {
                self.counts.repairs += 1;
                (known.lost_data, known.rolled_back) = (false, false);
            }
            Note::RolledBack { .. } => known.lost_data = true,
            Note::Ready => host.lost_as = None,
            Note::Behind { .. } => self.observed.push(Observed::Behind { node }),
            Note::Left => self.observed.push(Observed::Left { node }),
            _ => {}
        }
    }

    /// Receives a frame. As in the real server, a checksum mismatch drops the frame and the connection.
    pub(super) fn on_frame(&mut self, route: FrameRoute, frame: Bytes, frame_events: FrameEvents) {
        let FrameRoute { from, to, sum, .. } = route;
        if self.host(to).lane.is_none() {
            self.timeline.lost(frame_events);
        }
        let since = self.host(from).since.max(self.host(to).since);
        if !self.net.passes(self.now, from, to) || self.net.ended(&route) || route.sent < since {
            self.timeline.lost(frame_events);
            self.counts.lost += 1;
        } else if sum.is_some_and(|sum| crc32c(&frame) != sum) {
            self.timeline.lost(frame_events);
            self.counts.corrupted += 1;
            self.trace.add(self.now, Traced::BadChecksum, &[from as u64, to as u64], || {
                format!("drop  {from} to {to}: the checksum does not fit")
            });
            self.hang_up(&route);
        } else {
            if self.healed_at.is_some_and(|healed| route.sent < healed) {
                self.late_arrivals.push(self.now);
            }
            let from = self.host(from).id;
            self.deliver(to, Event::Frame { from, frame });
        }
    }

    pub(super) fn on_disk(
        &mut self,
        node: usize,
        process: u64,
        (op_id, disk_outcome, issuer): (OpId, DiskOutcome, DiskIssuer),
        begun: Time,
    ) {
        if self.host(node).process == process && self.host(node).disk.hangs(self.now) {
            let disk = WorldEvent::Disk { node, process, op_id, disk_outcome, issuer, begun };
            return self.queue(HUNG_POLL, disk);
        }
        if self.host(node).process == process {
            // A slow operation that began before healing must not fail after it.
            let disk_outcome = if self.healed_at.is_some() && disk_outcome == DiskOutcome::Failed {
                DiskOutcome::Completed
            } else {
                disk_outcome
            };
            self.record_disk_op(node, disk_outcome, issuer, begun);
            let disk: &mut SimDisk = &mut self.host_mut(node).disk;
            let done = match disk_outcome {
                DiskOutcome::Completed => disk.finish(op_id),
                DiskOutcome::Lie => DiskDone::Synced,
                DiskOutcome::Failed => disk.fail(op_id),
            };
            if issuer == DiskIssuer::Log {
                self.trace.add(self.now, Traced::LogDiskDone, &[node as u64], || {
                    format!("disk  {} {done:?}", name(node))
                });
                return self.deliver(node, Event::Disk(done));
            }
            self.trace.add(self.now, Traced::JobDiskDone, &[node as u64], || {
                format!("work  {}", name(node))
            });
            let jobs = &mut self.host_mut(node).jobs;
            if let Some(mut job) = jobs.pop_front() {
                job.on_done(done);
                jobs.push_back(job);
            }
            self.work(node, process);
        }
    }

    fn record_disk_op(
        &mut self,
        node: usize,
        disk_outcome: DiskOutcome,
        issuer: DiskIssuer,
        begun: Time,
    ) {
        let now = self.now;
        if issuer == DiskIssuer::Log {
            let content = match disk_outcome {
                DiskOutcome::Completed => "the log is on disk",
                DiskOutcome::Lie => "the disk acknowledges a sync that it has not done",
                DiskOutcome::Failed => "the disk fails",
            };
            self.timeline.add(|| TimelineEvent {
                end: Some(now),
                lost: disk_outcome != DiskOutcome::Completed,
                ..TimelineEvent::new(EventKind::Sync, begun, Some(node), content.into())
            });
        }
    }

    pub(super) fn on_deadline(&mut self, node: usize, process: u64) {
        let now = self.now;
        let host = self.host_mut(node);
        if host.process == process {
            host.armed = None;
            if host.deadline().is_some_and(|due| due <= local(now, host)) {
                self.deliver(node, Event::Timeout);
            }
            self.arm(node);
        }
    }

    /// Schedules the node's next deadline, unless a pending turn will do so.
    pub(super) fn arm(&mut self, node: usize) {
        let now = self.now;
        let host = self.host_mut(node);
        if host.awake {
            return;
        }
        let Some(due) = host.deadline().map(|due| to_world_time(due, host).max(now)) else {
            return;
        };
        if host.armed.is_none_or(|armed| due < armed) {
            host.armed = Some(due);
            let process = host.process;
            self.queue_at(due, WorldEvent::Deadline { node, process });
        }
    }

    /// Compares the entries and states that the turn produced with those of other nodes.
    fn check_state(&mut self, node: usize) {
        let at = self.at();
        let Some(host) = self.hosts.get_mut(node) else { return };
        let before = host.applied(GroupId::DEFAULT);
        self.violations.extend(self.invariants.after_turn(node, host, at));
        let applied = host.applied(GroupId::DEFAULT);
        if applied > before {
            self.timeline.add(|| TimelineEvent {
                group: Some(GroupId::DEFAULT),
                ..TimelineEvent::new(
                    EventKind::Commit,
                    at.time,
                    Some(node),
                    committed(before, applied),
                )
            });
        }
    }
}

fn committed(before: Index, applied: Index) -> String {
    match applied.0 - before.0 {
        1 => format!("entry {} is committed and applied", applied.0),
        _ => format!("entries {} to {} are committed and applied", before.0 + 1, applied.0),
    }
}
