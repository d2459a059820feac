//! Lets a replica fetch missing entries before it campaigns, when no other replica can be elected. A new leader in
//! Omni-Paxos does the same; the adaptation to Raft is our own, and model-checked for small configurations.
//!
//! Safety: the pulled entries are a prefix of some leader's log, as every log is. A suffix is truncated only if it
//! ends in a lower term than the other log. The leader of that later term was elected without it, so it was not
//! committed. The replica first persists a term above all that it knows, so its acknowledgements belong to earlier
//! terms and no leader of its term relies on its log. It acknowledges no pulled entry, and the voting rule is
//! unchanged.
//!
//! If the source has evicted the entries, it offers a checkpoint. That holds only committed entries, so it is
//! restored as usual and removes nothing committed. The rest is then pulled.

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
    /// `PreCandidate` -> `CatchingUp`, if a peer with a newer log rejected it. Returns whether the role changed.
    pub(super) fn maybe_pull(&mut self, now: Time, out: &mut Outbox) -> bool {
        let Role::PreCandidate(PreCandidate { ahead: Some((_, from)), .. }) = self.role else {
            return false;
        };
        sometimes!(LogPulled);
        // The new term is written before any truncation, and durable before the first request.
        let term = self.core.state.term + 1;
        mutant!(PullKeepsTerm, self.core.promise(term, None, out), ());
        self.role =
            Role::CatchingUp(CatchingUp { from, deadline: now + self.core.retry_timeout() });
        self.core.send_pull(from, self.core.log.last(), out);
        true
    }

    /// Responds with the entries after the last position that both logs may share, or offers a checkpoint. Ignored
    /// while a leader is alive, because the leader will send the entries.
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
            return out.drop_message("a leader is alive");
        }
        let log = &self.core.log;
        let Some(prev) = log.at_or_below(near) else {
            sometimes!(CatchingUpBehind);
            // Its log may differ from the committed one, so none of it is assumed to match.
            return out.behind.push((from, Index::ZERO));
        };
        let (entries, _) =
            log.batch(prev.index.next(), MESSAGE_ENTRIES_MAX, PROTOCOL_MESSAGE_BYTES_MAX);
        let content = Content::Pulled { prev, last: log.last(), entries };
        self.core.send_in(term, from, content, Lsn::ZERO, out);
    }

    /// Keeps matching entries, and truncates a conflicting suffix if it ends in a lower term than the source's log.
    /// Acknowledges nothing.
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
            return out.drop_message("nothing was asked for");
        }
        let PulledEntries { prev, last, entries } = piece;
        let core = &mut self.core;
        invariant!(I120, core.state.led.is_none(), "pulls in term {term}, which has a leader");
        let Some((prev, entries)) = after_base(&core.log, prev, entries) else {
            return out.drop_message("contradicts a checkpoint");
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

    /// Requests the entries after a checkpoint that was just restored.
    pub(super) fn pull_after_checkpoint(&mut self, now: Time, out: &mut Outbox) {
        let deadline = now + self.core.retry_timeout();
        let Role::CatchingUp(catching_up) = &mut self.role else { return };
        catching_up.deadline = deadline;
        let from = catching_up.from;
        self.core.send_pull(from, self.core.log.last(), out);
    }

    /// Campaigns if the log has caught up, and requests more entries otherwise.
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

    /// Takes entries of a log that ends at `last`.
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
                return Err("would cut what another log does not replace");
            }
            self.log.put(entry, out);
        }
        Ok(())
    }
}
