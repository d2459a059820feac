//! Routes requests to the shards of a keyspace.

use crate::merge::Merge;
use crate::request::{Command, LeaseQuery, Query, RequestError};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use cluster::partition::{Partition, shard};
use kv::command::{KeyRange, LeaseGrant, LeaseStatus};
use kv::watch::WatchFilter;

/// How a keyspace is spread over shards, which are numbered from 0 on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Shards {
    /// The part of a key that selects its shard.
    pub partition: Partition,
    /// The number of shards.
    pub count: usize,
}

/// The destination of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Route {
    /// To one shard.
    One(usize),
    /// To each of these shards. For a lease, the owning shard is first.
    Many(Vec<usize>),
}

impl Shards {
    /// Routes a command. Fails unless it belongs to exactly one shard.
    pub fn route_command(&self, command: &Command) -> Result<Route, RequestError> {
        use kv::command::Command::{LeaseGrant as Grant, LeaseRevoke};
        match command {
            _ if self.count == 1 => Ok(Route::One(0)),
            Command::Etcd(Grant(LeaseGrant { id, .. }) | LeaseRevoke { id }) => {
                Ok(Route::One(self.of_lease(*id)))
            }
            Command::Etcd(command) => self.one(&command.ranges()),
            Command::Counter(_) => Ok(Route::One(0)),
        }
    }

    /// Routes a query.
    pub fn route_query(&self, query: &Query) -> Result<Route, RequestError> {
        match query {
            _ if self.count == 1 => Ok(Route::One(0)),
            Query::Lease(LeaseQuery { id, renew: true }) => Ok(Route::One(self.of_lease(*id))),
            Query::Lease(LeaseQuery { id, renew: false }) => {
                let home = self.of_lease(*id);
                let others = (0..self.count).filter(|shard| *shard != home);
                Ok(Route::Many(core::iter::once(home).chain(others).collect()))
            }
            Query::Leases => Ok(Route::Many((0..self.count).collect())),
            Query::Kv(kv::command::Query::Range(range)) if Merge::supports(range) => {
                let mut shards = self.of_ranges(core::slice::from_ref(&range.range));
                if shards.len() > 1 {
                    return Ok(Route::Many(shards.into_iter().collect()));
                }
                shards.pop_first().map(Route::One).ok_or(RequestError::SeveralShards)
            }
            Query::Kv(query) => self.one(&query.ranges()),
            Query::Count => Ok(Route::One(0)),
            // These cannot be merged across shards.
            Query::LeaseKeys(..) | Query::EndedLeases(_) | Query::Alarms | Query::HashKv(_) => {
                Err(RequestError::SeveralShards)
            }
        }
    }

    /// The single shard that covers a watch filter, if there is one.
    #[must_use]
    pub fn of_filter(&self, filter: &crate::request::Filter) -> Option<usize> {
        match filter {
            _ if self.count == 1 => Some(0),
            crate::request::Filter::Etcd(WatchFilter { range, .. }) => self.of_range(range),
            crate::request::Filter::Counter => Some(0),
        }
    }

    /// The shard that owns a lease.
    pub(crate) fn of_lease(&self, id: i64) -> usize {
        shard(&id.to_be_bytes(), self.count)
    }

    fn one(&self, ranges: &[KeyRange]) -> Result<Route, RequestError> {
        let mut shards = self.of_ranges(ranges);
        let one = shards.pop_first().filter(|_| shards.is_empty());
        one.map(Route::One).ok_or(RequestError::SeveralShards)
    }

    fn of_ranges(&self, ranges: &[KeyRange]) -> BTreeSet<usize> {
        let mut touched = BTreeSet::new();
        for range in ranges {
            match self.of_range(range) {
                Some(shard) => drop(touched.insert(shard)),
                None => touched.extend(0..self.count),
            }
        }
        touched
    }

    /// The shard that has all keys of a range, if one has.
    fn of_range(&self, range: &KeyRange) -> Option<usize> {
        let part = match range {
            KeyRange::One(key) => self.partition.part(key),
            KeyRange::Span { start, end } => self.partition.common(start, end)?,
            KeyRange::From(_) => return None,
        };
        Some(shard(part, self.count))
    }
}

impl Query {
    /// The subquery for one of several shards. `first` marks the first shard of [`Route::Many`].
    #[must_use]
    pub fn part(&self, first: bool) -> Self {
        match self.clone() {
            Self::Lease(request) if !first => Self::LeaseKeys(request, LeaseStatus::default()),
            Self::Kv(kv::command::Query::Range(mut range)) => {
                // Merging needs the complete reply, not a scan.
                range.in_parts = false;
                // It also needs the values if it sorts by them.
                range.keys_only &= !matches!(range.sort, Some((kv::command::SortTarget::Value, _)));
                Self::Kv(kv::command::Query::Range(range))
            }
            query => query,
        }
    }
}
