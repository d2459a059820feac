//! Classifies commands and queries by purpose, which determines who may send them to a closed
//! cluster.

use crate::{Command, Query, ServiceKind, ServiceResponse};
use bytes::Bytes;
use model::KeyRange;

/// The purpose of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequestPurpose {
    /// Reads information about the cluster that does not include keys or users.
    Description,
    /// Accesses a data model that enforces its own ACLs.
    DataWithAcls,
    /// Accesses keys that can only be protected by user authentication.
    DataWithoutAcls,
    /// Any other request.
    Administration,
}

impl ServiceKind {
    /// Returns the purpose of the service's regular requests and watches.
    #[must_use]
    pub const fn purpose(self) -> RequestPurpose {
        if self.has_acls() { RequestPurpose::DataWithAcls } else { RequestPurpose::DataWithoutAcls }
    }
}

impl Command {
    /// Returns the purpose of the command.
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
    /// Returns the purpose of the query.
    #[must_use]
    pub const fn purpose(&self) -> RequestPurpose {
        use etcd::Query::{
            Alarms, EndedLeases, HashKv, Lease, LeaseKeys, LeaseTtl, Leases, Range, Txn,
        };
        let Self::Etcd(query) = self else { return self.service().purpose() };
        match query {
            Alarms => RequestPurpose::Description,
            Range(_) | Txn(_) | Lease(_) | LeaseTtl(_) | Leases => RequestPurpose::DataWithoutAcls,
            HashKv(_) | LeaseKeys(..) | EndedLeases(_) => RequestPurpose::Administration,
        }
    }

    /// Returns a query that counts the keys in the `default` keyspace.
    #[must_use]
    pub fn key_count() -> Self {
        let all = etcd::RangeQuery::of(KeyRange::From(Bytes::from_static(&[0])));
        etcd::Query::Range(etcd::RangeQuery { count_only: true, ..all }).into()
    }

    /// Returns a query that lists the leases in the `default` keyspace.
    #[must_use]
    pub fn leases() -> Self {
        etcd::Query::Leases.into()
    }
}

impl ServiceResponse {
    /// Returns the number of leases in a response to [`Query::leases`].
    #[must_use]
    pub const fn lease_count(&self) -> Option<usize> {
        match self {
            Self::Etcd(etcd::Response { result: Ok(etcd::OpResult::Leases(ids)), .. }) => {
                Some(ids.len())
            }
            _ => None,
        }
    }

    /// Returns the number of keys in a response to [`Query::key_count`].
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
