//! Fetches a prospective leader's initial history from the peer that has the best one (DSN 2011,
//! step l.1.2). Only the missing suffix is transferred.

use super::Zab;
use super::state::{Candidate, Phase, Role};
use crate::contract::Outbox;
use crate::entry::Place;
use crate::log::chain::{PulledEntries, after_base, check_entries};
use crate::message::zab::{Content, History};
use crate::replica::role::Roles;
use alloc::collections::BTreeMap;
use base::limits::{MESSAGE_ENTRIES_MAX, PROTOCOL_MESSAGE_BYTES_MAX};
use base::{Ballot, NodeId, Time, mutant, sometimes};

/// How long a candidate waits for pulled entries, in retry timeouts. The wait is long because the
/// link may be slow, and retrying in a new epoch would only queue a second copy of the entries.
/// This does not hold up the group, since other replicas can campaign in the meantime.
const PULL_RETRIES: u32 = 8;

impl Zab {
    /// Becomes the leader if the local history `mine` is the best in the quorum, and otherwise
    /// starts fetching the best one (step l.1.2).
    ///
    /// This runs again after each fetch, because the fetched history may change the membership and
    /// therefore the quorum.
    pub(super) fn reconcile(
        &mut self,
        now: Time,
        mine: History,
        joined: BTreeMap<NodeId, History>,
        out: &mut Outbox,
    ) {
        let order = |it: &History| (mutant!(ZabLongestWins, it.accepted, Ballot::ZERO), it.last);
        let best = joined.iter().max_by_key(|(_, history)| order(history));
        match best.map(|(from, history)| (*from, *history)) {
            Some((from, best)) if order(&best) > order(&mine) => {
                let near = self.core.log.at_or_below(best.last).unwrap_or(self.core.log.base());
                self.role = Role::Candidate(Candidate {
                    phase: Phase::Pulling { from, goal: best, joined },
                    deadline: now + self.core.retry_timeout() * PULL_RETRIES,
                });
                self.continue_pulling(now, near, out);
            }
            _ => self.lead(now, joined, out),
        }
    }

    /// Requests the entries after `near` if the history is still incomplete. Otherwise truncates
    /// any entries beyond the history and tries to become the leader.
    fn continue_pulling(&mut self, now: Time, near: Place, out: &mut Outbox) {
        let Role::Candidate(Candidate { phase: Phase::Pulling { from, goal, joined }, .. }) =
            &mut self.role
        else {
            return;
        };
        let from = *from;
        let goal = *goal;
        if mutant!(ZabLeadsWithoutHistory, !self.core.holds(goal.last), false) {
            return self.core.send(from, Content::Pull { near }, self.core.after_promise(), out);
        }
        let joined = core::mem::take(joined);
        if self.core.holds(goal.last)
            && let Err(why) = self.core.end_at(goal.last, out)
        {
            self.follow(now, None, out);
            return out.drop_message(why);
        }
        self.reconcile(now, goal, joined, out);
    }

    /// Resumes fetching after a checkpoint was restored or messages may have been lost.
    pub(super) fn pull_again(&mut self, now: Time, out: &mut Outbox) {
        let near = self.core.log.last();
        self.continue_pulling(now, near, out);
    }

    /// Responds with the entries after the last position at which the two logs might match. No
    /// other node can modify this log while the promise to the requester is in force.
    pub(super) fn on_pull(&self, from: NodeId, near: Place, out: &mut Outbox) {
        if self.core.state.promised.node != from {
            return out.drop_message("epoch was not promised to the sender");
        }
        let log = &self.core.log;
        let Some(prev) = log.at_or_below(near) else {
            sometimes!(CatchingUpBehind);
            out.behind.push((from, near.index));
            return out.drop_message("requested entries have been evicted");
        };
        let (entries, _) =
            log.batch(prev.index.next(), MESSAGE_ENTRIES_MAX, PROTOCOL_MESSAGE_BYTES_MAX);
        let content = Content::Pulled { prev, last: log.last(), entries };
        self.core.send(from, content, self.core.after_promise(), out);
    }

    /// Appends pulled entries without acknowledging them, truncating the local log where it
    /// conflicts.
    pub(super) fn on_pulled(
        &mut self,
        now: Time,
        from: NodeId,
        piece: PulledEntries,
        out: &mut Outbox,
    ) {
        let until = now + self.core.retry_timeout() * PULL_RETRIES;
        let Role::Candidate(candidate) = &mut self.role else {
            return out.drop_message("unexpected pull response");
        };
        let Phase::Pulling { from: source, goal, .. } = &mut candidate.phase else {
            return out.drop_message("unexpected pull response");
        };
        if *source != from {
            return out.drop_message("unexpected pull response");
        }
        let PulledEntries { prev, last, entries } = piece;
        let core = &mut self.core;
        let Some((prev, entries)) = after_base(&core.log, prev, entries) else {
            return out.drop_message("entry conflicts with the checkpoint");
        };
        if core.log.place(prev.index) != Some(prev) {
            let near = core.log.at_or_below(prev).unwrap_or(core.log.base());
            return core.send(from, Content::Pull { near }, core.after_promise(), out);
        }
        let below = core.state.promised.round.saturating_sub(1);
        if let Err(why) = check_entries(&core.log, core.log.commit(), below, prev, &entries) {
            return out.drop_message(why);
        }
        sometimes!(HistoryPulled);
        goal.last = last;
        candidate.deadline = until;
        let end = entries.last().map_or(prev, |it| Place { ballot: it.ballot, index: it.index });
        if end == prev && end != last {
            return out.drop_message("pull response has no entries");
        }
        core.take(entries, out);
        self.continue_pulling(now, end, out);
    }
}
