//! Zab's synchronization phase, which brings the followers' logs in line with the new leader's
//! history (DSN 2011, phase 2).
//!
//! The leader sends the missing entries (DIFF), the follower truncates any extra ones (TRUNC), and
//! a checkpoint replaces entries that the leader has evicted (SNAP). The follower then accepts the
//! history with a single write of its accepted epoch, f.a, and responds once that write is durable.
//! Writes are totally ordered, so if f.a survives a crash, the entries do too. This rules out the
//! bugs reported as ZOOKEEPER-3911, -4643, -4646 and -4785.
//!
//! A crash during synchronization is harmless. Until f.a is written, the log is either unchanged,
//! or is a prefix of the new history that includes everything the old log had in common with it.
//! Every committed entry is in both, so the log remains valid for its old epoch.

use super::Zab;
use super::state::{Core, Leader, PeerProgress, Role, SyncStage};
use crate::contract::{Outbox, Timing};
use crate::entry::{Entry, Place};
use crate::log::chain::{after_base, check_entries};
use crate::message::ResponseOrigin;
use crate::message::zab::{Content, History};
use crate::replica::progress::probe_timer::ProbeTimer;
use crate::replica::replicate::Replicate;
use alloc::vec::Vec;
use base::{Index, Lsn, NodeId, Time, invariant, mutant, sometimes};

impl Zab {
    /// Appends entries from the leader's history. The acknowledgement is only used for flow
    /// control, because a follower does not count toward a quorum until it has accepted the whole
    /// history.
    pub(super) fn on_diff(
        &mut self,
        from: NodeId,
        prev: Place,
        entries: Vec<Entry>,
        out: &mut Outbox,
    ) {
        let core = &mut self.core;
        if core.in_sync() {
            return out.drop_message("log is already in sync with the leader");
        }
        let Some((prev, entries)) = after_base(&core.log, prev, entries) else {
            return out.drop_message("entry conflicts with the checkpoint");
        };
        if core.log.place(prev.index) != Some(prev) {
            return core.reject(from, prev, out);
        }
        let below = core.state.promised.round.saturating_sub(1);
        if let Err(why) = check_entries(&core.log, core.log.commit(), below, prev, &entries) {
            return out.drop_message(why);
        }
        let matched = entries.last().map_or(prev.index, |entry| entry.index);
        core.take(entries, out);
        let after = core.log.written(matched).max(core.promise_lsn);
        core.send(from, Content::Ack { matched }, after, out);
    }

    /// Handles NEWLEADER. The follower truncates its log to the leader's history, then writes the
    /// accepted epoch, and only then acknowledges.
    pub(super) fn on_new_leader(&mut self, from: NodeId, history: Place, out: &mut Outbox) {
        let core = &mut self.core;
        if core.in_sync() && core.state.accepted_by > core.durable {
            return out.drop_message("accepted epoch is still being synced");
        }
        if !core.in_sync() {
            let early = mutant!(ZabAcceptsBeforeLog, false, !core.holds(history));
            if !early && let Err(why) = core.end_at(history, out) {
                return out.drop_message(why);
            }
            let last = core.log.last();
            if last.ballot.round >= core.state.promised.round && last.index > core.log.base().index
            {
                return out
                    .drop_message("log has entries from an epoch that has not been accepted");
            }
            core.accept(out);
        }
        let matched = core.log.last().index;
        let after = core.after_accept().max(core.log.written(matched));
        let after = mutant!(ZabAckNewLeaderEarly, after, Lsn::ZERO);
        core.send(from, Content::AckNewLeader { matched }, after, out);
    }

    pub(super) fn on_ack_new_leader(
        &mut self,
        heard: ResponseOrigin,
        matched: Index,
        out: &mut Outbox,
    ) {
        let Role::Leader(leader) = &mut self.role else {
            return out.drop_message("not the leader");
        };
        let Some(peer) = leader.peers.get_mut(&heard.from) else { return };
        if matched > self.core.log.last().index || matched < leader.opening.index {
            return out.drop_message("acknowledged index is out of range");
        }
        peer.on_synced(heard);
        peer.progress.on_matched(matched);
        if leader.established {
            // The leader is already serving, so send this follower UPTODATE right away.
            leader.send_tick(heard.from, &self.core, out);
        }
        Self::maybe_commit(leader, &mut self.core, out);
    }
}

impl Core {
    /// Appends validated entries from another replica's log. The local log is truncated only if an
    /// entry conflicts.
    pub(super) fn take(&mut self, entries: Vec<Entry>, out: &mut Outbox) {
        for entry in entries {
            let known = self.log.place(entry.index).is_some_and(|it| it.ballot == entry.ballot);
            if !known && self.log.put(entry, out) {
                sometimes!(LogTruncated);
            }
        }
    }

    /// Rejects a message whose `prev` position is not in the log, with a hint about where the logs
    /// might match.
    pub(super) fn reject(&self, from: NodeId, prev: Place, out: &mut Outbox) {
        let near = self.log.at_or_below(prev).unwrap_or(self.log.base());
        self.send(from, Content::Reject { tried: prev.index, near }, Lsn::ZERO, out);
    }
}

impl crate::replica::leader::PeerState for PeerProgress {
    fn is_in_sync(&self) -> bool {
        self.stage == SyncStage::Synced
    }

    fn on_tick(&mut self, now: Time, timing: Timing) {
        let live = self.progress.on_tick(now, timing);
        if let SyncStage::Syncing { new_leader_sent: Some(probe_timer) } = &mut self.stage
            && live
        {
            probe_timer.on_tick();
        }
    }

    fn on_lost(&mut self, bulk: bool) {
        self.progress.on_lost(bulk);
        if let SyncStage::Syncing { new_leader_sent } = &mut self.stage
            && bulk
        {
            *new_leader_sent = None;
        }
    }
}

impl PeerProgress {
    /// Records that the follower has durably accepted the leader's history.
    pub(super) fn on_synced(&mut self, heard: ResponseOrigin) {
        self.progress.hear(heard.at, heard.non_voting);
        self.stage = SyncStage::Synced;
        if !self.progress.is_non_voting() {
            self.counts = true;
        }
    }
}

impl Leader {
    /// Starts synchronizing a follower that has promised the epoch and reported its history. If the
    /// leader's log contains the follower's last position, the logs match up to there. Otherwise
    /// the leader probes the last position at which they might match.
    pub(super) fn join(
        &mut self,
        heard: ResponseOrigin,
        history: History,
        core: &Core,
        out: &mut Outbox,
    ) {
        let Some(peer) = self.peers.get_mut(&heard.from) else { return };
        peer.progress.hear(heard.at, heard.non_voting);
        let last = history.last;
        let agrees = core.log.place(last.index) == Some(last);
        match peer.stage {
            SyncStage::Synced if !heard.non_voting => {
                out.drop_message("follower is already in sync")
            }
            SyncStage::Syncing { .. } => {
                peer.progress.on_held(if agrees { last.index } else { Index::ZERO });
            }
            SyncStage::Unknown | SyncStage::Synced => {
                let near = core.log.at_or_below(last).unwrap_or(core.log.base());
                peer.progress.start_over(near.index.next());
                if agrees {
                    peer.progress.on_held(near.index);
                }
                peer.stage = SyncStage::Syncing { new_leader_sent: None };
            }
        }
    }

    /// Returns true if a quorum has durably accepted this epoch's history, which commits all of it.
    pub(super) fn is_accepted(&self, core: &Core) -> bool {
        let has = |id| self.peers.get(&id).map_or_else(|| core.accepted_here(), |it| it.counts);
        mutant!(ZabServesUnaccepted, core.members().is_quorum(has), true)
    }

    /// Marks the leader as ready to serve. `reached` is the first commit index, which must cover
    /// the whole inherited history.
    pub(super) fn establish(&mut self, reached: Index) {
        let whole = reached >= self.opening.index;
        invariant!(
            I142,
            mutant!(ZabServesUnaccepted, whole, true),
            "first commit index {reached} does not cover the history"
        );
        sometimes!(HistoryAccepted);
        self.established = true;
    }
}

/// Sends a follower the part of the history that it is missing, followed by NEWLEADER.
pub(super) fn send_history(
    to: NodeId,
    peer: &mut PeerProgress,
    history: Place,
    core: &Core,
    out: &mut Outbox,
) {
    let PeerProgress { progress, stage: SyncStage::Syncing { new_leader_sent }, .. } = peer else {
        return;
    };
    if !out.has_capacity(to) {
        return;
    }
    while progress.ready() && (progress.next() <= history.index || progress.needs_probe()) {
        let prev = core.log.place(progress.next().prev());
        invariant!(
            I105,
            prev.is_some(),
            "next index of {to} is outside the log: {}",
            progress.next()
        );
        let Some(prev) = prev else { return };
        let (entries, bytes) = core.next_entries(progress, history.index);
        progress.on_sent(entries.last().map_or(prev.index, |entry| entry.index), bytes);
        core.send(to, Content::Diff { prev, entries }, core.promise_lsn, out);
    }
    if let Some(prev) = progress.to_verify().and_then(|end| core.log.place(end)) {
        core.send(to, Content::Diff { prev, entries: Vec::new() }, core.promise_lsn, out);
    }
    // NEWLEADER is sent after the history on the same connection, so the follower will have the
    // whole history by then unless messages were lost.
    if !progress.agrees() || progress.next() <= history.index {
        *new_leader_sent = None;
    } else if new_leader_sent.as_mut().is_none_or(ProbeTimer::take_due) {
        new_leader_sent.get_or_insert_default();
        core.send(to, Content::NewLeader { history }, core.promise_lsn, out);
    }
}
