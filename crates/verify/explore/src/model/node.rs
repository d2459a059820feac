//! Models one node: a replica of `consensus`, its disk, and the writes and messages that wait for a sync.

use crate::model::action::NodeAction;
use crate::model::class::MessageClass;
use crate::model::disk::DurableState;
use crate::model::intern::Interner;
use crate::model::messages;
use crate::model::net::SentMessage;
use crate::model::scope::WorldSpec;
use base::{Index, Lsn, NodeId, RequestId, Time};
use bytes::Bytes;
use consensus::contract::{
    Input, InputResponse, Outbox, Parcel, Retention, Setup, Stable, Timing, Write,
};
use consensus::entry::{Entry, EntryKind, Place};
use consensus::members::Members;
use consensus::message::ProtocolMessage;
use consensus::protocol::Protocol;
use core::time::Duration;

const TIMING: Timing =
    Timing { heartbeat: Duration::from_millis(100), election: Duration::from_millis(1000) };

/// The fixed time of the model.
pub const NOW: Time = Time(10_000_000_000);

/// One node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ModelNode {
    /// Its number.
    pub id: NodeId,
    /// The production code.
    pub replica: Protocol,
    /// What a crash leaves.
    pub disk: DurableState,
    /// Written and not synced, in order.
    pub pending: Vec<Write>,
    /// Messages by number that wait for the k-th of these.
    pub gated: Vec<(Lsn, u32)>,
    /// The index up to which it has reported entries as committed.
    pub applied: Index,
    /// The number of restarts.
    pub incarnation: u8,
    /// What was on the disk that it lost.
    pub lost: Option<DurableState>,
}

/// The effects of one turn of a node.
#[derive(Debug, Default)]
pub struct TurnEffects {
    /// Messages that leave, by number.
    pub messages: Vec<u32>,
    /// The requested writes.
    pub writes: Vec<Write>,
    /// The entries that it reports as committed.
    pub committed: Vec<Entry>,
    /// The position of the checkpoint that it installed.
    pub restored: Option<Place>,
    /// What it answers.
    pub responses: Vec<InputResponse>,
    /// Why it dropped something.
    pub dropped: Option<&'static str>,
    /// Which rule was broken.
    pub fault: Option<String>,
    /// Writes that were synced in this turn.
    synced: u64,
    /// A pre-vote request that is not sent, because the scope grants all of them.
    question: Option<(NodeId, ProtocolMessage)>,
}

impl TurnEffects {
    /// A turn that broke a rule before it ended.
    #[must_use]
    pub fn broken(fault: String) -> Self {
        Self { fault: Some(fault), ..Self::default() }
    }
}

impl ModelNode {
    /// A node on an empty disk.
    #[must_use]
    pub fn new(scope: &WorldSpec, id: u64) -> Self {
        let id = NodeId(id);
        let opened = open(scope, id, id.0, false, Stable::default());
        let mut replica = opened.expect("an empty disk is a first start");
        // The first step after a start sets the replica's clock.
        replica.step(NOW, Input::Flush, &mut Outbox::default());
        replica.timeless(NOW, id.0);
        Self {
            id,
            replica,
            disk: DurableState::default(),
            pending: Vec::new(),
            gated: Vec::new(),
            applied: Index::ZERO,
            incarnation: 0,
            lost: None,
        }
    }

    /// Applies an action and finishes the turn.
    pub fn act(
        &mut self,
        action: &NodeAction,
        scope: &WorldSpec,
        messages: &mut Interner<SentMessage>,
    ) -> TurnEffects {
        let mut turn = TurnEffects::default();
        self.begin(action, scope, messages, &mut turn);
        self.feed(NOW, Input::Flush, scope, messages, &mut turn);
        while !scope.slow.contains(&self.id.0) && !self.pending.is_empty() {
            self.sync(u8::MAX, scope, messages, &mut turn);
            self.feed(NOW, Input::Flush, scope, messages, &mut turn);
        }
        let counted = self.replica.timeless(NOW, self.seed());
        assert!(counted.0 == turn.synced, "the replica counts writes as its driver does");
        for (after, _) in &mut self.gated {
            *after = Lsn(after.0 - counted.0);
        }
        // A sent message stays in the network, so duplicates make no difference.
        self.gated.sort_unstable_by_key(|(after, message)| (*message, *after));
        self.gated.dedup_by_key(|(_, message)| *message);
        turn.messages.sort_unstable();
        turn.messages.dedup();
        turn
    }

    fn begin(
        &mut self,
        action: &NodeAction,
        scope: &WorldSpec,
        messages: &mut Interner<SentMessage>,
        turn: &mut TurnEffects,
    ) {
        let (now, input) = match *action {
            NodeAction::ProtocolMessage { message, late } => {
                let SentMessage { from, message, .. } = messages.get(message).as_ref().clone();
                let now = if late { NOW + TIMING.election } else { NOW };
                (now, Input::ProtocolMessage { from, message })
            }
            NodeAction::Sync(count) => return self.sync(count, scope, messages, turn),
            NodeAction::Timer { named } => return self.timer(named, scope, messages, turn),
            NodeAction::QuorumLost => (NOW + TIMING.election, Input::Timeout),
            NodeAction::Propose(number) => {
                let id = RequestId(u64::from(number));
                let kind = EntryKind::Command;
                let mut body = vec![number];
                body.resize(scope.bytes, 0);
                (NOW, Input::Propose { id, kind, body: Bytes::from(body) })
            }
            NodeAction::Tick => (NOW, Input::Tick),
            NodeAction::Read(number) => (NOW, Input::Read { id: read_id(number) }),
            NodeAction::Pull(of) => return self.pull(NodeId(of), scope, messages, turn),
            NodeAction::Transfer(to) => (NOW, Input::Transfer { to: Some(NodeId(to)) }),
            NodeAction::Checkpoint => {
                let place = self.place(self.applied).unwrap_or(self.disk.checkpoint);
                self.disk.checkpoint = place;
                (NOW, Input::Trim { upto: place.index })
            }
            NodeAction::Install { place, .. } => {
                self.disk.checkpoint = place;
                self.applied = place.index;
                turn.restored = Some(place);
                let members = Members::new(super::quorums::voters());
                (NOW, Input::Restore { place, log_time: 0, members })
            }
            NodeAction::Crash { keep } => return self.crash(keep, scope, turn),
            NodeAction::LoseDisk => return self.lose_disk(scope, turn),
            NodeAction::Repair => {
                self.feed(NOW, Input::PersistVote, scope, messages, turn);
                self.sync(u8::MAX, scope, messages, turn);
                self.lost = None;
                (NOW, Input::RegainVote)
            }
        };
        self.feed(now, input, scope, messages, turn);
    }

    /// Feeds one input to the replica and handles its output.
    fn feed(
        &mut self,
        now: Time,
        input: Input,
        scope: &WorldSpec,
        messages: &mut Interner<SentMessage>,
        turn: &mut TurnEffects,
    ) {
        let lsn = Lsn(turn.synced + self.pending.len() as u64);
        let mut out = Outbox { lsn, ..Outbox::default() };
        self.replica.step(now, input, &mut out);
        turn.writes.extend(out.writes.iter().cloned());
        self.pending.append(&mut out.writes);
        turn.dropped = turn.dropped.or(out.dropped);
        turn.responses.append(&mut out.responses);
        if let Some(commit) = out.commit {
            self.record_commits(commit, turn);
        }
        for parcel in out.parcels {
            self.send_when_durable(parcel, scope, messages, turn);
        }
    }

    fn record_commits(&mut self, commit: Index, turn: &mut TurnEffects) {
        let entries = (self.applied.0 + 1..=commit.0).map(Index);
        for index in entries {
            match self.replica.entry(index) {
                Some(entry) => turn.committed.push(entry.clone()),
                None => turn.fault = Some(format!("{} commits {index} and lacks it", self.id)),
            }
        }
        self.applied = commit;
    }

    fn send_when_durable(
        &mut self,
        parcel: Parcel,
        scope: &WorldSpec,
        messages: &mut Interner<SentMessage>,
        turn: &mut TurnEffects,
    ) {
        let after = parcel.after();
        let Ok((to, message)) = parcel.release(Lsn(u64::MAX)) else { return };
        match messages::class(&message) {
            MessageClass::PreVote if !scope.pre_votes => {
                turn.question.get_or_insert((to, message));
                return;
            }
            MessageClass::PreVoteResponse if !scope.pre_votes => return,
            _ => {}
        }
        let sent = SentMessage { from: self.id, to, message };
        if after.0 > turn.synced {
            self.gated.push((after, messages.number(sent)));
        } else {
            self.send(sent, messages, turn);
        }
    }

    fn send(
        &self,
        sent: SentMessage,
        messages: &mut Interner<SentMessage>,
        turn: &mut TurnEffects,
    ) {
        let committed = self.replica.status().commit;
        let fault = messages::check_durability(&sent, &self.disk, committed);
        turn.fault = turn.fault.take().or(fault);
        turn.messages.push(messages.number(sent));
    }

    /// Syncs the writes one by one and sends each message as soon as its write is durable. Then notifies the replica.
    fn sync(
        &mut self,
        count: u8,
        scope: &WorldSpec,
        messages: &mut Interner<SentMessage>,
        turn: &mut TurnEffects,
    ) {
        for _ in 0..usize::from(count).min(self.pending.len()) {
            let write = self.pending.remove(0);
            self.disk.put(&write);
            turn.synced += 1;
            let lsn = turn.synced;
            let free = |(after, message): (Lsn, u32)| (after.0 <= lsn).then_some(message);
            let leaving: Vec<u32> = self.gated.iter().copied().filter_map(free).collect();
            self.gated.retain(|(after, _)| after.0 > lsn);
            for message in leaving {
                let sent = messages.get(message).as_ref().clone();
                self.send(sent, messages, turn);
            }
        }
        self.feed(NOW, Input::Durable(Lsn(turn.synced)), scope, messages, turn);
    }

    /// If the scope does not send pre-votes, the first recipient grants the request and reports `named` as its
    /// promised round.
    fn timer(
        &mut self,
        named: u64,
        scope: &WorldSpec,
        messages: &mut Interner<SentMessage>,
        turn: &mut TurnEffects,
    ) {
        self.feed(NOW, Input::Timeout, scope, messages, turn);
        if let Some((from, question)) = turn.question.take() {
            let message = messages::grant_pre_vote(&question, named);
            self.feed(NOW, Input::ProtocolMessage { from, message }, scope, messages, turn);
        }
    }

    /// Only Raft rejects a candidate for an incomplete log.
    fn pull(
        &mut self,
        from: NodeId,
        scope: &WorldSpec,
        messages: &mut Interner<SentMessage>,
        turn: &mut TurnEffects,
    ) {
        self.feed(NOW, Input::Claim, scope, messages, turn);
        if turn.dropped.is_some() {
            return;
        }
        let term = self.replica.status().ballot.round;
        let message = ProtocolMessage::Raft(messages::raft::refusal(from, term));
        self.feed(NOW, Input::ProtocolMessage { from, message }, scope, messages, turn);
        self.feed(NOW + TIMING.election, Input::Timeout, scope, messages, turn);
    }

    fn crash(&mut self, keep: u8, scope: &WorldSpec, turn: &mut TurnEffects) {
        for write in self.pending.drain(..).take(usize::from(keep)).collect::<Vec<_>>() {
            self.disk.put(&write);
        }
        self.restart(scope, turn);
    }

    fn lose_disk(&mut self, scope: &WorldSpec, turn: &mut TurnEffects) {
        let disk = std::mem::take(&mut self.disk);
        // What a non-voting replica wrote never counted.
        self.lost.get_or_insert(disk);
        self.restart(scope, turn);
    }

    fn restart(&mut self, scope: &WorldSpec, turn: &mut TurnEffects) {
        self.pending.clear();
        self.gated.clear();
        self.incarnation += 1;
        let stable = self.disk.stable(scope.protocol);
        self.applied = stable.base.index;
        match open(scope, self.id, self.seed(), self.lost.is_some(), stable) {
            Ok(replica) => self.replica = replica,
            Err(why) => turn.fault = Some(format!("{} cannot start again: {why}", self.id)),
        }
    }

    /// Each incarnation has its own random seed, which represents its start time.
    fn seed(&self) -> u64 {
        u64::from(self.incarnation) * 16 + self.id.0
    }

    /// Whether its promises are lost.
    #[must_use]
    pub const fn non_voting(&self) -> bool {
        self.lost.is_some()
    }

    /// Whether it is the leader of its ballot, though it may not serve yet.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.replica.status().leader == Some(self.id)
    }

    /// The log in memory.
    pub fn log(&self) -> impl Iterator<Item = &Entry> {
        let first = self.replica.status().first.0;
        (first..).map_while(|index| self.replica.entry(Index(index)))
    }

    fn place(&self, index: Index) -> Option<Place> {
        let entry = self.replica.entry(index)?;
        let before = if entry.kind == EntryKind::NoOp { self.place(index.prev()) } else { None };
        Some(entry.place(before.unwrap_or(self.disk.checkpoint).ballot))
    }
}

/// The name of the n-th read; commands have the numbers below.
#[must_use]
pub const fn read_id(number: u8) -> RequestId {
    RequestId(100 + number as u64)
}

fn open(
    scope: &WorldSpec,
    me: NodeId,
    seed: u64,
    non_voting: bool,
    stable: Stable,
) -> Result<Protocol, consensus::protocol::OpenError> {
    let retention = Retention { entries: 0, bytes: 0, pinned_bytes: 0, held_bytes: usize::MAX };
    let members = Members::new(super::quorums::voters());
    let setup = Setup { me, members, timing: TIMING, retention, seed, non_voting };
    Protocol::open(scope.protocol, setup, stable)
}
