//! An in-process test cluster of replicas, disks and in-flight messages. Nothing happens unless a
//! test triggers it explicitly.
//!
//! There is no state machine. A checkpoint is represented by its log position, since the entries up
//! to that position determine the state.
#![allow(dead_code, unreachable_pub, reason = "each test file uses only some of these helpers")]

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

/// Enables the mutant named by `TRIMARAN_MUTANT`, to show which tests detect it. This requires the
/// `mutants` feature of `base`.
pub fn choose_mutant() {
    let name = std::env::var("TRIMARAN_MUTANT").unwrap_or_default();
    let wanted = Mutant::ALL.iter().find(|mutant| format!("{mutant:?}") == name);
    wanted.copied().unwrap_or(Mutant::None).choose();
}

/// Returns the protocol named by `TRIMARAN_PROTOCOL`, or all protocols if it is not set. Also
/// enables the selected mutant, if any.
pub fn protocols() -> Vec<ProtocolKind> {
    choose_mutant();
    match std::env::var("TRIMARAN_PROTOCOL").unwrap_or_default().as_str() {
        "" => ProtocolKind::ALL.into(),
        name => vec![
            ProtocolKind::named(name).expect("TRIMARAN_PROTOCOL should be the name of a protocol"),
        ],
    }
}

/// A message in flight.
#[derive(Clone, Debug)]
pub struct Flight {
    pub from: NodeId,
    pub to: NodeId,
    pub message: ProtocolMessage,
}

pub struct Node {
    pub id: NodeId,
    /// The replica, or `None` while the node is down.
    pub replica: Option<Protocol>,
    /// If true, writes only become durable when the test syncs them. Otherwise they are synced at
    /// the end of each turn.
    pub slow_disk: bool,
    /// True if the protocol allows gaps in the log.
    pub gaps: bool,
    pub setup: Setup,
    /// All writes that have not been lost, in LSN order.
    pub disk: Vec<(Lsn, Write)>,
    pub lsn: Lsn,
    pub durable: Lsn,
    /// The messages that are waiting for a write to become durable.
    pub gated: Vec<Parcel>,
    pub commit: Index,
    pub responses: Vec<InputResponse>,
    /// The latest checkpoint on disk.
    pub checkpoint: Checkpoint,
    /// The writes that were on this node's lost disks.
    pub lost: Vec<Write>,
    /// The peers that this replica has reported as needing a checkpoint, with their match indexes.
    pub behind: Vec<(NodeId, Index)>,
    /// The peers whose connections currently have no capacity for entries.
    pub full: Vec<NodeId>,
}

/// A checkpoint's log position, and the log time at that position.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Checkpoint {
    pub place: Place,
    pub log_time: u64,
    /// The membership at that position, or `None` for the initial membership.
    pub members: Option<Members>,
}

pub struct World {
    pub kind: ProtocolKind,
    pub now: Time,
    pub nodes: BTreeMap<NodeId, Node>,
    pub net: Vec<Flight>,
    pub requests: u64,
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
        Self { kind, now: Time::ZERO, nodes, net, requests: 0, lives: 0 }
    }

    /// Restarts every node with an empty disk and the given retention limits.
    pub fn retain(&mut self, retention: Retention) {
        for node in self.nodes.values_mut() {
            node.setup.retention = retention;
            *node = Node::new(self.kind, node.setup.clone());
        }
    }

    /// Starts a new node with an empty disk. It is not added to the group's membership.
    pub fn join(&mut self, id: u64) {
        let members = Members::new(Voters::majority([]));
        let known =
            self.nodes.values().next().expect("the cluster should have a node").setup.clone();
        let setup = Setup { me: NodeId(id), members, ..known };
        self.nodes.insert(NodeId(id), Node::new(self.kind, setup));
    }

    /// Proposes a membership change on node `id`, and returns the response.
    pub fn change(&mut self, id: u64, change: Change) -> InputResponse {
        let request = self.submit();
        self.turn(id, Input::Change { id: request, change });
        *self.node(id).responses.last().expect("the change should get a response")
    }

    pub fn node(&mut self, id: u64) -> &mut Node {
        self.nodes.get_mut(&NodeId(id)).expect("the node should exist")
    }

    pub fn replica(&mut self, id: u64) -> &mut Protocol {
        self.node(id).replica.as_mut().expect("the node should be up")
    }

    /// Steps a replica with one input, ends the turn, and returns the output. On a fast disk,
    /// writes are synced immediately.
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
        let node = self.nodes.get_mut(&NodeId(id)).expect("the node should exist");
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
        let request = self.submit();
        let body = body.as_bytes().to_vec().into();
        self.turn(id, Input::Propose { id: request, kind: EntryKind::Command, body })
    }

    /// Takes a checkpoint of everything applied, and trims the log.
    pub fn checkpoint(&mut self, id: u64) -> Vec<Output> {
        let upto = self.take_checkpoint(id);
        self.turn(id, Input::Trim { upto })
    }

    /// Stores a checkpoint on disk without notifying the replica.
    pub fn take_checkpoint(&mut self, id: u64) -> Index {
        let node = self.node(id);
        // A checkpoint must not extend beyond the durable log.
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

    /// Delivers a checkpoint to a node, which restores it if the replica accepts it.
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

    /// Stores a received checkpoint on disk without restoring it. Returns false if the replica does
    /// not accept it.
    pub fn flip(&mut self, id: u64, checkpoint: Checkpoint) -> bool {
        let node = self.node(id);
        let takes = node.replica.as_ref().is_some_and(|replica| replica.takes(checkpoint.place));
        if takes {
            node.checkpoint = checkpoint;
        }
        takes
    }

    pub fn submit(&mut self) -> RequestId {
        self.requests += 1;
        RequestId(self.requests)
    }

    pub fn deliver(&mut self, flight: Flight) -> Vec<Output> {
        let Flight { from, to, message } = flight;
        self.turn(to.0, Input::ProtocolMessage { from, message })
    }

    /// Delivers messages until none are in flight.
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

    /// Advances the clock by `span`, firing any deadlines along the way.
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

    /// Simulates a power failure. Only the first `keep` unsynced writes survive.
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

    /// Wipes the node's disk, including all of its promises.
    pub fn lose_disk(&mut self, id: u64) {
        self.crash(id, 0);
        let node = self.node(id);
        let writes = std::mem::take(&mut node.disk).into_iter().map(|(_, write)| write);
        // Writes by a non-voting replica never counted toward a quorum.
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
        node.replica = Some(opened.expect("recovery should succeed"));
        // The other nodes have to reconnect after the restart.
        self.reconnect(id);
    }

    /// Replaces the other nodes' connections to node `id`. Messages in flight on them are lost.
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

/// One effect of a step, in the form in which transcripts show it.
#[derive(Clone, Debug)]
pub enum Output {
    Write(Lsn, Write),
    ProtocolMessage {
        to: NodeId,
        message: ProtocolMessage,
        after: Lsn,
        gated: bool,
    },
    /// A message that was waiting for a sync and has now been released.
    Leaves(NodeId, ProtocolMessage),
    Commit(Index),
    Response(InputResponse),
    Lead(consensus::contract::Lead),
    /// A follower that needs a checkpoint, with its match index.
    Behind(NodeId, Index),
    Dropped(&'static str),
}

impl Node {
    fn new(kind: ProtocolKind, setup: Setup) -> Self {
        let replica = Protocol::open(kind, setup.clone(), Stable::default());
        Self {
            id: setup.me,
            replica: Some(replica.expect("opening an empty disk should succeed")),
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
            assert!(commit > self.commit, "the commit index should increase");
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
        let (to, message) = all.expect("the message should be released at the maximum LSN");
        let gated = after > self.durable;
        seen.push(Output::ProtocolMessage { to, message: message.clone(), after, gated });
        if gated {
            self.gated.push(parcel);
        } else {
            net.push(Flight { from: self.id, to, message });
        }
    }

    /// Returns true if there are unsynced writes.
    pub fn waits(&self) -> bool {
        self.durable < self.lsn
    }

    /// Recovers the persistent state from the simulated disk.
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

    /// Aligns the recovered log with the checkpoint. The log is kept if it contains the
    /// checkpoint's position or starts right after it, and is discarded otherwise.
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

    /// Returns the entries in the replica's in-memory log.
    pub fn log(&self) -> Vec<Entry> {
        let Some(replica) = &self.replica else { return Vec::new() };
        let first = replica.status().first.0;
        (first..).map_while(|index| replica.entry(Index(index)).cloned()).collect()
    }
}

fn put(entries: &mut Vec<Entry>, entry: &Entry, cut: bool) {
    let before = entries.len();
    entries.retain(|old| old.index < entry.index);
    assert_eq!(cut, before != entries.len(), "the record's `cut` flag should match its effect");
    entries.push(entry.clone());
}
