//! Checks for failures of DNS and TLS, which make a running member look stopped.

use crate::doctor::facts::{Cluster, Obstacle};
use crate::doctor::finding::{Finding, Found, When};

const DNS_REMEDY: &str = "getent hosts NAME, and check each name server in /etc/resolv.conf";

/// Names of members that other members or this machine cannot resolve.
pub(super) fn dns(cluster: &Cluster) -> Found {
    let mut found = Vec::new();
    for (node, metrics) in cluster.with_metrics() {
        for peer in &metrics.unresolved {
            let (name, peer) = (node.name(), cluster.name(*peer));
            let what = format!("{name} cannot reach {peer}: the DNS lookup of its peer URL fails");
            let why = format!("the log of {name} has the name and the error");
            found.push(Finding::new(When::Now, what, why, format!("on {name}: {DNS_REMEDY}")));
        }
    }
    for (id, obstacle) in &cluster.obstacles {
        let Obstacle::Dns(why) = obstacle else { continue };
        let what = format!("{} cannot be reached from here because of DNS", cluster.name(*id));
        found.push(Finding::new(When::Now, what, why, DNS_REMEDY));
    }
    known(cluster, found)
}

/// TLS files that a member cannot reload, and members with which no handshake succeeds.
pub(super) fn tls(cluster: &Cluster) -> Found {
    let mut found = Vec::new();
    for (node, metrics) in cluster.with_metrics() {
        for (port, file) in &metrics.unloaded {
            let (when, file, why) = match file.as_str() {
                "crl" => (
                    When::Now,
                    "revocation list",
                    "it refuses their new connections, and revocations close no open connection between nodes",
                ),
                "ca" => (
                    When::Now,
                    "trusted CAs",
                    "it still trusts the previous ones, and would not start again",
                ),
                _ => (
                    When::Soon,
                    "certificate",
                    "it still shows the previous one, and would not start again",
                ),
            };
            let name = node.name();
            let what = format!("{name} cannot load its {file} for {port}");
            let remedy =
                format!("replace the file that the log of {name} names: no restart is needed");
            found.push(Finding::new(when, what, why, remedy));
        }
    }
    for (id, obstacle) in &cluster.obstacles {
        let Obstacle::Tls(why) = obstacle else { continue };
        let name = cluster.name(*id);
        let what = format!("{name} is running, but the TLS handshake with it fails");
        let remedy = format!("replace the file that this error or the log of {name} names");
        found.push(Finding::new(When::Now, what, why, remedy));
    }
    known(cluster, found)
}

/// Without any member's metrics, the absence of findings proves nothing.
fn known(cluster: &Cluster, found: Vec<Finding>) -> Found {
    (!found.is_empty() || cluster.with_metrics().next().is_some()).then_some(found)
}
