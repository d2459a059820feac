//! Injects faults into the world, and ends them.

pub(super) mod ex_members;
mod rollback;

use super::World;
use super::script::{Intervention, ScriptAction};
use crate::hardware::corruption::Corruption;
use crate::hardware::disk::{Crash, DiskFault, Moment};
use crate::hardware::host::Host;
use crate::hardware::net::Cut;
use crate::hardware::tcp::NotifiedEnds;
use crate::params::quorums::voter;
use crate::params::{Encryption, Theme};
use crate::record::name;
use crate::record::timeline::{EventKind, TimelineEvent};
use crate::record::trace::Traced;
use base::{NodeId, Time};
use core::time::Duration;
use node::event::{Class, Event};

/// The interface for injecting faults. Each fault is recorded, so that the run can be replayed from
/// a script.
pub(crate) struct Faults<'a> {
    world: &'a mut World,
}

impl World {
    pub(crate) const fn faults(&mut self) -> Faults<'_> {
        Faults { world: self }
    }
}

impl Faults<'_> {
    fn record(&mut self, intervention: Intervention) {
        self.world.record_step(|| ScriptAction::Intervention(intervention));
    }

    /// Crashes a node, either now or at the given moment.
    pub(crate) fn crash(&mut self, node: usize, crash: Crash, moment: Moment) {
        self.record(Intervention::Crash { node, crash, moment });
        if moment == Moment::Now {
            self.world.crash_now(node, crash);
        } else {
            self.world.hosts.at_mut(node).pending_crash = Some((crash, moment));
        }
    }

    /// Pauses a process for `span`, as heavy swapping would.
    pub(crate) fn pause(&mut self, node: usize, span: Duration) {
        self.record(Intervention::Pause { node, span });
        self.world.counts.pauses += 1;
        let now = self.world.now();
        let until = self.world.now() + span;
        self.world.recorder.timeline.add(|| TimelineEvent {
            end: Some(until),
            ..TimelineEvent::new(
                EventKind::Pause,
                now,
                Some(node),
                format!("is paused for {span:.1?}"),
            )
        });
        self.world.hosts.at_mut(node).paused = until;
        self.world.trace(Traced::Pause, &[node as u64, until.0], || {
            format!("pause {} for {span:.1?}", name(node))
        });
    }

    /// Starts a graceful shutdown. The node reports when it can be stopped.
    pub(crate) fn leave(&mut self, node: usize) {
        self.record(Intervention::Leave { node });
        self.world
            .trace(Traced::FreeDiskOrLeave, &[node as u64], || format!("leave {}", name(node)));
        self.world.deliver(node, Event::Leave);
    }

    /// Moves a node's clock forward by `span`.
    pub(crate) fn jump(&mut self, node: usize, span: Duration) {
        self.record(Intervention::Jump { node, span });
        self.world.counts.jumps += 1;
        self.world.hosts.at_mut(node).jump(span);
        self.world
            .record_event(EventKind::Note, node, || format!("clock jumps forward by {span:.1?}"));
        self.world.trace(Traced::ClockJump, &[node as u64], || {
            format!("jump  {} by {span:.1?}", name(node))
        });
        self.world.hosts.arm(&mut self.world.scheduler, node);
    }

    /// Makes a node's disk slow or unresponsive for `span`.
    pub(crate) fn degrade_disk(&mut self, node: usize, disk_fault: DiskFault, span: Duration) {
        self.record(Intervention::DegradeDisk { node, disk_fault, span });
        let now = self.world.now();
        let until = self.world.now() + span;
        let (count, content) = match disk_fault {
            DiskFault::Slow => (&mut self.world.counts.slow_disks, "disk is slow"),
            DiskFault::Hung => (&mut self.world.counts.hung_disks, "disk hangs"),
        };
        *count += 1;
        self.world.recorder.timeline.add(|| TimelineEvent {
            end: Some(until),
            ..TimelineEvent::new(
                EventKind::Disk,
                now,
                Some(node),
                format!("{content} for {span:.1?}"),
            )
        });
        self.world.hosts.at_mut(node).disk.degrade_disk(disk_fault, until);
        self.world.trace(Traced::DegradeDisk, &[node as u64, until.0], || {
            format!("disk  {}: {content}", name(node))
        });
    }

    /// Makes a disk read fail during the node's next startup, after `after` successful reads.
    pub(crate) fn misread(&mut self, node: usize, after: u64) {
        self.record(Intervention::Misread { node, after });
        self.world.hosts.at_mut(node).disk.misread(after);
    }

    /// Like [`Self::lose`], but notes a refusal in the timeline.
    pub(crate) fn lose_or_explain(&mut self, node: usize) {
        if !self.lose(node) {
            self.world.record_event(EventKind::Note, node, || {
                "cannot be wiped now, because the cluster might not survive it. A healthy majority \
                 must remain, and any earlier replacement must have finished"
                    .into()
            });
        }
    }

    /// Destroys a node's disk and crashes the node. Returns false, and does nothing, if the cluster
    /// is not guaranteed to survive the loss.
    ///
    /// The loss is only allowed if the metadata group has recorded the disk's incarnation, every
    /// other node that lost a disk is ready again, and a majority of nodes remains up.
    pub(crate) fn lose(&mut self, node: usize) -> bool {
        let others: Vec<usize> = self.world.up().into_iter().filter(|it| *it != node).collect();
        let id = self.world.hosts.at(node).id;
        let known = others.iter().any(|it| {
            self.world
                .hosts
                .at(*it)
                .lane
                .as_ref()
                .is_some_and(|lane| lane.incarnation(id).is_some())
        });
        let free = (0..self.world.size())
            .all(|it| it == node || self.world.hosts.at(it).lost_as.is_none());
        if !known || !free || !self.may_lose_data(node) || others.len() * 2 <= self.world.size() {
            return false;
        }
        self.record(Intervention::Lose { node });
        self.world.hosts.at_mut(node).lost_as = Some(id);
        self.world.invariants.on_disk_lost(id);
        self.world.counts.losses += 1;
        self.world.record_event(EventKind::Disk, node, || "disk is lost with all its data".into());
        self.world.crash_now(node, Crash::Power);
        self.world.lose_disk(node);
        self.world
            .trace(Traced::LoseDisk, &[node as u64], || format!("lose  disk of {}", name(node)));
        true
    }

    /// Corrupts the disk of a node that is down.
    pub(crate) fn corrupt(&mut self, node: usize, corruption: Corruption) {
        self.record(Intervention::Corruption { node, corruption });
        let mut prng = self.world.scheduler.prng.fork();
        let allowed = matches!(
            corruption,
            Corruption::Newest | Corruption::Older | Corruption::ShardsMissing
        ) || self.may_lose_data(node);
        // Don't move encrypted files away. They would be unreadable if the keys were rotated in the
        // meantime.
        let allowed = allowed
            && (corruption != Corruption::ShardsMissing
                || self.world.params.encryption == Encryption::Never);
        let host = self.world.hosts.at_mut(node);
        if host.lane.is_some() || host.is_rejoining() || !allowed {
            return;
        }
        let what = match corruption {
            Corruption::Log => host.checkpoints.corrupt_log(&mut host.disk, &mut prng),
            Corruption::Tail => host.checkpoints.lose_tail(&mut host.disk, &mut prng),
            Corruption::ShardsMissing => {
                host.checkpoints.move_shards_away(&mut host.disk, &mut prng)
            }
            Corruption::Shards => host.checkpoints.corrupt_shards(&mut host.disk, &mut prng),
            Corruption::WithoutFallback => {
                host.checkpoints.corrupt_without_fallback(&mut host.disk, &mut prng)
            }
            _ => host
                .checkpoints
                .corrupt(&mut host.disk, corruption, &mut prng)
                .map(|it| it.join(" ")),
        };
        let Some(what) = what else { return };
        *match corruption {
            Corruption::Log => &mut self.world.counts.corrupted_logs,
            Corruption::Tail => &mut self.world.counts.lost_ends,
            Corruption::Newest
            | Corruption::Older
            | Corruption::Both
            | Corruption::Shards
            | Corruption::ShardsMissing
            | Corruption::WithoutFallback => &mut self.world.counts.corrupted_checkpoints,
        } += 1;
        self.world.record_event(EventKind::Disk, node, || format!("{corruption}: {what}"));
        let content = || format!("disk  {} {corruption}: {what}", name(node));
        self.world.trace(Traced::Corrupt, &[node as u64], content);
    }

    /// Returns true if a quorum remains without this node, not counting nodes that have lost data
    /// or were never voters.
    fn may_lose_data(&self, node: usize) -> bool {
        let lost_data = |it: &usize| {
            let Host { checkpoints, disk, lost_as, .. } = self.world.hosts.at(*it);
            checkpoints.lost_data || checkpoints.rolled_back || !disk.votes() || lost_as.is_some()
        };
        let healthy: Vec<NodeId> =
            (0..self.world.size()).filter(|it| *it != node && !lost_data(it)).map(voter).collect();
        if self.world.params.theme == Theme::ShardDamage {
            // Any two nodes may form a majority of some shard, so only one node may lose data at a
            // time.
            return healthy.len() + 1 == self.world.size();
        }
        self.world.params.faults.excess_corruption
            || self.world.params.voters.is_quorum(|id| healthy.contains(&id))
    }

    /// Fills a node's disk, leaving `rest` bytes free, until [`Self::free`] is called.
    pub(crate) fn fill(&mut self, node: usize, rest: u64) {
        self.record(Intervention::Fill { node, rest });
        self.world.counts.fills += 1;
        self.world.hosts.at_mut(node).disk.fill(rest);
        self.world.record_event(EventKind::Disk, node, || "disk is full".into());
        self.world
            .trace(Traced::FillDisk, &[node as u64, rest], || format!("full  {}", name(node)));
    }

    /// Removes the space limit from a node's disk.
    pub(crate) fn free(&mut self, node: usize) {
        self.record(Intervention::Free { node });
        self.world.hosts.at_mut(node).disk.free();
        self.world.record_event(EventKind::Disk, node, || "disk has free space again".into());
        self.world
            .trace(Traced::FreeDiskOrLeave, &[node as u64], || format!("free  {}", name(node)));
    }

    /// Breaks the connections between two nodes, either for one traffic class or for all.
    pub(crate) fn hang_up(
        &mut self,
        one: usize,
        other: usize,
        class: Option<Class>,
        notified: NotifiedEnds,
    ) {
        self.record(Intervention::HangUp { one, other, class, notified });
        if let Some(mut connections) = self.world.connections() {
            connections.hang_up(one, other, class, notified);
        }
    }

    /// Starts a network fault, and returns an ID to pass to [`Self::heal_one`].
    pub(crate) fn cut(&mut self, cut: Cut) -> u64 {
        let name = self.world.number();
        self.cut_as(name, cut);
        name
    }

    fn cut_as(&mut self, name: u64, cut: Cut) {
        assert!(
            self.world.scheduler.healed_at.is_none(),
            "network fault after the fault phase has ended: {cut}"
        );
        self.record(Intervention::Cut { name, cut });
        self.world.trace(Traced::Cut, &[name], || format!("cut   {cut}"));
        let now = self.world.now();
        self.world.recorder.timeline.add(|| {
            let (node, to, content) = match cut {
                Cut::Isolate(node) => (node, None, "is isolated from all other nodes".into()),
                Cut::OneWay(from, to) => {
                    (from, Some(to), "messages in this direction are dropped".into())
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
        self.world.network.net.cut(name, cut);
    }

    /// Performs a scripted action. Leadership transfers and backups are left to the operator
    /// workload.
    pub(crate) fn act(&mut self, intervention: &Intervention) {
        match *intervention {
            Intervention::Crash { node, crash, moment } => self.crash(node, crash, moment),
            Intervention::Start { node, limit } => {
                self.record(intervention.clone());
                self.world.counts.restarts += 1;
                self.world.start(node, limit);
            }
            Intervention::Pause { node, span } => self.pause(node, span),
            Intervention::Jump { node, span } => self.jump(node, span),
            Intervention::DegradeDisk { node, disk_fault, span } => {
                self.degrade_disk(node, disk_fault, span)
            }
            Intervention::Misread { node, after } => self.misread(node, after),
            Intervention::Cut { name, cut } => {
                self.world.counts.isolations += 1;
                self.cut_as(name, cut);
            }
            Intervention::HealOne { name } => self.heal_one(name),
            Intervention::HangUp { one, other, class, notified } => {
                self.hang_up(one, other, class, notified);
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

    /// Ends a network fault.
    pub(crate) fn heal_one(&mut self, name: u64) {
        self.record(Intervention::HealOne { name });
        let now = self.world.now();
        self.world.recorder.timeline.add(|| TimelineEvent {
            term: name,
            ..TimelineEvent::new(EventKind::Cut, now, None, "network fault ends".into())
        });
        self.world.network.net.heal_one(name);
    }

    /// Ends the fault phase: heals the network, clears disk faults and pauses, and restarts every
    /// node that is down.
    pub(crate) fn heal(&mut self) {
        self.record(Intervention::Heal);
        self.world.trace(Traced::Heal, &[], || "heal".into());
        let now = self.world.now();
        self.world.recorder.timeline.add(|| {
            TimelineEvent::new(
                EventKind::Note,
                now,
                None,
                "all faults end, and recovery begins".into(),
            )
        });
        self.world.network.net.heal();
        self.world.params.faults.notice = 10_000;
        self.world.scheduler.healed_at = Some(now);
        if let Some(mut connections) = self.world.connections() {
            connections.heal();
        }
        for node in 0..self.world.size() {
            let host = self.world.hosts.at_mut(node);
            // A paused node's next turn is scheduled for the end of its pause, so a new turn must
            // be scheduled.
            host.awake &= host.paused == Time::ZERO;
            host.paused = Time::ZERO;
            host.pending_crash = None;
            host.disk.heal();
            if host.halted {
                self.world.crash_now(node, Crash::Kill);
            }
            self.world.start(node, None);
            self.world.hosts.wake(&mut self.world.scheduler, node);
        }
    }
}
