//! Serves linearizable reads from quiescent shards without waking them
//! (docs/design/sharding.md).
//!
//! An idle shard *quiesces*: its replicas agree on a log position and stop their heartbeats and
//! timers. A regular read index would wake the shard, which is expensive when a range read covers
//! hundreds of them. Instead, the node checks that a quorum is still quiescent at the same
//! position, using one message per peer for all the reads in a turn:
//!
//! ```text
//!   this node  -- are these shards still quiescent at these positions? -->  other voters
//!              <-- the shards that are --
//! ```
//!
//! This is safe because any write that was acknowledged before the read began is stored on a
//! quorum. If the write is not in the local state, it has a later index or ballot, so no replica in
//! that quorum is still at the old position. Quorums intersect, so if a quorum confirms the
//! position after the read began, the local state is current.
//!
//! If the check fails or times out, the read wakes the shard and uses a read index.

use crate::host::ReplicaHost;
use crate::host::groups::Groups;
use crate::peer::wire::{CallId, PeerMessage};
use crate::request::StateQuery;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::{Ballot, GroupId, Index, NodeId, RequestId, Time};

/// The reads that are waiting for confirmation. Each belongs to an admitted request.
#[derive(Debug, Default)]
pub(crate) struct QuiescentReads {
    /// The ID of the latest round. It includes the process ID, so responses meant for an earlier
    /// process do not match.
    last: CallId,
    /// The reads collected during the current turn.
    gathered: Vec<QuiescentRead>,
    rounds: BTreeMap<CallId, ConfirmationRound>,
}

/// A read of one quiescent shard.
#[derive(Debug)]
pub(super) struct QuiescentRead {
    pub(super) group: GroupId,
    /// The position at which the local replica was quiescent after the read began.
    pub(super) position: (Ballot, Index),
    pub(super) waiter: ReadWaiter,
}

/// The receiver of a read's result.
#[derive(Debug)]
pub(super) enum ReadWaiter {
    /// A request for this shard only.
    Request(RequestId, Box<StateQuery>),
    /// The multi-shard range read with this number.
    Merge(u64),
}

/// The reads from one turn, which are confirmed together.
#[derive(Debug)]
struct ConfirmationRound {
    begun: Time,
    reads: Vec<QuiescentRead>,
    /// The groups that each node has confirmed, in ascending order.
    confirmed: BTreeMap<NodeId, Vec<GroupId>>,
}

impl QuiescentRead {
    /// Returns the position at which a read of `group` can be confirmed, or `None` unless its
    /// replica is quiescent and has peers.
    pub(super) fn position(groups: &Groups, group: GroupId) -> Option<(Ballot, Index)> {
        let replica = groups.get(group).filter(|_| group > GroupId::DEFAULT)?;
        replica.quiescent_position().filter(|_| !replica.log.members().is_alone(replica.log.me))
    }

    /// Returns `Some(true)` if the read is confirmed, `Some(false)` if confirmation has failed, and
    /// `None` if more responses are needed.
    fn verdict(
        &self,
        groups: &Groups,
        from: NodeId,
        confirmed: &BTreeMap<NodeId, Vec<GroupId>>,
    ) -> Option<bool> {
        let replica = groups.get(self.group);
        let Some(replica) = replica.filter(|it| it.quiescent_position() == Some(self.position))
        else {
            return Some(false);
        };
        let confirms = |node| {
            node == replica.log.me
                || confirmed.get(&node).is_some_and(|it| it.binary_search(&self.group).is_ok())
        };
        let members = replica.log.members();
        if members.is_quorum(confirms) {
            return Some(true);
        }
        (members.votes(from) && !confirms(from)).then_some(false)
    }
}

impl QuiescentReads {
    pub(super) const fn new(process: u64) -> Self {
        Self { last: CallId { process, number: 0 }, gathered: Vec::new(), rounds: BTreeMap::new() }
    }

    pub(super) fn add(&mut self, group: GroupId, position: (Ballot, Index), waiter: ReadWaiter) {
        self.gathered.push(QuiescentRead { group, position, waiter });
    }

    /// Sends quiescence queries to the other voters for all reads collected during this turn.
    pub(crate) fn end_turn(&mut self, host: &mut ReplicaHost, now: Time) {
        if self.gathered.is_empty() {
            return;
        }
        let mut reads = core::mem::take(&mut self.gathered);
        reads.sort_by_key(|read| read.group);
        let mut queries: BTreeMap<NodeId, Vec<_>> = BTreeMap::new();
        // Replicas only quiesce at the end of a turn, so all reads of a group have the same
        // position.
        for read in reads.chunk_by(|one, next| one.group == next.group).filter_map(<[_]>::first) {
            let Some(replica) = host.groups.get(read.group) else { continue };
            let voters = replica.log.members().outgoing_voters().ids();
            for node in voters.filter(|node| *node != host.own.me) {
                queries.entry(node).or_default().push((read.group, read.position));
            }
        }
        self.last.number += 1;
        for (node, groups) in queries {
            host.net.send(node, PeerMessage::QuiescenceQuery { call_id: self.last, groups });
        }
        let round = ConfirmationRound { begun: now, reads, confirmed: BTreeMap::new() };
        self.rounds.insert(self.last, round);
    }

    /// Handles a response. Returns the reads that are now decided, and whether each was confirmed.
    pub(super) fn on_response(
        &mut self,
        groups: &Groups,
        from: NodeId,
        call_id: CallId,
        confirmed: Vec<GroupId>,
    ) -> Vec<(QuiescentRead, bool)> {
        let Some(mut round) = self.rounds.remove(&call_id) else { return Vec::new() };
        round.confirmed.insert(from, confirmed);
        let mut decided = Vec::with_capacity(round.reads.len());
        for read in core::mem::take(&mut round.reads) {
            match read.verdict(groups, from, &round.confirmed) {
                Some(is_confirmed) => decided.push((read, is_confirmed)),
                None => round.reads.push(read),
            }
        }
        if !round.reads.is_empty() {
            self.rounds.insert(call_id, round);
        }
        decided
    }

    /// Removes and returns the reads that have waited for half an election timeout, since their
    /// messages may have been lost.
    pub(super) fn take_late(&mut self, host: &ReplicaHost, now: Time) -> Vec<QuiescentRead> {
        let limit = host.election_timeout() / 2;
        let mut late = Vec::new();
        while let Some(oldest) =
            self.rounds.first_entry().filter(|it| now.since(it.get().begun) >= limit)
        {
            late.extend(oldest.remove().reads);
        }
        late
    }
}

/// Responds to another node's quiescence query.
pub(crate) fn on_query(
    host: &mut ReplicaHost,
    from: NodeId,
    call_id: CallId,
    groups: &[(GroupId, (Ballot, Index))],
) {
    let is_there = |(group, position): &&(GroupId, (Ballot, Index))| {
        host.groups.get(*group).is_some_and(|it| it.quiescent_position() == Some(*position))
    };
    let groups = groups.iter().filter(is_there).map(|(group, _)| *group).collect();
    host.net.send(from, PeerMessage::QuiescenceResponse { call_id, groups });
}
