//! Runs the phase after healing: nodes must converge, serve requests and pass all checkers.

use super::Simulation;
use crate::check::etcd::evidence::Evidence;
use crate::check::etcd::lease;
use crate::check::etcd::lease::ExpiryBounds;
use crate::check::etcd::linear::Housekeeping;
use crate::check::etcd::replay::Replay;
use crate::check::live::{self, NodeRecovery, RecoveryTimes};
use crate::params::Params;
use crate::record::history::Outcome;
use crate::workload::churn;
use crate::workload::churn::ChurnWorkload;
use crate::workload::etcd::client_model::TTL_S_MAX;
use crate::workload::members;
use crate::workload::permissions;
use crate::workload::shards;
use crate::workload::shards::ShardWorkload;
use crate::world::Timer;
use base::{GroupId, Index, RequestId, Revision, Time};
use core::time::Duration;
use node::event::{Answer, Response};

/// The rate bound for a clock that jumps, in thousandths. It is effectively unlimited, because no timing guarantee
/// applies.
const ANY_RATE: u64 = 1 << 40;
/// How often a node that refuses is asked again within an election timeout.
const PROBES_PER_ELECTION: u32 = 16;

/// How many times leases may begin anew because of a new leader before that is a fault of its own.
const NEW_LEADERS_MAX: u32 = 4;

/// Whether a node acknowledged a write after the healing.
#[derive(Clone, Debug, Default)]
struct WriteProbe {
    asked: Option<RequestId>,
    wrote: bool,
    /// When it may be asked again.
    again: Time,
}

impl Simulation {
    /// Completes a member replacement in progress, so that each machine has a member.
    pub(super) fn finish_member_change(&mut self, election: Duration) {
        let end = self.world.now() + election * members::ELECTIONS_MAX;
        while self.world.violations.is_empty() && !self.members.is_idle() {
            if self.step(end).is_none() {
                return self.world.violations.extend(self.members.late(&self.world));
            }
        }
    }

    /// Requires the nodes to converge without new requests: they must detect lost messages without a later write. The
    /// deadline includes transfer time.
    pub(super) fn await_convergence(&mut self, election: Duration) {
        let healed = self.world.now();
        let limit = election * live::CONVERGENCE_ELECTIONS_MAX + self.world.transfer_time();
        let level = |simulation: &Self| {
            if !simulation.all_caught_up() {
                return false;
            }
            let mut states = (0..simulation.world.size()).map(|node| simulation.world.states(node));
            let first = states.next();
            let here = |it: &[(GroupId, Option<(Index, u64)>)]| it.iter().all(|it| it.1.is_some());
            first.as_deref().is_some_and(here) && states.all(|it| Some(it) == first)
        };
        while !level(self) {
            if self.step(healed + limit).is_none() {
                let states: Vec<_> =
                    (0..self.world.size()).map(|it| self.world.states(it)).collect();
                return self.world.violations.extend(live::uneven(&states, limit));
            }
        }
        self.progress.level =
            Some(RecoveryTimes::thousandths(self.world.now().since(healed), election));
    }

    /// The healed cluster must serve a write at every node and agree, in time.
    pub(super) fn recover(&mut self, election: Duration) {
        let transfer = self.world.transfer_time();
        let limit = election * live::ELECTIONS_MAX + transfer;
        let transfer = RecoveryTimes::thousandths(transfer, election);
        let healed = self.world.now();
        let end = healed + limit;
        let mut probes: Vec<WriteProbe> = vec![WriteProbe::default(); self.world.size()];
        loop {
            self.send_probe(&mut probes);
            let now = self.world.now();
            let wrote = probes.iter().all(|probe| probe.wrote);
            let waited = RecoveryTimes::thousandths(now.since(healed), election);
            if self.progress.commit.is_none() && probes.iter().any(|probe| probe.wrote) {
                self.progress.commit = Some(waited);
            }
            if wrote && live::done(&self.healed(&probes)) && self.callers.idle() {
                self.progress.all = Some(waited);
                self.world.violations.extend(self.progress.late(transfer));
                self.quiet = now;
                return;
            }
            let Some(answered) = self.step(end) else { break };
            for (id, place) in answered {
                let ok = self.history.ops.get(place).is_some_and(
                    |op| matches!(&op.outcome, Outcome::Ok(Response::Service(Answer::Kv(reply))) if reply.result.is_ok()),
                );
                for probe in probes.iter_mut().filter(|it| it.asked == Some(id)) {
                    // Back off, so that immediate errors do not cause a busy loop.
                    let again = now + election / PROBES_PER_ELECTION;
                    *probe = WriteProbe { asked: None, wrote: ok, again };
                    self.world.set_timer(election / PROBES_PER_ELECTION, Timer::Again);
                }
            }
        }
        let found = live::check(&self.healed(&probes), limit);
        self.world.violations.extend(found);
        self.world.violations.extend(self.progress.late(transfer));
    }

    /// Requires every node to serve all sharded keys, and all shard moves to finish.
    pub(super) fn check_shards(&mut self, election: Duration) {
        let Self { world, shards: Some(shards), .. } = self else { return };
        shards.finish(world);
        let end = world.now() + election * shards::ELECTIONS_MAX;
        while self.world.violations.is_empty() && !self.shards.iter().all(ShardWorkload::is_done) {
            if self.step(end).is_none() {
                break;
            }
        }
        let late = self.shards.as_ref().and_then(|shards| shards.late(&self.world));
        self.world.violations.extend(late);
    }

    /// Keyspaces that came and went leave nothing behind: neither on the disks of nodes that were down
    /// meanwhile, nor in the logs, which drop their files as others are written.
    pub(super) fn check_deleted(&mut self, election: Duration) {
        let Self { world, churn: Some(churn), .. } = self else { return };
        if !world.violations.is_empty() {
            return;
        }
        churn.finish(world);
        let end = world.now() + election * churn::ELECTIONS_MAX;
        let mut asked = None;
        while self.world.violations.is_empty() && !self.churn.iter().all(ChurnWorkload::is_done) {
            let Self { world, callers, churn, history, .. } = self;
            let idle = asked.is_none_or(|id| !callers.waits(id));
            if idle && churn.iter().any(ChurnWorkload::wants_writes) {
                asked = world.up().first().and_then(|node| callers.fill_log(*node, world, history));
            }
            if self.step(end).is_none() {
                break;
            }
        }
        let late = self.churn.as_ref().and_then(|churn| churn.late(&self.world));
        self.world.violations.extend(late);
    }

    /// Requires every node to serve the user whose permissions changed.
    pub(super) fn check_user_access(&mut self, election: Duration) {
        let Self { world, rights: Some(rights), .. } = self else { return };
        if !world.violations.is_empty() {
            return;
        }
        rights.finish(world);
        let end = world.now() + election * permissions::ELECTIONS_MAX;
        while self.world.violations.is_empty()
            && !self.rights.iter().all(|it| it.is_done(&self.world))
        {
            if self.step(end).is_none() {
                break;
            }
        }
        let late = self.rights.as_mut().and_then(|rights| {
            rights.stop();
            rights.late(&self.world)
        });
        self.world.violations.extend(late);
    }

    /// Every node that has acknowledged nothing yet is asked, again and again.
    fn send_probe(&mut self, probes: &mut [WriteProbe]) {
        let Self { world, callers, history, .. } = self;
        for (node, probe) in probes.iter_mut().enumerate() {
            let due = !probe.wrote && probe.again <= world.now();
            if due && !probe.asked.is_some_and(|id| callers.waits(id)) {
                probe.asked = callers.send_probe(usize::MAX, node, world, history);
            }
        }
    }

    fn healed(&self, probes: &[WriteProbe]) -> Vec<NodeRecovery> {
        let healed = |(node, probe): (usize, &WriteProbe)| NodeRecovery {
            wrote: probe.wrote,
            whole: self.world.is_repaired(node),
            states: self.world.states(node),
        };
        probes.iter().enumerate().map(healed).collect()
    }

    /// Waits for all leases to expire. A new leader resets their TTLs, and a stalled connection can cause an election
    /// even after healing.
    pub(super) fn await_lease_expiry(&mut self, params: &Params) {
        if params.load.holders == 0 {
            return;
        }
        let longest = lease::least(TTL_S_MAX, 1_000 - params.clocks);
        let mut quiet = self.world.now();
        for _ in 0..NEW_LEADERS_MAX {
            let end = quiet + longest + params.election_budget() * (live::ELECTIONS_MAX / 2);
            while self.step(end).is_some() {}
            if self.world.led() <= quiet {
                return;
            }
            quiet = self.world.led();
        }
    }

    /// Whether all nodes have applied as much.
    fn all_caught_up(&self) -> bool {
        let last = self.world.applied_log().last();
        (0..self.world.size()).all(|node| self.world.applied_by(node) == last)
    }

    /// Watches the retained history on every node, replays the log and runs the checkers.
    pub(super) fn check_all(&mut self, params: &Params) {
        // A node rejects watches until it has confirmed the users' permissions.
        let end = self.world.now() + params.election_budget() * live::ELECTIONS_MAX;
        while params.has_users()
            && !self.world.knows_rights(params.election)
            && self.step(end).is_some()
        {}
        let Self { world, watchers, history, .. } = self;
        let now = Replay::new(world.applied_log().lines());
        let compacted = now.ok().and_then(|replay| replay.end().compacted);
        let from = compacted.unwrap_or_default().max(Revision(2));
        let mut whole: Vec<usize> =
            (0..world.size()).map(|node| watchers.watch_all(node, from, world, history)).collect();
        let settled = watchers.settle(world);
        let end = self.world.now() + params.election * 2;
        while self.step(end).is_some() {}
        // What a node itself proposed just now is on its way to the others.
        let end = end + params.election_budget() * live::ELECTIONS_MAX;
        while !self.all_caught_up() && self.step(end).is_some() {}
        whole.extend(self.watchers.still_open(&settled));
        let world = &mut self.world;
        let evidence = Evidence {
            applied_indexes: (0..world.size()).map(|node| world.applied_by(node)).collect(),
            log: world.take_applied_log(),
            history: core::mem::take(&mut self.history),
            complete_watches: whole,
            housekeeping: Housekeeping {
                quota: params.may_exceed_quota(),
                keeps: params.keep_history.is_some(),
            },
            clock_rate_max: if world.counts.jumps > 0 { ANY_RATE } else { 1_000 + params.clocks },
            expiry: ExpiryBounds {
                quiet: self.quiet.max(world.led()),
                late_arrivals: world.late_arrivals(),
                slow: 1_000 - params.clocks,
                slack: params.election_budget() * lease::LATE_ELECTIONS_MAX,
                failover: self.failover,
            },
            disk_was_full: world.counts.fills > 0,
        };
        world.violations.extend(evidence.check_all());
        self.evidence = Some(evidence);
    }
}
