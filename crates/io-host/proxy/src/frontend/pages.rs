//! Serves `/health`, `/version` and `/metrics`.

use crate::agent::HostAgent;
use crate::bounds::DIAL_TIMEOUT;
use crate::call::context::Shared;
use crate::upstream::member::Member;
use client_core::Members;
use futures_util::stream::{FuturesUnordered, StreamExt};
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response, StatusCode};
use ingress::budget::Budget;
use prometheus_client::encoding::text::{encode, encode_registry};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;
use proto::cause::Cause;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;
use tokio::time::timeout;

/// How long the result of a health check is cached, so that probes cannot flood the members.
const HEALTH_TIME: Duration = Duration::from_millis(500);

/// The etcd API version that the proxy supports. JSON gateway clients use it to choose their
/// request paths.
const VERSIONS: &str = r#"{"etcdserver":"3.7.0","etcdcluster":"3.7.0","storage":"3.7.0"}"#;

const JSON: &str = "application/json";
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Serves the proxy's HTTP pages.
#[derive(Debug)]
pub(super) struct Pages {
    shared: Arc<Shared>,
    connections: Arc<Budget>,
    health: Mutex<Option<(Instant, bool)>>,
    agent: Option<Arc<HostAgent>>,
    /// The agent's metrics, if any.
    more_metrics: Registry,
}

type ByMember<M> = Family<[(&'static str, String); 1], M>;

impl Pages {
    pub(super) fn new(
        shared: Arc<Shared>,
        connections: Arc<Budget>,
        agent: Option<Arc<HostAgent>>,
        more_metrics: Registry,
    ) -> Self {
        Self { shared, connections, health: Mutex::default(), agent, more_metrics }
    }

    pub(super) async fn get(&self, path: &str) -> Response<String> {
        let (status, kind, body) = match path {
            "/metrics" => (StatusCode::OK, OPEN_METRICS, self.metrics()),
            "/version" if self.agent.is_none() => (StatusCode::OK, JSON, VERSIONS.to_owned()),
            "/health" if self.is_healthy().await => {
                (StatusCode::OK, JSON, r#"{"health":"true","reason":""}"#.to_owned())
            }
            "/health" => {
                let reason = match self.agent {
                    Some(_) => {
                        "the last heartbeat was not accepted by any server; see the agent's log \
                         for details"
                    }
                    None => "no healthy member is reachable",
                };
                let body = format!(r#"{{"health":"false","reason":"{reason}"}}"#);
                (StatusCode::SERVICE_UNAVAILABLE, JSON, body)
            }
            _ if path.starts_with(api::consul::PREFIX) => {
                let text = "trimaran proxy does not serve the Consul API; run `trimaran agent` on this \
                     host\n";
                (StatusCode::NOT_IMPLEMENTED, "text/plain", text.to_owned())
            }
            _ => (StatusCode::NOT_FOUND, "text/plain", Cause::NO_PAGE.to_owned()),
        };
        let mut response = Response::new(body);
        *response.status_mut() = status;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        response
    }

    /// Returns true if any member reports that it is healthy for the proxy's keyspace. For an
    /// agent, returns true if the servers accepted its last heartbeat.
    async fn is_healthy(&self) -> bool {
        if let Some(agent) = &self.agent {
            return agent.is_heard();
        }
        let mut cached = self.health.lock().await;
        if let Some((_, is_healthy)) = cached.filter(|(at, _)| at.elapsed() < HEALTH_TIME) {
            return is_healthy;
        }
        let members: Vec<_> = self.shared.cluster.members.lock().links().cloned().collect();
        let keyspace = self.shared.keyspace.as_ref();
        let mut checks: FuturesUnordered<_> =
            members.iter().map(|it| it.check_health(keyspace)).collect();
        let any = async {
            while checks.next().await?.is_none() {}
            Some(())
        };
        let is_healthy = timeout(DIAL_TIMEOUT, any).await == Ok(Some(()));
        *cached = Some((Instant::now(), is_healthy));
        is_healthy
    }

    fn metrics(&self) -> String {
        let mut registry = Registry::with_prefix("trimaran_proxy");
        let extra = self.shared.cluster.members.lock().extra_attempts();
        self.shared.cluster.metrics.register(&mut registry, extra);
        ingress::allocator::register(&mut registry);
        for (name, what, budget) in [
            ("buffer_bytes", "bytes buffered for clients", &self.shared.memory),
            (
                "connection_bytes",
                "bytes used by client connections",
                &self.shared.connection_memory,
            ),
            ("connections", "client connections", &self.connections),
        ] {
            registry.register(
                name,
                format!("Current number of {what}"),
                budget.meter().used.clone(),
            );
            registry.register(
                format!("{name}_max"),
                format!("Maximum number of {what}"),
                ConstGauge::new(budget.total() as u64),
            );
            registry.register(
                format!("{name}_refused"),
                format!("Number of rejections caused by the limit on {what}"),
                budget.meter().rejected.clone(),
            );
        }
        register_members(&mut registry, &self.shared.cluster.members.lock());
        let mut text = String::new();
        // Writing to a string never fails.
        let _ = encode_registry(&mut text, &self.more_metrics)
            .and_then(|()| encode(&mut text, &registry));
        text
    }
}

fn register_members(registry: &mut Registry, members: &Members<Member>) {
    let [attempts, ejections] = [(); 2].map(|()| ByMember::<Counter>::default());
    let [outstanding, healthy] = [(); 2].map(|()| ByMember::<Gauge>::default());
    let latency = ByMember::<Gauge<f64, AtomicU64>>::default();
    for (url, report) in members.reports() {
        let label = [("member", url.to_owned())];
        attempts.get_or_create(&label).inc_by(report.attempts);
        ejections.get_or_create(&label).inc_by(report.ejections);
        outstanding.get_or_create(&label).set(report.outstanding.into());
        healthy.get_or_create(&label).set(report.is_healthy.into());
        latency.get_or_create(&label).set(report.latency.unwrap_or_default().as_secs_f64());
    }
    registry.register("member_attempts", "Number of attempts sent to the member", attempts);
    registry.register(
        "member_ejections",
        "Number of times the member was ejected from load balancing",
        ejections,
    );
    registry.register(
        "member_outstanding",
        "Number of attempts in flight to the member",
        outstanding,
    );
    registry.register(
        "member_healthy",
        "Whether the member is healthy (1), or was ejected and has not served a call since (0)",
        healthy,
    );
    registry.register(
        "member_latency_seconds",
        "Average latency of calls to the member, or 0 if it has not been measured",
        latency,
    );
}
