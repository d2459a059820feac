//! Fetches a prospective leader's initial history from the peer with the best one. Only the missing suffix is
//! transferred (DSN 2011, step l.1.2).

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

/// The link may be slow, and a retry in a new epoch would only queue a second copy. Other replicas may campaign
/// meanwhile; one that has the history needs no extra time.
const PULL_RETRIES: u32 = 8;

impl Zab {
    /// Claiming -> Leader, or Pulling first: the epoch starts with the quorum's best history (step l.1.2). `mine` is
    /// the current log. Runs again after each fetch, because the history may change the membership and hence the
    /// quorum.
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

    /// Truncates after the history if it is complete, and requests more entries otherwise.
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

    /// Resumes the fetch after a checkpoint was restored or messages may have been lost.
    pub(super) fn pull_again(&mut self, now: Time, out: &mut Outbox) {
        let near = self.core.log.last();
        self.continue_pulling(now, near, out);
    }

    /// Responds with the entries after the last position that both logs may share. No other node can change this log
    /// while the promise holds.
    pub(super) fn on_pull(&self, from: NodeId, near: Place, out: &mut Outbox) {
        if self.core.state.promised.node != from {
            return out.drop_message("nothing was promised to it");
        }
        let log = &self.core.log;
        let Some(prev) = log.at_or_below(near) else {
            sometimes!(CatchingUpBehind);
            out.behind.push((from, near.index));
            return out.drop_message("what is asked for is only in a checkpoint");
        };
        let (entries, _) =
            log.batch(prev.index.next(), MESSAGE_ENTRIES_MAX, PROTOCOL_MESSAGE_BYTES_MAX);
        let content = Content::Pulled { prev, last: log.last(), entries };
        self.core.send(from, content, self.core.after_promise(), out);
    }

    /// Keeps matching entries and truncates conflicting ones. Acknowledges nothing.
    pub(super) fn on_pulled(
        &mut self,
        now: Time,
        from: NodeId,
        piece: PulledEntries,
        out: &mut Outbox,
    ) {
        let until = now + self.core.retry_timeout() * PULL_RETRIES;
        let Role::Candidate(candidate) = &mut self.role else {
            return out.drop_message("nothing was asked for");
        };
        let Phase::Pulling { from: source, goal, .. } = &mut candidate.phase else {
            return out.drop_message("nothing was asked for");
        };
        if *source != from {
            return out.drop_message("nothing was asked for");
        }
        let PulledEntries { prev, last, entries } = piece;
        let core = &mut self.core;
        let Some((prev, entries)) = after_base(&core.log, prev, entries) else {
            return out.drop_message("contradicts a checkpoint");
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
            return out.drop_message("a history that does not go on");
        }
        core.take(entries, out);
        self.continue_pulling(now, end, out);
    }
}
