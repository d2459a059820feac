//! Divides the turns of the event loop among the keyspaces, by the work that their meters count
//! (docs/decisions/0070-meter.md).
//!
//! One thread runs all groups of a lane, so the costly requests of one keyspace could delay the others, and delay
//! heartbeats until peers begin an election.
//!
//! In one turn a keyspace begins entries until they have cost the budget, and likewise reads and events. The rest waits for the next
//! turn, which follows at once. Heartbeats, timers and the other keyspaces run in between.

use super::machine::GroupMachine;
use crate::request::StateQuery;
use crate::request::response::Response;
use alloc::collections::{BTreeMap, BTreeSet};
use base::{GroupId, Index, Time};
use core::ops::Bound::{Excluded, Unbounded};
use metadata::state::Metadata;
use model::Metered;

/// Each kind of work has its own budget, so that neither starves the other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum WorkKind {
    Entries,
    Reads,
    /// The events of ordered connections. They do not wait here: the connections ask for the next turn themselves.
    Events,
}

/// The work of each keyspace in the running turn.
#[derive(Debug, Default)]
pub(crate) struct TurnBudget {
    work_max: u64,
    /// By the first group of a keyspace. Only those that have worked in this turn, or wait, are here.
    accounts: BTreeMap<(GroupId, WorkKind), Account>,
    /// For each further shard of a keyspace, the group of its first one.
    first_groups: BTreeMap<GroupId, GroupId>,
    /// The applied index of the metadata that `first_groups` is from.
    reconciled_index: Index,
}

#[derive(Default, Debug)]
struct Account {
    used: u64,
    /// The groups that have work left.
    waiting: BTreeSet<GroupId>,
    /// The group that was resumed last. They take turns.
    resumed: Option<GroupId>,
    /// The budget of this turn is for the groups that have waited since the last one.
    is_reserved: bool,
}

impl TurnBudget {
    pub(crate) fn new(work_max: u64) -> Self {
        Self { work_max, ..Self::default() }
    }

    fn key(&self, group: GroupId, kind: WorkKind) -> (GroupId, WorkKind) {
        (self.first_groups.get(&group).copied().unwrap_or(group), kind)
    }

    /// Whether a group may begin another entry, read or event in this turn. Events may also do as much as the turn's
    /// entries have done, so that they keep up with large ones.
    pub(crate) fn allows(&self, group: GroupId, kind: WorkKind) -> bool {
        let account = |kind| self.accounts.get(&self.key(group, kind));
        let entries = (kind == WorkKind::Events).then(|| account(WorkKind::Entries)).flatten();
        let work_max = self.work_max.saturating_add(entries.map_or(0, |it| it.used));
        account(kind).is_none_or(|it| !it.is_reserved && it.used < work_max)
    }

    pub(crate) fn charge(&mut self, group: GroupId, kind: WorkKind, work: u64) {
        if work > 0 {
            let account = self.accounts.entry(self.key(group, kind)).or_default();
            account.used = account.used.saturating_add(work);
        }
    }

    /// Answers a query from the state of a group, and charges its work.
    pub(crate) fn read(
        &mut self,
        group: GroupId,
        machine: &GroupMachine,
        query: &StateQuery,
    ) -> Response {
        let Metered { value, work } = machine.query(query);
        self.charge(group, WorkKind::Reads, work);
        value
    }

    /// Notes that a group has work left. [`TurnBudget::next_waiting`] names it in a later turn.
    pub(crate) fn wait(&mut self, group: GroupId, kind: WorkKind) {
        self.accounts.entry(self.key(group, kind)).or_default().waiting.insert(group);
    }

    /// Takes a group that has waited and may go on now.
    pub(crate) fn next_waiting(&mut self) -> Option<(GroupId, WorkKind)> {
        self.accounts.iter_mut().find_map(|((_, kind), account)| {
            account.is_reserved = false;
            let after = account.resumed.map_or(Unbounded, Excluded);
            let next = account.waiting.range((after, Unbounded)).next().or(account.waiting.first());
            let group = next.copied().filter(|_| account.used < self.work_max)?;
            account.waiting.remove(&group);
            account.resumed = Some(group);
            Some((group, *kind))
        })
    }

    /// Renews the budgets. A keyspace that waits carries over what it has used beyond the least used account, so costly
    /// requests get no larger share than cheap ones (deficit round robin: Shreedhar and Varghese, 1995).
    pub(crate) fn end_turn(&mut self, metadata: Option<&Metadata>) {
        self.accounts.retain(|_, account| !account.waiting.is_empty());
        let least = self.accounts.values().map(|it| it.used).min().unwrap_or_default();
        for account in self.accounts.values_mut() {
            account.used = account.used.saturating_sub(least.max(self.work_max));
            account.is_reserved = true;
        }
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

    /// The next turn is due at once if a group has work left.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.accounts.values().any(|it| !it.waiting.is_empty()).then_some(Time::ZERO)
    }
}

#[cfg(test)]
mod tests {
    use super::WorkKind::{Entries, Reads};
    use super::*;

    #[test]
    fn the_shards_of_a_keyspace_share_one_budget_and_take_turns() {
        let shards = [2, 3, 4].map(GroupId);
        let mut budget = TurnBudget::new(10);
        budget.first_groups = shards.map(|it| (it, shards[0])).into();
        budget.charge(shards[1], Entries, 10);
        assert!(shards.iter().all(|it| !budget.allows(*it, Entries) && budget.allows(*it, Reads)));
        assert!(budget.allows(GroupId(5), Entries));
        shards.iter().for_each(|it| budget.wait(*it, Entries));
        for group in shards.into_iter().cycle().take(7) {
            assert_eq!(budget.next_waiting(), None);
            budget.end_turn(None);
            assert_eq!(budget.deadline(), Some(Time::ZERO));
            assert!(!budget.allows(group, Entries), "new work does not overtake");
            assert_eq!(budget.next_waiting(), Some((group, Entries)));
            budget.charge(group, Entries, 10);
            budget.wait(group, Entries);
        }
    }

    /// Without the carry-over, the costly keyspace would get ten times the share of the other.
    #[test]
    fn keyspaces_that_both_wait_get_equal_work() {
        let mut budget = TurnBudget::new(10);
        let mut work = BTreeMap::<GroupId, u64>::new();
        [2, 3].into_iter().for_each(|it| budget.wait(GroupId(it), Entries));
        for _ in 0..100 {
            while let Some((group, kind)) = budget.next_waiting() {
                let cost = if group == GroupId(2) { 100 } else { 1 };
                *work.entry(group).or_default() += cost;
                budget.charge(group, kind, cost);
                budget.wait(group, kind);
            }
            budget.end_turn(None);
        }
        assert_eq!(Vec::from_iter(work.into_values()), [1000, 1000]);
    }
}
