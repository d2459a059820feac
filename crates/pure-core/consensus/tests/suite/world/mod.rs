//! A cluster in one process: replicas, their disks and the messages between
//! them, all moved by hand. Nothing happens that a test did not ask for.
//!
//! A checkpoint is its place here: what a state machine would be is known from
//! the entries up to there.
#![allow(dead_code, unreachable_pub, reason = "every test file uses its own part of it")]

pub mod content;
pub mod delayed;
pub mod far;
pub mod run;
pub mod timed;

use base::mutant::Mutant;
use base::{Index, Lsn, NodeId, RequestId, Time};
use consensus::contract::{
    Input, InputResponse, Outbox, Parcel, Retention, Setup, Stable, Timing, Write,
};
use consensus::entry::{Entry, EntryKind, Place};
use consensus::members::{Change, Members};
use consensus::message::ProtocolMessage;
use consensus::protocol::{Protocol, ProtocolKind};
use consensus::quorum::Voters;
use std::collections::BTreeMap;
use std::time::Duration;

pub const TIMING: Timing =
    Timing { heartbeat: Duration::from_millis(100), election: Duration::from_millis(1000) };

/// `TRIMARAN_MUTANT=Name` with the feature `mutants` of `base` shows which test sees that bug.
pub fn choose_mutant() {
    let name = std::env::var("TRIMARAN_MUTANT").unwrap_or_default();
    let wanted = Mutant::ALL.iter().find(|mutant| format!("{mutant:?}") == name);
    wanted.copied().unwrap_or(Mutant::None).choose();
}

/// All protocols, or the one that `TRIMARAN_PROTOCOL` names. Also switches on the mutant, if one is named.
pub fn protocols() -> Vec<ProtocolKind> {
    choose_mutant();
    match std::env::var("TRIMARAN_PROTOCOL").unwrap_or_default().as_str() {
        "" => ProtocolKind::ALL.into(),
        name => vec![ProtocolKind::named(name).expect("TRIMARAN_PROTOCOL names a protocol")],
    }
}

/// A message on its way.
#[derive(Clone, Debug)]
pub struct Flight {
    pub from: NodeId,
    pub to: NodeId,
    pub message: ProtocolMessage,
}

pub struct Node {
    pub id: NodeId,
    /// Nothing while the node is down.
    pub replica: Option<Protocol>,
    /// Whether the disk waits to be told; else it is as fast as the turn.
    pub slow_disk: bool,
    /// Whether the log of its protocol has gaps.
    pub gaps: bool,
    pub setup: Setup,
    /// Everything written and not lost, in order of serials.
    pub disk: Vec<(Lsn, Write)>,
    pub lsn: Lsn,
    pub durable: Lsn,
    /// Messages that wait for the disk.
    pub gated: Vec<Parcel>,
    pub commit: Index,
    pub responses: Vec<InputResponse>,
    /// The newest checkpoint on the disk.
    pub checkpoint: Checkpoint,
    /// What was on a disk that was lost.
    pub lost: Vec<Write>,
    /// Whom this leader named as behind, and what they have.
    pub behind: Vec<(NodeId, Index)>,
    /// Whose connections take no more entries now.
    pub full: Vec<NodeId>,
}

/// A place and the log time of the entry there.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Checkpoint {
    pub place: Place,
    pub log_time: u64,
    /// Who took part then; as at the beginning if it is not said.
    pub members: Option<Members>,
}

pub struct World {
    pub kind: ProtocolKind,
    pub now: Time,
    pub nodes: BTreeMap<NodeId, Node>,
    pub net: Vec<Flight>,
    pub asks: u64,
    pub lives: u64,
}

impl World {
    pub fn new(kind: ProtocolKind, count: u64, seed: u64) -> Self {
        let members = Members::new(Voters::majority((1..=count).map(NodeId)));
        let nodes = members.all().into_iter().map(|id| {
            let setup = Setup {
                me: id,
                members: members.clone(),
                timing: TIMING,
                seed,
                non_voting: false,
                retention: Retention::default(),
            };
            (id, Node::new(kind, setup))
        });
        let nodes = nodes.collect();
        let net = Vec::new();
        Self { kind, now: Time::ZERO, nodes, net, asks: 0, lives: 0 }
    }

    /// Everybody starts anew on empty disks and keeps less in memory.
    pub fn retain(&mut self, retention: Retention) {
        for node in self.nodes.values_mut() {
            node.setup.retention = retention;
            *node = Node::new(self.kind, node.setup.clone());
        }
    }

    /// Another node, with an empty disk, that knows nothing of the group.
    pub fn join(&mut self, id: u64) {
        let members = Members::new(Voters::majority([]));
        let known = self.nodes.values().next().expect("a node").setup.clone();
        let setup = Setup { me: NodeId(id), members, ..known };
        self.nodes.insert(NodeId(id), Node::new(self.kind, setup));
    }

    /// Asks this leader to let somebody come or go, and says whether it began to.
    pub fn change(&mut self, id: u64, change: Change) -> InputResponse {
        let ask = self.ask();
        self.turn(id, Input::Change { id: ask, change });
        *self.node(id).responses.last().expect("an answer")
    }

    pub fn node(&mut self, id: u64) -> &mut Node {
        self.nodes.get_mut(&NodeId(id)).expect("the node exists")
    }

    pub fn replica(&mut self, id: u64) -> &mut Protocol {
        self.node(id).replica.as_mut().expect("the node is up")
    }

    /// One input and the end of its turn; returns what the replica wanted, for
    /// those who read along. The disk answers at once if it is fast.
    pub fn turn(&mut self, id: u64, input: Input) -> Vec<Output> {
        let mut seen = Vec::new();
        self.step(id, input, &mut seen);
        self.end_turn(id, &mut seen);
        seen
    }

    pub fn end_turn(&mut self, id: u64, seen: &mut Vec<Output>) {
        self.step(id, Input::Flush, seen);
        while !self.node(id).slow_disk && self.node(id).waits() {
            let all = self.node(id).lsn;
            self.step(id, Input::Durable(all), seen);
            self.step(id, Input::Flush, seen);
        }
    }

    pub fn slow_disk(&mut self, id: u64, slow: bool) {
        self.node(id).slow_disk = slow;
    }

    pub fn step(&mut self, id: u64, input: Input, seen: &mut Vec<Output>) {
        let now = self.now;
        let node = self.nodes.get_mut(&NodeId(id)).expect("the node exists");
        let Some(replica) = &mut node.replica else { return };
        if let Input::Durable(lsn) = &input {
            node.durable = node.durable.max(*lsn);
        }
        let lsn = node.lsn;
        let full = node.full.clone();
        let mut out = Outbox { lsn, full, ..Outbox::default() };
        replica.step(now, input, &mut out);
        node.take(out, seen, &mut self.net);
    }

    pub fn durable(&mut self, id: u64, upto: Lsn) -> Vec<Output> {
        let mut seen = Vec::new();
        self.step(id, Input::Durable(upto), &mut seen);
        self.step(id, Input::Flush, &mut seen);
        seen
    }

    pub fn propose(&mut self, id: u64, body: &str) -> Vec<Output> {
        let ask = self.ask();
        let body = body.as_bytes().to_vec().into();
        self.turn(id, Input::Propose { id: ask, kind: EntryKind::Command, body })
    }

    /// A checkpoint of all that is applied, and the log is trimmed to it.
    pub fn checkpoint(&mut self, id: u64) -> Vec<Output> {
        let upto = self.take_checkpoint(id);
        self.turn(id, Input::Trim { upto })
    }

    /// Only the disk has it.
    pub fn take_checkpoint(&mut self, id: u64) -> Index {
        let node = self.node(id);
        // No checkpoint of more than the log on the same disk has.
        let durable = node.replica.as_ref().map_or(Index::ZERO, Protocol::durable);
        let upto = node.commit.min(durable);
        if let Some(entry) = node.replica.as_ref().and_then(|replica| replica.entry(upto)) {
            let place = Place { ballot: entry.ballot, index: upto };
            let log_time = entry.log_time;
            let members = node.replica.as_ref().map(|it| it.roster().at(upto).clone());
            node.checkpoint = Checkpoint { place, log_time, members };
        }
        node.checkpoint.place.index
    }

    /// A checkpoint comes to a node, which puts it in force if it is of use.
    pub fn install(&mut self, id: u64, checkpoint: Checkpoint) -> Vec<Output> {
        if !self.flip(id, checkpoint.clone()) {
            return Vec::new();
        }
        let Checkpoint { place, log_time, members } = checkpoint;
        let node = self.node(id);
        node.commit = node.commit.max(place.index);
        let members = members.unwrap_or_else(|| self.node(id).setup.members.clone());
        self.turn(id, Input::Restore { place, log_time, members })
    }

    /// Only the disk has it: the machine is not replaced yet.
    pub fn flip(&mut self, id: u64, checkpoint: Checkpoint) -> bool {
        let node = self.node(id);
        let takes = node.replica.as_ref().is_some_and(|replica| replica.takes(checkpoint.place));
        if takes {
            node.checkpoint = checkpoint;
        }
        takes
    }

    pub fn ask(&mut self) -> RequestId {
        self.asks += 1;
        RequestId(self.asks)
    }

    pub fn deliver(&mut self, flight: Flight) -> Vec<Output> {
        let Flight { from, to, message } = flight;
        self.turn(to.0, Input::ProtocolMessage { from, message })
    }

    /// Delivers everything that is on its way, and what follows from it.
    pub fn settle(&mut self) {
        while !self.net.is_empty() {
            let flight = self.net.remove(0);
            self.deliver(flight);
        }
    }

    pub fn settle_without(&mut self, cut: &[u64]) {
        while !self.net.is_empty() {
            let flight = self.net.remove(0);
            if !cut.contains(&flight.from.0) && !cut.contains(&flight.to.0) {
                self.deliver(flight);
            }
        }
    }

    pub fn elect(&mut self, id: u64) {
        self.turn(id, Input::Campaign);
        self.settle();
        assert!(self.replica(id).status().leads, "n{id} leads");
    }

    /// Time passes for everybody; deadlines on the way are kept.
    pub fn pass(&mut self, span: Duration) {
        let end = self.now + span;
        while let Some(next) = self.next_deadline().filter(|next| *next <= end) {
            self.now = self.now.max(next);
            for id in self.due() {
                self.turn(id, Input::Timeout);
            }
        }
        self.now = end;
    }

    pub fn next_deadline(&self) -> Option<Time> {
        self.nodes.values().filter_map(|node| node.replica.as_ref()?.deadline()).min()
    }

    pub fn due(&self) -> Vec<u64> {
        let now = self.now;
        let due = |node: &&Node| {
            node.replica.as_ref().and_then(Protocol::deadline).is_some_and(|at| at <= now)
        };
        self.nodes.values().filter(due).map(|node| node.id.0).collect()
    }

    /// The power goes; of what was not synced, the first `keep` writes happen
    /// to be on the disk.
    pub fn crash(&mut self, id: u64, keep: usize) {
        let node = self.node(id);
        let synced = node.disk.partition_point(|(lsn, _)| *lsn <= node.durable);
        node.disk.truncate(synced + keep);
        node.replica = None;
        node.gated.clear();
        node.lsn = node.disk.last().map_or(Lsn::ZERO, |(lsn, _)| *lsn);
        node.durable = node.lsn;
        node.commit = Index::ZERO;
    }

    /// The disk is gone, with every promise on it. The next life begins on an
    /// empty one.
    pub fn lose_disk(&mut self, id: u64) {
        self.crash(id, 0);
        let node = self.node(id);
        let writes = std::mem::take(&mut node.disk).into_iter().map(|(_, write)| write);
        // What a non-voting replica wrote never counted.
        node.lost.extend(writes.filter(|_| !node.setup.non_voting));
        node.lsn = Lsn::ZERO;
        node.durable = Lsn::ZERO;
        node.checkpoint = Checkpoint::default();
        node.behind = Vec::new();
    }

    pub fn restart(&mut self, id: u64) {
        let kind = self.kind;
        let lives = self.lives;
        self.lives += 1;
        let node = self.node(id);
        let seed = node.setup.seed.wrapping_add(lives);
        let members = node.checkpoint.members.clone().unwrap_or_else(|| node.setup.members.clone());
        let setup = Setup { seed, members, ..node.setup.clone() };
        let stable = node.stable();
        node.commit = stable.base.index;
        let opened = Protocol::open(kind, setup, stable);
        node.replica = Some(opened.expect("what was written can be read"));
        // Whoever speaks with it does so over new connections.
        self.reconnect(id);
    }

    /// The connections of the others to this node are replaced. What was on its way is lost.
    pub fn reconnect(&mut self, id: u64) {
        let peer = NodeId(id);
        let others: Vec<u64> = self.nodes.keys().filter(|it| **it != peer).map(|it| it.0).collect();
        self.net.retain(|flight| flight.to != peer);
        for other in others {
            for bulk in [false, true] {
                self.turn(other, Input::Lost { peer, bulk });
            }
        }
    }

    pub fn leader(&self) -> Option<u64> {
        let leads = |node: &&Node| node.replica.as_ref().is_some_and(|r| r.status().leads);
        self.nodes.values().find(leads).map(|node| node.id.0)
    }
}

/// What a step wanted, in the order in which people read it.
#[derive(Clone, Debug)]
pub enum Output {
    Write(Lsn, Write),
    ProtocolMessage {
        to: NodeId,
        message: ProtocolMessage,
        after: Lsn,
        gated: bool,
    },
    /// A message that waited for the disk and leaves now.
    Leaves(NodeId, ProtocolMessage),
    Commit(Index),
    Response(InputResponse),
    Lead(consensus::contract::Lead),
    /// A follower that needs a checkpoint, and what it has.
    Behind(NodeId, Index),
    Dropped(&'static str),
}

impl Node {
    fn new(kind: ProtocolKind, setup: Setup) -> Self {
        let replica = Protocol::open(kind, setup.clone(), Stable::default());
        Self {
            id: setup.me,
            replica: Some(replica.expect("an empty disk is a first start")),
            slow_disk: false,
            gaps: kind.has_gaps(),
            setup,
            disk: Vec::new(),
            lsn: Lsn::ZERO,
            durable: Lsn::ZERO,
            gated: Vec::new(),
            commit: Index::ZERO,
            responses: Vec::new(),
            checkpoint: Checkpoint::default(),
            lost: Vec::new(),
            behind: Vec::new(),
            full: Vec::new(),
        }
    }

    fn take(&mut self, out: Outbox, seen: &mut Vec<Output>, net: &mut Vec<Flight>) {
        for parcel in std::mem::take(&mut self.gated) {
            match parcel.release(self.durable) {
                Ok((to, message)) => {
                    seen.push(Output::Leaves(to, message.clone()));
                    net.push(Flight { from: self.id, to, message });
                }
                Err(parcel) => self.gated.push(parcel),
            }
        }
        let first = out.lsn.0 - out.writes.len() as u64;
        for (lsn, write) in (first + 1..).zip(out.writes) {
            seen.push(Output::Write(Lsn(lsn), write.clone()));
            self.disk.push((Lsn(lsn), write));
        }
        self.lsn = out.lsn;
        if let Some(why) = out.dropped {
            seen.push(Output::Dropped(why));
        }
        if let Some(lead) = out.lead {
            seen.push(Output::Lead(lead));
        }
        if let Some(commit) = out.commit {
            assert!(commit > self.commit, "the commit index grows");
            self.commit = commit;
            seen.push(Output::Commit(commit));
        }
        seen.extend(out.behind.iter().map(|(peer, has)| Output::Behind(*peer, *has)));
        self.behind.extend(out.behind);
        seen.extend(out.responses.iter().copied().map(Output::Response));
        self.responses.extend(out.responses);
        for parcel in out.parcels {
            self.route(parcel, seen, net);
        }
    }

    fn route(&mut self, parcel: Parcel, seen: &mut Vec<Output>, net: &mut Vec<Flight>) {
        let after = parcel.after();
        let all = parcel.clone().release(Lsn(u64::MAX));
        let (to, message) = all.expect("everything is durable in the end");
        let gated = after > self.durable;
        seen.push(Output::ProtocolMessage { to, message: message.clone(), after, gated });
        if gated {
            self.gated.push(parcel);
        } else {
            net.push(Flight { from: self.id, to, message });
        }
    }

    /// Whether writes wait for the disk.
    pub fn waits(&self) -> bool {
        self.durable < self.lsn
    }

    /// What a recovery makes of the disk.
    pub fn stable(&self) -> Stable {
        let mut stable = Stable { durable: self.lsn, ..Stable::default() };
        let mut slots = BTreeMap::new();
        for (_, write) in &self.disk {
            match write {
                Write::Vote { body, .. } => stable.vote = Some(body.clone()),
                Write::Entry { entry, cut, committed } => {
                    put(&mut stable.entries, entry, *cut);
                    stable.committed = stable.committed.max(*committed);
                }
                Write::Slot { entry, accepted, committed } => {
                    slots.insert(entry.index, (entry.clone(), *accepted));
                    stable.committed = stable.committed.max(*committed);
                }
                Write::Again { first, last, accepted, committed } => {
                    for (_, under) in slots.range_mut(first..=last).map(|(_, slot)| slot) {
                        *under = *accepted;
                    }
                    stable.committed = stable.committed.max(*committed);
                }
                Write::Restore { place, keep: true } => {
                    stable.entries.retain(|entry| entry.index > place.index);
                    slots = slots.split_off(&place.index.next());
                }
                Write::Cut { from } => stable.entries.retain(|entry| entry.index < *from),
                Write::Restore { keep: false, .. } => stable.entries.clear(),
            }
        }
        if self.gaps {
            let base = &self.checkpoint;
            stable.base = base.place;
            stable.base_log_time = base.log_time;
            (stable.entries, stable.accepted) =
                slots.split_off(&base.place.index.next()).into_values().unzip();
        } else {
            self.begin(&mut stable);
        }
        stable
    }

    /// The log goes on from the checkpoint, if it has that place or begins
    /// right behind it; else it is void.
    fn begin(&self, stable: &mut Stable) {
        let Checkpoint { place, log_time, .. } = self.checkpoint;
        stable.base = place;
        stable.base_log_time = log_time;
        let first = stable.entries.first().map(|entry| entry.index);
        let at = stable.entries.iter().find(|entry| entry.index == place.index);
        if at.is_some_and(|entry| entry.ballot == place.ballot) {
            stable.entries.retain(|entry| entry.index > place.index);
        } else if first.is_some_and(|first| first != place.index.next()) {
            stable.restore_unwritten = true;
            stable.entries.clear();
        }
    }

    /// The log as the replica has it in memory.
    pub fn log(&self) -> Vec<Entry> {
        let Some(replica) = &self.replica else { return Vec::new() };
        let first = replica.status().first.0;
        (first..).map_while(|index| replica.entry(Index(index)).cloned()).collect()
    }
}

fn put(entries: &mut Vec<Entry>, entry: &Entry, cut: bool) {
    let before = entries.len();
    entries.retain(|old| old.index < entry.index);
    assert_eq!(cut, before != entries.len(), "a record says whether it cuts");
    entries.push(entry.clone());
}
