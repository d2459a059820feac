//! Records client requests, responses and watch events for the checkers.

use super::{describe, name};
use base::{Revision, Time};
use core::fmt;
use etcd::{Change, Command, KeyRange, LeaseQuery, Query};
use node::event::{Consistency, RequestError, Response, ServiceResponse};

/// Expands to a pattern that matches an etcd response with the given result.
macro_rules! etcd_result {
    ($result:pat) => {
        node::event::Response::Service(node::event::ServiceResponse::Etcd(etcd::Response {
            result: $result,
            ..
        }))
    };
}

pub(crate) use etcd_result;

/// Builds a lease or alarm response with revision 0. The revision in such a response does not show
/// when it was read, so the checkers must ignore it.
#[must_use]
pub fn without_revision(result: etcd::OpResult) -> Response {
    Response::Service(etcd::Response { revision: base::Revision::ZERO, result: Ok(result) }.into())
}

/// A totally ordered timestamp. Events at the same simulated time are ordered by execution.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Timestamp {
    /// The simulated time.
    pub time: Time,
    /// A counter that increases throughout the run, used to break ties.
    pub order: u64,
}

/// The client ID and sequence number of an idempotent write, or `None` for a plain write.
pub type SequenceNumber = Option<(u64, u64)>;

/// A client operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Operation {
    /// A write, optionally with a sequence number.
    Write(Command, SequenceNumber),
    /// A read at a consistency level.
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
                    Some((client, sequence)) => {
                        write!(f, " (client ID {client}, sequence number {sequence})")
                    }
                    None => Ok(()),
                }
            }
            Self::Read(query, level) => {
                let weak = if *level == Consistency::EVENTUAL { " (eventual read)" } else { "" };
                match query {
                    Query::Range(range) => {
                        let at = range.revision.map(|it| format!(" at revision {}", it.0));
                        write!(f, "get {}{}{weak}", keys(&range.range), at.unwrap_or_default())
                    }
                    Query::Txn(_) => write!(f, "read-only txn{weak}"),
                    _ => write!(f, "query{weak}"),
                }
            }
            Self::Lease(LeaseQuery { id, renew: true }) => write!(f, "renew lease {id:x}"),
            Self::Lease(LeaseQuery { id, renew: false }) => write!(f, "get TTL of lease {id:x}"),
            Self::Leases => f.write_str("list leases"),
            Self::Alarms => f.write_str("list alarms"),
        }
    }
}

/// Writes a short description of a command.
pub(crate) fn command_words(f: &mut fmt::Formatter<'_>, command: &Command) -> fmt::Result {
    match command {
        Command::Put(put) => {
            let key = String::from_utf8_lossy(&put.key);
            match &put.value {
                Some(value) => write!(f, "put {key}={}", describe::value(value)),
                None => write!(f, "put {key}, keeping its value"),
            }
        }
        Command::DeleteRange(delete) => write!(f, "delete {}", keys(&delete.range)),
        Command::Txn(txn) => write!(
            f,
            "txn with {} compares, {} success ops and {} failure ops",
            txn.compare.len(),
            txn.success.len(),
            txn.failure.len()
        ),
        Command::Compact(compact) => write!(f, "compact at revision {}", compact.revision.0),
        Command::LeaseGrant(grant) => write!(f, "grant lease with TTL {}s", grant.ttl_s),
        Command::LeaseRevoke { id } => write!(f, "revoke lease {id:x}"),
        Command::LeaseExpire { ids } => write!(f, "expire leases [{}]", describe::lease_ids(ids)),
        Command::LeaseRenew { ids, .. } => write!(f, "renew leases [{}]", describe::lease_ids(ids)),
        Command::Alarm(change) if change.raise => f.write_str("activate an alarm"),
        Command::Alarm(_) => f.write_str("deactivate an alarm"),
    }
}

fn keys(range: &KeyRange) -> String {
    let text = |key: &[u8]| String::from_utf8_lossy(key).into_owned();
    match range {
        KeyRange::One(key) => text(key),
        KeyRange::Span { start, end } => format!("{:?} to {:?}", text(start), text(end)),
        KeyRange::From(start) if start.iter().all(|byte| *byte == 0) => "all keys".into(),
        KeyRange::From(start) => format!("all keys from {:?}", text(start)),
    }
}

/// The outcome of a request, as seen by its client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The client received a response.
    Ok(Response),
    /// The request was rejected and had no effect.
    Failed(RequestError),
    /// The request may have taken effect, or may still do so.
    Unknown,
}

/// A request and its outcome. The request carries its history index into the log, so that the
/// checkers can match log entries to requests.
#[derive(Clone, PartialEq, Eq)]
pub struct Op {
    /// The index of the client that sent the request.
    pub client: usize,
    /// The node that received the request.
    pub node: usize,
    /// The node's process number, if that process does not know what the node served before it
    /// restarted.
    pub process: Option<u64>,
    /// The requested operation.
    pub what: Operation,
    /// The time when the request was sent.
    pub invoke: Timestamp,
    /// The time when the client learned the outcome, or `None` if it never did.
    pub complete: Option<Timestamp>,
    /// The number of log entries that any node had applied when the request completed.
    pub applied_then: usize,
    /// The outcome of the request.
    pub outcome: Outcome,
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, sent to {} at {}", self.what, name(self.node), self.invoke.time)?;
        if let Some(complete) = self.complete {
            write!(f, ", completed at {}", complete.time)?;
        }
        match &self.outcome {
            Outcome::Ok(response) => write!(f, " → {}", describe::response(response)),
            Outcome::Failed(error) => write!(f, " → failed: {}", describe::request_error(*error)),
            Outcome::Unknown => f.write_str(" → outcome unknown"),
        }
    }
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
    /// Returns true if this is a successful compaction.
    #[must_use]
    pub fn compacted(&self) -> bool {
        matches!(self.what, Operation::Write(Command::Compact(_), _)) && self.succeeded()
    }

    /// Returns true if the request received a successful etcd response.
    #[must_use]
    pub const fn succeeded(&self) -> bool {
        matches!(&self.outcome, Outcome::Ok(Response::Service(ServiceResponse::Etcd(reply))) if reply.result.is_ok())
    }

    /// Returns the completion time and the response, if the client received one.
    #[must_use]
    pub const fn responded(&self) -> Option<(Timestamp, &Response)> {
        match (&self.outcome, self.complete) {
            (Outcome::Ok(response), Some(at)) => Some((at, response)),
            _ => None,
        }
    }
}

/// The watch events of one revision.
pub type Batch = (Revision, Vec<Change>);

/// The events that one watcher received across consecutive watches. The sequence must have no gaps.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchHistory {
    /// The index of the watcher.
    pub watcher: usize,
    /// The watched keys.
    pub range: KeyRange,
    /// Whether put events are filtered out.
    pub no_put: bool,
    /// Whether delete events are filtered out.
    pub no_delete: bool,
    /// Whether events include the previous key-value pair.
    pub want_previous: bool,
    /// The first revision that the watcher must receive, or `None` until a watch is opened.
    pub from: Option<Revision>,
    /// The received batches, in order.
    pub batches: Vec<Batch>,
    /// Each progress notification's revision, and the number of batches received before it.
    pub progress: Vec<(Revision, usize)>,
    /// If a compaction cancelled the watch, the oldest available revision and the number of entries
    /// applied at that time.
    pub compacted: Option<(Revision, usize)>,
}

impl WatchHistory {
    /// Creates an empty watch history.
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

    /// Returns a new history for the same watcher that starts at `oldest`, for use after a
    /// compaction has cancelled the watch.
    #[must_use]
    pub fn after(&self, oldest: Revision) -> Self {
        let Self { no_put, no_delete, want_previous, .. } = *self;
        let next = Self::new(self.watcher, self.range.clone(), Some(oldest));
        Self { no_put, no_delete, want_previous, ..next }
    }

    /// Returns the revision at which the next watch must resume.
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
    /// The requests, in the order in which they were sent.
    pub ops: Vec<Op>,
    /// The events received by each watcher.
    pub watch_histories: Vec<WatchHistory>,
}
