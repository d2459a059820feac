//! Models a single node, which consists of a `consensus` replica, its disk, and the writes and
//! messages that are waiting for a sync.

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

/// The current time. The clock never advances in the model.
pub const NOW: Time = Time(10_000_000_000);

/// The complete state of a node in the model.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ModelNode {
    /// The node ID.
    pub id: NodeId,
    /// The consensus replica, which runs the production code.
    pub replica: Protocol,
    /// The durable state, which survives a crash.
    pub disk: DurableState,
    /// The writes that have not been synced yet, in order.
    pub pending: Vec<Write>,
    /// Outgoing message IDs that are held back until a write is synced, each with that write's
    /// 1-based position in `pending`.
    pub gated: Vec<(Lsn, u32)>,
    /// The highest index that the node has reported as committed.
    pub applied: Index,
    /// The number of restarts.
    pub incarnation: u8,
    /// The contents of the disk before it was wiped. `None` unless the node is waiting for repair.
    pub lost: Option<DurableState>,
}

/// The effects of a single turn (event loop iteration) on a node.
#[derive(Debug, Default)]
pub struct TurnEffects {
    /// The IDs of the messages sent.
    pub messages: Vec<u32>,
    /// The writes requested by the replica.
    pub writes: Vec<Write>,
    /// The entries reported as committed.
    pub committed: Vec<Entry>,
    /// The position of the installed checkpoint, if any.
    pub restored: Option<Place>,
    /// The responses to proposals and reads.
    pub responses: Vec<InputResponse>,
    /// The reason why the replica dropped an input, if it did.
    pub dropped: Option<&'static str>,
    /// A description of the violated property, if any.
    pub fault: Option<String>,
    /// The number of writes synced during this turn.
    synced: u64,
    /// A pre-vote request that was intercepted instead of sent, because this world grants all
    /// pre-votes.
    question: Option<(NodeId, ProtocolMessage)>,
}

impl TurnEffects {
    /// Returns the effects of a turn that was aborted by a violation.
    #[must_use]
    pub fn broken(fault: String) -> Self {
        Self { fault: Some(fault), ..Self::default() }
    }
}

impl ModelNode {
    /// Creates a node with an empty disk.
    #[must_use]
    pub fn new(scope: &WorldSpec, id: u64) -> Self {
        let id = NodeId(id);
        let opened = open(scope, id, id.0, false, Stable::default());
        let mut replica = opened.expect("failed to open a replica on an empty disk");
        // The first step after startup initializes the replica's clock.
        replica.step(NOW, Input::Flush, &mut Outbox::default());
        replica.normalize_timing(NOW, id.0);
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
        let counted = self.replica.normalize_timing(NOW, self.seed());
        assert!(
            counted.0 == turn.synced,
            "the replica and the model disagree on the number of synced writes"
        );
        for (after, _) in &mut self.gated {
            *after = Lsn(after.0 - counted.0);
        }
        // Sent messages stay in the network, so duplicates can be dropped.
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
                None => {
                    turn.fault = Some(format!(
                        "{} committed index {index}, which is missing from its log",
                        self.id
                    ))
                }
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

    /// Syncs up to `count` writes one at a time, sending each gated message as soon as its write is
    /// durable. Then notifies the replica.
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

    /// Fires the election timer. If this world does not model pre-vote messages, the first
    /// recipient immediately grants the pre-vote and reports `named` as its promised round.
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

    /// Makes the node campaign and be rejected by `from`, which triggers a log pull. This only
    /// applies to Raft, since the other protocols do not reject candidates with incomplete logs.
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
        let message = ProtocolMessage::Raft(messages::raft::rejection(from, term));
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
        // If the disk is lost again, keep the first copy. The writes of a non-voting replica never
        // counted towards a quorum.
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
            Err(why) => turn.fault = Some(format!("{} failed to restart: {why}", self.id)),
        }
    }

    /// Returns the random seed. It differs for each incarnation, and stands in for the start time.
    fn seed(&self) -> u64 {
        u64::from(self.incarnation) * 16 + self.id.0
    }

    /// Returns true if the node has lost its promises along with its disk, and therefore cannot
    /// vote.
    #[must_use]
    pub const fn non_voting(&self) -> bool {
        self.lost.is_some()
    }

    /// Returns true if the node is the leader of its current ballot, even if it is not ready to
    /// serve requests yet.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.replica.status().leader == Some(self.id)
    }

    /// Iterates over the in-memory log entries.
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

/// Returns the request ID for a read. Read IDs start at 100 to keep them distinct from command IDs.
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
