//! Defines the state that a replica has in every role and under every protocol.

use crate::contract::{Lead, Outbox, Setup, Stable, Timing};
use crate::election::backoff::ElectionBackoff;
use crate::entry::Place;
use crate::log::Log;
use crate::members::quorum::Tally;
use crate::members::{LatestMembers, Members};
use crate::replica::trim::Trim;
use alloc::vec::Vec;
use base::limits::UNCOMMITTED_BYTES_MAX;
use base::prng::Prng;
use base::{Ballot, Index, Lsn, NodeId, Time};
use bytes::Bytes;
use core::time::Duration;

/// The replica state that exists in every role. `S` holds the variables of the protocol's paper.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Core<S> {
    pub(crate) me: NodeId,
    pub(crate) state: S,
    /// The write that holds the promise in `state`.
    pub(crate) promise_lsn: Lsn,
    /// The promise came from a non-voting replica's checkpoint or, under Raft, is a term seen in a message. It is
    /// written before this replica acts on it.
    pub(crate) promise_unwritten: bool,
    /// Whether its promises are lost. If so, it makes none and counts towards no quorum.
    pub(crate) non_voting: bool,
    /// Whether the node reported that no majority is reachable.
    pub(crate) isolated: bool,
    pub(crate) timing: Timing,
    pub(crate) prng: Prng,
    pub(crate) backoff: ElectionBackoff,
    /// Writes up to here are durable.
    pub(crate) durable: Lsn,
    /// Under Multi-Paxos this is the learner's log: all of it is committed.
    pub(crate) log: Log,
    pub(crate) trim: Trim,
    /// The id of the last read index request.
    read_ctx: Option<u64>,
    /// The value last reported in the outbox.
    pub(crate) lead: Lead,
    /// See `Protocol::set_opening_body`.
    pub(crate) opening_body: Bytes,
}

/// Messages that every protocol has, each in its own encoding.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CommonMessage {
    /// A follower requests a read index.
    ReadRequest { ctx: u64 },
    /// The leader returns the read index.
    ReadResponse { ctx: u64, index: Index },
    /// The leader asks the transfer target to campaign.
    HandOver,
}

/// What the shared code needs of a protocol's own state. The defaults fit a protocol whose entries are all in the log.
pub(crate) trait ProtocolState: Sized {
    /// The current ballot.
    fn ballot(&self) -> Ballot;

    /// Sends the protocol's form of a common message once the write `after` is durable.
    fn send(core: &Core<Self>, to: NodeId, message: CommonMessage, after: Lsn, out: &mut Outbox);

    /// The last promise is durable.
    fn on_promise_durable(core: &mut Core<Self>);

    /// The memberships that are accepted above the log, in ascending order.
    fn members_above_log(&self) -> &[(Index, Members)] {
        &[]
    }

    /// The position of the newest entry, committed or not.
    fn newest_place(core: &Core<Self>) -> Place {
        core.log.last()
    }

    /// Whether an entry of this size would exceed the limit on uncommitted data.
    fn is_full(core: &Core<Self>, bytes: usize) -> bool {
        core.log.uncommitted_bytes() + bytes > UNCOMMITTED_BYTES_MAX
    }
}

impl<S: ProtocolState> Core<S> {
    /// Builds the log of `stable`. The commit index recorded there is used immediately.
    pub(crate) fn new(setup: Setup, stable: Stable, state: S, promise_unwritten: bool) -> Self {
        let Setup { me, members, timing, retention, seed, non_voting } = setup;
        let Stable { base, base_log_time, restore_unwritten, entries, committed, durable, .. } =
            stable;
        let mut log = Log::recovered(base, base_log_time, members, restore_unwritten, entries);
        log.recover_commit(committed);
        Self {
            me,
            lead: Lead { ballot: state.ballot(), leader: None },
            state,
            promise_lsn: Lsn::ZERO,
            promise_unwritten,
            non_voting,
            isolated: false,
            timing,
            // Nodes with the same seed must not draw the same timeouts.
            prng: Prng::new(seed ^ me.0.wrapping_mul(0x9e37_79b9_7f4a_7c15)),
            backoff: ElectionBackoff::default(),
            durable,
            log,
            trim: Trim::new(retention, base.index),
            read_ctx: None,
            opening_body: Bytes::new(),
        }
    }

    /// The latest membership, committed or not, and its index.
    pub(crate) fn named(&self) -> LatestMembers<'_> {
        let roster = self.log.roster();
        match self.state.members_above_log().last() {
            Some((since, members)) => LatestMembers { members, since: *since },
            None => LatestMembers { members: roster.newest(), since: roster.since() },
        }
    }

    pub(crate) fn members(&self) -> &Members {
        self.named().members
    }

    /// The other members, including those whose removal is not committed yet, in ascending order.
    pub(crate) fn peers(&self) -> Vec<NodeId> {
        let mut all = self.log.roster().all_since(self.log.commit());
        all.extend(self.state.members_above_log().iter().flat_map(|(_, members)| members.all()));
        all.retain(|id| *id != self.me);
        all.sort_unstable();
        all.dedup();
        all
    }

    pub(crate) fn newest_place(&self) -> Place {
        S::newest_place(self)
    }

    /// Whether this replica may become leader: it is a voter, or its removal is not committed yet.
    pub(crate) fn may_lead(&self) -> bool {
        self.log.roster().votes_since(self.log.commit(), self.me)
            || self.state.members_above_log().iter().any(|(_, members)| members.votes(self.me))
    }

    /// Says why this replica must not campaign. A non-voting one never does, because a winner counts its own vote.
    pub(crate) fn check_eligible(&self) -> Result<(), &'static str> {
        if self.non_voting {
            return Err("this replica is non-voting");
        }
        if self.may_lead() { Ok(()) } else { Err("it has no vote") }
    }

    /// Whether the votes so far, and those that may still come from the nodes that it `reaches`, would elect it.
    pub(crate) fn may_win(&self, votes: &Tally, reaches: impl Fn(NodeId) -> bool) -> bool {
        let may = |id| votes.vote_of(id).unwrap_or_else(|| id == self.me || reaches(id));
        self.members().are_enough(may)
    }

    /// How long this replica waits before it campaigns when its connection to the leader `lost` has closed: between a
    /// tenth and half of a heartbeat, in the order of the voters' ids, beginning after `lost`.
    ///
    /// A random delay would sometimes split the vote, which costs two syncs. It would also start the elections of a
    /// node's groups at different times, so that on a slow disk each waits for the sync of another.
    pub(crate) fn succession_delay(&self, lost: NodeId) -> Duration {
        let order = |id: NodeId| (id < lost, id);
        let mut before_me = 0;
        let mut others = 0;
        for id in self.members().voters().into_iter().filter(|id| ![lost, self.me].contains(id)) {
            others += 1;
            before_me += u32::from(order(id) < order(self.me));
        }
        let heartbeat = self.timing.heartbeat;
        heartbeat / 10 + heartbeat * 2 / 5 * before_me / u32::max(others, 1)
    }

    /// Whether the last promise is not durable yet. Until it is, no other candidate is supported.
    pub(crate) fn is_promising(&self) -> bool {
        self.promise_lsn > self.durable
    }

    /// How long a candidate waits before it asks again.
    pub(crate) fn retry_timeout(&mut self) -> Duration {
        self.backoff.draw(self.timing, &mut self.prng)
    }

    /// A random duration between `least` and twice that.
    pub(crate) fn random(&mut self, least: Duration) -> Duration {
        self.prng.span(least, least * 2)
    }

    /// The id for the next read index request. A late response from before a restart must not match it. A node can
    /// restart with the same ballot and seed, but not at the same time, so the first id derives from the time.
    pub(crate) fn next_read_ctx(&mut self, now: Time) -> u64 {
        let round = self.state.ballot().round;
        let ctx = match self.read_ctx {
            Some(ctx) => ctx.wrapping_add(1),
            None => Prng::new(self.prng.next() ^ now.0.rotate_left(17) ^ round).next(),
        };
        *self.read_ctx.insert(ctx)
    }

    /// Only a transfer relies on the promise, and so waits for its write.
    pub(crate) fn send_common(&self, to: NodeId, message: CommonMessage, out: &mut Outbox) {
        let after = if message == CommonMessage::HandOver { self.promise_lsn } else { Lsn::ZERO };
        S::send(self, to, message, after, out);
    }
}
