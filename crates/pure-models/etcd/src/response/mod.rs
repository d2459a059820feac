//! Responses to commands and queries, and their encoding. It uses `read`, `store` and `request`.

mod encode;
pub(crate) mod parts;

use crate::error::KvError;
use crate::read::range::RangeResult;
use crate::read::scan::Scan;
use crate::request::LeaseStatus;
use crate::store::pair::KeyValue;
use alloc::boxed::Box;
use alloc::vec::Vec;
use base::Revision;
use bytes::Bytes;
use model::Alarm;

/// The result of one operation.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub enum OpResult {
    Range(RangeResult),
    Put {
        previous: Option<KeyValue>,
    },
    DeleteRange {
        deleted: u64,
        previous: Vec<KeyValue>,
    },
    Txn(TxnResult),
    Compact,
    LeaseGrant {
        id: i64,
        ttl_s: u64,
    },
    LeaseRevoke,
    LeaseExpire {
        ended: Vec<i64>,
    },
    LeaseRenew,
    /// The alarms that were raised or cleared.
    Alarm(Vec<Alarm>),
    /// A large range, which the caller reads in parts.
    Scan(Box<Scan>),
    /// A lease's status and its keys, in order. Renewals do not return any keys.
    Lease {
        status: LeaseStatus,
        keys: Vec<Bytes>,
    },
    /// A list of lease IDs.
    Leases(Vec<i64>),
    /// The active alarms.
    Alarms(Vec<Alarm>),
    /// A hash of the pairs at revision `at`, and the revision of the last compaction.
    HashKv {
        hash: u64,
        at: Revision,
        compacted: Option<Revision>,
    },
}

/// The result of a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TxnResult {
    /// Whether all comparisons held.
    pub succeeded: bool,
    /// One result for each operation of the branch that was taken.
    pub results: Vec<OpResult>,
}

/// The placeholder revision for responses merged from several shards, which have no common
/// revision. Requests that specify this revision are rejected.
pub const REVISION_OF_SEVERAL: Revision = Revision(1 << 62);

/// The response to a command or a query.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Response {
    /// The keyspace's revision at the time of the response, or [`REVISION_OF_SEVERAL`].
    pub revision: Revision,
    /// The result. If it is an error, the state was not changed.
    pub result: Result<OpResult, KvError>,
}

impl model::contract::Response for Response {
    fn revision(&self) -> Revision {
        self.revision
    }

    fn is_ok(&self) -> bool {
        self.result.is_ok()
    }

    fn bytes(&self) -> u64 {
        self.result.as_ref().map_or(0, OpResult::bytes)
    }

    fn session_keys(&self) -> Option<&[Bytes]> {
        if let Ok(OpResult::Lease { keys, .. }) = &self.result { Some(keys) } else { None }
    }
}

impl OpResult {
    /// Returns the approximate in-memory size in bytes.
    fn bytes(&self) -> u64 {
        let pair =
            |kv: &KeyValue| 128 + (kv.key.len() + kv.value.len() + kv.extension.len()) as u64;
        128 + match self {
            Self::Range(RangeResult { kvs, .. }) | Self::DeleteRange { previous: kvs, .. } => {
                kvs.iter().map(pair).sum()
            }
            Self::Put { previous } => previous.as_ref().map_or(0, pair),
            Self::Txn(TxnResult { results, .. }) => results.iter().map(Self::bytes).sum(),
            Self::LeaseExpire { ended: ids } | Self::Leases(ids) => 8 * ids.len() as u64,
            Self::Alarm(alarms) | Self::Alarms(alarms) => 16 * alarms.len() as u64,
            Self::Lease { keys, .. } => keys.iter().map(|key| 32 + key.len() as u64).sum(),
            Self::Compact
            | Self::LeaseGrant { .. }
            | Self::LeaseRevoke
            | Self::LeaseRenew
            | Self::Scan(_)
            | Self::HashKv { .. } => 0,
        }
    }
}
