//! Collects the results of a run and passes them to all end-of-run checkers.

use super::lease::ExpiryBounds;
use super::linear::{Housekeeping, unversioned};
use super::replay::Replay;
use super::{clock, lease, linear, rejections, retries, watch};
use crate::check::durable;
use crate::record::Violation;
use crate::record::applied_log::AppliedEntry;
use crate::record::history::History;
use base::Index;

/// The input to the end-of-run checkers.
#[derive(Clone, Debug)]
pub struct Evidence {
    /// The client requests, responses and watch events.
    pub history: History,
    /// The log entries that the nodes applied.
    pub log: Vec<AppliedEntry>,
    /// Each node's final applied index.
    pub applied_indexes: Vec<Index>,
    /// Indexes of the watch histories that must be complete up to the last revision.
    pub complete_watches: Vec<usize>,
    /// The commands that nodes may propose without a client request.
    pub housekeeping: Housekeeping,
    /// The highest clock rate, in thousandths of the rate of simulated time.
    pub clock_rate_max: u64,
    /// The bounds on how late a lease may expire.
    pub expiry: ExpiryBounds,
    /// Whether any disk was full during the run.
    pub disk_was_full: bool,
}

impl Evidence {
    /// Replays the log and runs all checkers against it.
    #[must_use]
    pub fn check_all(&self) -> Vec<Violation> {
        let replay = match Replay::new(&self.log) {
            Ok(replay) => replay,
            Err(why) => return vec![Violation::new("log", why)],
        };
        let History { ops, watch_histories } = &self.history;
        let mut found = durable::check(Index(self.log.len() as u64), &self.applied_indexes);
        found.extend(linear::check(ops, &replay, self.housekeeping));
        found.extend(unversioned::check(ops));
        found.extend(rejections::check(ops, self.housekeeping.quota || self.disk_was_full));
        found.extend(lease::check(ops, &replay, self.clock_rate_max));
        found.extend(lease::late(ops, &replay, &self.expiry));
        if let Some(cost) = self.expiry.failover {
            found.extend(lease::late_under_new_leaders(ops, &replay, self.expiry.slow, cost));
        }
        found.extend(lease::all_removed(&replay));
        found.extend(retries::check(ops, &replay));
        found.extend(clock::check(&replay, self.clock_rate_max));
        found.extend(
            watch_histories.iter().filter_map(|watch_history| watch::check(watch_history, &replay)),
        );
        let complete_watches =
            self.complete_watches.iter().filter_map(|place| watch_histories.get(*place));
        found.extend(
            complete_watches.filter_map(|watch_history| watch::whole(watch_history, &replay)),
        );
        found
    }
}
