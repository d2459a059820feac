//! The replica state that is common to all roles and protocols.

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

/// The replica state that exists in every role. `S` holds the protocol-specific state, such as the
/// term and vote.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Core<S> {
    pub(crate) me: NodeId,
    pub(crate) state: S,
    /// The LSN of the most recently written promise.
    pub(crate) promise_lsn: Lsn,
    /// True if the current ballot has not been written yet. This happens when a non-voting replica
    /// takes its ballot from a checkpoint, or when a Raft replica sees a higher term in a message.
    /// The ballot is written before the replica acts on it.
    pub(crate) promise_unwritten: bool,
    /// True if the replica has lost its promises. It then does not vote, and does not count toward
    /// any quorum.
    pub(crate) non_voting: bool,
    /// True if the node has reported that it cannot reach a majority.
    pub(crate) isolated: bool,
    pub(crate) timing: Timing,
    pub(crate) prng: Prng,
    pub(crate) backoff: ElectionBackoff,
    /// All writes up to this LSN are durable.
    pub(crate) durable: Lsn,
    /// The in-memory log. Under Multi-Paxos, it contains only chosen entries.
    pub(crate) log: Log,
    pub(crate) trim: Trim,
    /// The ID of the last read index request.
    read_ctx: Option<u64>,
    /// The ballot and leader that were last reported in the outbox.
    pub(crate) lead: Lead,
    /// See `Protocol::set_opening_body`.
    pub(crate) opening_body: Bytes,
}

/// The messages that exist in every protocol. Each protocol maps them to its own message type.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CommonMessage {
    /// A follower requests a read index.
    ReadRequest { ctx: u64 },
    /// The leader returns the read index.
    ReadResponse { ctx: u64, index: Index },
    /// The leader tells the transferee to campaign.
    TransferLeadership,
}

/// The interface through which the shared code accesses protocol-specific state. The default
/// methods are correct for protocols that keep all of their entries in `Core::log`.
pub(crate) trait ProtocolState: Sized {
    /// Returns the current ballot.
    fn ballot(&self) -> Ballot;

    /// Converts a common message to the protocol's own type, and sends it once the write `after` is
    /// durable.
    fn send(core: &Core<Self>, to: NodeId, message: CommonMessage, after: Lsn, out: &mut Outbox);

    /// Called when the most recent promise is durable.
    fn on_promise_durable(core: &mut Core<Self>);

    /// Returns the membership entries that are accepted but not in `Core::log` yet, in index order.
    fn members_above_log(&self) -> &[(Index, Members)] {
        &[]
    }

    /// Returns the position of the last entry, whether or not it is committed.
    fn newest_place(core: &Core<Self>) -> Place {
        core.log.last()
    }

    /// Returns true if an entry of this size would exceed the limit on uncommitted data.
    fn is_full(core: &Core<Self>, bytes: usize) -> bool {
        core.log.uncommitted_bytes() + bytes > UNCOMMITTED_BYTES_MAX
    }
}

impl<S: ProtocolState> Core<S> {
    /// Builds the core from the recovered state, including the commit index recorded on disk.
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
            // Mix in the node ID, so that nodes with the same seed get different timeouts.
            prng: Prng::new(seed ^ me.0.wrapping_mul(0x9e37_79b9_7f4a_7c15)),
            backoff: ElectionBackoff::default(),
            durable,
            log,
            trim: Trim::new(retention, base.index),
            read_ctx: None,
            opening_body: Bytes::new(),
        }
    }

    /// Returns the latest membership and its index, whether or not it is committed.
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

    /// Returns the other members in ascending order, including those whose removal is not committed
    /// yet.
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

    /// Returns true if this replica may become the leader, because it is a voter or its removal is
    /// not committed yet.
    pub(crate) fn may_lead(&self) -> bool {
        self.log.roster().votes_since(self.log.commit(), self.me)
            || self.state.members_above_log().iter().any(|(_, members)| members.votes(self.me))
    }

    /// Checks whether this replica may campaign, and returns the reason if not. A non-voting
    /// replica never campaigns, because a candidate counts its own vote.
    pub(crate) fn check_eligible(&self) -> Result<(), &'static str> {
        if self.non_voting {
            return Err("this replica is non-voting");
        }
        if self.may_lead() { Ok(()) } else { Err("this replica is not a voter") }
    }

    /// Returns true if this replica can still win, assuming that every reachable voter that has not
    /// responded yet grants its vote.
    pub(crate) fn may_win(&self, votes: &Tally, reaches: impl Fn(NodeId) -> bool) -> bool {
        let may = |id| votes.vote_of(id).unwrap_or_else(|| id == self.me || reaches(id));
        self.members().is_quorum(may)
    }

    /// Returns how long to wait before campaigning after the connection to the leader `lost` has
    /// closed. The delay is between a tenth and a half of the heartbeat interval. The voters are
    /// staggered in ID order, starting with the one after `lost`.
    ///
    /// A random delay would sometimes split the vote, which costs two extra syncs. It would also
    /// make the groups on one node start their elections at different times, so that on a slow disk
    /// each group would wait for another group's sync.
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

    /// Returns true if the most recent promise is still being synced. Until it is durable, the
    /// replica does not support any other candidate.
    pub(crate) fn is_promising(&self) -> bool {
        self.promise_lsn > self.durable
    }

    /// Returns how long a candidate should wait before it retries.
    pub(crate) fn retry_timeout(&mut self) -> Duration {
        self.backoff.draw(self.timing, &mut self.prng)
    }

    /// Returns a random duration between `least` and `2 * least`.
    pub(crate) fn random(&mut self, least: Duration) -> Duration {
        self.prng.span(least, least * 2)
    }

    /// Returns the ID for the next read index request.
    ///
    /// A delayed response from before a restart must not match a new request. A node can restart
    /// with the same ballot and seed, but not at the same time, so the first ID is derived from the
    /// current time.
    pub(crate) fn next_read_ctx(&mut self, now: Time) -> u64 {
        let round = self.state.ballot().round;
        let ctx = match self.read_ctx {
            Some(ctx) => ctx.wrapping_add(1),
            None => Prng::new(self.prng.next() ^ now.0.rotate_left(17) ^ round).next(),
        };
        *self.read_ctx.insert(ctx)
    }

    /// Sends a common message. Only `TransferLeadership` depends on the promise, so it is the only
    /// one that waits for a write.
    pub(crate) fn send_common(&self, to: NodeId, message: CommonMessage, out: &mut Outbox) {
        let after =
            if message == CommonMessage::TransferLeadership { self.promise_lsn } else { Lsn::ZERO };
        S::send(self, to, message, after, out);
    }
}
