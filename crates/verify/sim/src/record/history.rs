//! Records client requests, responses and watch events for the checkers.

use super::name;
use base::{Revision, Time};
use core::fmt;
use etcd::{Change, Command, KeyRange, LeaseQuery, Query};
use node::event::{Consistency, RequestError, Response, ServiceResponse};

/// The pattern of an etcd response with this result.
macro_rules! etcd_result {
    ($result:pat) => {
        node::event::Response::Service(node::event::ServiceResponse::Etcd(etcd::Response {
            result: $result,
            ..
        }))
    };
}

pub(crate) use etcd_result;

/// A response about leases or alarms. The revision in its header says nothing about when it was read.
#[must_use]
pub fn without_revision(result: etcd::OpResult) -> Response {
    Response::Service(etcd::Response { revision: base::Revision::ZERO, result: Ok(result) }.into())
}

/// A totally ordered timestamp: simultaneous events are ordered by execution.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Timestamp {
    /// The time.
    pub time: Time,
    /// How many things happened before, in the whole run.
    pub order: u64,
}

/// The client id and sequence number of a write, if its client numbers writes.
pub type SequenceNumber = Option<(u64, u64)>;

/// A client operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Operation {
    /// A write.
    Write(Command, SequenceNumber),
    /// A read.
    Read(Query, Consistency),
    /// A lease renewal or TTL query.
    Lease(LeaseQuery),
    /// Lists the leases.
    Leases,
    /// Lists the active alarms.
    Alarms,
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Write(command, number) => {
                command_words(f, command)?;
                match number {
                    Some((client, sequence)) => write!(f, " (number {client}.{sequence})"),
                    None => Ok(()),
                }
            }
            Self::Read(query, level) => {
                let weak =
                    if *level == Consistency::EVENTUAL { ", its own state will do" } else { "" };
                match query {
                    Query::Range(range) => write!(f, "get {}{weak}", keys(&range.range)),
                    Query::Txn(_) => write!(f, "a transaction that reads{weak}"),
                    other => write!(f, "{other:?}"),
                }
            }
            Self::Lease(LeaseQuery { id, renew: true }) => write!(f, "renew lease {id:x}"),
            Self::Lease(LeaseQuery { id, renew: false }) => write!(f, "TTL of lease {id:x}"),
            Self::Leases => f.write_str("list leases"),
            Self::Alarms => f.write_str("list alarms"),
        }
    }
}

fn command_words(f: &mut fmt::Formatter<'_>, command: &Command) -> fmt::Result {
    match command {
        Command::Put(put) => {
            let key = String::from_utf8_lossy(&put.key);
            let value = put.value.as_deref().unwrap_or_default();
            let value: String = String::from_utf8_lossy(value).chars().take(12).collect();
            write!(f, "put {key} {}", value.trim_end_matches(['.', '-']))
        }
        Command::DeleteRange(delete) => write!(f, "delete {}", keys(&delete.range)),
        Command::Txn(txn) => write!(
            f,
            "a transaction: {} compares, {} or {} operations",
            txn.compare.len(),
            txn.success.len(),
            txn.failure.len()
        ),
        Command::Compact(compact) => write!(f, "compact history before {}", compact.revision),
        Command::LeaseGrant(grant) => write!(f, "grant a lease of {} s", grant.ttl_s),
        Command::LeaseRevoke { id } => write!(f, "revoke lease {id:x}"),
        other => {
            let text: String = format!("{other:?}").chars().take(60).collect();
            f.write_str(&text)
        }
    }
}

fn keys(range: &KeyRange) -> String {
    let text = |key: &[u8]| String::from_utf8_lossy(key).into_owned();
    match range {
        KeyRange::One(key) => text(key),
        KeyRange::Span { start, end } => format!("{:?} to {:?}", text(start), text(end)),
        KeyRange::From(start) if start.iter().all(|byte| *byte == 0) => "everything".into(),
        KeyRange::From(start) => format!("{:?} and all behind it", text(start)),
    }
}

/// What a caller knows of its request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// It was answered.
    Ok(Response),
    /// Nothing was done.
    Failed(RequestError),
    /// It may have been done, or be done later.
    Unknown,
}

/// One request and its outcome. Its history index travels with it, so that log entries can be traced to requests.
#[derive(Clone, PartialEq, Eq)]
pub struct Op {
    /// Which caller.
    pub client: usize,
    /// Which node was asked.
    pub node: usize,
    /// The node's process number, if that process does not know what earlier ones served.
    pub process: Option<u64>,
    /// What was asked.
    pub what: Operation,
    /// When it was asked.
    pub invoke: Timestamp,
    /// When the caller knew its outcome; an unknown one stays open for ever.
    pub complete: Option<Timestamp>,
    /// How much of the log was applied somewhere at that moment.
    pub applied_then: usize,
    /// What came of it.
    pub outcome: Outcome,
}

impl fmt::Debug for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { client, node, process, what, invoke, complete, applied_then, outcome } = self;
        let mut out = f.debug_struct("Op");
        out.field("client", client).field("node", &format_args!("{}", name(*node)));
        out.field("process", process).field("what", what).field("invoke", invoke);
        out.field("complete", complete)
            .field("applied_then", applied_then)
            .field("outcome", outcome)
            .finish()
    }
}

impl Op {
    /// Whether it was a compaction that was done.
    #[must_use]
    pub fn compacted(&self) -> bool {
        matches!(self.what, Operation::Write(Command::Compact(_), _)) && self.succeeded()
    }

    /// Whether it got a reply that is no error.
    #[must_use]
    pub const fn succeeded(&self) -> bool {
        matches!(&self.outcome, Outcome::Ok(Response::Service(ServiceResponse::Etcd(reply))) if reply.result.is_ok())
    }

    /// The completion time and response, if the request succeeded.
    #[must_use]
    pub const fn answered(&self) -> Option<(Timestamp, &Response)> {
        match (&self.outcome, self.complete) {
            (Outcome::Ok(answer), Some(at)) => Some((at, answer)),
            _ => None,
        }
    }
}

/// The watch events of one revision.
pub type Batch = (Revision, Vec<Change>);

/// The gapless sequence of events that one watcher received over consecutive watches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchHistory {
    /// Which watcher.
    pub watcher: usize,
    /// Which keys.
    pub range: KeyRange,
    /// Without puts.
    pub no_put: bool,
    /// Without deletions.
    pub no_delete: bool,
    /// With the pair before.
    pub want_previous: bool,
    /// The first revision that it must receive; `None` until a watch is opened.
    pub from: Option<Revision>,
    /// The received batches, in order.
    pub batches: Vec<Batch>,
    /// Each progress notification's revision, and the number of batches received before it.
    pub progress: Vec<(Revision, usize)>,
    /// If compaction cancelled the watch: the oldest available revision, and how many entries were applied at that
    /// moment.
    pub compacted: Option<(Revision, usize)>,
}

impl WatchHistory {
    /// A watch history that has not begun.
    #[must_use]
    pub const fn new(watcher: usize, range: KeyRange, from: Option<Revision>) -> Self {
        Self {
            watcher,
            range,
            no_put: false,
            no_delete: false,
            want_previous: true,
            from,
            batches: Vec::new(),
            progress: Vec::new(),
            compacted: None,
        }
    }

    /// The watch history of the same watcher that begins where this one broke off.
    #[must_use]
    pub fn after(&self, oldest: Revision) -> Self {
        let Self { no_put, no_delete, want_previous, .. } = *self;
        let next = Self::new(self.watcher, self.range.clone(), Some(oldest));
        Self { no_put, no_delete, want_previous, ..next }
    }

    /// Where the next watch goes on.
    #[must_use]
    pub fn resume(&self) -> Option<Revision> {
        let batches = self.batches.last().map(|(revision, _)| revision.next());
        let progress = self.progress.last().map(|(revision, _)| revision.next());
        self.from.max(batches).max(progress)
    }
}

/// All client operations and watch events of a run.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct History {
    /// The requests, in the order in which they were made.
    pub ops: Vec<Op>,
    /// The events that watchers received.
    pub watch_histories: Vec<WatchHistory>,
}
