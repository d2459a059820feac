//! Checks for DNS and TLS failures, which can make a running member appear to be down.

use crate::doctor::facts::{ClusterFacts, Obstacle};
use crate::doctor::finding::{Finding, Found, Severity};

const DNS_HINT: &str = "run `getent hosts NAME`, and check each name server in /etc/resolv.conf";

/// Reports member host names that cannot be resolved by other members or by this machine.
pub(super) fn dns(cluster: &ClusterFacts) -> Found {
    let mut found = Vec::new();
    for (node, metrics) in cluster.with_metrics() {
        for peer in &metrics.unresolved {
            let name = node.name();
            let peer = cluster.name(*peer);
            let problem =
                format!("{name} cannot reach {peer} because the DNS lookup of its peer URL failed");
            let impact = format!("see the log on {name} for the host name and the error");
            found.push(Severity::Critical.finding(
                problem,
                impact,
                format!("on {name}, {DNS_HINT}"),
            ));
        }
    }
    for (id, obstacle) in &cluster.obstacles {
        let Obstacle::Dns(impact) = obstacle else { continue };
        let problem = format!(
            "{} is unreachable from this machine because of a DNS error",
            cluster.name(*id)
        );
        found.push(Severity::Critical.finding(problem, impact, DNS_HINT));
    }
    known(cluster, found)
}

/// Reports TLS files that a member failed to reload, and members with which the TLS handshake
/// fails.
pub(super) fn tls(cluster: &ClusterFacts) -> Found {
    let mut found = Vec::new();
    for (node, metrics) in cluster.with_metrics() {
        for (port, file) in &metrics.unloaded {
            let (severity, file, impact) = match file.as_str() {
                "crl" => (
                    Severity::Critical,
                    "revocation list",
                    "new connections on this port are rejected, and existing peer connections \
                     stay open even if their certificate is revoked",
                ),
                "ca" => (
                    Severity::Critical,
                    "trusted CAs",
                    "the member still trusts the previous CAs, and would fail to restart",
                ),
                _ => (
                    Severity::Warning,
                    "certificate",
                    "the member still presents the previous certificate, and would fail to restart",
                ),
            };
            let name = node.name();
            let problem = format!("{name} cannot load its {file} for {port}");
            let hint = format!("replace the file named in the log on {name}; no restart is needed");
            found.push(severity.finding(problem, impact, hint));
        }
    }
    for (id, obstacle) in &cluster.obstacles {
        let Obstacle::Tls(impact) = obstacle else { continue };
        let name = cluster.name(*id);
        let problem = format!("{name} is running, but the TLS handshake with it fails");
        let hint = format!("replace the file named in this error or in the log on {name}");
        found.push(Severity::Critical.finding(problem, impact, hint));
    }
    known(cluster, found)
}

/// Returns `None` if there are no findings and no member reported metrics, since the check is then
/// inconclusive.
fn known(cluster: &ClusterFacts, found: Vec<Finding>) -> Found {
    (!found.is_empty() || cluster.with_metrics().next().is_some()).then_some(found)
}
