//! The replicated timing information of a lease.

use crate::hash::digest;
use alloc::vec::Vec;
use base::limits::LEASE_TTL_S_MAX;
use bytes::Bytes;

/// The bit that marks a lease as fixed in a snapshot's TTL field. It is above every valid TTL.
const FIXED: u64 = 1 << 40;

const _: () = assert!(LEASE_TTL_S_MAX < FIXED, "no lease looks fixed by its time");

/// The timing of a lease according to the log. Most renewals are not logged: only the leader knows them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseTime {
    /// The lease's id.
    pub id: i64,
    /// The TTL in seconds.
    pub ttl_s: u64,
    /// The log clock at which the TTL started: that of the grant or of a renewal entry.
    pub since: u64,
    /// Whether no leader has renewed the lease after `since`. Renewing a fixed lease requires a log entry first.
    pub fixed: bool,
}

impl LeaseTime {
    /// The deadline on the log clock, ignoring unlogged renewals.
    #[must_use]
    pub const fn end(&self) -> u64 {
        self.since.saturating_add(self.ttl_s.saturating_mul(1_000))
    }

    /// Packs the TTL and the `fixed` flag into one number, as snapshots store them.
    pub(crate) const fn marked_ttl(&self) -> u64 {
        if self.fixed { self.ttl_s | FIXED } else { self.ttl_s }
    }

    /// The inverse of [`LeaseTime::marked_ttl`].
    pub(crate) const fn read(id: i64, marked_ttl: u64, since: u64) -> Self {
        Self { id, ttl_s: marked_ttl & !FIXED, since, fixed: marked_ttl & FIXED != 0 }
    }

    pub(crate) fn digest(&self) -> u64 {
        digest(&[self.id.cast_unsigned(), self.marked_ttl(), self.since])
    }
}

/// A lease and its keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Lease {
    /// The timing according to the log.
    pub time: LeaseTime,
    /// The attached keys, in order.
    pub keys: Vec<Bytes>,
}
