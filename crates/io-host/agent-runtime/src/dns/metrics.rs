//! Counts the responses to DNS queries, and the packets that get none.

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
    /// Adds them to a registry.
    pub fn register(&self, to: &mut Registry) {
        to.register("trimaran_dns_answers", "DNS responses, by their code", self.answers.clone());
        let truncated = "DNS responses with the TC flag";
        to.register("trimaran_dns_truncated", truncated, self.truncated.clone());
        let dropped = "DNS packets that got no response";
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
