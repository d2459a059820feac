//! Describes etcd commands and queries to the node: the permissions they require, the shards they
//! route to, and their size.

use crate::request::keys::{is_range_unbounded, is_txn_unbounded, of_txn};
use crate::request::quota::cost;
use crate::request::{Command, Delivery, LeaseGrant, LeaseQuery, LeaseStatus, Query};
use crate::response::{OpResult, Response};
use alloc::borrow::Cow;
use alloc::vec::Vec;
use base::Revision;
use base::limits::{REQUEST_BYTES, TXN_COPY_BYTES_MAX};
use base::prng::Prng;
use core::ops::ControlFlow;
use core::time::Duration;
use model::contract::{self, Operation};
use model::session::{ALL_SESSIONS, SessionStatus, marked_id};
use model::{Access, BadRequest, KeyRange, LogSpace, Need, Route, SeveralShards, Shards, Version};

impl Operation for Command {
    fn each_need(&self, need: &mut dyn FnMut(Need)) {
        match self {
            Self::LeaseGrant(_) => need(Need::User),
            Self::LeaseRevoke { id } => need(Need::Session(*id, Access::WRITE)),
            Self::Compact(_) | Self::Alarm(_) => need(Need::Root),
            Self::LeaseExpire { .. } | Self::LeaseRenew { .. } => need(Need::Node),
            Self::Put(_) | Self::DeleteRange(_) | Self::Txn(_) => {
                self.each_range(|range, access| need(Need::Keys(range, access)));
                // Attaching a key requires access to the whole lease, since the key is deleted
                // together with the lease's other keys.
                self.leases().into_iter().for_each(|id| need(Need::Session(id, Access::WRITE)));
            }
        }
    }

    fn has_large_response(&self, _: bool) -> bool {
        match self {
            Self::DeleteRange(delete) => delete.want_previous && !delete.range.is_one(),
            Self::Txn(txn) => is_txn_unbounded(txn),
            _ => false,
        }
    }

    fn route(&self, shards: &Shards) -> Result<Route, SeveralShards> {
        match self {
            Self::LeaseGrant(LeaseGrant { id, .. }) | Self::LeaseRevoke { id } => {
                Ok(Route::One(shards.of_session(*id)))
            }
            // In a sharded keyspace, alarms clear automatically. Any shard can respond that there
            // is no alarm to disarm.
            Self::Alarm(change) if !change.raise => Ok(Route::One(0)),
            _ => shards.one(&self.ranges()).map(Route::One),
        }
    }

    fn runs_in_any_shard(&self) -> bool {
        let mut has_put = false;
        self.each_put(&mut |_| has_put = true);
        matches!(self, Self::DeleteRange(_) | Self::Txn(_)) && !has_put
    }
}

impl contract::Command for Command {
    fn has_bounded_work(&self) -> bool {
        match self {
            Self::Put(_) | Self::DeleteRange(_) | Self::Txn(_) => {
                let mut is_bounded = self.copied_bytes() == 0;
                self.each_range(|range, _| is_bounded &= matches!(*range, KeyRange::One(_)));
                is_bounded
            }
            _ => matches!(self, Self::LeaseGrant(_) | Self::LeaseRenew { new_leader: false, .. }),
        }
    }

    fn size_hint(&self) -> usize {
        let Self::Put(put) = self else { return 0 };
        put.key.len() + put.value.as_deref().map_or(0, <[u8]>::len)
    }

    fn name(&self) -> &'static str {
        match self {
            Self::Put(_) => "Put",
            Self::DeleteRange(_) => "DeleteRange",
            Self::Txn(_) => "Txn",
            Self::Compact(_) => "Compact",
            Self::LeaseGrant(_) => "LeaseGrant",
            Self::LeaseRevoke { .. } => "LeaseRevoke",
            Self::LeaseExpire { .. } => "LeaseExpire",
            Self::LeaseRenew { .. } => "LeaseRenew",
            Self::Alarm(_) => "Alarm",
        }
    }

    fn since(&self) -> Version {
        match self {
            Self::Put(_)
            | Self::DeleteRange(_)
            | Self::Txn(_)
            | Self::Compact(_)
            | Self::LeaseGrant(_)
            | Self::LeaseRevoke { .. }
            | Self::LeaseExpire { .. }
            | Self::LeaseRenew { .. }
            | Self::Alarm(_) => Version::V1,
        }
    }

    fn needed_space(&self) -> LogSpace {
        match self {
            _ if cost(self) > 0 => LogSpace::Writes,
            Self::Compact(_) => LogSpace::Compactions,
            Self::DeleteRange(delete) if !matches!(delete.range, KeyRange::One(_)) => {
                LogSpace::BulkDeletions
            }
            _ => LogSpace::Deletions,
        }
    }

    /// Every lock and election recipe works by attaching a key to a lease.
    fn may_take_lock(&self) -> bool {
        !self.leases().is_empty()
    }

    /// A put that keeps the existing value stores another copy of it, and that value may grow
    /// before the command is applied. Each such put is therefore counted at the largest value size
    /// allowed by the default configuration.
    fn copied_bytes(&self) -> usize {
        let mut kept = 0usize;
        self.each_put(&mut |put| kept += usize::from(put.value.is_none()));
        kept.saturating_mul(REQUEST_BYTES).min(TXN_COPY_BYTES_MAX as usize)
    }

    fn complete(&mut self, prng: &mut Prng, session_ttl_min: Duration) {
        if let Self::LeaseGrant(LeaseGrant { id, ttl_s }) = self {
            if *id == 0 {
                *id = new_lease(prng);
            }
            // A TTL of 0 marks a reference to a lease owned by another shard.
            if *ttl_s > 0 {
                let least =
                    session_ttl_min.as_secs() + u64::from(session_ttl_min.subsec_nanos() > 0);
                *ttl_s = (*ttl_s).max(least);
            }
        }
    }

    /// A lease's ID determines its shard, so clients are not allowed to choose it.
    fn complete_for_shards(
        &mut self,
        prng: &mut Prng,
        rights: Option<u64>,
    ) -> Result<(), BadRequest> {
        if let Self::LeaseGrant(LeaseGrant { id, .. }) = self {
            if *id != 0 {
                return Err(BadRequest::SessionIdChosen);
            }
            let random = new_lease(prng);
            *id = rights.map_or(random, |rights| marked_id(random, rights));
        }
        Ok(())
    }

    fn ended_session(&self) -> Option<i64> {
        if let Self::LeaseRevoke { id } = self { Some(*id) } else { None }
    }

    fn waits_for_sweep(&self) -> bool {
        matches!(self, Self::Compact(compact) if compact.physical)
    }
}

/// Generates a random lease ID.
fn new_lease(prng: &mut Prng) -> i64 {
    (prng.next() >> 1).max(1).cast_signed()
}

impl Operation for Query {
    fn each_need(&self, need: &mut dyn FnMut(Need)) {
        match self {
            Self::Range(query) => need(Need::Keys(Cow::Borrowed(&query.range), Access::READ)),
            Self::Txn(txn) => of_txn(txn, &mut |range, access| need(Need::Keys(range, access))),
            Self::Lease(LeaseQuery { id, renew: true }) => need(Need::Session(*id, Access::WRITE)),
            Self::Lease(LeaseQuery { id, renew: false }) => need(Need::Session(*id, Access::READ)),
            Self::Leases => need(Need::Session(ALL_SESSIONS, Access::READ)),
            // As in etcd, only a lease's keys are protected by permissions, and its TTL is not.
            Self::LeaseTtl(_) | Self::Alarms => need(Need::User),
            Self::HashKv(_) => need(Need::Root),
            Self::LeaseKeys(..) | Self::EndedLeases(_) => need(Need::Node),
        }
    }

    fn has_large_response(&self, in_parts: bool) -> bool {
        match self {
            Self::Range(query) => {
                !(in_parts && query.delivery != Delivery::Whole && query.is_plain())
                    && is_range_unbounded(query)
            }
            Self::Txn(txn) => is_txn_unbounded(txn),
            _ => false,
        }
    }

    fn route(&self, shards: &Shards) -> Result<Route, SeveralShards> {
        match self {
            Self::Range(query) => match shards.of_range(&query.range) {
                Some(shard) => Ok(Route::One(shard)),
                None if query.can_be_merged() => Ok(Route::Many((0..shards.count).collect())),
                None => Err(shards.reject_range()),
            },
            Self::Txn(txn) => {
                let mut ranges = Vec::new();
                of_txn(txn, &mut |range, _| ranges.push(range.into_owned()));
                shards.one(&ranges).map(Route::One)
            }
            Self::Lease(LeaseQuery { id, renew: true }) | Self::LeaseTtl(id) => {
                Ok(Route::One(shards.of_session(*id)))
            }
            Self::Lease(LeaseQuery { id, renew: false }) => {
                let home = shards.of_session(*id);
                let others = (0..shards.count).filter(|shard| *shard != home);
                Ok(Route::Many(core::iter::once(home).chain(others).collect()))
            }
            Self::Leases | Self::LeaseKeys(ALL_SESSIONS, _) | Self::Alarms => {
                Ok(Route::Many((0..shards.count).collect()))
            }
            // These cannot be merged across shards.
            Self::LeaseKeys(..) | Self::EndedLeases(_) | Self::HashKv(_) => {
                Err(shards.reject_keyspace())
            }
        }
    }

    fn runs_in_any_shard(&self) -> bool {
        matches!(self, Self::Range(_) | Self::Txn(_))
    }
}

impl contract::Query for Query {
    type Response = Response;

    fn downgrade(&self, version: Version) -> Option<Self> {
        match self {
            Self::LeaseTtl(_) if version <= Version::V3 => self.session().map(Self::Lease),
            _ => None,
        }
    }

    fn lists_session_keys(&self) -> bool {
        matches!(self, Self::LeaseKeys(id, _) if *id != ALL_SESSIONS)
    }

    fn is_about_replica(&self) -> bool {
        matches!(self, Self::HashKv(_))
    }

    fn session(&self) -> Option<LeaseQuery> {
        match self {
            Self::Lease(query) => Some(*query),
            Self::LeaseTtl(id) => Some(LeaseQuery { id: *id, renew: false }),
            _ => None,
        }
    }

    fn with_session(
        &self,
        session: SessionStatus,
        revision: Revision,
    ) -> ControlFlow<Response, Self> {
        let status =
            LeaseStatus { ttl_s: session.ttl_ms / 1_000, remaining_ms: session.remaining_ms };
        match self {
            Self::Lease(LeaseQuery { id, renew: false }) if status.ttl_s > 0 => {
                ControlFlow::Continue(Self::LeaseKeys(*id, status))
            }
            _ => ControlFlow::Break(Response {
                revision,
                result: Ok(OpResult::Lease { status, keys: Vec::new() }),
            }),
        }
    }
}
