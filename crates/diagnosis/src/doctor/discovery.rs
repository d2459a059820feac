//! Checks for services and sessions of Consul's clients that would outlive their host. No agent runs there whose death
//! could end them.

use super::facts::{ClusterFacts, Listing};
use super::finding::{Finding, Found, Severity};

/// A finding names so many, with so many characters each.
const NAMES_MAX: usize = 10;
const NAME_CHARS_MAX: usize = 80;

/// Services with an instance that has no health check.
pub(super) fn services(cluster: &ClusterFacts) -> Found {
    let problem =
        ["service has instances without a check", "services have instances without a check"];
    let impact = "clients are still sent to such an instance when it or its host has died";
    let remedy = "register each with a check, such as: trimaran service register NAME --port PORT --check-tcp localhost:PORT";
    found(cluster, &cluster.unmonitored.services, problem, impact, remedy)
}

/// Sessions that neither a TTL nor a health check can end.
pub(super) fn sessions(cluster: &ClusterFacts) -> Found {
    let problem = ["session has no TTL and no check", "sessions have no TTL and no check"];
    let impact = "such a session keeps its locks when its client or its host has died";
    let remedy = "make its client set a TTL; if that is gone: curl -X PUT $CONSUL_HTTP_ADDR/v1/session/destroy/ID";
    found(cluster, &cluster.unmonitored.sessions, problem, impact, remedy)
}

/// `problem` is in the singular and in the plural.
fn found(
    cluster: &ClusterFacts,
    Listing { names, is_complete }: &Listing,
    [one, several]: [&str; 2],
    impact: &str,
    remedy: &str,
) -> Found {
    if names.is_empty() {
        return (*is_complete || !cluster.health.cluster_status.as_ref()?.has_consul())
            .then(Vec::new);
    }
    let least = if *is_complete { "" } else { "at least " };
    let count = names.len();
    let problem = if count == 1 { one } else { several };
    let problem = format!("{least}{count} {problem} ({})", listed(names));
    Some(vec![Finding::new(Severity::Notice, problem, impact, remedy)])
}

/// Other hosts choose the names, and must not control the terminal.
fn listed(names: &[String]) -> String {
    let printable =
        |name: &String| name.chars().take(NAME_CHARS_MAX).flat_map(char::escape_debug).collect();
    let shown = names.iter().take(NAMES_MAX).map(printable).collect::<Vec<String>>().join(", ");
    match names.len().saturating_sub(NAMES_MAX) {
        0 => shown,
        rest => format!("{shown} and {rest} more"),
    }
}
