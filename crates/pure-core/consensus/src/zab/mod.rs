//! Zab, the protocol behind `ZooKeeper` (Junqueira, Reed and Serafini, "Zab: high-performance
//! broadcast for primary-backup systems", DSN 2011).
//!
//! Each leader owns a numbered *epoch*. Zab treats a replica's log, called its *history*, as a
//! single unit: a new leader picks the best history in a quorum, copies it to its followers, and
//! commits all of it before proposing anything new. In contrast, [Raft](crate::raft) fixes up
//! followers' logs while it is already accepting writes, and [Multi-Paxos](crate::paxos) recovers
//! each slot separately.
//!
//! Besides its log, a replica persists two epochs:
//!
//! - The *promised* epoch (f.p in the paper, `acceptedEpoch` in `ZooKeeper`). The replica rejects
//!   leaders of earlier epochs.
//! - The *accepted* epoch (f.a in the paper, `currentEpoch` in `ZooKeeper`). This is the last epoch
//!   whose leader's history the replica adopted. Updating it re-accepts the entire log with one
//!   small write.
//!
//! A replica is *in sync* when the two are equal. Its log is then a prefix of the leader's. The
//! zxid of an entry is its index together with the epoch in which it was proposed, and never
//! changes.
//!
//! ```text
//!                         Candidate (discovery)
//!   Follower --timeout--> Querying -> Claiming -> Pulling --> Leader
//!      ^                                                      (synchronization, broadcast)
//!      |                                                        |
//!      +--------------------------------------------------------+
//!        hears from a leader, sees a higher epoch, or loses its quorum
//! ```
//!
//! # Phase 1: discovery
//!
//! 1. A follower that has lost contact with the leader sends `Claim`. Peers that have no live
//!    leader respond with `CEpoch`, which reports their promised epoch. Nothing is written, so this
//!    serves as a pre-vote. To keep elections short, a peer whose log is far ahead of the
//!    candidate's campaigns instead of responding.
//! 2. With a quorum of responses, the candidate picks an epoch above all of them, syncs its own
//!    promise, and sends `NewEpoch`.
//! 3. Each voter promises an epoch to at most one candidate. It syncs the promise and responds with
//!    `AckEpoch`, which reports its accepted epoch and the end of its log.
//! 4. With a quorum of promises, the candidate picks the best history: the one with the highest
//!    accepted epoch, and among those the longest. If that is not its own, it fetches the
//!    difference with `Pull`.
//!
//! The best history contains every committed entry, because the quorum that promised overlaps with
//! every quorum that committed one. Length alone is not enough, as this example shows:
//!
//! ```text
//!         accepted epoch     epoch of each entry
//!   n1    1                  1  1  1  1
//!   n2    2                  1  1  2
//! ```
//!
//! If n1 wins epoch 3 with a promise from n2, it adopts the shorter log of n2. The last two entries
//! on n1 cannot have been committed, or the leader of epoch 2 would have inherited them. The third
//! entry on n2 may have been.
//!
//! `ZooKeeper` itself avoids step 4 by electing the node that already has the best history. This
//! implementation follows the paper.
//!
//! # Phase 2: synchronization
//!
//! 1. The leader sends each follower the entries that it is missing (`Diff`), followed by
//!    `NewLeader`. A follower that needs evicted entries restores a checkpoint first.
//! 2. The follower truncates anything beyond the leader's history, sets its accepted epoch to the
//!    new epoch, and responds with `AckNewLeader` once all of that is on disk.
//! 3. When a quorum has done so, the entire history is committed. The leader announces this with
//!    `UpToDate` and starts accepting proposals.
//!
//! The paper has a follower replace its history and set its accepted epoch atomically. Here those
//! are separate writes, and a follower can crash between them. That is safe for two reasons:
//!
//! - The accepted epoch is written last, and writes become durable in order. A follower that has
//!   the new accepted epoch after a crash therefore also has the entire history. Until it has
//!   acknowledged `NewLeader`, it does not count toward a quorum.
//! - `Diff` truncates the log only where an entry conflicts with the leader's history. Until the
//!   accepted epoch is written, the log is thus either unchanged, or a prefix of the new history
//!   that includes everything the old log had in common with it. The new history contains every
//!   committed entry, so the follower loses none of them, and its log remains valid for its old
//!   accepted epoch.
//!
//! A follower that joins later goes through the same steps while the leader keeps serving.
//!
//! Until step 3, the leader rejects proposals with `NotLeader`, and no replica reports a serving
//! leader. The `node` crate parks a client's write in the meantime, and proposes it once there is a
//! leader, unless the request times out first.
//!
//! Zab itself appends no [`Open`](crate::entry::EntryKind::Open) entry, because it needs none to
//! commit the inherited history. The `node` crate proposes one when the leader starts serving, if
//! the epoch has no entry yet. Applying it settles the outcome of writes that were sent to earlier
//! leaders.
//!
//! # Phase 3: broadcast
//!
//! 1. The leader appends a new entry to its log, and sends `Proposal` to the followers that are in
//!    sync while its own write is in progress.
//! 2. A follower appends the entry and responds with `Ack` once it is on disk. A follower that is
//!    in sync never has a conflicting entry, so it never truncates.
//! 3. The entry is committed when it is on disk on a quorum, and the leader announces this with
//!    `Commit`.
//!
//! Unlike Raft, the leader does not need to check an entry's epoch before committing it, because
//! all inherited entries were committed in phase 2.
//!
//! # Non-voting replicas
//!
//! A replica that is under [repair](crate::repair) goes through synchronization like any late
//! follower, but its responses count toward no quorum. It then receives `Inform` instead of
//! `Proposal`, like a `ZooKeeper` observer. `Inform` carries only committed entries, so the repair
//! cannot finish until the other voters have committed up to the last index that the leader
//! reported.
//!
//! # Invariants
//!
//! - A replica's promised epoch never decreases (I140).
//! - The accepted epoch only increases, and never exceeds the promised epoch (I141).
//! - The inherited history is committed as a whole (I142), before the leader proposes anything
//!   (I144).
//! - A replica that is in sync only appends to its log (I143).
//!
//! The messages are defined in [`crate::message::zab`].

mod elect;
mod pull;
pub mod recover;
mod replicate;
mod restore;
mod state;
mod synchronize;

use crate::contract::{Outbox, Status};
use crate::entry::Place;
use crate::log::chain::PulledEntries;
use crate::message::zab::{Content, Message};
use crate::message::{ProtocolMessage, ResponseOrigin};
use crate::replica::Replica;
use crate::replica::replicate::Replicate;
use crate::replica::role::{RoleMut, RoleRef, RoleView, Roles};
use base::{Ballot, Lsn, NodeId, Time};
use state::{Core, Follower, Following, PeerProgress, Phase, Role, SyncStage, ZabState};

/// A Zab replica. Use it through [`Protocol`](crate::protocol::Protocol).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Zab {
    core: Core,
    role: Role,
}

impl Roles for Zab {
    type State = ZabState;
    type Following = Following;
    type Peer = PeerProgress;

    fn core(&self) -> &Core {
        &self.core
    }

    fn role(&self) -> RoleRef<'_, Self> {
        match &self.role {
            Role::Follower(follower) => RoleView::Follower(follower),
            Role::Candidate(it) => RoleView::Candidate(it.deadline),
            Role::Leader(leader) => RoleView::Leader(leader),
        }
    }

    fn parts(&mut self) -> (RoleMut<'_, Self>, &mut Core) {
        let role = match &mut self.role {
            Role::Follower(follower) => RoleView::Follower(follower),
            Role::Candidate(it) => RoleView::Candidate(it.deadline),
            Role::Leader(leader) => RoleView::Leader(leader),
        };
        (role, &mut self.core)
    }

    fn set_follower(&mut self, follower: Follower) {
        self.role = Role::Follower(follower);
    }

    fn serving(&self) -> Option<NodeId> {
        match &self.role {
            Role::Follower(follower) => follower.leader.filter(|_| follower.state.up_to_date),
            Role::Candidate(_) => None,
            Role::Leader(leader) => leader.established.then_some(self.core.me),
        }
    }
}

impl Replica for Zab {
    fn write_recovered(&mut self, out: &mut Outbox) {
        self.core.log.write_pending_restore(out);
        self.core.write_pending(out);
    }

    fn on_message(&mut self, now: Time, from: NodeId, message: ProtocolMessage, out: &mut Outbox) {
        let ProtocolMessage::Zab(Message { ballot, non_voting, content }) = message else {
            return out.drop_message("message is for a different protocol");
        };
        let heard = ResponseOrigin { from, at: now, non_voting };
        match content {
            Content::Claim { history } => return self.on_claim(now, from, history, out),
            Content::CEpoch => return self.on_cepoch(now, from, ballot, out),
            Content::EpochOver => return self.on_epoch_over(now, from, ballot, out),
            Content::NewEpoch { forced } => {
                return self.on_new_epoch(now, from, ballot, forced, out);
            }
            _ => {}
        }
        if content.is_leader_only() {
            if !self.on_epoch(now, from, ballot, &content, out) {
                return;
            }
        } else if ballot != self.core.state.promised {
            return self.on_other_epoch(from, ballot, &content, out);
        }
        match content {
            Content::AckEpoch { history } => self.on_ack_epoch(heard, history, out),
            Content::Pull { near } => self.on_pull(from, near, out),
            Content::Pulled { prev, last, entries } => {
                self.on_pulled(now, from, PulledEntries { prev, last, entries }, out);
            }
            Content::Diff { prev, entries } => self.on_diff(from, prev, entries, out),
            Content::NewLeader { history } => self.on_new_leader(from, history, out),
            Content::AckNewLeader { matched } => self.on_ack_new_leader(heard, matched, out),
            Content::Proposal { prev, commit, entries }
            | Content::Inform { prev, commit, entries } => {
                self.on_proposal(from, prev, commit, entries, out);
            }
            Content::Commit { commit } => self.on_commit(commit, out),
            Content::Ack { matched } => self.on_append_response(heard, matched, out),
            Content::Reject { tried, near } => self.on_reject(heard, tried, near, out),
            Content::Ping => self.on_ping(from, 0, out),
            Content::UpToDate { commit, round } => self.on_up_to_date(from, commit, round, out),
            Content::Pong { held, matched, round } => {
                self.on_pong(heard, held, matched, round, out)
            }
            Content::ReadRequest { ctx } => self.on_read_request(heard, ctx, out),
            Content::ReadResponse { ctx, index } => self.on_read_response(from, ctx, index, out),
            Content::TransferLeadership => self.on_transfer_leadership(now, out),
            Content::Claim { .. }
            | Content::CEpoch
            | Content::NewEpoch { .. }
            | Content::EpochOver => {}
        }
    }

    fn normalize(&mut self, now: Time, zero: Lsn) {
        self.core.state.accepted_by = Lsn(self.core.state.accepted_by.0.saturating_sub(zero.0));
        let Role::Candidate(candidate) = &mut self.role else { return };
        candidate.deadline = now;
        match &mut candidate.phase {
            Phase::Querying { tally, claimed, .. } => {
                tally.order();
                claimed.iter_mut().for_each(|claimed| claimed.tally.order());
            }
            Phase::Claiming { claimed, .. } => claimed.tally.order(),
            Phase::Pulling { .. } => {}
        }
    }
}

impl Zab {
    /// Returns the replica's status. Until its history is committed, a leader reports itself as
    /// `leader` but does not set `leads`.
    pub(crate) fn status(&self) -> Status {
        let log = &self.core.log;
        let accepted = self.core.accepted_here();
        // A log that is in sync is a prefix of the leader's log, so all of its durable entries are
        // confirmed.
        let confirmed = if accepted { log.durable() } else { log.commit().min(log.durable()) };
        let status = self.common_status(confirmed);
        Status { serves: status.leads, synchronizing: !accepted, ..status }
    }

    /// Returns the accepted epoch and the last index, as a position that sorts in the order in
    /// which histories are compared.
    pub(crate) fn last(&self) -> Place {
        Place { ballot: self.core.state.accepted, index: self.core.log.last().index }
    }

    /// Returns the position that `peer` has acknowledged, in a form that can be compared with
    /// [`Self::last`]. Returns `None` until the peer has accepted this leader's history.
    pub(crate) fn accepted_by(&self, peer: NodeId) -> Option<Place> {
        let known = self.leading()?.peers.get(&peer)?;
        let has_accepted = known.counts || known.stage == SyncStage::Synced;
        let place = self.acknowledged(peer).filter(|_| has_accepted)?;
        Some(Place { ballot: self.core.state.promised, ..place })
    }

    /// Checks the epoch of a message that only a leader can send. Returns true if the message
    /// belongs to this replica's current epoch and should be processed.
    ///
    /// The sender already has a quorum of promises. This replica therefore promises the epoch to
    /// the sender if the epoch is new, or if it had promised the epoch to a candidate that lost.
    fn on_epoch(
        &mut self,
        now: Time,
        from: NodeId,
        ballot: Ballot,
        content: &Content,
        out: &mut Outbox,
    ) -> bool {
        let promised = self.core.state.promised;
        if ballot.node != from {
            out.drop_message("sender does not own the epoch");
            return false;
        }
        if ballot.round < promised.round {
            self.on_old_leader(now);
            self.on_other_epoch(from, ballot, content, out);
            return false;
        }
        if matches!(content, Content::ReadResponse { .. }) {
            return ballot == promised;
        }
        if ballot != promised {
            if ballot.round == promised.round && self.core.in_sync() {
                out.drop_message("epoch already has a different leader");
                return false;
            }
            // A follower that joins late still goes through all of the phases (step f.1).
            self.core.promise(ballot, true, out);
            self.follow(now, Some(from), out);
            self.core.ack_epoch(from, out);
            return false;
        }
        self.hear_leader(now, from, out);
        true
    }

    /// Handles a message whose ballot differs from the promised one. Its epoch is either older,
    /// promised to another node, or not promised yet.
    fn on_other_epoch(&self, from: NodeId, ballot: Ballot, content: &Content, out: &mut Outbox) {
        if ballot.round > self.core.state.promised.round {
            return out.drop_message("message is from an epoch that has not been promised");
        }
        match content {
            Content::ReadRequest { .. } => self.core.send(from, Content::EpochOver, Lsn::ZERO, out),
            content if content.counts() => out.drop_message("response is from an earlier epoch"),
            Content::Pulled { .. } | Content::ReadResponse { .. } => {
                out.drop_message("response is from an earlier epoch");
            }
            // Do not depose the old leader until the new promise is durable. During a leadership
            // transfer, it is still needed until then.
            _ if self.core.is_promising() => out.drop_message("message is from an earlier epoch"),
            _ => self.core.send(from, Content::EpochOver, Lsn::ZERO, out),
        }
    }
}
