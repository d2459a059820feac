//! The checkers for the Consul API. They compare what the clients observed (`history`) with the
//! keyspace's `log`.

mod dns;
mod history;
mod hosts;
mod locks;
mod log;
mod queries;
mod tokens;

use crate::record::Violation;
pub use history::{
    DnsAnswer, History, LateHeartbeat, LockHold, Poll, Renewal, TokenLife, TokenUse, Wait,
};
pub use log::{EndedByReboot, Expiry, ForcedLeave, Log, Version, agent_of, content_of};
pub(crate) use queries::check_missed;

/// A checker, which returns a description of the first violation that it finds.
type Checker = fn(&History, &Log) -> Result<(), String>;

const CHECKERS: [(&str, Checker); 11] = [
    ("consul/reboot", hosts::check_reboots),
    ("consul/force-leave", hosts::check_forced_leaves),
    ("consul/expiry", locks::check_expiries),
    ("consul/lock", locks::check_exclusion),
    ("consul/delay", locks::check_delays),
    ("consul/reads", queries::check_reads),
    ("consul/index", queries::check_indexes),
    ("consul/missed", queries::check_missed),
    ("consul/woken", queries::check_woken),
    ("consul/dns", dns::check_responses),
    ("consul/token", tokens::check_uses),
];

/// Runs all checkers.
#[must_use]
pub fn check(history: &History, log: &Log) -> Vec<Violation> {
    let run = |(name, check): (_, Checker)| Some(Violation::new(name, check(history, log).err()?));
    CHECKERS.into_iter().filter_map(run).collect()
}
