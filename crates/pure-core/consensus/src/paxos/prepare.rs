//! Phase 1 of Multi-Paxos, in which a proposer collects promises and adopts the entries that were
//! accepted under earlier ballots (Lamport, "Paxos made simple", 2.2 and 3).
//!
//! It runs once per leadership, for all slots above the commit index. The `inherited` module
//! selects the entry for each slot.

use super::Paxos;
use super::inherited::Inherited;
use super::state::{Core, Leader, PeerProgress, PromisePart, PromiseProgress, Proposer, Role};
use super::window::AcceptedSlot;
use crate::contract::Outbox;
use crate::entry::{Entry, EntryKind, Place};
use crate::members::Members;
use crate::message::paxos::{Accepted, Content};
use crate::replica::progress::Progress;
use crate::replica::replicate::Replicate;
use crate::replica::role::Roles;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::limits::{
    CANDIDATE_LAG_BYTES_MAX, MESSAGE_ENTRIES_MAX, PROTOCOL_MESSAGE_BYTES_MAX, WINDOW_SLOTS_MAX,
};
use base::{Ballot, Index, Lsn, NodeId, Time, invariant, mutant, sometimes};
use bytes::Bytes;

impl Paxos {
    /// Becomes a proposer and starts phase 1 with a new ballot. `forced` is true for a leadership
    /// transfer.
    ///
    /// The `Prepare` requests are held back until the proposer's own promise is durable. Otherwise
    /// it could reuse the ballot after a crash.
    pub(super) fn prepare(&mut self, now: Time, forced: bool, out: &mut Outbox) {
        let ballot = self.core.next_ballot();
        self.core.promise(ballot, out);
        let from = self.core.log.commit().next();
        let promise = PromiseProgress { next: from, commit: Index::ZERO, done: false };
        let promises = self.core.peers().into_iter().map(|peer| (peer, promise)).collect();
        let own = false;
        let inherited = self.core.own_slots();
        self.core.backoff.on_written(now);
        let deadline = now + self.core.retry_timeout();
        let proposer = Proposer { promises, own, inherited, forced, deadline };
        proposer.send_prepares(&self.core, |_| true, out);
        self.role = Role::Proposer(proposer);
    }

    /// Promises `ballot` and responds with the entries accepted from `first` onward (phase 1b). A
    /// repeated `Prepare` for the same ballot also gets a response, because it requests either the
    /// next part of the promise or a part that was lost.
    pub(super) fn on_prepare(
        &mut self,
        now: Time,
        from: NodeId,
        ballot: Ballot,
        first: Index,
        out: &mut Outbox,
    ) {
        if ballot > self.core.state.promised {
            self.core.promise(ballot, out);
            self.core.backoff.on_written(now);
            self.follow(now, None, out);
        } else if self.core.is_promising() {
            return out.drop_message("requested promise is still being synced");
        }
        let core = &mut self.core;
        if core.backoff.is_new_part(from, first) {
            let until = now + core.random(core.timing.election);
            core.backoff.extend_grace(until);
            if let Role::Follower(follower) = &mut self.role {
                follower.deadline = Some(until);
            }
        }
        if first < core.log.first() {
            // The requested entries have been evicted, so the proposer needs a checkpoint.
            out.behind.push((from, first.prev()));
            return out.drop_message("requested entries have been evicted");
        }
        let content = core.promised_part(first);
        if let Content::Promise { slots, .. } = &content {
            let bytes: usize = slots.iter().map(|slot| slot.entry.body.len()).sum();
            core.backoff.is_promise_large |= bytes > CANDIDATE_LAG_BYTES_MAX;
        }
        let after = mutant!(PromiseBeforeSync, core.promise_lsn.max(core.state.written), Lsn::ZERO);
        core.send(from, content, after, out);
    }

    pub(super) fn on_promise(
        &mut self,
        now: Time,
        from: NodeId,
        part: PromisePart,
        out: &mut Outbox,
    ) {
        let deadline = now + self.core.retry_timeout();
        let Role::Proposer(proposer) = &mut self.role else {
            return out.drop_message("no prepare in progress");
        };
        let Some(promise) = proposer.promises.get_mut(&from) else { return };
        if promise.done || part.from != promise.next {
            return out.drop_message("unexpected promise part");
        }
        if let Err(why) = check_part(&part, self.core.state.promised) {
            return out.drop_message(why);
        }
        promise.commit = part.commit;
        promise.next = part.upto.next();
        let done = part.upto >= part.last.max(part.commit);
        promise.done = mutant!(PartialPromiseCounts, done, true);
        let PromiseProgress { next, done, .. } = *promise;
        for Accepted { accepted, entry } in part.slots {
            match entry.index <= part.commit {
                true => proposer.inherited.chosen(entry),
                false => proposer.inherited.accepted(accepted, entry),
            }
        }
        if !done {
            sometimes!(PromiseInParts);
            proposer.deadline = deadline;
            self.core.backoff.extend_grace(deadline);
            let content = Content::Prepare { from: next, forced: proposer.forced };
            return self.core.send(from, content, self.core.promise_lsn, out);
        }
        self.conclude_prepare(now, out);
    }

    pub(super) fn conclude_prepare(&mut self, now: Time, out: &mut Outbox) {
        let Role::Proposer(proposer) = &mut self.role else { return };
        let own = proposer.own;
        let me = self.core.me;
        let members = proposer.members(&self.core);
        // A voter that has not been sent a `Prepare` yet has not promised anything.
        let requested = |id| {
            proposer
                .promises
                .get(&id)
                .map_or(mutant!(UnaskedMemberCounts, false, own), |promise| promise.done)
        };
        let promised = |id| if id == me { own } else { requested(id) };
        let enough = members.is_quorum(promised);
        // An inherited membership entry may add voters, whose promises are needed too.
        let from = self.core.log.commit().next();
        let new_voters = members
            .voters()
            .into_iter()
            .filter(|id| *id != self.core.me && !proposer.promises.contains_key(id));
        for id in new_voters.collect::<Vec<_>>() {
            proposer
                .promises
                .insert(id, PromiseProgress { next: from, commit: Index::ZERO, done: false });
            let content = Content::Prepare { from, forced: proposer.forced };
            self.core.send(id, content, self.core.promise_lsn, out);
        }
        if own && mutant!(LeadsWithoutPromiseQuorum, enough, true) {
            let inherited = core::mem::take(&mut proposer.inherited);
            let promises = core::mem::take(&mut proposer.promises);
            self.take_over(now, inherited, promises, out);
        }
    }

    /// Becomes the leader. A quorum has promised the ballot and reported all of its accepted
    /// entries, so no other entry can be chosen under a lower ballot.
    fn take_over(
        &mut self,
        now: Time,
        mut inherited: Inherited,
        promises: BTreeMap<NodeId, PromiseProgress>,
        out: &mut Outbox,
    ) {
        sometimes!(ElectionWon);
        invariant!(
            I133,
            !self.core.state.led,
            "ballot {} already has a leader",
            self.core.state.promised
        );
        let core = &mut self.core;
        core.state.led = true;
        core.backoff.on_leader();
        let done = promises.values().filter(|promise| promise.done);
        let chosen = done.map(|promise| promise.commit).max().unwrap_or_default();
        core.adopt_chosen(&mut inherited, chosen, out);
        let log_time = core.adopt_open(&inherited, out);
        let opening = Place { ballot: core.state.promised, index: core.end().next() };
        let peers = promises
            .into_iter()
            .map(|(peer, promise)| (peer, PeerProgress::new(promise, opening.index, now)));
        self.role = Role::Leader(Leader::new(peers.collect(), opening, true, log_time, now));
        self.append(now, EntryKind::Open, self.core.opening_body.clone(), out);
    }
}

impl Proposer {
    /// Returns the latest membership, taking inherited membership entries into account.
    fn members(&self, core: &Core) -> Members {
        let inherited = self.inherited.members(core.log.last());
        let inherited = inherited.map(|inherited| core.log.roster().viewer().sees(&inherited));
        inherited.unwrap_or_else(|| core.log.roster().newest().clone())
    }

    /// Skips the slots before `next` in all further `Prepare` requests.
    pub(super) fn skip_before(&mut self, next: Index) {
        let open = self.promises.values_mut().filter(|promise| !promise.done);
        open.for_each(|promise| promise.next = promise.next.max(next));
    }

    /// Requests the next part of the promise from each selected peer whose promise is incomplete.
    /// The requests wait until the local promise is durable.
    pub(super) fn send_prepares(
        &self,
        core: &Core,
        selected: impl Fn(NodeId) -> bool,
        out: &mut Outbox,
    ) {
        let after = mutant!(PrepareBeforeSync, core.promise_lsn, Lsn::ZERO);
        for (peer, promise) in
            self.promises.iter().filter(|(id, promise)| selected(**id) && !promise.done)
        {
            let content = Content::Prepare { from: promise.next, forced: self.forced };
            core.send(*peer, content, after, out);
        }
    }
}

impl PeerProgress {
    /// Creates the replication state for a peer. If the peer's promise is complete, its log is
    /// known to match up to its commit index.
    fn new(promise: PromiseProgress, opening: Index, now: Time) -> Self {
        let next = if promise.done { promise.commit.next() } else { opening };
        let mut progress = Progress::new(next, now);
        if promise.done {
            progress.on_matched(promise.commit);
        }
        Self { progress, after_gap: Vec::new() }
    }
}

impl Core {
    /// Builds a `Promise` with as many entries from `first` onward as fit into one message.
    fn promised_part(&self, first: Index) -> Content {
        let commit = self.log.commit();
        let last = self.end();
        let mut slots: Vec<Accepted> = Vec::new();
        let mut bytes = 0;
        let mut upto = first.prev();
        if first <= commit {
            let (entries, size) =
                self.log.batch(first, MESSAGE_ENTRIES_MAX, PROTOCOL_MESSAGE_BYTES_MAX);
            let to_slot = |entry: Entry| Accepted { accepted: entry.ballot, entry };
            slots.extend(entries.into_iter().map(to_slot));
            bytes = size;
            upto = slots.last().map_or(upto, |slot| slot.entry.index);
        }
        if upto >= commit.min(last) {
            upto = last.max(upto);
            for slot in self.state.window.from(first.max(commit.next())) {
                let size = slot.entry.body.len();
                let full =
                    slots.len() == MESSAGE_ENTRIES_MAX || bytes + size > PROTOCOL_MESSAGE_BYTES_MAX;
                if full && !slots.is_empty() {
                    upto = slot.entry.index.prev();
                    break;
                }
                bytes += size;
                let before = Ballot { round: self.state.promised.round - 1, ..self.state.promised };
                let accepted = mutant!(AcceptedAsPromised, slot.accepted, before);
                slots.push(Accepted { accepted, entry: slot.entry.clone() });
            }
        }
        Content::Promise { from: first, upto, last, commit, slots }
    }

    /// Returns the entries that this replica has accepted above its commit index, as its own
    /// contribution to phase 1.
    fn own_slots(&self) -> Inherited {
        let from = mutant!(OwnAcceptedIgnored, self.log.commit().next(), Index(u64::MAX));
        Inherited::own(self.state.window.from(from))
    }

    /// Adopts the entries up to `chosen`, which an acceptor reported as chosen. They can be applied
    /// without being proposed again.
    fn adopt_chosen(&mut self, inherited: &mut Inherited, chosen: Index, out: &mut Outbox) {
        for entry in inherited.take_upto(chosen) {
            let same = |it: &AcceptedSlot| {
                mutant!(CommitWithoutComparing, it.entry.ballot == entry.ballot, true)
            };
            let here = self.state.window.get(entry.index).is_some_and(same);
            if entry.index > self.log.commit() && !here {
                self.accept(entry, out);
            }
        }
        if chosen > self.log.commit() {
            sometimes!(ChosenInherited);
            self.learn(chosen, out);
        }
    }

    /// Proposes all undecided slots again under the new ballot, using no-ops for gaps and stale
    /// entries. Returns the log time of the last slot.
    fn adopt_open(&mut self, inherited: &Inherited, out: &mut Outbox) -> u64 {
        let mut log_time = self.log.log_time();
        let mut index = self.log.commit();
        for (place, entry) in inherited.proposals(self.log.last()) {
            while index.next() < place {
                index = index.next();
                sometimes!(HoleFilled);
                self.accept(no_op(index, self.state.promised, log_time), out);
            }
            index = place;
            let Some(entry) = entry else {
                sometimes!(LateEntryLeftOut);
                self.accept(no_op(index, self.state.promised, log_time), out);
                continue;
            };
            sometimes!(EntryInherited);
            log_time = log_time.max(entry.log_time);
            let origin = mutant!(InheritedEntryRestamped, entry.ballot, self.state.promised);
            self.accept(Entry { ballot: origin, ..entry.clone() }, out);
        }
        invariant!(
            I134,
            self.state.held == self.end(),
            "accepted up to {}, but the last slot is {}",
            self.state.held,
            self.end()
        );
        log_time
    }
}

/// Creates a no-op for a slot in which the quorum reported no usable entry. `log_time` is the log
/// time of the preceding slot.
fn no_op(index: Index, ballot: Ballot, log_time: u64) -> Entry {
    Entry { index, ballot, kind: EntryKind::NoOp, log_time, body: Bytes::new() }
}

/// Checks that a correct acceptor could have sent this part of a promise, before any of it is used.
fn check_part(part: &PromisePart, ballot: Ballot) -> Result<(), &'static str> {
    let mut before = part.from.prev();
    for Accepted { accepted, entry } in &part.slots {
        let index = entry.index;
        if index <= before || index > part.upto {
            return Err("promised slots are out of order");
        }
        if index <= part.commit && index != before.next() {
            return Err("promise has a gap in its chosen entries");
        }
        if entry.ballot > *accepted || *accepted >= ballot && index > part.commit {
            return Err("promised slot has an invalid ballot");
        }
        before = index;
    }
    let chosen_end = part.commit.min(part.upto);
    if chosen_end >= part.from && before < chosen_end {
        return Err("promise omits chosen entries");
    }
    let span = before.0 - part.from.prev().0;
    let holes = span - part.slots.len() as u64;
    if holes > 2 * WINDOW_SLOTS_MAX { Err("promise has too many gaps") } else { Ok(()) }
}
