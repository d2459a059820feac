//! Defines the proxy's counters.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The counters of a proxy.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
    pub(crate) calls: Counter,
    pub(crate) errors: Counter,
    pub(crate) retries: Counter,
    pub(crate) hedges: Counter,
    pub(crate) throttled: Counter,
    pub(crate) writers: Counter,
    pub(crate) resumptions: Counter,
    pub(crate) watches: Gauge,
    pub(crate) upstream_watches: Gauge,
}

/// Adds one to a gauge until it is dropped.
#[derive(Debug)]
pub(crate) struct Counted(Gauge);

impl Metrics {
    pub(crate) fn register(&self, registry: &mut Registry) {
        for (name, help, counter) in [
            ("calls", "Calls of clients", &self.calls),
            ("errors", "Calls that ended with an error", &self.errors),
            ("retries", "Attempts after a failed one", &self.retries),
            ("hedges", "Attempts beside a late one", &self.hedges),
            ("throttled", "Attempts that the retry budget delayed", &self.throttled),
            ("writers", "Writers that were registered to number writes", &self.writers),
            ("watch_resumptions", "Watches that were opened again", &self.resumptions),
        ] {
            registry.register(name, help, counter.clone());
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
