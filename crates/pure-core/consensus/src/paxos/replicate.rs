//! Phase 2 of Multi-Paxos, in which the leader replicates entries to the acceptors and determines
//! which of them are chosen (Lamport, "Paxos made simple", 2.2 and 2.3).

use super::Paxos;
use super::state::{Core, Leader, PeerProgress, Role};
use crate::contract::Outbox;
use crate::election::backoff::confirm;
use crate::entry::{Entry, EntryKind};
use crate::log::fitting;
use crate::message::ResponseOrigin;
use crate::message::paxos::Content;
use crate::replica::progress::Progress;
use crate::replica::replicate::Replicate;
use crate::replica::role::Roles;
use alloc::vec::Vec;
use base::limits::{MESSAGE_ENTRIES_MAX, WINDOW_SLOTS_MAX};
use base::{Index, Lsn, NodeId, Time, invariant, mutant, sometimes};
use bytes::Bytes;

impl Replicate for Paxos {
    fn append(&mut self, now: Time, kind: EntryKind, body: Bytes, out: &mut Outbox) {
        let Role::Leader(leader) = &self.role else { return };
        leader.assert_may_append();
        let core = &mut self.core;
        let index = core.end().next();
        let before = core.entry(index.prev()).map_or(core.log.log_time(), |entry| entry.log_time);
        let log_time = leader.log_time(now, before);
        core.accept(Entry { index, ballot: core.state.promised, kind, log_time, body }, out);
        invariant!(
            I135,
            core.state.held == index,
            "proposed slot {index}, but accepted up to {}",
            core.state.held
        );
    }

    /// Advances the commit index over the slots that a quorum has accepted under this ballot,
    /// stopping at the first gap. The leader's own copy counts like any other acceptor's, once it
    /// is durable.
    fn maybe_commit(leader: &mut Leader, core: &mut Core, out: &mut Outbox) {
        let durable_held = core.durable_held();
        let own = mutant!(LeaderCountsUnsyncedCopy, durable_held, core.state.held);
        let matched = |id| leader.peers.get(&id).map_or(own, |it| it.progress.acks().matched);
        let mut upto = core.members().reached(matched);
        if leader.peers.values().any(|peer| !peer.after_gap.is_empty()) {
            while upto < core.state.held && leader.is_accepted(upto.next(), own, core) {
                sometimes!(ChosenAcrossGap);
                upto = upto.next();
            }
        }
        if upto > core.log.commit() {
            core.learn(upto, out);
            if own < upto {
                sometimes!(CommitWithoutOwnDisk);
            }
        }
    }

    fn send_ticks(leader: &mut Leader, core: &Core, to: impl Fn(NodeId) -> bool, out: &mut Outbox) {
        let round = leader.rounds.newest();
        let commit = core.log.commit();
        for peer in leader.peers.keys().filter(|peer| to(**peer)) {
            core.send(*peer, Content::Learn { commit, round }, core.promise_lsn, out);
        }
    }

    fn send_entries(leader: &mut Leader, core: &Core, out: &mut Outbox) {
        let last = core.end();
        for (peer, PeerProgress { progress, .. }) in leader.peers.iter_mut() {
            progress.on_trimmed(core.log.first(), core.trim.checkpoint());
            if out.has_capacity(*peer) {
                while progress.ready() && (progress.next() <= last || progress.needs_probe()) {
                    send_accept(*peer, progress, core, out);
                }
                if let Some(prev) = progress.to_verify() {
                    send(*peer, prev, Vec::new(), core, out);
                }
            }
            if let Some(commit) = progress.commit_to_send(core.log.commit()) {
                core.send(*peer, Content::Commit { commit }, core.promise_lsn, out);
            }
        }
    }
}

impl Paxos {
    /// Follows `from`, which has completed phase 1 for the promised ballot.
    pub(super) fn on_leader(&mut self, now: Time, from: NodeId, out: &mut Outbox) {
        self.core.state.led = true;
        self.hear_leader(now, from, out);
    }

    /// Accepts the leader's entries, even if earlier slots are still empty (phase 2b). The response
    /// claims that the entries are durable, so it waits for the most recent write.
    pub(super) fn on_accept(
        &mut self,
        now: Time,
        from: NodeId,
        prev: Index,
        commit: Index,
        entries: Vec<Entry>,
        out: &mut Outbox,
    ) {
        self.on_leader(now, from, out);
        let core = &mut self.core;
        if let Err(why) = core.check_entries(&entries) {
            return out.drop_message(why);
        }
        if prev > core.state.held && !entries.is_empty() {
            sometimes!(AcceptedBeyondGap);
        }
        for entry in entries {
            let index = entry.index;
            let known =
                core.state.window.get(index).is_some_and(|it| it.accepted == core.state.promised);
            let near = index.0 <= core.end().0 + WINDOW_SLOTS_MAX;
            if index > core.log.commit() && !known && near {
                core.accept(entry, out);
            }
        }
        core.learn_commit(commit, out);
        let matched = core.state.held;
        let ballot = core.state.promised;
        let after_gap = if core.state.window.end() > core.state.held {
            core.state.window.accepted_ranges(core.state.held, ballot)
        } else {
            Vec::new()
        };
        let after =
            mutant!(AcceptedBeforeSync, core.state.written.max(core.promise_lsn), Lsn::ZERO);
        core.send(from, Content::Accepted { prev, matched, after_gap }, after, out);
    }

    /// Handles a commit index from the leader, which may arrive before the entries that it covers.
    pub(super) fn on_commit(&mut self, now: Time, from: NodeId, commit: Index, out: &mut Outbox) {
        self.on_leader(now, from, out);
        self.core.learn_commit(commit, out);
    }

    pub(super) fn on_learn(
        &mut self,
        now: Time,
        from: NodeId,
        commit: Index,
        round: u64,
        out: &mut Outbox,
    ) {
        self.on_leader(now, from, out);
        let core = &mut self.core;
        core.learn_commit(commit, out);
        let held = core.state.held;
        let matched = core.durable_held();
        let (matched, after) = confirm(core.promise_lsn, core.durable, matched, out);
        core.send(from, Content::LearnResponse { held, matched, round }, after, out);
    }

    pub(super) fn on_accepted(
        &mut self,
        heard: ResponseOrigin,
        prev: Index,
        matched: Index,
        after_gap: Vec<(Index, Index)>,
        out: &mut Outbox,
    ) {
        let Role::Leader(leader) = &mut self.role else {
            return out.drop_message("not the leader");
        };
        let Some(peer) = leader.peers.get_mut(&heard.from) else { return };
        let first = self.core.log.first();
        let last = self.core.end();
        let ends = after_gap.iter().map(|(_, end)| *end).max().unwrap_or_default();
        if matched.max(ends) > last {
            return out.drop_message("acknowledged index is beyond the end of the log");
        }
        peer.progress.hear(heard.at, heard.non_voting);
        let news = peer.progress.on_matched(matched);
        let counts = !heard.non_voting && peer.after_gap != after_gap;
        if counts {
            peer.after_gap = after_gap;
        }
        if matched < prev && matched.next() >= first {
            peer.progress.on_gap(prev, matched);
        } else if matched < prev
            && peer.progress.on_behind(prev, first, self.core.trim.checkpoint())
        {
            sometimes!(FollowerBehind);
            out.behind.push((heard.from, matched));
        }
        if news || counts {
            Self::maybe_commit(leader, &mut self.core, out);
        }
    }
}

impl Core {
    /// Marks slots as chosen up to the leader's commit index, and remembers the index if some of
    /// them are still missing.
    ///
    /// The commit index refers to the entries that this leader proposed, so it does not apply to a
    /// slot that was only accepted under a lower ballot and may hold a different entry. Any entry
    /// that is later accepted in that slot, under this ballot or a higher one, is guaranteed to be
    /// the chosen one.
    fn learn_commit(&mut self, commit: Index, out: &mut Outbox) {
        let commit = commit.max(self.state.pending_commit);
        let upto = mutant!(
            CommitOfAnyBallot,
            commit.min(self.state.held),
            commit.min(self.state.window.dense_end(self.state.held))
        );
        self.learn(upto, out);
        self.state.pending_commit = if commit > self.log.commit() { commit } else { Index::ZERO };
    }

    /// Checks that a correct leader could have proposed these entries, before any of them is
    /// accepted.
    fn check_entries(&self, entries: &[Entry]) -> Result<(), &'static str> {
        for entry in entries {
            let chosen = self.log.entry(entry.index).map(|known| known.ballot);
            let accepted = self.state.window.get(entry.index);
            let accepted = accepted.filter(|known| known.accepted == self.state.promised);
            let known = chosen.or_else(|| accepted.map(|known| known.entry.ballot));
            if entry.ballot > self.state.promised {
                return Err("entry ballot is higher than the promised ballot");
            }
            if known.is_some_and(|known| known != entry.ballot) {
                return Err("entry conflicts with a chosen or accepted entry");
            }
        }
        Ok(())
    }

    /// Returns the entries starting at `from` that fit into a message of `bytes_max` bytes, and
    /// their total size.
    fn batch(&self, from: Index, bytes_max: usize) -> (Vec<Entry>, usize) {
        if from <= self.log.commit() {
            return self.log.batch(from, MESSAGE_ENTRIES_MAX, bytes_max);
        }
        let open = || self.state.window.from(from).map(|slot| &slot.entry);
        let (count, bytes) = fitting(open().take(MESSAGE_ENTRIES_MAX), bytes_max);
        let mut entries = Vec::with_capacity(count);
        entries.extend(open().take(count).cloned());
        (entries, bytes)
    }
}

impl Leader {
    /// Returns true if a quorum has accepted the entry at `index`. `own` is the index up to which
    /// the leader's own copy is durable.
    fn is_accepted(&self, index: Index, own: Index, core: &Core) -> bool {
        let has = |peer: &PeerProgress| {
            let within = |(first, last): &(Index, Index)| {
                mutant!(GapAcknowledged, *first, Index::ZERO) <= index && index <= *last
            };
            peer.progress.acks().matched >= index || peer.after_gap.iter().any(within)
        };
        let has = |id| self.peers.get(&id).map_or(own >= index, has);
        core.members().is_quorum(has)
    }
}

/// Sends an acceptor its next batch of entries, or an empty probe if there are none.
fn send_accept(peer: NodeId, progress: &mut Progress, core: &Core, out: &mut Outbox) {
    let prev = progress.next().prev();
    let tried = prev.next() >= core.log.first() && prev <= core.end();
    invariant!(I105, tried, "next index of {peer} is outside the log: {}", progress.next());
    let (entries, bytes) = core.batch(progress.next(), progress.message_bytes());
    let end = entries.last().map_or(prev, |entry| entry.index);
    progress.on_commit_piggybacked(core.log.commit(), end);
    progress.on_sent(end, bytes);
    send(peer, prev, entries, core, out);
}

fn send(peer: NodeId, prev: Index, entries: Vec<Entry>, core: &Core, out: &mut Outbox) {
    // An empty message is a probe and carries no commit index.
    let commit = if entries.is_empty() { Index::ZERO } else { core.log.commit() };
    core.send(peer, Content::Accept { prev, commit, entries }, core.promise_lsn, out);
}
