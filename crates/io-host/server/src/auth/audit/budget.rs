//! Limits the bytes that callers without permission can add to the audit log.
//!
//! A few bytes of HTTP/2 can repeat a request whose line has kilobytes. Each source therefore has a rate, and all
//! sources of a kind have one together. Users and addresses are separate kinds, so that unauthenticated callers cannot hide what a
//! user tries.

use base::Time;
use ingress::network::Network;
use std::collections::HashMap;
use std::net::IpAddr;

/// A token bucket: its size, and its refill per second, in bytes.
#[derive(Clone, Copy)]
struct Rate {
    burst: u64,
    per_second: u64,
}

const OF_ONE: Rate = Rate { burst: 64 << 10, per_second: 1 << 10 };
const OF_ALL: Rate = Rate { burst: 1 << 20, per_second: 16 << 10 };

/// Sources that are remembered. Those whose buckets are full again are dropped to make room.
const SOURCES_MAX: usize = 16_384;

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// Who is charged for a line.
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

/// The buckets of all sources.
#[derive(Debug, Default)]
pub(super) struct LineBudget {
    sources: HashMap<Source, Bucket>,
    users: Bucket,
    addresses: Bucket,
}

/// The time at which a bucket is full again, in nanoseconds.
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
    /// Makes a line and charges for it, unless the budget is spent. The last line may overdraw it.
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
        if own.is_empty(OF_ONE, now) || all.is_empty(OF_ALL, now) {
            return None;
        }
        let line = line();
        own.take(OF_ONE, now, line.len());
        all.take(OF_ALL, now, line.len());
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

    /// The KiB that a source can write at once.
    fn flood(budget: &mut LineBudget, source: &Source, seconds: u64) -> usize {
        let now = Time(seconds * NANOS_PER_SECOND);
        std::iter::from_fn(|| budget.spend(source, now, || "x".repeat(1024))).count()
    }

    #[test]
    fn audit_budget_is_per_source_and_addresses_cannot_use_up_that_of_users() {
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
