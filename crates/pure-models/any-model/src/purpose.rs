//! Sorts commands and queries by their purpose, which decides who may send them in a closed cluster.

use crate::{Command, Query, ServiceKind, ServiceResponse};
use bytes::Bytes;
use model::KeyRange;

/// What a request is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequestPurpose {
    /// It reads the description of the cluster, which has no keys and no users.
    Description,
    /// It uses a data model that checks ACLs of its own.
    DataWithAcls,
    /// It uses keys that only users can protect.
    DataWithoutAcls,
    /// Everything else.
    Administration,
}

impl ServiceKind {
    /// The purpose of its ordinary requests, and of its watches.
    #[must_use]
    pub const fn purpose(self) -> RequestPurpose {
        if self.has_acls() { RequestPurpose::DataWithAcls } else { RequestPurpose::DataWithoutAcls }
    }
}

impl Command {
    /// What it is for.
    #[must_use]
    pub const fn purpose(&self) -> RequestPurpose {
        use etcd::Command::{
            Alarm, Compact, DeleteRange, LeaseExpire, LeaseGrant, LeaseRenew, LeaseRevoke, Put, Txn,
        };
        let Self::Etcd(command) = self else { return self.service().purpose() };
        match command {
            Put(_) | DeleteRange(_) | Txn(_) | Compact(_) | LeaseGrant(_) | LeaseRevoke { .. } => {
                RequestPurpose::DataWithoutAcls
            }
            Alarm(_) | LeaseExpire { .. } | LeaseRenew { .. } => RequestPurpose::Administration,
        }
    }
}

impl Query {
    /// What it is for.
    #[must_use]
    pub const fn purpose(&self) -> RequestPurpose {
        use etcd::Query::{Alarms, EndedLeases, HashKv, Lease, LeaseKeys, Leases, Range, Txn};
        let Self::Etcd(query) = self else { return self.service().purpose() };
        match query {
            Alarms => RequestPurpose::Description,
            Range(_) | Txn(_) | Lease(_) | Leases => RequestPurpose::DataWithoutAcls,
            HashKv(_) | LeaseKeys(..) | EndedLeases(_) => RequestPurpose::Administration,
        }
    }

    /// The query that counts the keys of the keyspace `default`.
    #[must_use]
    pub fn key_count() -> Self {
        let all = etcd::RangeQuery::of(KeyRange::From(Bytes::from_static(&[0])));
        etcd::Query::Range(etcd::RangeQuery { count_only: true, ..all }).into()
    }

    /// The query that lists its leases.
    #[must_use]
    pub fn leases() -> Self {
        etcd::Query::Leases.into()
    }
}

impl ServiceResponse {
    /// The size of the result of [`Query::leases`].
    #[must_use]
    pub const fn lease_count(&self) -> Option<usize> {
        match self {
            Self::Etcd(etcd::Response { result: Ok(etcd::OpResult::Leases(ids)), .. }) => {
                Some(ids.len())
            }
            _ => None,
        }
    }

    /// The result of [`Query::key_count`].
    #[must_use]
    pub const fn key_count(&self) -> Option<u64> {
        match self {
            Self::Etcd(etcd::Response { result: Ok(etcd::OpResult::Range(range)), .. }) => {
                Some(range.count)
            }
            _ => None,
        }
    }
}
