//! The figures of an agent.

use agent::{Agent, Contact};
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::sync::atomic::AtomicU64;

type Count = Gauge<u64, AtomicU64>;

/// The metrics of an agent. A clone shares them.
#[derive(Clone, Default, Debug)]
pub struct Metrics {
    is_heard: Count,
    services: Count,
    checks: Count,
    attempts: Count,
    waiting: Count,
    refused: Count,
}

impl Metrics {
    /// Adds them to a registry.
    pub fn register(&self, to: &mut Registry) {
        for (name, help, gauge) in [
            ("heard", "Whether the servers have taken the agent's last heartbeat", &self.is_heard),
            ("services", "Services that the agent holds", &self.services),
            ("checks", "Health checks that the agent holds", &self.checks),
            ("attempts", "Attempts of health checks that are under way", &self.attempts),
            ("waiting_services", "Services that wait for an update of the catalog", &self.waiting),
            ("refused_services", "Services that the servers have refused", &self.refused),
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
        self.refused.set(figures.refused as u64);
    }
}
