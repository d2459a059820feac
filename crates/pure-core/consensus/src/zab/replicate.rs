//! Zab's broadcast phase, in which the leader replicates proposals in order and commits them (DSN
//! 2011, phase 3).
//!
//! Proposals are only sent to followers that are in sync, whose logs are prefixes of the leader's
//! log. These followers only ever append, and the leader's commit index is always valid for their
//! entries. Unlike in Raft, the leader does not need to check an entry's epoch before committing
//! it.

use super::Zab;
use super::state::{Core, Leader, PeerProgress, Role, SyncStage};
use super::synchronize::send_history;
use crate::contract::Outbox;
use crate::entry::{Entry, EntryKind, Place};
use crate::log::chain::{after_base, check_entries};
use crate::message::ResponseOrigin;
use crate::message::zab::Content;
use crate::replica::progress::Progress;
use crate::replica::replicate::Replicate;
use alloc::vec::Vec;
use base::limits::MESSAGE_ENTRIES_MAX;
use base::{Index, Lsn, NodeId, Time, invariant, mutant, sometimes};
use bytes::Bytes;

impl Replicate for Zab {
    fn append(&mut self, now: Time, kind: EntryKind, body: Bytes, out: &mut Outbox) {
        let Role::Leader(leader) = &self.role else { return };
        invariant!(I144, leader.established, "appended an entry before the history was committed");
        leader.assert_may_append();
        let log = &mut self.core.log;
        let log_time = leader.log_time(now, log.log_time());
        let ballot = self.core.state.promised;
        let index = log.last().index.next();
        let cut = log.put(Entry { index, ballot, kind, log_time, body }, out);
        invariant!(I143, !cut, "leader overwrote its own entry at {index}");
    }

    /// Commits the entries that are durable on a quorum in this epoch. The leader's own copy counts
    /// like any follower's, once it is durable. Nothing is committed until a quorum has accepted
    /// the inherited history.
    fn maybe_commit(leader: &mut Leader, core: &mut Core, out: &mut Outbox) {
        let own = if core.accepted_here() { core.log.durable() } else { Index::ZERO };
        let matched = |id| leader.peers.get(&id).map_or(own, PeerProgress::matched);
        let reached = core.members().reached(matched);
        let news = !leader.established && leader.is_accepted(core);
        if news {
            leader.establish(reached);
        }
        if !leader.established {
            return;
        }
        if core.log.commit_to(reached, out) && own < reached {
            sometimes!(CommitWithoutOwnDisk);
        }
        if news {
            Self::send_ticks(leader, core, |_| true, out);
        }
    }

    fn send_ticks(leader: &mut Leader, core: &Core, to: impl Fn(NodeId) -> bool, out: &mut Outbox) {
        for peer in core.peers().into_iter().filter(|peer| to(*peer)) {
            leader.send_tick(peer, core, out);
        }
    }

    fn send_entries(leader: &mut Leader, core: &Core, out: &mut Outbox) {
        for (to, peer) in leader.peers.iter_mut() {
            peer.progress.on_trimmed(core.log.first(), core.trim.checkpoint());
            match peer.stage {
                SyncStage::Unknown => {}
                SyncStage::Syncing { .. } => send_history(*to, peer, leader.opening, core, out),
                SyncStage::Synced if leader.established => send_proposals(*to, peer, core, out),
                SyncStage::Synced => {}
            }
        }
    }
}

impl Zab {
    /// Appends the leader's proposals in order. Entries below the base are committed, so they are
    /// assumed to match.
    ///
    /// The response claims that the entries are durable, so it waits for their write even if an
    /// earlier message delivered them.
    pub(super) fn on_proposal(
        &mut self,
        from: NodeId,
        prev: Place,
        commit: Index,
        entries: Vec<Entry>,
        out: &mut Outbox,
    ) {
        let core = &mut self.core;
        if !core.in_sync() {
            return out.drop_message("log is not in sync with the leader yet");
        }
        let Some((prev, entries)) = after_base(&core.log, prev, entries) else {
            return out.drop_message("entry conflicts with the checkpoint");
        };
        if core.log.place(prev.index) != Some(prev) {
            return core.reject(from, prev, out);
        }
        let last = core.log.last().index;
        let epoch = core.state.promised;
        let own = |entry: &Entry| entry.ballot.round < epoch.round || entry.ballot == epoch;
        if !entries.iter().all(own) {
            return out.drop_message("entry is from a different leader or a later epoch");
        }
        if let Err(why) = check_entries(&core.log, last, epoch.round, prev, &entries) {
            return out.drop_message(why);
        }
        let matched = entries.last().map_or(prev.index, |entry| entry.index);
        for entry in entries {
            if entry.index > core.log.last().index {
                let cut = core.log.put(entry, out);
                invariant!(I143, !cut, "follower truncated its log while in sync");
            }
        }
        self.on_commit(commit, out);
        let core = &self.core;
        let after = core.log.written(matched).max(core.after_accept());
        let after = mutant!(ZabAckBeforeSync, after, Lsn::ZERO);
        core.send(from, Content::Ack { matched }, after, out);
    }

    /// Handles a commit index from the leader. Only an established leader sends one, and only to
    /// followers that are in sync.
    pub(super) fn on_commit(&mut self, commit: Index, out: &mut Outbox) {
        if !self.core.in_sync() {
            return out.drop_message("log is not in sync with the leader yet");
        }
        let core = &mut self.core;
        let commit = commit.max(core.state.pending_commit);
        core.log.commit_to(commit.min(core.log.last().index), out);
        // The commit index may have arrived before the entries that it covers, so remember it.
        core.state.pending_commit = if commit > core.log.commit() { commit } else { Index::ZERO };
        if let Role::Follower(follower) = &mut self.role {
            follower.state.up_to_date = true;
        }
    }

    /// Handles UPTODATE, which carries the commit index and allows the follower to serve its
    /// clients.
    pub(super) fn on_up_to_date(
        &mut self,
        from: NodeId,
        commit: Index,
        round: u64,
        out: &mut Outbox,
    ) {
        if self.core.in_sync() {
            self.on_commit(commit, out);
        }
        self.on_ping(from, round, out);
    }

    /// Responds to a heartbeat. A follower that is not in sync resends its history, in case the
    /// leader has not received it. If a write is pending, the follower sends an empty
    /// acknowledgement right away, so that a new leader does not step down for lack of a quorum.
    pub(super) fn on_ping(&self, from: NodeId, round: u64, out: &mut Outbox) {
        let core = &self.core;
        let synced = mutant!(ZabPongUnsynced, core.in_sync(), true);
        let after = if synced { core.after_accept() } else { core.after_history() };
        if after > core.durable {
            return core.send(from, Content::Ack { matched: Index::ZERO }, Lsn::ZERO, out);
        }
        if !synced {
            return core.ack_epoch(from, out);
        }
        let held = core.log.last().index;
        let matched = held.min(core.log.durable());
        core.send(from, Content::Pong { held, matched, round }, after, out);
    }

    pub(super) fn on_pong(
        &mut self,
        heard: ResponseOrigin,
        held: Index,
        matched: Index,
        round: u64,
        out: &mut Outbox,
    ) {
        let Role::Leader(leader) = &mut self.role else {
            return out.drop_message("not the leader");
        };
        let Some(peer) = leader.peers.get_mut(&heard.from) else { return };
        if held.max(matched) > self.core.log.last().index || round > leader.rounds.newest() {
            return out.drop_message("heartbeat response has an invalid index or round");
        }
        peer.progress.hear(heard.at, heard.non_voting);
        if matched >= leader.opening.index {
            // This is equivalent to an acknowledgement of NEWLEADER, which may have been lost.
            peer.on_synced(heard);
        }
        if peer.stage == SyncStage::Synced {
            peer.progress.on_round(round);
            peer.progress.on_held(held);
            peer.progress.on_matched(matched);
        }
        Self::maybe_commit(leader, &mut self.core, out);
        leader.end_rounds(&self.core, out);
    }
}

impl Leader {
    pub(super) fn send_pings(&self, core: &Core, out: &mut Outbox) {
        let unknown = self.peers.iter().filter(|(_, peer)| peer.stage == SyncStage::Unknown);
        unknown.for_each(|(to, _)| core.send(*to, Content::Ping, core.promise_lsn, out));
    }

    /// Sends a heartbeat to `to`. It is UPTODATE if both the leader and the follower have completed
    /// phase 2, and a plain ping otherwise.
    pub(super) fn send_tick(&mut self, to: NodeId, core: &Core, out: &mut Outbox) {
        let Some(peer) = self.peers.get_mut(&to) else { return };
        let content = if self.established && peer.stage == SyncStage::Synced {
            let commit = core.log.commit();
            let round = self.rounds.newest();
            peer.progress.commit_sent =
                peer.progress.commit_sent.max(commit.min(peer.progress.next().prev()));
            Content::UpToDate { commit, round }
        } else {
            Content::Ping
        };
        core.send(to, content, core.promise_lsn, out);
    }
}

impl PeerProgress {
    /// Returns the match index that counts toward quorums.
    const fn matched(&self) -> Index {
        if self.counts { self.progress.acks().matched } else { Index::ZERO }
    }
}

/// Sends a follower the entries that it is missing. A non-voting follower only gets committed
/// entries. Also sends the commit index if it has advanced, so that the follower's clients do not
/// have to wait for the next tick.
fn send_proposals(to: NodeId, peer: &mut PeerProgress, core: &Core, out: &mut Outbox) {
    let progress = &mut peer.progress;
    let commit = core.log.commit();
    let observer = progress.is_non_voting();
    let last = if observer { commit } else { core.log.last().index };
    if out.has_capacity(to) {
        while progress.ready() && (progress.next() <= last || progress.needs_probe()) {
            send_entries(to, progress, last, core, out);
        }
        if let Some(prev) = progress.to_verify().and_then(|end| core.log.place(end)) {
            send(to, observer, prev, Vec::new(), core, out);
        }
    }
    if let Some(commit) = progress.commit_to_send(commit) {
        core.send(to, Content::Commit { commit }, core.promise_lsn, out);
    }
}

/// Sends a follower its next batch of entries, or an empty probe if there are none.
fn send_entries(to: NodeId, progress: &mut Progress, last: Index, core: &Core, out: &mut Outbox) {
    let prev = core.log.place(progress.next().prev());
    invariant!(I105, prev.is_some(), "next index of {to} is outside the log: {}", progress.next());
    let Some(prev) = prev else { return };
    let (entries, bytes) = core.next_entries(progress, last);
    let end = entries.last().map_or(prev.index, |entry| entry.index);
    progress.on_commit_piggybacked(core.log.commit(), end);
    progress.on_sent(end, bytes);
    send(to, progress.is_non_voting(), prev, entries, core, out);
}

fn send(
    to: NodeId,
    observer: bool,
    prev: Place,
    entries: Vec<Entry>,
    core: &Core,
    out: &mut Outbox,
) {
    let commit = core.log.commit();
    let content = if observer {
        Content::Inform { prev, commit, entries }
    } else {
        Content::Proposal { prev, commit, entries }
    };
    core.send(to, content, core.promise_lsn, out);
}

impl Core {
    /// Returns the next batch of entries for a follower, up to the index `last`, and the batch's
    /// size in bytes.
    pub(super) fn next_entries(&self, progress: &Progress, last: Index) -> (Vec<Entry>, usize) {
        let left = (last.0 + 1).saturating_sub(progress.next().0);
        let count = usize::try_from(left).unwrap_or(usize::MAX).min(MESSAGE_ENTRIES_MAX);
        self.log.batch(progress.next(), count, progress.message_bytes())
    }
}
