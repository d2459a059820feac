//! Defines the proxy's counters.

use client_core::ExtraAttempts;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The counters of a proxy.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
    pub(crate) calls: Counter,
    pub(crate) errors: Counter,
    pub(crate) writers: Counter,
    pub(crate) resumptions: Counter,
    pub(crate) watches: Gauge,
    pub(crate) upstream_watches: Gauge,
}

/// Adds one to a gauge until it is dropped.
#[derive(Debug)]
pub(crate) struct Counted(Gauge);

impl Metrics {
    pub(crate) fn register(&self, registry: &mut Registry, extra: ExtraAttempts) {
        for (name, help, count) in [
            ("calls", "Calls of clients", self.calls.get()),
            ("errors", "Calls that ended with an error", self.errors.get()),
            ("retries", "Attempts after a failed one", extra.retries),
            ("hedges", "Attempts beside a late one", extra.hedges),
            ("throttled", "Attempts that the retry budget delayed", extra.throttled),
            ("writers", "Writers that were registered to number writes", self.writers.get()),
            ("watch_resumptions", "Watches that were opened again", self.resumptions.get()),
        ] {
            registry.register(name, help, ConstCounter::new(count));
        }
        registry.register("watches", "Watches of clients", self.watches.clone());
        registry.register("upstream_watches", "Watches at members", self.upstream_watches.clone());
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
