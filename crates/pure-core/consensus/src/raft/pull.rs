//! Lets a Raft replica fetch missing entries before it campaigns, for when no other replica can be
//! elected.
//!
//! A new leader in Omni-Paxos catches up in a similar way. The adaptation to Raft is our own, and
//! has been model-checked for small configurations. It is safe for these reasons:
//!
//! - The resulting log is a prefix of some leader's log, just like any other Raft log.
//! - A suffix is truncated only if it ends in a lower term than the source's log. The leader of
//!   that later term was elected without the suffix, so the suffix cannot have been committed.
//! - The replica first persists a term above any that it knows. Its earlier acknowledgements
//!   therefore belong to earlier terms, and no leader of its current term relies on its log.
//! - The replica never acknowledges a pulled entry, and the voting rule is unchanged.
//!
//! If the source has evicted the entries, it offers a checkpoint instead. A checkpoint contains
//! only committed entries, so restoring it cannot remove anything that was committed. The replica
//! then pulls the remaining entries.

use super::Raft;
use super::state::{CatchingUp, Core, PreCandidate, Role};
use crate::contract::Outbox;
use crate::entry::{Entry, Place};
use crate::log::chain::{PulledEntries, after_base, check_entries};
use crate::message::raft::Content;
use crate::replica::role::Roles;
use alloc::vec::Vec;
use base::limits::{MESSAGE_ENTRIES_MAX, PROTOCOL_MESSAGE_BYTES_MAX};
use base::{Index, Lsn, NodeId, Time, invariant, mutant, sometimes};

impl Raft {
    /// Starts catching up if a peer with a more up-to-date log rejected the pre-vote. Returns true
    /// if the replica is now `CatchingUp`.
    pub(super) fn maybe_pull(&mut self, now: Time, out: &mut Outbox) -> bool {
        let Role::PreCandidate(PreCandidate { ahead: Some((_, from)), .. }) = self.role else {
            return false;
        };
        sometimes!(LogPulled);
        // The new term must be written before any truncation, and must be durable before the first
        // request is sent.
        let term = self.core.state.term + 1;
        mutant!(PullKeepsTerm, self.core.promise(term, None, out), ());
        self.role =
            Role::CatchingUp(CatchingUp { from, deadline: now + self.core.retry_timeout() });
        self.core.send_pull(from, self.core.log.last(), out);
        true
    }

    /// Responds with the entries after the last position at which the two logs might match, or
    /// offers a checkpoint if those entries have been evicted. The request is ignored while a
    /// leader is alive, because the leader will replicate the entries itself.
    pub(super) fn on_pull(
        &mut self,
        now: Time,
        from: NodeId,
        term: u64,
        near: Place,
        out: &mut Outbox,
    ) {
        if term < self.core.state.term {
            return self.core.send(from, Content::TermOver, Lsn::ZERO, out);
        }
        if self.has_live_leader(now) {
            return out.drop_message("current leader is still active");
        }
        let log = &self.core.log;
        let Some(prev) = log.at_or_below(near) else {
            sometimes!(CatchingUpBehind);
            // The requester's log may conflict with the committed entries, so assume that none of
            // it matches.
            return out.behind.push((from, Index::ZERO));
        };
        let (entries, _) =
            log.batch(prev.index.next(), MESSAGE_ENTRIES_MAX, PROTOCOL_MESSAGE_BYTES_MAX);
        let content = Content::Pulled { prev, last: log.last(), entries };
        self.core.send_in(term, from, content, Lsn::ZERO, out);
    }

    /// Appends pulled entries without acknowledging them. A conflicting suffix of the local log is
    /// truncated if it ends in a lower term than the source's log.
    pub(super) fn on_pulled(
        &mut self,
        now: Time,
        from: NodeId,
        term: u64,
        piece: PulledEntries,
        out: &mut Outbox,
    ) {
        let requested =
            matches!(&self.role, Role::CatchingUp(catching_up) if catching_up.from == from);
        if !requested || term != self.core.state.term {
            return out.drop_message("unexpected pull response");
        }
        let PulledEntries { prev, last, entries } = piece;
        let core = &mut self.core;
        invariant!(
            I120,
            core.state.led.is_none(),
            "pulled entries in term {term}, which already has a leader"
        );
        let Some((prev, entries)) = after_base(&core.log, prev, entries) else {
            return out.drop_message("entry conflicts with the checkpoint");
        };
        if core.log.place(prev.index) != Some(prev) {
            let near = core.log.at_or_below(prev).unwrap_or(core.log.base());
            return core.send_pull(from, near, out);
        }
        if let Err(why) =
            check_entries(&core.log, core.log.commit(), core.state.term, prev, &entries)
        {
            return out.drop_message(why);
        }
        if let Err(why) = core.take(last, entries, out) {
            return out.drop_message(why);
        }
        self.continue_pulling(now, from, last, out);
    }

    /// Resumes pulling after a checkpoint has been restored.
    pub(super) fn pull_after_checkpoint(&mut self, now: Time, out: &mut Outbox) {
        let deadline = now + self.core.retry_timeout();
        let Role::CatchingUp(catching_up) = &mut self.role else { return };
        catching_up.deadline = deadline;
        let from = catching_up.from;
        self.core.send_pull(from, self.core.log.last(), out);
    }

    /// Campaigns again if the log has caught up with `last`. Otherwise requests the next batch of
    /// entries.
    fn continue_pulling(&mut self, now: Time, from: NodeId, last: Place, out: &mut Outbox) {
        let mine = self.core.log.last();
        if mutant!(PulledEntriesAcknowledged, false, true) {
            let matched = mine.index;
            let term = mine.ballot.round;
            let leader = mine.ballot.node;
            let after = self.core.log.written(matched).max(self.core.promise_lsn);
            self.core.send_in(term, leader, Content::AppendResponse { matched }, after, out);
        }
        if mine >= last {
            return self.campaign(now, true, out);
        }
        let deadline = now + self.core.retry_timeout();
        if let Role::CatchingUp(catching_up) = &mut self.role {
            catching_up.deadline = deadline;
        }
        self.core.send_pull(from, mine, out);
    }
}

impl Core {
    fn send_pull(&self, to: NodeId, near: Place, out: &mut Outbox) {
        self.send(to, Content::Pull { near }, self.promise_lsn, out);
    }

    /// Appends entries pulled from a log that ends at `last`. Fails if that would truncate a log
    /// that does not end in a lower term.
    fn take(
        &mut self,
        last: Place,
        entries: Vec<Entry>,
        out: &mut Outbox,
    ) -> Result<(), &'static str> {
        for entry in entries {
            let mine = self.log.place(entry.index);
            if mine.is_some_and(|mine| mine.ballot == entry.ballot) {
                continue;
            }
            let older = self.log.last().ballot.round < last.ballot.round;
            if mine.is_some() && !mutant!(PullTruncatesNewerLog, older, true) {
                return Err("pulled entries conflict with a log that is not older");
            }
            self.log.put(entry, out);
        }
        Ok(())
    }
}
