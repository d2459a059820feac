//! Raft log replication and commitment (Raft, 5.3 and 5.4.2).

use super::Raft;
use super::state::{Core, Follower, Following, Leader, Role};
use crate::contract::Outbox;
use crate::election::backoff::confirm;
use crate::entry::{Entry, EntryKind, Place};
use crate::log::Log;
use crate::log::chain::{after_base, check_entries};
use crate::message::raft::Content;
use crate::replica::progress::Progress;
use crate::replica::replicate::Replicate;
use crate::replica::role::Roles;
use alloc::vec::Vec;
use base::limits::MESSAGE_ENTRIES_MAX;
use base::{Ballot, Index, Lsn, NodeId, Time, invariant, mutant, sometimes};
use bytes::Bytes;

impl Replicate for Raft {
    fn append(&mut self, now: Time, kind: EntryKind, body: Bytes, out: &mut Outbox) {
        let Role::Leader(leader) = &self.role else { return };
        leader.assert_may_append();
        let log = &mut self.core.log;
        let log_time = leader.log_time(now, log.log_time());
        let ballot = Ballot::new(self.core.state.term, self.core.me);
        let index = log.last().index.next();
        let cut = log.put(Entry { index, ballot, kind, log_time, body }, out);
        invariant!(I22, !cut, "leader overwrote its own entry at {index}");
    }

    /// Commits the highest index that is durable on a quorum, provided that the entry there is from
    /// the current term (Raft, 5.4.2, figure 8). The leader's own copy counts like any follower's,
    /// once it is durable.
    fn maybe_commit(leader: &mut Leader, core: &mut Core, out: &mut Outbox) {
        let own = mutant!(LeaderCountsUnsyncedCopy, core.log.durable(), core.log.last().index);
        let matched = |id| leader.peers.get(&id).map_or(own, |it| it.acks().matched);
        let reached = core.members().reached(matched);
        let Some(place) = core.log.place(reached) else { return };
        let allowed = mutant!(CommitEarlierTerm, place.ballot.round == core.state.term, true);
        if allowed && core.log.commit_to(reached, out) && own < reached {
            sometimes!(CommitWithoutOwnDisk);
        }
    }

    fn send_ticks(leader: &mut Leader, core: &Core, to: impl Fn(NodeId) -> bool, out: &mut Outbox) {
        let round = leader.rounds.newest();
        for (peer, progress) in leader.peers.iter().filter(|(peer, _)| to(**peer)) {
            let committed = core.log.commit();
            let commit = mutant!(HeartbeatCommitsAll, committed.min(progress.matched()), committed);
            core.send(*peer, Content::Heartbeat { commit, round }, core.promise_lsn, out);
        }
    }

    fn send_entries(leader: &mut Leader, core: &Core, out: &mut Outbox) {
        let last = core.log.last().index;
        for (peer, progress) in leader.peers.iter_mut() {
            progress.on_trimmed(core.log.first(), core.trim.checkpoint());
            if out.has_capacity(*peer) {
                while progress.ready() && (progress.next() <= last || progress.needs_probe()) {
                    send_append(*peer, progress, core, out);
                }
                if let Some(prev) = progress.to_verify().and_then(|end| core.log.place(end)) {
                    send(*peer, prev, Vec::new(), core, out);
                }
            }
            let news = progress.commit_to_send(core.log.commit());
            if let Some(place) = news.and_then(|commit| core.log.place(commit)) {
                core.send(*peer, Content::Commit { place }, core.promise_lsn, out);
            }
        }
    }
}

impl Raft {
    /// Follows `from` as the leader of the current term and resets the election timer. Returns
    /// `None` if the term already has a different leader.
    pub(super) fn on_leader(
        &mut self,
        now: Time,
        from: NodeId,
        out: &mut Outbox,
    ) -> Option<&mut Follower> {
        if self.core.state.led.is_some_and(|led| led != from) {
            out.drop_message("term already has a different leader");
            return None;
        }
        self.core.state.led = Some(from);
        self.core.write_pending(out);
        self.hear_leader(now, from, out);
        if let Role::Follower(follower) = &mut self.role { Some(follower) } else { None }
    }

    /// Appends the leader's entries if the log contains `prev`, and rejects them otherwise. Entries
    /// below the base are committed, so they are assumed to match.
    ///
    /// The log is truncated only at an actual conflict, because a delayed message may end before
    /// entries that were appended since (Raft, figure 2, `AppendEntries` steps 3 and 4). The
    /// response claims that the entries are durable, so it waits for their write even if an earlier
    /// message delivered them.
    pub(super) fn on_append(
        &mut self,
        now: Time,
        from: NodeId,
        prev: Place,
        commit: Index,
        entries: Vec<Entry>,
        out: &mut Outbox,
    ) {
        if self.on_leader(now, from, out).is_none() {
            return;
        }
        let (core, Role::Follower(follower)) = (&mut self.core, &mut self.role) else { return };
        let Some((prev, entries)) = after_base(&core.log, prev, entries) else {
            return out.drop_message("entry conflicts with the checkpoint");
        };
        if core.log.place(prev.index) != Some(prev) {
            let near = core.log.at_or_below(prev).unwrap_or(core.log.base());
            let content = Content::Reject { tried: prev.index, near };
            return core.send(from, content, Lsn::ZERO, out);
        }
        if let Err(why) =
            check_entries(&core.log, follower.state.held, core.state.term, prev, &entries)
        {
            return out.drop_message(why);
        }
        let matched = entries.last().map_or(prev.index, |entry| entry.index);
        for entry in entries {
            let index = entry.index;
            let held = follower.state.held;
            let known = core.log.place(index).is_some_and(|p| p.ballot == entry.ballot);
            let known = mutant!(AppendTruncatesMatchingLog, known, false);
            if !known && core.log.put(entry, out) {
                sometimes!(LogTruncated);
                invariant!(
                    I23,
                    index > held,
                    "truncated at {index}, but the log matched the leader up to {held}"
                );
            }
        }
        invariant!(
            I24,
            core.log.last().ballot.round <= core.state.term,
            "log has an entry above the current term {}",
            core.state.term
        );
        follower.state.held = follower.state.held.max(matched);
        let agreed = mutant!(CommitBeyondMessage, matched, core.log.last().index);
        core.log.commit_to(commit.min(agreed), out);
        follower.state.apply_pending_commit(&mut core.log, out);
        let written = core.log.written(matched).max(core.promise_lsn);
        let after = mutant!(AppendAckBeforeSync, written, Lsn::ZERO);
        core.send(from, Content::AppendResponse { matched }, after, out);
    }

    /// Handles a commit position from the leader, which may arrive before the entries that it
    /// covers.
    pub(super) fn on_commit(&mut self, now: Time, from: NodeId, place: Place, out: &mut Outbox) {
        if let Some(follower) = self.on_leader(now, from, out) {
            follower.state.pending_commit = follower.state.pending_commit.max(place);
        }
        if let Role::Follower(follower) = &mut self.role {
            follower.state.apply_pending_commit(&mut self.core.log, out);
        }
    }

    /// Handles a heartbeat. The leader caps the commit index in a heartbeat at what this follower
    /// has acknowledged.
    pub(super) fn on_heartbeat(
        &mut self,
        now: Time,
        from: NodeId,
        commit: Index,
        round: u64,
        out: &mut Outbox,
    ) {
        if self.on_leader(now, from, out).is_none() {
            return;
        }
        let (core, Role::Follower(follower)) = (&mut self.core, &mut self.role) else { return };
        // A non-voting replica may have lost entries that it acknowledged before it restarted.
        let commit = if core.non_voting { commit.min(follower.state.held) } else { commit };
        // If the disk was rolled back without being detected, the log may have different entries at
        // those indexes. A log that ends in the current term is known to match.
        let last = core.log.last();
        let agrees = commit <= follower.state.held || last.ballot.round == core.state.term;
        if commit <= last.index && mutant!(HeartbeatCommitsAll, agrees, true) {
            follower.state.held = follower.state.held.max(commit);
            core.log.commit_to(commit, out);
        }
        let held = follower.state.held;
        let matched = held.min(core.log.durable());
        let (matched, after) = confirm(core.promise_lsn, core.durable, matched, out);
        core.send(from, Content::HeartbeatResponse { held, matched, round }, after, out);
    }
}

impl Following {
    /// Commits up to the announced position, if the log contains it. Two logs with the same ballot
    /// at the same index are identical up to that index (the Log Matching Property, Raft, 5.3).
    fn apply_pending_commit(&mut self, log: &mut Log, out: &mut Outbox) {
        let pending_commit = self.pending_commit;
        let here = log.place(pending_commit.index) == Some(pending_commit);
        if mutant!(CommitOfAnyEntry, here, pending_commit.index <= log.last().index) {
            self.held = self.held.max(pending_commit.index);
            log.commit_to(pending_commit.index, out);
        }
        if pending_commit.index <= log.commit() {
            self.pending_commit = Place::default();
        }
    }
}

/// Sends a follower its next batch of entries, or an empty probe if there are none.
fn send_append(peer: NodeId, progress: &mut Progress, core: &Core, out: &mut Outbox) {
    let prev = core.log.place(progress.next().prev());
    invariant!(
        I105,
        prev.is_some(),
        "next index of {peer} is outside the log: {}",
        progress.next()
    );
    let Some(prev) = prev else { return };
    let (entries, bytes) =
        core.log.batch(progress.next(), MESSAGE_ENTRIES_MAX, progress.message_bytes());
    let end = entries.last().map_or(prev.index, |entry| entry.index);
    progress.on_commit_piggybacked(core.log.commit(), end);
    progress.on_sent(end, bytes);
    send(peer, prev, entries, core, out);
}

fn send(peer: NodeId, prev: Place, entries: Vec<Entry>, core: &Core, out: &mut Outbox) {
    // An empty message is a probe and carries no commit index.
    let commit = if entries.is_empty() { Index::ZERO } else { core.log.commit() };
    core.send(peer, Content::Append { prev, commit, entries }, core.promise_lsn, out);
}
