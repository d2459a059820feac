//! Checks for failures of DNS and TLS, which make a running member look stopped.

use crate::doctor::facts::{ClusterFacts, Obstacle};
use crate::doctor::finding::{Finding, Found, Severity};

const DNS_REMEDY: &str = "getent hosts NAME, and check each name server in /etc/resolv.conf";

/// Names of members that other members or this machine cannot resolve.
pub(super) fn dns(cluster: &ClusterFacts) -> Found {
    let mut found = Vec::new();
    for (node, metrics) in cluster.with_metrics() {
        for peer in &metrics.unresolved {
            let name = node.name();
            let peer = cluster.name(*peer);
            let problem =
                format!("{name} cannot reach {peer}: the DNS lookup of its peer URL fails");
            let impact = format!("the log of {name} has the name and the error");
            found.push(Severity::Critical.finding(
                problem,
                impact,
                format!("on {name}: {DNS_REMEDY}"),
            ));
        }
    }
    for (id, obstacle) in &cluster.obstacles {
        let Obstacle::Dns(impact) = obstacle else { continue };
        let problem = format!("{} cannot be reached from here because of DNS", cluster.name(*id));
        found.push(Severity::Critical.finding(problem, impact, DNS_REMEDY));
    }
    known(cluster, found)
}

/// TLS files that a member cannot reload, and members with which no handshake succeeds.
pub(super) fn tls(cluster: &ClusterFacts) -> Found {
    let mut found = Vec::new();
    for (node, metrics) in cluster.with_metrics() {
        for (port, file) in &metrics.unloaded {
            let (severity, file, impact) = match file.as_str() {
                "crl" => (
                    Severity::Critical,
                    "revocation list",
                    "it refuses their new connections, and revocations close no open connection between nodes",
                ),
                "ca" => (
                    Severity::Critical,
                    "trusted CAs",
                    "it still trusts the previous ones, and a restart would fail",
                ),
                _ => (
                    Severity::Warning,
                    "certificate",
                    "it still presents the previous one, and a restart would fail",
                ),
            };
            let name = node.name();
            let problem = format!("{name} cannot load its {file} for {port}");
            let remedy =
                format!("replace the file that the log of {name} names: no restart is needed");
            found.push(severity.finding(problem, impact, remedy));
        }
    }
    for (id, obstacle) in &cluster.obstacles {
        let Obstacle::Tls(impact) = obstacle else { continue };
        let name = cluster.name(*id);
        let problem = format!("{name} is running, but the TLS handshake with it fails");
        let remedy = format!("replace the file that this error or the log of {name} names");
        found.push(Severity::Critical.finding(problem, impact, remedy));
    }
    known(cluster, found)
}

/// Without any member's metrics, the absence of findings proves nothing.
fn known(cluster: &ClusterFacts, found: Vec<Finding>) -> Found {
    (!found.is_empty() || cluster.with_metrics().next().is_some()).then_some(found)
}
