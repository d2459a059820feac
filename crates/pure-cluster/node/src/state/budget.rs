//! Shares the event loop's time fairly among keyspaces.
//!
//! A single thread runs all groups in a lane. Expensive requests in one keyspace could therefore
//! delay the other keyspaces, or delay heartbeats for long enough to trigger an election.
//!
//! State machines *meter* their work in abstract units, since they cannot read a clock. In each
//! turn, a keyspace may start applying entries until it has used up its budget. Reads and events
//! have separate budgets. The remaining work is postponed to a dedicated turn that runs after the
//! messages have been sent, so heartbeats, timers and other keyspaces can run in between.
//!
//! See docs/design/resources.md.

use super::machine::GroupMachine;
use crate::request::StateQuery;
use crate::request::deferred::Requester;
use crate::request::response::Response;
use alloc::collections::{BTreeMap, BTreeSet};
use any_model::State;
use base::limits::{
    PROMPT_ENTRY_BYTES_MAX, READ_SEARCH_WORK, SHORT_TURN_ENTRY_BYTES_MAX, WORK_PER_SHORT_TURN,
    YIELD_TIME_MAX,
};
use base::{GroupId, Index, Time};
use consensus::entry::{Entry, EntryKind};
use core::ops::Bound::{Excluded, Unbounded};
use core::time::Duration;
use metadata::state::Metadata;
use model::Metered;
use model::contract::Query as _;

/// A kind of work. Each kind has its own budget, so that none can starve the others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum WorkKind {
    Entries,
    Reads,
    /// Watch events for ordered connections. These are not queued here, because the connections
    /// schedule their own next turn.
    Events,
}

/// The kind of the current turn, which determines how much work it may do.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
enum TurnKind {
    /// A turn that handles newly arrived events.
    #[default]
    Ordinary,
    /// Like `Ordinary`, but on a thread that must return to other work quickly.
    Short,
    /// A turn that resumes postponed work.
    Resumed,
}

/// Tracks the work that each keyspace has done in the current turn.
#[derive(Debug, Default)]
pub(crate) struct TurnBudget {
    work_max: u64,
    /// See [`base::limits::READ_WORK_INLINE`].
    pub(crate) read_work_inline: u64,
    turn: TurnKind,
    /// True while keyspaces with expensive entries are yielding to the requests of other keyspaces.
    pub(crate) is_yielding: bool,
    /// The accounts, keyed by the first group of each keyspace. A keyspace only has an account if
    /// it has done work in this turn, has postponed work, or recently applied an expensive entry.
    accounts: BTreeMap<(GroupId, WorkKind), Account>,
    /// Maps each shard other than the first to the first group of its keyspace.
    first_groups: BTreeMap<GroupId, GroupId>,
    /// The applied metadata index at which `first_groups` was computed.
    reconciled_index: Index,
}

#[derive(Default, Debug)]
struct Account {
    used: u64,
    /// The groups that have postponed work.
    waiting: BTreeSet<GroupId>,
    /// The group that was resumed last, for round-robin scheduling.
    resumed: Option<GroupId>,
    /// True if no new work may start until the account is resumed.
    is_reserved: bool,
    expensive: Option<ExpensiveEntry>,
}

/// An entry that exceeded the entire budget for a turn. Its keyspace then counts as expensive for
/// as long as the entry took to apply.
#[derive(Clone, Copy, Debug)]
enum ExpensiveEntry {
    /// The entry was applied in the current turn.
    Applied {
        work: u64,
    },
    /// The duration is not known yet. The clock does not advance during a turn, so it is measured
    /// in the next one.
    Unmeasured {
        work: u64,
        since: Time,
    },
    Measured {
        expensive_until: Time,
    },
}

impl Account {
    /// Returns the time at which this account needs another turn.
    fn deadline(&self, is_yielding: bool) -> Option<Time> {
        match self.expensive {
            Some(ExpensiveEntry::Unmeasured { .. }) => Some(Time::ZERO),
            _ if self.waiting.is_empty() => None,
            Some(ExpensiveEntry::Measured { expensive_until }) if is_yielding => {
                Some(expensive_until)
            }
            _ => Some(Time::ZERO),
        }
    }

    fn end_turn(&mut self, now: Time, turn: TurnKind) {
        self.is_reserved = true;
        self.expensive = match self.expensive {
            Some(ExpensiveEntry::Applied { work }) => {
                Some(ExpensiveEntry::Unmeasured { work, since: now })
            }
            Some(ExpensiveEntry::Unmeasured { work, since }) if turn != TurnKind::Resumed => {
                let estimate = Duration::from_nanos(work);
                let took = now.since(since).max(estimate);
                Some(ExpensiveEntry::Measured { expensive_until: now + took.min(YIELD_TIME_MAX) })
            }
            Some(ExpensiveEntry::Measured { expensive_until }) if expensive_until <= now => None,
            unchanged => unchanged,
        };
    }
}

impl TurnBudget {
    pub(crate) fn new(work_max: u64, read_work_inline: u64) -> Self {
        Self { work_max, read_work_inline, ..Self::default() }
    }

    /// Returns the first group of this group's keyspace, which identifies the keyspace's accounts.
    pub(crate) fn first_group(&self, group: GroupId) -> GroupId {
        self.first_groups.get(&group).copied().unwrap_or(group)
    }

    fn key(&self, group: GroupId, kind: WorkKind) -> (GroupId, WorkKind) {
        (self.first_group(group), kind)
    }

    /// Returns true if a group may start another entry, read or event in this turn. The budget for
    /// events is increased by the work done for entries in the same turn, so that events can keep
    /// up with large writes.
    pub(crate) fn allows(&self, group: GroupId, kind: WorkKind) -> bool {
        let account = |kind| self.accounts.get(&self.key(group, kind));
        let entries = (kind == WorkKind::Events).then(|| account(WorkKind::Entries)).flatten();
        let work_of_entries = entries.filter(|it| !it.is_reserved).map_or(0, |it| it.used);
        let work_max = match self.turn {
            TurnKind::Short => self.work_max.min(WORK_PER_SHORT_TURN),
            _ => self.work_max.saturating_add(work_of_entries),
        };
        account(kind).is_none_or(|it| !it.is_reserved && it.used < work_max)
    }

    /// Returns true if a group may apply its next entry in this turn. `is_backlog_full` overrides
    /// the budget, except in a short turn.
    pub(crate) fn allows_entry(
        &self,
        group: GroupId,
        state: &State,
        entry: &Entry,
        is_backlog_full: bool,
    ) -> bool {
        let has_budget = self.allows(group, WorkKind::Entries);
        let bytes = entry.body.len();
        match self.turn {
            TurnKind::Short => {
                has_budget
                    && bytes <= SHORT_TURN_ENTRY_BYTES_MAX
                    && (entry.kind != EntryKind::Command || state.has_bounded_work(&entry.body))
            }
            TurnKind::Ordinary => is_backlog_full || has_budget && bytes <= PROMPT_ENTRY_BYTES_MAX,
            TurnKind::Resumed => is_backlog_full || has_budget,
        }
    }

    pub(crate) fn charge(&mut self, group: GroupId, kind: WorkKind, work: u64) {
        if work > 0 {
            let account = self.accounts.entry(self.key(group, kind)).or_default();
            account.used = account.used.saturating_add(work);
            if kind == WorkKind::Entries && work > self.work_max {
                account.expensive = Some(ExpensiveEntry::Applied { work });
            }
        }
    }

    /// Runs or defers a query on a group's state, and charges the work to its keyspace.
    pub(crate) fn read(
        &mut self,
        group: GroupId,
        machine: &GroupMachine,
        query: &StateQuery,
        requester: impl Fn() -> Requester,
    ) -> Response {
        // Never defer an internal lookup of a session's keys. A renewal may be waiting for it, and
        // the session could expire if the lookup were queued behind expensive reads.
        let is_urgent = matches!(query, StateQuery::Service(it) if it.lists_session_keys())
            && requester().from.is_none();
        let work_max = (!is_urgent).then_some(self.read_work_inline);
        let Metered { mut value, work } = machine.query(query, work_max);
        if let Response::Deferred(read) = &mut value {
            read.requester = requester();
        }
        self.charge(group, WorkKind::Reads, work);
        value
    }

    /// Charges the fixed cost of a read, which the meter does not include. Reads of quiescent
    /// shards skip this, because using up the budget would wake them.
    pub(crate) fn charge_search(&mut self, group: GroupId, query: &StateQuery) {
        if matches!(query, StateQuery::Service(_)) {
            self.charge(group, WorkKind::Reads, READ_SEARCH_WORK);
        }
    }

    /// Records that a group has postponed work. [`TurnBudget::next_waiting`] returns the group in a
    /// later turn.
    pub(crate) fn wait(&mut self, group: GroupId, kind: WorkKind) {
        self.accounts.entry(self.key(group, kind)).or_default().waiting.insert(group);
    }

    pub(crate) const fn begin_short_turn(&mut self) {
        self.turn = TurnKind::Short;
    }

    /// Starts a turn for postponed work, and renews the budgets of the keyspaces that are due.
    ///
    /// Each account carries over its usage in excess of the least-used account, so expensive
    /// requests do not get a larger share than cheap ones. This is deficit round robin (Shreedhar
    /// and Varghese, 1995).
    pub(crate) fn resume(&mut self, now: Time) {
        self.turn = TurnKind::Resumed;
        let is_due = |it: &Account| {
            !matches!(it.expensive, Some(ExpensiveEntry::Unmeasured { .. }))
                && it.deadline(self.is_yielding).is_some_and(|due| due <= now)
        };
        let least = self.accounts.values().filter(|it| is_due(it)).map(|it| it.used).min();
        let renewal = least.unwrap_or_default().max(self.work_max);
        for account in self.accounts.values_mut().filter(|it| is_due(it)) {
            account.used = account.used.saturating_sub(renewal);
            account.is_reserved = false;
        }
    }

    /// Dequeues the next group whose postponed work can be resumed now.
    pub(crate) fn next_waiting(&mut self) -> Option<(GroupId, WorkKind)> {
        self.accounts.iter_mut().find_map(|((_, kind), account)| {
            let after = account.resumed.map_or(Unbounded, Excluded);
            let next = account.waiting.range((after, Unbounded)).next().or(account.waiting.first());
            let group =
                next.copied().filter(|_| !account.is_reserved && account.used < self.work_max)?;
            account.waiting.remove(&group);
            account.resumed = Some(group);
            Some((group, *kind))
        })
    }

    /// Returns true if the group's keyspace recently applied an expensive entry. Its next entries
    /// are postponed regardless of their size.
    pub(crate) fn is_expensive(&self, group: GroupId) -> bool {
        let account = self.accounts.get(&self.key(group, WorkKind::Entries));
        account.is_some_and(|it| it.expensive.is_some())
    }

    pub(crate) fn has_expensive_keyspace(&self) -> bool {
        self.accounts.values().any(|it| it.expensive.is_some())
    }

    /// Drops the accounts that have neither postponed work nor a recent expensive entry. The
    /// remaining accounts cannot start new work until [`TurnBudget::resume`] is called.
    pub(crate) fn end_turn(&mut self, now: Time, metadata: Option<&Metadata>) {
        let turn = core::mem::take(&mut self.turn);
        self.accounts.retain(|_, account| {
            account.end_turn(now, turn);
            !account.waiting.is_empty() || account.expensive.is_some()
        });
        let Some(metadata) = metadata.filter(|it| it.applied() != self.reconciled_index) else {
            return;
        };
        self.reconciled_index = metadata.applied();
        self.first_groups.clear();
        for keyspace in metadata.keyspaces().all() {
            if let [first, others @ ..] = &keyspace.shards[..] {
                self.first_groups.extend(others.iter().map(|it| (it.group, first.group)));
            }
        }
    }

    /// Returns the time at which postponed work is due.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.accounts.values().filter_map(|it| it.deadline(self.is_yielding)).min()
    }
}

#[cfg(test)]
mod tests {
    use super::WorkKind::{Entries, Reads};
    use super::*;

    #[test]
    fn the_shards_of_a_keyspace_share_one_budget_and_take_turns() {
        let shards = [2, 3, 4].map(GroupId);
        let mut budget = TurnBudget::new(10, 10);
        budget.first_groups = shards.map(|it| (it, shards[0])).into();
        budget.charge(shards[1], Entries, 10);
        assert!(shards.iter().all(|it| !budget.allows(*it, Entries) && budget.allows(*it, Reads)));
        assert!(budget.allows(GroupId(5), Entries));
        shards.iter().for_each(|it| budget.wait(*it, Entries));
        for group in shards.into_iter().cycle().take(7) {
            assert_eq!(budget.next_waiting(), None);
            budget.end_turn(Time::ZERO, None);
            assert_eq!(budget.deadline(), Some(Time::ZERO));
            assert!(!budget.allows(group, Entries), "new work must queue behind old work");
            budget.resume(Time::ZERO);
            assert_eq!(budget.next_waiting(), Some((group, Entries)));
            budget.charge(group, Entries, 10);
            budget.wait(group, Entries);
        }
    }

    #[test]
    fn an_expensive_keyspace_yields_for_as_long_as_its_entry_took_up_to_a_limit() {
        let group = GroupId(2);
        for took in [YIELD_TIME_MAX / 2, YIELD_TIME_MAX * 2] {
            let mut budget = TurnBudget::new(10, 10);
            budget.resume(Time::ZERO);
            budget.charge(group, Entries, 11);
            budget.wait(group, Entries);
            budget.end_turn(Time::ZERO, None);
            let now = Time::ZERO + took;
            budget.end_turn(now, None);
            assert_eq!(budget.deadline(), Some(Time::ZERO), "no delay unless it has to yield");
            budget.is_yielding = true;
            let due = now + took.min(YIELD_TIME_MAX);
            assert_eq!(budget.deadline(), Some(due));
            budget.resume(now);
            assert_eq!(budget.next_waiting(), None);
            budget.end_turn(now, None);
            budget.resume(due);
            assert_eq!(budget.next_waiting(), Some((group, Entries)));
            budget.end_turn(due, None);
            assert!(budget.accounts.is_empty());
        }
    }

    /// Without the carry-over, the expensive keyspace would get ten times the share of the other
    /// one.
    #[test]
    fn competing_keyspaces_get_equal_shares() {
        let mut budget = TurnBudget::new(10, 10);
        let mut work = BTreeMap::<GroupId, u64>::new();
        [2, 3].into_iter().for_each(|it| budget.wait(GroupId(it), Entries));
        for _ in 0..100 {
            budget.resume(Time::ZERO);
            while let Some((group, kind)) = budget.next_waiting() {
                let cost = if group == GroupId(2) { 100 } else { 1 };
                *work.entry(group).or_default() += cost;
                budget.charge(group, kind, cost);
                budget.wait(group, kind);
            }
            budget.end_turn(Time::ZERO, None);
            // An ordinary turn does not renew the budgets.
            budget.end_turn(Time::ZERO, None);
        }
        assert_eq!(Vec::from_iter(work.into_values()), [1000, 1000]);
    }
}
