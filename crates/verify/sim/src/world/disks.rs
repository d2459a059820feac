//! Runs the disk operations issued by the log and by background jobs.

use super::hosts::Hosts;
use super::recorder::Recorder;
use super::scheduler::{DiskEvent, DiskIssuer, DiskOutcome, Scheduler, WorldEvent};
use crate::hardware::disk::{Moment, PendingDiskOp, SimDisk};
use crate::record::counts::Counts;
use crate::record::describe::traffic;
use crate::record::name;
use crate::record::timeline::{EventKind, TimelineEvent};
use crate::record::trace::Traced;
use base::Time;
use core::time::Duration;
use journal::disk::{DiskDone, DiskOp};
use node::event::Event;
use node::job::Job;

/// How often an operation on a hung disk checks whether the disk has recovered.
const HUNG_POLL: Duration = Duration::from_millis(10);

/// A view of the world that drives the disks of all machines.
pub(super) struct Disks<'a> {
    pub(super) scheduler: &'a mut Scheduler,
    pub(super) hosts: &'a mut Hosts,
    pub(super) recorder: &'a mut Recorder,
    pub(super) counts: &'a mut Counts,
}

impl Disks<'_> {
    /// Adds a background job to the round-robin queue.
    pub(super) fn schedule_job(&mut self, node: usize, process: u64, work: Job) {
        let jobs = &mut self.hosts.at_mut(node).jobs;
        jobs.push_back(work);
        if jobs.len() == 1 {
            self.work(node, process);
        }
    }

    /// Starts the next disk operation of the first job in the queue. Jobs with no operations left
    /// are completed.
    fn work(&mut self, node: usize, process: u64) {
        while let Some(mut job) = self.hosts.at_mut(node).jobs.pop_front() {
            if let Some(op) = job.next_op() {
                self.hosts.at_mut(node).jobs.push_front(job);
                return self.begin(node, process, op, DiskIssuer::Job);
            }
            self.counts.jobs += 1;
            self.hosts.deliver(self.scheduler, node, Event::JobDone(job.finish()));
        }
    }

    pub(super) fn begin(&mut self, node: usize, process: u64, op: DiskOp, issuer: DiskIssuer) {
        self.counts.disk_ops += 1;
        let now = self.scheduler.now();
        let mut prng = self.scheduler.prng.fork();
        let host = self.hosts.at_mut(node);
        let reads = matches!(op, DiskOp::Read { .. });
        let begun = host.disk.begin(op, now, &mut prng);
        let op_id = begun.op_id;
        if begun.fails {
            let failed =
                if reads { &mut self.counts.bad_reads } else { &mut self.counts.bad_syncs };
            *failed += 1;
        }
        let host = self.hosts.at_mut(node);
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
            let soon = prng.span(Duration::ZERO, begun.responded);
            self.scheduler.queue(soon, WorldEvent::Crash { node, process, crash });
        }
        if let Some((crash, _)) = switch {
            self.counts.in_checkpoint_switch += 1;
            let soon = begun.responded + prng.span(Duration::ZERO, begun.responded);
            self.scheduler.queue(soon, WorldEvent::Crash { node, process, crash });
        }
        let event = DiskEvent { node, process, op_id, disk_outcome, issuer, begun: now };
        self.scheduler.queue(begun.responded, WorldEvent::Disk(event));
        if let Some(late) = begun.lie.filter(|_| disk_outcome == DiskOutcome::Lie) {
            self.scheduler.queue(late, WorldEvent::Sync { node, op_id });
        }
    }

    pub(super) fn on_done(&mut self, event: DiskEvent) {
        let DiskEvent { node, process, op_id, disk_outcome, issuer, begun } = event;
        if self.hosts.at(node).process != process {
            return;
        }
        if self.hosts.at(node).disk.hangs(self.scheduler.now()) {
            return self.scheduler.queue(HUNG_POLL, WorldEvent::Disk(event));
        }
        // A slow operation that started during the fault phase must not fail after that phase has
        // ended.
        let disk_outcome =
            if self.scheduler.healed_at.is_some() && disk_outcome == DiskOutcome::Failed {
                DiskOutcome::Completed
            } else {
                disk_outcome
            };
        self.record_disk_op(node, disk_outcome, issuer, begun);
        let disk: &mut SimDisk = &mut self.hosts.at_mut(node).disk;
        let done = match disk_outcome {
            DiskOutcome::Completed => disk.finish(op_id),
            DiskOutcome::Lie => DiskDone::Synced,
            DiskOutcome::Failed => disk.fail(op_id),
        };
        if issuer == DiskIssuer::Log {
            self.recorder.trace.add(
                self.scheduler.now(),
                Traced::LogDiskDone,
                &[node as u64],
                || format!("disk  {} {}", name(node), traffic::disk_result(&done)),
            );
            return self.hosts.deliver(self.scheduler, node, Event::Disk(done));
        }
        self.recorder.trace.add(self.scheduler.now(), Traced::JobDiskDone, &[node as u64], || {
            format!("work  {}", name(node))
        });
        let jobs = &mut self.hosts.at_mut(node).jobs;
        if let Some(mut job) = jobs.pop_front() {
            job.on_done(done);
            jobs.push_back(job);
        }
        self.work(node, process);
    }

    fn record_disk_op(
        &mut self,
        node: usize,
        disk_outcome: DiskOutcome,
        issuer: DiskIssuer,
        begun: Time,
    ) {
        let now = self.scheduler.now();
        if issuer == DiskIssuer::Log {
            let content = match disk_outcome {
                DiskOutcome::Completed => "log synced to disk",
                DiskOutcome::Lie => "sync acknowledged before the data is durable",
                DiskOutcome::Failed => "disk operation failed",
            };
            self.recorder.timeline.add(|| TimelineEvent {
                end: Some(now),
                lost: disk_outcome != DiskOutcome::Completed,
                ..TimelineEvent::new(EventKind::Sync, begun, Some(node), content.into())
            });
        }
    }
}
