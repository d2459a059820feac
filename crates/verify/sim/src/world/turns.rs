//! Runs the turns of simulated nodes. A turn is one iteration of a node's event loop: the lane
//! processes all pending events, and the world performs the resulting actions.

use super::scheduler::{DiskIssuer, WorldEvent};
use super::{Observed, World};
use crate::hardware::disk::Moment;
use crate::hardware::host::local;
use crate::record::describe::{self, traffic};
use crate::record::timeline::{EventKind, TimelineEvent, note_text};
use crate::record::trace::Traced;
use crate::record::{Link, Violation, name};
use base::{GroupId, Index};
use core::time::Duration;
use node::event::{Action, Event, Halt, Note};

/// The average number of turns between key rotations on an encrypted node during the fault phase.
const TURNS_PER_ROTATION: u64 = 1_000;

impl World {
    pub(super) fn on_turn(&mut self, node: usize, process: u64) {
        let now = self.now();
        let host = self.hosts.at_mut(node);
        if host.process != process {
            return;
        }
        if host.paused > now {
            let until = host.paused;
            return self.scheduler.queue_at(until, WorldEvent::Turn { node, process });
        }
        if host.has_key()
            && self.scheduler.healed_at.is_none()
            && self.scheduler.prng.chance(1, TURNS_PER_ROTATION)
        {
            host.rotate_keys(self.scheduler.prng.chance(3, 4));
        }
        let steps = host.inbox.len() as u64 + 1;
        let mut actions = core::mem::take(&mut self.actions);
        let host = self.hosts.at_mut(node);
        let remembers = host.lane.as_ref().is_some_and(|it| it.remembers(GroupId::DEFAULT));
        host.recovered_at = remembers.then(|| host.recovered_at.unwrap_or(now));
        host.turn(now, self.params.has_short_turns && host.inbox.len() == 1, &mut actions);
        let pending_crash = host.pending_crash.take_if(|(_, moment)| *moment == Moment::InTurn);
        self.check_memory(node);
        self.counts.turns += 1;
        self.counts.steps += steps;
        self.trace(Traced::Turn, &[node as u64, actions.len() as u64], || {
            format!("turn  {} {} actions", name(node), actions.len())
        });
        if pending_crash.is_some() {
            self.counts.mid_turn += 1;
            let kept = self.scheduler.prng.below(actions.len() as u64 + 1);
            actions.truncate(kept as usize);
        }
        if self.params.startup.is_some() {
            self.pass_to_script(node, actions);
        } else {
            actions.drain(..).for_each(|action| self.perform(node, process, action));
            self.actions = actions;
            self.check_state(node);
            self.record_replica(node);
            self.attack(node);
        }
        match pending_crash {
            Some((crash, _)) => self.crash_now(node, crash),
            None => self.hosts.arm(&mut self.scheduler, node),
        }
    }

    pub(super) fn check_memory(&mut self, node: usize) {
        let lane = self.hosts.at(node).lane.as_ref();
        self.violations.extend(lane.and_then(|it| self.invariants.memory.check(node, it)));
    }

    fn attack(&mut self, node: usize) {
        let now = self.now();
        let Some(lane) = &self.hosts.at(node).lane else { return };
        for frame in self.ex_members.frames(node, lane, now, now + self.params.election / 4) {
            self.deliver(node, frame);
        }
    }

    /// Performs only the disk and client actions, and passes the rest to the `startup` script. The
    /// world's own network and checkers cannot be used there, because they assume a single cluster
    /// with one process per member.
    pub(crate) fn pass_to_script(&mut self, node: usize, mut actions: Vec<Action>) {
        let process = self.hosts.at(node).process;
        let is_local = |it: &mut Action| {
            matches!(it, Action::Disk(_) | Action::Job(_) | Action::Respond { .. })
        };
        for action in actions.extract_if(.., is_local) {
            self.perform(node, process, action);
        }
        self.observed.push(Observed::Turn { node, actions });
    }

    fn perform(&mut self, node: usize, process: u64, action: Action) {
        match action {
            Action::Disk(op) => self.disks().begin(node, process, op, DiskIssuer::Log),
            Action::Job(job) if job.is_query() => {
                // Queries run on a low-priority thread, which is sometimes so late that new entries
                // are applied before the read finishes.
                let longest_ms = if self.scheduler.prng.chance(1, 8) { 100 } else { 2 };
                let wait =
                    self.scheduler.prng.span(Duration::ZERO, Duration::from_millis(longest_ms));
                self.scheduler.queue(wait, WorldEvent::Query { node, process, job: job.into() });
            }
            Action::Job(work) => self.disks().schedule_job(node, process, work),
            Action::Send { to, class, frame } => {
                self.violations.extend(self.ex_members.check(node, to, &frame));
                let Some(&to) = self.hosts.nodes.get(&to) else { return };
                let link = Link { from: node, to };
                match self.connections() {
                    Some(mut connections) => connections.send(link, class, &frame),
                    None => self.links().send(link, class, &frame),
                }
            }
            Action::Respond { id, served, response } => {
                let content =
                    || format!("response {} {id} {}", name(node), describe::response(&response));
                self.trace(Traced::Response, &[node as u64, id.0], content);
                let recovered_at = self.hosts.at(node).recovered_at;
                self.observed.push(Observed::Response { id, served, response, recovered_at });
            }
            Action::Watch { key, event, .. } => {
                self.trace(Traced::Watch, &[node as u64, key.0], || {
                    format!("watch {} {key} {}", name(node), traffic::watch_event(&event))
                });
                self.observed.push(Observed::Watch { key, event });
            }
            Action::Client { id, output } => {
                let content = || {
                    let output = traffic::client_output(&output);
                    format!("output {} connection {}: {output}", name(node), id.0)
                };
                self.trace(Traced::ClientOutput, &[node as u64, id.0], content);
                self.observed.push(Observed::Client { id, output });
            }
            Action::Note(note) => self.on_note(node, &note),
            // The simulator needs no peer addresses, and requests carry their caller's identity.
            Action::Peers(_)
            | Action::Identity(_)
            | Action::IdentityConfirmed { .. }
            | Action::Protection(_) => {}
            Action::Connect { peer, connections } => {
                if let Some(&to) = self.hosts.nodes.get(&peer)
                    && let Some(mut all) = self.connections()
                {
                    all.connect(Link { from: node, to }, connections);
                }
            }
            Action::Halt(why) => self.on_halt(node, process, &why),
        }
    }

    /// Handles a halted lane. Halting after an injected disk failure is correct, and the process is
    /// restarted after a delay. An unexpected halt is a violation.
    fn on_halt(&mut self, node: usize, process: u64, why: &Halt) {
        let reason = describe::halt(why);
        self.record_event(EventKind::Disk, node, || format!("halts: {reason}"));
        self.trace(Traced::Halt, &[node as u64], || format!("halt  {} {reason}", name(node)));
        if *why == Halt::Removed {
            let wait = self.scheduler.prng.span(Duration::ZERO, Duration::from_millis(50));
            self.scheduler.queue(wait, WorldEvent::Wipe { node, process });
        } else if let Halt::Rejoin(joining) = why {
            let wait = self.scheduler.prng.span(Duration::ZERO, Duration::from_millis(50));
            self.scheduler
                .queue(wait, WorldEvent::Rejoin { node, process, joining: joining.clone() });
        } else if self.params.disk.fails > 0 && matches!(why, Halt::Disk(_))
            || self.put_back_checkpoints(node, why)
        {
            self.counts.halts += 1;
            self.hosts.at_mut(node).halted = true;
            let wait = self.scheduler.prng.span(Duration::ZERO, Duration::from_millis(500));
            self.scheduler.queue(wait, WorldEvent::Replace { node, process });
        } else {
            self.violations.push(Violation::new(
                "halt",
                format!("{} halted unexpectedly: {reason}", name(node)),
            ));
        }
    }

    /// Restores a shard's missing checkpoint files, as an operator would. Returns true if the node
    /// halted because of those files and the simulator had really moved them away.
    fn put_back_checkpoints(&mut self, node: usize, why: &Halt) -> bool {
        let Halt::MissingCheckpoints(group) = why else { return false };
        let host = self.hosts.at_mut(node);
        let Some(metadata) = host.lane.as_ref().and_then(|it| it.metadata()) else { return false };
        let is_assigned =
            |shard| metadata.keyspaces().shard(shard).is_some_and(|it| it.since(host.id).is_some());
        host.checkpoints.put_back(&mut host.disk, *group, is_assigned)
    }

    /// Adds a note to the trace.
    pub(crate) fn trace_note(&mut self, node: usize, note: &Note) {
        self.recorder.trace.add(self.scheduler.now(), Traced::Note, &[node as u64], || {
            let id = self.hosts.at(node).id;
            let text = note_text(note, id, self.params.protocol, &self.hosts.nodes);
            format!("note  {} {text}", name(node))
        });
    }

    fn on_note(&mut self, node: usize, note: &Note) {
        self.trace_note(node, note);
        let host = self.hosts.at(node);
        self.recorder.timeline.note(self.scheduler.now(), node, host.id, note, &self.hosts.nodes);
        self.violations.extend(self.invariants.on_note(node, host, note, &self.hosts.nodes));
        let host = self.hosts.at_mut(node);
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
            Note::RepairFinished => {
                self.counts.repairs += 1;
                known.lost_data = false;
                known.rolled_back = false;
                known.lost_checkpoint = None;
            }
            Note::Encryption(_) => host.check_encryption(),
            Note::RolledBack { .. } => known.lost_data = true,
            Note::Ready => {
                host.lost_as = None;
                self.observed.push(Observed::Ready { node });
            }
            Note::Behind { .. } => self.observed.push(Observed::Behind { node }),
            Note::ReplicaDiscarded { group } => {
                self.observed.push(Observed::Discarded { node, group: *group });
            }
            Note::Left => self.observed.push(Observed::Left { node }),
            _ => {}
        }
    }

    pub(super) fn on_deadline(&mut self, node: usize, process: u64) {
        let now = self.now();
        let host = self.hosts.at_mut(node);
        if host.process == process {
            host.armed = None;
            if host.deadline().is_some_and(|due| due <= local(now, host)) {
                self.deliver(node, Event::Timeout);
            }
            self.hosts.arm(&mut self.scheduler, node);
        }
    }

    /// Compares the entries and states that the turn produced with those of other nodes.
    fn check_state(&mut self, node: usize) {
        let at = self.at();
        let host = self.hosts.at_mut(node);
        let before = host.applied(GroupId::DEFAULT);
        self.violations.extend(self.invariants.after_turn(node, host, at));
        let applied = host.applied(GroupId::DEFAULT);
        if applied > before {
            self.recorder.timeline.add(|| TimelineEvent {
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
        1 => format!("applied entry {}", applied.0),
        _ => format!("applied entries {} to {}", before.0 + 1, applied.0),
    }
}
