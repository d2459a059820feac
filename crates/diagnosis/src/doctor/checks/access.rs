//! Checks access control and certificate expiry.

use crate::doctor::facts::Cluster;
use crate::doctor::finding::{Finding, Found, When};
use crate::health::Exposure;

/// Certificates that end sooner should have been replaced.
const DAYS_LEFT_MIN: i64 = 14;

/// Listeners that are exposed without authentication or without TLS.
pub(super) fn open(cluster: &Cluster) -> Found {
    let finding = |exposure: Exposure| {
        let (why, remedy) = match exposure {
            Exposure::Anonymous(_) => (
                "there are no users, and no certificate is asked for",
                "trimaran user add root, then: trimaran auth enable",
            ),
            Exposure::PlainClients(_) => (
                "whoever can listen on the way can read them, and log in",
                "--cert-file and --key-file, and https:// in --listen-client-urls",
            ),
            Exposure::PlainPeers(_) => (
                "whoever reaches it can act as a node, and read and change everything",
                "--peer-cert-file, --peer-key-file and --peer-trusted-ca-file, and https:// in the peer URLs",
            ),
        };
        Finding::new(When::OneDay, exposure.to_string(), why, remedy)
    };
    let found: Vec<_> = cluster.cluster_health.exposures().into_iter().map(finding).collect();
    (cluster.cluster_health.has_users.is_some() || !found.is_empty()).then_some(found)
}

/// Users who can log in and do nothing.
pub(super) fn without_roles(cluster: &Cluster) -> Found {
    let idle = cluster.without_roles.as_ref()?;
    if idle.is_empty() {
        return Some(Vec::new());
    }
    let (names, many) = (idle.join(", "), if idle.len() == 1 { "has" } else { "have" });
    let what = format!("{names} {many} no role, and may do nothing");
    let why = "somebody may have been forgotten, or is not needed any more";
    let remedy = "trimaran user grant-role NAME ROLE, or: trimaran user delete NAME";
    Some(vec![Finding::new(When::OneDay, what, why, remedy)])
}

/// Node and CA certificates that have expired or expire soon.
pub(super) fn certificates(cluster: &Cluster) -> Found {
    cluster.with_metrics().next()?;
    let known =
        cluster.with_metrics().filter_map(|(node, it)| Some((node.name(), it.certificate?)));
    let ends = known.filter(|(_, days)| *days < DAYS_LEFT_MIN).map(|(name, days)| {
        let what = format!("the certificate of {name} {}", end(days));
        let why =
            "then clients or other nodes refuse it; trimaran_certificate_expiry_seconds says which";
        let remedy = format!(
            "trimaran certs node {name} HOST --force, and copy it there: no restart is needed"
        );
        Finding::new(urgency(days), what, why, remedy)
    });
    let authority = cluster.authority.filter(|days| *days < DAYS_LEFT_MIN).map(|days| {
        let what = format!("the certificate authority {}", end(days));
        let why = "then clients refuse all certificates that it signed, also newer ones";
        let remedy = "make the next authority, and trust both until all certificates are replaced";
        Finding::new(urgency(days), what, why, remedy)
    });
    Some(authority.into_iter().chain(ends).collect())
}

fn end(days: i64) -> String {
    if days < 0 { "has expired".to_owned() } else { format!("ends in {days} days") }
}

const fn urgency(days: i64) -> When {
    if days < 2 { When::Now } else { When::Soon }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::tests::{cluster, nodes};

    fn says(found: Found) -> String {
        found.into_iter().flatten().map(|finding| finding.what).collect()
    }

    #[test]
    fn what_is_open_is_told() {
        let mut cluster = cluster(nodes(3));
        for node in &mut cluster.cluster_health.nodes {
            node.member.peer_urls = vec!["https://10.0.0.1:2380".into()];
        }
        assert_eq!(open(&cluster), None, "it is not known");
        cluster.cluster_health.has_users = Some(false);
        assert!(says(open(&cluster)).contains("whoever reaches n1, n2, n3"));
        cluster.cluster_health.has_users = Some(true);
        assert!(says(open(&cluster)).contains("without TLS"));
        for node in &mut cluster.cluster_health.nodes {
            node.member.client_urls =
                vec!["https://10.0.0.1:2379".into(), "http://127.0.0.1:1".into()];
        }
        assert_eq!(open(&cluster), Some(Vec::new()));
        // TLS without users and client certificates, and a plain peer port, were called "all well".
        let health = &mut cluster.cluster_health;
        let mut status =
            crate::cluster_status::ClusterStatus::new(Vec::new(), Vec::new(), Vec::new());
        let open_ports =
            proto::trimaranpb::OpenPorts { unverified_clients: true, ..Default::default() };
        status.open_ports.insert(health.nodes[1].member.id, open_ports);
        (health.has_users, health.cluster_status) = (Some(false), Some(status));
        health.nodes[2].member.peer_urls = vec!["http://10.0.0.3:2380".into()];
        let found = says(open(&cluster));
        assert!(found.contains("reaches n2 can") && found.contains("peer port of n3"), "{found}");
    }

    #[test]
    fn users_without_roles_and_certificates_that_end_are_told() {
        let mut cluster = cluster(nodes(2));
        assert_eq!((without_roles(&cluster), certificates(&cluster)), (None, Some(Vec::new())));
        cluster.without_roles = Some(vec!["ann".into(), "bob".into()]);
        assert!(says(without_roles(&cluster)).starts_with("ann, bob have no role"));
        for (metrics, days) in cluster.metrics.values_mut().zip([99, 3]) {
            metrics.certificate = Some(days);
        }
        assert!(says(certificates(&cluster)).contains("n2 ends in 3 days"));
        cluster.authority = Some(-1);
        let found = certificates(&cluster).unwrap();
        assert_eq!((found.len(), found[0].when), (2, When::Now));
        assert_eq!(found[0].what, "the certificate authority has expired");
    }
}
