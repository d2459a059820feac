//! Defines the agent's metrics.

use agent::{Agent, Contact};
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::sync::atomic::AtomicU64;

type Count = Gauge<u64, AtomicU64>;

/// The metrics of an agent. Clones share the same values.
#[derive(Clone, Default, Debug)]
pub struct Metrics {
    is_heard: Count,
    services: Count,
    checks: Count,
    attempts: Count,
    waiting: Count,
    rejected: Count,
}

impl Metrics {
    /// Registers the metrics with a registry.
    pub fn register(&self, to: &mut Registry) {
        for (name, help, gauge) in [
            (
                "heard",
                "Whether the servers accepted the agent's last heartbeat (1) or not (0)",
                &self.is_heard,
            ),
            ("services", "Number of services registered with the agent", &self.services),
            ("checks", "Number of health checks registered with the agent", &self.checks),
            ("attempts", "Number of health checks that are currently running", &self.attempts),
            (
                "waiting_services",
                "Number of services waiting to be synced to the catalog",
                &self.waiting,
            ),
            (
                "refused_services",
                "Number of services whose registration the servers have rejected",
                &self.rejected,
            ),
        ] {
            to.register(format!("trimaran_agent_{name}"), help, gauge.clone());
        }
    }

    pub(crate) fn update(&self, agent: &Agent, attempts: usize) {
        let figures = agent.figures();
        self.is_heard.set((*agent.contact() == Contact::Alive).into());
        self.services.set(figures.services as u64);
        self.checks.set(figures.checks as u64);
        self.attempts.set(attempts as u64);
        self.waiting.set(figures.waiting as u64);
        self.rejected.set(figures.rejected as u64);
    }
}
