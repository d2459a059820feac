//! Builds small logs and histories for testing the checkers.

use super::replay::{Replay, tag};
use crate::record::applied_log::AppliedEntry;
use crate::record::history::{Op, Operation, Outcome, SequenceNumber, Timestamp};
use base::{Ballot, Index, KeyspaceId, NodeId, Time};
use consensus::entry::{Entry, EntryKind};
use etcd::{Command, Put};
use model::Envelope;
use node::event::Response;

/// Returns the timestamp at `millis` milliseconds.
pub(crate) fn at(millis: u64) -> Timestamp {
    Timestamp { time: Time(millis * 1_000_000), order: millis }
}

/// Builds a log entry for the request at the given history index.
pub(crate) fn line(
    requested: Option<usize>,
    number: SequenceNumber,
    millis: u64,
    command: &Command,
) -> AppliedEntry {
    let envelope = Envelope {
        keyspace: KeyspaceId(1),
        wall_ms: requested.map_or(0, tag),
        sequence: number,
        ..Envelope::default()
    };
    let entry = Entry {
        index: Index(1),
        ballot: Ballot::new(1, NodeId(1)),
        kind: EntryKind::Command,
        // Log time runs far ahead of simulated time, so that the model accepts an expiry that a
        // test places too early in simulated time.
        log_time: millis * 1_000,
        body: ::model::machine::entry::encode::<etcd::Data>(&envelope, command),
    };
    AppliedEntry { entry, at: at(millis) }
}

/// Replays a log that is known to be valid.
pub(crate) fn replay(lines: &[AppliedEntry]) -> Replay {
    Replay::new(lines).expect("commands")
}

/// Builds a request that was sent at `from` and completed at `to`.
pub(crate) fn op(what: Operation, from: u64, to: u64, response: Response) -> Op {
    let complete = Some(at(to));
    let outcome = Outcome::Ok(response);
    let invoke = at(from);
    let applied_then = usize::MAX;
    Op { client: 0, node: 0, process: None, what, invoke, complete, applied_then, outcome }
}

/// Builds a request with an unknown outcome.
pub(crate) fn unknown(what: Operation, from: u64) -> Op {
    let invoke = at(from);
    let outcome = Outcome::Unknown;
    Op { client: 0, node: 0, process: None, what, invoke, complete: None, applied_then: 0, outcome }
}

/// Builds a put of the key `k`.
pub(crate) fn put(value: &'static str) -> Command {
    let value = Some(value.into());
    Command::Put(Put { key: "k".into(), value, lease: Some(0), want_previous: false })
}
