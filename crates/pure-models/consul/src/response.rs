//! The response type shared by all commands and queries.

use crate::catalog::{Health, Node, Service};
use crate::row::Row;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use base::codec::Codec;
use model::{Exceeded, Meter};

/// The accounted size of a response row in bytes, excluding its key and value.
const RESPONSE_ROW_COST: usize = 96;

/// The response to a command or query, which contains either rows or failures.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Response {
    /// The revision of the state that produced this response.
    pub revision: Revision,
    /// The value for the `X-Consul-Index` header. It is at least 1, is no less than the revision at
    /// which the result last changed, and never decreases for a given query.
    pub index: Revision,
    /// The result rows, which share their memory with the state.
    pub rows: Vec<Arc<Row>>,
    /// Whether rows may have been omitted because the caller is not allowed to read them.
    pub is_filtered: bool,
    /// The failures, if any. A failed request has no effect. Only transactions can have more than
    /// one failure.
    pub failures: Vec<Failure>,
}

/// A rejected request, or a rejected operation in a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// The index of the operation in its transaction, or 0 for other requests.
    pub op: u64,
    /// The reason for the failure.
    pub why: Rejection,
}

/// The reason why the state machine rejected a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Rejection {
    /// The token does not have the required permission.
    Denied,
    /// No token exists with the given secret.
    UnknownToken,
    /// ACLs are not enabled.
    AclDisabled,
    /// The quota is exhausted or a disk is full.
    NoSpace,
    /// The response would exceed [`base::limits::TXN_READ_BYTES`].
    TooLarge,
    /// The request would do more work than its [`Meter`] allows.
    TooCostly,
    /// The row's index does not match the expected index.
    Stale,
    /// The row or timer does not exist.
    Missing,
    /// The row already exists.
    Exists,
    /// Another session holds the lock.
    Locked,
    /// The key's lock delay has not elapsed yet.
    LockDelay,
    /// The session does not hold the lock.
    NotHolder,
    /// The session does not exist.
    UnknownSession,
    /// The request conflicts with the current state, as described by the message.
    Conflict(String),
}

impl Rejection {
    /// Returns the name of the reason. Names are written to the audit log, so they must not change.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Denied => "Denied",
            Self::UnknownToken => "UnknownToken",
            Self::AclDisabled => "AclDisabled",
            Self::NoSpace => "NoSpace",
            Self::TooLarge => "TooLarge",
            Self::TooCostly => "TooCostly",
            Self::Stale => "Stale",
            Self::Missing => "Missing",
            Self::Exists => "Exists",
            Self::Locked => "Locked",
            Self::LockDelay => "LockDelay",
            Self::NotHolder => "NotHolder",
            Self::UnknownSession => "UnknownSession",
            Self::Conflict(_) => "Conflict",
        }
    }
}

/// A service instance in the response to [`crate::Read::Instances`].
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs, reason = "each value with its row")]
pub struct Instance<'a> {
    pub node: &'a Node,
    pub node_row: &'a Row,
    pub service: &'a Service,
    pub service_row: &'a Row,
    /// The node's checks, followed by the service's checks.
    pub checks: &'a [Arc<Row>],
}

impl Instance<'_> {
    /// Returns the worst status of the instance's checks.
    #[must_use]
    pub fn status(&self) -> Health {
        self.checks
            .iter()
            .filter_map(|row| row.check())
            .map(|it| it.status)
            .max()
            .unwrap_or(Health::Passing)
    }
}

impl Response {
    /// Groups the rows of a [`crate::Read::Instances`] response by instance.
    pub fn instances(&self) -> impl Iterator<Item = Instance<'_>> {
        self.rows.chunk_by(|_, next| next.node().is_none()).filter_map(|rows| {
            let [node_row, service_row, checks @ ..] = rows else { return None };
            Some(Instance {
                node: node_row.node()?,
                node_row,
                service: service_row.service()?,
                service_row,
                checks,
            })
        })
    }

    /// Returns the reason for the first failure, if any.
    #[must_use]
    pub fn rejection(&self) -> Option<&Rejection> {
        self.failures.first().map(|failure| &failure.why)
    }

    /// Creates the response to a request that has failed as a whole.
    #[must_use]
    pub fn rejected(revision: Revision, why: Rejection) -> Self {
        Self { revision, index: revision, failures: why.into(), ..Self::default() }
    }
}

impl From<Rejection> for Vec<Failure> {
    fn from(why: Rejection) -> Self {
        Self::from([Failure { op: 0, why }])
    }
}

impl From<Exceeded> for Rejection {
    fn from(limit: Exceeded) -> Self {
        match limit {
            Exceeded::Work => Self::TooCostly,
            Exceeded::Response => Self::TooLarge,
        }
    }
}

/// Returns the accounted size of each row in a response.
pub(crate) fn sizes_of(rows: &[Arc<Row>]) -> impl Iterator<Item = u64> {
    rows.iter().map(|row| (RESPONSE_ROW_COST + row.key.len() + row.value.footprint()) as u64)
}

/// Charges the meter for rows that are about to be added to a response. At this point they still
/// share their memory with the state.
pub(crate) fn charge_rows(rows: &[Arc<Row>], meter: &mut Meter) -> Result<(), Rejection> {
    Ok(sizes_of(rows).try_for_each(|bytes| meter.respond(bytes))?)
}
