//! Limits how many bytes unauthorized callers can add to the audit log.
//!
//! An attacker can repeat a request with a few bytes of HTTP/2, while each repetition adds
//! kilobytes to the log. Each source therefore has its own rate limit, and all sources of one kind
//! share a second limit. Users and addresses are separate kinds, so that a flood from
//! unauthenticated callers cannot hide a user's denied requests.

use base::Time;
use ingress::network::Network;
use std::collections::HashMap;
use std::net::IpAddr;

/// The capacity of a token bucket in bytes, and its refill rate in bytes per second.
#[derive(Clone, Copy)]
struct Rate {
    burst: u64,
    per_second: u64,
}

const PER_SOURCE_RATE: Rate = Rate { burst: 64 << 10, per_second: 1 << 10 };
const TOTAL_RATE: Rate = Rate { burst: 1 << 20, per_second: 16 << 10 };

/// Maximum number of tracked sources. At the limit, sources whose buckets have refilled are
/// evicted.
const SOURCES_MAX: usize = 16_384;

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// The user or address that an audit line is charged to.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Source {
    User(String),
    Address(Option<Network>),
}

impl Source {
    pub(super) fn address(from: Option<IpAddr>) -> Self {
        Self::Address(from.map(Network::from))
    }
}

/// The token buckets of all sources.
#[derive(Debug, Default)]
pub(super) struct LineBudget {
    sources: HashMap<Source, Bucket>,
    users: Bucket,
    addresses: Bucket,
}

/// A token bucket, represented by the time in nanoseconds at which it will be full again.
#[derive(Clone, Copy, Debug, Default)]
struct Bucket(u64);

impl Rate {
    const fn nanos(self, bytes: u64) -> u64 {
        bytes.saturating_mul(NANOS_PER_SECOND) / self.per_second
    }
}

impl Bucket {
    const fn is_empty(self, rate: Rate, now: Time) -> bool {
        self.0.saturating_sub(now.0) >= rate.nanos(rate.burst)
    }

    fn take(&mut self, rate: Rate, now: Time, bytes: usize) {
        self.0 = self.0.max(now.0).saturating_add(rate.nanos(bytes as u64));
    }
}

impl LineBudget {
    /// Builds a line and charges it to `source`, or returns `None` if the budget is exhausted. The
    /// last line may overdraw the budget.
    pub(super) fn spend(
        &mut self,
        source: &Source,
        now: Time,
        line: impl FnOnce() -> String,
    ) -> Option<String> {
        let all = match source {
            Source::User(_) => &mut self.users,
            Source::Address(_) => &mut self.addresses,
        };
        let mut own = self.sources.get(source).copied().unwrap_or_default();
        if own.is_empty(PER_SOURCE_RATE, now) || all.is_empty(TOTAL_RATE, now) {
            return None;
        }
        let line = line();
        own.take(PER_SOURCE_RATE, now, line.len());
        all.take(TOTAL_RATE, now, line.len());
        if self.sources.len() >= SOURCES_MAX {
            self.sources.retain(|_, bucket| bucket.0 > now.0);
        }
        if self.sources.len() < SOURCES_MAX {
            self.sources.insert(source.clone(), own);
        }
        Some(line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes 1 KiB lines until the budget is exhausted, and returns how many were accepted.
    fn flood(budget: &mut LineBudget, source: &Source, seconds: u64) -> usize {
        let now = Time(seconds * NANOS_PER_SECOND);
        std::iter::from_fn(|| budget.spend(source, now, || "x".repeat(1024))).count()
    }

    #[test]
    fn audit_budget_is_per_source_and_addresses_cannot_exhaust_the_user_budget() {
        let mut budget = LineBudget::default();
        let address = |last| Source::address(Some([192, 0, 2, last].into()));
        assert_eq!(flood(&mut budget, &address(0), 0), 64);
        assert_eq!(flood(&mut budget, &address(1), 0), 64);
        let others: usize = (2..=255).map(|last| flood(&mut budget, &address(last), 0)).sum();
        assert_eq!(others, 1024 - 128);
        assert_eq!(flood(&mut budget, &Source::User("ann".into()), 0), 64);
        assert_eq!(flood(&mut budget, &address(0), 10), 10);
    }

    #[test]
    fn the_addresses_of_one_ipv6_network_are_one_source() {
        let of = |text: &str| Source::address(text.parse().ok());
        assert_eq!(of("2001:db8::1"), of("2001:db8::2"));
        assert_ne!(of("::ffff:192.0.2.1"), of("::ffff:192.0.2.2"));
    }
}
