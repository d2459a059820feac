//! Collects the results of a run and passes them to all end-of-run checkers.

use super::lease::ExpiryBounds;
use super::linear::Housekeeping;
use super::replay::Replay;
use crate::record::Violation;
use super::{clock, lease, linear, retries as numbers, rejections as refused, watch};
use crate::check::durable;
use super::linear::unversioned as ephemeral;
use crate::record::applied_log::AppliedEntry;
use crate::record::history::History;
use base::Index;

/// The input of the end-of-run checkers.
#[derive(Clone, Debug)]
pub struct Evidence {
    /// The client requests, responses and watch events.
    pub history: History,
    /// What the nodes applied.
    pub lines: Vec<AppliedEntry>,
    /// How far each node applied it in the end.
    pub held: Vec<Index>,
    /// Indexes of the watch histories that must be complete up to the last revision.
    pub whole: Vec<usize>,
    /// What nodes may do by themselves.
    pub rules: Housekeeping,
    /// The fastest clock, in thousandths of the world's.
    pub fast: u64,
    /// When leases must be over.
    pub late: ExpiryBounds,
    /// Whether a disk was full at some time.
    pub filled: bool,
}

impl Evidence {
    /// Replays the log and runs all checkers against it.
    #[must_use]
    pub fn judge(&self) -> Vec<Violation> {
        let replay = match Replay::new(&self.lines) {
            Ok(replay) => replay,
            Err(why) => return vec![Violation::new("log", why)],
        };
        let History { ops, watch_histories } = &self.history;
        let mut found = durable::check(Index(self.lines.len() as u64), &self.held);
        found.extend(linear::check(ops, &replay, self.rules));
        found.extend(ephemeral::check(ops));
        found.extend(refused::check(ops, self.rules.quota || self.filled));
        found.extend(lease::check(ops, &replay, self.fast));
        found.extend(lease::late(ops, &replay, &self.late));
        if let Some(cost) = self.late.failover {
            found.extend(lease::late_under_new_leaders(ops, &replay, self.late.slow, cost));
        }
        found.extend(lease::all_gone(&replay));
        found.extend(numbers::check(ops, &replay));
        found.extend(clock::check(&replay, self.fast));
        found.extend(
            watch_histories.iter().filter_map(|watch_history| watch::check(watch_history, &replay)),
        );
        let whole = self.whole.iter().filter_map(|place| watch_histories.get(*place));
        found.extend(whole.filter_map(|watch_history| watch::whole(watch_history, &replay)));
        found
    }
}
