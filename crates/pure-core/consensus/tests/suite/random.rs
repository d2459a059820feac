//! Randomized tests that drop, duplicate and reorder messages, delay disk syncs, and crash nodes.
//!
//! They check that no committed entry is ever lost or changed, and that the cluster makes progress
//! once the faults stop. A failure reports its seed.
#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "panicking is how a test reports failure"
)]

use crate::world::{Checkpoint, Output, World, protocols};
use base::check::Mark;
use base::prng::Prng;
use base::{Ballot, Index, Lsn, NodeId};
use consensus::contract::{Input, InputResponse, Retention, Write};
use consensus::entry::{Entry, EntryKind};
use consensus::members::{Change, Members};
use consensus::protocol::ProtocolKind;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

const SEEDS: u64 = 1500;
const STEPS: u64 = 4000;

/// Runs the given seeds under each protocol, and returns the total number of membership changes.
fn run_seeds(seeds: Range<u64>, profiles: &[[u64; 17]]) -> usize {
    let mut changes = 0;
    for kind in protocols() {
        for seed in seeds.clone() {
            let run = std::panic::catch_unwind(|| Run::new(kind, seed, profiles).go());
            changes += run.unwrap_or_else(|_| panic!("{} failed with seed {seed}", kind.name()));
        }
    }
    changes
}

#[test]
fn a_few_random_schedules_preserve_committed_entries() {
    run_seeds(0..10, &PROFILES);
    assert!(run_seeds(0..10, &MEMBERSHIP_PROFILES) > 0, "no membership changed");
}

#[test]
#[ignore = "long"]
fn random_faults_preserve_committed_entries_and_the_cluster_recovers() {
    run_seeds(0..SEEDS, &PROFILES);
    // The coverage marks can only all be reached if every protocol was run.
    if protocols() != ProtocolKind::ALL {
        return;
    }
    let wanted = [
        Mark::ElectionWon,
        Mark::PreVoteRejected,
        Mark::QuorumLost,
        Mark::LogTruncated,
        Mark::HistoryPulled,
        Mark::HistoryAccepted,
        Mark::AppendRejected,
        Mark::CommitWithoutOwnDisk,
        Mark::ReadWaitedForBarrier,
        Mark::NonVotingHeard,
        Mark::TransferRequested,
        Mark::TransferAbandoned,
        Mark::FollowerBehind,
        Mark::LogTrimmed,
        Mark::PinAbandoned,
        Mark::RestoreKeptLog,
        Mark::RestoreVoidedLog,
        Mark::HoleFilled,
        Mark::EntryInherited,
        Mark::ChosenInherited,
        Mark::AcceptedBeyondGap,
        Mark::ChosenAcrossGap,
    ];
    for mark in wanted {
        println!("{mark:?}: {}", mark.count());
        assert!(mark.count() > 0, "no seed reached {mark:?}");
    }
}

#[test]
#[ignore = "long"]
fn random_membership_changes_preserve_committed_entries() {
    let first = std::env::var("FIRST").map_or(0, |it| it.parse().unwrap());
    let changed = run_seeds(first..first + SEEDS, &MEMBERSHIP_PROFILES);
    println!("{changed} membership changes");
    assert!(changed > SEEDS as usize, "{changed} changes");
}

/// The relative frequency of each action in `act`, for three profiles: normal operation, frequent
/// elections and crashes, and disks so slow that an election and a crash can happen between two
/// entries of the same message.
const PROFILES: [[u64; 17]; 3] = [
    [600, 150, 50, 60, 40, 50, 5, 10, 3, 20, 2, 10, 30, 10, 4, 1, 0],
    [300, 40, 20, 20, 10, 10, 20, 30, 20, 80, 2, 10, 10, 30, 4, 1, 0],
    [300, 80, 40, 15, 2, 20, 30, 20, 30, 60, 1, 10, 10, 10, 4, 1, 0],
];

/// Like `PROFILES`, but with membership changes and without disk loss. Each new node gets a new ID.
const MEMBERSHIP_PROFILES: [[u64; 17]; 2] = [
    [600, 150, 50, 40, 20, 50, 5, 10, 3, 20, 2, 10, 20, 10, 4, 0, 12],
    [300, 40, 20, 20, 5, 10, 15, 20, 15, 60, 2, 10, 10, 20, 4, 0, 12],
];

/// The maximum number of nodes that are added to a group over a run.
const NODES_MAX: u64 = 8;

struct Run {
    world: World,
    prng: Prng,
    /// The entries that any node has committed.
    committed: Vec<Entry>,
    /// The round in which each entry of `committed` was first seen to be committed.
    rounds: Vec<u64>,
    /// The leader of each ballot. During a membership change, two nodes can lead the same round
    /// under different ballots.
    leaders: BTreeMap<(u64, NodeId), NodeId>,
    /// The number of committed entries at the time that each read began.
    reads: BTreeMap<u64, usize>,
    faults: bool,
    weights: [u64; 17],
    /// The node that is currently partitioned from the others, if any.
    cut: Option<NodeId>,
}

impl Run {
    fn new(kind: ProtocolKind, seed: u64, profiles: &[[u64; 17]]) -> Self {
        let mut prng = Prng::new(seed);
        let count = *prng.pick(&[1, 3, 3, 3, 5]).unwrap();
        let mut world = World::new(kind, count, seed);
        let entries = prng.between(0, 9) as usize;
        let pinned_bytes = *prng.pick(&[0, 1_000, 1 << 20]).unwrap();
        world.retain(Retention { entries, pinned_bytes, ..Retention::default() });
        world.nodes.values_mut().for_each(|node| node.slow_disk = true);
        let weights = *prng.pick(profiles).unwrap();
        Self {
            world,
            prng,
            committed: Default::default(),
            rounds: Default::default(),
            leaders: Default::default(),
            reads: Default::default(),
            faults: true,
            weights,
            cut: None,
        }
    }

    /// Runs the schedule, and returns the number of membership changes.
    fn go(mut self) -> usize {
        for _ in 0..STEPS {
            self.act();
        }
        self.repair();
        self.committed.iter().filter(|entry| entry.kind == EntryKind::Members).count()
    }

    /// Performs one random action, using this run's weights.
    fn act(&mut self) {
        let id = 1 + self.prng.below(self.world.nodes.len() as u64);
        let mut dice = self.prng.below(self.weights.iter().sum());
        let drawn = self.weights.iter().position(|weight| {
            let here = dice < *weight;
            dice = dice.saturating_sub(*weight);
            here
        });
        match drawn.unwrap() {
            0 => self.network(),
            1 => self.sync(id),
            2 => self.pass(),
            3 => self.propose(id),
            4 => self.read(id),
            5 => self.feed(id, Input::Tick),
            6 => self.feed(id, Input::Campaign),
            7 => self.link(id),
            8 => self.crash(id),
            9 => self.restart(id),
            10 => self.cut = Some(NodeId(id)),
            11 => self.cut = None,
            12 => self.checkpoint(id),
            13 => self.offer(Some(id)),
            14 => self.transfer(id),
            15 => self.lose_disk(id),
            _ => self.turn_over(),
        }
    }

    /// Steps a replica with one input, and then checks all invariants.
    fn feed(&mut self, id: u64, input: Input) {
        let mut seen = Vec::new();
        self.world.step(id, input, &mut seen);
        self.check(id, &seen);
        // Sometimes leave the turn open, so that proposals are batched as they would be in a real
        // node.
        if self.prng.chance(3, 4) || !self.faults {
            let mut seen = Vec::new();
            self.world.step(id, Input::Flush, &mut seen);
            self.check(id, &seen);
        }
    }

    fn network(&mut self) {
        if self.world.net.is_empty() {
            return;
        }
        let any = self.prng.chance(1, 3);
        let at = if any { self.prng.below(self.world.net.len() as u64) } else { 0 };
        let flight = self.world.net.remove(at as usize);
        if self.faults && self.prng.chance(1, 20) {
            self.world.net.push(flight.clone());
        }
        let cut = self.cut.is_some_and(|cut| cut == flight.from || cut == flight.to);
        let lost = cut || self.faults && self.prng.chance(1, 12);
        if !lost {
            self.feed(
                flight.to.0,
                Input::ProtocolMessage { from: flight.from, message: flight.message },
            );
        }
    }

    fn sync(&mut self, id: u64) {
        let node = self.world.node(id);
        let next = node.durable.next().0.min(node.lsn.0);
        let most = if self.prng.chance(1, 2) { next } else { node.lsn.0 };
        let upto = self.prng.between(next, most);
        self.feed(id, Input::Durable(Lsn(upto)));
    }

    fn pass(&mut self) {
        self.world.now += self.prng.span(Duration::ZERO, Duration::from_millis(150));
        for id in self.world.due() {
            self.feed(id, Input::Timeout);
        }
    }

    fn propose(&mut self, id: u64) {
        let id = self.world.leader().filter(|_| self.prng.chance(7, 8)).unwrap_or(id);
        let request = self.world.submit();
        let body = format!("{request} {}", "x".repeat(self.prng.below(20) as usize)).into();
        let kind = consensus::entry::EntryKind::Command;
        self.feed(id, Input::Propose { id: request, kind, body });
    }

    fn read(&mut self, id: u64) {
        let request = self.world.submit();
        self.reads.insert(request.0, self.committed.len());
        self.feed(id, Input::Read { id: request });
    }

    fn link(&mut self, id: u64) {
        let peer = NodeId(1 + self.prng.below(self.world.nodes.len() as u64));
        let up = self.prng.chance(1, 2);
        self.feed(id, Input::Link { peer, up });
    }

    fn crash(&mut self, id: u64) {
        let node = self.world.node(id);
        if node.replica.is_some() {
            let unsynced = node.lsn.0 - node.durable.0;
            let keep = self.prng.between(0, unsynced);
            self.world.crash(id, keep as usize);
        }
    }

    /// Wipes a node's disk. Only a minority can lose their disks, so the promises of the other
    /// nodes preserve safety.
    fn lose_disk(&mut self, id: u64) {
        let non_voting = |node: &&crate::world::Node| node.setup.non_voting;
        let lost = self.world.nodes.values().filter(non_voting).count();
        let spare = 2 * (lost + 1) < self.world.nodes.len();
        if (spare || self.world.node(id).setup.non_voting) && self.prng.chance(1, 3) {
            self.world.lose_disk(id);
            self.world.node(id).setup.non_voting = true;
        }
    }

    /// Proposes adding, promoting or removing a member. Removed members never rejoin.
    fn turn_over(&mut self) {
        let Some(leader) = self.world.leader() else { return };
        let all = self.world.nodes.len() as u64;
        let any = NodeId(self.prng.between(1, all));
        let change = match self.prng.below(4) {
            0 if all < NODES_MAX => {
                self.world.join(all + 1);
                self.world.node(all + 1).slow_disk = true;
                Change::Add(NodeId(all + 1), 0)
            }
            3 => Change::Remove(any),
            _ => {
                let members = self.world.replica(leader).roster().newest();
                let learner = (1..=all).map(NodeId).find(|id| members.learns(*id));
                let new = learner.unwrap_or(any);
                if members.votes(any) && any.0.is_multiple_of(2) {
                    Change::Replace { old: any, new }
                } else {
                    Change::Promote(new)
                }
            }
        };
        let id = self.world.submit();
        self.feed(leader, Input::Change { id, change });
    }

    fn restart(&mut self, id: u64) {
        if self.world.node(id).replica.is_none() {
            self.world.restart(id);
        }
    }

    /// Takes a checkpoint of everything applied, or reports an older checkpoint again.
    fn checkpoint(&mut self, id: u64) {
        let mut seen = Vec::new();
        if self.prng.chance(2, 3) {
            self.world.take_checkpoint(id);
        }
        let upto = self.world.node(id).checkpoint.place.index;
        self.world.step(id, Input::Trim { upto }, &mut seen);
        self.check(id, &seen);
    }

    fn transfer(&mut self, id: u64) {
        let id = self.world.leader().unwrap_or(id);
        let to = NodeId(1 + self.prng.below(self.world.nodes.len() as u64));
        let to = self.prng.chance(1, 2).then_some(to);
        self.feed(id, Input::Transfer { to });
    }

    /// Delivers a checkpoint to a node that was reported as behind. The node may crash after
    /// storing the checkpoint but before restoring it. If `also` is set, that node may get the
    /// checkpoint too, whether or not it needs it.
    fn offer(&mut self, also: Option<u64>) {
        let mut offers: Vec<(u64, NodeId)> = Vec::new();
        for node in self.world.nodes.values_mut() {
            let from = node.id.0;
            offers.extend(std::mem::take(&mut node.behind).into_iter().map(|(to, _)| (from, to)));
        }
        offers.dedup();
        let also = also.zip(self.world.leader()).map(|(to, leader)| (leader, NodeId(to)));
        for (from, to) in offers.into_iter().chain(also) {
            let checkpoint = self.world.node(from).checkpoint.clone();
            let lost = self.faults && self.prng.chance(1, 4);
            if lost || self.cut == Some(to) || !self.world.flip(to.0, checkpoint.clone()) {
                continue;
            }
            if self.faults && self.prng.chance(1, 4) {
                self.crash(to.0);
                continue;
            }
            let Checkpoint { place, log_time, members } = checkpoint;
            let members = members.unwrap_or_else(|| self.world.node(to.0).setup.members.clone());
            self.world.node(to.0).commit = place.index;
            self.feed(to.0, Input::Restore { place, log_time, members });
        }
    }

    fn check(&mut self, id: u64, seen: &[Output]) {
        if std::env::var("TRACE").is_ok() {
            for output in seen {
                let line = format!("{output:?}");
                if !line.contains("Ping") && !line.contains("Pong") && !line.contains("UpToDate") {
                    println!("@{} n{id} {line}", self.world.now.0 / 1_000_000);
                }
            }
        }
        for output in seen {
            match output {
                Output::Commit(index) => self.check_commit(id, *index),
                Output::Response(InputResponse::ReadAt { id, index }) => {
                    let least = self
                        .reads
                        .remove(&id.0)
                        .expect("each read should get exactly one response");
                    assert!(
                        index.0 >= least as u64,
                        "read {id} got index {index}, but {least} entries were already committed"
                    );
                }
                _ => {}
            }
        }
        let node = self.world.node(id);
        let Some(replica) = &node.replica else { return };
        let status = replica.status();
        let held = node.checkpoint.place.index;
        assert!(
            status.first <= held.next(),
            "n{id} evicted entries beyond its checkpoint at {held}"
        );
        if status.leads {
            let ballot = status.ballot;
            let owner = if self.weights[16] > 0 && replica.kind().has_gaps() {
                ballot.node
            } else {
                NodeId::ZERO
            };
            let leader = *self.leaders.entry((ballot.round, owner)).or_insert(NodeId(id));
            assert_eq!(leader, NodeId(id), "two leaders in round {}", ballot.round);
            // Leader completeness: the leader has every entry that was committed before its round.
            let committed = self.committed.iter().zip(&self.rounds);
            let old = committed.filter(|(_, round)| **round < ballot.round).map(|(entry, _)| entry);
            for entry in old.filter(|entry| entry.index >= status.first) {
                let here = replica.entry(entry.index).is_some_and(|here| same(here, entry));
                assert!(here, "leader n{id} is missing {entry:?}");
            }
        }
    }

    /// Checks that newly committed entries match those on other nodes, and are durable on a
    /// majority.
    fn check_commit(&mut self, id: u64, upto: Index) {
        let log = self.world.node(id).log();
        assert!(
            log.last().is_some_and(|last| last.index >= upto),
            "the commit index is beyond the end of the log"
        );
        for entry in log.into_iter().filter(|entry| entry.index <= upto) {
            match self.committed.get(entry.index.0 as usize - 1) {
                Some(committed) => {
                    assert_eq!(*committed, entry, "n{id} committed a different entry")
                }
                None => {
                    assert_eq!(entry.index.0, self.committed.len() as u64 + 1);
                    self.check_on_disks(id, &entry);
                    self.committed.push(entry);
                    let teller = self.world.nodes[&NodeId(id)].replica.as_ref().unwrap();
                    self.rounds.push(teller.status().ballot.round);
                }
            }
        }
    }

    fn check_on_disks(&self, teller: u64, entry: &Entry) {
        let nodes = self.world.nodes.values();
        // A copy on a lost disk still counts, but a copy written after the loss does not.
        let has = |node: &&crate::world::Node| {
            let synced = node.disk.iter().take_while(|(lsn, _)| *lsn <= node.durable);
            let synced = synced.map(|(_, write)| write).filter(|_| !node.setup.non_voting);
            let mut here = false;
            for write in synced.chain(node.lost.iter().filter(|_| node.setup.non_voting)) {
                match write {
                    Write::Entry { entry: written, cut, .. } => {
                        here |= written == entry;
                        here &= !(*cut && written.index <= entry.index && written != entry);
                    }
                    Write::Cut { from } => here &= entry.index < *from,
                    Write::Slot { entry: written, .. } if written.index == entry.index => {
                        here = same(written, entry);
                    }
                    Write::Slot { .. } | Write::Again { .. } => {}
                    Write::Restore { keep: false, .. } => here = false,
                    Write::Restore { .. } | Write::Vote { .. } => {}
                }
            }
            here || !node.setup.non_voting && node.checkpoint.place.index >= entry.index
        };
        let copies: Vec<NodeId> = nodes.filter(has).map(|node| node.id).collect();
        let replica = self.world.nodes[&NodeId(teller)].replica.as_ref().unwrap();
        // The quorum may come from the membership at the entry's index, or from any later
        // membership in the committing node's log.
        let behind = (entry.index.0..=replica.status().last.0).map(Index);
        let named = behind.filter_map(|index| replica.entry(index));
        let named = named.filter(|entry| entry.kind == EntryKind::Members);
        let named = named.map(|entry| Members::decode(&entry.body).unwrap());
        let mut counted = [replica.roster().at(entry.index).clone()].into_iter().chain(named);
        let enough = |members: Members| members.is_quorum(|id| copies.contains(&id));
        assert!(counted.any(enough), "{entry:?} is only on {copies:?}");
    }

    fn check_matching(&self) {
        let logs: Vec<Vec<Entry>> =
            self.world.nodes.values().map(crate::world::Node::log).collect();
        for (a, b) in logs.iter().flat_map(|a| logs.iter().map(move |b| (a, b))) {
            let (a, b) = common(a, b);
            let same = |(a, b): &(&Entry, &Entry)| a.ballot == b.ballot;
            if self.world.kind.has_gaps() {
                let named = a.iter().zip(b).filter(same);
                named.for_each(|(a, b)| {
                    assert!(
                        self::same(a, b),
                        "entries with the same position differ: {a:?} and {b:?}"
                    )
                });
                continue;
            }
            let Some(agree) = a.iter().zip(b).rposition(|pair| same(&pair)) else { continue };
            assert_eq!(a[..=agree], b[..=agree], "two logs match at an index but differ before it");
        }
    }

    /// Checks that all logs have converged. Evicted entries were committed, so `check` has already
    /// compared them.
    fn check_one_log(&self) {
        let members = self.members();
        let ends = self.ends();
        assert!(
            ends.windows(2).all(|pair| pair[0] == pair[1]),
            "logs have not converged: {ends:?}"
        );
        // Any slots that an acceptor has beyond this point were left by a deposed leader.
        let (last, _) = ends[0];
        let logs = members.iter().map(|node| node.log());
        let upto = |log: Vec<Entry>| log.into_iter().filter(|it| it.index <= last).collect();
        let logs: Vec<Vec<Entry>> = logs.map(upto).collect();
        for pair in logs.windows(2) {
            let (a, b) = common(&pair[0], &pair[1]);
            assert_eq!(a, b, "logs have not converged");
        }
    }

    /// Returns the last index and the commit index of each member.
    fn ends(&self) -> Vec<(Index, Index)> {
        let status = |node: &&crate::world::Node| node.replica.as_ref().unwrap().status();
        self.members().iter().map(status).map(|it| (it.last, it.commit)).collect()
    }

    /// Returns the current members, according to the leader.
    fn members(&self) -> Vec<&crate::world::Node> {
        let leader = self.world.leader().and_then(|id| self.world.nodes.get(&NodeId(id)));
        let all = leader.map(|node| node.replica.as_ref().unwrap().roster().newest().all());
        let here =
            |node: &&crate::world::Node| all.as_ref().is_none_or(|all| all.contains(&node.id));
        self.world.nodes.values().filter(here).collect()
    }

    /// Stops injecting faults, and checks that every member catches up within a bounded time.
    fn repair(&mut self) {
        self.check_matching();
        self.faults = false;
        self.cut = None;
        for id in 1..=self.world.nodes.len() as u64 {
            self.restart(id);
        }
        let mut last = None;
        for _ in 0..200 {
            self.calm();
            last = last.or_else(|| self.last_proposal());
            let done =
                |node: &&crate::world::Node| last.is_some_and(|(_, index)| node.commit >= index);
            // A membership change may still append entries after the last proposal.
            let ends = self.ends();
            if self.members().iter().all(done) && ends.iter().all(|end| *end == ends[0]) {
                break;
            }
            let gone = |(ballot, _): &(Ballot, Index)| {
                self.world.leader().is_none_or(|id| {
                    let leader = self.world.nodes[&NodeId(id)].replica.as_ref().unwrap();
                    leader.status().ballot != *ballot
                })
            };
            last = last.filter(|last| !gone(last));
        }
        if last.is_none() {
            for node in self.world.nodes.values() {
                let replica = node.replica.as_ref().unwrap();
                println!("{} {:?}\n   {:?}", node.id, replica.status(), replica.roster());
            }
        }
        let (_, index) = last.expect("a leader should have accepted a proposal");
        for node in self.members() {
            assert!(node.commit >= index, "{} is stuck at commit index {}", node.id, node.commit);
        }
        self.check_one_log();
        self.check_matching();
    }

    /// Simulates one heartbeat interval without faults.
    fn calm(&mut self) {
        self.world.now += Duration::from_millis(100);
        for id in self.world.due() {
            self.feed(id, Input::Timeout);
        }
        for id in 1..=self.world.nodes.len() as u64 {
            self.feed(id, Input::Tick);
        }
        self.offer(None);
        for _ in 0..10_000 {
            for id in 1..=self.world.nodes.len() as u64 {
                let all = self.world.node(id).lsn;
                if all > self.world.node(id).durable {
                    self.feed(id, Input::Durable(all));
                }
            }
            if self.world.net.is_empty() {
                return;
            }
            self.network();
        }
        panic!("message delivery did not terminate");
    }

    fn last_proposal(&mut self) -> Option<(Ballot, Index)> {
        let id = self.world.leader()?;
        self.propose(id);
        let leader = self.world.leader()?;
        let status = self.world.replica(leader).status();
        Some((status.ballot, status.last))
    }
}

/// Returns true if two entries are the same, ignoring log time. Multi-Paxos may adjust an entry's
/// log time when it is chosen.
fn same(a: &Entry, b: &Entry) -> bool {
    (a.index, a.ballot, a.kind, &a.body) == (b.index, b.ballot, b.kind, &b.body)
}

/// Returns the parts of two logs that are in memory on both replicas.
fn common<'a>(a: &'a [Entry], b: &'a [Entry]) -> (&'a [Entry], &'a [Entry]) {
    let first = |log: &[Entry]| log.first().map_or(u64::MAX, |entry| entry.index.0);
    let from = first(a).max(first(b));
    let part = |log: &'a [Entry]| {
        let skip = from.saturating_sub(first(log)).min(log.len() as u64);
        &log[skip as usize..]
    };
    (part(a), part(b))
}
