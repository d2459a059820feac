//! Our protocols, driven as a lane drives them.

use crate::{Buffer, Cluster, KEPT, Machine};
use base::{Index, NodeId, RequestId, Lsn, Time};
use bytes::Bytes;
use consensus::contract::{Input, Outbox, Parcel, Retention, Setup, Stable, Timing, Write};
use consensus::entry::{Entry, EntryKind};
use consensus::kind::ProtocolKind;
use consensus::members::Members;
use consensus::message::ProtocolMessage;
use consensus::paxos::message as paxos;
use consensus::protocol::Protocol;
use consensus::quorum::Voters;
use consensus::raft::message as raft;
use consensus::zab::message as zab;
use std::collections::VecDeque;
use std::mem::take;
use std::time::Duration;

const HEARTBEAT: Duration = Duration::from_millis(100);
/// What a turn takes of the cluster's time.
const TURN: Duration = Duration::from_micros(100);
/// Turns from one heartbeat to the next.
const BEAT_TURNS: u64 = 1000;

/// Messages that are on their way, by receiver.
type Mail = [Vec<(NodeId, ProtocolMessage)>; 3];

pub(crate) struct Ours {
    now: Time,
    turns: u64,
    body: Bytes,
    nodes: Vec<Node>,
    mail: Mail,
    asked: u64,
}

struct Node {
    me: NodeId,
    replica: Protocol,
    out: Outbox,
    durable: Lsn,
    /// Messages that wait for the disk.
    held: VecDeque<Parcel>,
    log: Buffer,
    links: Vec<Buffer>,
    machine: Machine,
    /// The newest checkpoint.
    kept: Index,
}

impl Ours {
    pub(crate) fn start(kind: ProtocolKind, body: Bytes) -> Self {
        let ids: Vec<NodeId> = (1..=3).map(NodeId).collect();
        let nodes = ids.iter().map(|me| Node::new(kind, *me, &ids)).collect();
        let mail = Mail::default();
        let mut ours = Self { now: Time(1), turns: 0, body, nodes, mail, asked: 0 };
        ours.nodes[0].step(ours.now, Input::Campaign);
        while !ours.nodes[0].replica.status().serves {
            ours.turn(0);
        }
        ours
    }
}

impl Cluster for Ours {
    fn turn(&mut self, proposals: usize) {
        self.now += TURN;
        self.turns += 1;
        let (now, mail) = (self.now, &mut self.mail);
        for (at, node) in self.nodes.iter_mut().enumerate() {
            node.begin(now, mail);
            for (from, message) in mail[at].drain(..) {
                node.step(now, Input::ProtocolMessage { from, message });
            }
            for _ in 0..if at == 0 { proposals } else { 0 } {
                self.asked += 1;
                let (id, kind, body) =
                    (RequestId(self.asked), EntryKind::Command, self.body.clone());
                node.step(now, Input::Propose { id, kind, body });
            }
            node.end(now, self.turns, mail);
        }
    }

    fn applied(&self) -> u64 {
        self.nodes.iter().map(|node| node.machine.applied).min().unwrap_or(0)
    }
}

impl Node {
    fn new(kind: ProtocolKind, me: NodeId, voters: &[NodeId]) -> Self {
        let timing = Timing { heartbeat: HEARTBEAT, election: HEARTBEAT * 10 };
        let (members, retention) =
            (Members::new(Voters::majority(voters.iter().copied())), Retention::default());
        let links = voters.iter().map(|_| Buffer::default()).collect();
        let setup = Setup { me, members, timing, retention, seed: 1, non_voting: false };
        let replica = Protocol::open(kind, setup, Stable::default()).expect("an empty disk");
        Self {
            me,
            replica,
            out: Outbox::default(),
            durable: Lsn::ZERO,
            held: VecDeque::new(),
            log: Buffer::default(),
            links,
            machine: Machine::default(),
            kept: Index::ZERO,
        }
    }

    fn step(&mut self, now: Time, input: Input) {
        self.replica.step(now, input, &mut self.out);
    }

    /// What was written in the turn before is durable.
    fn begin(&mut self, now: Time, mail: &mut Mail) {
        if self.durable < self.out.lsn {
            self.durable = self.out.lsn;
            self.step(now, Input::Durable(self.durable));
        }
        while self.held.front().is_some_and(|parcel| parcel.after() <= self.durable)
            && let Some(parcel) = self.held.pop_front()
        {
            self.post(parcel, mail);
        }
    }

    /// Everything that the turn's inputs owe is done at once. The log forgets only what
    /// was applied.
    fn end(&mut self, now: Time, turns: u64, mail: &mut Mail) {
        self.step(now, Input::Flush);
        self.drain(mail);
        if self.machine.applied > self.kept.0 + KEPT {
            self.kept = Index(self.machine.applied);
            self.step(now, Input::Trim { upto: self.kept });
        }
        if turns.is_multiple_of(BEAT_TURNS) {
            self.step(now, Input::Tick);
            self.drain(mail);
        }
    }

    fn drain(&mut self, mail: &mut Mail) {
        for write in self.out.writes.drain(..) {
            if let Write::Entry { entry, .. } | Write::Slot { entry, .. } = write {
                self.log.copy(&entry.body);
            }
        }
        let mut parcels = take(&mut self.out.parcels);
        parcels.drain(..).for_each(|parcel| self.post(parcel, mail));
        self.out.parcels = parcels;
        self.out.answers.clear();
        if let Some(commit) = self.out.commit.take() {
            for index in self.machine.applied + 1..=commit.0 {
                let entry = self.replica.entry(Index(index)).expect("it is chosen");
                self.machine.apply(&entry.body);
            }
        }
    }

    fn post(&mut self, parcel: Parcel, mail: &mut Mail) {
        match parcel.release(self.durable) {
            Ok((to, message)) => {
                let at = to.0 as usize - 1;
                entries(&message).iter().for_each(|entry| self.links[at].copy(&entry.body));
                mail[at].push((self.me, message));
            }
            Err(parcel) => self.held.push_back(parcel),
        }
    }
}

fn entries(message: &ProtocolMessage) -> &[Entry] {
    match message {
        ProtocolMessage::Raft(message) => match &message.content {
            raft::Content::Append { entries, .. } => entries,
            _ => &[],
        },
        ProtocolMessage::Paxos(message) => match &message.content {
            paxos::Content::Accept { entries, .. } => entries,
            _ => &[],
        },
        ProtocolMessage::Zab(message) => match &message.content {
            zab::Content::Proposal { entries, .. } => entries,
            _ => &[],
        },
    }
}
