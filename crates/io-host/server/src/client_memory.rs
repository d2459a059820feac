//! Divides the clients' share of the node's memory, and adjusts it as the data grows. Uses
//! `bounds`.
//!
//! Most of the share is one [`Capacity`], on which all budgets of authenticated callers draw. The
//! rest is set aside for whatever must keep working when that capacity is exhausted. These parts
//! are fractions of the smallest size that the share can shrink to, so they never change.
//!
//! Unauthenticated callers also borrow some of what users leave free, because many clients can be
//! logging in at once. Users are never charged for the loan. It shrinks as they take more, and the
//! connections that no longer fit in it are closed.

use crate::bounds::{AUDIT_BYTES_MAX, UNAUTHENTICATED_BYTES_MAX};
use agent_runtime::dns::CACHE_BYTES_MAX;
use base::memory::MemoryShares;
use config::ServerConfig;
use ingress::budget::Capacity;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

/// Unauthenticated callers borrow this fraction of the users' free memory. If users take that
/// memory all at once, the share is exceeded by the loan until the borrowers have been closed.
const LOAN_DIVISOR: usize = 4;

/// The memory that a node holds on behalf of its clients.
#[derive(Debug)]
pub(crate) struct ClientMemory {
    shares: MemoryShares,
    limit: AtomicU64,
    pub(crate) users: Arc<Capacity>,
    /// The capacity for unauthenticated callers, health checks and metrics.
    pub(crate) unauthenticated: Arc<Capacity>,
    /// The bytes for connections that have not been admitted as clients.
    pub(crate) unadmitted_bytes: usize,
    /// The bytes for the audit log's queue and for the DNS cache, or zero if there is none.
    pub(crate) audit_bytes: usize,
    pub(crate) dns_bytes: usize,
    /// The size of `unauthenticated` without its loan.
    unauthenticated_bytes: usize,
    /// The spare memory of the users' connections, which is taken off `users`.
    spare_bytes: AtomicUsize,
    /// The sum of all parts except `users`.
    reserved_bytes: usize,
}

impl ClientMemory {
    pub(crate) fn of(config: &ServerConfig) -> Self {
        let has_dns = !config.consul.listen_dns.is_empty();
        Self::new(MemoryShares::of(config.memory_limit), config.audit.is_some(), has_dns)
    }

    pub(crate) fn new(shares: MemoryShares, has_audit: bool, has_dns: bool) -> Self {
        let guaranteed = size(shares.clients(u64::MAX));
        let unauthenticated = (guaranteed / 32).min(4 * UNAUTHENTICATED_BYTES_MAX);
        let unadmitted_bytes = guaranteed / 8;
        let audit_bytes = if has_audit { (guaranteed / 32).min(AUDIT_BYTES_MAX) } else { 0 };
        let dns_bytes = if has_dns { (guaranteed / 16).min(CACHE_BYTES_MAX) } else { 0 };
        let memory = Self {
            shares,
            limit: 0.into(),
            users: Capacity::new(0),
            unauthenticated: Capacity::new(unauthenticated),
            unauthenticated_bytes: unauthenticated,
            spare_bytes: 0.into(),
            unadmitted_bytes,
            audit_bytes,
            dns_bytes,
            reserved_bytes: unauthenticated + unadmitted_bytes + audit_bytes + dns_bytes,
        };
        memory.on_stored(0);
        memory.on_spare(0, 0);
        memory
    }

    /// Adjusts the share to a node that holds `stored` bytes of data.
    pub(crate) fn on_stored(&self, stored: u64) {
        let limit = self.shares.clients(stored);
        if self.limit.swap(limit, Relaxed) != limit {
            self.resize_users();
        }
    }

    /// Records how much spare memory the connections of users and of unauthenticated callers hold,
    /// and adjusts the loan. Must be called periodically.
    pub(crate) fn on_spare(&self, users: usize, unauthenticated: usize) {
        self.spare_bytes.store(users, Relaxed);
        self.resize_users();
        let loan = self.users.total().saturating_sub(self.users.used()) / LOAN_DIVISOR;
        let total = (self.unauthenticated_bytes + loan).saturating_sub(unauthenticated);
        self.unauthenticated.resize(total.max(self.unauthenticated_bytes));
    }

    fn resize_users(&self) {
        let total = size(self.limit()) - self.reserved_bytes;
        // Spare memory beyond half of the total is about to be freed.
        self.users.resize(total - self.spare_bytes.load(Relaxed).min(total / 2));
    }

    /// Returns the bytes that are charged to clients. This excludes unadmitted connections, the
    /// audit log's queue and the DNS cache, which are bounded but not metered.
    pub(crate) fn used(&self) -> u64 {
        (self.users.used() + self.unauthenticated.used() + self.spare_bytes.load(Relaxed)) as u64
    }

    /// Returns the current size of the clients' share, in bytes.
    pub(crate) fn limit(&self) -> u64 {
        self.limit.load(Relaxed)
    }
}

fn size(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}
