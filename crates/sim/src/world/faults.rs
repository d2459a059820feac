//! Applies faults to the world and heals them.

use super::{Observed, World, WorldEvent};
use crate::hardware::corruption::Corruption;
use crate::hardware::disk::{Crash, DiskFault, Moment};
use crate::hardware::host::{Host, StartError};
use crate::hardware::net::{Cut, FrameRoute};
use crate::params::quorums::voter;
use crate::record::timeline::{EventKind, TimelineEvent};
use crate::record::trace::Traced;
use crate::record::{Violation, name};
use crate::world::script::{Intervention, ScriptAction};
use base::{NodeId, Time};
use consensus::quorum::Quorum;
use core::time::Duration;
use journal::memory::CrashLosses;
use node::event::{Event, Member};

impl World {
    /// A node starts on what its disk holds. With a limit it crashes again
    /// after so many disk operations, if it needs as many.
    pub(crate) fn start(&mut self, node: usize, limit: Option<u64>) {
        let now = self.now;
        let seed = self.prng.next();
        let host = self.host_mut(node);
        if host.lane.is_some() || host.wiped {
            return;
        }
        let before = host.id;
        match host.boot(now, seed, limit) {
            Ok((id, report)) => {
                if before != id && before != NodeId::ZERO {
                    host.since = now;
                }
                let process = host.process;
                let CrashLosses { lost, torn } = core::mem::take(&mut host.disk.crash_losses);
                let misread = host.misread;
                self.counts.lost_tails += u64::from(lost > 0 && torn == 0);
                self.counts.torn_tails += u64::from(torn > 0);
                self.counts.misreads += u64::from(misread);
                let host = self.host_mut(node);
                if misread {
                    host.checkpoints.on_misread();
                }
                let found = host.checkpoints.on_start(&report).filter(|_| !misread);
                self.violations.extend(found);
                self.nodes.remove(&before);
                self.nodes.insert(id, node);
                self.record_event(EventKind::Start, node, || report.clone());
                self.trace.add(now, Traced::Start, &[node as u64, process], || {
                    format!("start {} incarnation {process}: {report}", name(node))
                });
                self.sockets(node, true);
                self.wake(node);
            }
            Err(StartError::Crashed) => {
                self.counts.in_recovery += 1;
                let crash = if self.prng.chance(1, 2) { Crash::Kill } else { Crash::Power };
                let mut prng = self.prng.fork();
                self.host_mut(node).crash(crash, &mut prng);
                self.record_event(EventKind::Crash, node, || {
                    "crashes while it reads its log".into()
                });
                self.trace.add(now, Traced::CrashInRecovery, &[node as u64], || {
                    format!("crash {} in recovery", name(node))
                });
            }
            // A later restart can read the disk.
            Err(StartError::Misread(why)) => {
                self.counts.misreads += 1;
                self.record_event(EventKind::Disk, node, || format!("does not start: {why}"));
                self.trace.add(now, Traced::ReadErrorAtStart, &[node as u64], || {
                    format!("start {node} not: {why}")
                });
            }
            // A later restart succeeds once there is free space.
            Err(StartError::NoSpace(why)) => {
                self.counts.no_start += 1;
                self.record_event(EventKind::Disk, node, || format!("does not start: {why}"));
                self.trace.add(now, Traced::NoSpaceAtStart, &[node as u64], || {
                    format!("start {node} not: {why}")
                });
            }
            Err(StartError::Error(why)) => {
                self.violations
                    .push(Violation::new("start", format!("{} does not start: {why}", name(node))));
            }
        }
    }

    /// A node crashes.
    pub(crate) fn crash(&mut self, node: usize, crash: Crash, moment: Moment) {
        self.record_step(|| {
            ScriptAction::Intervention(Intervention::Crash { node, crash, moment })
        });
        if moment == Moment::Now {
            self.crash_now(node, crash);
        } else {
            self.host_mut(node).pending_crash = Some((crash, moment));
        }
    }

    /// A process stops for a while, like one that swaps.
    pub(crate) fn pause(&mut self, node: usize, span: Duration) {
        self.record_step(|| ScriptAction::Intervention(Intervention::Pause { node, span }));
        self.counts.pauses += 1;
        let now = self.now;
        let until = self.now + span;
        self.timeline.add(|| TimelineEvent {
            end: Some(until),
            ..TimelineEvent::new(
                EventKind::Pause,
                now,
                Some(node),
                format!("is paused for {span:.1?}"),
            )
        });
        self.host_mut(node).paused = until;
        self.trace.add(self.now, Traced::Pause, &[node as u64, until.0], || {
            format!("pause {} for {span:.1?}", name(node))
        });
    }

    /// Begins a graceful shutdown. The node reports when it may be stopped.
    pub(crate) fn leave(&mut self, node: usize) {
        self.record_step(|| ScriptAction::Intervention(Intervention::Leave { node }));
        self.trace.add(self.now, Traced::FreeDiskOrLeave, &[node as u64], || {
            format!("leave {}", name(node))
        });
        self.deliver(node, Event::Leave);
    }

    /// A node's clock jumps ahead.
    pub(crate) fn jump(&mut self, node: usize, span: Duration) {
        self.record_step(|| ScriptAction::Intervention(Intervention::Jump { node, span }));
        self.counts.jumps += 1;
        self.host_mut(node).jump(span);
        self.record_event(EventKind::Note, node, || format!("its clock jumps ahead by {span:.1?}"));
        self.trace.add(self.now, Traced::ClockJump, &[node as u64], || {
            format!("jump  {node} by {span:.1?}")
        });
        self.arm(node);
    }

    /// A node's disk is slow or hangs for a while.
    pub(crate) fn degrade_disk(&mut self, node: usize, disk_fault: DiskFault, span: Duration) {
        self.record_step(|| {
            ScriptAction::Intervention(Intervention::DegradeDisk { node, disk_fault, span })
        });
        let now = self.now;
        let until = self.now + span;
        let (count, content) = match disk_fault {
            DiskFault::Slow => (&mut self.counts.slow_disks, "its disk is slow"),
            DiskFault::Hung => (&mut self.counts.hung_disks, "its disk hangs"),
        };
        *count += 1;
        self.timeline.add(|| TimelineEvent {
            end: Some(until),
            ..TimelineEvent::new(
                EventKind::Disk,
                now,
                Some(node),
                format!("{content} for {span:.1?}"),
            )
        });
        self.host_mut(node).disk.degrade_disk(disk_fault, until);
        self.trace.add(now, Traced::DegradeDisk, &[node as u64, until.0], || {
            format!("disk  {node} {content}")
        });
    }

    /// A read fails when this node starts the next time.
    pub(crate) fn misread(&mut self, node: usize, after: u64) {
        self.record_step(|| ScriptAction::Intervention(Intervention::Misread { node, after }));
        self.host_mut(node).disk.misread(after);
    }

    /// Destroys a node's disk and crashes the node; returns whether it did. To stay within the guarantees, that
    /// happens only after the metadata group has recorded its incarnation, after every other node that has lost a disk
    /// is ready again, and while enough others are up.
    pub(crate) fn lose(&mut self, node: usize) -> bool {
        let others: Vec<usize> = self.up().into_iter().filter(|it| *it != node).collect();
        let id = self.host(node).id;
        let known = others.iter().any(|it| {
            self.host(*it).lane.as_ref().is_some_and(|lane| lane.incarnation(id).is_some())
        });
        let free = (0..self.size()).all(|it| it == node || self.host(it).lost_as.is_none());
        if !known || !free || !self.may_lose_data(node) || others.len() * 2 <= self.size() {
            return false;
        }
        self.record_step(|| ScriptAction::Intervention(Intervention::Lose { node }));
        self.host_mut(node).lost_as = Some(id);
        self.invariants.on_disk_lost(id);
        self.counts.losses += 1;
        self.record_event(EventKind::Disk, node, || {
            "its disk is lost, with all that it held".into()
        });
        self.crash_now(node, Crash::Power);
        self.host_mut(node).lose_disk();
        self.trace.add(self.now, Traced::LoseDisk, &[node as u64], || {
            format!("lose  the disk of {}", name(node))
        });
        true
    }

    /// Wipes the machine of a removed member. It stays off until a new member joins there.
    pub(super) fn wipe(&mut self, node: usize) {
        self.crash_now(node, Crash::Kill);
        let id = self.host(node).id;
        self.nodes.remove(&id);
        let host = self.host_mut(node);
        host.lose_disk();
        host.wiped = true;
        self.counts.removals += 1;
        self.record_event(EventKind::Note, node, || {
            "is no member any more: its machine is wiped".into()
        });
        self.trace.add(self.now, Traced::Wipe, &[node as u64], || format!("wipe  {}", name(node)));
        self.observed.push(Observed::Removed { node });
    }

    /// A new node starts on an empty machine, let in under this id.
    pub(crate) fn join(&mut self, node: usize, id: NodeId, members: &[Member]) {
        let now = self.now;
        let cluster = self.host(0).cluster;
        self.host_mut(node).join(now, (cluster, id), members);
        self.trace.add(now, Traced::Join, &[node as u64, id.0], || {
            format!("join  {} as {id}", name(node))
        });
        self.start(node, None);
    }

    /// Corrupts the disk of a node that is down.
    pub(crate) fn corrupt(&mut self, node: usize, corruption: Corruption) {
        self.record_step(|| {
            ScriptAction::Intervention(Intervention::Corruption { node, corruption })
        });
        let mut prng = self.prng.fork();
        let allowed = matches!(corruption, Corruption::Newest | Corruption::Older)
            || self.may_lose_data(node);
        let host = self.host_mut(node);
        if host.lane.is_some() || host.is_rejoining() || !allowed {
            return;
        }
        let what = match corruption {
            Corruption::Log => host.checkpoints.corrupt_log(&mut host.disk, &mut prng),
            Corruption::Tail => host.checkpoints.lose_tail(&mut host.disk, &mut prng),
            _ => host
                .checkpoints
                .corrupt(&mut host.disk, corruption, &mut prng)
                .map(|it| it.join(" ")),
        };
        let Some(what) = what else { return };
        *match corruption {
            Corruption::Log => &mut self.counts.corrupted_logs,
            Corruption::Tail => &mut self.counts.lost_ends,
            Corruption::Newest | Corruption::Older | Corruption::Both => {
                &mut self.counts.corrupted_checkpoints
            }
        } += 1;
        let content = || format!("disk  {} {corruption:?} {what}", name(node));
        self.record_event(EventKind::Disk, node, content);
        self.trace.add(self.now, Traced::Corrupt, &[node as u64], content);
    }

    /// Whether a quorum remains without this node, the nodes that lost data, and those that were never voters.
    pub(super) fn may_lose_data(&self, node: usize) -> bool {
        let lost_data = |it: &usize| {
            let Host { checkpoints, disk, lost_as, .. } = self.host(*it);
            checkpoints.lost_data || checkpoints.rolled_back || !disk.votes() || lost_as.is_some()
        };
        let healthy: Vec<NodeId> =
            (0..self.size()).filter(|it| *it != node && !lost_data(it)).map(voter).collect();
        self.params.faults.excess_corruption
            || self.params.voters.are_enough(Quorum::Lead, |id| healthy.contains(&id))
    }

    /// A node's disk is full, up to so many bytes, until it is freed.
    pub(crate) fn fill(&mut self, node: usize, rest: u64) {
        self.record_step(|| ScriptAction::Intervention(Intervention::Fill { node, rest }));
        self.counts.fills += 1;
        self.host_mut(node).disk.fill(rest);
        self.record_event(EventKind::Disk, node, || "its disk is full".into());
        self.trace.add(self.now, Traced::FillDisk, &[node as u64, rest], || {
            format!("full  {}", name(node))
        });
    }

    /// Removes the space limit of a node's disk.
    pub(crate) fn free(&mut self, node: usize) {
        self.record_step(|| ScriptAction::Intervention(Intervention::Free { node }));
        self.host_mut(node).disk.free();
        self.record_event(EventKind::Disk, node, || "its disk has free space again".into());
        self.trace.add(self.now, Traced::FreeDiskOrLeave, &[node as u64], || {
            format!("free  {}", name(node))
        });
    }

    /// Starts a network fault and returns the id with which to end it.
    pub(crate) fn cut(&mut self, cut: Cut) -> u64 {
        let name = self.number();
        self.cut_as(name, cut);
        name
    }

    fn cut_as(&mut self, name: u64, cut: Cut) {
        assert!(self.healed_at.is_none(), "a partition after the faults ended: {cut:?}");
        self.record_step(|| ScriptAction::Intervention(Intervention::Cut { name, cut }));
        self.trace.add(self.now, Traced::Cut, &[name], || format!("cut   {cut:?}"));
        let now = self.now;
        self.timeline.add(|| {
            let (node, to, content) = match cut {
                Cut::Isolate(node) => (node, None, "is cut off from all others".into()),
                Cut::OneWay(from, to) => {
                    (from, Some(to), "nothing gets through in this direction".into())
                }
                Cut::Flap(one, other, _) | Cut::Slow(one, other, _) => {
                    (one, Some(other), cut.to_string())
                }
                Cut::Links(_) => (cut.nodes().first().copied().unwrap_or(0), None, cut.to_string()),
            };
            TimelineEvent {
                to,
                term: name,
                ..TimelineEvent::new(EventKind::Cut, now, Some(node), content)
            }
        });
        self.net.cut(name, cut);
    }

    /// Performs a scripted action. The operator handles those that are requests to a node.
    pub(crate) fn act(&mut self, intervention: &Intervention) {
        match *intervention {
            Intervention::Crash { node, crash, moment } => self.crash(node, crash, moment),
            Intervention::Start { node, limit } => {
                self.record_step(|| ScriptAction::Intervention(intervention.clone()));
                self.counts.restarts += 1;
                self.start(node, limit);
            }
            Intervention::Pause { node, span } => self.pause(node, span),
            Intervention::Jump { node, span } => self.jump(node, span),
            Intervention::DegradeDisk { node, disk_fault, span } => {
                self.degrade_disk(node, disk_fault, span)
            }
            Intervention::Misread { node, after } => self.misread(node, after),
            Intervention::Cut { name, cut } => {
                self.counts.isolations += 1;
                self.cut_as(name, cut);
            }
            Intervention::Mend { name } => self.mend(name),
            Intervention::HangUp { one, other, class, notified } => {
                self.hang_up_between((one, other), class, notified);
            }
            Intervention::Fill { node, rest } => self.fill(node, rest),
            Intervention::Free { node } => self.free(node),
            Intervention::Lose { node } => {
                self.lose(node);
            }
            Intervention::CopyDisk { node } => {
                self.copy_disk(node);
            }
            Intervention::RollBack { node } => {
                self.roll_back(node);
            }
            Intervention::Corruption { node, corruption } => self.corrupt(node, corruption),
            Intervention::Leave { node } => self.leave(node),
            Intervention::Move { .. } | Intervention::Backup { .. } | Intervention::Heal => {}
        }
    }

    /// Ends a cut.
    pub(crate) fn mend(&mut self, name: u64) {
        self.record_step(|| ScriptAction::Intervention(Intervention::Mend { name }));
        let now = self.now;
        self.timeline.add(|| TimelineEvent {
            term: name,
            ..TimelineEvent::new(EventKind::Cut, now, None, "mended".into())
        });
        self.net.mend(name);
    }

    /// No more faults: everything runs, everything arrives.
    pub(crate) fn heal(&mut self) {
        self.record_step(|| ScriptAction::Intervention(Intervention::Heal));
        self.trace.add(self.now, Traced::Heal, &[], || "heal".into());
        let now = self.now;
        self.timeline.add(|| {
            TimelineEvent::new(EventKind::Note, now, None, "no more faults: recovery begins".into())
        });
        self.net.heal();
        self.params.faults.notice = 10_000;
        self.healed_at = Some(now);
        if let Some(tcp) = &mut self.tcp {
            tcp.heal();
            self.close_dead(|_| true);
            self.resume_all();
        }
        for node in 0..self.size() {
            let host = self.host_mut(node);
            // The next turn of a paused node is queued for the end of a pause.
            host.awake &= host.paused == Time::ZERO;
            host.paused = Time::ZERO;
            host.pending_crash = None;
            host.disk.heal();
            if host.halted {
                self.crash_now(node, Crash::Kill);
            }
            self.start(node, None);
            self.wake(node);
        }
    }

    /// A process is killed, and another one starts at once.
    pub(crate) fn restart(&mut self, node: usize) {
        self.crash_now(node, Crash::Kill);
        self.start(node, None);
    }

    /// Kills a process whose lane has halted. After healing, also restarts it, because the fault injector no longer
    /// does.
    pub(super) fn replace(&mut self, node: usize) {
        self.crash_now(node, Crash::Kill);
        if self.healed_at.is_some() {
            self.start(node, None);
        }
    }

    pub(super) fn crash_now(&mut self, node: usize, crash: Crash) {
        let mut prng = self.prng.fork();
        let host = self.host_mut(node);
        if host.lane.is_none() {
            return;
        }
        host.crash(crash, &mut prng);
        match crash {
            Crash::Kill => self.counts.kills += 1,
            Crash::Power => self.counts.power_losses += 1,
        }
        let (kind, content) = match crash {
            Crash::Kill => (EventKind::Crash, "is killed: the disk keeps what was written"),
            Crash::Power => (EventKind::Power, "loses its power: what was not synced may be gone"),
        };
        self.record_event(kind, node, || content.into());
        self.trace.add(self.now, Traced::Crash, &[node as u64], || {
            format!("crash {} {crash:?}", name(node))
        });
        self.observed.push(Observed::Down { node });
        self.sockets(node, false);
    }

    /// Breaks a connection. Each end may be notified of the break and of the reconnect.
    pub(super) fn hang_up(&mut self, route: &FrameRoute) {
        self.net.end(self.now, route);
        for (node, peer) in [(route.from, route.to), (route.to, route.from)] {
            if self.prng.chance(self.params.faults.notice, 10_000) {
                let wait = self.prng.span(Duration::ZERO, Duration::from_millis(5));
                self.queue(wait, WorldEvent::Link { node, peer, up: false });
                let again = wait + self.prng.span(Duration::ZERO, Duration::from_millis(20));
                self.queue(again, WorldEvent::Link { node, peer, up: true });
            }
        }
    }

    /// The others may hear that a node's sockets are open or closed; a node that
    /// starts may hear of them.
    fn sockets(&mut self, node: usize, up: bool) {
        match (self.tcp.is_some(), up) {
            (true, true) => return self.dial_peers(node),
            (true, false) => return self.close_connections(node),
            _ => {}
        }
        for peer in (0..self.size()).filter(|peer| *peer != node) {
            for (notified, of) in [(peer, node), (node, peer)] {
                let there =
                    self.host(notified).lane.is_some() && (!up || self.host(of).lane.is_some());
                if there && self.prng.chance(self.params.faults.notice, 10_000) {
                    let wait = self.prng.span(Duration::ZERO, Duration::from_millis(5));
                    self.queue(wait, WorldEvent::Link { node: notified, peer: of, up });
                }
            }
        }
    }
}
