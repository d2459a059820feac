//! Starts and stops node processes.

use super::{Observed, World};
use crate::hardware::disk::Crash;
use crate::hardware::host::{StartError, local, to_world_time};
use crate::record::replicas::{ReplicaRole, ReplicaState};
use crate::record::timeline::EventKind;
use crate::record::trace::Traced;
use crate::record::{Violation, name};
use base::{GroupId, Index, NodeId};
use journal::memory::CrashLosses;
use node::event::Member;

impl World {
    /// Starts a node from the contents of its disk. If `limit` is set, the node crashes again if
    /// startup takes that many disk operations.
    pub(crate) fn start(&mut self, node: usize, limit: Option<u64>) {
        let now = self.now();
        let seed = self.scheduler.prng.next();
        let host = self.hosts.at_mut(node);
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
                let host = self.hosts.at_mut(node);
                if misread {
                    host.checkpoints.on_misread();
                }
                let found = host.checkpoints.on_start(&report).filter(|_| !misread);
                self.violations.extend(found);
                self.check_memory(node);
                self.hosts.nodes.remove(&before);
                self.hosts.nodes.insert(id, node);
                if let Some(recorder) = self.recorder.replicas.as_mut().filter(|_| before != id) {
                    // A node that starts under a new ID has discarded its data.
                    recorder.on_wiped(now, node);
                }
                self.record_replica(node);
                self.record_event(EventKind::Start, node, || report.clone());
                self.trace(Traced::Start, &[node as u64, process], || {
                    format!("start {} incarnation {process}: {report}", name(node))
                });
                match self.connections() {
                    Some(mut connections) => connections.dial_peers(node),
                    None => self.links().sockets(node, true),
                }
                self.hosts.wake(&mut self.scheduler, node);
            }
            Err(why) => self.on_start_error(node, why),
        }
    }

    fn on_start_error(&mut self, node: usize, why: StartError) {
        match why {
            StartError::Crashed => {
                self.counts.in_recovery += 1;
                let crash =
                    if self.scheduler.prng.chance(1, 2) { Crash::Kill } else { Crash::Power };
                let mut prng = self.scheduler.prng.fork();
                self.hosts.at_mut(node).crash(crash, &mut prng);
                self.record_event(EventKind::Crash, node, || {
                    "crashes while reading its log".into()
                });
                self.trace(Traced::CrashInRecovery, &[node as u64], || {
                    format!("crash {} in recovery", name(node))
                });
            }
            // The read error is transient, so a later restart can succeed.
            StartError::Misread(why) => {
                self.counts.misreads += 1;
                self.record_event(EventKind::Disk, node, || format!("fails to start: {why}"));
                self.trace(Traced::ReadErrorAtStart, &[node as u64], || {
                    format!("start {} failed: {why}", name(node))
                });
            }
            // A later restart succeeds once there is free space.
            StartError::NoSpace(why) => {
                self.counts.no_start += 1;
                self.record_event(EventKind::Disk, node, || format!("fails to start: {why}"));
                self.trace(Traced::NoSpaceAtStart, &[node as u64], || {
                    format!("start {} failed: {why}", name(node))
                });
            }
            StartError::Error(why) => {
                self.violations.push(Violation::new(
                    "start",
                    format!("{} failed to start: {why}", name(node)),
                ));
            }
        }
    }

    /// Starts a new member with the given ID on an empty machine.
    pub(crate) fn join(&mut self, node: usize, id: NodeId, members: &[Member]) {
        let now = self.now();
        let cluster = self.hosts.at(0).cluster;
        self.hosts.at_mut(node).join(now, cluster, id, members);
        self.trace(Traced::Join, &[node as u64, id.0], || format!("join  {} as {id}", name(node)));
        self.start(node, None);
    }

    /// Writes a restored state of `default`, at index 1, to the disk of an initial member that has
    /// not started yet.
    pub(crate) fn restore(&mut self, node: usize, state: etcd::Machine) {
        let incarnation = self.scheduler.prng.next();
        self.hosts
            .at_mut(node)
            .restore(state, incarnation)
            .expect("restoring to an empty disk cannot fail");
        self.invariants.logs.on_restored(GroupId::DEFAULT, Index(1));
    }

    /// Stops a node and wipes its disk, even if the cluster cannot tolerate the loss.
    pub(crate) fn empty(&mut self, node: usize) {
        self.invariants.on_disk_lost(self.hosts.at(node).id);
        self.counts.losses += 1;
        self.crash_now(node, Crash::Kill);
        self.lose_disk(node);
        self.trace(Traced::LoseDisk, &[node as u64], || format!("wipe  {}", name(node)));
    }

    /// Kills a node's process and immediately starts a new one.
    pub(crate) fn restart(&mut self, node: usize) {
        self.crash_now(node, Crash::Kill);
        self.start(node, None);
    }

    /// Kills a process whose lane has halted. After the fault phase it also restarts the process,
    /// because the fault injector no longer does that.
    pub(super) fn replace(&mut self, node: usize) {
        self.crash_now(node, Crash::Kill);
        if self.scheduler.healed_at.is_some() {
            self.start(node, None);
        }
    }

    /// Wipes the machine of a removed member. The machine stays off until a new member joins on it.
    pub(crate) fn wipe(&mut self, node: usize) {
        self.crash_now(node, Crash::Kill);
        let id = self.hosts.at(node).id;
        self.hosts.nodes.remove(&id);
        self.lose_disk(node);
        self.hosts.at_mut(node).wiped = true;
        self.counts.removals += 1;
        self.record_event(EventKind::Note, node, || {
            "was removed from the cluster, and its disk is wiped".into()
        });
        self.trace(Traced::Wipe, &[node as u64], || format!("wipe  {}", name(node)));
        self.observed.push(Observed::Removed { node });
    }

    pub(super) fn crash_now(&mut self, node: usize, crash: Crash) {
        let mut prng = self.scheduler.prng.fork();
        let host = self.hosts.at_mut(node);
        if host.lane.is_none() {
            return;
        }
        host.crash(crash, &mut prng);
        if let Some(recorder) = &mut self.recorder.replicas {
            recorder.on_down(self.scheduler.now(), node);
        }
        match crash {
            Crash::Kill => self.counts.kills += 1,
            Crash::Power => self.counts.power_losses += 1,
        }
        let (kind, content) = match crash {
            Crash::Kill => {
                (EventKind::Crash, "is killed; unsynced writes survive in the page cache")
            }
            Crash::Power => (EventKind::Power, "loses power; unsynced writes may be lost"),
        };
        self.record_event(kind, node, || content.into());
        self.trace(Traced::Crash, &[node as u64], || format!("crash {} {content}", name(node)));
        self.observed.push(Observed::Down { node });
        match self.connections() {
            Some(mut connections) => connections.close_connections(node),
            None => self.links().sockets(node, false),
        }
    }

    /// Records the replica of the default keyspace on a running node, if replicas are captured.
    pub(super) fn record_replica(&mut self, node: usize) {
        let now = self.now();
        let host = self.hosts.at(node);
        let (Some(recorder), Some(lane)) = (&mut self.recorder.replicas, &host.lane) else {
            return;
        };
        let group = GroupId::DEFAULT;
        let Some(log) = lane.replica(group) else {
            let state = ReplicaState { role: ReplicaRole::NonVoting, ..ReplicaState::default() };
            return recorder.observe(now, node, state, None);
        };
        let status = log.status();
        let role = if status.leads {
            ReplicaRole::Leader
        } else if status.non_voting || !lane.members(group).is_some_and(|it| it.votes(host.id)) {
            ReplicaRole::NonVoting
        } else if log.is_candidate(|_| true) || status.leader == Some(host.id) {
            ReplicaRole::Candidate
        } else {
            ReplicaRole::Follower
        };
        let watched = status.leader.filter(|_| self.params.is_manual && !status.leads);
        let heartbeat = watched.and_then(|leader| {
            let heard_at = lane.link(local(now, host), leader).heard_at?;
            Some((to_world_time(heard_at, host), lane.failure_timeout(local(now, host), leader)))
        });
        let state = ReplicaState {
            role,
            term: status.ballot.round,
            leader: status.leader.and_then(|id| self.hosts.nodes.get(&id).copied()),
            commit: status.commit,
            applied: lane.applied(group).unwrap_or_default(),
            checkpoint: lane.checkpoint_hash(group).map(|(index, _)| index).unwrap_or_default(),
            heartbeat,
        };
        recorder.observe(now, node, state, Some(log));
    }

    /// Replaces the disk of a stopped node with an empty one.
    pub(super) fn lose_disk(&mut self, node: usize) {
        self.hosts.at_mut(node).lose_disk();
        let now = self.now();
        if let Some(recorder) = &mut self.recorder.replicas {
            recorder.on_wiped(now, node);
        }
    }
}
