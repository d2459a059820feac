//! Counts DNS responses and dropped packets.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

type Counters = Family<[(&'static str, &'static str); 1], Counter>;

/// The metrics of the DNS listeners.
#[derive(Clone, Debug, Default)]
pub struct Metrics {
    answers: Counters,
    truncated: Counters,
    dropped: Counters,
}

impl Metrics {
    /// Registers the metrics with a registry.
    pub fn register(&self, to: &mut Registry) {
        to.register(
            "trimaran_dns_answers",
            "Number of DNS responses, by response code",
            self.answers.clone(),
        );
        let truncated = "Number of truncated DNS responses (TC flag set), by reason";
        to.register("trimaran_dns_truncated", truncated, self.truncated.clone());
        let dropped = "Number of DNS packets dropped without a response, by reason";
        to.register("trimaran_dns_dropped", dropped, self.dropped.clone());
    }

    pub(super) fn answered(&self, code: &'static str) {
        self.answers.get_or_create(&[("code", code)]).inc();
    }

    pub(super) fn truncated(&self, reason: &'static str) {
        self.truncated.get_or_create(&[("reason", reason)]).inc();
    }

    pub(super) fn dropped(&self, reason: &'static str) {
        self.dropped.get_or_create(&[("reason", reason)]).inc();
    }
}
