//! The checkers for the ZooKeeper API. They compare what each connection observed (`history`) with
//! the keyspace's `log`.

mod history;
mod locks;
mod log;
mod order;
mod watch;
mod znodes;

use crate::record::Violation;
pub use history::{Call, ConnectionHistory, History, LockHold, Requested, Watch};
pub use log::{Log, SessionEnd, Transaction};

/// A checker, which returns a description of the first violation that it finds.
type Checker = fn(&History, &Log) -> Result<(), String>;

const CHECKERS: [(&str, Checker); 9] = [
    ("zookeeper/writes", order::check_writes),
    ("zookeeper/zxids", order::check_zxids),
    ("zookeeper/sessions", order::check_sessions),
    ("zookeeper/reads", znodes::check_reads),
    ("zookeeper/ephemerals", znodes::check_ephemerals),
    ("zookeeper/sequence", znodes::check_sequence_numbers),
    ("zookeeper/watch", watch::check),
    ("zookeeper/trust", locks::check_trust),
    ("zookeeper/lock", locks::check_exclusion),
];

/// Runs all checkers.
#[must_use]
pub fn check(history: &History, log: &Log) -> Vec<Violation> {
    let run = |(name, check): (_, Checker)| Some(Violation::new(name, check(history, log).err()?));
    CHECKERS.into_iter().filter_map(run).collect()
}
