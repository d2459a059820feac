//! The response to every command and query.

use crate::catalog::{Health, Node, Service};
use crate::row::Row;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use base::codec::Codec;
use model::{Exceeded, Meter};

/// The accounted size of a row in a response, beside its key and value.
const RESPONSE_ROW_COST: usize = 96;

/// Rows, or why there are none.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Response {
    /// The revision of the state that gave it.
    pub revision: Revision,
    /// `X-Consul-Index`: at least 1, and at least the revision at which the result last changed. For one query it never
    /// falls.
    pub index: Revision,
    /// They share their memory with the state.
    pub rows: Vec<Arc<Row>>,
    /// Whether rows may be missing because the caller may not read them.
    pub is_filtered: bool,
    /// If there is one, nothing was changed. Only a transaction has several.
    pub failures: Vec<Failure>,
}

/// A refused request, or one refused operation of a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// The position of the operation; 0 outside of transactions.
    pub op: u64,
    /// The reason.
    pub why: Refusal,
}

/// Why the state refuses something.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The token's rules do not allow it.
    Denied,
    /// No token has this secret.
    UnknownToken,
    /// ACLs are not enabled.
    AclDisabled,
    /// The quota or a disk is full.
    NoSpace,
    /// The response would exceed [`base::limits::TXN_READ_BYTES`].
    TooLarge,
    /// The request would do more work than its [`Meter`] allows.
    TooCostly,
    /// The row has another index than the expected one.
    Stale,
    /// The row or the timer does not exist.
    Missing,
    /// The row exists.
    Exists,
    /// Another session holds the lock.
    Locked,
    /// The lock delay of the key has not passed.
    LockDelay,
    /// The session does not hold the lock.
    NotHolder,
    /// The session does not exist.
    UnknownSession,
    /// The request contradicts the state in the way that the text says.
    Conflict(String),
}

/// One instance in the response to [`crate::Read::Instances`].
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs, reason = "each value with its row")]
pub struct Instance<'a> {
    pub node: &'a Node,
    pub node_row: &'a Row,
    pub service: &'a Service,
    pub service_row: &'a Row,
    /// The checks of the node, and then those of the service.
    pub checks: &'a [Arc<Row>],
}

impl Instance<'_> {
    /// The worst status of its checks.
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
    /// The rows of a response to [`crate::Read::Instances`], by instance.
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

    /// The first failure.
    #[must_use]
    pub fn refusal(&self) -> Option<&Refusal> {
        self.failures.first().map(|failure| &failure.why)
    }

    pub(crate) fn refused(revision: Revision, why: Refusal) -> Self {
        Self { revision, index: revision, failures: why.into(), ..Self::default() }
    }
}

impl From<Refusal> for Vec<Failure> {
    fn from(why: Refusal) -> Self {
        Self::from([Failure { op: 0, why }])
    }
}

impl From<Exceeded> for Refusal {
    fn from(limit: Exceeded) -> Self {
        match limit {
            Exceeded::Work => Self::TooCostly,
            Exceeded::Response => Self::TooLarge,
        }
    }
}

/// The accounted size of each row in a response.
pub(crate) fn sizes_of(rows: &[Arc<Row>]) -> impl Iterator<Item = u64> {
    rows.iter().map(|row| (RESPONSE_ROW_COST + row.key.len() + row.value.footprint()) as u64)
}

/// Charges rows, which still share their memory with the state, before they go into a response.
pub(crate) fn charge_rows(rows: &[Arc<Row>], meter: &mut Meter) -> Result<(), Refusal> {
    Ok(sizes_of(rows).try_for_each(|bytes| meter.respond(bytes))?)
}
