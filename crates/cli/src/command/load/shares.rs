//! Counts the responses to `bench` requests by member and by consistency level.

use client::Level;
use client::wire::{Member, ResponseHeader};
use diagnosis::cluster_status::member_name;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// Response counts, keyed by member name or level name.
pub(super) type Counts = BTreeMap<String, u64>;

/// The response counts for one run, shared by all of its clients.
#[derive(Default)]
pub(super) struct Shares(Mutex<Tally>);

#[derive(Default)]
struct Tally {
    by_member: BTreeMap<u64, u64>,
    /// Has at most one entry per requested level.
    by_level: Vec<(Level, u64)>,
}

impl Shares {
    /// Counts a response. The header identifies the member that served it, even through a proxy.
    /// Writes have no level.
    pub(super) fn add(&self, header: Option<&ResponseHeader>, level: Option<Level>) {
        let mut tally = self.0.lock();
        *tally.by_member.entry(header.map_or(0, |it| it.member_id)).or_default() += 1;
        let Some(level) = level else { return };
        match tally.by_level.iter_mut().find(|(known, _)| *known == level) {
            Some((_, count)) => *count += 1,
            None => tally.by_level.push((level, 1)),
        }
    }

    /// Returns the counts for all `members`, keyed by name. Other responders are keyed by ID.
    pub(super) fn nodes(&self, members: &[Member]) -> Counts {
        let named = members.iter().filter(|member| !member.name.is_empty());
        let mut counts: Counts = named.map(|member| (member.name.clone(), 0)).collect();
        for (id, count) in &self.0.lock().by_member {
            *counts.entry(member_name(members, *id)).or_default() += count;
        }
        counts
    }

    pub(super) fn levels(&self) -> Counts {
        self.0.lock().by_level.iter().map(|(level, count)| (level.to_string(), *count)).collect()
    }
}

/// Formats counts as percentages, such as `n1 75.0 %, n2 25.0 %`. Returns `None` if there were no
/// responses.
pub(super) fn percentages(counts: &Counts) -> Option<String> {
    let all = counts.values().sum::<u64>() as f64;
    let share =
        |(name, count): (&String, &u64)| format!("{name} {:.1} %", 100.0 * *count as f64 / all);
    (all > 0.0).then(|| counts.iter().map(share).collect::<Vec<_>>().join(", "))
}
