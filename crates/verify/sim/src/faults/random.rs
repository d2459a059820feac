//! Injects random faults, and schedules the end of each.

use crate::faults::figure8::Figure8;
use crate::hardware::corruption::Corruption;
use crate::hardware::disk::{Crash, DiskFault, Moment};
use crate::hardware::net::{Cut, Links};
use crate::hardware::tcp::NotifiedEnds;
use crate::params::FaultParams;
use crate::workload::{Signal, Workload};
use crate::world::script::Intervention;
use crate::world::{Message, Observed, World};
use base::prng::Prng;
use core::time::Duration;
use node::event::Class;

#[derive(Clone, Copy)]
enum FaultTimer {
    /// The next fault is due.
    Fault,
    Restart(usize),
    /// Ends the network fault with this ID.
    HealOne(u64),
    /// Frees space on a full disk.
    Free(usize),
    /// Crashes a node during its next disk operation.
    CrashInSync(usize),
    Isolate(usize),
    /// Isolates the first leader of the figure 8 sequence for the second time.
    Figure8Turn,
    Figure8End,
    /// Destroys a node's disk.
    Loss(usize),
    /// Rolls a disk back to its snapshot.
    RollBack,
}

/// The random fault injector.
#[derive(Debug)]
pub(crate) struct RandomFaults {
    params: FaultParams,
    prng: Prng,
    /// The generator that decides which logs are corrupted. It is a separate stream, so that runs
    /// without log corruption are not affected.
    log_corruption: Prng,
    stopped: bool,
    figure8: Option<Figure8>,
    /// The node that most recently reported that it is the leader.
    leader: Option<usize>,
    /// If set, the next fault is postponed until more than this many entries have been applied.
    waits: Option<usize>,
    /// The node whose disk has a snapshot that it will be rolled back to.
    copied: Option<usize>,
}

impl Workload for RandomFaults {
    fn on_message(&mut self, message: &Message, world: &mut World) {
        match message.get().copied() {
            Some(FaultTimer::Fault) => self.on_fault(world),
            Some(FaultTimer::Restart(node)) => self.on_restart(node, world),
            Some(FaultTimer::HealOne(cut)) => world.faults().heal_one(cut),
            Some(FaultTimer::Free(node)) => world.faults().free(node),
            Some(FaultTimer::CrashInSync(node)) => self.crash_in_sync(node, world),
            Some(FaultTimer::Isolate(node)) => self.isolate(node, world),
            Some(FaultTimer::Figure8Turn) => self.figure8.iter_mut().for_each(|it| it.turn(world)),
            Some(FaultTimer::Figure8End) => {
                self.figure8.take().into_iter().for_each(|it| it.end(world))
            }
            Some(FaultTimer::Loss(node)) => self.on_loss(node, world),
            Some(FaultTimer::RollBack) => self.on_roll_back(world),
            None => match message.get() {
                Some(Signal::ProgressSampled) => self.maybe_inject_fault(world),
                Some(Signal::InjectFault) => self.inject_fault(world),
                _ => {}
            },
        }
    }

    fn on_observed(&mut self, observed: &Observed, world: &mut World) {
        match *observed {
            Observed::Leads { node } => self.on_leader(node, world),
            Observed::Behind { node } => self.on_behind(node, world),
            Observed::Down { node } => self.on_node_down(node, world),
            _ => {}
        }
    }

    /// Stops injecting faults, and abandons any figure 8 sequence in progress.
    fn stop(&mut self, _world: &mut World) {
        self.stopped = true;
        self.figure8 = None;
    }
}

impl RandomFaults {
    /// Creates the injector and schedules the first fault. The injector does nothing if the faults
    /// are `scripted`.
    pub(crate) fn new(prng: Prng, scripted: bool, world: &mut World) -> Self {
        let params = if scripted { FaultParams::none() } else { world.params.faults.clone() };
        let log_corruption = prng.clone().fork();
        let mut faults = Self {
            params,
            prng,
            log_corruption,
            stopped: scripted,
            figure8: None,
            leader: None,
            waits: None,
            copied: None,
        };
        faults.schedule_next(world);
        faults
    }

    /// Injects the next fault, or postpones it until the next commit.
    fn on_fault(&mut self, world: &mut World) {
        if self.happens(self.params.after_commit) {
            self.waits = Some(world.applied());
        } else if !self.stopped {
            self.inject_fault(world);
            self.schedule_next(world);
        }
    }

    /// Injects the postponed fault once an entry has been committed. A stuck cluster gets no
    /// further faults, because a new fault could unstick it or extend the progress checker's
    /// deadline.
    fn maybe_inject_fault(&mut self, world: &mut World) {
        if self.waits.take_if(|applied| world.applied() > *applied).is_some() {
            self.inject_fault(world);
            self.schedule_next(world);
        }
    }

    /// Injects one random fault now.
    fn inject_fault(&mut self, world: &mut World) {
        if self.stopped || self.figure8.is_some() {
            return;
        }
        if self.copied.is_none() && self.log_corruption.chance(self.params.log_corruption, 10_000) {
            let node = self.log_corruption.below(world.size() as u64) as usize;
            if world.faults().copy_disk(node) {
                self.copied = Some(node);
                world.set_timer(
                    self.log_corruption.span(Duration::ZERO, self.params.election * 4),
                    FaultTimer::RollBack,
                );
            }
        }
        if self.prng.chance(self.params.losses, 10_000) {
            return self.lose_one(world);
        }
        if self.prng.chance(self.params.total_partitions, 10_000) {
            return self.isolate_all(world);
        }
        if self.happens(self.params.fills) {
            return self.fill(world);
        }
        if self.prng.chance(self.params.disk_fault, 10_000) {
            return self.degrade_disk(world);
        }
        if self.happens(self.params.hang_ups) {
            return self.hang_up(world);
        }
        if self.prng.chance(self.params.jumps, 10_000) {
            return self.jump(world);
        }
        if let Some(leader) = self.leader.filter(|_| self.prng.chance(self.params.isolated, 10_000))
        {
            return self.isolate(leader, world);
        }
        let majority_crashes = self.prng.chance(self.params.majority_crashes, 10_000);
        match self.prng.below(12) {
            5 if majority_crashes => self.crash_all(world),
            6 if majority_crashes => self.crash_majority(world),
            7 => self.pause(world),
            8..=11 => self.cut(world),
            _ => self.crash_one(world),
        }
    }

    /// Rolls the disk back to its snapshot if that is safe now. Otherwise retries shortly.
    fn on_roll_back(&mut self, world: &mut World) {
        self.copied.take_if(|node| self.stopped || world.faults().roll_back(*node));
        if self.copied.is_some() {
            world.set_timer(self.params.election / 50, FaultTimer::RollBack);
        }
    }

    /// Restarts a node. Sometimes the node crashes again while reading its log.
    fn on_restart(&mut self, node: usize, world: &mut World) {
        if self.stopped || world.up().contains(&node) {
            return;
        }
        if self.prng.chance(self.params.misreads, 10_000) {
            world.faults().misread(node, self.prng.below(24));
        }
        let limit = self.prng.chance(1, 5).then(|| self.prng.between(1, 12));
        world.faults().act(&Intervention::Start { node, limit });
        if !world.up().contains(&node) {
            self.on_node_down(node, world);
        } else if self.happens(self.params.early_crashes) {
            let soon = self.prng.span(Duration::ZERO, self.params.moment);
            world.set_timer(soon, FaultTimer::CrashInSync(node));
        }
    }

    /// Decides whether a fault with the given rate happens. A rate of zero consumes no random
    /// number, so that themes without this fault are not affected.
    fn happens(&mut self, rate: u64) -> bool {
        rate > 0 && self.prng.chance(rate, 10_000)
    }

    /// Schedules the restart of a crashed node, and may corrupt its disk first.
    fn on_node_down(&mut self, node: usize, world: &mut World) {
        // Shard corruption can be combined with any of the faults below.
        if self.happens(self.params.shard_corruption) {
            let is_missing = self.prng.chance(1, 2);
            let corruption =
                if is_missing { Corruption::ShardsMissing } else { Corruption::Shards };
            world.faults().corrupt(node, corruption);
        }
        if self.happens(self.params.corruption_without_fallback) {
            world.faults().corrupt(node, Corruption::WithoutFallback);
        } else if self.prng.chance(self.params.double_corruption, 10_000) {
            world.faults().corrupt(node, Corruption::Both);
        } else if self.log_corruption.chance(self.params.log_corruption, 10_000) {
            world.faults().corrupt(
                node,
                if self.log_corruption.chance(1, 2) { Corruption::Log } else { Corruption::Tail },
            );
        } else if self.prng.chance(self.params.corruption, 10_000) {
            let older = self.prng.chance(1, 4);
            world
                .faults()
                .corrupt(node, if older { Corruption::Older } else { Corruption::Newest });
        }
        let most = if self.prng.chance(1, 3) { self.params.down / 50 } else { self.params.down };
        let wait = self.prng.span(Duration::from_millis(1), most);
        world.set_timer(wait, FaultTimer::Restart(node));
    }

    /// Records a new leader, and may isolate it right after its first messages.
    fn on_leader(&mut self, node: usize, world: &mut World) {
        self.leader = Some(node);
        if let Some(figure8) = &mut self.figure8 {
            if figure8.on_leader(node, world) {
                let soon = self.prng.span(Duration::ZERO, self.params.moment);
                world.set_timer(soon, FaultTimer::Figure8Turn);
            }
            return;
        }
        if !self.stopped && self.prng.chance(self.params.figure8, 10_000) {
            self.figure8 = Some(Figure8::begin(node, world));
            return world.set_timer(self.params.election * 12, FaultTimer::Figure8End);
        }
        if !self.stopped && self.prng.chance(self.params.new_leader_isolations, 10_000) {
            world.counts.new_leader_isolations += 1;
            let soon = self.prng.span(Duration::ZERO, self.params.election / 4);
            let soon = if self.prng.chance(1, 2) { Duration::ZERO } else { soon };
            world.set_timer(soon, FaultTimer::Isolate(node));
        }
    }

    /// Isolates a node for a random duration.
    fn isolate(&mut self, node: usize, world: &mut World) {
        if !self.stopped {
            world.counts.isolations += 1;
            let name = world.faults().cut(Cut::Isolate(node));
            if self.leader == Some(node) && self.prng.chance(self.params.write_bursts, 10_000) {
                world.set_timer(self.params.election / 2, Signal::WriteBurst(node));
            }
            world.set_timer(
                self.prng.span(Duration::ZERO, self.params.cut),
                FaultTimer::HealOne(name),
            );
        }
    }

    /// Sometimes schedules a crash for the moment when `node` finishes installing a checkpoint.
    fn on_behind(&mut self, node: usize, world: &mut World) {
        if !self.stopped && self.prng.chance(self.params.switch_crashes, 10_000) {
            world.faults().crash(node, self.power_or_kill(), Moment::InCheckpointSwitch);
        }
    }

    /// Destroys the disk of a follower that accepted entries while another follower was isolated,
    /// and then isolates the leader. The next election must not lose the entries that were on that
    /// disk.
    fn on_loss(&mut self, node: usize, world: &mut World) {
        if !self.stopped && world.faults().lose(node) {
            self.leader.into_iter().for_each(|leader| self.isolate(leader, world));
        }
    }

    /// Destroys a random disk, either immediately or after isolating another follower for a while.
    fn lose_one(&mut self, world: &mut World) {
        let up = world.up();
        let Some(node) = self.prng.pick(&up).copied() else { return };
        let others: Vec<usize> =
            up.into_iter().filter(|it| *it != node && Some(*it) != self.leader).collect();
        let plan = Some(node) != self.leader && self.prng.chance(2, 3);
        let Some(away) = self.prng.pick(&others).copied().filter(|_| plan) else {
            world.faults().lose(node);
            return;
        };
        world.counts.isolations += 1;
        let name = world.faults().cut(Cut::Isolate(away));
        world.set_timer(self.params.election, FaultTimer::HealOne(name));
        world.set_timer(self.params.election * 9 / 10, FaultTimer::Loss(node));
    }

    /// Crashes a node during its next disk operation, provided that a majority remains up.
    fn crash_in_sync(&mut self, node: usize, world: &mut World) {
        if !self.stopped && world.up().len() * 2 > world.size() + 1 {
            world.faults().crash(node, self.power_or_kill(), Moment::InSync);
        }
    }

    fn schedule_next(&mut self, world: &mut World) {
        if self.params.every > Duration::ZERO {
            let wait = self.prng.span(Duration::ZERO, self.params.every * 2);
            world.set_timer(wait, FaultTimer::Fault);
        }
    }

    fn crash_one(&mut self, world: &mut World) {
        let up = world.up();
        let minority = (world.size() - 1) / 2;
        let few = world.size() - up.len() < minority.max(1);
        let allowed = few || self.prng.chance(self.params.majority_crashes, 10_000);
        if let Some(node) = self.prng.pick(&up).copied().filter(|_| allowed) {
            self.crash(node, world);
        }
    }

    /// Crashes a majority of the nodes in quick succession.
    fn crash_majority(&mut self, world: &mut World) {
        let up = world.up();
        for node in up.iter().take(world.size() / 2 + 1) {
            self.crash(*node, world);
        }
    }

    /// Cuts power to all nodes.
    fn crash_all(&self, world: &mut World) {
        world.counts.blackouts += 1;
        for node in world.up() {
            world.faults().crash(node, Crash::Power, Moment::Now);
        }
    }

    fn crash(&mut self, node: usize, world: &mut World) {
        let moments = [Moment::Now, Moment::InTurn, Moment::InSync, Moment::InSync];
        let moment = self.prng.pick(&moments).copied().unwrap_or(Moment::Now);
        world.faults().crash(node, self.power_or_kill(), moment);
    }

    fn power_or_kill(&mut self) -> Crash {
        let power = self.prng.chance(self.params.power, 10_000);
        if power { Crash::Power } else { Crash::Kill }
    }

    /// Isolates every node until the cluster has lost its leader, and then crashes some nodes while
    /// they persist their votes.
    fn isolate_all(&mut self, world: &mut World) {
        world.counts.total_partitions += 1;
        let calm = self.prng.span(self.params.election, self.params.election * 3);
        for node in 0..world.size() {
            let name = world.faults().cut(Cut::Isolate(node));
            world.set_timer(calm, FaultTimer::HealOne(name));
        }
        for _ in 0..self.prng.below(world.size() as u64) {
            let node = self.prng.below(world.size() as u64) as usize;
            world.set_timer(calm * 9 / 10, FaultTimer::CrashInSync(node));
        }
        if self.prng.chance(1, 2) {
            let (one, other) = self.pair(world);
            for cut in [Cut::OneWay(one, other), Cut::OneWay(other, one)] {
                let name = world.faults().cut(cut);
                world.set_timer(calm * 2, FaultTimer::HealOne(name));
            }
        }
    }

    /// Temporarily fills one disk, or all disks.
    fn fill(&mut self, world: &mut World) {
        let all = self.prng.chance(1, 4);
        let one = self.prng.pick(&world.up()).copied();
        let up = world.up().into_iter().filter(|node| all || Some(*node) == one);
        let span = self.params.election * 2;
        for node in up {
            world.faults().fill(node, self.prng.below(24 << 10));
            world.set_timer(self.prng.span(span / 2, span * 3), FaultTimer::Free(node));
        }
    }

    /// Returns two random nodes, which are distinct unless the cluster has only one node.
    fn pair(&mut self, world: &World) -> (usize, usize) {
        let nodes = world.size() as u64;
        let one = self.prng.below(nodes);
        let off = self.prng.below((nodes - 1).max(1));
        (one as usize, ((one + 1 + off) % nodes) as usize)
    }

    fn pause(&mut self, world: &mut World) {
        if let Some(node) = self.prng.pick(&world.up()).copied() {
            world.faults().pause(node, self.prng.span(Duration::ZERO, self.params.pause));
        }
    }

    /// Makes a disk slow or unresponsive. The leader's disk is chosen more than half of the time.
    fn degrade_disk(&mut self, world: &mut World) {
        let any = self.prng.pick(&world.up()).copied();
        let leader = self.leader.filter(|_| self.prng.chance(1, 2));
        if let Some(node) = leader.or(any) {
            let disk_fault = if self.prng.chance(1, 2) { DiskFault::Slow } else { DiskFault::Hung };
            world.faults().degrade_disk(
                node,
                disk_fault,
                self.prng.span(self.params.election, self.params.cut * 2),
            );
        }
    }

    /// Breaks connections between two nodes, possibly without notifying either end.
    fn hang_up(&mut self, world: &mut World) {
        world.counts.hang_ups += 1;
        let (one, other) = self.pair(world);
        let class = self.prng.pick(&Class::ALL).copied().filter(|_| self.prng.chance(1, 2));
        let notified = self.prng.pick(NotifiedEnds::ALL).copied().unwrap_or(NotifiedEnds::Both);
        world.faults().hang_up(one, other, class, notified);
    }

    /// Moves a node's clock forward, by up to a few election timeouts or up to an hour.
    fn jump(&mut self, world: &mut World) {
        if let Some(node) = self.prng.pick(&world.up()).copied() {
            let far = self.prng.chance(1, 4);
            let most = if far { Duration::from_secs(3_600) } else { self.params.election * 4 };
            world.faults().jump(node, self.prng.span(Duration::ZERO, most));
        }
    }

    fn cut(&mut self, world: &mut World) {
        let (one, other) = self.pair(world);
        let cut = match self.prng.below(9) {
            _ if world.size() == 1 => return self.pause(world),
            0..=3 => return self.isolate(one, world),
            4 | 5 => {
                world.counts.partitions += 1;
                Cut::Links(self.links(world))
            }
            6 => {
                world.counts.flaps += 1;
                Cut::Flap(
                    one,
                    other,
                    self.prng.span(self.params.election / 8, self.params.election),
                )
            }
            7 => {
                world.counts.slow_links += 1;
                Cut::Slow(
                    one,
                    other,
                    self.prng.span(self.params.election / 8, self.params.election),
                )
            }
            _ => {
                world.counts.cuts += 1;
                Cut::OneWay(one, other)
            }
        };
        let name = world.faults().cut(cut);
        world.set_timer(self.prng.span(Duration::ZERO, self.params.cut), FaultTimer::HealOne(name));
    }

    /// Returns a random subset of the links, which is usually symmetric.
    fn links(&mut self, world: &World) -> Links {
        let mut links = Links::default();
        let one_way = self.prng.chance(1, 3);
        for (one, other) in (0..world.size()).flat_map(|it| (0..it).map(move |other| (it, other))) {
            let there = self.prng.chance(1, 2);
            let back = self.prng.chance(1, 2);
            let back = if one_way { back } else { there };
            links = if there { links.and(one, other) } else { links };
            links = if back { links.and(other, one) } else { links };
        }
        links
    }
}
