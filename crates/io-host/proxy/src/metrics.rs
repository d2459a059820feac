//! Defines the proxy's metrics.

use client_core::ExtraAttempts;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The metrics of a proxy.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
    pub(crate) calls: Counter,
    pub(crate) errors: Counter,
    pub(crate) writers: Counter,
    pub(crate) resumptions: Counter,
    pub(crate) watches: Gauge,
    pub(crate) upstream_watches: Gauge,
}

/// A guard that increments a gauge, and decrements it again on drop.
#[derive(Debug)]
pub(crate) struct Counted(Gauge);

impl Metrics {
    pub(crate) fn register(&self, registry: &mut Registry, extra: ExtraAttempts) {
        for (name, help, count) in [
            ("calls", "Number of calls received from clients", self.calls.get()),
            ("errors", "Number of client calls that failed or were cancelled", self.errors.get()),
            ("retries", "Number of attempts made to retry a failed attempt", extra.retries),
            (
                "hedges",
                "Number of hedged attempts started while a slow attempt was still in flight",
                extra.hedges,
            ),
            ("throttled", "Number of attempts delayed by the retry budget", extra.throttled),
            (
                "writers",
                "Number of client IDs registered for idempotent writes",
                self.writers.get(),
            ),
            (
                "watch_resumptions",
                "Number of times a watch was reopened on a member",
                self.resumptions.get(),
            ),
        ] {
            registry.register(name, help, ConstCounter::new(count));
        }
        registry.register("watches", "Number of open client watches", self.watches.clone());
        registry.register(
            "upstream_watches",
            "Number of watches that the proxy has open on members",
            self.upstream_watches.clone(),
        );
    }
}

impl Counted {
    pub(crate) fn new(gauge: &Gauge) -> Self {
        gauge.inc();
        Self(gauge.clone())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.dec();
    }
}
